//! Plans of merges, and partitions that retention applies to.
//!
//! Appended segments with small slices are merged in [rounds](round), all other slices in [runs](search) of single
//! partitions. The rounds of a busy cluster [grow](growth), and are [divided](waiting) into many plans. The leader
//! remembers its plans, so that parallel workers get different slices. Correctness does not depend on this memory: a
//! replacement is a compare-and-swap.
//!
//! Design: `docs/dev/design/merges.md`.

mod claims;
pub(super) mod earliest;
mod erasure;
mod expiry;
mod growth;
pub(super) mod part;
mod plan_size;
mod round;
mod run;
mod search;
mod waiting;
mod window;

use std::collections::{BTreeMap, BTreeSet};

use carnax_core::id::{LogIndex, TopicPartition};
use carnax_core::offset::Offset;
use carnax_core::problem::Problem;
use carnax_core::time::Timestamp;
use carnax_rpc::{JobKind, MergePart, MergePlan, PlanMerge};

use self::claims::Claims;
use self::erasure::ErasurePass;
use self::growth::GrowingRound;
use self::part::part;
use self::plan_size::{PlanSize, RequestedSizes};
use self::round::{Round, RoundSegments};
pub(super) use self::run::Run;
use self::search::RunSearch;
use self::waiting::WaitingRuns;
use super::agenda::Agenda;
use super::compact::planner::CompactionPlanner;
use crate::State;
use crate::log::segment::SegmentNumber;
use crate::maintenance::job::MERGE_WORKERS_MAX;

/// Plans merges, and remembers the plans that workers are executing. It is not replicated: after a change of the leader,
/// two workers may get the same slices once.
#[derive(Debug, Clone, Default)]
pub struct MergePlanner {
    /// The plans of key compaction, which has the same workers.
    pub compactions: CompactionPlanner,
    /// The partitions that may have work of any kind.
    pub agenda: Agenda,
    claims: Claims,
    erasure: ErasurePass,
    /// The number of the first segment that has not been in a round. A segment is offered once, so that slices that
    /// cannot be merged do not block later rounds.
    next_round: u64,
    /// The last partition of the last plan with runs.
    after: Option<TopicPartition>,
    /// The round that begins at `next_round`, if it is wide.
    growing: Option<GrowingRound>,
    waiting: WaitingRuns,
    sizes: RequestedSizes,
}

/// Where the runs of a plan come from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Origin {
    WideRound,
    Erasure,
    Other,
}

/// The merges that the search for runs does not find.
pub(super) struct Backlog {
    /// The partitions of the next round if it is due, and since when.
    pub(super) partitions: BTreeMap<TopicPartition, Timestamp>,
    /// The plans of due rounds, and those that are being executed.
    pub(super) plans: u64,
}

impl MergePlanner {
    /// Plans the next merge: a wide or full round, else runs, else a round that is not full. The request ends the previous
    /// plan of its lease. A worker whose lease has expired or was lost gets an empty plan, and one without a lease no
    /// rounds. Erasure comes first, or last if memory is scarce.
    ///
    /// # Errors
    /// `unavailable` before the bootstrap.
    pub fn plan(&mut self, state: &State, request: &PlanMerge, now: Timestamp) -> Result<MergePlan, Problem> {
        let incarnation = state.cluster()?.incarnation;
        self.release_abandoned(state, now);
        let (runs, origin) = match request.lease {
            None => (self.search(state, now).without_rounds().for_plan(request.after), Origin::Other),
            Some(lease) => match state.jobs.holders(JobKind::Merge, now).find(|known| known.id == lease) {
                Some(holder) => {
                    self.sizes.note(&holder.worker, request.bytes_max, now);
                    self.assign(state, lease, request, now)
                }
                None => (Vec::new(), Origin::Other),
            },
        };
        let mut parts: Vec<MergePart> = runs.iter().map(|run| part(state, run)).collect();
        parts.sort_by_key(|part| (part.on, part.slices.first().map(|first| first.slice.base_offset)));
        let log_starts = runs.iter().filter_map(log_start_in).collect();
        if carnax_rpc::DELIBERATE_BUGS {
            let sources = parts.iter().flat_map(|part| &part.slices);
            let inline = sources.filter(|source| state.segments.inline().contains(source.segment));
            crate::invariant::merge_reads_inline(inline.count());
        }
        if origin == Origin::WideRound {
            crate::invariant::wide_round_planned(state, &parts);
        }
        // A worker splits the parts of such a plan at damaged slices, which would otherwise keep intact objects from their erasure.
        let is_divided = origin != Origin::Other && request.bytes_max.is_some();
        Ok(MergePlan {
            log_time: now,
            incarnation,
            parts,
            can_wait: state.merges_can_wait() && origin != Origin::Erasure,
            log_starts,
            object_bytes_max: is_divided.then_some(state.settings.typed.merge_bytes),
        })
    }

