//! From level 17 on, plans name inline slices, and a further query returns their bytes.

use bytes::Bytes;
use carnax_core::error_code::ErrorCode;
use carnax_core::id::{PartitionIndex, TopicPartition};
use carnax_core::offset::{ByteRange, Offset};
use carnax_metadata_state::{FeatureLevel, answer};
use carnax_rpc::{
    ATTACHED_BYTES_MAX, FetchFrom, INLINE_READ_BYTES_MAX, INLINE_READ_SLICES_MAX, PlanFetches,
    ReadInlineSlices, SliceRef,
};

use super::Fixture;
use crate::support::{code, delete, plan, slice, trim};

/// A topic whose partition 0 has inline slices of two records.
fn with_slices(level: FeatureLevel, count: usize, size: usize) -> Fixture {
    let mut fixture = Fixture::new();
    fixture.raise_level(level);
    for _ in 0..count {
        let segment = fixture.inline(size, vec![slice(fixture.topic, 0, 0, size as u64, 2, 5)]);
        fixture.commit(vec![segment]);
    }
    fixture
}

fn planned_slices(fixture: &Fixture) -> Vec<SliceRef> {
    let on = TopicPartition { topic: fixture.topic, partition: PartitionIndex(0) };
    let plan = fixture.cluster.plan("q", 0, FetchFrom::Earliest).unwrap();
    plan.slices.iter().map(|slice| SliceRef::new(on, slice)).collect()
}

fn read(fixture: &Fixture, slices: &[SliceRef]) -> Vec<Option<Bytes>> {
    answer::read_inline_slices(&fixture.cluster.state, &ReadInlineSlices { slices: slices.to_vec() })
        .unwrap()
        .slices
}

#[test]
fn a_backlog_is_planned_without_its_bytes_from_level_17_on() {
    const SIZE: usize = 100_000;
    let mut fixture = with_slices(FeatureLevel(16), 20, SIZE);
    let before = fixture.cluster.plan("q", 0, FetchFrom::Offset(Offset(1))).unwrap();
    assert_eq!((before.slices.len(), before.attached_bytes()), (11, 11 * SIZE));

    fixture.raise_level(FeatureLevel::INLINE_READS);
    let after = fixture.cluster.plan("q", 0, FetchFrom::Offset(Offset(1))).unwrap();
    assert_eq!((after.slices.len(), after.inline.len(), after.attached_bytes()), (20, 20, 0));
    assert_eq!(read(&fixture, &planned_slices(&fixture)), vec![before.inline[0].bytes.clone(); 20]);
}

#[test]
fn an_answer_has_the_bytes_of_a_few_slices_that_their_readers_have_not_begun() {
    const SIZE: usize = ATTACHED_BYTES_MAX / 4;
    let fixture = with_slices(FeatureLevel::INLINE_READS, 5, SIZE);
    let fetches = [0, 5, 4, 8].map(|start| plan("q", 0, FetchFrom::Offset(Offset(start)), u64::MAX, 1_000));
    let request = PlanFetches { fetches: fetches.to_vec(), uncommitted: false };
    let plans = answer::plan_fetches(&fixture.cluster.state, &request).plans;
    let attached = plans.into_iter().map(|found| found.unwrap().plan.attached_bytes() / SIZE);
    assert_eq!(Vec::from_iter(attached), [0, 2, 0, 1]);
}

#[test]
fn a_slice_is_gone_after_a_trim_a_flush_or_the_deletion_of_its_topic() {
    let found_after = |change: fn(&mut Fixture)| {
        let mut fixture = with_slices(FeatureLevel::INLINE_READS, 2, 300);
        let slices = planned_slices(&fixture);
        change(&mut fixture);
        Vec::from_iter(read(&fixture, &slices).iter().map(Option::is_some))
    };
    assert_eq!(found_after(|fixture| drop(fixture.cluster.apply(trim("q", 0, 1)).unwrap())), [true, true]);
    assert_eq!(found_after(|fixture| drop(fixture.cluster.apply(trim("q", 0, 2)).unwrap())), [false, true]);
    assert_eq!(found_after(Fixture::flush), [false, false]);
    assert_eq!(found_after(|fixture| drop(fixture.cluster.apply(delete("q")).unwrap())), [false, false]);
}

#[test]
fn a_read_is_limited_and_returns_no_other_bytes_than_those_of_a_slice() {
    let fixture = with_slices(FeatureLevel::INLINE_READS, 1, 300);
    let slice = planned_slices(&fixture)[0];
    let with_length = |length| SliceRef { bytes: ByteRange { start: 0, length }, ..slice };
    assert_eq!(read(&fixture, &[with_length(299), with_length(301)]), [None, None]);

    for slices in [vec![slice; INLINE_READ_SLICES_MAX + 1], vec![with_length(INLINE_READ_BYTES_MAX + 1)]] {
        let refused = answer::read_inline_slices(&fixture.cluster.state, &ReadInlineSlices { slices });
        assert_eq!(code(refused), ErrorCode::InvalidValue);
    }
}
