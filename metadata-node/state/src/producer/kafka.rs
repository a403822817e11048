//! Idempotent producers of the Kafka protocol: the last batches of each producer in each partition, so that a retry
//! changes nothing and gets its first offset.
//!
//! Kafka numbers the records of a producer per partition and epoch. Clients raise the epoch by themselves, for one
//! partition after the other, so the epoch belongs to the partition:
//!
//! ```text
//!  epoch 3:   ··· accepted ···│ batch │ batch │ batch │ batch │ batch │ next
//!             duplicate        duplicate with its offset               accepted     anything else is a gap
//! ```
//!
//! A gap must never be reported for a stored batch: clients send it again under a new epoch, which stores it twice.
//!
//! A producer expires with all its partitions, one window of log time after its last batch. The next batch of an unknown
//! producer is accepted with any sequence, so an idle client notices nothing. Expired producers are removed before each
//! log entry is applied, so the other functions never see them.
//!
//! The first batch of a known producer in a partition has the sequence 0. Otherwise, a later batch could be stored before
//! it, and the first one would be a gap. Only producers that are older than the last deletion of a topic may begin with
//! any sequence in a newer topic: they may continue the sequence of the deleted one.
//!
//! In a full table, a new producer takes the place of the oldest one without batches, which is unknown from then on.

mod ids;

use std::time::Duration;

use carnax_core::error_code::ErrorCode;
use carnax_core::id::{KafkaProducerId, PartitionIndex, TopicId, TopicPartition};
use carnax_core::limits;
use carnax_core::offset::Offset;
use carnax_core::problem::Problem;
use carnax_core::time::Timestamp;
use carnax_rpc::{
    AppendedSlice, BatchStamp, ClusterSettings, KafkaProducerPartition, UnitOutcome, UnitSlice,
};
use imbl::{OrdMap, OrdSet};

pub(crate) use ids::is_from_earlier_incarnation;

use crate::deliberate_bugs::{self, DeliberateBug};
use crate::feature_level::FeatureLevel;
use crate::producer::remembered::full;

/// Sequence numbers run from 0 to 2³¹ − 1, and then start again.
const SEQUENCES: u32 = 1 << 31;
/// Half of the sequence numbers: those before the next one are the past, the others the future.
const PAST_MAX: u32 = SEQUENCES / 2;

#[derive(Debug, Clone, Copy)]
pub(crate) struct KafkaProducer {
    /// Log time at which it got its id; the earliest time for a producer that was unknown when it sent a batch.
    pub(crate) opened: Timestamp,
    /// Log time of its last accepted batch.
    pub(crate) last_seen: Timestamp,
    /// The time of its entry in `watch`.
    watched: Timestamp,
}

impl KafkaProducer {
    pub(crate) fn new(opened: Timestamp, last_seen: Timestamp) -> Self {
        Self { opened, last_seen, watched: last_seen }
    }
}

/// The batches of a producer in a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Sequences {
    pub(crate) epoch: i16,
    /// Records accepted in this epoch; at most [`PAST_MAX`].
    pub(crate) accepted: u32,
    /// The last batches, the newest at the end. Unused places are at the beginning and have no records.
    pub(crate) batches: [StoredBatch; limits::KAFKA_BATCHES],
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct StoredBatch {
    /// The sequence number of the first record.
    pub(crate) first: u32,
    pub(crate) records: u32,
    pub(crate) base_offset: u64,
}

/// A batch compared with the accepted ones of the same epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Position {
    Next,
    /// One of the last batches, with its offset.
    Stored(Offset),
    /// Accepted before; the offset is unknown.
    Past,
    Gap,
}

type PartitionKey = (KafkaProducerId, TopicPartition);

#[derive(Debug, Clone)]
pub(crate) struct KafkaProducers {
    by_id: OrdMap<KafkaProducerId, KafkaProducer>,
    partitions: OrdMap<PartitionKey, Sequences>,
    /// The producers with batches in each topic.
    by_topic: OrdSet<(TopicId, KafkaProducerId)>,
    /// The producers without batches in any topic.
    unused: OrdSet<KafkaProducerId>,
    /// When to check each producer for expiry: one entry per producer, at or before its `last_seen`. Its content depends
    /// on when a node has read a snapshot, and must not influence replies.
    watch: OrdSet<(Timestamp, KafkaProducerId)>,
    /// The highest id that was ever assigned.
    last_id: KafkaProducerId,
    /// The highest id that was assigned before a topic was last deleted; 0 before level 11.
    last_id_at_deletion: KafkaProducerId,
}

