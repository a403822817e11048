//! CreateTopics, and what it shares with DeleteTopics.

pub(crate) mod delete;

use carnax_core::error_code::ErrorCode;
use carnax_core::limits;
use carnax_core::problem::{Problem, Reason};
use carnax_core::topic::{APPEND_DURABILITY, ConfigEntries, TIMESTAMP_AFTER_MAX, TopicName};
use carnax_frontend_base::access::Caller;
use carnax_frontend_base::audit::Change;
use carnax_kafka::message::Response;
use carnax_kafka::message::replicas::{Replicas, WithReplicas};
use carnax_kafka::message::topics::{
    self, CreateTopicsRequest, CreateTopicsResponse, CreatedTopic, TopicConfigEntry, WithConfigs,
};
use carnax_kafka::{KafkaError, Uuid};
use carnax_rpc::acl::{Operation, Resource};
use carnax_rpc::{
    ClusterSettings, CreateTopic, DescribeSettings, REPLICATION_FACTOR, REPLICATION_FACTOR_MAX,
};
use futures::StreamExt;
use serde_json::json;

use super::metadata::RESERVED_NAMES;
use super::repeated::{self, TOPIC_REPEATED};
use super::replicas;
use super::topic_config::{self, Changes, DEFAULTS};
use crate::error::{self, Refusal};
use crate::server::{KafkaServer, report};

/// Topics per request whose configuration is in the response.
pub(crate) const CONFIGURATIONS_MAX: usize = 15_000;
/// Concurrent commands or queries per request.
pub(crate) const CONCURRENT_TOPICS: usize = 16;

/// A topic that was created or validated.
#[derive(Debug)]
struct NewTopic {
    /// All zeros if the topic was only validated.
    id: Uuid,
    partitions: u32,
    config: ConfigEntries,
}

pub(crate) async fn create(
    server: &KafkaServer,
    caller: &Caller,
    WithReplicas { request, replicas }: WithReplicas<CreateTopicsRequest>,
) -> impl Response + use<> {
    let validate_only = request.validate_only;
    let mut wanted: Vec<_> = request.topics.into_iter().zip(replicas).collect();
    let repeated = repeated::remove(&mut wanted, |(topic, _)| topic.name.clone());
    let count = wanted.len();
    let topics = wanted.into_iter().map(async |(topic, replicas): (topics::CreateTopic, Replicas)| {
        let name = topic.name.clone();
        let created = if let Err(refusal) = check_count(count) {
            Err(refusal)
        } else if repeated.contains(&name) {
            Err(Refusal::new(KafkaError::InvalidRequest, TOPIC_REPEATED))
        } else {
            create_one(server, caller, topic, replicas, validate_only).await
        };
        (created_topic(name, &created), created.ok().map(|topic| topic.config))
    });
    let topics = futures::stream::iter(topics).buffered(CONCURRENT_TOPICS).boxed();
    let (topics, configs): (Vec<_>, Vec<_>) = topics.unzip().await;
    let factor = |config: &Option<ConfigEntries>| {
        i16::from(config.as_ref().map_or(1, topic_config::replication_factor))
    };
    let replication_factors = configs.iter().map(factor).collect();
    let configs = move |index: usize| configs[index].as_ref().map_or_else(Vec::new, topic_config::describe);
    WithConfigs { response: CreateTopicsResponse { topics }, configs, replication_factors }
}

/// Checks the number of topics in a request whose response has their configurations.
pub(crate) fn check_count(count: usize) -> Result<(), Refusal> {
    if count <= CONFIGURATIONS_MAX {
        return Ok(());
    }
    let reason = format!("too many topics in one request: {count}, limit {CONFIGURATIONS_MAX}");
    Err(Refusal::new(KafkaError::InvalidRequest, &reason))
}

/// # Errors
/// `InvalidPartitions`, and `PolicyViolation` above the limit.
pub(crate) fn check_partition_count(count: i32) -> Result<u32, Refusal> {
    let max = limits::TOPIC_PARTITIONS_MAX;
    let error = match u32::try_from(count) {
        Ok(0) | Err(_) => KafkaError::InvalidPartitions,
        Ok(count) if count > max => KafkaError::PolicyViolation,
        Ok(count) => return Ok(count),
    };
    Err(Refusal::new(error, &format!("invalid number of partitions {count}, expected 1 to {max}")))
}

fn created_topic(name: String, created: &Result<NewTopic, Refusal>) -> CreatedTopic {
    let (topic, refusal) = (created.as_ref().ok(), created.as_ref().err());
    CreatedTopic {
        name,
        topic_id: topic.map_or(Uuid::default(), |topic| topic.id),
        error: refusal.map_or(KafkaError::None, |refusal| refusal.error),
        error_message: refusal.map(|refusal| refusal.message.clone()),
        num_partitions: topic.and_then(|topic| i32::try_from(topic.partitions).ok()).unwrap_or(-1),
        configs: Vec::new(),
    }
}

