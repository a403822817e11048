//! Rounds: all slices of consecutive appended segments, merged into one object.
//!
//! Partitions reach `merge.slices` slices at different times. If each were merged then, every plan would read the same
//! segments again. A round reads each segment once, and leaves none of its slices behind. In a busy cluster, it
//! [grows](super::growth) beyond one object.
//!
//! Design: `docs/dev/design/merges.md`.

use std::ops::ControlFlow;

use carnax_core::limits;
use carnax_core::offset::Offset;
use carnax_core::time::Timestamp;

use super::claims::Claims;
use super::expiry::first_lasting;
use super::run::{Run, waits_for_compaction};
use crate::State;
use crate::answer::agenda::Agenda;
use crate::log::partition::Slice;
use crate::log::segment::{Segment, SegmentNumber};
use crate::log::topic::PartitionRef;
use crate::maintenance::job::MERGE_WORKERS_MAX;
use crate::maintenance::merge::final_bytes;

/// Segments with a larger mean size of their slices are only in wide rounds: they have so few slices that the runs of
/// single partitions read them efficiently, and a round would rewrite them once more.
const SLICE_BYTES_MAX: u64 = 256 * 1024;

/// The segments of a round.
#[derive(Debug, Clone)]
pub(super) struct RoundSegments {
    /// In ascending order.
    numbers: Vec<SegmentNumber>,
    /// The next round begins here.
    pub(super) end: SegmentNumber,
    pub(super) slices: u64,
    /// Whether no further segment fits.
    pub(super) is_full: bool,
}

/// The slices of a round that can be merged.
pub(super) struct Round<'a> {
    /// In order of partitions and offsets.
    pub(super) runs: Vec<Run<'a>>,
    /// The next round begins here.
    pub(super) end: SegmentNumber,
    pub(super) is_full: bool,
}

/// Whether a segment belongs into a round of one object.
pub(super) fn takes(state: &State, number: SegmentNumber, segment: &Segment) -> bool {
    are_small(segment.live.into(), segment.size.into()) && can_take(state, number, segment)
}

/// Whether a segment belongs into a wide round. One object has room for several such segments.
pub(super) fn can_take(state: &State, number: SegmentNumber, segment: &Segment) -> bool {
    u64::from(segment.size) <= final_bytes(&state.settings.typed)
        && segment.live as usize <= limits::MERGE_ROUND_PARTS_MAX / 2
        && !state.segments.rewritten().contains_key(&number)
        && !state.segments.inline().contains(number)
}

pub(super) fn are_small(slices: u64, bytes: u64) -> bool {
    bytes < slices * SLICE_BYTES_MAX
}

