//! Goal: the limits of a queue hold across frontends, and a long poll waits for them without asking again.
//! Method: counts of the receives that reach the leader, whose log time the tests advance.

use std::time::Duration;

use serde_json::json;

use super::waiting::poll_during;
use super::{RECEIVE, delivered, describe, messages, receipts, receive, send, settle, start_with_queue};

#[tokio::test(start_paused = true)]
async fn a_poll_sleeps_until_the_next_token() {
    let frontend = start_with_queue(json!({"rate.max": 1, "rate.period.ms": "10s"})).await;
    let other = frontend.start_another().await;
    send(&frontend, &["a", "b", "c"]).await;
    assert_eq!(delivered(&receive(&other, 10).await), [("a", 1)]);
    assert_eq!(describe(&frontend).await["limited_by"], "rate.max");

    let before = frontend.metadata.receives();
    let refill = async { frontend.metadata.advance(Duration::from_secs(10)) };
    assert_eq!(delivered(&messages(&poll_during(&frontend, refill).await)), [("b", 1)]);
    assert!(
        frontend.metadata.receives() - before <= 3,
        "one attempt before the wait, one for the feed, and one after it"
    );
}

#[tokio::test(start_paused = true)]
async fn a_poll_sleeps_until_another_worker_frees_a_slot() {
    let frontend = start_with_queue(json!({"concurrency.max": 1})).await;
    let other = frontend.start_another().await;
    send(&frontend, &["a", "b"]).await;
    let held = receive(&other, 10).await;

    let before = frontend.metadata.receives();
    assert!(messages(&frontend.post(RECEIVE, json!({"wait_ms": 20_000})).await).is_empty());
    assert!(frontend.metadata.receives() - before <= 2, "one attempt, and one for the feed");

    let finish = async { drop(settle(&other, json!({"ack": receipts(&held)})).await) };
    assert_eq!(delivered(&messages(&poll_during(&frontend, finish).await)), [("b", 1)]);
}
