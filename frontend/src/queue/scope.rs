//! The topics from which a receive may take messages.
//!
//! Those of a queue are cached with its version. The metadata cluster refuses a receive with an outdated one.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use carnax_core::access::{Operation, Resource};
use carnax_core::error_code::ErrorCode;
use carnax_core::id::{TopicId, TopicPartition};
use carnax_core::name::GroupName;
use carnax_core::problem::Problem;
use carnax_core::topic::TopicName;
use carnax_rpc::{DescribeQueue, QueueDescription, QueueTopic, ReceiveScope};

use crate::access::Caller;
use crate::fetch::Fetch;
use crate::metadata_client::topics::Topic;

/// Maximum number of cached queues and topics together; the cache is cleared when it is full.
const ENTRIES_MAX: usize = 20_000;

#[derive(Debug)]
pub(super) struct Scopes {
    fetch: Arc<Fetch>,
    cache: Mutex<Cache>,
}

/// Partitions that a caller may read, with those of their topics that exist.
#[derive(Debug)]
pub(super) struct Scope {
    pub(super) partitions: ReceiveScope,
    pub(super) topics: Vec<Arc<Topic>>,
}

#[derive(Debug, Default)]
struct Cache {
    queues: BTreeMap<GroupName, Arc<QueueTopics>>,
    /// Queues and topics that were added since it was cleared.
    added: usize,
}

#[derive(Debug)]
struct QueueTopics {
    version: u64,
    topics: Vec<QueueTopic>,
}

impl Scopes {
    pub(super) fn new(fetch: Arc<Fetch>) -> Self {
        Self { fetch, cache: Mutex::default() }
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
        let check_all = |known: &QueueTopics| known.topics.iter().try_for_each(|topic| check(&topic.name));
        let cached = self.cache().queues.get(queue).cloned();
        // A refusal must not depend on topics that the queue no longer has.
        let known = match cached.filter(|known| check_all(known).is_ok()) {
            Some(known) => known,
            None => self.query(queue).await?,
        };
        check_all(&known)?;
        let topics = self.existing(known.topics.iter().filter_map(|topic| topic.id).collect()).await?;
        Ok(Scope { partitions: ReceiveScope::Queue { version: known.version }, topics })
    }

    pub(super) fn forget(&self, queue: &GroupName) {
        self.cache().queues.remove(queue);
    }

    async fn query(&self, queue: &GroupName) -> Result<Arc<QueueTopics>, Problem> {
        let query = DescribeQueue { queue: queue.clone(), with_details: false };
        let QueueDescription { version, topics, .. } = self.fetch.client.query(query).await?;
        let known = Arc::new(QueueTopics { version, topics });
        let mut cache = self.cache();
        if cache.added >= ENTRIES_MAX {
            *cache = Cache::default();
        }
        cache.added += 1 + known.topics.len();
        cache.queues.insert(queue.clone(), Arc::clone(&known));
        Ok(known)
    }

    async fn existing(&self, ids: BTreeSet<TopicId>) -> Result<Vec<Arc<Topic>>, Problem> {
        let mut topics = Vec::with_capacity(ids.len());
        for id in ids {
            match self.fetch.topics.get_by_id(id).await {
                Ok(topic) => topics.push(topic),
                Err(problem) if problem.code == ErrorCode::TopicNotFound => {}
                Err(problem) => return Err(problem),
            }
        }
        Ok(topics)
    }

    fn cache(&self) -> MutexGuard<'_, Cache> {
        self.cache.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
