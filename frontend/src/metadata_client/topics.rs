//! A cache of topic metadata, so that appends can be routed without a query.
//!
//! Entries may be outdated. The state machine rejects appends that were routed with old metadata; the topic is then
//! refreshed.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use carnax_core::error_code::ErrorCode;
use carnax_core::id::{PartitionIndex, TopicId};
use carnax_core::limits;
use carnax_core::metadata::{DescribeTopic, TopicDescription, TopicRef};
use carnax_core::problem::Problem;
use carnax_core::quota::Quotas;
use carnax_core::topic::{AppendDurability, TimestampType, TopicConfig, TopicName};
use carnax_platform::clock::Clock;

use super::MetadataClient;

/// Maximum number of entries; the cache is cleared when it is full.
const TOPICS_MAX: usize = 10_000;

/// The metadata of a topic that is needed to validate and route records.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Topic {
    pub(crate) id: TopicId,
    pub(crate) name: TopicName,
    pub(crate) partition_count: u32,
    pub(crate) message_bytes_max: usize,
    pub(crate) log_append_time: bool,
    /// How far timestamps may be in the future; `None` if unlimited or if the server sets them.
    pub(crate) timestamp_after_max: Option<Duration>,
    /// How far timestamps may be in the past; `None` if unlimited or if the server sets them.
    pub(crate) timestamp_before_max: Option<Duration>,
    /// Whether the topic is compacted by key, so that every record needs a key.
    pub(crate) compacted: bool,
    /// Whether small appends may be stored by the metadata nodes (`append.durability=quorum`).
    pub(crate) quorum: bool,
    /// Quotas of the topic, for all clients of this frontend together.
    pub(crate) quotas: Quotas,
}

/// The topics of one request.
pub(crate) type TopicsByName = BTreeMap<TopicName, Arc<Topic>>;

/// The topic cache.
#[derive(Debug)]
pub(crate) struct Topics {
    client: Arc<MetadataClient>,
    clock: Arc<dyn Clock>,
    age_max: Duration,
    entries: Mutex<BTreeMap<TopicName, Entry>>,
}

#[derive(Debug, Clone)]
struct Entry {
    /// By the monotonic clock.
    updated: Duration,
    topic: Arc<Topic>,
}

impl Topics {
    pub(crate) fn new(client: Arc<MetadataClient>, clock: Arc<dyn Clock>, age_max: Duration) -> Self {
        Self { client, clock, age_max, entries: Mutex::default() }
    }

    /// Returns the topic from the cache if the entry is not too old, otherwise queries it.
    ///
    /// # Errors
    /// `topic_not_found`, `no_quorum`.
    pub(crate) async fn get(&self, name: &TopicName) -> Result<Arc<Topic>, Problem> {
        let now = self.clock.monotonic();
        let entry = self.entries().get(name).cloned();
        match entry {
            Some(entry) if now.saturating_sub(entry.updated) < self.age_max => Ok(entry.topic),
            _ => self.refresh(name).await,
        }
    }

    /// Queries the topic and updates the cache.
    ///
    /// # Errors
    /// As [`get`](Self::get).
    pub(crate) async fn refresh(&self, name: &TopicName) -> Result<Arc<Topic>, Problem> {
        let topic = TopicRef { name: name.clone(), id: None };
        let answer = self.client.query(DescribeTopic { topic, with_offsets: false }).await;
        match answer {
            Ok(description) => Ok(self.insert(&description)),
            Err(problem) => {
                self.remove(name);
                Err(problem)
            }
        }
    }

    /// Adds or replaces an entry.
    pub(crate) fn insert(&self, description: &TopicDescription) -> Arc<Topic> {
        let topic = Arc::new(Topic::from_description(description));
        let mut entries = self.entries();
        if entries.len() >= TOPICS_MAX {
            entries.clear();
        }
        let entry = Entry { updated: self.clock.monotonic(), topic: Arc::clone(&topic) };
        entries.insert(topic.name.clone(), entry);
        topic
    }

    pub(crate) fn remove(&self, name: &TopicName) {
        self.entries().remove(name);
    }

    fn entries(&self) -> MutexGuard<'_, BTreeMap<TopicName, Entry>> {
        self.entries.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Topic {
    /// A placeholder for a topic that does not exist, for requests that may be retries with a stored response. No topic
    /// has its id, so nothing can be appended to it.
    pub(crate) fn missing(name: TopicName) -> Self {
        Self {
            id: TopicId::from_bytes([0; 16]),
            name,
            partition_count: u32::MAX,
            message_bytes_max: limits::BATCH_BYTES_MAX,
            log_append_time: false,
            timestamp_after_max: None,
            timestamp_before_max: None,
            compacted: false,
            quorum: false,
            quotas: Quotas::default(),
        }
    }

    /// # Errors
    /// `partition_not_found`.
    pub(crate) fn check_partition(&self, partition: PartitionIndex) -> Result<(), Problem> {
        if partition.0 < self.partition_count {
            return Ok(());
        }
        let detail = format!(
            "partition {partition} not found: topic {} has {} partitions",
            self.name, self.partition_count
        );
        Err(Problem::new(ErrorCode::PartitionNotFound, detail).with(|facts| {
            facts.topic = Some(self.name.to_string());
            facts.partition = Some(partition);
            facts.partition_count = Some(self.partition_count);
        }))
    }

    pub(crate) fn is_missing(&self) -> bool {
        self.id == TopicId::from_bytes([0; 16])
    }

    fn from_description(description: &TopicDescription) -> Self {
        let config = TopicConfig::from_known_entries(&description.config);
        let log_append_time = config.timestamp_type == TimestampType::LogAppendTime;
        Self {
            id: description.topic_id,
            name: description.name.clone(),
            partition_count: description.partition_count.max(1),
            message_bytes_max: usize::try_from(config.max_message_bytes).unwrap_or(usize::MAX),
            log_append_time,
            timestamp_after_max: config.timestamp_after_max.filter(|_| !log_append_time),
            timestamp_before_max: config.timestamp_before_max.filter(|_| !log_append_time),
            compacted: config.cleanup_compact,
            quorum: config.append_durability == AppendDurability::Quorum,
            quotas: config.quotas,
        }
    }
}

/// Returns one of the topics of a request, which were all looked up before.
pub(crate) fn resolved_topic<'a>(
    topics: &'a TopicsByName,
    name: &TopicName,
) -> Result<&'a Arc<Topic>, Problem> {
    topics
        .get(name)
        .ok_or_else(|| Problem::new(ErrorCode::Internal, format!("topic {name} was not resolved")))
}
