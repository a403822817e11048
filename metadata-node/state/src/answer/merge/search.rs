//! Finds the runs that the merge policy selects, among the slices that are not left to rounds.

use std::cell::LazyCell;
use std::ops::ControlFlow;

use carnax_core::id::TopicPartition;
use carnax_core::limits;
use carnax_core::time::Timestamp;

use super::claims::Claims;
use super::earliest::{WINDOW_SLICES, is_final};
use super::expiry::first_lasting;
use super::run::{Prefix, Run, waits_for_compaction};
use super::waiting::WaitingRuns;
use super::{round, window};
use crate::State;
use crate::answer::lifetimes::Lifetimes;
use crate::answer::page;
use crate::answer::partitions::partitions_from;
use crate::answer::timestamp_type::CommonTimestampType;
use crate::log::partition::Slice;
use crate::log::segment::SegmentNumber;
use crate::log::topic::PartitionRef;
use crate::maintenance::merge::{Policy, final_bytes};

pub(in crate::answer) struct RunSearch<'a, 'c> {
    pub(super) state: &'a State,
    pub(super) now: Timestamp,
    pub(super) claims: &'c Claims,
    pub(super) waiting: &'c WaitingRuns,
    /// Segments from this one on wait for their round, if they belong into one.
    pub(super) rounds_from: Option<SegmentNumber>,
    /// Whether that round is expected to be wide.
    pub(super) is_wide: bool,
}

