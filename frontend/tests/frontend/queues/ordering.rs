//! Goal: with an order, a message waits for the earlier ones of its partition or key, and for no others.

use serde_json::json;

use super::{
    LEASE, RECEIVE, counts, damage, delivered, messages, receipts, receive, send, settle, start_with_queue,
};

#[tokio::test(start_paused = true)]
async fn one_worker_at_a_time_has_the_oldest_messages_of_a_partition() {
    let frontend = start_with_queue(json!({"order": "partition"})).await;
    send(&frontend, &["a", "b", "c"]).await;
    let first = receive(&frontend, 2).await;
    assert!(receive(&frontend, 2).await.is_empty());
    settle(&frontend, json!({"ack": [first[0]["receipt"]], "release": [{"receipt": first[1]["receipt"]}]}))
        .await;
    assert_eq!(delivered(&receive(&frontend, 2).await), [("b", 2), ("c", 1)]);
}

#[tokio::test(start_paused = true)]
async fn a_key_delays_only_its_own_messages_also_beyond_the_keys_that_one_command_carries() {
    let frontend = start_with_queue(json!({"order": "key"})).await;
    send(&frontend, &["a0", "b0", "b1"]).await;
    send(&frontend, &["a1"; 2_500]).await;
    send(&frontend, &["c0"]).await;
    let first = receive(&frontend, 10).await;
    assert_eq!(delivered(&first), [("a0", 1), ("b0", 1)]);
    let other = frontend.start_another().await;
    assert_eq!(delivered(&receive(&other, 10).await), [("c0", 1)]);

    let before = (frontend.metadata.applied(), frontend.store.calls_total());
    assert!(messages(&frontend.post(RECEIVE, json!({"wait_ms": 20})).await).is_empty());
    assert_eq!(
        (frontend.metadata.applied(), frontend.store.calls_total()),
        before,
        "blocked workers are idle"
    );
    let next = messages(&frontend.post(RECEIVE, json!({"max": 10, "ack": receipts(&first)})).await);
    assert_eq!(delivered(&next), [("b1", 1), ("a1", 1)]);
}

#[tokio::test(start_paused = true)]
async fn a_receive_that_does_not_wait_finds_a_free_key_behind_many_blocked_ones() {
    let frontend = start_with_queue(json!({"order": "key"})).await;
    for _ in 0..8 {
        send(&frontend, &["a"; 2_500]).await;
    }
    send(&frontend, &["b"]).await;

    assert_eq!(delivered(&receive(&frontend, 1).await), [("a", 1)]);
    assert_eq!(delivered(&receive(&frontend, 1).await), [("b", 1)]);
}

#[tokio::test(start_paused = true)]
async fn no_message_passes_one_that_was_not_read() {
    let frontend = start_with_queue(json!({"order": "partition"})).await;
    for value in ["first", "second", "third"] {
        send(&frontend, &[value]).await;
    }
    // The other two are then read separately.
    settle(&frontend, json!({"ack": [receive(&frontend, 3).await[1]["receipt"]]})).await;
    frontend.metadata.advance(LEASE);
    damage(&frontend, "first").await;
    frontend.start_another().await.post(RECEIVE, json!({"max": 3})).await.problem("damaged_batch");
    assert_eq!(counts(&frontend).await, [1, 1, 0, 0]);
}

#[tokio::test(start_paused = true)]
async fn a_topic_gets_more_partitions_only_when_its_ordered_jobs_are_finished() {
    let frontend = start_with_queue(json!({"order": "key"})).await;
    let grow = async |path| frontend.call("PATCH", path, &[], json!({"partitions": 2}).to_string()).await;
    send(&frontend, &["a0"]).await;

    for path in ["/v1/topics/jobs?dry_run=true", "/v1/topics/jobs"] {
        let refusal = grow(path).await.problem("conflict");
        assert_eq!([&refusal["reason"], &refusal["expected"]], ["ordered_jobs", "work"]);
    }

    let received = receive(&frontend, 1).await;
    let ack = receipts(&received);
    frontend.post(RECEIVE, json!({"ack": ack})).await.ok();
    assert_eq!(grow("/v1/topics/jobs").await.ok()["partitions"], 2);
}
