//! Idempotent producers of the Kafka protocol: the last batches of each producer in each partition, so that a retry
//! changes nothing and gets its first offset.
//!
//! Kafka numbers the records of a producer per partition and epoch. Clients raise the epoch by themselves, for one
//! partition after the other, so the epoch belongs to the partition. `kafka/linked.rs` has the rule for a new batch.
//!
//! A producer expires with all its partitions, one window of log time after its last batch. It can then begin each
//! partition with any sequence.
//!
//! In a full table, a new producer takes the place of the oldest one without batches, which is unknown from then on.
//!
//! Design: `docs/dev/design/kafka-producers.md`.

mod batch;
pub(crate) mod ids;
mod linked;
mod partitions;
mod sequences;

use std::collections::BTreeSet;
use std::num::NonZeroU32;
use std::time::Duration;

use carnax_core::error_code::ErrorCode;
use carnax_core::id::{KafkaProducerId, TopicId, TopicPartition};
use carnax_core::offset::Offset;
use carnax_core::problem::Problem;
use carnax_core::time::Timestamp;
use carnax_rpc::{
    AppendedSlice, BatchStamp, ClusterSettings, KafkaProducerPartition, SEQUENCES, UnitOutcome, UnitSlice,
};
use imbl::{OrdMap, OrdSet};

pub(crate) use batch::Batch;
pub(crate) use ids::is_foreign;
pub(crate) use linked::{LinkedBatch, Verdict};
use partitions::{PartitionKey, Partitions};
use sequences::{Position, fingerprint};
pub(crate) use sequences::{Sequences, StoredBatch};

use crate::budget::Budget;
use crate::cluster::node::Cluster;
use crate::feature_level::FeatureLevel;
use crate::log::segment::Moment;
use crate::producer::remembered::full;

#[derive(Debug, Clone, Copy)]
pub(crate) struct KafkaProducer {
    /// Log time at which it got its id; the earliest time for a producer that may have sent unknown batches.
    pub(crate) opened: Timestamp,
    /// Log time of its last accepted batch.
    pub(crate) last_seen: Timestamp,
    /// The number of partitions with its batches.
    partitions: u64,
}

impl KafkaProducer {
    pub(crate) fn new(opened: Timestamp, last_seen: Timestamp) -> Self {
        Self { opened, last_seen, partitions: 0 }
    }
}

#[derive(Debug, Clone)]
pub(crate) struct KafkaProducers {
    by_id: OrdMap<KafkaProducerId, KafkaProducer>,
    partitions: Partitions,
    /// The producers with batches in each topic.
    by_topic: OrdSet<(TopicId, KafkaProducerId)>,
    /// The producers without batches in any topic.
    unused: OrdSet<KafkaProducerId>,
    /// The producers whose number of partitions the current command has changed.
    pub(crate) changed: BTreeSet<KafkaProducerId>,
    /// The producers in the order of their `last_seen`.
    watch: OrdSet<(Timestamp, KafkaProducerId)>,
    /// The highest id that was ever assigned.
    last_id: KafkaProducerId,
    /// The highest id that was assigned before a topic was last deleted; 0 before level 11.
    last_id_at_deletion: KafkaProducerId,
    /// The highest id that was assigned before a topic was last undeleted under another name; 0 before level 15.
    pub(crate) last_id_at_rename: KafkaProducerId,
}

impl Default for KafkaProducers {
    fn default() -> Self {
        Self {
            by_id: OrdMap::new(),
            partitions: Partitions::default(),
            by_topic: OrdSet::new(),
            unused: OrdSet::new(),
            changed: BTreeSet::new(),
            watch: OrdSet::new(),
            last_id: KafkaProducerId(0),
            last_id_at_deletion: KafkaProducerId(0),
            last_id_at_rename: KafkaProducerId(0),
        }
    }
}

impl KafkaProducers {
    pub(crate) fn producers(&self) -> impl Iterator<Item = (KafkaProducerId, KafkaProducer)> {
        self.by_id.iter().map(|(id, producer)| (*id, *producer))
    }

    pub(crate) fn partitions(&self) -> impl Iterator<Item = (PartitionKey, &Sequences)> {
        self.partitions.all()
    }

    pub(crate) fn partition_count(&self) -> usize {
        self.partitions.len()
    }

    pub(crate) fn partitions_of(&self, id: KafkaProducerId) -> u64 {
        self.by_id.get(&id).map_or(0, |producer| producer.partitions)
    }

