//! Settlements, and the death of messages.
//!
//! Design: `docs/dev/design/failed-jobs.md`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use carnax_core::error_code::ErrorCode;
use carnax_core::holes::count_records;
use carnax_core::id::TopicPartition;
use carnax_core::limits;
use carnax_core::offset::Offset;
use carnax_core::problem::Problem;
use carnax_core::time::Timestamp;
use carnax_rpc::{
    DeadReason, HeldLeases, LeaseRef, MessageRange, MessagesSettled, PartitionNotice, SettleAction,
    Settlement, UnitSettlement, UnitSlice, Unsettled, UnsettledReason,
};

use super::check::{at_most, check_range};
use super::endings::Ending;
use super::holes::Holes;
use super::letter_losses::LETTER_PARTITIONS_MAX;
use super::position::{notice, partition_of};
use super::run::Run;
use super::{Queue, Queues};
use crate::deliberate_bugs::Threshold;
use crate::feature_level::FeatureLevel;
use crate::log::segment::Moment;
use crate::log::topic::Topics;

/// Runs of a queue whose last leases one command ends.
const EXPIRED_RUNS_MAX: usize = 1_000;
/// Runs that one command skips, and runs that it releases for a holder. Further ones are leased again when they are due.
const UNNAMED_RUNS_MAX: usize = 2_000;
/// Ranges of dead messages that a queue remembers.
pub(crate) const DEATHS_MAX: usize = 256;

/// The partitions that a command changes, with the times at which they were ready before it.
#[derive(Debug, Default)]
pub(crate) struct Touched {
    ready: BTreeMap<TopicPartition, Option<Timestamp>>,
    /// The messages that workers have finished.
    pub(crate) acknowledged: Vec<MessageRange>,
    /// The runs that have ended because they have no records. Empty below level 17.
    pub(crate) skipped: Vec<MessageRange>,
}

impl Touched {
    /// Call this before the change.
    pub(super) fn add(&mut self, queue: &Queue, topics: &Topics, on: TopicPartition) {
        self.ready.entry(on).or_insert_with(|| queue.ready_at(topics, on));
    }

    pub(super) fn refresh(&self, queue: &mut Queue, topics: &Topics, at: Moment) {
        for on in self.ready.keys() {
            queue.refresh(topics, at.time, *on);
        }
    }

    /// The partitions that are ready earlier than before. Long polls know the former times, so only these concern them.
    ///
    /// These times ignore the limit on unfinished messages. If the queue was at that limit, each change can end a wait.
    pub(crate) fn woken(&self, queue: &Queue, topics: &Topics, was_full: bool) -> Vec<PartitionNotice> {
        let is_earlier = |on: TopicPartition, before: Option<Timestamp>| {
            was_full
                || queue.is_sweeping()
                || queue.ready_at(topics, on).is_some_and(|after| before.is_none_or(|before| after < before))
        };
        let earlier = self.ready.iter().filter(|(on, before)| is_earlier(**on, **before));
        earlier.filter_map(|(on, _)| notice(topics, *on)).collect()
    }
}

impl Queue {
    /// Applies checked settlements, then releases the leases of a holder.
    pub(crate) fn settle(
        &mut self,
        topics: &Topics,
        holes: &Holes,
        at: Moment,
        settlements: &[Settlement],
        release: Option<&HeldLeases>,
    ) -> (MessagesSettled, Touched) {
        let mut touched = Touched::default();
        let mut unsettled = Vec::new();
        let runs_max = if at.level >= FeatureLevel::BOUNDED_ENTRIES {
            Threshold::UnnamedRuns.of(UNNAMED_RUNS_MAX)
        } else {
            usize::MAX
        };
        let mut skipped = 0;
        for (index, settlement) in settlements.iter().enumerate() {
            touched.add(self, topics, settlement.range.on);
            if settlement.action == SettleAction::Skip {
                skipped += self.skip(topics, holes, at, settlement, runs_max - skipped, &mut touched);
                continue;
            }
            self.settle_range(at, settlement, &mut touched, &mut |from, to, reason| {
                if from < to {
                    unsettled.push(Unsettled { settlement: index, from, to, reason });
                }
            });
        }
        if let Some(HeldLeases { holder, partitions }) = release {
            let only: Option<BTreeSet<&TopicPartition>> =
                partitions.as_ref().map(|named| named.iter().collect());
            for range in self.runs.of_holder(holder, runs_max) {
                if only.as_ref().is_none_or(|only| only.contains(&range.on)) {
                    touched.add(self, topics, range.on);
                    self.act(at, range, SettleAction::Retry { default_delay_ms: 0 });
                }
            }
        }
        touched.refresh(self, topics, at);
        (MessagesSettled { unsettled }, touched)
    }

