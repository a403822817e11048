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
use carnax_core::name::SubjectName;
use carnax_core::problem::Problem;
use carnax_core::quota::Quotas;
use carnax_core::topic::{AppendDurability, SchemaValidation, TimestampType, TopicName};
use carnax_platform::cache::Cache;
use carnax_platform::clock::Clock;
use carnax_rpc::mirror::TopicMirror;
use carnax_rpc::{DescribeTopic, ListTopics, TopicConfig, TopicDescription, TopicRef};
use futures::future::BoxFuture;

use super::MetadataClient;
use super::schemas::rules::ValueRules;

/// Maximum number of entries.
const TOPICS_MAX: usize = 10_000;
/// A minute after its deletion, a topic may accept appends under another name. No entry may still lead to it then.
const AGE_MAX: Duration = Duration::from_secs(30);

/// The metadata of a topic that is needed to validate and route records.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Topic {
    pub id: TopicId,
    pub name: TopicName,
    pub partition_count: u32,
    pub message_bytes_max: usize,
    pub log_append_time: bool,
    /// How far timestamps may be in the future; `None` if unlimited or if the server sets them.
    pub timestamp_after_max: Option<Duration>,
    /// How far timestamps may be in the past; `None` if unlimited or if the server sets them.
    pub timestamp_before_max: Option<Duration>,
    /// Whether the topic is compacted by key, so that every record needs a key.
    pub compacted: bool,
    /// Whether small appends may be stored by the metadata nodes (`append.durability=quorum`).
    pub quorum: bool,
    /// Quotas of the topic, for all clients of this frontend together.
    pub quotas: Quotas,
    pub validation: SchemaValidation,
    pub subject_prefix: Option<SubjectName>,
    pub mirror: Option<Box<TopicMirror>>,
    /// Set by an append that validates or encodes values, in its own copy of the topic.
    pub value_rules: Option<Arc<ValueRules>>,
}

/// The topics of one request.
pub type TopicsByName = BTreeMap<TopicName, Arc<Topic>>;

/// The topic cache.
#[derive(Debug)]
pub struct Topics {
    client: Arc<MetadataClient>,
    clock: Arc<dyn Clock>,
    age_max: Duration,
    entries: Mutex<Entries>,
}

#[derive(Debug)]
struct Entries {
    by_name: Cache<TopicName, Entry>,
    /// The key of each entry.
    names: BTreeMap<TopicId, TopicName>,
}

#[derive(Debug, Clone)]
struct Entry {
    /// By the monotonic clock.
    updated: Duration,
    topic: Arc<Topic>,
}

impl Topics {
    pub fn new(client: Arc<MetadataClient>, clock: Arc<dyn Clock>, age_max: Duration) -> Self {
        Self { client, clock, age_max: age_max.min(AGE_MAX), entries: Mutex::new(Entries::new(TOPICS_MAX)) }
    }

    /// Returns the topic from the cache if the entry is not too old, otherwise queries it.
    ///
    /// # Errors
    /// `topic_not_found`, `no_quorum`.
    pub async fn get(&self, name: &TopicName) -> Result<Arc<Topic>, Problem> {
        let entry = self.entries().by_name.get(name).cloned();
        match self.if_recent(entry) {
            Some(topic) => Ok(topic),
            None => self.refresh(name).await,
        }
    }

    /// As [`get`](Self::get), for the topic with an id. Needs feature level 9.
    pub async fn get_by_id(&self, id: TopicId) -> Result<Arc<Topic>, Problem> {
        let entry = self.entries().with_id(id).cloned();
        match self.if_recent(entry) {
            Some(topic) => Ok(topic),
            None => self.refresh_by_id(id).await,
        }
    }

