//! DescribeTopicPartitions: topics in the order of their names, with a limited number of partitions per response.

use carnax_frontend_base::access::Caller;
use carnax_frontend_base::metadata_client::topics::CONCURRENT_QUERIES;
use carnax_kafka::message::Response;
use carnax_kafka::message::metadata::{MetadataRequestTopic, TopicMetadata};
use carnax_kafka::message::topic_partitions::{
    Cursor, DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse,
};
use carnax_kafka::{KafkaError, Uuid};
use futures::StreamExt;

use super::{Factors, all_topics, followers, named_topic};
use crate::brokers::leaders::{Lanes, Leaders};
use crate::client;
use crate::handlers::authorized;
use crate::server::{KafkaServer, report};

/// Partitions per response, as in Kafka.
const PARTITIONS_MAX: usize = 2_000;

pub(crate) async fn describe(
    server: &KafkaServer,
    caller: &Caller,
    client_id: &str,
    request: DescribeTopicPartitionsRequest,
) -> impl Response + use<> {
    let brokers = server.brokers.get().await;
    let zone = client::id::zone(client_id);
    let leaders = Leaders::new(&brokers, zone, Lanes::NONE);
    let mut factors = Factors::new();
    let (topics, next_cursor) = page(server, caller, request, leaders, &mut factors).await;
    let authorized_operations = authorized::of_topics(caller, &topics);
    DescribeTopicPartitionsResponse {
        topics,
        authorized_operations,
        next_cursor,
        followers: followers(brokers, zone.map(str::to_owned), factors),
    }
}

async fn page(
    server: &KafkaServer,
    caller: &Caller,
    request: DescribeTopicPartitionsRequest,
    leaders: Leaders<'_>,
    factors: &mut Factors,
) -> (Vec<TopicMetadata>, Option<Cursor>) {
    let DescribeTopicPartitionsRequest { topics: mut names, response_partition_limit, cursor } = request;
    let is_valid = |cursor: &Cursor| {
        cursor.partition_index >= 0 && (names.is_empty() || names.contains(&cursor.topic_name))
    };
    if !cursor.as_ref().is_none_or(is_valid) {
        return (
            names.into_iter().map(|name| failed(Some(name), KafkaError::InvalidRequest)).collect(),
            None,
        );
    }
    if names.is_empty() {
        names = match all_topics(server, caller, |topic| topic.name.to_string()).await {
            Ok(names) => names,
            Err(problem) => {
                report(server, "DescribeTopicPartitions", &problem);
                // Only topics have errors. An empty response would mean that there are no topics.
                return (vec![failed(None, KafkaError::LeaderNotAvailable)], None);
            }
        };
    }
    let start = cursor.unwrap_or_default();
    names.retain(|name| *name >= start.topic_name);
    names.sort_unstable();
    names.dedup();
    let describe = |name| {
        let topic = MetadataRequestTopic { topic_id: Uuid::default(), name: Some(name) };
        named_topic(server, caller, topic, false, leaders)
    };
    let mut described = futures::stream::iter(names).map(describe).buffered(CONCURRENT_QUERIES).boxed();
    let mut left = usize::try_from(response_partition_limit).unwrap_or(0).clamp(1, PARTITIONS_MAX);
    let mut topics = Vec::new();
    while let Some((mut topic, factor)) = described.next().await {
        factors.insert(topic.topic_id, factor);
        let topic_name = topic.name.clone().unwrap_or_default();
        if topic_name == start.topic_name {
            topic.partitions.retain(|partition| partition.partition_index >= start.partition_index);
        }
        if let Some(next) = topic.partitions.get(left) {
            let cursor = Cursor { topic_name, partition_index: next.partition_index };
            topic.partitions.truncate(left);
            topics.extend((left > 0).then_some(topic));
            return (topics, Some(cursor));
        }
        left -= topic.partitions.len();
        topics.push(topic);
    }
    (topics, None)
}

fn failed(name: Option<String>, error: KafkaError) -> TopicMetadata {
    TopicMetadata { error, name, topic_id: Uuid::default(), partitions: Vec::new() }
}