    /// Changes the messages whose last allowed lease has ended into dead ones.
    pub(crate) fn expire_leases(
        &mut self,
        topics: &Topics,
        at: Moment,
        was_full: bool,
    ) -> Vec<PartitionNotice> {
        if self.is_sweeping() {
            return Vec::new();
        }
        let mut touched = Touched::default();
        for _ in 0..Threshold::ExpiredRuns.of(EXPIRED_RUNS_MAX) {
            let Some((range, _)) = self.runs.first_exhausted().filter(|(_, run)| run.due <= at.time) else {
                break;
            };
            touched.add(self, topics, range.on);
            let run = self.runs.take(range);
            if run.is_cancelled() {
                continue;
            }
            // It has no lease if `deliveries.max` was lowered after its release.
            let reason = if run.lease.is_some() { DeadReason::LeaseExpired } else { DeadReason::Released };
            if let Some(dead) = self.kill(at, range, &run, reason) {
                self.runs.insert(range.on, range.from, dead);
            }
        }
        touched.refresh(self, topics, at);
        touched.woken(self, topics, was_full)
    }

    /// Reports the parts that it does not change, in order; some are empty.
    fn settle_range(
        &mut self,
        at: Moment,
        Settlement { range, lease, action, error }: &Settlement,
        touched: &mut Touched,
        unsettled: &mut dyn FnMut(Offset, Offset, UnsettledReason),
    ) {
        let continues = matches!(action, SettleAction::Acknowledge | SettleAction::Renew { .. });
        let accepts =
            self.runs.is_active(range.on.topic) || (continues && self.removed.contains_key(&range.on.topic));
        if !accepts {
            self.end_lost_lease(at, *range, lease);
            return unsettled(range.from, range.to, UnsettledReason::LeaseLost);
        }
        let parts = self.runs.parts(*range);
        let parts = parts.map(|(part, run)| {
            (part, run.is_held_by(lease), run.dead.is_some(), run.is_cancelled(), run.due <= at.time)
        });
        let mut done = range.from;
        for (part, is_held, is_dead, is_cancelled, has_ended) in parts.collect::<Vec<_>>() {
            self.report_finished(MessageRange { from: done, to: part.from, ..*range }, *action, unsettled);
            done = part.to;
            let needs_slots = has_ended && !is_dead && matches!(action, SettleAction::Renew { .. });
            if needs_slots && !self.has_slots(part.on, part.count(), at.time) {
                unsettled(part.from, part.to, UnsettledReason::LeaseLost);
            } else if is_held && is_cancelled {
                self.act(at, part, *action);
                unsettled(part.from, part.to, UnsettledReason::LeaseLost);
            } else if is_held {
                if let Some(text) = error {
                    self.errors.set(part, at.time, text);
                }
                if *action == SettleAction::Acknowledge && !is_dead {
                    touched.acknowledged.push(part);
                }
                self.act(at, part, *action);
            } else if is_dead && *action == SettleAction::Reject {
                unsettled(part.from, part.to, UnsettledReason::Finished);
            } else {
                unsettled(part.from, part.to, UnsettledReason::LeaseLost);
            }
        }
        let next = self.next(range.on).unwrap_or(Offset::ZERO);
        self.report_finished(
            MessageRange { from: done, to: next.min(range.to), ..*range },
            *action,
            unsettled,
        );
        unsettled(done.max(next), range.to, UnsettledReason::LeaseLost);
    }

