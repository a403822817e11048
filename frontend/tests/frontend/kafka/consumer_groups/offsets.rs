//! Goal: an offset commit is accepted and refused as in Kafka.

use std::sync::Arc;

use kafka_protocol::messages::OffsetCommitRequest;

use super::{GROUP_NOT_FOUND, KafkaClient, STALE_EPOCH, UNKNOWN_MEMBER, commit, join, name, start, text};
use crate::frontend::support::start_on_cluster;

/// The error of the first partition of each topic.
async fn errors(kafka: &mut KafkaClient, version: i16, request: &OffsetCommitRequest) -> Vec<i16> {
    kafka.call(version, request).await.topics.iter().map(|topic| topic.partitions[0].error_code).collect()
}

#[tokio::test]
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

#[tokio::test]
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
