//! The runs of wide rounds that wait for a worker, and their division into plans.
//!
//! A frontend of a large cluster writes only the partitions of its rank. A plan takes runs that are in the same segments,
//! which finds the ranks without knowing them. It takes them in order of partitions, so that they are adjacent there.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{ControlFlow, Range};

use carnax_core::id::{LogIndex, TopicPartition};
use carnax_core::offset::Offset;
use carnax_core::time::Timestamp;

use super::claims::Claims;
use super::expiry::first_lasting;
use super::plan_size::PlanSize;
use super::run::{Run, bytes_of, waits_for_compaction};
use crate::State;
use crate::log::partition::Slice;
use crate::log::segment::SegmentNumber;
use crate::log::topic::PartitionRef;
use crate::maintenance::merge::final_bytes;

/// The number of evenly spaced bytes of a run whose segments are compared with those of a plan.
const SAMPLES: usize = 16;
/// The number of runs that are considered for one plan, which bounds the time of the search.
const CANDIDATES_MAX: usize = 20_000;

/// The partition and the first offset of a run.
type Key = (TopicPartition, Offset);

#[derive(Debug, Clone, Default)]
pub(super) struct WaitingRuns {
    free: BTreeMap<Key, WaitingRun>,
    /// The runs of the plan of each lease, in case it is abandoned.
    given: BTreeMap<LogIndex, Vec<(Key, WaitingRun)>>,
}

/// The slices are looked up when a worker gets the run, so a plan is valid whatever has happened since its round ended.
#[derive(Debug, Clone)]
struct WaitingRun {
    end: Offset,
    slices: usize,
    bytes: u64,
    appended: Timestamp,
    /// Segments, with the number of samples in each.
    samples: Box<[(SegmentNumber, usize)]>,
}

/// A plan that takes further runs.
struct Draft<'a, 'c> {
    state: &'a State,
    claims: &'c Claims,
    now: Timestamp,
    size: PlanSize,
    runs: Vec<Run<'a>>,
    taken: BTreeSet<Key>,
    segments: BTreeSet<SegmentNumber>,
    slices: usize,
    bytes: u64,
}

impl WaitingRuns {
    pub(super) fn is_empty(&self) -> bool {
        self.free.is_empty()
    }

    pub(super) fn add(&mut self, state: &State, runs: &[Run<'_>]) {
        self.free.extend(runs.iter().filter_map(|run| WaitingRun::of(state, run)));
    }

    /// Returns a test for whether a slice of a partition waits here.
    pub(super) fn of(&self, on: TopicPartition) -> impl Fn(&Slice) -> bool {
        let runs = self.free.range((on, Offset::ZERO)..=(on, Offset(u64::MAX)));
        let offsets: Vec<Range<Offset>> = runs.map(|((_, base), run)| *base..run.end).collect();
        move |slice: &Slice| {
            let index = offsets.partition_point(|range| range.end <= slice.base);
            offsets.get(index).is_some_and(|range| range.contains(&slice.base))
        }
    }

    /// The partition of each run, and when its last slice was appended. The oldest run of a partition comes last.
    pub(super) fn partitions(&self) -> impl Iterator<Item = (TopicPartition, Timestamp)> {
        self.free.iter().rev().map(|((on, _), run)| (*on, run.appended))
    }

    /// The smallest number of plans that hold all runs.
    pub(super) fn plans(&self, size: PlanSize) -> u64 {
        let bytes: u64 = self.free.values().map(|run| run.bytes).sum();
        let slices: usize = self.free.values().map(|run| run.slices).sum();
        bytes.div_ceil(size.bytes).max(slices.div_ceil(size.slices) as u64)
    }

    /// Drops runs from the front until one has slices to merge.
    pub(super) fn drop_outdated(&mut self, state: &State, claims: &Claims, now: Timestamp) {
        while let Some(first) = self.free.first_entry()
            && first.get().current(*first.key(), state, claims, now).is_empty()
        {
            first.remove();
        }
    }

    /// Takes the first run, and those that belong into one plan with it.
    pub(super) fn take<'a>(
        &mut self,
        state: &'a State,
        claims: &Claims,
        lease: LogIndex,
        size: PlanSize,
        now: Timestamp,
    ) -> Vec<Run<'a>> {
        let mut draft = Draft {
            state,
            claims,
            now,
            size,
            runs: Vec::new(),
            taken: BTreeSet::new(),
            segments: BTreeSet::new(),
            slices: 0,
            bytes: 0,
        };
        if draft.add_each(&self.free, Draft::shares_segments).is_continue() {
            // Runs that were passed over may share segments by now. A tiny plan takes unrelated ones too.
            let enough = final_bytes(&state.settings.typed);
            let _ =
                draft.add_each(&self.free, |draft, run| draft.bytes < enough || draft.shares_segments(run));
        }
        self.given.insert(lease, draft.taken.iter().filter_map(|key| self.free.remove_entry(key)).collect());
        // A change of the retention can divide the last run further.
        draft.runs.truncate(size.runs);
        draft.runs
    }

    /// Ends the plan of a lease, whose claims must have been released. What its worker could not merge is left to the policy
    /// for single partitions. But if nothing was merged, and the worker does not continue `after` this plan, it has not
    /// received the reply. The runs then wait again.
    pub(super) fn finish(
        &mut self,
        state: &State,
        claims: &Claims,
        lease: LogIndex,
        after: Option<TopicPartition>,
        now: Timestamp,
    ) {
        let runs = self.given.remove(&lease).unwrap_or_default();
        let is_unmerged = |(key, run): &(Key, WaitingRun)| {
            run.current(*key, state, claims, now).iter().map(|run| run.slices.len()).sum::<usize>()
                == run.slices
        };
        if runs.last().is_some_and(|((on, _), _)| Some(*on) != after) && runs.iter().all(is_unmerged) {
            self.free.extend(runs);
        }
    }

    /// Offers what remains of the plans of some leases again. Their claims must have been released.
    pub(super) fn offer_again(
        &mut self,
        state: &State,
        claims: &Claims,
        now: Timestamp,
        has_ended: impl Fn(LogIndex) -> bool,
    ) {
        let ended: Vec<LogIndex> = self.given.keys().copied().filter(|lease| has_ended(*lease)).collect();
        for lease in ended {
            for (key, run) in self.given.remove(&lease).unwrap_or_default() {
                self.add(state, &run.current(key, state, claims, now));
            }
        }
    }
}