impl Default for KafkaProducers {
    fn default() -> Self {
        Self {
            by_id: OrdMap::new(),
            partitions: OrdMap::new(),
            by_topic: OrdSet::new(),
            unused: OrdSet::new(),
            watch: OrdSet::new(),
            last_id: KafkaProducerId(0),
            last_id_at_deletion: KafkaProducerId(0),
        }
    }
}

impl KafkaProducers {
    pub(crate) fn producers(&self) -> impl Iterator<Item = (KafkaProducerId, KafkaProducer)> {
        self.by_id.iter().map(|(id, producer)| (*id, *producer))
    }

    pub(crate) fn partitions(&self) -> impl Iterator<Item = (&PartitionKey, &Sequences)> {
        self.partitions.iter()
    }

    pub(crate) fn partition_count(&self) -> usize {
        self.partitions.len()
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
        let key = |partition| (producer, TopicPartition { topic, partition: PartitionIndex(partition) });
        let describe = |((_, on), sequences): (&PartitionKey, &Sequences)| KafkaProducerPartition {
            producer,
            partition: on.partition,
            epoch: sequences.epoch,
            last_sequence: (sequences.next().wrapping_sub(1) % SEQUENCES).cast_signed(),
            last_seen: known.last_seen,
            transaction_start: None,
        };
        self.partitions.range(key(0)..=key(u32::MAX)).map(describe).collect()
    }

    /// Refuses a batch of an earlier epoch; returns the offset of a batch that was accepted before.
    pub(crate) fn recall(
        &self,
        stamp: &BatchStamp,
        slice: &UnitSlice,
    ) -> Result<Option<UnitOutcome>, Problem> {
        let Some(known) = self.partitions.get(&key(stamp, slice)) else { return Ok(None) };
        if stamp.epoch < known.epoch {
            let detail =
                format_args!("producer {} has epoch {}, not {}", stamp.producer, known.epoch, stamp.epoch);
            return Err(Problem::new(ErrorCode::Fenced, detail).with(|facts| {
                facts.expected = Some(known.epoch.to_string());
                facts.actual = Some(stamp.epoch.to_string());
            }));
        }
        if stamp.epoch > known.epoch {
            return Ok(None);
        }
        let slices = match known.position(stamp.sequence.unsigned_abs(), slice.records) {
            Position::Next | Position::Gap => return Ok(None),
            Position::Past => Vec::new(),
            Position::Stored(base_offset) => {
                let UnitSlice { topic, partition, records, .. } = *slice;
                vec![AppendedSlice { topic, partition, base_offset, records }]
            }
        };
        let append_time = self.by_id.get(&stamp.producer).map_or(Timestamp::EPOCH, |known| known.last_seen);
        Ok(Some(UnitOutcome::Duplicate { slices, append_time }))
    }

    /// Checks the sequence of a batch that was not accepted before, and that there is room for it. The texts are part of
    /// stored replies: see `apply/unit.rs`.
    pub(crate) fn check_sequence(
        &self,
        stamp: &BatchStamp,
        slice: &UnitSlice,
        topic_created: Timestamp,
        level: FeatureLevel,
        settings: &ClusterSettings,
    ) -> Result<(), Problem> {
        let sequence = stamp.sequence.unsigned_abs();
        let known = self.partitions.get(&key(stamp, slice));
        let expected = match known {
            Some(known) if known.epoch == stamp.epoch => known.next(),
            Some(_) => 0,
            None if self.has_sent_nothing(stamp.producer, topic_created, level) => 0,
            None => sequence,
        };
        if sequence != expected && !deliberate_bugs::makes(DeliberateBug::AcceptBatchGaps) {
            let detail = format_args!("producer {} has a gap in its batches", stamp.producer);
            return Err(Problem::new(ErrorCode::SequenceGap, detail).with(|facts| {
                facts.expected = Some(expected.to_string());
                facts.actual = Some(sequence.to_string());
            }));
        }
        if !self.by_id.contains_key(&stamp.producer) {
            self.check_room_for_producer(settings, level)?;
        }
        let max = settings.kafka_partitions_max;
        if known.is_some() || (self.partitions.len() as u64) < max {
            return Ok(());
        }
        let wait = Some(settings.kafka_producer_window);
        Err(full("too many partitions of Kafka producers are stored", max, wait))
    }

