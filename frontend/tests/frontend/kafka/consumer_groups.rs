//! Goal: Kafka clients with `group.protocol=consumer` share a group with HTTP clients, and learn why they are refused.

mod classic;
mod descriptions;
mod idle;
mod offsets;
mod sizes;

use kafka_protocol::messages::consumer_group_heartbeat_request::TopicPartitions;
use kafka_protocol::messages::{
    ConsumerGroupDescribeRequest, ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, GroupId,
    ListGroupsRequest, MetadataRequest, OffsetCommitRequest, OffsetDeleteRequest, metadata_request,
    offset_commit_request, offset_delete_request,
};
use serde_json::json;

use super::client::{KafkaClient, name, text};
use super::start;

const UNKNOWN_MEMBER: i16 = 25;
const GROUP_NOT_FOUND: i16 = 69;
const FENCED_INSTANCE: i16 = 82;
const FENCED: i16 = 110;
const UNRELEASED_INSTANCE: i16 = 111;
const UNSUPPORTED_ASSIGNOR: i16 = 112;
const STALE_EPOCH: i16 = 113;
const INVALID_REGEX: i16 = 128;

fn heartbeat(member: &str, epoch: i32) -> ConsumerGroupHeartbeatRequest {
    ConsumerGroupHeartbeatRequest::default()
        .with_group_id(GroupId(text("g")))
        .with_member_id(text(member))
        .with_member_epoch(epoch)
}

fn join(member: &str) -> ConsumerGroupHeartbeatRequest {
    heartbeat(member, 0)
        .with_rebalance_timeout_ms(60_000)
        .with_subscribed_topic_names(Some(vec![]))
        .with_subscribed_topic_regex(Some(text("(^a.*)")))
        .with_topic_partitions(Some(vec![]))
}

/// The assigned partitions of the only topic.
fn partitions(response: &ConsumerGroupHeartbeatResponse) -> Option<Vec<i32>> {
    assert_eq!(response.error_code, 0, "{response:?}");
    let topics = &response.assignment.as_ref()?.topic_partitions;
    Some(topics.iter().flat_map(|topic| topic.partitions.clone()).collect())
}

fn commit(epoch: i32, partition: i32) -> OffsetCommitRequest {
    let partition = offset_commit_request::OffsetCommitRequestPartition::default()
        .with_partition_index(partition)
        .with_committed_offset(0);
    let topic = offset_commit_request::OffsetCommitRequestTopic::default()
        .with_name(name("a"))
        .with_partitions(vec![partition]);
    OffsetCommitRequest::default()
        .with_group_id(GroupId(text("g")))
        .with_member_id(text("k+/"))
        .with_generation_id_or_member_epoch(epoch)
        .with_topics(vec![topic])
}

