//! Assignors: pure functions from subscriptions and current assignments to the target assignment.
//!
//! Both assignors are deterministic and assign every subscribed partition to exactly one subscriber. [`sticky`]
//! balances the number of partitions per member and moves as few as possible; [`range`] assigns contiguous ranges.
//!
//! Topics with the same subscriptions form one *kind*, since their partitions are interchangeable for balancing. There
//! are few kinds even with many topics, and the work grows with kinds, members and partitions, not with their product.

use std::collections::BTreeMap;

use carnax_core::id::{PartitionIndex, TopicId, TopicPartition};
use carnax_rpc::Assignor;

mod range;
mod sticky;
#[cfg(test)]
mod tests;

/// The input of an assignor.
#[derive(Debug, Clone, Default)]
pub(super) struct Input {
    /// Topics with their partition counts, ascending by id.
    pub(super) topics: Vec<(TopicId, u32)>,
    /// Distinct subscriptions: indexes into `topics`, ascending.
    pub(super) subscriptions: Vec<Vec<usize>>,
    /// Members in order of their ids.
    pub(super) members: Vec<Candidate>,
}

/// A member with its current partitions.
#[derive(Debug, Clone, Default)]
pub(super) struct Candidate {
    /// Index into `subscriptions`.
    pub(super) subscription: usize,
    /// The previous target, in the order of priority: the last partitions are taken away first. May contain partitions
    /// that no longer exist or are no longer subscribed.
    pub(super) current: Vec<TopicPartition>,
}

/// The target of each member, in the order of the members; each ascending.
pub(super) fn assign(assignor: Assignor, input: &Input) -> Vec<Vec<TopicPartition>> {
    let kinds = kinds(input);
    let mut assigned = match assignor {
        Assignor::Sticky => sticky::assign(input, kinds),
        Assignor::Range => range::assign(input, &kinds),
    };
    for partitions in &mut assigned {
        partitions.sort_unstable();
    }
    assigned
}

/// Topics with the same subscriptions, at least one.
struct Kind {
    /// Indexes of the subscriptions.
    subscriptions: Vec<usize>,
    /// Indexes of the topics, ascending.
    topics: Vec<usize>,
    /// Indexes of the subscribed members, ascending.
    members: Vec<usize>,
}

fn kinds(input: &Input) -> Vec<Kind> {
    let mut with_subscription = vec![Vec::new(); input.subscriptions.len()];
    for (member, candidate) in input.members.iter().enumerate() {
        with_subscription[candidate.subscription].push(member);
    }
    let mut named_by = vec![Vec::new(); input.topics.len()];
    for (subscription, topics) in input.subscriptions.iter().enumerate() {
        if !with_subscription[subscription].is_empty() {
            topics.iter().for_each(|topic| named_by[*topic].push(subscription));
        }
    }
    let mut topics_by_names: BTreeMap<Vec<usize>, Vec<usize>> = BTreeMap::new();
    for (topic, subscriptions) in named_by.into_iter().enumerate() {
        if !subscriptions.is_empty() {
            topics_by_names.entry(subscriptions).or_default().push(topic);
        }
    }
    let kind = |(subscriptions, topics): (Vec<usize>, Vec<usize>)| {
        let with = subscriptions.iter().flat_map(|subscription| &with_subscription[*subscription]);
        let mut members: Vec<usize> = with.copied().collect();
        members.sort_unstable();
        Kind { subscriptions, topics, members }
    };
    topics_by_names.into_iter().map(kind).collect()
}

fn partition_of(topic: TopicId, partition: u32) -> TopicPartition {
    TopicPartition { topic, partition: PartitionIndex(partition) }
}