/// The checks have Kafka's order: clients that create a topic at each start rely on `TopicAlreadyExists`.
async fn create_one(
    server: &KafkaServer,
    caller: &Caller,
    topic: topics::CreateTopic,
    replicas: Replicas,
    validate_only: bool,
) -> Result<NewTopic, Refusal> {
    let refused = |problem: Problem| refused(server, "CreateTopics", problem);
    if RESERVED_NAMES.contains(&topic.name.as_str()) {
        return Err(Refusal::new(
            KafkaError::InvalidRequest,
            &format!("the name {} is reserved", topic.name),
        ));
    }
    caller.check(Operation::Create, Resource::Topic(&topic.name)).map_err(refused)?;
    let name: TopicName =
        topic.name.parse().map_err(|error| Refusal::new(KafkaError::InvalidTopic, &error))?;
    let exists = || Refusal::new(KafkaError::TopicAlreadyExists, &format!("topic {name} already exists"));
    match server.services.topics.refresh(&name).await {
        Ok(_) => return Err(exists()),
        Err(problem) if problem.code == ErrorCode::TopicNotFound => {}
        Err(problem) => return Err(refused(problem)),
    }
    match server.engines.check_creation(&name, false).await {
        Err(problem) if problem.reason() == Some(Reason::TopicFollowsMirror) => return Err(exists()),
        checked => checked.map_err(refused)?,
    }
    let mut changes = changes(&topic.configs)?;
    let assigned = replicas.assigned.iter().flatten().next();
    let factor = assigned.map_or(usize::try_from(replicas.factor).unwrap_or(1), Vec::len);
    if factor > 1 {
        changes.insert(
            REPLICATION_FACTOR.to_owned(),
            Some(factor.min(usize::from(REPLICATION_FACTOR_MAX)).to_string()),
        );
    }
    let mut config = topic_config::apply(&ConfigEntries::new(), &changes)?;
    let partitions = partition_count(server, &topic, replicas)?;
    if validate_only {
        // The cluster stores these defaults with a new topic.
        let mut settings = server.services.client.query(DescribeSettings {}).await.map_err(refused)?.entries;
        if let Some(default) = settings.remove(ClusterSettings::TOPIC_DURABILITY) {
            config.entry(APPEND_DURABILITY.to_owned()).or_insert(default);
        }
        config.entry(TIMESTAMP_AFTER_MAX.to_owned()).or_insert_with(|| DEFAULTS[TIMESTAMP_AFTER_MAX].clone());
        return Ok(NewTopic { id: Uuid::default(), partitions, config });
    }
    let command = CreateTopic {
        name: name.clone(),
        token: caller.account().cloned(),
        partitions,
        config: topic_config::values(&changes),
    };
    let change = Change::new("topic.create", format_args!("topic/{name}"))
        .with(json!({"partitions": partitions, "config": config}));
    let created =
        server.services.change(caller, change, topic_config::send(server, command)).await.map_err(refused)?;
    if !created.newly_created {
        return Err(exists());
    }
    Ok(NewTopic { id: created.topic_id.to_bytes(), partitions, config: created.config })
}

fn changes(entries: &[TopicConfigEntry]) -> Result<Changes, Refusal> {
    if let Some(entry) = entries.iter().find(|entry| entry.value.is_none()) {
        return Err(Refusal::new(KafkaError::InvalidConfig, &format!("no value for {}", entry.name)));
    }
    Ok(topic_config::translate(entries.iter().map(|entry| (entry.name.clone(), entry.value.clone()))))
}

/// Any positive replication factor is accepted: the object store keeps the copies.
fn partition_count(
    server: &KafkaServer,
    topic: &topics::CreateTopic,
    Replicas { factor, assigned }: Replicas,
) -> Result<u32, Refusal> {
    let Some(assigned) = assigned else {
        if factor == 0 || factor < -1 {
            let reason = format!("invalid replication factor {factor}, expected at least 1, or -1");
            return Err(Refusal::new(KafkaError::InvalidReplicationFactor, &reason));
        }
        return match topic.num_partitions {
            -1 => Ok(server.services.settings.kafka.kafka_auto_create_partitions.max(1)),
            count => check_partition_count(count),
        };
    };
    if factor != -1 || topic.num_partitions != -1 {
        let reason =
            "with a replica assignment, the number of partitions and the replication factor must be -1";
        return Err(Refusal::new(KafkaError::InvalidRequest, reason));
    }
    replicas::check(&assigned)?;
    let count = i32::try_from(assigned.len()).unwrap_or(i32::MAX);
    let mut indexes = topic.assigned_partitions.clone();
    indexes.sort_unstable();
    if !indexes.into_iter().eq(0..count) {
        return Err(replicas::invalid("expected each partition once, from 0 on"));
    }
    check_partition_count(count)
}

fn refused(server: &KafkaServer, api: &str, problem: Problem) -> Refusal {
    report(server, api, &problem);
    Refusal { error: error::topic(problem.code), message: problem.detail }
}
