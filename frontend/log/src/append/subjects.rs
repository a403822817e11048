//! What decides whether the order of two appends matters.

use std::collections::BTreeSet;

use carnax_core::id::{KafkaProducerId, PartitionIndex, TopicId};
use carnax_core::name::{GroupName, ProducerId};

use super::submission::{Content, Submission};

/// The partitions, producers and groups of some appends. Appends that share none can be committed in any order.
#[derive(Debug, Default)]
pub(crate) struct Subjects {
    /// The partitions with records or conditions. `None` stands for any partition of the topic.
    partitions: BTreeSet<(TopicId, Option<PartitionIndex>)>,
    producers: BTreeSet<ProducerId>,
    kafka_producers: BTreeSet<KafkaProducerId>,
    groups: BTreeSet<GroupName>,
}

impl Subjects {
    pub(crate) fn of(submissions: &[Submission]) -> Self {
        let mut subjects = Self::default();
        submissions.iter().for_each(|submission| subjects.add(&submission.content));
        subjects
    }

    pub(crate) fn add(&mut self, content: &Content) {
        match content {
            Content::Shared(shared) => {
                let unrouted = shared.has_unrouted().then_some(None);
                let partitions = shared.partitions.iter().copied().map(Some).chain(unrouted);
                self.partitions.extend(partitions.map(|partition| (shared.topic.id, partition)));
            }
            Content::Unit(unit) => {
                let commit = &unit.commit;
                let conditions = commit.conditions.iter().map(|condition| condition.on);
                let partitions = unit.parts.iter().map(|part| part.on).chain(conditions);
                self.partitions.extend(partitions.map(|on| (on.topic, Some(on.partition))));
                self.producers.extend(commit.producer.as_ref().map(|stamp| stamp.producer.clone()));
                self.kafka_producers.extend(commit.batch.map(|stamp| stamp.producer));
                self.groups.extend(commit.group.as_ref().map(|offsets| offsets.group.clone()));
            }
        }
    }

    pub(crate) fn merge(&mut self, other: &Self) {
        self.partitions.extend(&other.partitions);
        self.producers.extend(other.producers.iter().cloned());
        self.kafka_producers.extend(&other.kafka_producers);
        self.groups.extend(other.groups.iter().cloned());
    }

    /// The time depends on the size of `self`.
    pub(crate) fn overlaps(&self, other: &Self) -> bool {
        let is_shared = |&(topic, partition): &(TopicId, Option<PartitionIndex>)| {
            // `None` is the first entry of a topic.
            let first = other.partitions.range((topic, None)..).next().filter(|(found, _)| *found == topic);
            first.is_some_and(|(_, first)| {
                first.is_none() || partition.is_none() || other.partitions.contains(&(topic, partition))
            })
        };
        self.partitions.iter().any(is_shared)
            || !self.producers.is_disjoint(&other.producers)
            || !self.kafka_producers.is_disjoint(&other.kafka_producers)
            || !self.groups.is_disjoint(&other.groups)
    }
}
