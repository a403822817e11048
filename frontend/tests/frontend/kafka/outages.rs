//! Goal: Kafka clients continue after an outage of the metadata nodes: until then, they get no answer that they would take
//! for permanent.

use std::time::Duration;

use bytes::BytesMut;
use carnax_core::checksum::crc32c;
use carnax_core::error_code::ErrorCode;
use carnax_core::record::Compression;
use carnax_frontend::Settings;
use kafka_protocol::messages::{
    ApiVersionsRequest, ListGroupsRequest, MetadataRequest, ProduceRequest, SaslAuthenticateRequest,
};

use super::client::{KafkaClient, produce};
use super::{logins, on_any_port, start, start_with};
use crate::frontend::access::Tokens;
use crate::frontend::fake_metadata::CommitFault;
use crate::frontend::network;
use crate::frontend::support::batch;

const TIMED_OUT: i16 = 7;
const COORDINATOR_NOT_AVAILABLE: i16 = 15;
const NOT_ENOUGH_REPLICAS: i16 = 19;
const OUT_OF_ORDER: i16 = 45;

/// Without an answer of the metadata nodes, requests fail soon.
pub(super) fn with_short_deadlines(settings: &mut Settings) {
    on_any_port(settings);
    settings.calls.deadline = Duration::from_millis(300);
    settings.calls.try_timeout = Duration::from_millis(100);
}

#[tokio::test(start_paused = true)]
async fn a_token_is_not_refused_because_it_cannot_be_verified() {
    let frontend = start_with(with_short_deadlines).await;
    let token = Tokens::new(&frontend).await.admin;
    let request = SaslAuthenticateRequest::default().with_auth_bytes(format!("\0user\0{token}").into());
    let mut kafka = KafkaClient::connect(&frontend).await;
    assert_eq!(kafka.call(2, &request).await.error_code, 0);

    frontend.metadata.set_quorum_lost(true);
    frontend.clock.advance(Duration::from_secs(10));
    let mut kafka = KafkaClient::connect(&frontend).await;
    kafka.send(2, &request).await;
    kafka.assert_closed().await;

    frontend.metadata.set_quorum_lost(false);
    frontend.clock.advance(Duration::from_secs(1));
    let mut kafka = KafkaClient::connect(&frontend).await;
    assert_eq!(kafka.call(2, &request).await.error_code, 0);
}

#[tokio::test(start_paused = true)]
async fn groups_and_idempotent_producers_are_offered_before_the_metadata_nodes_have_started() {
    // Accepts connections, but does not answer.
    let (_starting, address) = network::listen().await;
    let frontend = start_with(|settings| {
        with_short_deadlines(settings);
        settings.metadata = vec![address];
        settings.serves_only_itself = true;
    })
    .await;
    let mut kafka = KafkaClient::connect(&frontend).await;
    let offered = kafka.call(3, &ApiVersionsRequest::default()).await.api_keys;
    let offered: Vec<i16> = offered.iter().map(|api| api.api_key).collect();
    let (find_coordinator, join_group, init_producer_id) = (10, 11, 22);
    for needed in [find_coordinator, join_group, init_producer_id] {
        assert!(offered.contains(&needed), "{offered:?}");
    }
    let listed = kafka.call(4, &ListGroupsRequest::default()).await;
    assert_eq!(listed.error_code, COORDINATOR_NOT_AVAILABLE, "clients retry");
}

#[tokio::test(start_paused = true)]
async fn clients_do_not_learn_that_there_are_no_topics() {
    let frontend = start_with(|settings| {
        with_short_deadlines(settings);
        settings.serves_only_itself = true;
    })
    .await;
    frontend.create_topic("a", 1).await;
    let mut kafka = KafkaClient::connect(&frontend).await;
    let all = MetadataRequest::default().with_topics(None);
    for (is_lost, count) in [(true, 0), (false, 1)] {
        frontend.metadata.set_quorum_lost(is_lost);
        let listed = kafka.call(9, &all).await;
        assert_eq!((listed.brokers.len(), listed.topics.len()), (count, count), "{listed:?}");
    }
}

