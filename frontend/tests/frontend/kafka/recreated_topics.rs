//! Goal: the batches of an idempotent producer keep their order when its topic is deleted and created again.

use carnax_core::error_code::ErrorCode;
use kafka_protocol::messages::ProduceRequest;

use super::client::KafkaClient;
use super::outages::{append, numbered, with_short_deadlines};
use super::{start, start_with};
use crate::frontend::fake_metadata::CommitFault;
use crate::frontend::support::{Frontend, wait_until};

const UNKNOWN_TOPIC: i16 = 3;
const NOT_ENOUGH_REPLICAS: i16 = 19;

async fn delete_topic(frontend: &Frontend) {
    let deleted = frontend.call("DELETE", "/v1/topics/t", &[], "").await;
    assert!(deleted.status.is_success());
}

#[tokio::test(start_paused = true)]
async fn batches_behind_one_without_a_topic_wait_for_its_retry() {
    let frontend = start().await;
    frontend.create_topic("t", 1).await;
    let mut kafka = KafkaClient::connect(&frontend).await;
    assert_eq!(append(&mut kafka, 0).await, 0);
    delete_topic(&frontend).await;
    for sequence in 1..3 {
        assert_eq!(append(&mut kafka, sequence).await, UNKNOWN_TOPIC);
    }
    frontend.create_topic("t", 1).await;
    for sequence in 3..6 {
        assert_eq!(append(&mut kafka, sequence).await, NOT_ENOUGH_REPLICAS);
    }
    for sequence in 1..6 {
        assert_eq!(append(&mut kafka, sequence).await, 0);
    }
    assert_eq!(frontend.values("t").await, ["1", "2", "3", "4", "5"]);
}

#[tokio::test(start_paused = true)]
async fn batches_keep_their_order_after_the_producer_has_given_up_one_without_a_topic() {
    for in_flight in 1..=5 {
        let frontend = start().await;
        frontend.create_topic("t", 1).await;
        let mut kafka = KafkaClient::connect(&frontend).await;
        assert_eq!(append(&mut kafka, 0).await, 0);
        delete_topic(&frontend).await;
        assert_eq!(append(&mut kafka, 1).await, UNKNOWN_TOPIC);
        frontend.create_topic("t", 1).await;
        for expected in [NOT_ENOUGH_REPLICAS, 0] {
            for sequence in 2..2 + in_flight {
                assert_eq!(append(&mut kafka, sequence).await, expected, "{sequence} of {in_flight}");
            }
        }
        assert_eq!(frontend.values("t").await, Vec::from_iter((2..2 + in_flight).map(|it| it.to_string())));
    }
}

#[tokio::test(start_paused = true)]
async fn a_batch_does_not_overtake_a_retry_whose_topic_could_not_be_looked_up() {
    let frontend = start_with(|settings| {
        with_short_deadlines(settings);
        settings.serves_only_itself = true;
    })
    .await;
    frontend.create_topic("t", 1).await;
    let mut kafka = KafkaClient::connect(&frontend).await;
    assert_eq!(append(&mut kafka, 0).await, 0);
    delete_topic(&frontend).await;
    for sequence in 1..3 {
        assert_eq!(append(&mut kafka, sequence).await, UNKNOWN_TOPIC);
    }
    frontend.metadata.set_quorum_lost(true);
    assert_eq!(append(&mut kafka, 1).await, NOT_ENOUGH_REPLICAS);
    frontend.metadata.set_quorum_lost(false);
    frontend.create_topic("t", 1).await;
    for (sequence, expected) in [(2, NOT_ENOUGH_REPLICAS), (1, 0), (2, 0)] {
        assert_eq!(append(&mut kafka, sequence).await, expected);
    }
    assert_eq!(frontend.values("t").await, ["1", "2"]);
}

#[tokio::test(start_paused = true)]
async fn a_batch_does_not_overtake_one_that_is_on_its_way_to_the_deleted_topic() {
    let frontend = start().await;
    frontend.create_topic("t", 1).await;
    let mut kafka = KafkaClient::connect(&frontend).await;
    frontend.metadata.script([ErrorCode::NoQuorum; 1_000].map(CommitFault::Reject));
    kafka.send(9, &numbered(0)).await;
    wait_until("the commit is tried", async || !frontend.metadata.commits().is_empty()).await;
    delete_topic(&frontend).await;
    frontend.create_topic("t", 1).await;
    kafka.send(9, &numbered(1)).await;
    frontend.metadata.replace_script([]);
    for expected in [UNKNOWN_TOPIC, NOT_ENOUGH_REPLICAS] {
        let response = kafka.receive::<ProduceRequest>(9).await;
        assert_eq!(response.responses[0].partition_responses[0].error_code, expected);
    }
    for sequence in 0..2 {
        assert_eq!(append(&mut kafka, sequence).await, 0);
    }
    assert_eq!(frontend.values("t").await, ["0", "1"]);
}
