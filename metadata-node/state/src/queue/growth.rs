//! Keeps `order=key` true when a topic gets more partitions.
//!
//! A queue orders the jobs of a key within their partition, and added partitions move most keys. So a queue with `order=key`
//! must not have an unfinished job from before the last growth of its topic. Both ways into that state are refused.
//!
//! Design: `docs/dev/design/queues.md`.

use carnax_core::id::{PartitionIndex, TopicId, TopicPartition};
use carnax_core::name::GroupName;
use carnax_core::offset::Offset;
use carnax_core::problem::{Problem, Reason};
use carnax_rpc::QueueOrder;

use super::timetable::partitions_of;
use super::{Queue, Queues};
use crate::feature_level::FeatureLevel;
use crate::log::topic::{PartitionRef, Topic, Topics};

impl Queues {
    /// Refuses more partitions for a topic in which a queue with `order=key` has unfinished jobs.
    ///
    /// Dead jobs count too: a redrive runs them in their former partition, beside the newer jobs of their key.
    pub(crate) fn check_order_survives_growth(
        &self,
        topics: &Topics,
        id: TopicId,
        topic: &Topic,
        is_exempt: impl Fn(&GroupName) -> bool,
    ) -> Result<(), Problem> {
        let first = TopicPartition { topic: id, partition: PartitionIndex(0) };
        for name in self.with_jobs_of(topics, FeatureLevel::ORDERED_GROWTH, first) {
            let queue = &self.by_name[&name];
            if queue.config.order != QueueOrder::Key || is_exempt(&name) {
                continue;
            }

            let unfinished = |PartitionRef { on, partition, .. }: PartitionRef<'_>| {
                let behind_transaction = partition.end.since(partition.stable_offset());
                let delivered = queue.runs.messages_in(on) + queue.kept.messages_in(on);
                delivered + queue.messages_without_run(&self.holes, on, partition) + behind_transaction
            };
            let in_topic: u64 = topic.partition_refs(id).map(unfinished).sum();
            let jobs = in_topic + self.count_noted_letters(topics, &name);
            if jobs > 0 {
                return Err(Problem::because(Reason::OrderedJobs).with(|facts| {
                    facts.topic = Some(topic.name.to_string());
                    facts.expected = Some(name.to_string());
                    facts.actual = Some(jobs.to_string());
                }));
            }
        }
        Ok(())
    }

    /// Notes the ends of the partitions of a topic that has just got more of them.
    pub(crate) fn note_growth(&mut self, topics: &Topics, id: TopicId) {
        let partitions = topics.get(id).into_iter().flat_map(|topic| topic.partition_refs(id));
        let with_records = partitions.filter(|known| known.partition.log_start < known.partition.end);
        self.grown_at.extend(with_records.map(|known| (known.on, known.partition.end)));
    }

    /// Refuses a command that has given a queue with `order=key` jobs from before a growth since `before`.
    pub(crate) fn check_order_can_start(
        &self,
        before: &Self,
        topics: &Topics,
        name: &GroupName,
    ) -> Result<(), Problem> {
        let Some(queue) = self.by_name.get(name) else { return Ok(()) };
        let former = before.by_name.get(name);

        // A mirror or an undeletion can lead to this state, and the queue must then remain changeable.
        let gets_old_jobs =
            |id| self.spans_growth(queue, id) && former.is_none_or(|former| !before.spans_growth(former, id));
        // The metadata does not know the former offset of a dead letter.
        let orders_letters = queue.config.order == QueueOrder::Key
            && former.is_some_and(|former| former.config.order != QueueOrder::Key)
            && self.count_noted_letters(topics, name) > 0;
        let has_grown = |id| !partitions_of(&self.grown_at, id).is_empty();
        let mut ids = queue.topics.values().flatten();
        let spanning = ids.find(|id| gets_old_jobs(**id) || orders_letters && has_grown(**id));
        let Some(topic) = spanning.and_then(|id| topics.get(*id)) else { return Ok(()) };

        Err(Problem::because(Reason::KeysMoved).with(|facts| facts.topic = Some(topic.name.to_string())))
    }

    pub(super) fn forget_growth(&mut self, id: TopicId) {
        for on in partitions_of(&self.grown_at, id) {
            self.grown_at.remove(&on);
        }
    }

    /// Whether a queue has `order=key`, and an unfinished or kept job from before the last growth of a topic.
    fn spans_growth(&self, queue: &Queue, id: TopicId) -> bool {
        let first = TopicPartition { topic: id, partition: PartitionIndex(0) };
        let mut ends = self.grown_at.range(first..).take_while(|(on, _)| on.topic == id);

        queue.config.order == QueueOrder::Key
            && ends.any(|(on, end)| {
                let kept = queue.kept.starting_from(*on, Offset::ZERO).next().map(|(from, _)| from);
                queue.first_unfinished(*on).into_iter().chain(kept).any(|first| first < *end)
            })
    }
}
