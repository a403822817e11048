//! Goal: the reports of a frontend show the failures and stalls of its clients in each protocol, and nothing else.
//! Method: a store with faults, a paused clock, and the sums that the metadata node has received.

use std::time::Duration;

use carnax_core::record::Compression;
use carnax_object_store::{Fault, Verb};
use carnax_rpc::outcome::Outcomes;
use http::StatusCode;
use tokio::time::timeout;

use super::client::{KafkaClient, fetch, produce};
use super::{on_any_port, start_with};
use crate::frontend::support::{Frontend, batch};

const SECOND: Duration = Duration::from_secs(1);

async fn start() -> Frontend {
    let frontend = start_with(on_any_port).await;
    frontend.create_topic("t", 1).await;
    frontend.append("t", "first").await.unwrap();
    frontend.reported().await;
    frontend.reported().await;
    frontend
}

/// Returns the error.
async fn append(kafka: &mut KafkaClient, topic: &str, value: &str) -> i16 {
    let response = kafka.call(9, &produce(topic, batch(&[value], Compression::None))).await;
    response.responses[0].partition_responses[0].error_code
}

#[tokio::test(start_paused = true)]
async fn denied_appends_fail_with_their_cause() {
    let frontend = start().await;
    let mut kafka = KafkaClient::connect(&frontend).await;
    frontend.store.deny(&[Verb::PutIfAbsent]);
    frontend.append("t", "http").await.unwrap_err();
    assert_ne!(append(&mut kafka, "t", "kafka").await, 0);

    let appends = &frontend.reported().await["append"];
    assert_eq!((appends.total, appends.failed), (2, 2));
    let error = appends.last_error.as_deref().unwrap();
    assert!(error.starts_with("object_store_unavailable: ") && error.contains("denied"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn denied_reads_fail_also_inside_a_successful_response() {
    let writer = start().await;
    let reader = writer.start_another().await;
    writer.store.deny(&[Verb::Get]);

    let partitions = serde_json::json!({"partitions": [{"topic": "t", "partition": 0, "offset": 0}]});
    assert_eq!(reader.post("/v1/fetch", partitions).await.status, StatusCode::OK);
    let reads = &reader.reported().await["read"];
    assert_eq!((reads.total, reads.failed), (1, 1));
}

#[tokio::test(start_paused = true)]
async fn appends_that_hang_count_while_they_wait_and_if_their_client_gives_up() {
    let frontend = start().await;
    let mut kafka = KafkaClient::connect(&frontend).await;
    frontend.store.script(Verb::PutIfAbsent, [Fault::delay(6 * SECOND)]);
    assert_eq!(append(&mut kafka, "t", "slow").await, 0);
    let appends = &frontend.reported().await["append"];
    assert!(appends.slow == 1 && appends.stalled >= 2 && appends.failed == 0, "{appends:?}");
    assert!(appends.last_error.as_ref().unwrap().contains("object store is slow"), "{appends:?}");

    frontend.store.script(Verb::PutIfAbsent, [Fault::delay(SECOND * 5 / 2)]);
    assert!(timeout(2 * SECOND, frontend.append("t", "impatient")).await.is_err());
    let appends = &frontend.reported().await["append"];
    assert!(appends.last_error.as_ref().unwrap().starts_with("the client gave up"), "{appends:?}");
}

#[tokio::test(start_paused = true)]
async fn mistakes_quotas_and_long_polls_are_only_counted() {
    let frontend = start().await;
    let limited = r#"{"partitions":1,"config":{"quota.produce.bytes.per.second":"1000"}}"#;
    assert_eq!(frontend.call("PUT", "/v1/topics/limited", &[], limited).await.status, StatusCode::CREATED);
    let queue = r#"{"topics":["limited"]}"#;
    assert_eq!(frontend.call("PUT", "/v1/queues/q", &[], queue).await.status, StatusCode::CREATED);
    let mut kafka = KafkaClient::connect(&frontend).await;

    frontend.post("/v1/queues/q/receive", serde_json::json!({"wait_ms": 10_000})).await.ok();
    frontend.get("/v1/topics/t/partitions/0/records?offset=1&wait_ms=10000").await;
    kafka.call(11, &fetch("t", 1, 1_000, 10_000)).await;

    frontend.append("missing", "http").await.unwrap_err();
    assert_ne!(append(&mut kafka, "missing", "kafka").await, 0);
    assert_eq!(append(&mut kafka, "limited", &"x".repeat(10_000)).await, 0);
    frontend.append("limited", "over").await.unwrap_err().problem("too_many_requests");
    assert_eq!(append(&mut kafka, "limited", "delayed").await, 0);

    let features = frontend.reported().await;
    assert_eq!(["append", "read", "queues"].map(|feature| features[feature].total), [5, 2, 2]);
    for (feature, Outcomes { failed, slow, stalled, last_error, .. }) in features {
        assert_eq!((failed, slow, stalled, last_error), (0, 0, 0, None), "{feature}");
    }
}