    pub(crate) fn look_up<'a>(&'a self, stamp: &'a BatchStamp, slice: &'a UnitSlice) -> Batch<'a> {
        Batch { stamp, slice, link: None, known: self.partitions.get(key(stamp, slice)) }
    }

    /// A batch with the earlier ones of its producer in the same partition of another topic.
    pub(crate) fn in_topic<'a>(&'a self, batch: Batch<'a>, topic: TopicId) -> Batch<'a> {
        let on = TopicPartition { topic, partition: batch.slice.partition };
        Batch { known: self.partitions.get((batch.stamp.producer, on)), ..batch }
    }

    /// When a producer got its id; none if an expiry or a restore may have removed batches of it.
    pub(crate) fn opened(&self, id: KafkaProducerId) -> Option<Timestamp> {
        self.by_id.get(&id).map(|producer| producer.opened).filter(|opened| *opened > Timestamp::MIN)
    }

    /// Whether a producer may have existed when `last` was the highest id; false for 0.
    pub(crate) fn may_precede(&self, id: KafkaProducerId, last: KafkaProducerId) -> bool {
        last.0 > 0 && (id <= last || self.opened(id).is_none())
    }

    /// Whether a batch follows the last one of its producer in the same partition of another topic.
    pub(crate) fn continues(&self, stamp: &BatchStamp, slice: &UnitSlice, topic: TopicId) -> bool {
        let known =
            self.partitions.get((stamp.producer, TopicPartition { topic, partition: slice.partition }));
        known.is_some_and(|known| known.epoch == stamp.epoch && known.next() == stamp.sequence.unsigned_abs())
    }

    pub(crate) fn by_topic(&self) -> &OrdSet<(TopicId, KafkaProducerId)> {
        &self.by_topic
    }

    pub(crate) fn unused(&self) -> &OrdSet<KafkaProducerId> {
        &self.unused
    }

    pub(crate) fn watch(&self) -> &OrdSet<(Timestamp, KafkaProducerId)> {
        &self.watch
    }

    pub(crate) fn last_id(&self) -> KafkaProducerId {
        self.last_id
    }

    pub(crate) fn last_id_at_deletion(&self) -> KafkaProducerId {
        self.last_id_at_deletion
    }

    /// The last batch of a producer in each partition of a topic.
    pub(crate) fn describe(&self, producer: KafkaProducerId, topic: TopicId) -> Vec<KafkaProducerPartition> {
        let Some(known) = self.by_id.get(&producer) else { return Vec::new() };
        let describe = |((_, on), sequences): (PartitionKey, &Sequences)| KafkaProducerPartition {
            producer,
            partition: on.partition,
            epoch: sequences.epoch,
            last_sequence: (sequences.next().wrapping_sub(1) % SEQUENCES).cast_signed(),
            last_seen: known.last_seen,
            transaction_start: None,
        };
        self.partitions.of(producer, topic).map(describe).collect()
    }

    /// Assigns an id to a new producer, and stores it.
    pub(crate) fn open(
        &mut self,
        cluster: &Cluster,
        settings: &ClusterSettings,
        at: Moment,
    ) -> Result<KafkaProducerId, Problem> {
        self.check_room_for_producer(settings, at.level)?;
        let id = self.assign_id(cluster).ok_or_else(|| {
            Problem::new(ErrorCode::Conflict, "this incarnation of the cluster has no more producer ids")
        })?;
        self.start(id, settings, at);
        Ok(id)
    }

    pub(crate) fn assign_id(&mut self, cluster: &Cluster) -> Option<KafkaProducerId> {
        self.last_id = ids::next(cluster, self.last_id)?;
        Some(self.last_id)
    }

    /// Stores a producer that has sent no batch under its id or epoch. If there is no room, it stays unknown.
    pub(crate) fn start(&mut self, id: KafkaProducerId, settings: &ClusterSettings, at: Moment) {
        // A client may have used the id before it was assigned.
        self.remove(id);
        if self.check_room_for_producer(settings, at.level).is_ok() {
            self.make_room(settings);
            self.insert(id, KafkaProducer::new(at.time, at.time));
        }
    }

    /// The answer to a batch whose sequence numbers were accepted before. The rule up to level 15.
    pub(crate) fn recall(&self, batch: Batch<'_>) -> Option<UnitOutcome> {
        let known = batch.known.filter(|known| known.epoch == batch.stamp.epoch)?;
        match known.position(batch.stamp.sequence.unsigned_abs(), batch.slice.records) {
            Position::Next | Position::Gap => None,
            Position::Past => Some(self.duplicate(batch, None)),
            Position::Stored(base_offset) => Some(self.duplicate(batch, Some(base_offset))),
        }
    }

    pub(crate) fn duplicate(&self, batch: Batch<'_>, base_offset: Option<Offset>) -> UnitOutcome {
        let UnitSlice { topic, partition, records, .. } = *batch.slice;
        let slices = base_offset.map(|base_offset| AppendedSlice { topic, partition, base_offset, records });
        let producer = self.by_id.get(&batch.stamp.producer);
        let append_time = producer.map_or(Timestamp::EPOCH, |known| known.last_seen);
        UnitOutcome::Duplicate { slices: Vec::from_iter(slices), append_time }
    }

    /// The offset of the last batch of a producer in a partition, if it has the same epoch.
    pub(crate) fn last_offset(&self, stamp: &BatchStamp, slice: &UnitSlice) -> Option<Offset> {
        let known = self.partitions.get(key(stamp, slice)).filter(|known| known.epoch == stamp.epoch)?;
        known.batches.last().map(|batch| Offset(batch.base_offset))
    }

    pub(crate) fn check_room(
        &self,
        batch: Batch<'_>,
        level: FeatureLevel,
        settings: &ClusterSettings,
    ) -> Result<(), Problem> {
        if batch.known.is_some() {
            return Ok(());
        }
        if !self.by_id.contains_key(&batch.stamp.producer) {
            self.check_room_for_producer(settings, level)?;
        }
        if (self.partitions.len() as u64) < settings.kafka_partitions_max {
            return Ok(());
        }
        Err(too_many("partitions of Kafka producers", settings, level))
    }

    /// Whether a producer without batches in a partition of a topic has certainly stored none there, nor in a deleted topic
    /// of the same name. Level 15 has its own rule.
    pub(crate) fn has_sent_nothing(
        &self,
        id: KafkaProducerId,
        topic_created: Timestamp,
        level: FeatureLevel,
    ) -> bool {
        let is_newer_than_deletions = level >= FeatureLevel::FIRST_BATCHES && id > self.last_id_at_deletion;
        self.opened(id).is_some_and(|opened| is_newer_than_deletions || opened > topic_created)
    }

    /// Stores an accepted batch.
    pub(crate) fn record(
        &mut self,
        stamp: &BatchStamp,
        slice: &UnitSlice,
        content: Option<NonZeroU32>,
        base_offset: Offset,
        settings: &ClusterSettings,
        at: Moment,
    ) {
        let (id, now) = (stamp.producer, at.time);
        match self.by_id.get_mut(&id) {
            Some(producer) if producer.last_seen == now => {}
            Some(producer) => {
                self.watch.remove(&(producer.last_seen, id));
                self.watch.insert((now, id));
                producer.last_seen = now;
            }
            None => {
                self.make_room(settings);
                self.insert(id, KafkaProducer::new(Timestamp::MIN, now));
            }
        }
        let batch = StoredBatch {
            first: stamp.sequence.unsigned_abs(),
            records: slice.records,
            base_offset: base_offset.0,
            fingerprint: content
                .or_else(|| (at.level >= FeatureLevel::SEQUENCES_FOLLOW_NAMES).then(|| fingerprint(slice))),
        };
        match self.partitions.get_mut(key(stamp, slice)) {
            Some(known) => known.add(stamp.epoch, batch, content.is_some()),
            None => {
                self.changed.insert(id);
                self.add_partition(key(stamp, slice), Sequences::new(stamp.epoch, batch, content.is_some()));
            }
        }
    }

    /// Removes the batches of a deleted topic.
    pub(crate) fn remove_topic(&mut self, topic: TopicId, budget: &mut Budget) {
        while budget.left() > 0
            && let Some(&(next, id)) = self.by_topic.get_next(&(topic, KafkaProducerId(i64::MIN)))
            && next == topic
        {
            budget.spend(self.remove_partitions(id, topic));
        }
    }

    /// Notes that a topic is deleted, or may have been deleted before a cluster reached level 11.
    pub(crate) fn note_deletion(&mut self, level: FeatureLevel) {
        if level >= FeatureLevel::FIRST_BATCHES {
            self.last_id_at_deletion = self.last_id;
        }
    }

    /// Removes expired producers, one topic at a time.
    pub(crate) fn expire(&mut self, window: Duration, now: Timestamp, mut budget: Budget) {
        while self.due(window, now)
            && budget.spend(1)
            && let Some(&(_, id)) = self.watch.get_min()
        {
            let Some(topic) = self.partitions.first_topic(id) else {
                self.remove(id);
                continue;
            };
            budget.spend(self.remove_partitions(id, topic));
            // If it returns before the last step, it continues these partitions with any sequence.
            if let Some(producer) = self.by_id.get_mut(&id) {
                producer.opened = Timestamp::MIN;
            }
        }
    }

    /// Whether a producer has expired.
    pub(crate) fn due(&self, window: Duration, now: Timestamp) -> bool {
        self.watch.get_min().is_some_and(|(seen, _)| now.since(*seen) >= window)
    }

    /// Keeps the batches after a restore. The lost tail may have had further ones, in any partition.
    pub(crate) fn keep_after_restore(&mut self) {
        let reopen = |(id, known): (KafkaProducerId, KafkaProducer)| {
            (id, KafkaProducer { opened: Timestamp::MIN, ..known })
        };
        self.by_id = self.producers().map(reopen).collect();
        // The new prefix may be lower than the former one.
        [self.last_id, self.last_id_at_deletion, self.last_id_at_rename] = [KafkaProducerId(0); 3];
    }

    /// Removes all producers, when ids start again or after a restore below level 15.
    pub(crate) fn cluster_restored(&mut self, level: FeatureLevel) {
        // The new prefix may be lower than the former one.
        let last_id =
            if level >= FeatureLevel::RANDOM_PRODUCER_IDS { KafkaProducerId(0) } else { self.last_id };
        *self = Self { last_id, ..Self::default() };
    }

    pub(crate) fn restore_last_id(&mut self, id: KafkaProducerId) {
        self.last_id = id;
    }

    pub(crate) fn restore_last_id_at_deletion(&mut self, id: KafkaProducerId) {
        self.last_id_at_deletion = id;
    }

    /// Adds the next producer from a snapshot; returns whether it is in order.
    pub(crate) fn restore(&mut self, id: KafkaProducerId, producer: KafkaProducer) -> bool {
        let in_order = self.by_id.get_max().is_none_or(|(last, _)| *last < id);
        if in_order {
            self.insert(id, producer);
        }
        in_order
    }

    /// Adds the next partition from a snapshot; returns whether it is valid and in order.
    pub(crate) fn restore_partition(&mut self, key: PartitionKey, sequences: Sequences) -> bool {
        let in_order = self.partitions.last_key().is_none_or(|last| last < key);
        let is_valid = in_order && self.by_id.contains_key(&key.0) && sequences.is_valid();
        if is_valid {
            self.add_partition(key, sequences);
        }
        is_valid
    }

    fn insert(&mut self, id: KafkaProducerId, producer: KafkaProducer) {
        self.watch.insert((producer.last_seen, id));
        self.unused.insert(id);
        self.by_id.insert(id, producer);
    }

    /// Returns the number of its partitions.
    pub(crate) fn remove(&mut self, id: KafkaProducerId) -> usize {
        let mut partitions = 0;
        while let Some(topic) = self.partitions.first_topic(id) {
            partitions += self.remove_partitions(id, topic);
        }
        if let Some(producer) = self.by_id.remove(&id) {
            self.watch.remove(&(producer.last_seen, id));
            self.unused.remove(&id);
        }
        partitions
    }

    fn add_partition(&mut self, (id, on): PartitionKey, sequences: Sequences) {
        self.unused.remove(&id);
        self.by_topic.insert((on.topic, id));
        self.partitions.add((id, on), sequences);
        if let Some(producer) = self.by_id.get_mut(&id) {
            producer.partitions += 1;
        }
    }

    /// Removes the partitions of a producer in a topic, and returns their number.
    fn remove_partitions(&mut self, id: KafkaProducerId, topic: TopicId) -> usize {
        let removed = self.partitions.remove(id, topic);
        self.by_topic.remove(&(topic, id));
        self.changed.insert(id);
        if let Some(producer) = self.by_id.get_mut(&id) {
            producer.partitions -= removed as u64;
            if producer.partitions == 0 {
                self.unused.insert(id);
            }
        }
        removed
    }

    /// Removes the oldest producer without batches from a full table, after a check that allowed it.
    fn make_room(&mut self, settings: &ClusterSettings) {
        let is_full = self.by_id.len() as u64 >= settings.kafka_partitions_max;
        if let Some(oldest) = self.unused.get_min().copied().filter(|_| is_full) {
            self.remove(oldest);
        }
    }

    fn check_room_for_producer(
        &self,
        settings: &ClusterSettings,
        level: FeatureLevel,
    ) -> Result<(), Problem> {
        let max = settings.kafka_partitions_max;
        let can_make_room = level >= FeatureLevel::PRODUCER_EVICTION && max > 0 && !self.unused.is_empty();
        if (self.by_id.len() as u64) < max || can_make_room {
            return Ok(());
        }
        Err(too_many("Kafka producers", settings, level))
    }
}

fn too_many(things: &str, settings: &ClusterSettings, level: FeatureLevel) -> Problem {
    let max = settings.kafka_partitions_max;
    let detail = if level >= FeatureLevel::PRODUCER_LIMIT_NAMED {
        format!(
            "too many {things}: limit {max} (kafka.producer.partitions.max); raise it, or shorten kafka.producer.window.ms"
        )
    } else {
        format!("too many {things} are stored")
    };
    full(&detail, max, Some(settings.kafka_producer_window))
}

fn key(stamp: &BatchStamp, slice: &UnitSlice) -> PartitionKey {
    (stamp.producer, TopicPartition { topic: slice.topic, partition: slice.partition })
}
