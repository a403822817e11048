//! The larger limits of level 12, and the default `append.durability` of a cluster.

use carnax_core::error_code::ErrorCode;
use carnax_core::limits;
use carnax_metadata_state::{Command, FeatureLevel, Reply};
use carnax_rpc::{AlterTopic, FetchFrom, TopicDescription};

use super::Fixture;
use crate::support::{code, create, read_snapshot, slice, snapshot_bytes, topic_id, topic_ref};
use crate::writer::alter_settings;

const DEFAULT: &str = "topic.default.append.durability";

fn at_level(level: u32) -> Fixture {
    let mut fixture = Fixture::new();
    fixture.raise_level(FeatureLevel(level));
    fixture
}

fn describe(fixture: &mut Fixture, command: Command) -> TopicDescription {
    match fixture.cluster.apply(command) {
        Ok(Reply::TopicCreated(topic) | Reply::TopicAltered(topic)) => topic,
        other => panic!("{other:?}"),
    }
}

/// The stored `append.durability` of the topic after a command; empty if there is none.
fn durability(fixture: &mut Fixture, command: Command) -> String {
    describe(fixture, command).config.remove("append.durability").unwrap_or_default()
}

#[test]
fn segments_of_128_kib_are_stored_from_level_12_on() {
    let size = 128 * 1024;
    let mut fixture = at_level(11);
    assert!(fixture.must_upload(16 * 1024 + 1, 1));
    fixture.raise_level(FeatureLevel::V0_3);
    assert!(fixture.must_upload(size + 1, 1));
    for _ in 0..10 {
        let segment = fixture.inline(size, vec![slice(fixture.topic, 0, 0, size as u64, 1, 5)]);
        fixture.commit(vec![segment]);
    }
    let bytes = snapshot_bytes(&fixture.cluster.state);
    fixture.cluster.state = read_snapshot(&bytes).unwrap();
    let plan = fixture.cluster.plan("q", 0, FetchFrom::Earliest).unwrap();
    let lengths: Vec<usize> =
        plan.inline.iter().flat_map(|slice| &slice.bytes).map(|bytes| bytes.len()).collect();
    assert_eq!(lengths, vec![size; limits::PLAN_INLINE_BYTES_MAX / size]);
    fixture.flush();
}

#[test]
#[ignore = "heavy"]
fn heavy_the_state_stores_16_mib_below_level_12_and_is_flushed_at_that_size_afterwards() {
    let size = 16 * 1024 - 256;
    let mut fixture = at_level(11);
    for _ in 0..1_023 {
        assert!(!fixture.must_upload(size, 1));
    }
    assert!(fixture.must_upload(size + 1, 1));
    fixture.raise_level(FeatureLevel::V0_3);
    assert!(!fixture.is_flush_due());
    assert!(!fixture.must_upload(size + 1, 1));
    assert!(fixture.is_flush_due());
}

#[test]
fn new_topics_and_reset_ones_get_the_default_durability_of_the_cluster() {
    let mut fixture = at_level(11);
    let set = |value| alter_settings(&[(DEFAULT, value)]);
    assert_eq!(code(fixture.cluster.apply(set(Some("quorum")))), ErrorCode::FeatureLevelTooLow);
    assert_eq!(code(fixture.cluster.apply(create("q", topic_id(9), 2, &[]))), ErrorCode::TopicExists);
    fixture.raise_level(FeatureLevel::V0_3);
    assert_eq!(code(fixture.cluster.apply(set(Some("disk")))), ErrorCode::InvalidValue);
    assert_eq!(durability(&mut fixture, create("old", topic_id(2), 1, &[])), "");

    fixture.cluster.apply(set(Some("quorum"))).unwrap();
    fixture.cluster.state = read_snapshot(&snapshot_bytes(&fixture.cluster.state)).unwrap();
    let bucket = [("append.durability", "bucket")];
    assert_eq!(durability(&mut fixture, create("new", topic_id(3), 1, &[])), "quorum");
    assert_eq!(durability(&mut fixture, create("own", topic_id(4), 1, &bucket)), "bucket");
    assert_eq!(durability(&mut fixture, create("old", topic_id(5), 1, &[])), "", "it exists");
    assert_eq!(code(fixture.cluster.apply(create("new", topic_id(6), 1, &bucket))), ErrorCode::TopicExists);
    let config = [("append.durability".to_owned(), None)].into();
    let reset = Command::AlterTopic(AlterTopic { topic: topic_ref("own"), partitions: None, config });
    assert_eq!(durability(&mut fixture, reset), "quorum");

    fixture.cluster.apply(set(None)).unwrap();
    assert_eq!(durability(&mut fixture, create("new", topic_id(7), 1, &[])), "quorum", "it exists");
    assert_eq!(durability(&mut fixture, create("later", topic_id(8), 1, &[])), "");
}
