//! Divides the limit on unfinished messages among the priorities of a queue.
//!
//! Retries, messages that wait for their key, and messages that were given back can fill a queue for hours. Serving urgent
//! messages first would not help then, so from level 15 on, lower priorities leave a reserve.

use std::collections::BTreeMap;

use carnax_core::id::{TopicId, TopicPartition};

use super::Queue;
use crate::feature_level::FeatureLevel;

/// The reserve is this fraction of the capacity. Each topic in `priorities` has an equal part of it.
const RESERVE_FRACTION: u64 = 10;

/// The number of messages by which the runs of a queue may grow.
pub(crate) struct Room {
    /// For the highest priority.
    free: u64,
    /// The messages that the queue has and may add.
    capacity: u64,
    reserve: u64,
    ranks: BTreeMap<TopicId, usize>,
}

impl Room {
    pub(crate) fn new(queue: &Queue, free: u64, level: FeatureLevel) -> Self {
        let capacity = free.saturating_add(queue.runs.active_messages());
        let reserve = capacity.div_ceil(RESERVE_FRACTION).min(capacity.saturating_sub(1));
        let ranks =
            if level >= FeatureLevel::PRIORITY_RESERVE { queue.topic_ranks() } else { BTreeMap::new() };
        Self { free, capacity, reserve, ranks }
    }

    /// The room for the messages of a partition.
    pub(crate) fn of(&self, on: TopicPartition) -> u64 {
        let higher = self.ranks.get(&on.topic).copied().unwrap_or(self.ranks.len());
        let reserved = (self.reserve * higher as u64).div_ceil(self.ranks.len().max(1) as u64);
        self.free.saturating_sub(reserved)
    }

    /// The room for the messages of a topic without a priority.
    pub(crate) fn least(&self) -> u64 {
        if self.ranks.is_empty() { self.free } else { self.free.saturating_sub(self.reserve) }
    }

    pub(crate) fn take(&mut self, messages: u64) {
        self.free -= messages;
    }

    pub(crate) fn free(&self) -> u64 {
        self.free
    }

    pub(crate) fn capacity(&self) -> u64 {
        self.capacity
    }
}
