//! Topics: names, ids, configuration and partitions.
//!
//! Design: `docs/dev/design/topics.md`.

mod deletion;
mod interruption;
mod placement;

use std::sync::Arc;

use carnax_core::error_code::ErrorCode;
use carnax_core::id::{PartitionIndex, TopicId, TopicPartition};
use carnax_core::limits;
use carnax_core::problem::{Problem, Reason};
use carnax_core::time::Timestamp;
use carnax_core::topic::{APPEND_DURABILITY, ConfigEntries, TIMESTAMP_AFTER_MAX, TimestampType, TopicName};
use carnax_rpc::{
    AlterTopic, AppendDurability, CreateTopic, KafkaValue, PartitionOffsets, TopicConfig, TopicDescription,
    TopicRef, nearest_entries,
};
use imbl::{OrdMap, OrdSet, Vector};

pub(crate) use self::deletion::{Deletion, NAMESAKES_MAX};
pub(crate) use self::interruption::Interruption;
use crate::deliberate_bugs::{self, DeliberateBug, Threshold};
use crate::feature_level::FeatureLevel;
use crate::log::partition::Partition;
use crate::log::segment::{Moment, SegmentNumber, Segments};

/// Number of deleted topics whose names are stored, so that an append with their id is told to resolve the name again.
pub(crate) const FORMER_MAX: usize = limits::TOPICS_MAX;

#[derive(Debug, Clone)]
pub(crate) struct Topic {
    pub(crate) name: TopicName,
    pub(crate) created: Timestamp,
    /// The entries that were set, with values normalized by [`Config::read`].
    pub(crate) config: Arc<ConfigEntries>,
    /// The complete configuration, including defaults.
    pub(crate) typed: TopicConfig,
    /// Earlier values of `message.timestamp.type`, in order; each applies to segments below the given number.
    pub(crate) former_types: Vec<(SegmentNumber, TimestampType)>,
    pub(crate) partitions: Vector<Arc<Partition>>,
    /// The number of appended slices that may have had a value outside the partition of its key.
    pub(crate) stray_appends: u64,
    pub(crate) deletion: Option<Deletion>,
    /// After a change of the name: older segments may contain appends that were meant for the former name.
    pub(crate) closed_before: Option<Timestamp>,
    /// The deleted topics with its name when it was undeleted. Kafka producers continue the sequences that they had there.
    pub(crate) namesakes: Vec<TopicId>,
    pub(crate) interruption: Option<Arc<Interruption>>,
}

/// Identity, with which a comparison of two states skips the topics that they share. A change copies a shared topic.
impl PartialEq for Topic {
    fn eq(&self, other: &Self) -> bool {
        std::ptr::eq(self, other)
    }
}

/// A partition with its id and its topic.
#[derive(Debug, Clone, Copy)]
pub(crate) struct PartitionRef<'a> {
    pub(crate) on: TopicPartition,
    pub(crate) topic: &'a Topic,
    pub(crate) partition: &'a Partition,
}

#[derive(Debug, Clone, Default)]
pub(crate) struct Topics {
    /// All topics. Deleted ones stay here and in the counters until they are purged.
    pub(crate) by_id: OrdMap<TopicId, Arc<Topic>>,
    pub(crate) by_name: OrdMap<TopicName, TopicId>,
    /// The topics that have a [`Deletion`], by its time.
    pub(crate) deleted: OrdSet<(Timestamp, TopicId)>,
    /// The names of purged topics.
    pub(crate) former: OrdMap<TopicId, TopicName>,
    /// The ids of purged topics, oldest first.
    pub(crate) former_order: Vector<TopicId>,
    /// The topics in `deleted` and `former`, by name.
    pub(crate) ended: OrdSet<(TopicName, TopicId)>,
    /// Number of partitions of all topics.
    pub(crate) partition_count: u64,
    /// The part of it in deleted topics.
    pub(crate) deleted_partitions: u64,
    /// Number of slices in all partitions, without those in pages.
    pub(crate) slice_count: u64,
    /// The limit of `slice_count` while it is above `slices.max`; 0 otherwise.
    pub(crate) slice_ceiling: u64,
    /// Number of manifest pages in all partitions.
    pub(crate) page_count: u64,
    /// Number of topics with `append.durability=quorum`.
    pub(crate) quorum_count: u64,
}