    /// Ends a lease that its holder is told to have lost, if the queue limits its concurrency. No list shows its slots.
    fn end_lost_lease(&mut self, at: Moment, range: MessageRange, lease: &LeaseRef) {
        if !self.config.limits_concurrency() {
            return;
        }
        let held = self.runs.parts(range).filter(|(_, run)| run.is_held_by(lease) && run.is_leased(at.time));
        for part in Vec::from_iter(held.map(|(part, _)| part)) {
            let run = self.runs.take(part);
            self.runs.insert(part.on, part.from, Run { due: at.time, ..run });
        }
    }

    /// Reports messages without a run. Each settlement is too late for those that were cancelled or rescheduled.
    fn report_finished(
        &self,
        mut range: MessageRange,
        action: SettleAction,
        unsettled: &mut dyn FnMut(Offset, Offset, UnsettledReason),
    ) {
        for offset in (range.from.0..range.to.0).map(Offset) {
            if matches!(self.endings.get(range.on, offset), Some(Ending::Cancelled | Ending::Interrupted))
                || self.moved.get(range.on, offset).is_some()
            {
                self.report_dead(MessageRange { to: offset, ..range }, action, unsettled);
                range.from = Offset(offset.0 + 1);
                unsettled(offset, range.from, UnsettledReason::LeaseLost);
            }
        }
        self.report_dead(range, action, unsettled);
    }

    /// Reports finished messages. An acknowledgement is too late for those that have died.
    fn report_dead(
        &self,
        MessageRange { on, mut from, to }: MessageRange,
        action: SettleAction,
        unsettled: &mut dyn FnMut(Offset, Offset, UnsettledReason),
    ) {
        if action == SettleAction::Acknowledge && from < to {
            let died: BTreeSet<_> =
                self.deaths.iter().filter(|dead| dead.from < to && from < dead.to && dead.on == on).collect();
            for dead in died {
                unsettled(from, dead.from, UnsettledReason::Finished);
                unsettled(from.max(dead.from), dead.to.min(to), UnsettledReason::LeaseLost);
                from = dead.to;
            }
        }
        unsettled(from, to, UnsettledReason::Finished);
    }

    /// Applies an action to a part of a run.
    fn act(&mut self, at: Moment, part: MessageRange, action: SettleAction) {
        let run = self.runs.take(part);
        let after = |millis: u32| at.time.saturating_add(Duration::from_millis(millis.into()));
        let mut finish = |total: &mut u64| {
            self.errors.clear(part);
            *total = total.saturating_add(part.count());
            None
        };
        let is_dead = run.dead.is_some();
        let changed = match action {
            SettleAction::Renew { .. } if run.is_cancelled() => Some(run),
            _ if run.is_cancelled() => None,
            SettleAction::Acknowledge if is_dead => {
                self.endings.set(part, Ending::DeadLettered);
                finish(&mut self.totals.dead_lettered)
            }
            SettleAction::Acknowledge => finish(&mut self.totals.acknowledged),
            SettleAction::Reject if is_dead => {
                self.keep(at, part, &run);
                None
            }
            SettleAction::Reject => self.kill(at, part, &run, DeadReason::Rejected),
            SettleAction::Release { .. } | SettleAction::Retry { .. }
                if !is_dead && self.runs.is_exhausted(&run) =>
            {
                self.kill(at, part, &run, DeadReason::Released)
            }
            SettleAction::Release { delay_ms } => Some(Run { lease: None, due: after(delay_ms), ..run }),
            SettleAction::Retry { default_delay_ms } => {
                let backoff_ms = self.config.backoff_after(run.deliveries);
                Some(Run {
                    lease: None,
                    due: after(if backoff_ms > 0 { backoff_ms } else { default_delay_ms }),
                    ..run
                })
            }
            SettleAction::Postpone { delay_ms } => {
                let deliveries = run.deliveries.saturating_sub(u32::from(!is_dead));
                Some(Run { lease: None, due: after(delay_ms), deliveries, ..run })
            }
            SettleAction::Renew { lease_ms } => {
                Some(Run { due: after(lease_ms.unwrap_or(self.config.lease_ms)), ..run })
            }
            SettleAction::Return if is_dead => Some(Run { lease: None, due: at.time, ..run }),
            SettleAction::Return => {
                self.totals.delivered = self.totals.delivered.saturating_sub(part.count());
                Some(Run { lease: None, due: at.time, deliveries: run.deliveries.saturating_sub(1), ..run })
            }
            SettleAction::Skip => None,
        };
        if let Some(run) = changed {
            self.runs.insert(part.on, part.from, run);
        }
    }

