//! Metadata: frontends as brokers, and topics, which can be created on first use.

pub(crate) mod pages;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use carnax_core::error_code::ErrorCode;
use carnax_core::id::TopicId;
use carnax_core::problem::{Problem, Reason};
use carnax_core::topic::{ConfigEntries, TopicName};
use carnax_frontend_base::access::Caller;
use carnax_frontend_base::audit::Change;
use carnax_frontend_base::metadata_client::CommandError;
use carnax_frontend_base::metadata_client::topics::CONCURRENT_QUERIES;
use carnax_kafka::message::Response;
use carnax_kafka::message::metadata::{
    AuthorizedOperations, MetadataRequest, MetadataRequestTopic, MetadataResponse, PartitionMetadata,
    TopicMetadata, WithFollowers, WithOperations,
};
use carnax_kafka::message::quorum::METADATA_TOPIC;
use carnax_kafka::{KafkaError, Uuid};
use carnax_rpc::acl::{Operation, Resource};
use carnax_rpc::{CreateTopic, DescribeTopic, ListTopics, TopicDescription, TopicRef};
use futures::StreamExt;
use serde_json::json;

use super::{authorized, repeated, topic_config};
use crate::brokers::leaders::{Lanes, Leaders};
use crate::brokers::list::BrokerList;
use crate::server::{KafkaServer, report};
use crate::{client, error};

/// Kafka's internal topics. Tools would take an ordinary topic with such a name for the state of the cluster.
pub(crate) const RESERVED_NAMES: [&str; 4] =
    [METADATA_TOPIC, "__consumer_offsets", "__transaction_state", "__share_group_state"];

/// Topics per page of a listing.
const PAGE_TOPICS: u32 = 1_000;
/// The first version that finds topics by id. The two before it already have the field.
const IDS_VERSION: i16 = 12;
/// In place of the node id of a broker.
const NO_BROKER: i32 = -1;

/// The replication factors of the topics in a response.
type Factors = BTreeMap<Uuid, u8>;

pub(crate) async fn describe(
    server: &KafkaServer,
    caller: &Caller,
    client_id: &str,
    lanes: Lanes,
    version: i16,
    WithOperations { request, include_cluster, include_topics }: WithOperations,
) -> impl Response + use<> {
    let brokers = server.brokers.get().await;
    let zone = client::id::zone(client_id);
    let leaders = Leaders::new(&brokers, zone, lanes);
    let mut factors = Factors::new();
    let response = match request.topics.as_deref() {
        Some(topics) if version < IDS_VERSION && topics.iter().any(needs_ids) => all_invalid(topics),
        _ => with_leaders(server, caller, request, leaders, &mut factors).await,
    };
    let operations = AuthorizedOperations {
        cluster: include_cluster.then(|| authorized::operations(caller, Resource::Cluster)),
        topics: if include_topics { authorized::of_topics(caller, &response.topics) } else { Vec::new() },
    };
    WithFollowers { response, followers: followers(brokers, zone.map(str::to_owned), factors), operations }
}

/// The replicas of a partition besides its leader for clients in `own_zone`: in each other zone, the frontend to which a
/// fetch refers the clients of that zone. Java clients read only from replicas.
///
/// Other frontends fill the list up to the replication factor. If there are too few, they repeat: clients cannot resolve unknown ids.
fn followers(
    brokers: Arc<BrokerList>,
    own_zone: Option<String>,
    factors: Factors,
) -> impl Fn(Uuid, PartitionMetadata) -> Vec<i32> {
    let zones: BTreeSet<String> = brokers.brokers().into_iter().filter_map(|broker| broker.rack).collect();
    let all: Vec<i32> = brokers.brokers().iter().map(|broker| broker.node_id).collect();
    move |topic: Uuid, partition: PartitionMetadata| {
        let factor = usize::from(factors.get(&topic).copied().unwrap_or(1));
        let (topic, index) = (TopicId::from_bytes(topic), partition.partition_index.unsigned_abs());
        let leader = brokers.leader(topic, index, own_zone.as_deref());
        let replicas = zones.iter().map(|zone| brokers.leader(topic, index, Some(zone)));
        let mut followers: Vec<i32> = replicas.filter(|replica| *replica != leader).collect();
        let unused = all.iter().filter(|id| **id != leader && !followers.contains(*id));
        let missing = factor.saturating_sub(followers.len() + 1);
        let added: Vec<i32> = unused.chain(all.iter().cycle()).take(missing).copied().collect();
        followers.extend(added);
        followers
    }
}