    /// Whether a producer without batches in a partition of a topic has certainly stored none there, nor in a deleted topic
    /// of the same name.
    fn has_sent_nothing(&self, id: KafkaProducerId, topic_created: Timestamp, level: FeatureLevel) -> bool {
        // Before its expiry, a producer that was unknown may have sent batches to any partition.
        let known = self.by_id.get(&id).filter(|producer| producer.opened > Timestamp::MIN);
        let is_newer_than_deletions = level >= FeatureLevel::FIRST_BATCHES && id > self.last_id_at_deletion;
        known.is_some_and(|producer| is_newer_than_deletions || producer.opened > topic_created)
    }

    /// Stores an accepted batch.
    pub(crate) fn record(
        &mut self,
        stamp: &BatchStamp,
        slice: &UnitSlice,
        base_offset: Offset,
        settings: &ClusterSettings,
        now: Timestamp,
    ) {
        let id = stamp.producer;
        match self.by_id.get_mut(&id) {
            Some(producer) => producer.last_seen = now,
            None => {
                self.make_room(settings);
                self.insert(id, KafkaProducer::new(Timestamp::MIN, now));
            }
        }
        self.unused.remove(&id);
        let batch = StoredBatch {
            first: stamp.sequence.unsigned_abs(),
            records: slice.records,
            base_offset: base_offset.0,
        };
        match self.partitions.get_mut(&key(stamp, slice)) {
            Some(known) if known.epoch == stamp.epoch => known.push(batch),
            Some(known) => *known = Sequences::new(stamp.epoch, batch),
            None => {
                self.by_topic.insert((slice.topic, id));
                self.partitions.insert(key(stamp, slice), Sequences::new(stamp.epoch, batch));
            }
        }
    }

    /// Removes the batches of a deleted topic.
    pub(crate) fn topic_deleted(&mut self, topic: TopicId, level: FeatureLevel) {
        self.note_deletion(level);
        let from = self.by_topic.range((topic, KafkaProducerId(i64::MIN))..);
        let producers: Vec<_> = from.take_while(|(of, _)| *of == topic).map(|(_, id)| *id).collect();
        for producer in producers {
            self.by_topic.remove(&(topic, producer));
            let first = TopicPartition { topic, partition: PartitionIndex(0) };
            let from = self.partitions.range((producer, first)..).map(|(key, _)| *key);
            let keys: Vec<_> = from.take_while(|(id, on)| *id == producer && on.topic == topic).collect();
            for key in keys {
                self.partitions.remove(&key);
            }
            if self.keys_of(producer).next().is_none() {
                self.unused.insert(producer);
            }
        }
    }

    /// Notes that a topic is deleted, or may have been deleted before a cluster reached level 11.
    pub(crate) fn note_deletion(&mut self, level: FeatureLevel) {
        if level >= FeatureLevel::FIRST_BATCHES {
            self.last_id_at_deletion = self.last_id;
        }
    }

    /// Removes expired producers.
    pub(crate) fn expire(&mut self, window: Duration, now: Timestamp) {
        while self.due(window, now) {
            let Some((_, id)) = self.watch.remove_min() else { return };
            let Some(producer) = self.by_id.get_mut(&id) else { continue };
            if now.since(producer.last_seen) < window {
                producer.watched = producer.last_seen;
                self.watch.insert((producer.watched, id));
            } else {
                self.remove(id);
            }
        }
    }

    /// Whether [`expire`](Self::expire) has something to check.
    pub(crate) fn due(&self, window: Duration, now: Timestamp) -> bool {
        self.watch.get_min().is_some_and(|(seen, _)| now.since(*seen) >= window)
    }