impl WaitingRun {
    fn of(state: &State, run: &Run<'_>) -> Option<(Key, Self)> {
        let last = run.slices.last()?;
        let bytes = bytes_of(&run.slices);
        let mut positions =
            (0..SAMPLES as u64).map(|sample| (2 * sample + 1) * bytes / (2 * SAMPLES as u64)).peekable();
        let mut end = 0;
        let samples = run.slices.iter().filter_map(|slice| {
            end += u64::from(slice.length);
            let count = std::iter::from_fn(|| positions.next_if(|position| *position < end)).count();
            (count > 0).then_some((slice.segment, count))
        });
        let waiting = Self {
            end: last.end(),
            slices: run.slices.len(),
            bytes,
            appended: last.append_time(&state.segments)?,
            samples: samples.collect(),
        };
        Some(((run.on, run.slices.first()?.base), waiting))
    }

    /// The slices that still need their merge; usually one run.
    fn current<'a>(
        &self,
        (on, base): Key,
        state: &'a State,
        claims: &Claims,
        now: Timestamp,
    ) -> Vec<Run<'a>> {
        let Some(topic) = state.topics.get(on.topic) else { return Vec::new() };
        let Ok(partition) = topic.partition(on.partition) else { return Vec::new() };
        let candidate = PartitionRef { on, topic, partition };
        if waits_for_compaction(state, candidate, now) {
            return Vec::new();
        }
        let from = base.max(first_lasting(state, candidate, now));
        let is_claimed = claims.of(on);
        let mut slices = partition.slices.some_from(from, self.slices);
        slices.retain(|slice| {
            slice.base < self.end
                && !is_claimed(slice)
                && !state.segments.rewritten().contains_key(&slice.segment)
        });
        Run::divide_wide(state, candidate, &slices)
    }
}

impl Draft<'_, '_> {
    /// Adds the first run and those that are wanted, and breaks when the plan is full.
    fn add_each(
        &mut self,
        free: &BTreeMap<Key, WaitingRun>,
        is_wanted: impl Fn(&Self, &WaitingRun) -> bool,
    ) -> ControlFlow<()> {
        for (key, run) in free.iter().take(CANDIDATES_MAX) {
            let needs_own_plan =
                self.size.is_one_object && run.bytes >= final_bytes(&self.state.settings.typed);
            if !self.runs.is_empty() {
                if needs_own_plan || !is_wanted(self, run) || self.taken.contains(key) {
                    continue;
                }
                if !self.has_room(run) {
                    return ControlFlow::Break(());
                }
            }
            self.add(*key, run);
            if needs_own_plan {
                return ControlFlow::Break(());
            }
        }
        ControlFlow::Continue(())
    }

    /// Whether a quarter of the bytes of a run are in segments that the plan reads. An eighth is enough at first, because
    /// one or two runs are in few of the segments of their rank.
    fn shares_segments(&self, run: &WaitingRun) -> bool {
        let shared = run.samples.iter().filter(|(segment, _)| self.segments.contains(segment));
        shared.map(|(_, count)| count).sum::<usize>() >= SAMPLES / if self.runs.len() <= 2 { 8 } else { 4 }
    }

    fn has_room(&self, run: &WaitingRun) -> bool {
        self.bytes + run.bytes <= self.size.bytes
            && self.slices + run.slices <= self.size.slices
            && self.runs.len() < self.size.runs
    }

    fn add(&mut self, key: Key, waiting: &WaitingRun) {
        self.taken.insert(key);
        for run in waiting.current(key, self.state, self.claims, self.now) {
            self.segments.extend(run.slices.iter().map(|slice| slice.segment));
            self.slices += run.slices.len();
            self.bytes += bytes_of(&run.slices);
            self.runs.push(run);
        }
    }
}