async fn with_leaders(
    server: &KafkaServer,
    caller: &Caller,
    request: MetadataRequest,
    leaders: Leaders<'_>,
    factors: &mut Factors,
) -> MetadataResponse {
    let topics: Vec<(TopicMetadata, u8)> = match request.topics {
        None => match all_topics(server, caller, |topic| topic_metadata(topic, leaders)).await {
            Ok(topics) => topics,
            Err(problem) => {
                report(server, "Metadata", &problem);
                return without_brokers();
            }
        },
        Some(mut topics) => {
            // Java clients send an empty name with an id.
            for topic in topics.iter_mut().filter(|topic| topic.topic_id != Uuid::default()) {
                topic.name = None;
            }
            repeated::remove(&mut topics, |topic| (topic.topic_id, topic.name.clone()));
            let create = request.allow_auto_topic_creation;
            let topics = topics.into_iter().map(|topic| named_topic(server, caller, topic, create, leaders));
            futures::stream::iter(topics).buffered(CONCURRENT_QUERIES).collect().await
        }
    };
    factors.extend(topics.iter().map(|(topic, factor)| (topic.topic_id, *factor)));
    let topics: Vec<TopicMetadata> = topics.into_iter().map(|(topic, _)| topic).collect();
    MetadataResponse {
        controller_id: leaders.list.nearest(server.brokers.node_id(), "", leaders.zone).node_id,
        brokers: leaders.brokers(),
        cluster_id: server.cluster_id().await,
        topics,
    }
}

/// The response if the topics cannot be listed. It has no place for an error, but clients ignore a response without
/// brokers and ask again. With brokers, they would believe that all topics were deleted.
fn without_brokers() -> MetadataResponse {
    MetadataResponse { controller_id: NO_BROKER, brokers: Vec::new(), cluster_id: None, topics: Vec::new() }
}

fn needs_ids(topic: &MetadataRequestTopic) -> bool {
    topic.name.is_none() || topic.topic_id != Uuid::default()
}

fn all_invalid(topics: &[MetadataRequestTopic]) -> MetadataResponse {
    let topics = topics.iter().map(|topic| without_partitions(topic.clone(), KafkaError::InvalidRequest));
    MetadataResponse { topics: topics.collect(), ..without_brokers() }
}

fn without_partitions(topic: MetadataRequestTopic, error: KafkaError) -> TopicMetadata {
    TopicMetadata { error, name: topic.name, topic_id: topic.topic_id, partitions: Vec::new() }
}

/// All topics that are visible to the caller.
pub(crate) async fn all_topics<T>(
    server: &KafkaServer,
    caller: &Caller,
    keep: impl Fn(&TopicDescription) -> T,
) -> Result<Vec<T>, Problem> {
    let mut query = ListTopics { prefix: String::new(), after: None, limit: PAGE_TOPICS, ids: Vec::new() };
    let mut topics = Vec::new();
    loop {
        let page = server.services.client.query(query.clone()).await?;
        query.after = page.topics.last().map(|topic| topic.name.clone());
        let visible = page
            .topics
            .iter()
            .filter(|topic| caller.may(Operation::Describe, Resource::Topic(topic.name.as_str())));
        topics.extend(visible.map(&keep));
        if !page.more {
            return Ok(topics);
        }
    }
}