    /// Notes the offsets that a slice of dead letters is about to get.
    fn add_letters(&mut self, topics: &Topics, at: Moment, slice: &UnitSlice) {
        let on = TopicPartition { topic: slice.topic, partition: slice.partition };
        let Some(partition) = partition_of(topics, on) else { return };
        if self.noted_letter_topic().is_some_and(|known| known != on.topic) {
            self.letters.0.clear();
        }
        if self.letters.0.len() < LETTER_PARTITIONS_MAX || self.letters.0.contains_key(&on) {
            self.letters.add(at.level, on, partition.end..Offset(partition.end.0 + u64::from(slice.records)));
            self.letters.trim(on, partition.log_start);
        }
    }

    /// The dead run that replaces a run; none if the queue has no dead-letter topic.
    fn kill(&mut self, at: Moment, range: MessageRange, run: &Run, reason: DeadReason) -> Option<Run> {
        if at.level >= FeatureLevel::DEAD_MESSAGES && !self.sweep.is_stale(range.on, range.from) {
            let deaths = Arc::make_mut(&mut self.deaths);
            match deaths.last_mut() {
                Some(last) if (last.on, last.to) == (range.on, range.from) => last.to = range.to,
                _ => deaths.push(range),
            }
            if deaths.len() > Threshold::Deaths.of(DEATHS_MAX) {
                deaths.remove(0);
            }
        }
        let key = run.key.filter(|_| at.level >= FeatureLevel::DEAD_MESSAGES);
        let dead = Run { key, lease: None, due: at.time, dead: Some(reason), ..*run };
        if self.config.dead_letter_topic.is_none() {
            self.keep(at, range, &dead);
            return None;
        }
        Some(dead)
    }

    /// Finishes offsets without records. A hole below the stable offset is never filled, so this needs no lease.
    ///
    /// The valid leases of others stay: their holders may have read the records before key compaction removed them.
    /// Returns the number of visited runs.
    fn skip(
        &mut self,
        topics: &Topics,
        holes: &Holes,
        at: Moment,
        settlement: &Settlement,
        runs_max: usize,
        touched: &mut Touched,
    ) -> usize {
        let Settlement { range, lease, .. } = settlement;
        let Some((position, partition)) = self.locate(topics, range.on) else { return 0 };
        let counts = at.level >= FeatureLevel::COUNTED_LOSSES;

        if (range.from..range.to).contains(&position.next) {
            let next = range.to.min(partition.stable_offset());
            if counts {
                let missing = self.missing_messages(holes, range.on, position.next..next);
                self.skipped = self.skipped.saturating_add(missing);
            }
            self.set_next(range.on, next);
        }

        let is_free = |run: &Run| run.lease.is_none() || run.due <= at.time || run.is_held_by(lease);
        let parts: Vec<_> =
            self.runs.parts(*range).take(runs_max).map(|(part, run)| (part, is_free(run))).collect();
        for (part, _) in parts.iter().filter(|(_, is_free)| *is_free) {
            let run = self.runs.take(*part);
            self.errors.clear(*part);
            if !counts || run.is_cancelled() {
                continue;
            }

            self.skipped = self.skipped.saturating_add(count_records(holes.of(part.on), part.from..part.to));
            touched.skipped.push(*part);
            // The lease has counted these offsets, but its worker gets none of them.
            if run.dead.is_none() && run.is_held_by(lease) {
                self.totals.delivered = self.totals.delivered.saturating_sub(part.count());
            }
        }
        parts.len()
    }
}

