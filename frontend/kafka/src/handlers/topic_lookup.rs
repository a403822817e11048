//! Finds the topics and partitions of requests. Later versions of Produce and Fetch have ids in place of names.

use std::sync::Arc;

use carnax_core::error_code::ErrorCode;
use carnax_core::id::{PartitionIndex, TopicId};
use carnax_core::problem::{Problem, Reason};
use carnax_core::topic::TopicName;
use carnax_frontend_base::access::Caller;
use carnax_frontend_base::metadata_client::topics::Topic;
use carnax_kafka::{KafkaError, Uuid};
use carnax_rpc::TopicRef;
use carnax_rpc::acl::{Operation, Resource};

use crate::server::KafkaServer;

/// How a request refers to a topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum TopicKey<'a> {
    Name(&'a str),
    /// A topic that is deleted and created again has another id.
    Id(TopicId),
}

impl<'a> TopicKey<'a> {
    pub(crate) fn new(name: &'a str, id: Option<Uuid>) -> Self {
        id.map_or(Self::Name(name), |id| Self::Id(TopicId::from_bytes(id)))
    }

    /// The topic, if the caller has a permission on it. `last_partition` is the highest one in the request.
    ///
    /// # Errors
    /// `topic_not_found`, `forbidden`, `no_quorum`.
    pub(crate) async fn find(
        self,
        server: &KafkaServer,
        caller: &Caller,
        operation: Operation,
        last_partition: i32,
    ) -> Result<Arc<Topic>, Problem> {
        let topics = &server.services.topics;
        // The partition may have been added since the topic was cached.
        let has_all = |topic: &Topic| i64::from(last_partition) < i64::from(topic.partition_count);
        match self {
            Self::Name(name) => {
                let name = permitted(caller, operation, name)?.name;
                let topic = topics.get(&name).await?;
                if has_all(&topic) { Ok(topic) } else { topics.refresh(&name).await }
            }
            Self::Id(id) => {
                let topic = topics.get_by_id(id).await?;
                if caller.check(operation, Resource::Topic(topic.name.as_str())).is_err() {
                    // The usual message would reveal the name.
                    let detail = format!("no permission on the topic with id {id}");
                    return Err(
                        Problem::new(ErrorCode::Forbidden, detail).with_reason(Reason::MissingPermission)
                    );
                }
                if has_all(&topic) { Ok(topic) } else { topics.refresh_by_id(id).await }
            }
        }
    }

    /// The error of a partition of this topic. `usual` is the one for topics with names.
    pub(crate) fn error(self, code: ErrorCode, usual: KafkaError) -> KafkaError {
        match (self, code) {
            (Self::Id(_), ErrorCode::TopicNotFound | ErrorCode::TopicRecreated | ErrorCode::StaleRouting) => {
                KafkaError::UnknownTopicId
            }
            _ => usual,
        }
    }
}

/// The partition with an index of a request, in a topic with `count` partitions.
pub(crate) fn existing_partition(count: u32, index: i32) -> Result<PartitionIndex, KafkaError> {
    let index = u32::try_from(index).ok().filter(|index| *index < count);
    index.map(PartitionIndex).ok_or(KafkaError::UnknownTopicOrPartition)
}

/// Checks a permission on a topic, and then its name.
///
/// # Errors
/// `forbidden`, and `topic_not_found` if no topic can have the name.
pub(crate) fn permitted(caller: &Caller, operation: Operation, name: &str) -> Result<TopicRef, Problem> {
    caller.check(operation, Resource::Topic(name))?;
    let name: TopicName = name.parse().map_err(|error| Problem::new(ErrorCode::TopicNotFound, error))?;
    Ok(TopicRef { name, id: None })
}