async fn named_topic(
    server: &KafkaServer,
    caller: &Caller,
    topic: MetadataRequestTopic,
    create: bool,
    leaders: Leaders<'_>,
) -> (TopicMetadata, u8) {
    match find(server, caller, &topic, create).await {
        Ok(description) => {
            server.services.topics.insert(&description);
            topic_metadata(&description, leaders)
        }
        Err(error) => (without_partitions(topic, error), 1),
    }
}

async fn find(
    server: &KafkaServer,
    caller: &Caller,
    topic: &MetadataRequestTopic,
    create: bool,
) -> Result<TopicDescription, KafkaError> {
    let failed = |problem: Problem| {
        report(server, "Metadata", &problem);
        error::topic_metadata(problem.code)
    };
    let check = |name: &str| caller.check(Operation::Describe, Resource::Topic(name)).map_err(failed);
    let Some(name) = &topic.name else {
        let found = topic_with_id(server, TopicId::from_bytes(topic.topic_id)).await;
        let found = found.map_err(failed)?.ok_or(KafkaError::UnknownTopicId)?;
        return check(found.name.as_str()).map(|()| found);
    };
    check(name)?;
    let name: TopicName = name.parse().map_err(|_| KafkaError::InvalidTopic)?;
    find_or_create(server, caller, &name, create).await.map_err(failed)
}

pub(crate) async fn topic_with_id(
    server: &KafkaServer,
    id: TopicId,
) -> Result<Option<TopicDescription>, Problem> {
    let query = ListTopics { prefix: String::new(), after: None, limit: 1, ids: vec![id] };
    let found = server.services.client.query(query).await?.topics;
    Ok(found.into_iter().find(|topic| topic.topic_id == id))
}

async fn find_or_create(
    server: &KafkaServer,
    caller: &Caller,
    name: &TopicName,
    create: bool,
) -> Result<TopicDescription, Problem> {
    let describe = DescribeTopic { topic: TopicRef { name: name.clone(), id: None }, with_offsets: false };
    let missing = match server.services.client.query(describe.clone()).await {
        Err(problem) if problem.code == ErrorCode::TopicNotFound => problem,
        described => return described,
    };
    let partitions = server.services.settings.kafka.kafka_auto_create_partitions;
    if !create || partitions == 0 || RESERVED_NAMES.contains(&name.as_str()) {
        return Err(missing);
    }
    caller.check(Operation::Create, Resource::Topic(name.as_str()))?;
    match server.engines.check_creation(name, true).await {
        Err(problem) if problem.reason() == Some(Reason::TopicFollowsMirror) => return Err(missing),
        checked => checked?,
    }
    let command = CreateTopic {
        name: name.clone(),
        token: caller.account().cloned(),
        partitions,
        config: ConfigEntries::new(),
    };
    let change =
        Change::new("topic.create", format_args!("topic/{name}")).with(json!({"partitions": partitions}));
    let created = server.services.change(caller, change, server.services.client.command(command)).await;
    match created.map_err(CommandError::into_problem) {
        // Another client has created it with other settings.
        Err(problem) if problem.code == ErrorCode::TopicExists => {
            server.services.client.query(describe).await
        }
        created => created,
    }
}

/// A topic with its replication factor.
fn topic_metadata(topic: &TopicDescription, leaders: Leaders<'_>) -> (TopicMetadata, u8) {
    let partition = |index| PartitionMetadata {
        partition_index: i32::try_from(index).unwrap_or(i32::MAX),
        leader_id: leaders.leader(topic.topic_id, index),
    };
    let metadata = TopicMetadata {
        error: KafkaError::None,
        name: Some(topic.name.to_string()),
        topic_id: Uuid::from(topic.topic_id.to_bytes()),
        partitions: (0..topic.partition_count).map(partition).collect(),
    };
    (metadata, topic_config::replication_factor(&topic.config))
}