impl Topics {
    /// Finds a topic, including deleted ones, whose records are still maintained. Clients see only [`live`](Self::live) ones.
    pub(crate) fn get(&self, id: TopicId) -> Option<&Topic> {
        self.by_id.get(&id).map(|topic| &**topic)
    }

    /// The topic with the name of the audit log, which may be an older, ordinary one.
    pub(crate) fn audit_name_holder(&self) -> Option<TopicId> {
        self.by_name.get(&carnax_rpc::AUDIT_TOPIC.parse::<TopicName>().ok()?).copied()
    }

    pub(crate) fn get_mut(&mut self, id: TopicId) -> Option<&mut Topic> {
        self.by_id.get_mut(&id).map(Arc::make_mut)
    }

    /// All partitions of all topics, in order.
    pub(crate) fn partition_refs(&self) -> impl Iterator<Item = PartitionRef<'_>> {
        self.by_id.iter().flat_map(|(id, topic)| topic.partition_refs(*id))
    }

    /// Finds a topic by name, and by id if the reference contains one.
    pub(crate) fn resolve(&self, topic: &TopicRef) -> Result<(TopicId, &Topic), Problem> {
        let found = self.by_name.get(&topic.name).and_then(|id| Some((*id, self.get(*id)?)));
        let Some((id, found)) = found else {
            let problem =
                Problem::new(ErrorCode::TopicNotFound, format_args!("topic {} does not exist", topic.name));
            return Err(problem.with(|facts| facts.topic = Some(topic.name.to_string())));
        };
        if topic.id.is_some_and(|known| known != id) {
            let detail = format_args!("topic {} was deleted and created again", topic.name);
            return Err(Problem::new(ErrorCode::TopicRecreated, detail).with(|facts| {
                facts.topic = Some(topic.name.to_string());
                facts.topic_id = Some(id);
            }));
        }
        Ok((id, found))
    }

    /// Finds the topic of an append unit, which contains only the id. The texts are part of stored replies: see
    /// `apply/unit.rs`.
    ///
    /// If the topic was deleted and created again, the error is `stale_routing`, not `topic_recreated`, so that the
    /// frontend resolves the name again. A client that sent the old id then gets `topic_recreated`, and one that sent
    /// only the name reaches the new topic.
    pub(crate) fn of_unit(&self, id: TopicId) -> Result<&Topic, Problem> {
        if let Some(topic) = self.live(id) {
            return Ok(topic);
        }
        let name = self.former.get(&id).or_else(|| Some(&self.get(id)?.name));
        let Some((name, now)) = name.and_then(|name| Some((name, *self.by_name.get(name)?))) else {
            let detail = format_args!("there is no topic with the id {id}");
            return Err(Problem::new(ErrorCode::TopicNotFound, detail).with(|facts| {
                facts.topic = name.map(TopicName::to_string);
            }));
        };
        let detail = format_args!("topic {name} was deleted and created again: resolve its name again");
        Err(Problem::new(ErrorCode::StaleRouting, detail).with(|facts| {
            facts.topic = Some(name.to_string());
            facts.topic_id = Some(now);
            facts.expected = Some(id.to_string());
            facts.actual = Some(now.to_string());
        }))
    }

    pub(crate) fn create(
        &mut self,
        id: TopicId,
        request: &CreateTopic,
        at: Moment,
        default_durability: Option<&str>,
    ) -> Result<TopicDescription, Problem> {
        let CreateTopic { name, partitions, config: entries, .. } = request;
        let mut config = Config::read(entries, at.level)?;
        check_partition_count(*partitions)?;
        if let Some((known_id, known)) = self.by_name.get(name).and_then(|id| Some((*id, self.get(*id)?))) {
            if !entries.contains_key(TIMESTAMP_AFTER_MAX) {
                // The default depends on the level at which the topic was created.
                config.typed.timestamp_after_max = known.typed.timestamp_after_max;
            }
            if at.level >= FeatureLevel::DEFAULT_DURABILITY && !entries.contains_key(APPEND_DURABILITY) {
                // The default of the cluster may have changed since then.
                config.typed.append_durability = known.typed.append_durability;
            }
            // These have no effect, and HTTP clients do not see them.
            config.typed.replication_factor = known.typed.replication_factor;
            config.typed.is_timestamp_limit_set = known.typed.is_timestamp_limit_set;
            if known.partitions.len() as u64 == u64::from(*partitions) && known.typed == config.typed {
                return Ok(known.describe(known_id));
            }
            let detail =
                format_args!("topic {name} exists with a different partition count or configuration");
            return Err(Problem::new(ErrorCode::TopicExists, detail).with(|facts| {
                facts.topic = Some(name.to_string());
                facts.topic_id = Some(known_id);
                facts.partition_count = Some(known.partition_count());
            }));
        }
        if self.by_id.contains_key(&id) || self.former.contains_key(&id) {
            return Err(Problem::new(ErrorCode::Conflict, format_args!("topic id {id} is already in use")));
        }
        if self.by_id.len() >= limits::TOPICS_MAX {
            let detail = format_args!("too many topics: limit {}{}", limits::TOPICS_MAX, self.purge_hint());
            let problem = Problem::new(ErrorCode::InvalidValue, detail);
            return Err(problem.with(|facts| facts.limit = Some(limits::TOPICS_MAX as u64)));
        }
        self.check_room(u64::from(*partitions))?;
        if at.level >= FeatureLevel::TIMES && !entries.contains_key(TIMESTAMP_AFTER_MAX) {
            set_default_timestamp_limit(&mut config.entries);
            config = Config::read(&config.entries, at.level)?;
        }
        if let Some(default) = default_durability.filter(|_| !entries.contains_key(APPEND_DURABILITY)) {
            config.entries.insert(APPEND_DURABILITY.to_owned(), default.to_owned());
            config = Config::read(&config.entries, at.level)?;
        }
        let topic = Topic {
            name: name.clone(),
            created: at.time,
            typed: config.typed,
            config: Arc::new(config.entries),
            former_types: Vec::new(),
            stray_appends: 0,
            deletion: None,
            closed_before: None,
            namesakes: Vec::new(),
            interruption: None,
            partitions: (0..*partitions).map(|_| Arc::default()).collect(),
        };
        let description = TopicDescription { newly_created: true, ..topic.describe(id) };
        self.insert(id, topic);
        Ok(description)
    }

    pub(crate) fn alter(
        &mut self,
        at: Moment,
        request: &AlterTopic,
        segments: &Segments,
        default_durability: Option<&str>,
    ) -> Result<TopicDescription, Problem> {
        let (id, topic) = self.resolve(&request.topic)?;
        let mut entries = (*topic.config).clone();
        for (name, value) in &request.config {
            match value {
                Some(value) => {
                    entries.insert(name.clone(), value.clone());
                }
                None if name == TIMESTAMP_AFTER_MAX && at.level >= FeatureLevel::KAFKA_CONFIG_VALUES => {
                    set_default_timestamp_limit(&mut entries);
                }
                None if name == APPEND_DURABILITY => {
                    entries.remove(name);
                    entries.extend(default_durability.map(|default| (name.clone(), default.to_owned())));
                }
                None if TopicConfig::level_of(name).is_some() => {
                    entries.remove(name);
                }
                // Reading the unknown name returns the same error as setting it.
                None => drop(Config::read(&[(name.clone(), String::new())].into(), at.level)?),
            }
        }
        let config = Config::read(&entries, at.level)?;
        let partitions_now = topic.partition_count();
        let partitions = request.partitions.unwrap_or(partitions_now);
        check_partition_count(partitions)?;
        if partitions < partitions_now {
            let detail = format_args!(
                "partition count cannot be reduced: current {partitions_now}, requested {partitions}"
            );
            let problem = Problem::new(ErrorCode::InvalidValue, detail);
            return Err(problem.with(|facts| facts.partition_count = Some(partitions_now)));
        }
        let added = partitions - partitions_now;
        self.check_room(u64::from(added))?;
        let keeps_type =
            at.level < FeatureLevel::TIMES || config.typed.timestamp_type == topic.typed.timestamp_type;
        let former_types =
            if keeps_type { topic.former_types.clone() } else { topic.types_until_now(segments)? };
        let quorum_count = self.quorum_count.saturating_sub(topic.quorum_count());
        self.partition_count = self.partition_count.saturating_add(u64::from(added));
        let topic = self.get_mut(id).expect("the topic was resolved above");
        topic.typed = config.typed;
        topic.config = Arc::new(config.entries);
        topic.former_types = former_types;
        if added > 0 {
            topic.note_growth(at);
        }
        topic.add_partitions(added);
        let (count, description) = (topic.quorum_count(), topic.describe(id));
        self.quorum_count = quorum_count.saturating_add(count);
        Ok(description)
    }

    /// Increases the partition count of a topic; returns none if that is impossible.
    pub(crate) fn grow(&mut self, id: TopicId, partitions: u32) -> Option<()> {
        check_partition_count(partitions).ok()?;
        let added = partitions.checked_sub(self.get(id)?.partition_count())?;
        self.check_room(u64::from(added)).ok()?;
        self.partition_count = self.partition_count.saturating_add(u64::from(added));
        self.get_mut(id)?.add_partitions(added);
        Some(())
    }

    pub(crate) fn insert(&mut self, id: TopicId, topic: Topic) {
        self.partition_count = self.partition_count.saturating_add(topic.partitions.len() as u64);
        self.quorum_count = self.quorum_count.saturating_add(topic.quorum_count());
        if let Some(deletion) = topic.deletion {
            self.deleted.insert((deletion.time, id));
            self.ended.insert((topic.name.clone(), id));
            self.deleted_partitions = self.deleted_partitions.saturating_add(topic.partitions.len() as u64);
        } else {
            self.by_name.insert(topic.name.clone(), id);
        }
        self.by_id.insert(id, Arc::new(topic));
    }

    /// Stores the name of a deleted topic.
    pub(crate) fn remember(&mut self, id: TopicId, name: TopicName) {
        self.ended.insert((name.clone(), id));
        self.former.insert(id, name);
        self.former_order.push_back(id);
        if self.former_order.len() > Threshold::FormerTopics.of(FORMER_MAX)
            && let Some(oldest) = self.former_order.pop_front()
            && let Some(name) = self.former.remove(&oldest)
        {
            self.ended.remove(&(name, oldest));
        }
    }

    fn check_room(&self, partitions: u64) -> Result<(), Problem> {
        if self.partition_count.saturating_add(partitions) <= limits::PARTITIONS_MAX as u64 {
            return Ok(());
        }
        let detail = format_args!(
            "too many partitions in the cluster: limit {}{}",
            limits::PARTITIONS_MAX,
            self.purge_hint()
        );
        let problem = Problem::new(ErrorCode::InvalidValue, detail);
        Err(problem.with(|facts| facts.limit = Some(limits::PARTITIONS_MAX as u64)))
    }
}