pub(super) fn has_enough_slices(state: &State, runs: &[Run<'_>]) -> bool {
    runs.iter().map(|run| run.slices.len() as u64).sum::<u64>() >= state.settings.typed.merge_slices
}

impl RoundSegments {
    pub(super) fn empty(end: SegmentNumber) -> Self {
        Self { numbers: Vec::new(), end, slices: 0, is_full: false }
    }

    /// The first round from a segment on. Does not visit partitions.
    pub(super) fn first_from(state: &State, from: SegmentNumber) -> Self {
        let mut round = Self::empty(state.segments.next_number());
        let mut bytes = 0;
        let uploaded =
            state.segments.iter_from(from).filter(|(number, _)| !state.segments.inline().contains(*number));
        // Segments that are not taken count too, which bounds the time of this search and the wait for a round.
        let following = uploaded.skip_while(|(number, segment)| !takes(state, *number, segment));
        for (count, (number, segment)) in following.enumerate() {
            let is_taken = takes(state, number, segment);
            let live = if is_taken { u64::from(segment.live) } else { 0 };
            bytes += if is_taken { u64::from(segment.size) } else { 0 };
            if count >= limits::MERGE_PART_SLICES_MAX
                || bytes > state.settings.typed.merge_bytes
                || round.slices + live > limits::MERGE_SLICES_MAX as u64
            {
                return Self { end: number, is_full: true, ..round };
            }
            round.slices += live;
            round.numbers.extend(is_taken.then_some(number));
        }
        round
    }

    /// The number of full rounds from a segment on, up to the largest number of workers.
    pub(super) fn count_full(state: &State, from: SegmentNumber) -> usize {
        let first = Self::first_from(state, from);
        let rounds = std::iter::successors(Some(first), |round| Some(Self::first_from(state, round.end)));
        rounds.take_while(|round| round.is_full).take(MERGE_WORKERS_MAX).count()
    }

    pub(super) fn start(&self) -> SegmentNumber {
        self.numbers.first().copied().unwrap_or(self.end)
    }

    pub(super) fn push(&mut self, number: SegmentNumber, segment: &Segment) {
        self.numbers.push(number);
        self.end = SegmentNumber(number.0 + 1);
        self.slices += u64::from(segment.live);
    }

    /// Removes the segments with large slices.
    pub(super) fn keep_small_slices(&mut self, state: &State) {
        self.numbers.retain(|number| {
            state.segments.get(*number).is_some_and(|segment| takes(state, *number, segment))
        });
    }

    /// The partitions that may have slices in the segments: the slices after an appended one were all written later.
    pub(super) fn partitions<'a>(
        &self,
        state: &'a State,
        agenda: &mut Agenda,
    ) -> impl Iterator<Item = PartitionRef<'a>> {
        agenda.written_from(state, self.start())
    }

    /// The slices of a partition in the segments from an offset on, except those that expire soon or are in another plan;
    /// and the offset at which the search can continue when there are more segments.
    pub(super) fn slices_of(
        &self,
        state: &State,
        of: PartitionRef<'_>,
        from: Offset,
        claims: &Claims,
        now: Timestamp,
    ) -> (Vec<Slice>, Offset) {
        let PartitionRef { on, partition, .. } = of;
        let mut found = Vec::new();
        let mut next = from.max(first_lasting(state, of, now));
        let Some(first) = partition.slices.first_small_from(next) else { return (found, next) };
        let is_claimed = claims.of(on);
        let start = self.start();
        partition.slices.visit_from(first.base, &mut |slice| {
            if slice.segment >= self.end && !state.segments.rewritten().contains_key(&slice.segment) {
                return ControlFlow::Break(());
            }
            if slice.segment >= start
                && self.numbers.binary_search(&slice.segment).is_ok()
                && !is_claimed(slice)
            {
                found.push(*slice);
            }
            next = slice.end();
            ControlFlow::Continue(())
        });
        (found, next)
    }
}

impl<'a> Round<'a> {
    pub(super) fn of(
        state: &'a State,
        agenda: &mut Agenda,
        segments: &RoundSegments,
        claims: &Claims,
        now: Timestamp,
    ) -> Self {
        let mut round = Self { runs: Vec::new(), end: segments.end, is_full: segments.is_full };
        if segments.slices < state.settings.typed.merge_slices {
            return round;
        }
        for candidate in segments.partitions(state, agenda) {
            if !waits_for_compaction(state, candidate, now) {
                let (slices, _) = segments.slices_of(state, candidate, Offset::ZERO, claims, now);
                round.runs.extend(Run::divide(state, candidate, &slices));
            }
        }
        round.limit_runs();
        round
    }

    /// Whether the round is worth an object: `merge.slices` slices if it is full, otherwise as many of one partition.
    pub(super) fn is_due(&self, state: &State) -> bool {
        if self.is_full { has_enough_slices(state, &self.runs) } else { self.has_due_partition(state) }
    }

    pub(super) fn has_due_partition(&self, state: &State) -> bool {
        self.runs.chunk_by(|a, b| a.on == b.on).any(|runs| has_enough_slices(state, runs))
    }

    /// Whether the round has all slices of its segments. Otherwise, the passing of time or the end of a plan can add some.
    pub(super) fn has_all_slices(&self, segments: &RoundSegments) -> bool {
        self.runs.iter().map(|run| run.slices.len() as u64).sum::<u64>() == segments.slices
    }

    /// Ends the round at an earlier segment if one object cannot hold its runs.
    fn limit_runs(&mut self) {
        let mut starts: Vec<SegmentNumber> = self.runs.iter().map(|run| run.slices[0].segment).collect();
        starts.sort_unstable();
        let Some(end) = starts.get(limits::MERGE_ROUND_PARTS_MAX).copied() else { return };
        self.runs.retain_mut(|run| {
            run.slices.retain(|slice| slice.segment < end);
            !run.slices.is_empty()
        });
        self.end = end;
        self.is_full = true;
    }
}
