//! Fetch plans, and the bytes of the inline slices that they name.

use std::ops::ControlFlow;

use bytes::Bytes;
use carnax_core::error_code::ErrorCode;
use carnax_core::holes::start_of_last;
use carnax_core::id::TopicPartition;
use carnax_core::limits;
use carnax_core::offset::{ByteRange, Offset};
use carnax_core::problem::Problem;
use carnax_rpc::{
    ATTACHED_BYTES_MAX, FetchFrom, FetchPlan, FetchPlans, INLINE_READ_BYTES_MAX, INLINE_READ_SLICES_MAX,
    InlineBytes, InlineSlice, IsolatedPlan, PlanFetch, PlanFetches, PlannedSlice, ReadInlineSlices, SliceRef,
};

use super::{planned, reported_end, time_search};
use crate::deliberate_bugs::{self, DeliberateBug};
use crate::log::partition::Partition;
use crate::{FeatureLevel, State};

/// Plans a fetch: finds the bytes that hold the records of a partition from a position up to the stable offset. The time does
/// not depend on the backlog.
///
/// # Errors
/// `topic_not_found`, `topic_recreated`, `partition_not_found`; `offset_below_log_start` and
/// `offset_above_high_watermark` with both bounds in the facts; `invalid_value` for a plan of no slices or too many;
/// `unavailable` if the caller cannot read the first slice, because it is inline.
pub fn plan_fetch(state: &State, request: &PlanFetch) -> Result<FetchPlan, Problem> {
    Planner::new(state).plan(request, false).map(|isolated| isolated.plan)
}

/// Plans several fetches, which share one limit of attached inline bytes.
pub fn plan_fetches(state: &State, request: &PlanFetches) -> FetchPlans {
    let mut planner = Planner::new(state);
    let plans = request.fetches.iter().map(|fetch| planner.plan(fetch, request.uncommitted));
    FetchPlans { plans: plans.collect() }
}

/// Returns the bytes of those slices that are still inline, and still in their partitions.
///
/// # Errors
/// `invalid_value` for too many slices or bytes.
pub fn read_inline_slices(state: &State, request: &ReadInlineSlices) -> Result<InlineBytes, Problem> {
    let count = request.slices.len();
    let bytes = request.slices.iter().fold(0_u64, |sum, slice| sum.saturating_add(slice.bytes.length));
    if count > INLINE_READ_SLICES_MAX || bytes > INLINE_READ_BYTES_MAX {
        let detail = format_args!(
            "read of inline slices too large: {count} slices with {bytes} bytes, limit {INLINE_READ_SLICES_MAX} with \
             {INLINE_READ_BYTES_MAX}"
        );
        return Err(Problem::new(ErrorCode::InvalidValue, detail));
    }

    Ok(InlineBytes { slices: request.slices.iter().map(|wanted| inline_bytes(state, wanted)).collect() })
}

fn inline_bytes(state: &State, wanted: &SliceRef) -> Option<Bytes> {
    let partition = state.topics.live(wanted.on.topic)?.partition(wanted.on.partition).ok()?;
    let slice = partition.slices.some_from(wanted.base_offset, 1).pop()?;
    let (key, _) = state.segments.object(slice.segment)?;
    let object = state.segments.inline().object(slice.segment)?;
    (key == wanted.segment && slice.bytes() == wanted.bytes).then(|| object.slice(slice.range()))
}

/// Makes the plans of one answer.
struct Planner<'a> {
    state: &'a State,
    /// Whether frontends can request inline bytes that are not attached.
    has_inline_reads: bool,
    /// The inline bytes that can still be attached.
    bytes_left: usize,
}

impl<'a> Planner<'a> {
    fn new(state: &'a State) -> Self {
        let has_inline_reads = state.served_level() >= FeatureLevel::INLINE_READS;
        let response_bytes = usize::try_from(limits::FETCH_BYTES_MAX).unwrap_or(usize::MAX);
        let bytes_left = if has_inline_reads { ATTACHED_BYTES_MAX } else { response_bytes };
        Self { state, has_inline_reads, bytes_left }
    }

    fn plan(&mut self, request: &PlanFetch, uncommitted: bool) -> Result<IsolatedPlan, Problem> {
        let inline_max = if self.has_inline_reads {
            usize::MAX
        } else {
            self.bytes_left.min(limits::PLAN_INLINE_BYTES_MAX)
        };
        let mut isolated = plan_within(self.state, request, inline_max, uncommitted)?;
        if self.has_inline_reads {
            detach_bytes(&mut isolated.plan, self.bytes_left);
        }

        self.bytes_left = self.bytes_left.saturating_sub(isolated.plan.attached_bytes());
        Ok(isolated)
    }
}

/// Removes the bytes of a slice that the reader has begun, which its frontend probably has. Removes the others too if they
/// exceed `bytes_max`: a part of them would save no call.
fn detach_bytes(plan: &mut FetchPlan, bytes_max: usize) {
    if let Some(begun) = plan.inline.first_mut().filter(|first| first.base_offset < plan.start) {
        begun.bytes = None;
    }
    if plan.attached_bytes() > bytes_max {
        plan.inline.iter_mut().for_each(|slice| slice.bytes = None);
    }
}

