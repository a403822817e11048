//! Finds the topics and partitions of requests. Later versions of Produce and Fetch have ids in place of names.

use carnax_core::error_code::ErrorCode;
use carnax_core::id::{PartitionIndex, TopicId};
use carnax_core::problem::{Problem, Reason};
use carnax_core::topic::TopicName;
use carnax_frontend_base::access::Caller;
use carnax_frontend_base::metadata_client::topics::{FoundTopic, Topic, WantedTopic};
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

    /// Checks the permission on a name. That on an id can be checked only after the lookup.
    fn wanted(self, caller: &Caller, operation: Operation) -> Result<WantedTopic, Problem> {
        match self {
            Self::Name(name) => permitted(caller, operation, name).map(|topic| WantedTopic::Name(topic.name)),
            Self::Id(id) => Ok(WantedTopic::Id(id)),
        }
    }

    fn check_found(self, caller: &Caller, operation: Operation, topic: &Topic) -> Result<(), Problem> {
        match self {
            Self::Id(id) if caller.check(operation, Resource::Topic(topic.name.as_str())).is_err() => {
                // The usual message would reveal the name.
                let detail = format!("no permission on the topic with id {id}");
                Err(Problem::new(ErrorCode::Forbidden, detail).with_reason(Reason::MissingPermission))
            }
            Self::Name(_) | Self::Id(_) => Ok(()),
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

/// Finds the topics of a request together, in their order. Each key comes with its highest partition in the request.
///
/// A topic has the error `topic_not_found`, `forbidden` or `no_quorum`.
pub(crate) async fn find_all(
    server: &KafkaServer,
    caller: &Caller,
    operation: Operation,
    keys: &[(TopicKey<'_>, i32)],
) -> Vec<FoundTopic> {
    let topics = &server.services.topics;
    let checked = Vec::from_iter(keys.iter().map(|(key, _)| key.wanted(caller, operation)));
    let wanted = Vec::from_iter(checked.iter().flatten().cloned());
    let mut cached = topics.get_all(wanted).await.into_iter();

    let mut found = Vec::with_capacity(keys.len());
    let mut outdated = Vec::new();
    for ((key, last_partition), wanted) in keys.iter().zip(checked) {
        let topic = wanted.and_then(|wanted| {
            let topic = cached.next().expect("each wanted topic has a result")?;
            key.check_found(caller, operation, &topic)?;
            // The partition may have been added since the topic was cached.
            if i64::from(*last_partition) >= i64::from(topic.partition_count) {
                outdated.push((found.len(), wanted));
            }
            Ok(topic)
        });
        found.push(topic);
    }

    if !outdated.is_empty() {
        let (positions, wanted): (Vec<_>, Vec<_>) = outdated.into_iter().unzip();
        for (at, topic) in positions.into_iter().zip(topics.refresh_all(wanted).await) {
            found[at] = topic;
        }
    }
    found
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
