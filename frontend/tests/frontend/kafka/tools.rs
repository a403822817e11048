//! Goal: the requests of administration tools have answers in every version, with the data that Carnax has.

use carnax_core::access::Operation;
use carnax_core::record::Compression;
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::describe_log_dirs_request::DescribableLogDirTopic;
use kafka_protocol::messages::describe_topic_partitions_request::{Cursor, TopicRequest};
use kafka_protocol::messages::{
    DeleteTopicsRequest, DescribeAclsRequest, DescribeClientQuotasRequest, DescribeClusterRequest,
    DescribeLogDirsRequest, DescribeTopicPartitionsRequest, ListPartitionReassignmentsRequest,
    MetadataRequest, SaslAuthenticateRequest,
};

use super::client::{KafkaClient, name, produce, text};
use super::start;
use crate::frontend::access::{Tokens, on_topics};
use crate::frontend::support::batch;

const CLUSTER_AUTHORIZATION_FAILED: i16 = 31;
const SECURITY_DISABLED: i16 = 54;
const UNKNOWN_TOPIC_ID: i16 = 100;

#[tokio::test]
async fn brokers_and_the_sizes_of_partitions_are_described() {
    let frontend = start().await;
    frontend.create_topic("t", 2).await;
    let mut kafka = KafkaClient::connect(&frontend).await;
    let records = batch(&["x"], Compression::None);
    let bytes = i64::try_from(records.len()).unwrap();
    kafka.call(9, &produce("t", records)).await;
    let metadata = kafka.call(12, &MetadataRequest::default()).await;
    for version in 0..=2 {
        let cluster = kafka.call(version, &DescribeClusterRequest::default()).await;
        assert_eq!((cluster.error_code, Some(cluster.cluster_id)), (0, metadata.cluster_id.clone()));
        assert_eq!(
            (cluster.controller_id, cluster.brokers[0].port),
            (metadata.controller_id, metadata.brokers[0].port)
        );
    }
    let second = DescribableLogDirTopic::default().with_topic(name("t")).with_partitions(vec![1, 7]);
    for version in 1..=4 {
        for (topics, expected) in
            [(None, vec![(0, bytes), (1, 0)]), (Some(vec![second.clone()]), vec![(1, 0)])]
        {
            let described = kafka.call(version, &DescribeLogDirsRequest::default().with_topics(topics)).await;
            let partitions = described.results[0].topics[0].partitions.iter();
            let sizes: Vec<_> = partitions.map(|one| (one.partition_index, one.partition_size)).collect();
            assert_eq!(sizes, expected);
        }
    }
    let moving = kafka.call(0, &ListPartitionReassignmentsRequest::default()).await;
    assert_eq!((moving.error_code, moving.topics.len()), (0, 0));
    for version in 0..=1 {
        let quotas = kafka.call(version, &DescribeClientQuotasRequest::default()).await;
        assert_eq!((quotas.error_code, quotas.entries), (0, Some(Vec::new())));
    }
    frontend.stop().await;
}

#[tokio::test]
async fn partitions_are_described_in_pages() {
    let frontend = start().await;
    for (topic, partitions) in [("b", 3), ("a", 2), ("c", 2)] {
        frontend.create_topic(topic, partitions).await;
    }
    let mut kafka = KafkaClient::connect(&frontend).await;
    let named = ["c", "a", "b", "a"].map(|topic| TopicRequest::default().with_name(name(topic)));
    for topics in [Vec::new(), named.to_vec()] {
        let mut request =
            DescribeTopicPartitionsRequest::default().with_topics(topics).with_response_partition_limit(2);
        let mut pages = Vec::new();
        loop {
            let page = kafka.call(0, &request).await;
            let mut partitions = Vec::new();
            for topic in &page.topics {
                let name = topic.name.as_ref().unwrap().as_str();
                partitions
                    .extend(topic.partitions.iter().map(|one| format!("{name}{}", one.partition_index)));
            }
            pages.push(partitions.join(" "));
            let Some(next) = page.next_cursor else { break };
            request.cursor = Some(
                Cursor::default().with_topic_name(next.topic_name).with_partition_index(next.partition_index),
            );
        }
        assert_eq!(pages, ["a0 a1", "b0 b1", "b2 c0", "c1"]);
    }
    frontend.stop().await;
}

#[tokio::test]
async fn a_topic_is_deleted_by_its_id() {
    let frontend = start().await;
    frontend.create_topic("t", 1).await;
    let mut kafka = KafkaClient::connect(&frontend).await;
    let id = kafka.call(12, &MetadataRequest::default().with_topics(None)).await.topics[0].topic_id;
    let request = DeleteTopicsRequest::default()
        .with_topics(vec![DeleteTopicState::default().with_name(None).with_topic_id(id)]);
    let deleted = kafka.call(6, &request).await.responses.remove(0);
    assert_eq!((deleted.error_code, deleted.name, deleted.topic_id), (0, Some(name("t")), id));
    frontend.create_topic("t", 1).await;
    assert_eq!(kafka.call(6, &request).await.responses[0].error_code, UNKNOWN_TOPIC_ID);
    frontend.get("/v1/topics/t").await.ok();
    frontend.stop().await;
}

#[tokio::test]
async fn administrators_see_the_grants_of_tokens_as_acls() {
    let (any, matching, topic, literal, prefixed, all, write) = (1, 2, 2, 3, 4, 2, 4);
    let filter = DescribeAclsRequest::default()
        .with_resource_type_filter(topic)
        .with_resource_name_filter(Some(text("orders-eu")))
        .with_pattern_type_filter(matching)
        .with_principal_filter(None)
        .with_host_filter(None)
        .with_operation(any)
        .with_permission_type(any);
    let frontend = start().await;
    let mut kafka = KafkaClient::connect(&frontend).await;
    assert_eq!(kafka.call(3, &filter).await.error_code, SECURITY_DISABLED);

    let tokens = Tokens::new(&frontend).await;
    let writer =
        tokens.create(["orders", "other"].map(|prefix| on_topics(&[Operation::Write], prefix)).into()).await;
    let log_in =
        |token: &str| SaslAuthenticateRequest::default().with_auth_bytes(format!("\0\0{token}").into());
    kafka.call(2, &log_in(&writer)).await;
    assert_eq!(kafka.call(3, &filter).await.error_code, CLUSTER_AUTHORIZATION_FAILED);
    let sizes = kafka.call(4, &DescribeLogDirsRequest::default()).await;
    assert_eq!((sizes.error_code, sizes.results.len()), (CLUSTER_AUTHORIZATION_FAILED, 0));

    kafka.call(2, &log_in(&tokens.admin)).await;
    let principal = |token: &str| text(&format!("User:{}", token.split('_').nth(1).unwrap()));
    for version in 1..=3 {
        let resources = kafka.call(version, &filter).await.resources.into_iter();
        let found = resources.map(|one| {
            (one.resource_name, one.pattern_type, one.acls[0].principal.clone(), one.acls[0].operation)
        });
        let expected = [
            (text("*"), literal, principal(&tokens.admin), all),
            (text("orders"), prefixed, principal(&writer), write),
        ];
        assert_eq!(found.collect::<Vec<_>>(), expected);
    }
    frontend.stop().await;
}