#[tokio::test(start_paused = true)]
async fn a_kafka_client_shares_its_partitions_with_an_http_client() {
    let frontend = start().await;
    frontend.create_topic("a", 2).await;
    let mut kafka = KafkaClient::connect(&frontend).await;
    let joined = kafka.call(1, &join("k+/")).await;
    assert_eq!(partitions(&joined), Some(vec![0, 1]));
    assert_eq!(joined.member_id, Some(text("k+/")), "librdkafka creates ids in base64");
    let topic_id = joined.assignment.unwrap().topic_partitions[0].topic_id;
    let topic = metadata_request::MetadataRequestTopic::default().with_name(None).with_topic_id(topic_id);
    let metadata = kafka.call(12, &MetadataRequest::default().with_topics(Some(vec![topic]))).await;
    assert_eq!(metadata.topics[0].name, Some(name("a")), "clients learn the names of assigned topics");
    let epoch = joined.member_epoch;
    assert_eq!(partitions(&kafka.call(1, &heartbeat("k+/", epoch)).await), None, "unchanged");

    let member = json!({"member": "http", "topics": ["a"]});
    let other = frontend.post("/v1/groups/g/members", member).await.ok();
    let reduced = kafka.call(1, &heartbeat("k+/", epoch)).await;
    let kept = partitions(&reduced).unwrap();
    assert_eq!(
        (kept.len(), partitions(&kafka.call(1, &heartbeat("k+/", epoch)).await)),
        (1, Some(kept.clone()))
    );
    let owned = TopicPartitions::default().with_topic_id(topic_id).with_partitions(kept.clone());
    let released = heartbeat("k+/", reduced.member_epoch).with_topic_partitions(Some(vec![owned]));
    assert_eq!(partitions(&kafka.call(1, &released).await), None);
    let epochs = json!({"epoch": other["epoch"], "assignment_epoch": other["assignment_epoch"]});
    let other = frontend.post("/v1/groups/g/members/http/heartbeat", epochs).await.ok();
    assert_eq!(other["assignment"][0]["partitions"], json!([1 - kept[0]]));

    for (epoch, partition, error) in [
        (epoch, kept[0], 0),
        (reduced.member_epoch, kept[0], 0),
        (reduced.member_epoch, 1 - kept[0], STALE_EPOCH),
    ] {
        let committed = kafka.call(9, &commit(epoch, partition)).await;
        assert_eq!(committed.topics[0].partitions[0].error_code, error, "{epoch}, {partition}");
    }

    let request = ConsumerGroupDescribeRequest::default()
        .with_group_ids(vec![GroupId(text("g")), GroupId(text("missing"))]);
    let described = kafka.call(1, &request).await.groups;
    assert_eq!((described[0].group_state.as_str(), described[0].members.len()), ("Stable", 2));
    let member = described[0].members.iter().find(|member| member.member_id == text("k+/")).unwrap();
    assert_eq!(member.assignment.topic_partitions[0].partitions, kept);
    assert_eq!(member.subscribed_topic_regex, Some(text("a.*")));
    assert_eq!(described[1].error_code, GROUP_NOT_FOUND);
    let listed = kafka.call(5, &ListGroupsRequest::default().with_types_filter(vec![text("consumer")])).await;
    assert_eq!((listed.groups.len(), listed.groups[0].group_state.as_str()), (1, "Stable"));

    assert_eq!(kafka.call(1, &heartbeat("k+/", -1)).await.member_epoch, -1);
    assert_eq!(kafka.call(1, &heartbeat("k+/", epoch)).await.error_code, UNKNOWN_MEMBER);
    frontend.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_refused_member_learns_the_reason() {
    let frontend = start().await;
    frontend.create_topic("a", 1).await;
    let mut kafka = KafkaClient::connect(&frontend).await;
    let unknown = kafka.call(1, &heartbeat("k+/", 5)).await;
    assert_eq!(unknown.error_code, UNKNOWN_MEMBER, "also if the group does not exist");
    let joined = kafka.call(1, &join("k+/").with_instance_id(Some(text("i")))).await;
    for (request, error) in [
        (heartbeat("k+/", joined.member_epoch + 1), FENCED),
        (join("other").with_instance_id(Some(text("i"))), UNRELEASED_INSTANCE),
        (join("other").with_server_assignor(Some(text("mine"))), UNSUPPORTED_ASSIGNOR),
        (join("other").with_subscribed_topic_regex(Some(text("(ab)+"))), INVALID_REGEX),
        (join("other").with_rebalance_timeout_ms(-1), 42),
        (join("other").with_topic_partitions(None), 42),
        (join("other").with_instance_id(Some(text(""))), 42),
        (join("other").with_rack_id(Some(text(" "))), 42),
        (join("other").with_group_id(GroupId(text(""))), 42),
        (join(""), 42),
        (heartbeat("k+/", -2), 42),
        (heartbeat("k+/", -3), 42),
        (
            heartbeat("k+/", joined.member_epoch).with_server_assignor(Some(text("mine"))),
            UNSUPPORTED_ASSIGNOR,
        ),
        (heartbeat("other", -1), UNKNOWN_MEMBER),
        (heartbeat("other", -1).with_instance_id(Some(text("i"))), FENCED_INSTANCE),
        (heartbeat("other", 11).with_instance_id(Some(text("i"))), FENCED_INSTANCE),
        (join("other").with_subscribed_topic_regex(None).with_subscribed_topic_names(None), 42),
    ] {
        let refused = kafka.call(1, &request).await;
        assert_eq!(refused.error_code, error, "{request:?}");
        assert!(refused.error_message.is_some_and(|message| !message.is_empty()), "{request:?}");
    }
    // After an orderly stop, the next process gets the partitions. Before version 1, the server creates its id.
    kafka.call(1, &heartbeat("k+/", -2).with_instance_id(Some(text("i")))).await;
    let join = join("").with_subscribed_topic_regex(None).with_subscribed_topic_names(Some(vec![name("a")]));
    let restarted = kafka.call(0, &join.with_instance_id(Some(text("i")))).await;
    assert_eq!(partitions(&restarted), Some(vec![0]));
    assert!(restarted.member_id.is_some_and(|id| !id.is_empty()));
    frontend.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_subscription_can_be_empty_or_have_invalid_names() {
    let frontend = start().await;
    frontend.create_topic("a", 1).await;
    let mut kafka = KafkaClient::connect(&frontend).await;
    kafka.client_id = Some(text(&"ü".repeat(300)));
    let joined = kafka.call(1, &join("m").with_subscribed_topic_regex(None)).await;
    assert_eq!(partitions(&joined), Some(vec![]));
    let names = Some(vec![name("in valid"), name("a")]);
    let changed =
        kafka.call(1, &heartbeat("m", joined.member_epoch).with_subscribed_topic_names(names)).await;
    assert_eq!(partitions(&changed), Some(vec![0]));
}

#[tokio::test(start_paused = true)]
async fn a_member_id_can_be_any_text() {
    let frontend = start().await;
    frontend.create_topic("a", 1).await;
    let mut kafka = KafkaClient::connect(&frontend).await;
    let id = text("3q2-7_Zw9kQm1sXoAbCdEg==");
    let joined = kafka.call(1, &join(&id)).await;
    assert_eq!((partitions(&joined), joined.member_id), (Some(vec![0]), Some(id.clone())));
    let committed = kafka.call(9, &commit(joined.member_epoch, 0).with_member_id(id.clone())).await;
    assert_eq!(committed.topics[0].partitions[0].error_code, 0);
    let describe = ConsumerGroupDescribeRequest::default().with_group_ids(vec![GroupId(text("g"))]);
    assert_eq!(kafka.call(1, &describe).await.groups[0].members[0].member_id, id);
}

#[tokio::test(start_paused = true)]
async fn a_running_group_deletes_the_offsets_of_a_topic_that_it_does_not_read() {
    let frontend = start().await;
    for topic in ["a", "former"] {
        frontend.create_topic(topic, 1).await;
        let offsets = json!({"offsets": [{"topic": topic, "partition": 0, "offset": 0}]});
        frontend.post("/v1/groups/g/offsets", offsets).await.ok();
    }
    let mut kafka = KafkaClient::connect(&frontend).await;
    assert_eq!(partitions(&kafka.call(1, &join("m")).await), Some(vec![0]));
    let topics = ["former", "a"].map(|topic| {
        let partitions = vec![offset_delete_request::OffsetDeleteRequestPartition::default()];
        offset_delete_request::OffsetDeleteRequestTopic::default()
            .with_name(name(topic))
            .with_partitions(partitions)
    });
    let request = OffsetDeleteRequest::default().with_group_id(GroupId(text("g"))).with_topics(topics.into());
    let deleted = kafka.call(0, &request).await.topics;
    let results: Vec<_> =
        deleted.iter().map(|topic| (topic.name.as_str(), topic.partitions[0].error_code)).collect();
    assert_eq!(results, [("former", 0), ("a", 86)]);
    assert_eq!(frontend.get("/v1/groups/g").await.ok()["offsets"], 1);
}

#[tokio::test(start_paused = true)]
async fn a_regular_expression_with_classes_also_finds_later_topics() {
    let frontend = start().await;
    frontend.create_topic("orders-x", 1).await;
    let mut kafka = KafkaClient::connect(&frontend).await;
    let joined = kafka.call(1, &join("m").with_subscribed_topic_regex(Some(text(r"^orders-\d+")))).await;
    assert_eq!(partitions(&joined), Some(vec![]));
    frontend.create_topic("orders-2026", 2).await;
    assert_eq!(partitions(&kafka.call(1, &heartbeat("m", joined.member_epoch)).await), Some(vec![0, 1]));
}

#[tokio::test(start_paused = true)]
async fn a_group_name_can_be_any_text() {
    let frontend = start().await;
    frontend.create_topic("a", 1).await;
    let mut kafka = KafkaClient::connect(&frontend).await;
    let names = [("$Default", "%24Default"), ("my sink", "my%20sink"), ("team/bär@1", "team%2Fb%C3%A4r%401")];
    for (group, encoded) in names {
        let id = GroupId(text(group));
        let joined = kafka.call(1, &join("k+/").with_group_id(id.clone())).await;
        let committed = kafka.call(9, &commit(joined.member_epoch, 0).with_group_id(id.clone())).await;
        assert_eq!(committed.topics[0].partitions[0].error_code, 0, "{group}");
        kafka.call(1, &heartbeat("k+/", -1).with_group_id(id)).await;
        let described = frontend.get(&format!("/v1/groups/{encoded}")).await.ok();
        assert_eq!((&described["group"], &described["offsets"]), (&json!(group), &json!(1)));
    }
    let readers = frontend.get("/v1/groups?topic=a&limit=1").await.ok();
    assert_eq!(readers["groups"][0]["group"], "$Default");
    let refused = kafka.call(1, &join("m").with_group_id(GroupId(text("a\nb")))).await;
    assert_eq!(refused.error_code, 24);
}
