//! The topics of ShareFetch and ShareAcknowledge, which name them only by id.

use std::collections::BTreeMap;
use std::sync::Arc;

use carnax_core::error_code::ErrorCode;
use carnax_core::id::{PartitionIndex, TopicId, TopicPartition};
use carnax_core::problem::Problem;
use carnax_frontend_base::access::Caller;
use carnax_frontend_base::metadata_client::topics::Topic;
use carnax_kafka::message::share::records::{SharePartition, ShareTopic};
use carnax_kafka::{KafkaError, Uuid};
use carnax_rpc::acl::{Operation, Resource};

use crate::error;
use crate::handlers::topic_lookup::{TopicKey, find_all};
use crate::server::{KafkaServer, report};

/// A partition as a request names it. It need not exist.
pub(super) type PartitionKey = (Uuid, i32);

/// The topics of a request, if the caller may read them.
#[derive(Debug)]
pub(super) struct Topics(BTreeMap<Uuid, Result<Arc<Topic>, KafkaError>>);

impl Topics {
    pub(super) async fn find(server: &KafkaServer, caller: &Caller, partitions: &[PartitionKey]) -> Self {
        let mut last_partitions = BTreeMap::<Uuid, i32>::new();
        for (id, index) in partitions {
            let last = last_partitions.entry(*id).or_default();
            *last = (*last).max(*index);
        }

        let keys = Vec::from_iter(
            last_partitions.iter().map(|(id, last)| (TopicKey::Id(TopicId::from_bytes(*id)), *last)),
        );
        let found = find_all(server, caller, Operation::Read, &keys).await;
        let mut topics = BTreeMap::new();
        for (id, found) in last_partitions.into_keys().zip(found) {
            let key = TopicKey::Id(TopicId::from_bytes(id));
            topics.insert(id, found.map_err(|problem| key.error(problem.code, reported(server, &problem))));
        }
        Self(topics)
    }

    /// # Errors
    /// The partition does not exist, or the caller may not read it.
    pub(super) fn partition(&self, key: PartitionKey) -> Result<TopicPartition, KafkaError> {
        let topic = self.0.get(&key.0).ok_or(KafkaError::UnknownTopicId)?.as_ref().map_err(|error| *error)?;
        let on = possible_partition(key).filter(|on| on.partition.0 < topic.partition_count);
        on.ok_or(KafkaError::UnknownTopicOrPartition)
    }

    /// Whether a caller may read all topics that were found.
    pub(super) fn are_readable(&self, caller: &Caller) -> bool {
        self.0
            .values()
            .flatten()
            .all(|topic| caller.may(Operation::Read, Resource::Topic(topic.name.as_str())))
    }
}

/// The partitions of a request, in its order.
pub(super) fn named(topics: &[ShareTopic]) -> impl Iterator<Item = (PartitionKey, &SharePartition)> {
    topics
        .iter()
        .flat_map(|topic| topic.partitions.iter().map(|one| ((topic.topic_id, one.partition_index), one)))
}

/// `None` if no partition can have the index.
pub(super) fn possible_partition((id, index): PartitionKey) -> Option<TopicPartition> {
    let partition = PartitionIndex(u32::try_from(index).ok()?);
    Some(TopicPartition { topic: TopicId::from_bytes(id), partition })
}

pub(super) fn key(on: TopicPartition) -> PartitionKey {
    (on.topic.to_bytes(), i32::try_from(on.partition.0).unwrap_or(i32::MAX))
}

/// Groups the partitions of a response.
pub(super) fn by_topic<P>(partitions: BTreeMap<PartitionKey, P>) -> Vec<(Uuid, Vec<P>)> {
    let mut topics = Vec::<(Uuid, Vec<P>)>::new();
    for ((id, _), partition) in partitions {
        match topics.last_mut() {
            Some((last, partitions)) if *last == id => partitions.push(partition),
            _ => topics.push((id, vec![partition])),
        }
    }
    topics
}

/// Reports a problem, and returns the error of the partitions that it concerns.
pub(super) fn reported(server: &KafkaServer, problem: &Problem) -> KafkaError {
    report(server, "ShareFetch", problem);
    match problem.code {
        // Clients try again after this error, and their next heartbeat creates the queue.
        ErrorCode::QueueNotFound => KafkaError::UnknownTopicOrPartition,
        code => error::fetch(code),
    }
}
