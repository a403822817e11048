//! The partitions, groups and open ranges of all open transactions, by producer id.

use std::collections::BTreeSet;

use carnax_core::id::{KafkaProducerId, PartitionIndex, TopicId, TopicPartition};
use carnax_core::name::GroupName;
use carnax_core::offset::Offset;
use imbl::{OrdMap, Vector};
use serde::{Deserialize, Serialize};

/// What a producer adds to its transaction before it writes to it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Part {
    Partition(TopicPartition),
    Group(GroupName),
}

impl Part {
    pub(crate) fn partition(&self) -> Option<TopicPartition> {
        if let Self::Partition(on) = self { Some(*on) } else { None }
    }
}

#[derive(Debug, Clone, Default)]
pub(crate) struct Parts {
    /// With the starts of their open ranges, in order.
    parts: OrdMap<(KafkaProducerId, Part), Vector<Offset>>,
    /// For each producer that has parts.
    counts: OrdMap<KafkaProducerId, Counts>,
    range_count: usize,
    /// The producers whose counts the current command has changed.
    pub(crate) changed: BTreeSet<KafkaProducerId>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct Counts {
    parts: usize,
    ranges: usize,
}

impl Parts {
    /// The number of parts of all transactions.
    pub(crate) fn len(&self) -> usize {
        self.parts.len()
    }

    pub(crate) fn count(&self, producer: KafkaProducerId) -> usize {
        self.counts.get(&producer).map_or(0, |counts| counts.parts)
    }

    /// The number of open ranges of all transactions.
    pub(crate) fn range_count(&self) -> usize {
        self.range_count
    }

    pub(crate) fn ranges_of(&self, producer: KafkaProducerId) -> usize {
        self.counts.get(&producer).map_or(0, |counts| counts.ranges)
    }

    pub(crate) fn contains(&self, producer: KafkaProducerId, part: &Part) -> bool {
        self.parts.contains_key(&(producer, part.clone()))
    }

    pub(crate) fn all(&self) -> impl Iterator<Item = &(KafkaProducerId, Part)> {
        self.parts.keys()
    }

    pub(crate) fn all_ranges(&self) -> impl Iterator<Item = (KafkaProducerId, TopicPartition, Offset)> {
        self.parts.iter().flat_map(|((producer, part), starts)| {
            starts.iter().filter_map(move |start| Some((*producer, part.partition()?, *start)))
        })
    }

    /// The partitions of a transaction and then its groups, in order.
    pub(crate) fn of(&self, producer: KafkaProducerId) -> impl Iterator<Item = &Part> {
        self.parts_from(producer, TopicId::from_bytes([0; 16]))
    }

    /// The partitions of a transaction in one topic.
    pub(crate) fn in_topic(
        &self,
        producer: KafkaProducerId,
        topic: TopicId,
    ) -> impl Iterator<Item = TopicPartition> {
        self.parts_from(producer, topic)
            .map_while(move |part| part.partition().filter(|on| on.topic == topic))
    }

    /// The first offset of a transaction in a partition.
    pub(crate) fn first_offset(&self, producer: KafkaProducerId, on: TopicPartition) -> Option<Offset> {
        self.parts.get(&(producer, Part::Partition(on)))?.front().copied()
    }

    /// The start of the last open range of a transaction in a partition.
    pub(crate) fn last_range(&self, producer: KafkaProducerId, on: TopicPartition) -> Option<Offset> {
        self.parts.get(&(producer, Part::Partition(on)))?.back().copied()
    }

    pub(crate) fn add(&mut self, producer: KafkaProducerId, part: Part) {
        let key = (producer, part);
        if !self.parts.contains_key(&key) {
            self.parts.insert(key, Vector::new());
            self.counts_mut(producer).parts += 1;
        }
    }

    /// Adds a range after all others of an included partition.
    pub(crate) fn add_range(&mut self, producer: KafkaProducerId, on: TopicPartition, start: Offset) {
        if let Some(starts) = self.parts.get_mut(&(producer, Part::Partition(on))) {
            starts.push_back(start);
            self.range_count += 1;
            self.counts_mut(producer).ranges += 1;
        }
    }

    /// Removes all parts of a transaction. Returns the starts of its open ranges in each partition that has any.
    pub(crate) fn take(&mut self, producer: KafkaProducerId) -> Vec<(TopicPartition, Vector<Offset>)> {
        let parts: Vec<Part> = self.of(producer).cloned().collect();
        self.remove(producer, parts)
    }

    /// Removes the partitions of a deleted topic. The time depends on the number of open transactions.
    pub(crate) fn topic_deleted(&mut self, topic: TopicId) {
        for (producer, _) in self.counts.clone() {
            let parts = self.in_topic(producer, topic).map(Part::Partition).collect();
            self.remove(producer, parts);
        }
    }

    /// Whether the counts match the parts and ranges.
    pub(crate) fn is_counted(&self) -> bool {
        let mut expected = Self::default();
        self.all().for_each(|(producer, _)| expected.counts_mut(*producer).parts += 1);
        self.all_ranges().for_each(|(producer, ..)| expected.counts_mut(producer).ranges += 1);
        expected.counts == self.counts && self.all_ranges().count() == self.range_count
    }

    fn counts_mut(&mut self, producer: KafkaProducerId) -> &mut Counts {
        self.changed.insert(producer);
        self.counts.entry(producer).or_default()
    }

    fn parts_from(&self, producer: KafkaProducerId, topic: TopicId) -> impl Iterator<Item = &Part> {
        let first = Part::Partition(TopicPartition { topic, partition: PartitionIndex(0) });
        self.parts
            .range((producer, first)..)
            .map_while(move |((of, part), _)| (*of == producer).then_some(part))
    }

    /// Removes parts of a transaction with their ranges.
    fn remove(
        &mut self,
        producer: KafkaProducerId,
        parts: Vec<Part>,
    ) -> Vec<(TopicPartition, Vector<Offset>)> {
        let mut left = Counts { parts: self.count(producer) - parts.len(), ranges: self.ranges_of(producer) };
        let mut ranges = Vec::new();
        for part in parts {
            let on = part.partition();
            let starts = self.parts.remove(&(producer, part)).unwrap_or_default();
            left.ranges -= starts.len();
            self.range_count -= starts.len();
            ranges.extend(on.filter(|_| !starts.is_empty()).map(|on| (on, starts)));
        }
        *self.counts_mut(producer) = left;
        if left.parts == 0 {
            self.counts.remove(&producer);
        }
        ranges
    }
}
