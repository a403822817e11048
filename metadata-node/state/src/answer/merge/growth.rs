//! Wide rounds: a round of a busy cluster grows until one merge gives most of its bytes their final size.
//!
//! Design: `docs/dev/design/merges.md`.

use std::collections::BTreeMap;
use std::time::Duration;

use carnax_core::id::TopicPartition;
use carnax_core::offset::Offset;
use carnax_core::time::Timestamp;

use super::claims::Claims;
use super::round::{self, RoundSegments};
use super::run::{Run, bytes_of, waits_for_compaction};
use crate::State;
use crate::answer::agenda::Agenda;
use crate::log::segment::{Segment, SegmentNumber};
use crate::maintenance::merge::final_bytes;

/// The time between the first and the last segment of a round, and the longest wait for more.
const AGE_MAX: Duration = Duration::from_secs(60);
/// Bounds the time and memory that are needed to divide a round.
const SLICES_MAX: u64 = 1_000_000;
/// The mean number of slices per partition, for each `merge.bytes` of a plan. A plan needs about as many requests.
const PARTITION_SLICES_MAX: u64 = 128;
/// The slices of partitions are counted whenever the round has grown by this fraction: 1 / 8.
const STEP_FRACTION: u64 = 8;

/// A wide round that takes further segments. The counts only decide when it ends, so they may be outdated.
#[derive(Debug, Clone)]
pub(super) struct GrowingRound {
    segments: RoundSegments,
    deadline: Timestamp,
    /// The size of the segments.
    bytes: u64,
    /// The value of `bytes` when `partitions` was updated.
    counted_bytes: u64,
    partitions: BTreeMap<TopicPartition, Count>,
}

/// The slices of a partition in the round.
#[derive(Debug, Clone, Copy)]
struct Count {
    slices: u64,
    bytes: u64,
    /// Counting continues here.
    next: Offset,
}

/// The segments that a wide round can take, from a number on.
fn segments_from(state: &State, from: SegmentNumber) -> impl Iterator<Item = (SegmentNumber, &Segment)> {
    state.segments.iter_from(from).filter(|(number, segment)| round::can_take(state, *number, segment))
}

/// The bytes that a wide round from a segment on could have by now. Counting stops above `enough`.
pub(super) fn available_bytes(state: &State, from: SegmentNumber, enough: u64) -> u64 {
    let mut first = None;
    let mut bytes = 0;
    for (_, segment) in segments_from(state, from) {
        if bytes > enough || segment.append_time.since(*first.get_or_insert(segment.append_time)) > AGE_MAX {
            break;
        }
        bytes += u64::from(segment.size);
    }
    bytes
}

/// The first segment before `end` that is new enough to begin a wide round later, or else `end`.
pub(super) fn first_new(
    state: &State,
    from: SegmentNumber,
    end: SegmentNumber,
    now: Timestamp,
) -> SegmentNumber {
    segments_from(state, from)
        .take_while(|(number, _)| *number < end)
        .find(|(_, segment)| now.since(segment.append_time) < AGE_MAX)
        .map_or(end, |(number, _)| number)
}

impl GrowingRound {
    pub(super) fn new(state: &State, from: SegmentNumber) -> Option<Self> {
        let (number, first) = segments_from(state, from).next()?;
        Some(Self {
            segments: RoundSegments::empty(number),
            deadline: first.append_time.saturating_add(AGE_MAX),
            bytes: 0,
            counted_bytes: 0,
            partitions: BTreeMap::new(),
        })
    }

    /// The next round begins here.
    pub(super) fn end(&self) -> SegmentNumber {
        self.segments.end
    }

    /// Adds the new segments, and returns whether the round is complete. If memory is scarce, it waits for no further
    /// segments, but takes those that exist: short rounds would make a backlog grow faster.
    pub(super) fn grow(
        &mut self,
        state: &State,
        agenda: &mut Agenda,
        claims: &Claims,
        plan_bytes: u64,
        now: Timestamp,
    ) -> bool {
        let merge_bytes = state.settings.typed.merge_bytes;
        for (number, segment) in segments_from(state, self.end()) {
            if segment.append_time > self.deadline || self.segments.slices >= SLICES_MAX {
                return true;
            }
            self.segments.push(number, segment);
            self.bytes += u64::from(segment.size);
            if self.bytes - self.counted_bytes >= merge_bytes.max(self.counted_bytes / STEP_FRACTION) {
                self.count(state, agenda, claims, now);
                if self.is_mostly_final(state)
                    || self.mean_slices() * merge_bytes >= PARTITION_SLICES_MAX * plan_bytes
                {
                    return true;
                }
            }
        }
        now >= self.deadline || !state.merges_can_wait()
    }

    /// The runs of the complete round. Fewer than `merge.slices` slices are left to the policy for single partitions. So
    /// are large slices that the round would not make final, since that policy rewrites them only once.
    pub(super) fn into_runs<'a>(
        mut self,
        state: &'a State,
        agenda: &mut Agenda,
        claims: &Claims,
        now: Timestamp,
    ) -> Vec<Run<'a>> {
        self.count(state, agenda, claims, now);
        if !self.is_mostly_final(state) && !round::are_small(self.segments.slices, self.bytes) {
            self.segments.keep_small_slices(state);
        }
        let mut runs = Vec::new();
        for candidate in self.segments.partitions(state, agenda) {
            if !waits_for_compaction(state, candidate, now) {
                let (slices, _) = self.segments.slices_of(state, candidate, Offset::ZERO, claims, now);
                runs.extend(Run::divide_wide(state, candidate, &slices));
            }
        }
        if round::has_enough_slices(state, &runs) { runs } else { Vec::new() }
    }

    /// Counts the slices that were added since the last call.
    fn count(&mut self, state: &State, agenda: &mut Agenda, claims: &Claims, now: Timestamp) {
        self.counted_bytes = self.bytes;
        for candidate in self.segments.partitions(state, agenda) {
            let empty = Count { slices: 0, bytes: 0, next: Offset::ZERO };
            let count = self.partitions.entry(candidate.on).or_insert(empty);
            let (slices, next) = self.segments.slices_of(state, candidate, count.next, claims, now);
            count.slices += slices.len() as u64;
            count.bytes += bytes_of(&slices);
            count.next = next;
        }
    }

    /// Whether nine tenths of the bytes are in partitions that have a final size.
    fn is_mostly_final(&self, state: &State) -> bool {
        let sizes = || self.partitions.values().map(|count| count.bytes);
        let enough = final_bytes(&state.settings.typed);
        sizes().filter(|bytes| *bytes >= enough).sum::<u64>() * 10 >= sizes().sum::<u64>() * 9
    }

    fn mean_slices(&self) -> u64 {
        let counts = || self.partitions.values().map(|count| count.slices).filter(|slices| *slices > 0);
        counts().sum::<u64>().checked_div(counts().count() as u64).unwrap_or(0)
    }
}