impl Topic {
    /// Whether new records get their append time as timestamp.
    pub(crate) fn stamps_append_time(&self) -> bool {
        self.typed.timestamp_type == TimestampType::LogAppendTime
    }

    /// The timestamp type that was configured when the records of a segment were appended. Segments that a merge or key
    /// compaction wrote contain the final timestamps.
    pub(crate) fn timestamp_type_in(&self, segment: SegmentNumber) -> TimestampType {
        if deliberate_bugs::makes(DeliberateBug::RewriteTimestamps) {
            return self.typed.timestamp_type;
        }
        let former = self.former_types.iter().find(|(until, _)| segment < *until);
        former.map_or(self.typed.timestamp_type, |(_, former)| *former)
    }

    /// Returns the former types including the current one, without types that no records have any more.
    fn types_until_now(&self, segments: &Segments) -> Result<Vec<(SegmentNumber, TimestampType)>, Problem> {
        let mut types = self.former_types.clone();
        let next = segments.next_number();
        if types.last().is_none_or(|(until, _)| *until < next) {
            types.push((next, self.typed.timestamp_type));
        }
        if types.len() > limits::TIMESTAMP_TYPES_MAX {
            let mut oldest = next;
            for partition in &self.partitions {
                partition.slices.visit(&mut |slice| {
                    if !segments.rewritten().contains_key(&slice.segment) {
                        oldest = oldest.min(slice.segment);
                    }
                });
            }
            types.retain(|(until, _)| *until > oldest);
        }
        if types.len() <= limits::TIMESTAMP_TYPES_MAX {
            return Ok(types);
        }
        let detail = format_args!(
            "too many changes of message.timestamp.type of topic {}: limit {} until earlier records are merged",
            self.name,
            limits::TIMESTAMP_TYPES_MAX
        );
        Err(Problem::new(ErrorCode::TooManyRequests, detail).with_reason(Reason::LimitReached).with(
            |facts| {
                facts.limit = Some(limits::TIMESTAMP_TYPES_MAX as u64);
                facts.retry_after_seconds = Some(60);
            },
        ))
    }

