//! A cache of topic metadata, so that appends can be routed without a query.
//!
//! Entries may be outdated. The state machine rejects appends that were routed with old metadata; the topic is then
//! refreshed.
//!
//! The entries of a client with many topics expire together. Its requests therefore look them up together, and one query
//! refreshes up to a thousand.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use carnax_core::error_code::ErrorCode;
use carnax_core::id::{PartitionIndex, TopicId};
use carnax_core::limits;
use carnax_core::name::SubjectName;
use carnax_core::problem::Problem;
use carnax_core::quota::Quotas;
use carnax_core::topic::{TimestampType, TopicName};
use carnax_platform::cache::Cache;
use carnax_platform::clock::Clock;
use carnax_rpc::mirror::{Phase, TopicMirror};
use carnax_rpc::{
    AppendDurability, DescribeTopic, ListTopics, SchemaValidation, TopicConfig, TopicDescription, TopicRef,
};
use futures::StreamExt;
use futures::future::BoxFuture;

use super::MetadataClient;
use super::schemas::rules::ValueRules;

/// Queries of single topics that one request has in flight.
pub const CONCURRENT_QUERIES: usize = 64;
/// The largest page of topics that a metadata node returns.
const PAGE_TOPICS: u32 = 1_000;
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
    /// Whether each record with a key must be in the partition of that key.
    pub enforces_key_placement: bool,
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

/// A topic, or why it was not found.
pub type FoundTopic = Result<Arc<Topic>, Problem>;

/// A topic to look up.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum WantedTopic {
    Name(TopicName),
    Id(TopicId),
}

impl WantedTopic {
    pub fn by_names<'a>(names: impl IntoIterator<Item = &'a TopicName>) -> Vec<Self> {
        names.into_iter().cloned().map(Self::Name).collect()
    }
}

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
        Self {
            client,
            clock,
            age_max: age_max.min(AGE_MAX),
            entries: Mutex::new(Entries::new(limits::TOPICS_MAX)),
        }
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

    /// As [`get`](Self::get) for each of the topics, in their order. They may repeat.
    pub async fn get_all(&self, wanted: Vec<WantedTopic>) -> Vec<FoundTopic> {
        let mut cached = Vec::with_capacity(wanted.len());
        let mut missing = Vec::new();
        for one in wanted {
            let entry = self.entries().find(&one).cloned();
            let topic = self.if_recent(entry);
            if topic.is_none() {
                missing.push(one);
            }
            cached.push(topic);
        }

        let queried = if missing.is_empty() { Vec::new() } else { self.refresh_all(missing).await };
        let mut queried = queried.into_iter();
        cached.into_iter().filter_map(|topic| topic.map(Ok).or_else(|| queried.next())).collect()
    }

    /// As [`refresh`](Self::refresh) for each of the topics, in their order. They may repeat.
    ///
    /// The first failed query fails all topics: without metadata nodes, each further one would take as long.
    pub fn refresh_all(&self, wanted: Vec<WantedTopic>) -> BoxFuture<'_, Vec<FoundTopic>> {
        Box::pin(async move {
            match self.query_all(BTreeSet::from_iter(wanted.clone())).await {
                Ok(found) => wanted.iter().map(|one| found[one].clone()).collect(),
                Err(problem) => vec![Err(problem); wanted.len()],
            }
        })
    }

    /// Returns a result for each of the topics.
    async fn query_all(
        &self,
        wanted: BTreeSet<WantedTopic>,
    ) -> Result<BTreeMap<WantedTopic, FoundTopic>, Problem> {
        // Only ids can be queried together. An expired entry tells which id a name probably still has.
        let mut ids = Vec::new();
        for one in &wanted {
            match one {
                WantedTopic::Id(id) => ids.push(*id),
                WantedTopic::Name(_) if wanted.len() == 1 => {}
                WantedTopic::Name(_) => ids.extend(self.entries().find(one).map(|entry| entry.topic.id)),
            }
        }

        let mut found = BTreeMap::new();
        for ids in ids.chunks(PAGE_TOPICS as usize) {
            let query =
                ListTopics { prefix: String::new(), after: None, limit: PAGE_TOPICS, ids: ids.to_vec() };
            for description in self.client.query(query).await?.topics {
                let topic = self.insert(&description);
                found.insert(WantedTopic::Id(topic.id), Ok(Arc::clone(&topic)));
                found.insert(WantedTopic::Name(topic.name.clone()), Ok(topic));
            }
        }

        // The other names are new to the cache, or their topics were deleted or created again.
        let others = Vec::from_iter(wanted.into_iter().filter(|one| !found.contains_key(one)));
        let queries = futures::stream::iter(others).map(|one| async move {
            let topic = match &one {
                WantedTopic::Name(name) => self.refresh(name).await,
                WantedTopic::Id(id) => {
                    Err(Problem::new(ErrorCode::TopicNotFound, format!("topic with id {id} not found")))
                }
            };
            (one, topic)
        });
        let mut queries = queries.buffered(CONCURRENT_QUERIES).boxed();
        while let Some((one, topic)) = queries.next().await {
            match topic {
                Err(problem) if problem.code != ErrorCode::TopicNotFound => return Err(problem),
                topic => found.insert(one, topic),
            };
        }
        Ok(found)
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

    fn find(&mut self, wanted: &WantedTopic) -> Option<&Entry> {
        match wanted {
            WantedTopic::Name(name) => self.by_name.get(name),
            WantedTopic::Id(id) => self.by_name.get(self.names.get(id)?),
        }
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
            enforces_key_placement: false,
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

    /// Whether the source of a mirror may have records that this cluster has acknowledged, but not yet copied.
    pub fn may_lack_forwarded_records(&self) -> bool {
        self.mirror
            .as_ref()
            .is_some_and(|mirror| mirror.forwards || matches!(mirror.phase, Phase::Draining { .. }))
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
            enforces_key_placement: config.enforces_key_placement,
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
            assert_eq!(entries.find(&WantedTopic::Id(topic.id)).unwrap().topic, topic);
            assert_eq!(entries.names.values().map(TopicName::as_str).collect::<String>(), names_by_id);
        }
    }
}