impl<'a> RunSearch<'a, '_> {
    pub(super) fn without_rounds(self) -> Self {
        Self { rounds_from: None, ..self }
    }

    /// The runs of consecutive partitions, until a large object is full; or one run whose merged slice is final.
    pub(super) fn for_plan(&self, after: Option<TopicPartition>) -> Vec<Run<'a>> {
        let bytes_max = self.state.settings.typed.merge_bytes;
        let mut runs = Vec::new();
        let mut bytes = 0;
        let mut slices = 0;
        for candidate in partitions_from(self.state, after) {
            let Some(run) = self.run_of(candidate, runs.is_empty()) else { continue };
            let Some(shortest) = run.prefixes.first().copied() else { return vec![run] };
            bytes += shortest.bytes;
            slices += shortest.slices;
            // The rest of the object is for runs that began earlier than others, so that all end at the same segment.
            if bytes > bytes_max / 4 * 3
                || slices > limits::MERGE_SLICES_MAX
                || runs.len() >= limits::MERGE_PARTS_MAX
            {
                break;
            }
            runs.push(run);
        }
        window::shorten(&mut runs, bytes_max);
        runs
    }

    /// The first run of a partition, unless it waits for key compaction.
    pub(in crate::answer) fn run_of(
        &self,
        candidate: PartitionRef<'a>,
        may_be_final: bool,
    ) -> Option<Run<'a>> {
        if waits_for_compaction(self.state, candidate, self.now) {
            return None;
        }
        let run = self.first_run(candidate, may_be_final);
        if run.is_none() && may_be_final { self.run_that_blocks_paging(candidate) } else { run }
    }

    fn first_run(&self, candidate: PartitionRef<'a>, may_be_final: bool) -> Option<Run<'a>> {
        let state = self.state;
        let PartitionRef { on, topic, partition } = candidate;
        let policy = Policy::of(&topic.typed, &state.settings.typed);
        if !policy.may_find_run(&partition.slices.summary()) {
            return None;
        }
        let first = partition.slices.first_small_from(first_lasting(state, candidate, self.now))?;
        let window = self.window(candidate, first);
        let lifetimes = LazyCell::new(|| Lifetimes::of(state, candidate, &window));
        let is_taken = self.taken_of(on);
        let available = window.split(|slice| is_taken(slice) || is_final(state, on, slice));
        for mut rest in available.flat_map(|slices| slices.chunk_by(|a, b| partition.can_join(a, b))) {
            while policy.may_be_enough(rest) {
                let mut types = CommonTimestampType::default();
                let same = rest.iter().take_while(|slice| types.accepts(state, topic, slice)).count();
                let Some(found) = policy.find_run(&rest[..same], |slices| lifetimes.together(slices)) else {
                    rest = &rest[same..];
                    continue;
                };
                let run = self.new_run(candidate, &rest[found.clone()], policy);
                if may_be_final || !run.is_last {
                    return Some(run);
                }
                rest = &rest[found.end..];
            }
        }
        None
    }

    /// The slices that are searched. They end where a wide round begins, which has most slices of a busy partition.
    fn window(&self, candidate: PartitionRef<'_>, first: &Slice) -> Vec<Slice> {
        let mut window = Vec::new();
        candidate.partition.slices.visit_from(first.base, &mut |slice| {
            if window.len() == WINDOW_SLICES || self.is_wide && self.waits_for_round(slice) {
                return ControlFlow::Break(());
            }
            window.push(*slice);
            ControlFlow::Continue(())
        });
        window
    }

    /// A run is final only if its shortest prefix is. Otherwise it shares its plan, even if merges are behind: a long run
    /// of small slices would need a request for each of them.
    fn new_run(&self, candidate: PartitionRef<'a>, slices: &[Slice], policy: Policy) -> Run<'a> {
        let mut prefixes = Vec::new();
        let mut prefix = Prefix { slices: 0, bytes: 0, until: SegmentNumber(0) };
        policy.each_run_from(slices, |count| {
            for slice in &slices[prefix.slices..count] {
                prefix.bytes += u64::from(slice.length);
                prefix.until = prefix.until.max(slice.segment);
            }
            prefix.slices = count;
            if prefix.bytes < final_bytes(&self.state.settings.typed) {
                prefixes.push(prefix);
            }
        });
        let count = prefixes.last().map_or(slices.len(), |longest| longest.slices);
        let is_last = prefixes.is_empty();
        Run { prefixes, ..Run::whole(candidate, slices[..count].to_vec(), is_last) }
    }

    /// The oldest slices that keep a partition from being paged out, up to the size of one object: they share objects
    /// with other partitions, and the policy does not merge them, since their neighbors are large.
    fn run_that_blocks_paging(&self, candidate: PartitionRef<'a>) -> Option<Run<'a>> {
        let state = self.state;
        let PartitionRef { on, topic, partition } = candidate;
        let oldest = page::oldest_if_many(state, topic, partition)?;
        let from = first_lasting(state, candidate, self.now);
        let is_taken = self.taken_of(on);
        let mut bytes = 0;
        let mut types = CommonTimestampType::default();
        let mut blocking = oldest
            .into_iter()
            .skip_while(|slice| slice.base < from || page::has_own_object(state, on, slice))
            .peekable();
        let first = *blocking.peek()?;
        let run = blocking.take_while(|slice| {
            bytes += u64::from(slice.length);
            !page::has_own_object(state, on, slice)
                && first.can_reach(slice)
                && !is_taken(slice)
                && bytes <= limits::MERGED_BYTES_TARGET
                && types.accepts(state, topic, slice)
        });
        let run: Vec<Slice> = run.collect();
        (!run.is_empty()).then(|| Run::whole(candidate, run, true))
    }

    /// Returns a test for whether a slice is in a plan, is left to a round, or is not in the object store yet.
    fn taken_of(&self, on: TopicPartition) -> impl Fn(&Slice) -> bool {
        let is_claimed = self.claims.of(on);
        let is_waiting = self.waiting.of(on);
        move |slice: &Slice| {
            is_claimed(slice)
                || is_waiting(slice)
                || self.state.segments.inline().contains(slice.segment)
                || self.waits_for_round(slice)
        }
    }

    fn waits_for_round(&self, slice: &Slice) -> bool {
        let number = slice.segment;
        let takes = if self.is_wide { round::can_take } else { round::takes };
        self.rounds_from.is_some_and(|from| number >= from)
            && self.state.segments.get(number).is_some_and(|segment| takes(self.state, number, segment))
    }
}
