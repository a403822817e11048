//! Changes of many runs. A command only notes them, and each log entry then does a limited part of the work.
//!
//! Until that is done, the queue is *sweeping*: it accepts settlements, but leases nothing. Its indexes by time can differ
//! between nodes meanwhile, so no decision may read them.

use carnax_core::error_code::ErrorCode;
use carnax_core::id::TopicPartition;
use carnax_core::offset::Offset;
use carnax_core::problem::Problem;
use carnax_core::time::Timestamp;
use carnax_rpc::{MessageRange, PartitionNotice};
use imbl::OrdMap;

use super::endings::Ending;
use super::{Queue, Queues, Run, notice};
use crate::log::segment::Moment;
use crate::log::topic::Topics;

/// The outstanding work of a queue.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Sweep {
    /// The first run to which changed settings, or the deletion or return of its topic, were not applied.
    pub(crate) cursor: Option<(TopicPartition, Offset)>,
    /// The offsets below which runs must be removed: the log start, or `Offset::MAX` if they do not count as expired.
    pub(crate) stale: OrdMap<TopicPartition, Offset>,
    /// Whether the runs that do not count as expired count as cancelled or discarded.
    pub(crate) purges: bool,
}

impl Sweep {
    pub(crate) fn is_stale(&self, on: TopicPartition, offset: Offset) -> bool {
        self.stale.get(&on).is_some_and(|before| offset < *before)
    }
}

impl Queues {
    pub(crate) fn needs_sweep(&self) -> bool {
        !self.sweeping.is_empty() || !self.deleted.is_empty()
    }

    /// The notice for a partition that was just trimmed, if a queue loses runs. Other messages may wait for their slots or keys.
    pub(crate) fn woken_by_trim(&self, topics: &Topics, on: TopicPartition) -> Option<PartitionNotice> {
        let names = self.of_partition(topics, on)?;
        let mut queues = names.iter().filter_map(|name| self.by_name.get(name));
        if queues.any(|queue| queue.sweep.stale.contains_key(&on)) { notice(topics, on) } else { None }
    }

    /// Sweeps up to `budget` runs. Small queues come first, so that they do not wait for large ones.
    pub(crate) fn sweep(&mut self, topics: &Topics, at: Moment, mut budget: usize) {
        self.free_deleted(budget);
        while budget > 0 {
            let Some((_, name)) = self.sweeping.get_min().cloned() else { return };
            let swept = self.change_bounded(&name, at.level, |queue| match queue.sweep.cursor {
                Some((on, from)) => {
                    queue.reconfigure_runs(topics, at, MessageRange { on, from, to: Offset::MAX }, budget)
                }
                None => queue.remove_stale_runs(topics, at.time, budget),
            });
            budget = budget.saturating_sub(swept.expect("the index has only existing queues") + 1);
        }
    }

    fn free_deleted(&mut self, mut budget: usize) {
        while let Some(mut runs) = self.deleted.pop_front() {
            if runs.len() > budget {
                runs.remove_first(budget);
                self.deleted.push_front(runs);
                return;
            }
            budget -= runs.len();
        }
    }
}

impl Queue {
    pub(crate) fn is_sweeping(&self) -> bool {
        self.sweep.cursor.is_some() || !self.sweep.stale.is_empty()
    }

    pub(super) fn check_not_sweeping(&self) -> Result<(), Problem> {
        if !self.is_sweeping() {
            return Ok(());
        }
        Err(Problem::of(ErrorCode::TooManyRequests)
            .with(|facts| facts.expected = Some("the end of a trim or change of the queue".to_owned())))
    }

    /// Marks the messages of a partition below an offset for removal.
    pub(super) fn discard(&mut self, on: TopicPartition, before: Offset) {
        let range = MessageRange { on, from: Offset::ZERO, to: before };
        if self.runs.parts(range).chain(self.kept.parts(range)).next().is_some() {
            let known = self.sweep.stale.entry(on).or_insert(before);
            *known = before.max(*known);
        }
    }

    fn reconfigure_runs(&mut self, topics: &Topics, at: Moment, range: MessageRange, budget: usize) -> usize {
        let parts = self.runs.first_parts(range, budget);
        for part in &parts {
            let run = self.runs.take(*part);
            if run.dead.is_some() && self.config.dead_letter_topic.is_none() {
                self.keep(at, *part, &run);
            } else {
                self.runs.insert(part.on, part.from, run);
            }
        }
        self.sweep.cursor = self.runs.next_start(range.on, parts.last().map_or(range.to, |last| last.to));
        self.refresh(topics, at.time, range.on);
        parts.len()
    }

    fn remove_stale_runs(&mut self, topics: &Topics, now: Timestamp, budget: usize) -> usize {
        let Some((on, before)) = self.sweep.stale.get_min().copied() else { return 0 };
        let stale = MessageRange { on, from: Offset::ZERO, to: before };
        // After a purge, a cancelled run holds its key while its worker may be running, unless its offsets have gone too.
        let delivered = self.rows_from(topics, on).zip(self.next(on)).filter(|_| self.sweep.purges);
        let holds_key = |part: MessageRange, run: &Run| {
            (run.key.is_some() && run.dead.is_none() && run.is_leased(now))
                && before == Offset::MAX
                && delivered.is_some_and(|(from, to)| from <= part.from && part.to <= to)
        };
        let mut work = 0;
        for (runs, trimmed) in
            [(&mut self.runs, &mut self.totals.expired), (&mut self.kept, &mut self.forgotten)]
        {
            let mut rest = stale;
            while work < budget {
                let found =
                    runs.parts(rest).find(|(part, run)| !(run.is_cancelled() && holds_key(*part, run)));
                let Some((part, _)) = found else { break };
                rest.from = part.to;
                let run = runs.take(part);
                if holds_key(part, &run) {
                    runs.insert(on, part.from, run.clone().cancelled());
                }
                work += 1 + self.errors.clear(part);
                let (total, ending) = match (run.dead, &run.lease) {
                    _ if run.is_cancelled() => continue,
                    _ if before < Offset::MAX => (&mut *trimmed, None),
                    _ if !self.sweep.purges => continue,
                    (Some(_), _) => (&mut self.discarded, Some(Ending::Discarded)),
                    (None, Some(_)) => (&mut self.cancelled, Some(Ending::Interrupted)),
                    (None, None) => (&mut self.cancelled, Some(Ending::Cancelled)),
                };
                *total = total.saturating_add(part.count());
                if let Some(ending) = ending {
                    self.endings.set(part, ending);
                }
            }
        }
        if work < budget {
            self.sweep.stale.remove(&on);
            self.sweep.purges &= !self.sweep.stale.is_empty();
        }
        self.refresh(topics, now, on);
        work
    }
}
