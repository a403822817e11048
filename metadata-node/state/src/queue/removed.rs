//! The progress of a queue in the topics that were removed from its definition, from level 14 on. Their rows become
//! [inactive](super::inactive), and the queue continues there if the topic returns in time.
//!
//! Unlike a deleted topic, a removed one is still trimmed. Its rows can therefore lie below the log start until it returns.

use std::sync::Arc;

use carnax_core::id::{MessageId, TopicId, TopicPartition};
use carnax_core::limits;
use carnax_core::name::GroupName;
use carnax_core::offset::Offset;
use carnax_core::time::Timestamp;
use carnax_core::topic::TopicName;
use carnax_rpc::REMOVED_TOPIC_PERIOD;
use imbl::{OrdMap, OrdSet};

use super::bookmark::Bookmark;
use super::{Ending, Queue, Queues, partition_of};
use crate::feature_level::FeatureLevel;
use crate::log::topic::Topics;

/// The removed topics of a queue, with the times of their removal.
pub(super) type Removed = OrdMap<TopicId, Timestamp>;

/// The removed topics of all queues.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Removals {
    by_topic: OrdMap<TopicId, OrdSet<GroupName>>,
    by_time: OrdSet<(Timestamp, TopicId, GroupName)>,
}

impl Removals {
    pub(super) fn replace(&mut self, name: &GroupName, before: &Removed, after: &Removed) {
        if before.ptr_eq(after) {
            return;
        }
        for (topic, time) in before {
            self.by_time.remove(&(*time, *topic, name.clone()));
            let queues = self.queues(*topic).without(name);
            if queues.is_empty() {
                self.by_topic.remove(topic);
            } else {
                self.by_topic.insert(*topic, queues);
            }
        }
        for (topic, time) in after {
            self.by_time.insert((*time, *topic, name.clone()));
            self.by_topic.entry(*topic).or_default().insert(name.clone());
        }
    }

    pub(super) fn queues(&self, topic: TopicId) -> OrdSet<GroupName> {
        self.by_topic.get(&topic).cloned().unwrap_or_default()
    }
}

impl Queues {
    /// Whether a topic has queues, and a message was cancelled in time in each, including those that the topic was removed from.
    pub(crate) fn is_cancelled_everywhere(
        &self,
        topics: &Topics,
        MessageId { on, offset, .. }: MessageId,
    ) -> bool {
        let (names, removed) =
            (self.of_partition(topics, on).unwrap_or_default(), self.removals.queues(on.topic));
        let is_cancelled = |name| self.by_name[name].endings.get(on, offset) == Some(Ending::Cancelled);
        names.len() + removed.len() > 0
            && names.iter().chain(&removed).all(|name: &GroupName| is_cancelled(name))
    }

    /// The queues whose workers get the records of a partition, or will if its topic returns.
    pub(crate) fn with_jobs_of(
        &self,
        topics: &Topics,
        level: FeatureLevel,
        on: TopicPartition,
    ) -> Vec<GroupName> {
        let names = self.of_partition(topics, on).unwrap_or_default();
        let names = names.into_iter().chain(self.removals.queues(on.topic));
        // Earlier versions do not recognize a shortened name.
        let is_known = |name: &GroupName, source: GroupName| {
            level >= FeatureLevel::JOB_IDENTITY || name.as_str().starts_with(source.as_str())
        };
        names.filter(|name| !self.redriven_queue(name).is_some_and(|source| is_known(name, source))).collect()
    }

    /// The first removed topic whose period is over, with its queue.
    pub(crate) fn expired_removal(&self, now: Timestamp) -> Option<(TopicId, GroupName)> {
        let (time, topic, name) = self.removals.by_time.get_min()?;
        (now.since(*time) >= REMOVED_TOPIC_PERIOD).then(|| (*topic, name.clone()))
    }

    /// Forgets the progress in one such topic.
    pub(crate) fn expire_removal(&mut self, now: Timestamp) {
        if let Some((topic, name)) = self.expired_removal(now) {
            self.change_known(&name, |queue| queue.drop_bookmark(topic));
        }
    }
}

impl Queue {
    /// Whether a topic exists, and is in the queue or was removed from it.
    pub(crate) fn has_messages_of(&self, topics: &Topics, id: TopicId) -> bool {
        self.partitions_of(id).next().is_some()
            || (self.removed.contains_key(&id) && topics.live(id).is_some())
    }

    /// The lowest offset at which a partition can have rows.
    pub(crate) fn rows_from(&self, topics: &Topics, on: TopicPartition) -> Option<Offset> {
        let log_start = partition_of(topics, on)?.log_start;
        Some(if self.removed.contains_key(&on.topic) { Offset::ZERO } else { log_start })
    }

    /// Removes a topic of the queue, but keeps the progress in it, and in deleted topics of its name.
    pub(super) fn retire_topic(&mut self, now: Timestamp, name: &TopicName) {
        if let Some(id) = self.topics.get(name).copied().flatten() {
            self.deactivate(id, name);
        }
        self.topics.remove(name);
        self.implicit.remove(name);
        for id in self.bookmarked_topics(name) {
            if !self.bookmarks[&id].rows_stay {
                self.drop_bookmark(id);
            } else if !self.removed.contains_key(&id)
                && let Some(bookmark) = self.take_bookmark(id)
            {
                self.add_bookmark(
                    id,
                    Arc::new(Bookmark { removed: Some(now), ..Arc::unwrap_or_clone(bookmark) }),
                );
            }
        }
    }

    /// Forgets the oldest removed topics beyond the number that a queue can have.
    pub(super) fn limit_removed(&mut self) {
        let mut oldest: Vec<_> = self.removed.iter().map(|(id, time)| (*time, *id)).collect();
        oldest.sort_unstable();
        oldest.truncate(oldest.len().saturating_sub(limits::QUEUE_TOPICS_MAX));
        for (_, id) in oldest {
            self.drop_bookmark(id);
        }
    }

    pub(super) fn forget_removed(&mut self) {
        for id in self.removed.clone().keys() {
            self.drop_bookmark(*id);
        }
    }

    /// Its partitions, including those of removed topics.
    pub(super) fn partitions_with_removed(&self) -> usize {
        self.positions.len()
            + self.removed.keys().map(|id| self.bookmarks[id].partitions.len()).sum::<usize>()
    }
}