    /// Removes all producers after a restore. The lost tail would look like gaps.
    pub(crate) fn cluster_restored(&mut self) {
        *self = Self { last_id: self.last_id, ..Self::default() };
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
        let in_order = self.partitions.get_max().is_none_or(|(last, _)| *last < key);
        let is_valid = in_order && self.by_id.contains_key(&key.0) && sequences.is_valid();
        if is_valid {
            self.unused.remove(&key.0);
            self.by_topic.insert((key.1.topic, key.0));
            self.partitions.insert(key, sequences);
        }
        is_valid
    }

    fn insert(&mut self, id: KafkaProducerId, producer: KafkaProducer) {
        self.watch.insert((producer.watched, id));
        self.unused.insert(id);
        self.by_id.insert(id, producer);
    }

    pub(crate) fn remove(&mut self, id: KafkaProducerId) {
        let Some(producer) = self.by_id.remove(&id) else { return };
        self.watch.remove(&(producer.watched, id));
        self.unused.remove(&id);
        for key in self.keys_of(id).collect::<Vec<_>>() {
            self.by_topic.remove(&(key.1.topic, id));
            self.partitions.remove(&key);
        }
    }

    fn keys_of(&self, id: KafkaProducerId) -> impl Iterator<Item = PartitionKey> {
        let first = TopicPartition { topic: TopicId::from_bytes([0; 16]), partition: PartitionIndex(0) };
        self.partitions.range((id, first)..).map(|(key, _)| *key).take_while(move |(of, _)| *of == id)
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
        let can_make_room = level >= FeatureLevel::V0_3 && max > 0 && !self.unused.is_empty();
        if (self.by_id.len() as u64) < max || can_make_room {
            return Ok(());
        }
        Err(full("too many Kafka producers are stored", max, Some(settings.kafka_producer_window)))
    }
}

impl Sequences {
    fn new(epoch: i16, batch: StoredBatch) -> Self {
        let mut sequences =
            Self { epoch, accepted: 0, batches: [StoredBatch::default(); limits::KAFKA_BATCHES] };
        sequences.push(batch);
        sequences
    }

    fn push(&mut self, batch: StoredBatch) {
        self.accepted = self.accepted.saturating_add(batch.records).min(PAST_MAX);
        self.batches.rotate_left(1);
        self.batches[limits::KAFKA_BATCHES - 1] = batch;
    }

    fn newest(&self) -> &StoredBatch {
        &self.batches[limits::KAFKA_BATCHES - 1]
    }

    /// The sequence number of the next record.
    fn next(&self) -> u32 {
        let StoredBatch { first, records, .. } = *self.newest();
        first.wrapping_add(records) % SEQUENCES
    }

    fn position(&self, first: u32, records: u32) -> Position {
        let same = |batch: &&StoredBatch| (batch.first, batch.records) == (first, records);
        if let Some(batch) = self.batches.iter().rfind(same) {
            return Position::Stored(Offset(batch.base_offset));
        }
        let behind = self.next().wrapping_sub(first) % SEQUENCES;
        match behind {
            0 => Position::Next,
            behind if records <= behind && behind <= self.accepted => Position::Past,
            _ => Position::Gap,
        }
    }

    /// Checks that the batches follow each other.
    pub(crate) fn is_valid(&self) -> bool {
        let used = self.batches.iter().skip_while(|batch| batch.records == 0);
        let used: Vec<_> = used.collect();
        let follows = |pair: &[&StoredBatch]| {
            (pair[0].first.wrapping_add(pair[0].records)) % SEQUENCES == pair[1].first
                && pair[0].base_offset < pair[1].base_offset
        };
        let records = used.iter().fold(0_u32, |sum, batch| sum.saturating_add(batch.records));
        self.epoch >= 0
            && !used.is_empty()
            && used.iter().all(|batch| batch.records > 0 && batch.first < SEQUENCES)
            && used.windows(2).all(follows)
            && (records.min(PAST_MAX)..=PAST_MAX).contains(&self.accepted)
    }
}

fn key(stamp: &BatchStamp, slice: &UnitSlice) -> PartitionKey {
    (stamp.producer, TopicPartition { topic: slice.topic, partition: slice.partition })
}
