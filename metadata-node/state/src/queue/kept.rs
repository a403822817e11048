//! What keeps messages from vanishing: a queue remembers the dead ones that get no dead letter, and retention waits.
//!
//! Design: `docs/dev/design/failed-jobs.md`.

use std::time::Duration;

use carnax_core::id::TopicPartition;
use carnax_core::name::GroupName;
use carnax_core::offset::Offset;
use carnax_core::problem::Problem;
use carnax_core::time::Timestamp;
use carnax_rpc::MessageRange;

use super::endings::Ending;
use super::run::Run;
use super::{Queue, Queues};
use crate::deliberate_bugs::Threshold;
use crate::feature_level::FeatureLevel;
use crate::log::segment::Moment;
use crate::log::topic::Topics;

/// For how long after its death retention treats a kept message as unfinished.
const HELD_AFTER_DEATH: Duration = Duration::from_secs(24 * 60 * 60);
/// Kept runs of a partition that are searched for a recent death. The next one counts as recent.
const SEARCHED_RUNS_MAX: usize = 1_000;

impl Queues {
    /// As [`change`](Self::change), for a change that can add kept messages, endings or error texts. Beyond the limits, they
    /// replace the oldest ones.
    pub(crate) fn change_bounded<T>(
        &mut self,
        name: &GroupName,
        level: FeatureLevel,
        change: impl FnOnce(&mut Queue) -> T,
    ) -> Result<T, Problem> {
        let queue = self.get(name)?;
        let (kept_max, error_bytes_max) = (self.kept_max(queue), self.error_bytes_max(queue));
        let bitmaps_max = self.bitmaps_max(queue);
        self.change(name, |queue| {
            let result = change(queue);
            queue.forget_beyond(kept_max, level);
            queue.forget_endings_beyond(bitmaps_max);
            queue.errors.shrink_to(error_bytes_max);
            result
        })
    }

    /// The offsets of a partition from which on retention waits for jobs or dead letters, and for how long.
    pub(crate) fn holds(
        &self,
        topics: &Topics,
        at: Moment,
        partition: TopicPartition,
    ) -> Vec<(Offset, Duration)> {
        let retention =
            topics.get(partition.topic).and_then(|topic| topic.typed.retention).unwrap_or_default();
        let mut holds = self.job_holds(topics, at, partition, retention, HELD_AFTER_DEATH);
        holds.extend(self.letter_holds(topics, at.level, partition));
        holds
    }

    /// As [`holds`](Self::holds), for key compaction. Its wait starts at the append or the delivery time, and covers all kept
    /// messages.
    pub(crate) fn compaction_holds(
        &self,
        topics: &Topics,
        at: Moment,
        partition: TopicPartition,
    ) -> Vec<(Offset, Duration)> {
        let mut holds = self.job_holds(topics, at, partition, Duration::ZERO, Duration::MAX);
        holds.extend(self.letter_holds(topics, at.level, partition));
        holds
    }

    /// For each queue of a partition: the first offset that it needs, and how long the removal waits for it.
    fn job_holds(
        &self,
        topics: &Topics,
        at: Moment,
        partition: TopicPartition,
        retention: Duration,
        held_after_death: Duration,
    ) -> Vec<(Offset, Duration)> {
        let names = self.with_jobs_of(topics, at.level, partition);
        // A writer must not be able to suspend the retention of a topic without a queue.
        if names.is_empty() || at.level < FeatureLevel::QUEUES_HOLD_RECORDS {
            return Vec::new();
        }
        let hold = |name| {
            let queue = self.by_name.get(name)?;
            Some((queue.first_needed(at.time, partition, held_after_death)?, queue.retention_wait()))
        };
        let mut holds: Vec<_> = names.iter().filter_map(hold).collect();
        // For scheduled records, retention and its wait count from the delivery time.
        let recent =
            |wait| self.marks.first_after(partition, at.time.saturating_sub(retention).saturating_sub(wait));
        // A record whose time has not come, and that no queue needs, was cancelled or omitted by all of them.
        let needed = holds.iter().map(|(needed, _)| *needed).fold(Offset::MAX, Offset::min);
        let retained =
            self.marks.first_counted_after(partition, at.time.saturating_sub(retention), |block| {
                at.level < FeatureLevel::JOB_ENDINGS
                    || block.latest() <= at.time
                    || block.bounds().end > needed
            });
        let queues = names.iter().filter_map(|name| self.by_name.get(name));
        let moved = queues
            .filter_map(|queue| queue.first_recently_moved(partition, at.time.saturating_sub(retention)));
        let scheduled = holds
            .iter()
            .map(|(needed, wait)| recent(*wait).max(*needed))
            .chain(moved)
            .fold(retained, Offset::min);
        holds.push((scheduled, Duration::MAX));
        holds
    }
}

