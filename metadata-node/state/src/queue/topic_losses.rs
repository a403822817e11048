//! Counts the jobs and dead letters that queues lose at the purge of a topic.

use carnax_core::id::{TopicId, TopicPartition};
use carnax_core::name::GroupName;
use carnax_core::offset::Offset;
use carnax_rpc::MessageRange;

use super::{Holes, Queue, Queues, Runs};
use crate::log::partition::Partition;
use crate::log::topic::Topics;

impl Queues {
    /// Must precede the removal of the topic from `topics`.
    pub(crate) fn count_purged_topic(&mut self, topics: &Topics, id: TopicId) {
        let Some(topic) = topics.get(id) else { return };

        for name in self.with_letters_in(id).cloned().collect::<Vec<_>>() {
            let letters = self.count_noted_letters(topics, &name);
            self.change_known(&name, |queue| queue.forgotten = queue.forgotten.saturating_add(letters));
        }

        let readers = self.by_topic.get(&topic.name).cloned().unwrap_or_default();
        let readers: Vec<GroupName> = readers.union(self.removals.queues(id)).into_iter().collect();
        let holes = self.holes.clone();
        for name in readers {
            self.change_known(&name, |queue| {
                for known in topic.partition_refs(id) {
                    queue.count_purged_partition(&holes, known.on, known.partition);
                }
            });
        }
    }
}

impl Queue {
    /// The unfinished messages of a partition that have no run: new, scheduled and rescheduled ones.
    pub(super) fn messages_without_run(
        &self,
        holes: &Holes,
        on: TopicPartition,
        partition: &Partition,
    ) -> u64 {
        let Some(next) = self.next(on) else { return 0 };
        let schedules = [&self.schedule, &self.inactive_schedule].into_iter();
        let blocks = schedules.flat_map(|schedule| schedule.within(on, Offset::ZERO..Offset::MAX));

        let scheduled: u64 = blocks.map(|block| block.count()).sum();
        let moved = self.moved.within(on, Offset::ZERO..next).count() as u64;
        self.new_messages(holes, on, partition) + scheduled + moved
    }

    fn count_purged_partition(&mut self, holes: &Holes, on: TopicPartition, partition: &Partition) {
        // The runs that a purge or reset of the queue has left to the sweep have ended already.
        let has_runs = self.sweep.stale.get(&on) != Some(&Offset::MAX);
        let count = |runs: &Runs| -> u64 {
            let parts = runs.parts(MessageRange { on, from: Offset::ZERO, to: Offset::MAX });
            parts.filter(|(_, run)| has_runs && !run.is_cancelled()).map(|(part, _)| part.count()).sum()
        };
        let unfinished = count(&self.runs) + self.messages_without_run(holes, on, partition);
        let kept = count(&self.kept);

        self.totals.expired = self.totals.expired.saturating_add(unfinished);
        self.forgotten = self.forgotten.saturating_add(kept);
    }
}
