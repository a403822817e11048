//! CreateTopics and DeleteTopics.

use carnax_core::access::{Operation, Resource};
use carnax_core::error_code::ErrorCode;
use carnax_core::id::TopicId;
use carnax_core::metadata::{CreateTopic, DeleteTopic, TopicDescription, TopicRef};
use carnax_core::problem::Problem;
use carnax_core::topic::{TopicConfig, TopicName};
use carnax_kafka::message::topics::{
    self, CreateTopicsRequest, CreateTopicsResponse, CreatedTopic, DeleteTopicsRequest, DeleteTopicsResponse,
    DeletedTopic, TopicConfigEntry,
};
use carnax_kafka::{KafkaError, Uuid};
use futures::StreamExt;

use super::error::{self, Refusal};
use super::repeated::{self, TOPIC_REPEATED};
use super::server::{KafkaServer, report};
use super::{metadata, topic_config};
use crate::access::Caller;
use crate::metadata_client::CommandError;

/// Topics per request whose configuration is in the response.
pub(super) const CONFIGURATIONS_MAX: usize = 15_000;
/// Concurrent commands per request.
const CONCURRENT_TOPICS: usize = 16;

pub(super) async fn create(
    server: &KafkaServer,
    caller: &Caller,
    mut request: CreateTopicsRequest,
) -> CreateTopicsResponse {
    let validate_only = request.validate_only;
    let repeated = repeated::remove(&mut request.topics, |topic| topic.name.clone());
    let count = request.topics.len();
    let topics = request.topics.into_iter().map(async |topic: topics::CreateTopic| {
        let name = topic.name.clone();
        let created = if let Err(refusal) = check_count(count) {
            Err(refusal)
        } else if repeated.contains(&name) {
            Err(Refusal::new(KafkaError::InvalidRequest, TOPIC_REPEATED))
        } else {
            create_one(server, caller, topic, validate_only).await
        };
        match created {
            Ok(created) => created_topic(name, created),
            Err(Refusal { error, message }) => CreatedTopic {
                name,
                topic_id: Uuid::default(),
                error,
                error_message: Some(message),
                num_partitions: -1,
                configs: Vec::new(),
            },
        }
    });
    let topics = futures::stream::iter(topics).buffered(CONCURRENT_TOPICS).boxed();
    CreateTopicsResponse { topics: topics.collect().await }
}

/// Checks the number of topics in a request whose response has their configurations.
pub(super) fn check_count(count: usize) -> Result<(), Refusal> {
    if count <= CONFIGURATIONS_MAX {
        return Ok(());
    }
    let reason = format!("too many topics in one request: {count}, limit {CONFIGURATIONS_MAX}");
    Err(Refusal::new(KafkaError::InvalidRequest, &reason))
}

/// The result for a created topic; `None` if it was only validated.
fn created_topic(name: String, created: Option<TopicDescription>) -> CreatedTopic {
    let partitions = created.as_ref().and_then(|topic| i32::try_from(topic.partition_count).ok());
    CreatedTopic {
        name,
        topic_id: created.as_ref().map_or(Uuid::default(), |topic| topic.topic_id.to_bytes()),
        error: KafkaError::None,
        error_message: None,
        num_partitions: partitions.unwrap_or(-1),
        configs: created.map_or_else(Vec::new, |topic| {
            topic_config::effective(&topic.config)
                .into_iter()
                .map(|(name, value)| TopicConfigEntry { name, value: Some(value) })
                .collect()
        }),
    }
}

