//! Goal: an offset commit is accepted and refused as in Kafka.

use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::messages::{ApiVersionsRequest, OffsetCommitRequest};

use super::{GROUP_NOT_FOUND, KafkaClient, STALE_EPOCH, UNKNOWN_MEMBER, commit, join, name, start, text};
use crate::frontend::fake_metadata::Lost;
use crate::frontend::support::{Frontend, start_on_cluster};

const REBALANCING: i16 = 27;

/// The error of the first partition of each topic.
async fn errors(kafka: &mut KafkaClient, version: i16, request: &OffsetCommitRequest) -> Vec<i16> {
    kafka.call(version, request).await.topics.iter().map(|topic| topic.partitions[0].error_code).collect()
}

#[tokio::test(start_paused = true)]
async fn the_error_depends_on_the_group_and_the_epoch() {
    let frontend = start().await;
    frontend.create_topic("a", 1).await;
    let mut kafka = KafkaClient::connect(&frontend).await;
    assert_eq!(errors(&mut kafka, 8, &commit(1, 0)).await, [22]);
    assert_eq!(errors(&mut kafka, 9, &commit(1, 0)).await, [GROUP_NOT_FOUND]);
    assert_eq!(errors(&mut kafka, 9, &commit(-1, 0)).await, [0], "the member id is ignored");
    assert_eq!(errors(&mut kafka, 9, &commit(1, 0)).await, [UNKNOWN_MEMBER]);

    // The member does not read the topic.
    let epoch = kafka.call(1, &join("k+/").with_subscribed_topic_regex(None)).await.member_epoch;
    for (request, error) in [
        (commit(epoch, 0), 0),
        (commit(epoch + 1, 0), STALE_EPOCH),
        (commit(-1, 0), STALE_EPOCH),
        (commit(-1, 0).with_member_id(text("")), UNKNOWN_MEMBER),
        (commit(epoch, 1), 3),
    ] {
        assert_eq!(errors(&mut kafka, 9, &request).await, [error], "{request:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_topic_that_was_just_deleted_does_not_affect_the_others() {
    let frontend = start().await;
    frontend.create_topic("a", 1).await;
    frontend.create_topic("b", 1).await;
    let mut kafka = KafkaClient::connect(&frontend).await;
    let mut request = commit(-1, 0);
    request.topics.push(request.topics[0].clone().with_name(name("b")));
    assert_eq!(errors(&mut kafka, 9, &request).await, [0, 0]);
    let other = start_on_cluster(frontend.metadata.clone(), Arc::clone(&frontend.store), |_| {}).await;
    other.call("DELETE", "/v1/topics/b", &[], "").await.ok();
    assert_eq!(errors(&mut kafka, 9, &request).await, [0, 3]);
}

#[tokio::test(start_paused = true)]
async fn a_valid_offset_outlasts_its_retention() {
    let frontend = start().await;
    frontend.create_topic("a", 1).await;
    let mut kafka = KafkaClient::connect(&frontend).await;
    assert_eq!(errors(&mut kafka, 9, &commit(-1, 0)).await, [0]);

    frontend.metadata.advance(Duration::from_hours(30 * 24));
    frontend.metadata.expire();
    assert_eq!(errors(&mut kafka, 9, &commit(1, 0)).await, [UNKNOWN_MEMBER], "the group exists");
    assert_eq!(frontend.get("/v1/groups/g/offsets").await.json()["offsets"][0]["offset"], 0);
}

pub(super) async fn connect_as(frontend: &Frontend, software: &str) -> KafkaClient {
    let mut kafka = KafkaClient::connect(frontend).await;
    let request = ApiVersionsRequest::default().with_client_software_name(text(software));
    assert_eq!(kafka.call(3, &request.with_client_software_version(text("2.16.0"))).await.error_code, 0);
    kafka
}

#[tokio::test(start_paused = true)]
async fn commits_that_librdkafka_repeats_after_newer_ones_move_no_offset_back() {
    let frontend = start().await;
    frontend.create_topic("a", 1).await;
    let mut first = connect_as(&frontend, "librdkafka").await;
    let epoch = first.call(1, &join("k+/")).await.member_epoch;
    let send = async |kafka: &mut KafkaClient, offset: i64| {
        let mut request = commit(epoch, 0);
        request.topics[0].partitions[0].committed_offset = offset;
        let error = errors(kafka, 9, &request).await[0];
        (error, frontend.get("/v1/groups/g/offsets").await.ok()["offsets"][0]["offset"].as_i64().unwrap())
    };
    assert_eq!(send(&mut first, 80).await, (0, 80));
    assert_eq!(send(&mut first, 67).await, (0, 67), "a member that has joined here may seek");

    let mut second = connect_as(&frontend, "librdkafka").await;
    assert_eq!(send(&mut second, 60).await, (REBALANCING, 67));
    assert_eq!(send(&mut second, 164).await, (0, 164));
    frontend.clock.advance(Duration::from_secs(6));
    assert_eq!(send(&mut second, 89).await, (REBALANCING, 164));
    frontend.clock.advance(Duration::from_secs(6));
    assert_eq!(send(&mut second, 89).await, (0, 89), "refusals do not extend the time");

    let mut java = connect_as(&frontend, "apache-kafka-java").await;
    assert_eq!(send(&mut java, 70).await, (0, 70));

    // The frontend repeats a commit once by itself.
    frontend.metadata.lose_group_command(Lost::Request);
    frontend.metadata.lose_group_command(Lost::Request);
    assert_ne!(send(&mut second, 100).await.0, 0);
    assert_eq!(send(&mut second, 120).await, (0, 120));
    assert_eq!(send(&mut second, 100).await, (REBALANCING, 120));
}