/// One record of the producer 7 with its sequence as the value.
pub(super) fn numbered(sequence: i32) -> ProduceRequest {
    stamped(&batch(&[&sequence.to_string()], Compression::None), sequence)
}

/// A batch of the producer 7.
pub(super) fn stamped(batch: &[u8], sequence: i32) -> ProduceRequest {
    let mut records = BytesMut::from(batch);
    records[43..57].copy_from_slice(&[&7i64.to_be_bytes()[..], &[0; 2], &sequence.to_be_bytes()].concat());
    let checksum = crc32c(&records[21..]);
    records[17..21].copy_from_slice(&checksum.to_be_bytes());
    produce("t", records.freeze())
}

/// Returns the error.
pub(super) async fn append(kafka: &mut KafkaClient, sequence: i32) -> i16 {
    kafka.call(9, &numbered(sequence)).await.responses[0].partition_responses[0].error_code
}

/// After `OUT_OF_ORDER`, librdkafka would send the first batch again under a new epoch, so that it is stored twice.
#[tokio::test(start_paused = true)]
async fn a_producer_is_not_told_of_a_gap_behind_batches_that_may_be_stored() {
    let frontend = start_with(|settings| {
        on_any_port(settings);
        settings.append.commit_deadline = Duration::from_millis(700);
    })
    .await;
    frontend.create_topic("t", 1).await;
    let mut kafka = KafkaClient::connect(&frontend).await;
    for (sequence, fault) in [(0, CommitFault::LoseReply), (1, CommitFault::LoseRequest)] {
        frontend.metadata.script([fault]);
        frontend.metadata.script([ErrorCode::NoQuorum; 40].map(CommitFault::Reject));
        assert_eq!(append(&mut kafka, sequence).await, TIMED_OUT);
        frontend.metadata.replace_script([]);
    }
    for sequence in 2..5 {
        assert_eq!(append(&mut kafka, sequence).await, NOT_ENOUGH_REPLICAS, "{sequence}");
    }
    assert_eq!(append(&mut KafkaClient::connect(&frontend).await, 2).await, OUT_OF_ORDER, "the gap exists");
    for sequence in 0..3 {
        assert_eq!(append(&mut kafka, sequence).await, 0);
    }
    assert_eq!(frontend.values("t").await, ["0", "1", "2"]);
}

/// The state machine does not know the producer, as after its expiry, so it would accept any sequence.
#[tokio::test(start_paused = true)]
async fn no_batch_overtakes_one_whose_commit_has_failed() {
    let frontend = start_with(|settings| {
        on_any_port(settings);
        settings.append.commit_deadline = Duration::from_millis(700);
    })
    .await;
    frontend.create_topic("t", 1).await;
    let mut kafka = KafkaClient::connect(&frontend).await;
    frontend.metadata.script([ErrorCode::NoQuorum; 1_000].map(CommitFault::Reject));
    assert!([NOT_ENOUGH_REPLICAS, TIMED_OUT].contains(&append(&mut kafka, 5).await));
    frontend.metadata.replace_script([]);

    for sequence in 6..8 {
        assert_eq!(append(&mut kafka, sequence).await, NOT_ENOUGH_REPLICAS);
    }
    for sequence in 5..8 {
        assert_eq!(append(&mut kafka, sequence).await, 0);
    }
    assert_eq!(frontend.values("t").await, ["5", "6", "7"]);
}

#[tokio::test(start_paused = true)]
async fn a_producer_that_retries_at_a_limit_causes_one_warning() {
    let frontend = start().await;
    frontend.create_topic("t", 1).await;
    let settings = r#"{"settings": {"kafka.producer.partitions.max": "0"}}"#;
    frontend.call("PATCH", "/v1/cluster/settings", &[], settings.to_owned()).await.ok();
    let mut kafka = logins::connect(&frontend, "at-a-limit").await;
    for _ in 0..3 {
        assert_eq!(append(&mut kafka, 0).await, NOT_ENOUGH_REPLICAS);
    }
    let lines = logins::warnings_with("Kafka producers");
    assert_eq!(lines.len(), 1, "{lines:?}");
    assert!(lines[0].contains(r#"api="Produce""#) && lines[0].contains("limit=0"), "{lines:?}");
}
