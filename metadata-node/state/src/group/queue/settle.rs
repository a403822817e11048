//! Settlements, and the death of messages.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use carnax_core::error_code::ErrorCode;
use carnax_core::id::TopicPartition;
use carnax_core::limits;
use carnax_core::offset::Offset;
use carnax_core::problem::Problem;
use carnax_core::time::Timestamp;
use carnax_rpc::{
    DeadReason, HeldLeases, LeaseRef, MessageRange, MessagesSettled, PartitionNotice, SettleAction,
    Settlement, UnitSettlement, Unsettled, UnsettledReason,
};

use super::check::{at_most, check_range};
use super::position::{notice, partition_of};
use super::run::Run;
use super::{Queue, Queues};
use crate::log::topic::Topics;

/// Runs of a queue whose last leases one command ends.
const EXPIRED_RUNS_MAX: usize = 1_000;

/// The partitions that a command changes, with the times at which they were ready before it.
#[derive(Debug, Default)]
pub(crate) struct Touched(BTreeMap<TopicPartition, Option<Timestamp>>);

impl Touched {
    /// Call this before the change.
    fn add(&mut self, queue: &Queue, topics: &Topics, on: TopicPartition) {
        self.0.entry(on).or_insert_with(|| queue.ready_at(topics, on));
    }

    fn refresh(&self, queue: &mut Queue, topics: &Topics, now: Timestamp) {
        for on in self.0.keys() {
            queue.refresh(topics, now, *on);
        }
    }

    /// The partitions that are ready earlier than before. Long polls know the former times, so only these concern them.
    pub(crate) fn woken(&self, queue: &Queue, topics: &Topics) -> Vec<PartitionNotice> {
        let is_earlier = |on: TopicPartition, before: Option<Timestamp>| {
            queue.ready_at(topics, on).is_some_and(|after| before.is_none_or(|before| after < before))
        };
        let earlier = self.0.iter().filter(|(on, before)| is_earlier(**on, **before));
        earlier.filter_map(|(on, _)| notice(topics, *on)).collect()
    }
}

impl Queue {
    /// Applies checked settlements, then releases the leases of a holder.
    pub(crate) fn settle(
        &mut self,
        topics: &Topics,
        now: Timestamp,
        settlements: &[Settlement],
        release: Option<&HeldLeases>,
    ) -> (MessagesSettled, Touched) {
        let mut touched = Touched::default();
        let mut unsettled = Vec::new();
        for (index, settlement) in settlements.iter().enumerate() {
            touched.add(self, topics, settlement.range.on);
            if settlement.action == SettleAction::Skip {
                self.skip(topics, now, settlement.range, &settlement.lease);
                continue;
            }
            self.settle_range(now, settlement, &mut |from, to, reason| {
                if from < to {
                    unsettled.push(Unsettled { settlement: index, from, to, reason });
                }
            });
        }
        if let Some(HeldLeases { holder, partitions }) = release {
            let only: Option<BTreeSet<&TopicPartition>> =
                partitions.as_ref().map(|named| named.iter().collect());
            for range in self.runs.of_holder(holder) {
                if only.as_ref().is_none_or(|only| only.contains(&range.on)) {
                    touched.add(self, topics, range.on);
                    self.act(now, range, SettleAction::Release { delay_ms: 0 });
                }
            }
        }
        touched.refresh(self, topics, now);
        (MessagesSettled { unsettled }, touched)
    }

    /// Changes the messages whose last allowed lease has ended into dead ones.
    pub(crate) fn expire_leases(&mut self, topics: &Topics, now: Timestamp) -> Vec<PartitionNotice> {
        let mut touched = Touched::default();
        for _ in 0..EXPIRED_RUNS_MAX {
            let Some((range, _)) = self.runs.first_exhausted().filter(|(_, run)| run.due <= now) else {
                break;
            };
            touched.add(self, topics, range.on);
            let run = self.runs.take(range);
            // It has no lease if `deliveries.max` was lowered after its release.
            let reason = if run.lease.is_some() { DeadReason::LeaseExpired } else { DeadReason::Released };
            if let Some(dead) = self.kill(now, range, &run, reason) {
                self.runs.insert(range.on, range.from, dead);
            }
        }
        touched.refresh(self, topics, now);
        touched.woken(self, topics)
    }

