//! Goal: transactional producers get Kafka's errors, and need the permissions of a group with the name of their id.

use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use carnax_core::access::Operation;
use carnax_core::limits;
use kafka_protocol::messages::{AddPartitionsToTxnRequest, FindCoordinatorRequest, ProducerId};

use super::Protocol::{V1, V2};
use super::offsets::{add_group, stage};
use super::{
    ABORT, COMMIT, COORDINATOR_NOT_AVAILABLE, INVALID_TXN_STATE, Producer, TIMEOUT_MS, start_with_topics,
    with_checksum,
};
use crate::frontend::access::{Tokens, on_groups, on_topics};
use crate::frontend::kafka::client::{KafkaClient, text};
use crate::frontend::kafka::{FORBIDDEN, UNKNOWN_TOPIC, on_any_port};
use crate::frontend::support::{start_on_cluster, start_with};

const CORRUPT_MESSAGE: i16 = 2;
const GROUP_AUTHORIZATION_FAILED: i16 = 30;
const CLUSTER_AUTHORIZATION_FAILED: i16 = 31;
const INVALID_REQUEST: i16 = 42;
const INVALID_PRODUCER_ID_MAPPING: i16 = 49;
const INVALID_TRANSACTION_TIMEOUT: i16 = 50;
const ID_AUTHORIZATION_FAILED: i16 = 53;
const OPERATION_NOT_ATTEMPTED: i16 = 55;
const INVALID_RECORD: i16 = 87;
const TRANSACTION_ABORTABLE: i16 = 120;

/// The errors of all requests that belong to a transaction.
async fn errors(producer: &mut Producer) -> [i16; 5] {
    let records = producer.batch("a", "value");
    [
        producer.add("a").await,
        producer.produce("a", records).await.0,
        add_group(producer, "g").await,
        stage(producer, "g", "a", 1).await,
        producer.end(COMMIT).await,
    ]
}

fn find(id: &str) -> FindCoordinatorRequest {
    FindCoordinatorRequest::default().with_key_type(1).with_key(text(id))
}

#[tokio::test(start_paused = true)]
async fn the_id_and_the_timeout_are_checked() {
    let frontend = start_with_topics().await;
    let hour = 3_600_000;
    for (id, timeout_ms, error) in [
        ("", hour, INVALID_REQUEST),
        ("line\nbreak", hour, INVALID_REQUEST),
        ("x".repeat(limits::TRANSACTIONAL_ID_BYTES_MAX + 1).as_str(), hour, INVALID_REQUEST),
        ("x", -1, INVALID_TRANSACTION_TIMEOUT),
        ("x", 0, INVALID_TRANSACTION_TIMEOUT),
        ("x", hour + 1, INVALID_TRANSACTION_TIMEOUT),
        ("any text/ü", hour, 0),
    ] {
        let mut producer = Producer::new(KafkaClient::connect(&frontend).await, id, V1);
        assert_eq!(producer.init(4, timeout_ms).await, error, "{id} {timeout_ms}");
    }
    let mut producer = Producer::open(&frontend, "x", V1).await;
    let mut unknown = producer.elsewhere(&frontend).await;
    unknown.id.0 = text("unknown");
    assert_eq!(errors(&mut unknown).await, [INVALID_PRODUCER_ID_MAPPING; 5]);
    producer.producer_id = ProducerId(producer.producer_id.0 + 1);
    assert_eq!(errors(&mut producer).await, [INVALID_PRODUCER_ID_MAPPING; 5]);
    producer.epoch = -1;
    assert_eq!(producer.init(4, hour).await, INVALID_REQUEST);
    let of_broker = producer.kafka.call(4, &AddPartitionsToTxnRequest::default()).await;
    assert_eq!(of_broker.error_code, CLUSTER_AUTHORIZATION_FAILED);
}

