//! Pending offsets: group offsets that open transactions will commit.
//!
//! Several transactions can have an offset for the same group and partition. As in Kafka, the offset that was sent last
//! wins, regardless of the order of the commits: a commit, plain or of a transaction, discards those that were sent
//! before it.
//!
//! Room for the group and for each offset is reserved when it is staged, so that the commit of the transaction needs none.

use std::collections::BTreeSet;
use std::sync::Arc;

use carnax_core::error_code::ErrorCode;
use carnax_core::id::{KafkaProducerId, PartitionIndex, TopicId, TopicPartition};
use carnax_core::name::GroupName;
use carnax_core::offset::Offset;
use carnax_core::problem::Problem;
use imbl::OrdMap;

/// An offset that waits for the end of its transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct PendingOffset {
    pub(crate) producer: KafkaProducerId,
    pub(crate) group: GroupName,
    pub(crate) on: TopicPartition,
    pub(crate) offset: Offset,
    pub(crate) metadata: Option<Arc<str>>,
}

impl PendingOffset {
    fn metadata_bytes(&self) -> u64 {
        self.metadata.as_deref().map_or(0, |text| text.len() as u64)
    }
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct Counts {
    offsets: usize,
    metadata_bytes: u64,
}

/// A group, a partition, and the position in the order of staging.
type Place = (GroupName, TopicPartition, u64);

#[derive(Debug, Clone, Default)]
pub(crate) struct PendingOffsets {
    by_place: OrdMap<Place, Arc<PendingOffset>>,
    /// The position of each offset of a producer. The group of a stored key is never `None`, which begins a range.
    by_producer: OrdMap<(KafkaProducerId, TopicPartition, Option<GroupName>), u64>,
    /// For each producer that has offsets.
    counts: OrdMap<KafkaProducerId, Counts>,
    metadata_bytes: u64,
    /// The producers whose counts the current command has changed.
    pub(crate) changed: BTreeSet<KafkaProducerId>,
    /// The last position. Positions depend on when a node has read a snapshot: only their order may influence replies.
    last: u64,
}

impl PendingOffsets {
    pub(crate) fn len(&self) -> usize {
        self.by_place.len()
    }

    pub(crate) fn count(&self, producer: KafkaProducerId) -> usize {
        self.counts.get(&producer).map_or(0, |counts| counts.offsets)
    }

    pub(crate) fn metadata_bytes(&self) -> u64 {
        self.metadata_bytes
    }

    pub(crate) fn metadata_bytes_of(&self, producer: KafkaProducerId) -> u64 {
        self.counts.get(&producer).map_or(0, |counts| counts.metadata_bytes)
    }

    /// All offsets, by group and partition, and then in the order of staging.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &PendingOffset> {
        self.by_place.values().map(|pending| &**pending)
    }