    /// Reports the parts that it does not change, in order; some are empty.
    fn settle_range(
        &mut self,
        now: Timestamp,
        Settlement { range, lease, action }: &Settlement,
        unsettled: &mut dyn FnMut(Offset, Offset, UnsettledReason),
    ) {
        let parts =
            self.runs.parts(*range).map(|(part, run)| (part, run.is_held_by(lease), run.dead.is_some()));
        let mut done = range.from;
        for (part, is_held, is_dead) in parts.collect::<Vec<_>>() {
            unsettled(done, part.from, UnsettledReason::Finished);
            done = part.to;
            if is_held {
                self.act(now, part, *action);
            } else if is_dead && *action == SettleAction::Reject {
                unsettled(part.from, part.to, UnsettledReason::Finished);
            } else {
                unsettled(part.from, part.to, UnsettledReason::LeaseLost);
            }
        }
        let next = self.positions.get(&range.on).map_or(Offset::ZERO, |position| position.next);
        unsettled(done, next.min(range.to), UnsettledReason::Finished);
        unsettled(done.max(next), range.to, UnsettledReason::LeaseLost);
    }

    /// Applies an action to a part of a run.
    fn act(&mut self, now: Timestamp, part: MessageRange, action: SettleAction) {
        let run = self.runs.take(part);
        let after = |millis: u32| now.saturating_add(Duration::from_millis(millis.into()));
        let count = |total: &mut u64| {
            *total = total.saturating_add(part.count());
            None
        };
        let is_dead = run.dead.is_some();
        let changed = match action {
            SettleAction::Acknowledge if is_dead => count(&mut self.totals.dead_lettered),
            SettleAction::Acknowledge => count(&mut self.totals.acknowledged),
            SettleAction::Reject if is_dead => count(&mut self.totals.dropped),
            SettleAction::Reject => self.kill(now, part, &run, DeadReason::Rejected),
            SettleAction::Release { .. } if !is_dead && self.runs.is_exhausted(&run) => {
                self.kill(now, part, &run, DeadReason::Released)
            }
            SettleAction::Release { delay_ms } => Some(Run { lease: None, due: after(delay_ms), ..run }),
            SettleAction::Renew { lease_ms } => {
                Some(Run { due: after(lease_ms.unwrap_or(self.config.lease_ms)), ..run })
            }
            SettleAction::Return if is_dead => Some(Run { lease: None, due: now, ..run }),
            SettleAction::Return => {
                self.totals.delivered = self.totals.delivered.saturating_sub(part.count());
                Some(Run { lease: None, due: now, deliveries: run.deliveries.saturating_sub(1), ..run })
            }
            SettleAction::Skip => None,
        };
        if let Some(run) = changed {
            self.runs.insert(part.on, part.from, run);
        }
    }

    /// The dead run that replaces a run; none if the queue drops it.
    fn kill(&mut self, now: Timestamp, range: MessageRange, run: &Run, reason: DeadReason) -> Option<Run> {
        if self.config.dead_letter_topic.is_none() {
            self.totals.dropped = self.totals.dropped.saturating_add(range.count());
            return None;
        }
        Some(Run { key: None, lease: None, due: now, dead: Some(reason), ..*run })
    }

    /// Finishes offsets without records. A hole below the stable offset is never filled, so this needs no lease.
    ///
    /// The valid leases of others stay: their holders may have read the records before key compaction removed them.
    fn skip(&mut self, topics: &Topics, now: Timestamp, range: MessageRange, lease: &LeaseRef) {
        let (Some(position), Some(partition)) =
            (self.positions.get(&range.on), partition_of(topics, range.on))
        else {
            return;
        };
        if (range.from..range.to).contains(&position.next) {
            self.set_next(range.on, range.to.min(partition.stable_offset()));
        }
        let is_free = |run: &Run| run.lease.is_none() || run.due <= now || run.is_held_by(lease);
        let free = self.runs.parts(range).filter(|(_, run)| is_free(run)).map(|(part, _)| part);
        for part in free.collect::<Vec<_>>() {
            self.runs.take(part);
        }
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
            for (part, run) in queue.runs.parts(*range) {
                if part.from == held && run.is_held_by(&LeaseRef::Id(*id)) {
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

    /// Acknowledges the messages of a [checked](Self::check_unit) append unit.
    pub(crate) fn settle_unit(&mut self, topics: &Topics, now: Timestamp, unit: &UnitSettlement) {
        let acknowledgements = unit.acknowledged.iter().map(|(id, range)| Settlement {
            range: *range,
            lease: LeaseRef::Id(*id),
            action: SettleAction::Acknowledge,
        });
        let settlements: Vec<Settlement> = acknowledgements.collect();
        self.change_known(&unit.queue, |queue| queue.settle(topics, now, &settlements, None));
    }
}
