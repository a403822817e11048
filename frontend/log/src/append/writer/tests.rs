//! Goal: the requests of Kafka producers are judged by their batches. Method: windows of requests with a paused clock.

use std::time::Duration;

use carnax_core::record::{Batch, BatchBuilder, Compression, NewRecord};
use carnax_core::time::Timestamp;
use tokio::time::advance;

use super::Growth::{AtLimit, Backlog, Possible, Unlikely};
use super::*;

const NOW_MS: i64 = 1_000_000;

/// Each batch has its size, and 100 records between two ages in milliseconds.
fn batching(batches: &[(usize, [i64; 2])]) -> Batching {
    let mut batching = Batching::new(Timestamp::from_millis(NOW_MS));
    for (bytes, [oldest, newest]) in batches {
        let mut builder = BatchBuilder::new(10_000);
        for age in std::iter::once(oldest).chain([newest; 99]) {
            let timestamp = Timestamp::from_millis(NOW_MS - age);
            builder.push(&NewRecord { timestamp, key: None, value: None, headers: &[] }).unwrap();
        }
        let batch = Batch::parse_all(builder.build(Compression::None)).unwrap().remove(0);
        batching.add(&batch, *bytes);
    }
    batching
}

#[test]
fn only_a_request_that_was_collected_with_room_to_spare_can_grow() {
    let growth = |batches: &[(usize, [i64; 2])]| batching(batches).growth(true);
    for bytes in [500, 15_000, 500_000] {
        assert_eq!(growth(&[(bytes, [200, 1])]), Possible, "a steady producer");
    }
    assert_eq!(growth(&[(100, [200, 200]), (100, [1, 1])]), Possible, "few records for each partition");
    assert_eq!(growth(&[(500, [60_200, 60_000])]), Possible, "a steady producer of late events");

    assert_eq!(growth(&[]), Unlikely, "JSON");
    assert_eq!(growth(&[(500, [3, 1])]), Unlikely, "a flush after each few records");
    assert_eq!(growth(&[(64_000, [900, 800])]), Backlog, "a backlog with a larger batch.size");
    assert_eq!(growth(&[(64_000, [-800, -900])]), Backlog, "the same with a clock that is ahead");
    assert_eq!(growth(&[(64_000, [900, 800]), (100, [1, 1])]), Backlog, "a backlog in one partition");

    assert_eq!(growth(&[(16_200, [200, 100])]), AtLimit, "a producer that waits for room in its batch");
    assert_eq!(growth(&[(16_200, [200, 100]), (100, [1, 1])]), AtLimit);
}

/// Whether a producer is blocked after eight windows of equal requests, each sent this long after the last responses.
async fn is_blocked(window: usize, batch: (usize, [i64; 2]), round_trip_ms: u64) -> bool {
    let writer = Writer::default();
    let mut requests = Vec::new();
    for _ in 0..8 {
        advance(Duration::from_millis(250)).await;
        requests.clear();
        advance(Duration::from_millis(round_trip_ms)).await;
        requests.extend((0..window).map(|_| writer.begin_request(&batching(&[batch]), true)));
    }
    requests.iter().any(PendingRequest::is_blocked)
}

#[tokio::test(start_paused = true)]
async fn a_producer_is_blocked_with_full_batches_or_with_one_request_at_a_time() {
    for round_trip_ms in [1, 200] {
        assert!(is_blocked(5, (16_200, [200, 100]), round_trip_ms).await);
        assert!(is_blocked(10, (64_000, [900, 800]), round_trip_ms).await);
    }
    assert!(is_blocked(1, (100, [1, 1]), 1).await, "a flush after each record");

    assert!(!is_blocked(1, (100, [1, 1]), 200).await, "occasional records");
    assert!(!is_blocked(5, (100, [1, 1]), 1).await, "a trickle to many partitions");
    assert!(!is_blocked(1, (5_000, [200, 1]), 1).await, "growing batches");
    assert!(!is_blocked(1, (5_000, [60_200, 60_000]), 1).await, "growing batches of old events");
}

#[tokio::test(start_paused = true)]
async fn a_producer_that_has_fallen_behind_is_blocked_whatever_its_batch_size() {
    let writer = Writer::default();
    let is_blocked = |batches: &[(usize, [i64; 2])], expects_response: bool| {
        writer.begin_request(&batching(batches), expects_response).is_blocked()
    };

    assert!(!is_blocked(&[(4_000, [80, 1])], true));
    assert!(is_blocked(&[(4_000, [6_080, 6_000]), (100, [1, 1])], true));
    assert!(!is_blocked(&[(100, [6_080, 6_000]), (4_000, [80, 1])], true), "a late event");
    assert!(!is_blocked(&[(4_000, [6_080, 6_000])], false), "acks=0");
}

#[tokio::test(start_paused = true)]
async fn a_producer_with_a_larger_batch_size_has_room_at_the_default_size() {
    let writer = Writer::default();
    let can_grow = |bytes: usize| writer.begin_request(&batching(&[(bytes, [80, 1])]), true).can_grow;
    assert_eq!([16_200, 50_000, 16_200].map(can_grow), [false, true, true]);
}
