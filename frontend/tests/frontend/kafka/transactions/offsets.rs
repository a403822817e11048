//! Goal: group offsets move with the commit of their transaction, and the next owner of a partition waits for it.

use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use kafka_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use kafka_protocol::messages::{
    AddOffsetsToTxnRequest, ApiVersionsRequest, ConsumerGroupHeartbeatRequest, GroupId, JoinGroupRequest,
    OffsetCommitRequest, OffsetFetchRequest, TxnOffsetCommitRequest,
};

use super::Protocol::{V1, V2};
use super::{ABORT, COMMIT, INVALID_PRODUCER_EPOCH, Producer, start_with_topics};
use crate::frontend::kafka::client::{KafkaClient, name, text};
use crate::frontend::kafka::{UNKNOWN_TOPIC, on_any_port};
use crate::frontend::support::start_with;

const OFFSET_METADATA_TOO_LARGE: i16 = 12;
const ILLEGAL_GENERATION: i16 = 22;
const UNKNOWN_MEMBER: i16 = 25;
const INVALID_REQUEST: i16 = 42;
const FENCED_INSTANCE: i16 = 82;
const UNSTABLE_OFFSET_COMMIT: i16 = 88;

pub(super) async fn add_group(producer: &mut Producer, group: &str) -> i16 {
    let request = AddOffsetsToTxnRequest::default()
        .with_transactional_id(producer.id.clone())
        .with_producer_id(producer.producer_id)
        .with_producer_epoch(producer.epoch)
        .with_group_id(GroupId(text(group)));
    producer.kafka.call(3, &request).await.error_code
}

/// Commits an offset for partition 0, without a member.
pub(super) async fn stage(producer: &mut Producer, group: &str, topic: &str, offset: i64) -> i16 {
    let request = request(producer, group, topic, vec![partition(0, offset)]);
    errors(producer, &request).await[0]
}

fn partition(index: i32, offset: i64) -> TxnOffsetCommitRequestPartition {
    TxnOffsetCommitRequestPartition::default().with_partition_index(index).with_committed_offset(offset)
}

fn request(
    producer: &Producer,
    group: &str,
    topic: &str,
    partitions: Vec<TxnOffsetCommitRequestPartition>,
) -> TxnOffsetCommitRequest {
    let topic = TxnOffsetCommitRequestTopic::default().with_name(name(topic)).with_partitions(partitions);
    TxnOffsetCommitRequest::default()
        .with_transactional_id(producer.id.clone())
        .with_producer_id(producer.producer_id)
        .with_producer_epoch(producer.epoch)
        .with_group_id(GroupId(text(group)))
        .with_topics(vec![topic])
}

async fn errors(producer: &mut Producer, request: &TxnOffsetCommitRequest) -> Vec<i16> {
    let version = if producer.protocol == V1 { 3 } else { 5 };
    let topics = producer.kafka.call(version, request).await.topics;
    topics.iter().flat_map(|topic| &topic.partitions).map(|partition| partition.error_code).collect()
}

/// The error and the offset of a partition in the group `g`.
pub(super) async fn committed(
    kafka: &mut KafkaClient,
    topic: &str,
    index: i32,
    require_stable: bool,
) -> (i16, i64) {
    let topic = OffsetFetchRequestTopic::default().with_name(name(topic)).with_partition_indexes(vec![index]);
    let request = OffsetFetchRequest::default()
        .with_group_id(GroupId(text("g")))
        .with_topics(Some(vec![topic]))
        .with_require_stable(require_stable);
    let fetched = kafka.call(7, &request).await;
    assert_eq!(fetched.error_code, 0);
    let partition = &fetched.topics[0].partitions[0];
    (partition.error_code, partition.committed_offset)
}

#[tokio::test(start_paused = true)]
async fn an_offset_is_unstable_until_its_transaction_ends() {
    for protocol in [V1, V2] {
        let frontend = start_with_topics().await;
        let mut producer = Producer::open(&frontend, "x", protocol).await;
        let kafka = &mut KafkaClient::connect(&frontend).await;
        for (before, offset, outcome, after) in [(-1, 4, ABORT, -1), (-1, 5, COMMIT, 5), (5, 6, ABORT, 5)] {
            if protocol == V1 {
                assert_eq!(add_group(&mut producer, "g").await, 0);
            }
            assert_eq!(stage(&mut producer, "g", "a", offset).await, 0);
            assert_eq!(committed(kafka, "a", 0, true).await, (UNSTABLE_OFFSET_COMMIT, -1));
            assert_eq!(committed(kafka, "a", 0, false).await, (0, before));
            assert_eq!(committed(kafka, "b", 0, true).await, (0, -1));
            assert_eq!(producer.end(outcome).await, 0);
            assert_eq!(committed(kafka, "a", 0, true).await, (0, after));
        }
        Producer::open(&frontend, "x", protocol).await;
        assert_eq!(stage(&mut producer, "g", "a", 7).await, INVALID_PRODUCER_EPOCH);
    }
}

#[tokio::test(start_paused = true)]
async fn a_consumer_with_assigned_partitions_commits_beside_the_transaction_of_another() {
    let frontend = start_with_topics().await;
    let mut producer = Producer::open(&frontend, "x", V2).await;
    assert_eq!(stage(&mut producer, "g", "a", 4).await, 0);

    let kafka = &mut KafkaClient::connect(&frontend).await;
    let offset = OffsetCommitRequestPartition::default().with_committed_offset(7);
    let topic = OffsetCommitRequestTopic::default().with_name(name("b")).with_partitions(vec![offset]);
    let commit = OffsetCommitRequest::default().with_group_id(GroupId(text("g"))).with_topics(vec![topic]);
    assert_eq!(kafka.call(8, &commit).await.topics[0].partitions[0].error_code, 0);

    assert_eq!(producer.end(COMMIT).await, 0);
    assert_eq!(committed(kafka, "a", 0, true).await, (0, 4));
    assert_eq!(committed(kafka, "b", 0, true).await, (0, 7));
}