/// A plan that ends with the slice that reaches `inline_max` inline bytes, with all of them attached.
///
/// It has no slices only if there are no records between its start and its high watermark, because frontends then skip to
/// that. If `inline_max` is 0, a plan that would start with an inline slice therefore has an empty one.
fn plan_within(
    state: &State,
    request: &PlanFetch,
    inline_max: usize,
    uncommitted: bool,
) -> Result<IsolatedPlan, Problem> {
    let (topic_id, topic) = state.topics.resolve(&request.topic)?;
    let partition = topic.partition(request.partition)?;
    let slices_max = usize::try_from(request.max_slices).unwrap_or(usize::MAX);
    if !(1..=limits::PLAN_SLICES_MAX).contains(&slices_max) {
        let detail = format_args!(
            "number of slices in a plan out of range: {slices_max}, allowed 1 to {}",
            limits::PLAN_SLICES_MAX
        );
        return Err(Problem::new(ErrorCode::InvalidValue, detail));
    }

    let stable_offset = partition.stable_offset();
    let end_offset = reported_end(partition);
    let reads_open = uncommitted || deliberate_bugs::makes(DeliberateBug::ReadPastStable);
    let high_watermark = if reads_open { end_offset } else { stable_offset };
    let on = TopicPartition { topic: topic_id, partition: request.partition };
    let start = match request.from {
        // A reader that comes from the source of a mirror can be ahead of the copy, and waits for it.
        FetchFrom::Offset(offset)
            if offset > partition.end && state.mirrors.following(topic_id).is_some() =>
        {
            offset
        }
        from => start_of(state, on, partition, from, high_watermark)?,
    };

    let page = partition.pages.first_ending_after(start).map(|page| page.planned(on));
    let mut slices = Vec::new();
    let mut bytes = 0_u64;
    let mut inline = Vec::new();
    let mut inline_bytes = 0;
    let mut ends_at_inline = false;
    let from_memory = if page.is_some() { Offset::MAX } else { start };
    partition.slices.visit_from(from_memory, &mut |slice| {
        if slice.base.max(start) >= high_watermark {
            return ControlFlow::Break(());
        }
        let Some(planned) = planned(state, topic, slice) else { return ControlFlow::Continue(()) };
        if let Some(object) = state.segments.inline().object(slice.segment) {
            if !request.takes_inline {
                ends_at_inline = true;
                return ControlFlow::Break(());
            }
            if inline_max == 0 {
                if slices.is_empty() {
                    let bytes = ByteRange { length: 0, ..planned.bytes };
                    slices.push(PlannedSlice { bytes, base_offset: start, end_offset: start, ..planned });
                    inline.push(InlineSlice { base_offset: start, bytes: Some(Bytes::new()) });
                }
                return ControlFlow::Break(());
            }
            let bytes = object.slice(slice.range());
            inline_bytes += bytes.len();
            inline.push(InlineSlice { base_offset: slice.base, bytes: Some(bytes) });
        }
        bytes = bytes.saturating_add(planned.bytes.length);
        slices.push(planned);
        let is_full = bytes >= request.max_bytes || inline_bytes >= inline_max.max(1);
        if is_full || slices.len() >= slices_max { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    });
    if ends_at_inline && slices.is_empty() {
        let detail = "the records are not in the object store yet, and the frontend runs a version that cannot read them \
                      elsewhere: upgrade it, or try again in a minute";
        return Err(Problem::new(ErrorCode::Unavailable, detail));
    }

    let log_start = partition.log_start;
    let applied = state.applied;
    let plan = FetchPlan { topic_id, log_start, high_watermark, start, slices, page, applied, inline };
    Ok(IsolatedPlan { plan, stable_offset, end_offset })
}

/// An offset can be above the reader's `high_watermark`, up to the end of the partition; other positions cannot.
fn start_of(
    state: &State,
    on: TopicPartition,
    partition: &Partition,
    from: FetchFrom,
    high_watermark: Offset,
) -> Result<Offset, Problem> {
    let log_start = partition.log_start;
    let refuse = |code, detail| {
        Problem::new(code, detail).with(|facts| {
            facts.log_start_offset = Some(log_start);
            facts.high_watermark = Some(high_watermark);
        })
    };

    match from {
        FetchFrom::Offset(offset) if offset < log_start => {
            let detail = format_args!("offset {offset} is below the log start {log_start}");
            Err(refuse(ErrorCode::OffsetBelowLogStart, detail))
        }
        FetchFrom::Offset(offset) if offset > partition.end => {
            let detail = format_args!("offset {offset} is above the high watermark {high_watermark}");
            Err(refuse(ErrorCode::OffsetAboveHighWatermark, detail))
        }
        FetchFrom::Offset(offset) => Ok(offset),
        FetchFrom::Earliest => Ok(log_start),
        FetchFrom::Latest => Ok(high_watermark),
        FetchFrom::Timestamp(timestamp) => {
            let found = time_search::first_reaching(partition, &state.segments, timestamp);
            Ok(found.map_or(high_watermark, |base| base.max(log_start).min(high_watermark)))
        }
        FetchFrom::Last(records) => {
            Ok(start_of_last(state.groups.queues.holes.of(on), log_start..high_watermark, records))
        }
    }
}