    /// Forgets all rounds and plans of merges. A node that does not lead would otherwise report them as due.
    pub fn resign(&mut self) {
        if self.sizes != RequestedSizes::default() {
            *self = Self::default();
        }
    }

    fn assign<'a>(
        &mut self,
        state: &'a State,
        lease: LogIndex,
        request: &PlanMerge,
        now: Timestamp,
    ) -> (Vec<Run<'a>>, Origin) {
        self.claims.release(|holder| holder == lease);
        self.waiting.finish(state, &self.claims, lease, request.after, now);
        if !state.merges_can_wait() || self.erasure_backlog(state, now).is_none() {
            self.advance_wide_rounds(state, now);
            if !self.waiting.is_empty() {
                let size = PlanSize::of(state, request.bytes_max);
                let runs = self.waiting.take(state, &self.claims, lease, size, now);
                self.claims.add(lease, None, &runs);
                return (runs, Origin::WideRound);
            }
            let runs = self.assign_merge(state, lease, request.after, now);
            if !runs.is_empty() {
                return (runs, Origin::Other);
            }
        }
        let Some(runs) = self.erasure.take(state, &self.claims, now) else {
            return (Vec::new(), Origin::Other);
        };
        self.claims.add(lease, None, &runs);
        (runs, Origin::Erasure)
    }

    /// Begins, grows and divides wide rounds until runs wait for a worker. A backlog stays in the state until then, which
    /// bounds the memory of the planner.
    fn advance_wide_rounds(&mut self, state: &State, now: Timestamp) {
        self.waiting.drop_outdated(state, &self.claims, now);
        let plan_bytes = self.sizes.typical(state).bytes;
        while self.waiting.is_empty() {
            if self.growing.is_none() && self.is_busy(state, now) {
                self.growing = GrowingRound::new(state, SegmentNumber(self.next_round));
            }
            let complete = self
                .growing
                .take_if(|round| round.grow(state, &mut self.agenda, &self.claims, plan_bytes, now));
            let Some(round) = complete else { break };
            self.next_round = round.end().0;
            self.waiting.add(state, &round.into_runs(state, &mut self.agenda, &self.claims, now));
        }
    }

    /// Whether the next round should be wide: it fills an object before a partition is due, or merges are far behind.
    fn is_busy(&mut self, state: &State, now: Timestamp) -> bool {
        if self.sizes.typical(state).is_one_object {
            return false;
        }
        let from = SegmentNumber(self.next_round);
        let merge_bytes = state.settings.typed.merge_bytes;
        let far_behind = merge_bytes * MergePlan::BYTES_FACTOR_MAX;
        let bytes = growth::available_bytes(state, from, far_behind);
        let mut first_object =
            || Round::of(state, &mut self.agenda, &RoundSegments::first_from(state, from), &self.claims, now);
        bytes > far_behind || bytes > merge_bytes && !first_object().has_due_partition(state)
    }

    fn assign_merge<'a>(
        &mut self,
        state: &'a State,
        lease: LogIndex,
        after: Option<TopicPartition>,
        now: Timestamp,
    ) -> Vec<Run<'a>> {
        let mut round = self.due_round(state, now, true);
        if round.is_none() {
            let runs = self.search(state, now).for_plan(self.after.or(after));
            if let Some(last) = runs.last() {
                self.after = Some(last.on);
                self.claims.add(lease, None, &runs);
                return runs;
            }
            round = self.due_round(state, now, false);
        }
        let Some(Round { runs, end, .. }) = round else { return Vec::new() };
        crate::invariant::round_planned();
        self.claims.add(lease, Some(SegmentNumber(self.next_round)), &runs);
        self.next_round = end.0;
        runs
    }

    /// The next round, if it is due and not wide. Full rounds that are not worth an object are skipped.
    fn due_round<'a>(&mut self, state: &'a State, now: Timestamp, only_full: bool) -> Option<Round<'a>> {
        while self.growing.is_none() {
            let from = SegmentNumber(self.next_round);
            let segments = RoundSegments::first_from(state, from);
            self.next_round = growth::first_new(state, from, segments.start(), now).0;
            let numbers = segments.start()..segments.end;
            if !segments.is_full && (only_full || self.agenda.is_idle_round(state, &numbers)) {
                break;
            }
            let round = Round::of(state, &mut self.agenda, &segments, &self.claims, now);
            if round.is_due(state) {
                return Some(round);
            }
            if !round.is_full {
                if round.has_all_slices(&segments) {
                    self.agenda.note_idle_round(numbers);
                }
                break;
            }
            self.next_round = round.end.0;
        }
        None
    }

    pub(super) fn backlog(&mut self, state: &State, now: Timestamp) -> Backlog {
        self.release_abandoned(state, now);
        self.advance_wide_rounds(state, now);
        let mut backlog = Backlog { partitions: BTreeMap::new(), plans: self.claims.plans() as u64 };
        if !self.waiting.is_empty() {
            let size = self.sizes.typical(state);
            let enough = size.bytes * MERGE_WORKERS_MAX as u64;
            let later_bytes = growth::available_bytes(state, SegmentNumber(self.next_round), enough);
            backlog.partitions.extend(self.waiting.partitions());
            backlog.plans += self.waiting.plans(size) + later_bytes / size.bytes;
        } else if let Some(round) = self.due_round(state, now, false) {
            let appended = |run: &Run<'_>| run.slices.last()?.append_time(&state.segments);
            let since = round.runs.iter().filter_map(appended).max().unwrap_or(state.log_time);
            backlog.partitions.extend(round.runs.iter().map(|run| (run.on, since)));
            backlog.plans += 1 + RoundSegments::count_full(state, round.end) as u64;
        }
        backlog
    }

    /// Since when plans that erase wait for workers, and their number.
    pub(super) fn erasure_backlog(&mut self, state: &State, now: Timestamp) -> Option<(Timestamp, usize)> {
        self.erasure.backlog(state, &self.claims, now)
    }

    /// The search for runs of slices that no plan has, and that wait for no round.
    pub(super) fn search<'a>(&self, state: &'a State, now: Timestamp) -> RunSearch<'a, '_> {
        let rounds_from = Some(SegmentNumber(self.next_round));
        let is_wide = self.growing.is_some() || !self.waiting.is_empty();
        RunSearch { state, now, claims: &self.claims, waiting: &self.waiting, rounds_from, is_wide }
    }

    /// Releases the plans of leases that have ended. Their workers may not have executed them, so their rounds are offered
    /// again.
    fn release_abandoned(&mut self, state: &State, now: Timestamp) {
        let valid: BTreeSet<LogIndex> =
            state.jobs.holders(JobKind::Merge, now).map(|lease| lease.id).collect();
        let has_ended = |lease| !valid.contains(&lease);
        if let Some(first) = self.claims.release(has_ended) {
            self.next_round = self.next_round.min(first.0);
            self.growing = None;
        }
        self.waiting.offer_again(state, &self.claims, now, has_ended);
    }
}

/// The first plan of a new [`MergePlanner`].
///
/// # Errors
/// `unavailable` before the bootstrap.
pub fn plan_merge(state: &State, request: &PlanMerge, now: Timestamp) -> Result<MergePlan, Problem> {
    MergePlanner::default().plan(state, request, now)
}

/// The log start of the partition, if the run begins below it.
fn log_start_in(run: &Run<'_>) -> Option<(TopicPartition, Offset)> {
    let log_start = run.topic.partition(run.on.partition).ok()?.log_start;
    (run.slices.first()?.base < log_start).then_some((run.on, log_start))
}