#[tokio::test(start_paused = true)]
async fn librdkafka_loses_its_connection_if_its_offsets_do_not_arrive() {
    let frontend = start_with_topics().await;
    let begin = async |id: &str, software: &str| {
        let mut producer = Producer::open(&frontend, id, V1).await;
        let versions = ApiVersionsRequest::default().with_client_software_name(text(software));
        producer.kafka.call(3, &versions.with_client_software_version(text("2.16.0"))).await;
        assert_eq!(add_group(&mut producer, "g").await, 0);
        producer
    };
    let java = begin("java", "apache-kafka-java").await;
    let staged = begin("staged", "librdkafka").await;
    assert_eq!(stage(&mut staged.elsewhere(&frontend).await, "g", "b", 1).await, 0);
    let mut ended = begin("ended", "librdkafka").await;
    assert_eq!(ended.end(ABORT).await, 0);

    let mut waiting = begin("waiting", "librdkafka").await;
    waiting.kafka.assert_closed().await;
    assert_eq!(stage(&mut waiting.elsewhere(&frontend).await, "g", "a", 1).await, 0);
    for mut connected in [java, staged, ended] {
        assert_eq!(connected.add("a").await, 0);
    }
}

#[tokio::test(start_paused = true)]
async fn each_partition_of_a_large_request_has_its_own_result() {
    let frontend = start_with(on_any_port).await;
    frontend.create_topic("a", 1_000).await;
    frontend.create_topic("b", 10).await;
    let mut producer = Producer::open(&frontend, "x", V2).await;
    let long = partition(1, 7).with_committed_metadata(Some(text(&"x".repeat(5_000))));
    let mut odd = vec![partition(0, -1), long, partition(10, 7)];
    odd.extend((2..10).map(|index| partition(index, 7)));
    let mut both = request(&producer, "g", "b", odd);
    both.topics
        .extend(request(&producer, "g", "a", (0..1_000).map(|index| partition(index, 8)).collect()).topics);
    let errors = errors(&mut producer, &both).await;
    assert_eq!(errors[..3], [INVALID_REQUEST, OFFSET_METADATA_TOO_LARGE, UNKNOWN_TOPIC]);
    assert_eq!(errors[3..], [0; 1_008]);
    let kafka = &mut KafkaClient::connect(&frontend).await;
    assert_eq!(committed(kafka, "b", 9, true).await, (UNSTABLE_OFFSET_COMMIT, -1), "on the second page");
    assert_eq!(producer.end(COMMIT).await, 0);
    for (topic, index, offset) in [("a", 0, 8), ("a", 999, 8), ("b", 1, -1), ("b", 9, 7)] {
        assert_eq!(committed(kafka, topic, index, true).await, (0, offset));
    }
}

#[tokio::test(start_paused = true)]
async fn the_member_of_a_classic_group_is_checked() {
    let frontend = start_with_topics().await;
    let mut producer = Producer::open(&frontend, "x", V2).await;
    let join = JoinGroupRequest::default()
        .with_group_id(GroupId(text("g")))
        .with_group_instance_id(Some(text("i")))
        .with_session_timeout_ms(10_000)
        .with_protocol_type(text("consumer"))
        .with_protocols(vec![JoinGroupRequestProtocol::default().with_name(text("range"))]);
    // The group now waits for its assignments, which does not matter here.
    let joined = producer.kafka.call(5, &join).await;
    let (member, generation) = (joined.member_id.as_str(), joined.generation_id);
    for (member, generation, instance, error) in [
        (member, generation, Some("i"), 0),
        ("", -1, None, 0),
        ("", -1, Some("i"), UNKNOWN_MEMBER),
        (member, generation - 1, None, ILLEGAL_GENERATION),
        ("other", generation, None, UNKNOWN_MEMBER),
        ("other", generation, Some("i"), FENCED_INSTANCE),
    ] {
        let request = request(&producer, "g", "a", vec![partition(0, 1)])
            .with_member_id(text(member))
            .with_generation_id_or_member_epoch(generation)
            .with_group_instance_id(instance.map(text));
        assert_eq!(errors(&mut producer, &request).await, [error], "{member} {generation} {instance:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_outdated_member_of_a_consumer_group_gets_an_error_after_which_producers_continue() {
    let frontend = start_with_topics().await;
    let mut producer = Producer::open(&frontend, "x", V2).await;
    let join = ConsumerGroupHeartbeatRequest::default()
        .with_group_id(GroupId(text("g")))
        .with_member_id(text("m"))
        .with_rebalance_timeout_ms(60_000)
        .with_subscribed_topic_names(Some(vec![name("a")]))
        .with_topic_partitions(Some(vec![]));
    let epoch = producer.kafka.call(1, &join).await.member_epoch;
    for (epoch, error) in [(epoch, 0), (epoch - 1, ILLEGAL_GENERATION), (epoch + 1, ILLEGAL_GENERATION)] {
        let request = request(&producer, "g", "a", vec![partition(0, 1)]);
        let request = request.with_member_id(text("m")).with_generation_id_or_member_epoch(epoch);
        assert_eq!(errors(&mut producer, &request).await, [error], "{epoch}");
    }
}
