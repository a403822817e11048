//! Goal: a request that has to wait for an open transaction says so, and is no fault of the cluster.
//! Method: a record outside of the transaction, behind it in partition 0.

use std::time::Duration;

use carnax_core::partitioner::partition_of;
use http::StatusCode;
use serde_json::json;
use tokio::time::sleep;

use super::{COMMIT, Producer, Protocol};
use crate::frontend::kafka::start;
use crate::frontend::support::Frontend;

/// Returns the producer of the transaction, and the key of the record, which belongs to partition 1.
async fn hide_a_record(frontend: &Frontend) -> (Producer, String) {
    let mut producer = Producer::open(frontend, "open", Protocol::V2).await;
    producer.send("t", "undecided").await;

    let mut keys = (0..).map(|number| format!("k{number}"));
    let key = keys.find(|key| partition_of(key.as_bytes(), 2).0 == 1).unwrap();
    let record = json!({"key": key, "value": "hidden", "partition": 0});
    frontend.post("/v1/topics/t/records", json!({"records": [record]})).await.ok();

    frontend.metadata.take_outcomes();
    (producer, key)
}

#[tokio::test(start_paused = true)]
async fn a_read_by_key_waits_for_a_short_transaction_and_names_a_long_one() {
    let frontend = start().await;
    frontend.create_topic("t", 2).await;
    let (mut producer, key) = hide_a_record(&frontend).await;
    let path = format!("/v1/topics/t/key?key={key}");

    assert_eq!(frontend.get(&path).await.problem("unavailable")["reason"], "key_behind_transaction");
    let reads = &frontend.reported().await["read"];
    assert_eq!((reads.failed, reads.slow, reads.stalled), (0, 0, 0), "{reads:?}");

    let commit = async {
        sleep(Duration::from_secs(2)).await;
        assert_eq!(producer.end(COMMIT).await, 0);
    };
    let (response, ()) = tokio::join!(frontend.get(&path), commit);
    assert_eq!(response.problem("conflict")["reason"], "key_elsewhere");
    frontend.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_purge_names_the_transaction() {
    let frontend = start().await;
    frontend.create_topic("t", 2).await;
    let created = frontend.call("PUT", "/v1/queues/q", &[], r#"{"topics": ["t"]}"#).await;
    assert_eq!(created.status, StatusCode::CREATED);
    let _open = hide_a_record(&frontend).await;

    let problem = frontend.post("/v1/queues/q/purge", json!({})).await.problem("too_many_requests");
    assert!(problem["detail"].as_str().unwrap().contains("open transaction"), "{problem}");
    assert_eq!(frontend.reported().await["queues"].failed, 0);
    frontend.stop().await;
}
