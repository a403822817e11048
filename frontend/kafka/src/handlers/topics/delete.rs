//! DeleteTopics, by name or by id.

use std::collections::BTreeSet;

use carnax_core::error_code::ErrorCode;
use carnax_core::id::TopicId;
use carnax_core::problem::Problem;
use carnax_core::topic::TopicName;
use carnax_frontend_base::access::Caller;
use carnax_frontend_base::audit::Change;
use carnax_frontend_base::metadata_client::CommandError;
use carnax_kafka::message::topics::{DeleteTopic, DeleteTopicsRequest, DeleteTopicsResponse, DeletedTopic};
use carnax_kafka::{KafkaError, Uuid};
use carnax_rpc::acl::{Operation, Resource};
use carnax_rpc::{self as rpc, TopicRef};
use futures::StreamExt;

use super::{CONCURRENT_TOPICS, refused};
use crate::error::Refusal;
use crate::handlers::metadata::topic_with_id;
use crate::handlers::repeated::{self, TOPIC_REPEATED};
use crate::server::KafkaServer;

const API: &str = "DeleteTopics";

/// A topic of the request. Its name is filled in once it is known and the caller may see it.
#[derive(Debug)]
struct Deletion {
    topic: DeleteTopic,
    result: Result<(), Refusal>,
}

pub(crate) async fn delete(
    server: &KafkaServer,
    caller: &Caller,
    mut request: DeleteTopicsRequest,
) -> DeleteTopicsResponse {
    let repeated = repeated::remove(&mut request.topics, |topic| (topic.name.clone(), topic.topic_id));
    let resolved = request.topics.into_iter().map(async |mut topic: DeleteTopic| {
        let result = match repeated.contains(&(topic.name.clone(), topic.topic_id)) {
            true => Err(Refusal::new(KafkaError::InvalidRequest, TOPIC_REPEATED)),
            false => resolve(server, caller, &mut topic).await,
        };
        Deletion { topic, result }
    });
    let mut resolved: Vec<Deletion> =
        futures::stream::iter(resolved).buffered(CONCURRENT_TOPICS).boxed().collect().await;
    // A topic that is named once by its name and once by its id has one result, with both.
    let mut names: Vec<_> =
        resolved.iter().filter(|one| one.result.is_ok()).map(|one| one.topic.name.clone()).collect();
    let named_twice: BTreeSet<Option<String>> = repeated::remove(&mut names, Clone::clone);
    resolved.retain(|one| one.topic.topic_id != Uuid::default() || !named_twice.contains(&one.topic.name));
    let topics = resolved.into_iter().map(async |Deletion { topic, result }: Deletion| {
        let result = match result {
            Ok(()) if named_twice.contains(&topic.name) => {
                Err(Refusal::new(KafkaError::InvalidRequest, TOPIC_REPEATED))
            }
            Ok(()) => delete_one(server, caller, &topic).await,
            Err(refusal) => Err(refusal),
        };
        let (topic_id, error, error_message) = match result {
            Ok(topic_id) => (topic_id, KafkaError::None, None),
            Err(Refusal { error, message }) => (topic.topic_id, error, Some(message)),
        };
        DeletedTopic { name: topic.name, topic_id, error, error_message }
    });
    let topics = futures::stream::iter(topics).buffered(CONCURRENT_TOPICS).boxed();
    let topics: Vec<DeletedTopic> = topics.collect().await;
    if topics.iter().any(|topic| topic.error == KafkaError::None) {
        server.services.client.wait_for_backup().await;
    }
    DeleteTopicsResponse { topics }
}

/// Adds the name to an id, and checks the permission.
async fn resolve(server: &KafkaServer, caller: &Caller, topic: &mut DeleteTopic) -> Result<(), Refusal> {
    let refused = |problem: Problem| refused(server, API, problem);
    if topic.name.is_some() != (topic.topic_id == Uuid::default()) {
        return Err(Refusal::new(
            KafkaError::InvalidRequest,
            "expected either the name or the id of a topic",
        ));
    }
    // As in Kafka, this replaces the permissions on the topic. No grant includes it.
    let may_delete_all =
        caller.may(Operation::Delete, Resource::Cluster) && topic.name.as_deref() != Some(rpc::AUDIT_TOPIC);
    if topic.name.is_none() {
        let found = topic_with_id(server, TopicId::from_bytes(topic.topic_id)).await;
        let name = found.map_err(refused)?.ok_or_else(unknown_id)?.name;
        if !may_delete_all && caller.check(Operation::Describe, Resource::Topic(name.as_str())).is_err() {
            return Err(Refusal::new(KafkaError::TopicAuthorizationFailed, "no permission on this topic"));
        }
        topic.name = Some(name.into());
    }
    if may_delete_all {
        return Ok(());
    }
    caller
        .check(Operation::Delete, Resource::Topic(topic.name.as_deref().unwrap_or_default()))
        .map_err(refused)
}

async fn delete_one(server: &KafkaServer, caller: &Caller, topic: &DeleteTopic) -> Result<Uuid, Refusal> {
    let name = topic.name.as_deref().unwrap_or_default().parse::<TopicName>();
    let name = name.map_err(|error| Refusal::new(KafkaError::UnknownTopicOrPartition, &error))?;
    let id = (topic.topic_id != Uuid::default()).then(|| TopicId::from_bytes(topic.topic_id));
    let command = rpc::DeleteTopic { topic: TopicRef { name: name.clone(), id } };
    let change = Change::new("topic.delete", format_args!("topic/{name}"));
    let deleted = server.services.change(caller, change, server.services.client.command(command)).await;
    match deleted.map_err(CommandError::into_problem) {
        Ok(deleted) => {
            server.services.topics.remove(&name);
            Ok(deleted.topic_id.to_bytes())
        }
        Err(Problem { code: ErrorCode::TopicNotFound | ErrorCode::TopicRecreated, .. }) if id.is_some() => {
            Err(unknown_id())
        }
        Err(Problem { code: ErrorCode::Conflict, detail, .. }) => {
            Err(Refusal::new(KafkaError::PolicyViolation, &detail))
        }
        Err(problem) => Err(refused(server, API, problem)),
    }
}

fn unknown_id() -> Refusal {
    Refusal::new(KafkaError::UnknownTopicId, "no topic has this id")
}