    /// All partitions, in order; `id` is the id of this topic.
    pub(crate) fn partition_refs(&self, id: TopicId) -> impl Iterator<Item = PartitionRef<'_>> {
        (0..).zip(&self.partitions).map(move |(index, partition)| PartitionRef {
            on: TopicPartition { topic: id, partition: PartitionIndex(index) },
            topic: self,
            partition,
        })
    }

    /// 1 if small appends are stored by the metadata nodes, otherwise 0.
    pub(crate) fn quorum_count(&self) -> u64 {
        u64::from(self.typed.append_durability == AppendDurability::Quorum)
    }

    pub(crate) fn partition_count(&self) -> u32 {
        u32::try_from(self.partitions.len()).unwrap_or(u32::MAX)
    }

    /// The text is part of stored replies: see `apply/unit.rs`.
    pub(crate) fn partition(&self, partition: PartitionIndex) -> Result<&Partition, Problem> {
        let found = usize::try_from(partition.0).ok().and_then(|index| self.partitions.get(index));
        found.map(|found| &**found).ok_or_else(|| {
            let count = self.partition_count();
            let detail = format_args!("topic {} has {count} partitions, not one {partition}", self.name);
            Problem::new(ErrorCode::PartitionNotFound, detail).with(|facts| {
                facts.topic = Some(self.name.to_string());
                facts.partition = Some(partition);
                facts.partition_count = Some(count);
            })
        })
    }

    pub(crate) fn partition_mut(&mut self, partition: PartitionIndex) -> Option<&mut Partition> {
        let index = usize::try_from(partition.0).ok()?;
        self.partitions.get_mut(index).map(Arc::make_mut)
    }

    /// Describes the topic, without offsets.
    pub(crate) fn describe(&self, id: TopicId) -> TopicDescription {
        TopicDescription {
            topic_id: id,
            name: self.name.clone(),
            partition_count: self.partition_count(),
            config: (*self.config).clone(),
            created: self.created,
            offsets: Vec::new(),
            newly_created: false,
            ends: Vec::new(),
            mirror: None,
            holes: Vec::new(),
        }
    }

    /// The bounds of all partitions, in order.
    pub(crate) fn offsets(&self) -> Vec<PartitionOffsets> {
        let describe = |partition: &Arc<Partition>| {
            let summary = partition.slices.summary();
            let paged = partition.pages.all().iter().map(|page| u64::from(page.slices));
            PartitionOffsets {
                log_start: partition.log_start,
                high_watermark: partition.stable_offset(),
                bytes: partition.bytes(),
                slices: paged.fold(summary.slices, u64::saturating_add),
                archived_until: None,
            }
        };
        self.partitions.iter().map(describe).collect()
    }
}