#[tokio::test(start_paused = true)]
async fn a_batch_needs_an_open_transaction_with_its_partition() {
    let frontend = start_with_topics().await;
    let mut producer = Producer::open(&frontend, "x", V1).await;
    let records = producer.batch("b", "value");
    assert_eq!(producer.produce("b", records.clone()).await.0, INVALID_TXN_STATE);
    assert_eq!(producer.add("a").await, 0);
    assert_eq!(producer.produce("b", records.clone()).await.0, INVALID_TXN_STATE);
    assert_eq!(stage(&mut producer, "g", "a", 1).await, INVALID_TXN_STATE);

    assert_eq!(producer.add("b").await, 0);
    let changed = |change: fn(&mut [u8])| {
        let mut records = BytesMut::from(&records[..]);
        change(&mut records);
        records
    };
    for (records, error) in [
        (with_checksum(changed(|records| records[22] = 0)), INVALID_TXN_STATE),
        (with_checksum(changed(|records| records[22] |= 0x20)), INVALID_RECORD),
        (with_checksum(changed(|records| records[43..51].fill(0xff))), INVALID_RECORD),
        (changed(|records| records[66] ^= 1).freeze(), CORRUPT_MESSAGE),
    ] {
        assert_eq!(producer.produce("b", records).await.0, error);
    }
    assert_eq!(producer.produce("b", records).await, (0, 0));
}

#[tokio::test(start_paused = true)]
async fn all_partitions_are_added_or_none() {
    let frontend = start_with_topics().await;
    let mut producer = Producer::open(&frontend, "x", V1).await;
    let added = producer.add_all(3, &[("a", &[-1, 0, 0, 1]), ("missing", &[0])]).await;
    assert_eq!(added, [UNKNOWN_TOPIC, OPERATION_NOT_ATTEMPTED, UNKNOWN_TOPIC, UNKNOWN_TOPIC]);
    assert_eq!(producer.end(ABORT).await, INVALID_TXN_STATE, "no transaction has begun");

    // This frontend still has the topic in its cache.
    let other = frontend.start_another().await;
    other.call("DELETE", "/v1/topics/b", &[], "").await.ok();
    let added = producer.add_all(3, &[("a", &[0]), ("b", &[0])]).await;
    assert_eq!(added, [OPERATION_NOT_ATTEMPTED, UNKNOWN_TOPIC]);
}

#[tokio::test(start_paused = true)]
async fn a_transaction_that_is_too_large_can_be_aborted() {
    let frontend = start_with(on_any_port).await;
    frontend.create_topic("a", 1).await;
    let indexes: Vec<i32> = (0..1_000).collect();
    let names: Vec<String> =
        (0..limits::TRANSACTION_PARTITIONS_MAX / indexes.len()).map(|number| format!("t{number}")).collect();
    let mut topics = Vec::new();
    for name in &names {
        frontend.create_topic(name, 1_000).await;
        topics.push((name.as_str(), indexes.as_slice()));
    }
    let mut producer = Producer::open(&frontend, "x", V2).await;
    assert!(producer.add_all(3, &topics).await.iter().all(|error| *error == 0));
    let records = producer.batch("a", "value");
    assert_eq!(producer.produce("a", records).await.0, TRANSACTION_ABORTABLE);
    assert_eq!(stage(&mut producer, "g", "a", 1).await, TRANSACTION_ABORTABLE);
    assert_eq!(producer.add("a").await, INVALID_TXN_STATE, "its versions lack the other error");
    assert_eq!(producer.end(ABORT).await, 0);
    producer.send("a", "value").await;
}