/// Creates a topic; `None` if it was only validated.
async fn create_one(
    server: &KafkaServer,
    caller: &Caller,
    topic: topics::CreateTopic,
    validate_only: bool,
) -> Result<Option<TopicDescription>, Refusal> {
    let topics::CreateTopic { name, num_partitions, assigned_partitions, configs } = topic;
    let name: TopicName = name.parse().map_err(|error| Refusal::new(KafkaError::InvalidTopic, &error))?;
    let refused = |problem: Problem| refused(server, "CreateTopics", problem);
    caller.check(Operation::Create, Resource::Topic(name.as_str())).map_err(refused)?;
    let partitions = match (num_partitions, assigned_partitions.len()) {
        (-1, 0) => server.api.settings.kafka.kafka_auto_create_partitions.max(1),
        (-1, assigned) => u32::try_from(assigned).unwrap_or(u32::MAX),
        (partitions, _) => u32::try_from(partitions).unwrap_or(0),
    };
    if partitions == 0 {
        return Err(Refusal::new(
            KafkaError::InvalidPartitions,
            &format!("invalid number of partitions {num_partitions}"),
        ));
    }
    let config = topic_config::entries(configs);
    TopicConfig::from_entries(&config).map_err(|error| Refusal::new(KafkaError::InvalidConfig, &error))?;
    if validate_only {
        return match server.api.topics.refresh(&name).await {
            Ok(_) => Err(exists(&name)),
            Err(problem) if problem.code == ErrorCode::TopicNotFound => Ok(None),
            Err(problem) => Err(refused(problem)),
        };
    }
    let command = CreateTopic { name, partitions, config };
    let created =
        server.api.client.command(command).await.map_err(CommandError::into_problem).map_err(refused)?;
    server.api.topics.insert(&created);
    if created.newly_created { Ok(Some(created)) } else { Err(exists(&created.name)) }
}

pub(super) async fn delete(
    server: &KafkaServer,
    caller: &Caller,
    mut request: DeleteTopicsRequest,
) -> DeleteTopicsResponse {
    let repeated = repeated::remove(&mut request.topics, |topic| (topic.name.clone(), topic.topic_id));
    let topics = request.topics.into_iter().map(async |topic: topics::DeleteTopic| {
        let topics::DeleteTopic { name, topic_id } = topic;
        let result = match &name {
            _ if repeated.contains(&(name.clone(), topic_id)) => {
                Err(Refusal::new(KafkaError::InvalidRequest, TOPIC_REPEATED))
            }
            Some(_) if topic_id != Uuid::default() => Err(Refusal::new(
                KafkaError::InvalidRequest,
                "expected the name or the id of a topic, not both",
            )),
            Some(name) => delete_one(server, caller, name, None).await,
            None => delete_with_id(server, caller, TopicId::from_bytes(topic_id)).await,
        };
        let (name, topic_id, error, error_message) = match result {
            Ok((name, topic_id)) => (Some(name.to_string()), topic_id.to_bytes(), KafkaError::None, None),
            Err(Refusal { error, message }) => (name, topic_id, error, Some(message)),
        };
        DeletedTopic { name, topic_id, error, error_message }
    });
    let topics = futures::stream::iter(topics).buffered(CONCURRENT_TOPICS).boxed();
    DeleteTopicsResponse { topics: topics.collect().await }
}

async fn delete_with_id(
    server: &KafkaServer,
    caller: &Caller,
    id: TopicId,
) -> Result<(TopicName, TopicId), Refusal> {
    let found = metadata::topic_with_id(server, caller, id).await;
    match found.map_err(|problem| refused(server, "DeleteTopics", problem))? {
        Some(topic) => delete_one(server, caller, topic.name.as_str(), Some(id)).await,
        None => Err(Refusal::new(KafkaError::UnknownTopicId, "no topic has this id")),
    }
}

async fn delete_one(
    server: &KafkaServer,
    caller: &Caller,
    name: &str,
    id: Option<TopicId>,
) -> Result<(TopicName, TopicId), Refusal> {
    let refused = |problem: Problem| refused(server, "DeleteTopics", problem);
    caller.check(Operation::Alter, Resource::Topic(name)).map_err(refused)?;
    let name: TopicName =
        name.parse().map_err(|error| Refusal::new(KafkaError::UnknownTopicOrPartition, &error))?;
    let command = DeleteTopic { topic: TopicRef { name: name.clone(), id } };
    let deleted =
        server.api.client.command(command).await.map_err(CommandError::into_problem).map_err(refused)?;
    server.api.topics.remove(&name);
    Ok((name, deleted.topic_id))
}

fn refused(server: &KafkaServer, api: &str, problem: Problem) -> Refusal {
    report(server, api, &problem);
    Refusal { error: error::topic(problem.code), message: problem.detail }
}

fn exists(name: &TopicName) -> Refusal {
    Refusal::new(KafkaError::TopicAlreadyExists, &format!("topic {name} exists"))
}