impl Queue {
    /// Takes a dead run that gets no dead letter.
    pub(super) fn keep(&mut self, at: Moment, range: MessageRange, run: &Run) {
        self.totals.dropped = self.totals.dropped.saturating_add(range.count());
        if at.level >= FeatureLevel::DEAD_MESSAGES {
            self.kept.insert(range.on, range.from, Run { lease: None, due: at.time, ..*run });
        }
    }

    /// Whether all these messages are in one run, which may be kept.
    pub(crate) fn remembers(&self, range: MessageRange) -> bool {
        self.runs.parts(range).chain(self.kept.parts(range)).any(|(part, _)| part == range)
    }

    /// Whether a message is in a run, which may be kept.
    pub(crate) fn has_message(&self, (on, from): (TopicPartition, Offset)) -> bool {
        self.remembers(MessageRange { on, from, to: Offset(from.0.saturating_add(1)) })
    }

    /// From level 16 on, each partition keeps an equal part of the limit, so that one tenant cannot displace the others' messages.
    fn forget_beyond(&mut self, max: u64, level: FeatureLevel) {
        if self.kept.messages() <= max {
            return;
        }
        let has_shares = level >= FeatureLevel::PARTITION_TURNS;
        let share = if has_shares { max / self.kept.partitions().len() as u64 } else { 0 };

        while let Some((oldest, _)) = self.kept.first_dead()
            && self.forget_excess(oldest, max, share)
        {}
        if self.kept.messages() <= max {
            return;
        }

        // The oldest message is within its share. The index by time has no partitions, so these lose their lowest offsets.
        let partitions = self.kept.partitions().filter(|on| self.kept.is_active(on.topic));
        for on in partitions.collect::<Vec<_>>() {
            while let Some(first) = self.kept.first_of(on)
                && self.forget_excess(first, max, share)
            {}
        }
    }

    /// Forgets as much of a kept run as exceeds both the limit and the share of its partition. Returns whether that was any.
    fn forget_excess(&mut self, run: MessageRange, max: u64, share: u64) -> bool {
        let beyond_share = self.kept.messages_in(run.on).saturating_sub(share);
        let count = run.count().min(self.kept.messages().saturating_sub(max)).min(beyond_share);
        if count == 0 {
            return false;
        }

        let part = MessageRange { to: Offset(run.from.0 + count), ..run };
        self.kept.take(part);
        self.errors.clear(part);
        self.endings.set(part, Ending::Discarded);
        self.forgotten = self.forgotten.saturating_add(count);
        true
    }

    /// The first rescheduled message for which the wait has not ended, if the wait for messages due at `expired` begins now.
    fn first_recently_moved(&self, partition: TopicPartition, expired: Timestamp) -> Option<Offset> {
        let since = expired.saturating_sub(self.retention_wait());
        let searched = Threshold::SearchedKeptRuns.of(SEARCHED_RUNS_MAX);
        let mut moved = self.moved.within(partition, Offset::ZERO..Offset::MAX).enumerate();
        moved
            .find(|(index, (_, moved))| *index == searched || moved.time > since)
            .map(|(_, (offset, _))| offset)
    }

    fn first_needed(
        &self,
        now: Timestamp,
        partition: TopicPartition,
        held_after_death: Duration,
    ) -> Option<Offset> {
        let unfinished = self.first_unfinished(partition).or_else(|| self.first_inactive(partition));
        let mut kept = self.kept.starting_from(partition, Offset::ZERO).enumerate();
        let recent = kept.find(|(index, (_, run))| {
            *index == Threshold::SearchedKeptRuns.of(SEARCHED_RUNS_MAX)
                || now.since(run.due) < held_after_death
        });
        unfinished.into_iter().chain(recent.map(|(_, (from, _))| from)).min()
    }
}