impl Queues {
    /// Checks that the leases of an append unit have all its messages.
    pub(crate) fn check_unit(&self, unit: &UnitSettlement) -> Result<(), Problem> {
        let queue = self.get(&unit.queue)?;
        let messages = unit.acknowledged.iter().map(|(_, range)| range.count()).fold(0, u64::saturating_add);
        at_most(ErrorCode::TooLarge, "acknowledged messages", messages, limits::RECEIVE_MESSAGES_MAX.into())?;
        for (id, range) in &unit.acknowledged {
            check_range(*range)?;
            let mut held = range.from;
            let accepts = queue.runs.is_active(range.on.topic) || queue.removed.contains_key(&range.on.topic);
            for (part, run) in queue.runs.parts(*range).filter(|_| accepts) {
                if part.from == held
                    && !run.is_cancelled()
                    && !queue.sweep.is_stale(part.on, held)
                    && run.is_held_by(&LeaseRef::Id(*id))
                {
                    held = part.to;
                }
            }
            if held < range.to {
                return Err(Problem::of(ErrorCode::LeaseLost).with(|facts| {
                    facts.topic_id = Some(range.on.topic);
                    facts.partition = Some(range.on.partition);
                    facts.actual = Some(held.to_string());
                }));
            }
        }
        Ok(())
    }

    /// Acknowledges the messages of a [checked](Self::check_unit) append unit, before its slices are appended. Returns
    /// those that were not dead.
    pub(crate) fn settle_unit(
        &mut self,
        topics: &Topics,
        at: Moment,
        unit: &UnitSettlement,
        slices: &[UnitSlice],
    ) -> Vec<MessageRange> {
        let acknowledgements = unit.acknowledged.iter().map(|(id, range)| Settlement {
            range: *range,
            lease: LeaseRef::Id(*id),
            action: SettleAction::Acknowledge,
            error: None,
        });
        let settlements: Vec<Settlement> = acknowledgements.collect();
        let bitmaps_max = self.get(&unit.queue).map_or(0, |queue| self.bitmaps_max(queue));
        // The notes cover one topic, so the first letter in a successor gives up those in a deleted or renamed one.
        let noted = self.get(&unit.queue).ok().and_then(Queue::noted_letter_topic);
        let changes_topic = slices.iter().any(|slice| Some(slice.topic) != noted);
        let is_letter = |(_, range): &(_, MessageRange)| {
            self.by_name[&unit.queue].runs.parts(*range).any(|(_, run)| run.dead.is_some())
        };
        let gives_up = at.level >= FeatureLevel::COUNTED_LOSSES
            && changes_topic
            && unit.acknowledged.iter().any(is_letter);
        let given_up = if gives_up { self.count_noted_letters(topics, &unit.queue) } else { 0 };

        let holes = self.holes.clone();
        self.change_known(&unit.queue, |queue| {
            queue.forgotten = queue.forgotten.saturating_add(given_up);
            let dead_lettered = queue.totals.dead_lettered;
            let (_, touched) = queue.settle(topics, &holes, at, &settlements, None);
            if queue.totals.dead_lettered > dead_lettered && at.level >= FeatureLevel::JOB_ENDINGS {
                queue.forget_endings_beyond(bitmaps_max);
                slices.iter().for_each(|slice| queue.add_letters(topics, at, slice));
            }
            touched.acknowledged
        })
    }
}