/// A topic configuration as typed values and as text.
pub(crate) struct Config {
    pub(crate) typed: TopicConfig,
    /// The entries that were set, with normalized values: `"007"` is stored as `"7"`, which bounds their length.
    pub(crate) entries: ConfigEntries,
}

impl Config {
    /// From level 12 on, each [`KafkaValue`] is valid and stays as it is. The typed configuration has the nearest value.
    pub(crate) fn read(entries: &ConfigEntries, level: FeatureLevel) -> Result<Self, Problem> {
        if level < FeatureLevel::KAFKA_CONFIG_VALUES {
            return Self::read_strictly(entries);
        }
        let mut config = Self::read_strictly(&nearest_entries(entries))?;
        for (name, value) in entries {
            config.entries.extend(KafkaValue::parse(name, value).map(|value| (name.clone(), value.stored)));
        }
        Ok(config)
    }

    fn read_strictly(entries: &ConfigEntries) -> Result<Self, Problem> {
        let typed = TopicConfig::from_entries(entries)
            .map_err(|error| Problem::new(ErrorCode::InvalidValue, error))?;
        let mut all = typed.to_entries();
        all.retain(|name, _| entries.contains_key(name));
        Ok(Self { typed, entries: all })
    }
}

/// This default is stored, because an absent entry means no limit: topics from before level 7 have none.
fn set_default_timestamp_limit(entries: &mut ConfigEntries) {
    entries.insert(TIMESTAMP_AFTER_MAX.to_owned(), limits::TIMESTAMP_AFTER_MAX.as_millis().to_string());
}

fn check_partition_count(partitions: u32) -> Result<(), Problem> {
    if (1..=limits::TOPIC_PARTITIONS_MAX).contains(&partitions) {
        return Ok(());
    }
    let max = limits::TOPIC_PARTITIONS_MAX;
    let detail = format_args!("partition count out of range: {partitions}, allowed 1 to {max}");
    let problem = Problem::new(ErrorCode::InvalidValue, detail);
    Err(problem.with(|facts| facts.limit = Some(u64::from(max))))
}