    /// The partitions in which a group has pending offsets, in order, after a partition.
    pub(crate) fn partitions_after<'a>(
        &'a self,
        group: &'a GroupName,
        after: Option<TopicPartition>,
    ) -> impl Iterator<Item = TopicPartition> + 'a {
        let next = move |after: Option<TopicPartition>| {
            let (on, position) = after.map_or((lowest(), 0), |after| (after, u64::MAX));
            let ((of, on, _), _) = self.by_place.get_next(&(group.clone(), on, position))?;
            (of == group).then_some(*on)
        };
        std::iter::successors(next(after), move |on| next(Some(*on)))
    }

    pub(crate) fn has_group(&self, group: &GroupName) -> bool {
        self.partitions_after(group, None).next().is_some()
    }

    pub(crate) fn has(&self, group: &GroupName, on: TopicPartition) -> bool {
        self.places(group, on, u64::MAX).next().is_some()
    }

    pub(super) fn has_own(&self, producer: KafkaProducerId, group: &GroupName, on: TopicPartition) -> bool {
        self.by_producer.contains_key(&(producer, on, Some(group.clone())))
    }

    /// Refuses to delete or reset a group with pending offsets.
    pub(super) fn check_none(&self, group: &GroupName) -> Result<(), Problem> {
        let Some(on) = self.partitions_after(group, None).next() else { return Ok(()) };
        Err(refusal(ErrorCode::GroupNotEmpty, on))
    }

    /// Refuses a conditional change of an offset that a transaction may still move.
    pub(super) fn check_stable(&self, group: &GroupName, on: TopicPartition) -> Result<(), Problem> {
        if self.has(group, on) { Err(refusal(ErrorCode::Unavailable, on)) } else { Ok(()) }
    }

    /// Adds an offset. It replaces that of the same producer, group and partition.
    pub(crate) fn add(&mut self, pending: PendingOffset) {
        let PendingOffset { producer, on, .. } = pending;
        let group = pending.group.clone();
        let key = (producer, on, Some(group.clone()));
        if let Some(&former) = self.by_producer.get(&key) {
            self.remove(&(group.clone(), on, former));
        }
        let counts = self.counts.entry(producer).or_default();
        counts.offsets += 1;
        counts.metadata_bytes += pending.metadata_bytes();
        self.metadata_bytes += pending.metadata_bytes();
        self.changed.insert(producer);
        self.last += 1;
        self.by_producer.insert(key, self.last);
        self.by_place.insert((group, on, self.last), Arc::new(pending));
    }

    /// Removes the offsets of a partition, after a plain offset commit.
    pub(super) fn discard(&mut self, group: &GroupName, on: TopicPartition) {
        self.discard_before(group, on, u64::MAX);
    }

    /// Removes and returns the offsets of a transaction that commits, and discards those that were staged before them.
    pub(super) fn commit(&mut self, producer: KafkaProducerId) -> Vec<Arc<PendingOffset>> {
        let mut committed = Vec::new();
        for place in self.places_from(producer, lowest()).collect::<Vec<_>>() {
            self.discard_before(&place.0, place.1, place.2);
            committed.extend(self.remove(&place));
        }
        committed
    }

    /// Removes the offsets of a transaction that aborts.
    pub(crate) fn abort(&mut self, producer: KafkaProducerId) {
        for place in self.places_from(producer, lowest()).collect::<Vec<_>>() {
            self.remove(&place);
        }
    }

    /// Removes the offsets of a deleted topic. The time depends on the number of transactions with offsets.
    pub(crate) fn topic_deleted(&mut self, topic: TopicId) {
        let of_topic = |producer: &KafkaProducerId| {
            self.places_from(*producer, first_of(topic)).take_while(move |(_, on, _)| on.topic == topic)
        };
        let places: Vec<Place> = self.counts.keys().flat_map(of_topic).collect();
        for place in places {
            self.remove(&place);
        }
    }

    /// Whether all three tables have the same offsets.
    pub(crate) fn is_indexed(&self) -> bool {
        let is_listed = |((group, on, position), pending): (&Place, &Arc<PendingOffset>)| {
            (group, on) == (&pending.group, &pending.on)
                && self.by_producer.get(&(pending.producer, *on, Some(group.clone()))) == Some(position)
        };
        let mut expected = Self::default();
        self.iter().for_each(|pending| expected.add(pending.clone()));
        self.by_place.iter().all(is_listed)
            && self.counts == expected.counts
            && self.by_producer.len() == self.len()
            && self.metadata_bytes == expected.metadata_bytes
    }

    /// The offsets of a partition before a position.
    fn places(&self, group: &GroupName, on: TopicPartition, before: u64) -> impl Iterator<Item = &Place> {
        self.by_place.range((group.clone(), on, 0)..(group.clone(), on, before)).map(|(place, _)| place)
    }

    /// The offsets of a producer from a partition on.
    fn places_from(&self, producer: KafkaProducerId, first: TopicPartition) -> impl Iterator<Item = Place> {
        let own = self.by_producer.range((producer, first, None)..);
        let own = own.take_while(move |((of, ..), _)| *of == producer);
        own.filter_map(|((_, on, group), position)| Some((group.clone()?, *on, *position)))
    }

    fn discard_before(&mut self, group: &GroupName, on: TopicPartition, position: u64) {
        for place in self.places(group, on, position).cloned().collect::<Vec<_>>() {
            self.remove(&place);
        }
    }

    fn remove(&mut self, place: &Place) -> Option<Arc<PendingOffset>> {
        let pending = self.by_place.remove(place)?;
        let producer = pending.producer;
        self.by_producer.remove(&(producer, pending.on, Some(pending.group.clone())));
        let counts = self.counts.get_mut(&producer)?;
        counts.offsets -= 1;
        counts.metadata_bytes -= pending.metadata_bytes();
        if counts.offsets == 0 {
            self.counts.remove(&producer);
        }
        self.metadata_bytes -= pending.metadata_bytes();
        self.changed.insert(producer);
        Some(pending)
    }
}

fn lowest() -> TopicPartition {
    first_of(TopicId::from_bytes([0; 16]))
}

fn first_of(topic: TopicId) -> TopicPartition {
    TopicPartition { topic, partition: PartitionIndex(0) }
}

fn refusal(code: ErrorCode, on: TopicPartition) -> Problem {
    Problem::of(code).with(|facts| {
        facts.topic_id = Some(on.topic);
        facts.partition = Some(on.partition);
        facts.actual = Some("pending_offset".to_owned());
    })
}
