//! Goal: the batch of an idempotent producer is stored only directly after its unacknowledged predecessor, and is a duplicate
//! only if its content matches.
//!
//! The metadata nodes do not know the producer, as after its expiry, so it may begin with any sequence.

use std::time::Duration;

use carnax_core::error_code::ErrorCode;
use carnax_core::record::{BatchBuilder, Compression, NewRecord};
use carnax_core::time::Timestamp;
use kafka_protocol::messages::{ApiVersionsRequest, ProduceRequest};
use serde_json::json;

use super::client::{KafkaClient, text};
use super::on_any_port;
use super::outages::{append, numbered, stamped};
use crate::frontend::fake_metadata::CommitFault;
use crate::frontend::support::{Frontend, start_with, wait_until};

const NOT_ENOUGH_REPLICAS: i16 = 19;
const OUT_OF_ORDER: i16 = 45;
const DUPLICATE: i16 = 46;
const JAVA: &str = "apache-kafka-java";

async fn start() -> Frontend {
    let frontend = start_with(|settings| {
        on_any_port(settings);
        settings.append.linger = Some(Duration::from_millis(300));
    })
    .await;
    frontend.create_topic("t", 1).await;
    frontend
}

async fn connect_as(frontend: &Frontend, software: &str) -> KafkaClient {
    let mut kafka = KafkaClient::connect(frontend).await;
    let request = ApiVersionsRequest::default().with_client_software_name(text(software));
    assert_eq!(kafka.call(3, &request.with_client_software_version(text("4.3.0"))).await.error_code, 0);
    kafka
}

async fn limit_producers(frontend: &Frontend, limit: &str) {
    let settings = json!({"settings": {"kafka.producer.partitions.max": limit}});
    frontend.call("PATCH", "/v1/cluster/settings", &[], settings.to_string()).await.ok();
}

async fn delete_and_undelete(frontend: &Frontend) {
    let topic = frontend.get("/v1/topics/t").await.ok();
    assert!(frontend.call("DELETE", "/v1/topics/t", &[], "").await.status.is_success());
    let path = format!("/v1/deleted-topics/t/{}/undelete", topic["topic_id"].as_str().unwrap());
    frontend.post(&path, json!({})).await.ok();
}

/// Sends one record with a value and a timestamp of its own. Returns the error and the offset.
async fn send(kafka: &mut KafkaClient, sequence: i32, value: &str, millis: i64) -> (i16, i64) {
    let mut builder = BatchBuilder::new(1_000);
    let timestamp = Timestamp::from_millis(millis);
    builder.push(&NewRecord { timestamp, key: None, value: Some(value.as_bytes()), headers: &[] }).unwrap();

    let response = kafka.call(9, &stamped(&builder.build(Compression::None), sequence)).await;
    let partition = &response.responses[0].partition_responses[0];
    (partition.error_code, partition.base_offset)
}

async fn next_error(kafka: &mut KafkaClient) -> i16 {
    kafka.receive::<ProduceRequest>(9).await.responses[0].partition_responses[0].error_code
}

/// librdkafka would take the success of a later batch for that of the refused one.
#[tokio::test(start_paused = true)]
async fn no_batch_overtakes_one_that_met_the_limit_of_producers() {
    let frontend = start().await;
    let mut kafka = connect_as(&frontend, "librdkafka").await;
    limit_producers(&frontend, "0").await;
    assert_eq!(append(&mut kafka, 5).await, NOT_ENOUGH_REPLICAS);

    limit_producers(&frontend, "1").await;
    for sequence in 6..10 {
        assert_eq!(append(&mut kafka, sequence).await, NOT_ENOUGH_REPLICAS);
    }
    for sequence in 5..8 {
        assert_eq!(append(&mut kafka, sequence).await, 0);
    }
    assert_eq!(frontend.values("t").await, ["5", "6", "7"]);
}

#[tokio::test(start_paused = true)]
async fn no_batch_overtakes_one_that_is_on_its_way_to_a_deleted_topic() {
    let frontend = start().await;
    let mut kafka = KafkaClient::connect(&frontend).await;
    assert_eq!(append(&mut kafka, 0).await, 0);

    frontend.metadata.script([ErrorCode::NoQuorum; 1_000].map(CommitFault::Reject));
    kafka.send(9, &numbered(1)).await;
    wait_until("the commit is tried", async || frontend.metadata.commits().len() > 1).await;
    assert!(frontend.call("DELETE", "/v1/topics/t", &[], "").await.status.is_success());
    frontend.create_topic("t", 1).await;
    kafka.send(9, &numbered(2)).await;
    frontend.metadata.replace_script([]);

    assert_ne!(next_error(&mut kafka).await, 0);
    assert_eq!(next_error(&mut kafka).await, NOT_ENOUGH_REPLICAS);
    for sequence in 1..3 {
        assert_eq!(append(&mut kafka, sequence).await, 0);
    }
    assert_eq!(frontend.values("t").await, ["1", "2"]);
}

