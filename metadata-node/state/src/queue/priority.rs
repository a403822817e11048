//! The order in which a receive visits partitions: by priority, and in each priority the due runs before new messages.

use std::collections::BTreeMap;

use carnax_core::id::{TopicId, TopicPartition};
use carnax_core::time::Timestamp;
use carnax_rpc::{LeaseId, ReceiveMessages};

use super::{Queue, Scope};
use crate::log::topic::Topics;

/// Where a receive finds messages.
#[derive(Debug, Clone, Copy)]
pub(super) enum Source {
    Due(TopicPartition),
    New(TopicPartition),
}

impl Source {
    pub(super) fn partition(self) -> TopicPartition {
        let (Self::Due(partition) | Self::New(partition)) = self;
        partition
    }
}

impl Queue {
    /// The sources of a receive, in order.
    pub(super) fn sources(
        &self,
        topics: &Topics,
        now: Timestamp,
        request: &ReceiveMessages,
        scope: &Scope,
    ) -> Vec<Source> {
        let (count, rank) = (request.max_messages as usize, self.ranks());
        let searched = if self.config.priorities.is_empty() { count } else { usize::MAX };
        let due = self.due_partitions(scope, searched).into_iter().take_while(|(due, _)| *due <= now);
        let mut sources: Vec<Source> = due.map(|(_, partition)| Source::Due(partition)).collect();
        sources.sort_by_key(|source| rank(source.partition()));
        sources.truncate(count);
        sources
            .extend(self.new_by_priority(topics, scope, request.lease, count).into_iter().map(Source::New));
        sources.sort_by_key(|source| rank(source.partition()));
        sources
    }

    /// Up to `count` partitions with new messages. Priorities cannot share one turn, so the random lease id chooses it.
    pub(crate) fn new_by_priority(
        &self,
        topics: &Topics,
        scope: &Scope,
        lease: LeaseId,
        count: usize,
    ) -> Vec<TopicPartition> {
        if self.config.priorities.is_empty() {
            return self.partitions_with_new(topics, scope, count);
        }
        let rank = self.ranks();
        let mut partitions = self.partitions_with_new(topics, scope, usize::MAX);
        partitions.sort_by_key(|partition| (rank(*partition), *partition));
        for equal in partitions.chunk_by_mut(|a, b| rank(*a) == rank(*b)) {
            equal.rotate_left(usize::try_from(lease.0 % equal.len() as u64).unwrap_or(0));
        }
        partitions.truncate(count);
        partitions
    }

    /// The highest priority has the rank 0.
    pub(super) fn ranks(&self) -> impl Fn(TopicPartition) -> usize + use<> {
        let ids = self.config.priorities.iter().filter_map(|name| *self.topics.get(name)?);
        let ranks: BTreeMap<TopicId, usize> = ids.zip(0..).collect();
        move |partition| ranks.get(&partition.topic).copied().unwrap_or(usize::MAX)
    }
}
