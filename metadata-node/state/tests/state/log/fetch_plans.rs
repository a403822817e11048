//! Fetch plans: where they start, their limits, and trimmed partitions.

use carnax_core::error_code::ErrorCode;
use carnax_core::offset::Offset;
use carnax_core::time::Timestamp;
use carnax_metadata_state::{Outcome, Reply, answer};
use carnax_rpc::FetchFrom;

use crate::support::{Cluster, code, plan, segment, slice, trim};

/// A partition with ten slices, each with ten records in 100 bytes.
fn cluster_with_slices() -> Cluster {
    let mut cluster = Cluster::new();
    let topic = cluster.create("flights", 1, 1);
    let session = cluster.open_session();
    for (number, time) in (1_u64..).zip([10, 30, 20, 5, 0, 90, 40, 50, 60, 45]) {
        let segments = vec![segment(cluster.segment(number.into()), vec![slice(topic, 0, 7, 100, 10, time)])];
        cluster.commit(session, number, segments).unwrap();
    }
    cluster
}

#[test]
fn a_plan_starts_at_an_offset_a_time_or_a_distance_from_the_end() {
    let cluster = cluster_with_slices();
    let start =
        |from| cluster.plan("flights", 0, from).map(|plan| (plan.start.0, plan.slices.len())).unwrap();
    assert_eq!(start(FetchFrom::Offset(Offset(25))), (25, 8));
    assert_eq!(start(FetchFrom::Offset(Offset(100))), (100, 0));
    assert_eq!(start(FetchFrom::Earliest), (0, 10));
    assert_eq!(start(FetchFrom::Latest), (100, 0));
    assert_eq!(start(FetchFrom::Last(15)), (85, 2));
    assert_eq!(start(FetchFrom::Last(u64::MAX)), (0, 10));
    for (time, expected) in [(-1, (0, 10)), (11, (10, 9)), (31, (50, 5)), (91, (100, 0))] {
        assert_eq!(start(FetchFrom::Timestamp(Timestamp::from_millis(time))), expected, "time {time}");
    }
}

#[test]
fn a_plan_has_limits_but_at_least_one_slice() {
    let cluster = cluster_with_slices();
    let slices = |max_bytes, max_slices| {
        let request = plan("flights", 0, FetchFrom::Earliest, max_bytes, max_slices);
        answer::plan_fetch(&cluster.state, &request).map(|plan| plan.slices.len())
    };
    assert_eq!(slices(0, 1_000), Ok(1));
    assert_eq!(slices(100, 1_000), Ok(1));
    assert_eq!(slices(101, 1_000), Ok(2));
    assert_eq!(slices(u64::MAX, 3), Ok(3));
    assert_eq!(code(slices(1, 0)), ErrorCode::InvalidValue);
}

#[test]
fn a_trim_moves_the_log_start_forward_and_removes_whole_slices() {
    let mut cluster = cluster_with_slices();
    let log_start = |outcome: Outcome| match outcome {
        Ok(Reply::PartitionTrimmed(trimmed)) => trimmed.log_start.0,
        other => panic!("{other:?}"),
    };
    assert_eq!(log_start(cluster.apply(trim("flights", 0, 35))), 35);
    assert_eq!(answer::status(&cluster.state).slices, 7, "the slice with offset 35 is kept");
    assert_eq!(log_start(cluster.apply(trim("flights", 0, 20))), 35, "the log start never decreases");
    assert_eq!(code(cluster.apply(trim("flights", 0, 101))), ErrorCode::OffsetAboveHighWatermark);
    let below = cluster.plan("flights", 0, FetchFrom::Offset(Offset(34))).unwrap_err();
    assert_eq!(below.code, ErrorCode::OffsetBelowLogStart);
    assert_eq!(below.facts.log_start_offset, Some(Offset(35)));
    assert_eq!(below.facts.high_watermark, Some(Offset(100)));
    let above = cluster.plan("flights", 0, FetchFrom::Offset(Offset(101))).unwrap_err();
    assert_eq!(above.code, ErrorCode::OffsetAboveHighWatermark);
    let earliest = cluster.plan("flights", 0, FetchFrom::Earliest).unwrap();
    assert_eq!((earliest.start, earliest.slices[0].base_offset), (Offset(35), Offset(30)));
    cluster.apply(trim("flights", 0, 100)).unwrap();
    assert_eq!(answer::status(&cluster.state).dead_segments, 10);
    assert_eq!(cluster.plan("flights", 0, FetchFrom::Earliest).unwrap().start, Offset(100));
}
