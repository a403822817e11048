//! The topics from which a receive may take messages.
//!
//! The topics of a queue are cached with its version. The metadata cluster refuses a receive with an outdated one.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use carnax_core::error_code::ErrorCode;
use carnax_core::id::{PartitionIndex, TopicId, TopicPartition};
use carnax_core::name::GroupName;
use carnax_core::problem::Problem;
use carnax_core::topic::TopicName;
use carnax_frontend_base::access::Caller;
use carnax_frontend_base::metadata_client::MetadataClient;
use carnax_frontend_base::metadata_client::topics::{Topic, Topics, WantedTopic};
use carnax_platform::cache::Cache;
use carnax_rpc::acl::{Operation, Resource};
use carnax_rpc::{DescribeQueue, QueueDescription, QueueTopic, ReceiveScope};

/// Maximum number of cached queues and topics together.
const ENTRIES_MAX: usize = 20_000;

#[derive(Debug)]
pub(super) struct Scopes {
    client: Arc<MetadataClient>,
    topics: Arc<Topics>,
    cache: Mutex<Cache<GroupName, Arc<QueueTopics>>>,
}

/// Partitions that a caller may read, with those of their topics that exist.
#[derive(Debug)]
pub(super) struct Scope {
    pub(super) partitions: ReceiveScope,
    pub(super) topics: Vec<Arc<Topic>>,
}

#[derive(Debug)]
struct QueueTopics {
    version: u64,
    topics: Vec<QueueTopic>,
}

impl Scope {
    /// The partitions, unless they are all.
    pub(super) fn listed(&self) -> Option<Vec<TopicPartition>> {
        match &self.partitions {
            ReceiveScope::Queue { .. } => None,
            ReceiveScope::Partitions(listed) => Some(listed.clone()),
        }
    }
}

impl Scopes {
    pub(super) fn new(client: Arc<MetadataClient>, topics: Arc<Topics>) -> Self {
        Self { client, topics, cache: Mutex::new(Cache::new(ENTRIES_MAX)) }
    }

    /// The scope of some partitions, or of the whole queue.
    ///
    /// # Errors
    /// `forbidden`, `queue_not_found`, `no_quorum`.
    pub(super) async fn get(
        &self,
        queue: &GroupName,
        partitions: Option<&[TopicPartition]>,
        caller: &Caller,
    ) -> Result<Scope, Problem> {
        let check = |topic: &TopicName| caller.check(Operation::Read, Resource::Topic(topic.as_str()));
        if let Some(partitions) = partitions {
            let topics = self.existing(partitions.iter().map(|on| on.topic).collect()).await?;
            topics.iter().try_for_each(|topic| check(&topic.name))?;
            return Ok(Scope { partitions: ReceiveScope::Partitions(partitions.to_vec()), topics });
        }
        let is_hidden = |topic: &QueueTopic| topic.id.is_some() && check(&topic.name).is_err();
        let cached = self.cache().get(queue).cloned();
        // The version is only checked in a receive from the whole queue.
        let known = match cached.filter(|known| !known.topics.iter().any(is_hidden)) {
            Some(known) => known,
            None => self.query(queue).await?,
        };
        let (hidden, readable): (Vec<&QueueTopic>, Vec<&QueueTopic>) =
            known.topics.iter().partition(|topic| is_hidden(topic));
        // The subscription of another caller must not lock a worker out.
        for topic in &hidden {
            if !topic.implicit || readable.is_empty() {
                check(&topic.name)?;
            }
        }
        let partitions = if hidden.is_empty() {
            ReceiveScope::Queue { version: known.version }
        } else {
            ReceiveScope::Partitions(partitions_of(&readable))
        };
        let ids = readable.iter().filter_map(|topic| topic.id).collect();
        Ok(Scope { partitions, topics: self.existing(ids).await? })
    }

    pub(super) fn forget(&self, queue: &GroupName) {
        self.cache().remove(queue);
    }

    async fn query(&self, queue: &GroupName) -> Result<Arc<QueueTopics>, Problem> {
        let query = DescribeQueue { queue: queue.clone(), with_details: false };
        let QueueDescription { version, topics, .. } = self.client.query(query).await?;
        let known = Arc::new(QueueTopics { version, topics });
        self.cache().insert(queue.clone(), Arc::clone(&known), 1 + known.topics.len());
        Ok(known)
    }

    async fn existing(&self, ids: BTreeSet<TopicId>) -> Result<Vec<Arc<Topic>>, Problem> {
        let mut topics = Vec::with_capacity(ids.len());
        let wanted = Vec::from_iter(ids.into_iter().map(WantedTopic::Id));
        for found in self.topics.get_all(wanted).await {
            match found {
                Ok(topic) => topics.push(topic),
                Err(problem) if problem.code == ErrorCode::TopicNotFound => {}
                Err(problem) => return Err(problem),
            }
        }
        Ok(topics)
    }

    fn cache(&self) -> MutexGuard<'_, Cache<GroupName, Arc<QueueTopics>>> {
        self.cache.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn partitions_of(topics: &[&QueueTopic]) -> Vec<TopicPartition> {
    let existing = topics.iter().filter_map(|topic| Some((topic.id?, topic.partitions)));
    existing
        .flat_map(|(topic, count)| {
            (0..count).map(move |index| TopicPartition { topic, partition: PartitionIndex(index) })
        })
        .collect()
}