#[tokio::test(start_paused = true)]
async fn without_a_quorum_requests_are_repeated() {
    const NOT_ENOUGH_REPLICAS: i16 = 19;
    let frontend = start_with_topics().await;
    let hasty = start_on_cluster(frontend.metadata.clone(), Arc::clone(&frontend.store), |settings| {
        on_any_port(settings);
        settings.calls.deadline = Duration::from_millis(300);
        settings.append.commit_deadline = Duration::from_millis(300);
    })
    .await;
    let mut producer = Producer::open(&frontend, "x", V1).await;
    let mut unlucky = producer.elsewhere(&hasty).await;
    assert_eq!(producer.add("a").await, 0);
    // The other frontend learns that no token is needed.
    unlucky.add("a").await;
    frontend.metadata.set_quorum_lost(true);
    let mut expected = [COORDINATOR_NOT_AVAILABLE; 5];
    expected[1] = NOT_ENOUGH_REPLICAS;
    assert_eq!(errors(&mut unlucky).await, expected);
    assert_eq!(unlucky.init(4, TIMEOUT_MS).await, COORDINATOR_NOT_AVAILABLE);
    frontend.metadata.set_quorum_lost(false);
    assert_eq!(errors(&mut producer).await, [0; 5]);
}

#[tokio::test(start_paused = true)]
async fn an_id_needs_the_grant_of_a_group() {
    let frontend = start_with_topics().await;
    let tokens = Tokens::new(&frontend).await;
    let on_a = || on_topics(&[Operation::Read, Operation::Write], "a");
    let owner = tokens.create(vec![on_a(), on_groups(&[Operation::Group], "app")]).await;
    let viewer = tokens.create(vec![on_a(), on_groups(&[Operation::Describe], "app")]).await;

    let mut producer = Producer::new(KafkaClient::logged_in(&frontend, &owner).await, "app-1", V1);
    assert_eq!(producer.kafka.call(3, &find("other")).await.error_code, ID_AUTHORIZATION_FAILED);
    assert_eq!(producer.init(4, TIMEOUT_MS).await, 0);
    assert_eq!(producer.add_all(3, &[("a", &[0]), ("b", &[0])]).await, [OPERATION_NOT_ATTEMPTED, FORBIDDEN]);
    assert_eq!(add_group(&mut producer, "g").await, GROUP_AUTHORIZATION_FAILED);
    assert_eq!(stage(&mut producer, "g", "a", 1).await, GROUP_AUTHORIZATION_FAILED);
    assert_eq!(add_group(&mut producer, "app").await, 0);
    assert_eq!(stage(&mut producer, "app", "b", 1).await, FORBIDDEN);
    assert_eq!(stage(&mut producer, "app", "a", 1).await, 0);
    producer.send("a", "value").await;

    producer.kafka = KafkaClient::logged_in(&frontend, &viewer).await;
    assert_eq!(producer.kafka.call(3, &find("app-1")).await.error_code, 0);
    assert_eq!(errors(&mut producer).await, [ID_AUTHORIZATION_FAILED; 5]);
    assert_eq!(producer.init(4, TIMEOUT_MS).await, ID_AUTHORIZATION_FAILED);
}

#[tokio::test(start_paused = true)]
async fn a_producer_at_a_limit_gets_an_error_instead_of_a_timeout() {
    for (protocol, abortable) in [(V1, INVALID_TXN_STATE), (V2, 120)] {
        let frontend = start_with_topics().await;
        let limits =
            r#"{"settings": {"kafka.transaction.ids.max": "1", "kafka.transaction.ranges.max": "1"}}"#;
        frontend.call("PATCH", "/v1/cluster/settings", &[], limits).await.ok();
        let mut producer = Producer::open(&frontend, "x", protocol).await;
        let mut second = Producer::new(KafkaClient::connect(&frontend).await, "y", protocol);
        assert_eq!(second.init(4, TIMEOUT_MS).await, 53, "TRANSACTIONAL_ID_AUTHORIZATION_FAILED");

        producer.send("a", "first").await;
        assert_eq!(producer.add("b").await, 0);
        let records = producer.batch("b", "second");
        assert_eq!(producer.produce("b", records).await.0, abortable);
        assert_eq!(producer.end(ABORT).await, 0);
    }
}