    /// As [`refresh`](Self::refresh), for the topic with an id. Needs feature level 9.
    pub fn refresh_by_id(&self, id: TopicId) -> BoxFuture<'_, Result<Arc<Topic>, Problem>> {
        Box::pin(async move {
            let query = ListTopics { prefix: String::new(), after: None, limit: 1, ids: vec![id] };
            let page = self.client.query(query).await?;
            let found = page.topics.iter().find(|topic| topic.topic_id == id);
            let missing = || Problem::new(ErrorCode::TopicNotFound, format!("topic with id {id} not found"));
            found.map(|description| self.insert(description)).ok_or_else(missing)
        })
    }

    /// Queries the topic and updates the cache.
    ///
    /// # Errors
    /// As [`get`](Self::get).
    pub fn refresh<'a>(&'a self, name: &'a TopicName) -> BoxFuture<'a, Result<Arc<Topic>, Problem>> {
        Box::pin(async move {
            let topic = TopicRef { name: name.clone(), id: None };
            let answer = self.client.query(DescribeTopic { topic, with_offsets: false }).await;
            match answer {
                Ok(description) => Ok(self.insert(&description)),
                Err(problem) => {
                    self.remove(name);
                    Err(problem)
                }
            }
        })
    }

    /// Adds or replaces an entry.
    pub fn insert(&self, description: &TopicDescription) -> Arc<Topic> {
        let topic = Arc::new(Topic::from_description(description));
        self.entries().insert(Entry { updated: self.clock.monotonic(), topic: Arc::clone(&topic) });
        topic
    }

    pub fn remove(&self, name: &TopicName) {
        self.entries().remove(name);
    }

    fn if_recent(&self, entry: Option<Entry>) -> Option<Arc<Topic>> {
        let now = self.clock.monotonic();
        entry.filter(|entry| now.saturating_sub(entry.updated) < self.age_max).map(|entry| entry.topic)
    }

    fn entries(&self) -> MutexGuard<'_, Entries> {
        self.entries.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Entries {
    fn new(topics_max: usize) -> Self {
        Self { by_name: Cache::new(topics_max), names: BTreeMap::new() }
    }

    fn insert(&mut self, entry: Entry) {
        let (id, name) = (entry.topic.id, entry.topic.name.clone());
        self.remove(&name);
        if let Some(former_name) = self.names.insert(id, name.clone()) {
            self.by_name.remove(&former_name);
        }
        for evicted in self.by_name.insert(name, entry, 1) {
            self.names.remove(&evicted.topic.id);
        }
    }

    fn with_id(&mut self, id: TopicId) -> Option<&Entry> {
        self.by_name.get(self.names.get(&id)?)
    }

    fn remove(&mut self, name: &TopicName) {
        if let Some(entry) = self.by_name.remove(name) {
            self.names.remove(&entry.topic.id);
        }
    }
}

impl Topic {
    /// A placeholder for a topic that does not exist, for requests that may be retries with a stored response. No topic
    /// has its id, so nothing can be appended to it.
    pub fn missing(name: TopicName) -> Self {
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
            validation: SchemaValidation::Off,
            subject_prefix: None,
            mirror: None,
            value_rules: None,
            quotas: Quotas::default(),
        }
    }

    /// # Errors
    /// `partition_not_found`.
    pub fn check_partition(&self, partition: PartitionIndex) -> Result<(), Problem> {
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

    /// # Errors
    /// `topic_recreated` if the client expects another id.
    pub fn check_id(&self, expected: Option<TopicId>) -> Result<(), Problem> {
        let Some(expected) = expected.filter(|id| *id != self.id) else { return Ok(()) };
        let detail = format!(
            "topic {} was deleted and created again: expected id {expected}, actual {}",
            self.name, self.id
        );
        Err(Problem::new(ErrorCode::TopicRecreated, detail).with(|facts| {
            facts.topic = Some(self.name.to_string());
            facts.topic_id = Some(self.id);
        }))
    }

    pub fn is_missing(&self) -> bool {
        self.id == TopicId::from_bytes([0; 16])
    }

    pub fn from_description(description: &TopicDescription) -> Self {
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
            validation: config.schema_validation,
            subject_prefix: config.schema_subject_prefix.clone(),
            value_rules: None,
            quotas: config.quotas,
            mirror: description.mirror.clone(),
        }
    }
}

/// Returns one of the topics of a request, which were all looked up before.
pub fn resolved_topic<'a>(topics: &'a TopicsByName, name: &TopicName) -> Result<&'a Arc<Topic>, Problem> {
    topics
        .get(name)
        .ok_or_else(|| Problem::new(ErrorCode::Internal, format!("topic {name} was not resolved")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_follow_evicted_renamed_and_recreated_topics() {
        let mut entries = Entries::new(2);
        let steps = [(1, "a", "a"), (2, "b", "ab"), (3, "c", "bc"), (3, "d", "bd"), (4, "b", "db")];
        for (id, name, names_by_id) in steps {
            let topic = Arc::new(Topic {
                id: TopicId::from_bytes([id; 16]),
                ..Topic::missing(name.parse().unwrap())
            });
            entries.insert(Entry { updated: Duration::ZERO, topic: Arc::clone(&topic) });
            assert_eq!(entries.with_id(topic.id).unwrap().topic, topic);
            assert_eq!(entries.names.values().map(TopicName::as_str).collect::<String>(), names_by_id);
        }
    }
}
