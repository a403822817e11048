//! Feature level 11: the first batch of a Kafka producer is stored first, also in a topic that is newer than the producer,
//! as it is if the first use creates it. Manifest pages keep timestamps that are ahead of their append.

use carnax_core::error_code::ErrorCode;
use carnax_core::id::{PageId, PartitionIndex, SegmentNumber, TopicPartition};
use carnax_core::offset::{ByteRange, Offset};
use carnax_core::time::Timestamp;
use carnax_metadata_state::{Command, Entry, FeatureLevel, Reply, answer};
use carnax_rpc::{FetchFrom, PageReplaced, ReplaceByPage, ReplaceSlices, ReplacedPart};

use crate::kafka_producers::batch;
use crate::support::{
    Cluster, INCARNATION, START, create, delete, read_snapshot, slice, snapshot_bytes, topic_id, unit,
};
use crate::writer::{Writer, at};

const HOUR: i64 = 60 * 60 * 1_000;

/// A cluster of a level, without topics.
fn writer(level: FeatureLevel) -> Writer {
    let mut cluster = Cluster::of_level(level);
    let session = cluster.open_session();
    Writer { cluster, session, number: 0 }
}

#[test]
fn the_second_batch_of_a_producer_waits_for_the_first_one() {
    let mut writer = writer(FeatureLevel(11));
    let producer = writer.open_kafka_producer().unwrap();
    writer.wait(1);
    writer.cluster.create("orders", 1, 2);
    for partition in 0..2 {
        let send = |sequence| batch(producer, (topic_id(1), partition), 0, sequence, 3);
        assert_eq!(writer.refused(send(3)).code, ErrorCode::SequenceGap);
        assert_eq!(writer.accepted(send(0)).0, [0]);
        assert_eq!(writer.accepted(send(3)).0, [3]);
    }
}

#[test]
fn a_producer_continues_its_sequence_if_a_topic_was_deleted_or_before_level_11() {
    let mut writer = writer(FeatureLevel(10));
    let first = writer.open_kafka_producer().unwrap();
    writer.cluster.create("orders", 1, 2);
    assert_eq!(writer.accepted(batch(first, (topic_id(1), 0), 0, 7, 1)).0, [0]);
    writer.cluster.apply(Command::RaiseLevel { to: FeatureLevel(11) }).unwrap();
    writer.cluster.level = FeatureLevel(11);
    assert_eq!(writer.accepted(batch(first, (topic_id(1), 1), 0, 7, 1)).0, [0]);

    let second = writer.open_kafka_producer().unwrap();
    assert_eq!(writer.refused(batch(second, (topic_id(1), 1), 0, 7, 1)).code, ErrorCode::SequenceGap);
    writer.cluster.apply(delete("orders")).unwrap();
    writer.cluster.state = read_snapshot(&snapshot_bytes(&writer.cluster.state)).unwrap();
    writer.cluster.create("orders", 2, 1);
    assert_eq!(writer.accepted(batch(second, (topic_id(2), 0), 0, 7, 1)).0, [0]);
}

/// Appends a record and copies it to an object of its own, like a merge.
fn append_merged(writer: &mut Writer, on: TopicPartition, offset: u64, time: i64) {
    writer.accepted(unit(vec![slice(on.topic, on.partition.0, 0, 10, 1, time)]));
    let part = ReplacedPart {
        on,
        base_offset: Offset(offset),
        end_offset: Offset(offset + 1),
        sources: vec![SegmentNumber(offset * 2)],
        bytes: ByteRange { start: 8, length: 10 },
        max_timestamp: at(time),
    };
    let segment = writer.cluster.segment(offset.into());
    let request = ReplaceSlices { incarnation: INCARNATION, segment, size: 100, parts: vec![part] };
    writer.cluster.apply(Command::ReplaceSlices(request)).unwrap();
}

#[test]
fn records_in_manifest_pages_are_found_by_timestamps_ahead_of_their_append() {
    for (level, found) in [(10, 2), (11, 0)] {
        let mut writer = writer(FeatureLevel(level));
        writer.cluster.apply(create("orders", topic_id(1), 1, &[("retention.ms", "3600000")])).unwrap();
        let on = TopicPartition { topic: topic_id(1), partition: PartitionIndex(0) };
        let now = writer.cluster.now;
        for offset in 0..3 {
            append_merged(&mut writer, on, offset, now + HOUR / 2);
        }
        let first_after_now = |writer: &Writer| {
            let from = FetchFrom::Timestamp(at(now + 1));
            writer.cluster.plan("orders", 0, from).unwrap().start
        };
        assert_eq!(first_after_now(&writer), Offset(0));

        let page = ReplaceByPage {
            incarnation: INCARNATION,
            page: PageId::from_bytes(writer.cluster.segment(9).to_bytes()),
            size: 100,
            on,
            base_offset: Offset(0),
            end_offset: Offset(2),
            sources: vec![SegmentNumber(1), SegmentNumber(3)],
        };
        let replaced = writer.cluster.apply(Command::ReplaceByPage(page));
        assert_eq!(replaced, Ok(Reply::PageReplaced(PageReplaced { replaced: true })));
        assert_eq!(first_after_now(&writer), Offset(found), "level {level}");

        // The timestamps do not delay retention.
        writer.wait(HOUR + 1);
        let due = answer::due_retention(&writer.cluster.state, at(writer.cluster.now), 10);
        writer.cluster.apply(Command::Retain { partitions: due }).unwrap();
        let log_start = writer.cluster.plan("orders", 0, FetchFrom::Earliest).unwrap().log_start;
        assert_eq!(log_start, Offset(3), "level {level}");
    }
}

pub(crate) fn golden_entry() -> Entry {
    let commands = vec![Command::RaiseLevel { to: FeatureLevel(11) }];
    Entry { level: FeatureLevel(11), log_time: Timestamp::from_millis(START), commands }
}

pub(crate) fn golden_cluster() -> Cluster {
    let mut writer = writer(FeatureLevel(11));
    writer.cluster.create("orders", 1, 1);
    writer.open_kafka_producer().unwrap();
    writer.cluster.apply(delete("orders")).unwrap();
    writer.cluster
}