#[tokio::test(start_paused = true)]
async fn batches_in_flight_share_a_commit_with_their_predecessor() {
    let frontend = start().await;
    let mut kafka = KafkaClient::connect(&frontend).await;
    for (first, commits) in [(0, 1), (5, 2)] {
        for sequence in first..first + 5 {
            kafka.send(9, &numbered(sequence)).await;
        }
        for _ in 0..5 {
            assert_eq!(next_error(&mut kafka).await, 0);
        }
        assert_eq!(frontend.metadata.commits().len(), commits);
    }
}

/// The batches 5 and 6 are in flight to a frontend that is paused.
#[tokio::test(start_paused = true)]
async fn java_begins_a_sequence_only_with_a_retry() {
    let frontend = start().await;
    let mut kafka = connect_as(&frontend, JAVA).await;
    for (sequence, expected) in [(7, NOT_ENOUGH_REPLICAS), (8, NOT_ENOUGH_REPLICAS), (5, 0), (6, 0), (7, 0)] {
        assert_eq!(append(&mut kafka, sequence).await, expected, "{sequence}");
    }

    assert_eq!(append(&mut connect_as(&frontend, JAVA).await, 8).await, 0, "it continues anywhere");
    assert_eq!(frontend.values("t").await, ["5", "6", "7", "8"]);
}

#[tokio::test(start_paused = true)]
async fn an_old_batch_is_a_duplicate_only_if_its_producer_sends_ahead() {
    let frontend = start().await;
    let mut kafka = KafkaClient::connect(&frontend).await;
    for sequence in 0..8 {
        assert_eq!(append(&mut kafka, sequence).await, 0);
    }

    let mut java = connect_as(&frontend, JAVA).await;
    for (sequence, expected) in [(3, 0), (2, DUPLICATE), (0, DUPLICATE)] {
        assert_eq!(append(&mut java, sequence).await, expected, "{sequence}");
    }
    assert_eq!(send(&mut kafka, 1, "reused", 1_000).await.0, OUT_OF_ORDER);
    assert_eq!(frontend.values("t").await.len(), 8);
}

#[tokio::test(start_paused = true)]
async fn no_batch_is_acknowledged_after_a_restart_without_a_new_epoch() {
    let frontend = start().await;
    let mut kafka = KafkaClient::connect(&frontend).await;
    for sequence in 0..8 {
        assert_eq!(append(&mut kafka, sequence).await, 0);
    }

    assert_eq!(send(&mut kafka, 0, "again", 1_000).await.0, OUT_OF_ORDER);
    for sequence in 1..10 {
        assert_eq!(send(&mut kafka, sequence, "again", 1_000).await.0, NOT_ENOUGH_REPLICAS, "{sequence}");
    }
    assert_eq!(frontend.values("t").await.len(), 8);
}

/// kafkajs does that after it has given up a batch.
#[tokio::test(start_paused = true)]
async fn other_records_with_the_numbers_of_the_last_batch_are_stored() {
    let frontend = start().await;
    let mut kafka = KafkaClient::connect(&frontend).await;
    for (sequence, value, offset) in [(0, "a", 0), (0, "b", 1), (0, "a", 0), (0, "b", 1), (1, "c", 2)] {
        assert_eq!(send(&mut kafka, sequence, value, 1_000).await, (0, offset));
    }

    assert_eq!(send(&mut kafka, 0, "d", 1_000).await.0, OUT_OF_ORDER);
    assert_eq!(frontend.values("t").await, ["a", "b", "c"]);
}

#[tokio::test(start_paused = true)]
async fn a_retry_with_new_timestamps_is_stored_once_after_an_undeletion() {
    let frontend = start().await;
    let mut kafka = KafkaClient::connect(&frontend).await;
    assert_eq!(send(&mut kafka, 0, "a", 1_000).await, (0, 0));

    delete_and_undelete(&frontend).await;

    assert_eq!(send(&mut kafka, 0, "a", 2_000).await, (0, 0));
    assert_eq!(send(&mut kafka, 0, "b", 1_000).await, (0, 1), "a restart with the same size and timestamp");
    assert_eq!(frontend.values("t").await, ["a", "b"]);
}

#[tokio::test(start_paused = true)]
async fn after_an_undeletion_a_producer_can_restart_but_an_abandoned_batch_is_not_stored() {
    let frontend = start().await;
    let mut abandoned = KafkaClient::connect(&frontend).await;
    let mut kafka = KafkaClient::connect(&frontend).await;
    for sequence in 0..8 {
        assert_eq!(append(&mut kafka, sequence).await, 0);
    }
    delete_and_undelete(&frontend).await;

    for sequence in 0..2 {
        assert_eq!(append(&mut abandoned, sequence).await, NOT_ENOUGH_REPLICAS);
    }
    assert_eq!(frontend.values("t").await.len(), 8);

    for expected in [NOT_ENOUGH_REPLICAS, 0] {
        assert_eq!(send(&mut kafka, 0, "a", 1_000).await.0, expected);
        assert_eq!(send(&mut kafka, 1, "b", 1_000).await.0, expected);
    }
    assert_eq!(frontend.values("t").await[8..], ["a", "b"]);
}
