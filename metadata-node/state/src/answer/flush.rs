//! Which inline segments the leader moves to the object store, and when.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

use bytes::Bytes;
use carnax_core::id::{Incarnation, TopicPartition};
use carnax_core::limits;
use carnax_core::offset::Offset;
use carnax_core::problem::Problem;
use carnax_core::time::Timestamp;
use carnax_rpc::{MergePart, SourceSlice};

use super::planned;
use super::timestamp_type::CommonTimestampType;
use crate::State;
use crate::deliberate_bugs::{self, DeliberateBug};
use crate::log::partition::Slice;
use crate::log::segment::SegmentNumber;
use crate::log::topic::Topic;

/// Inline slices that are written to one object.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FlushPlan {
    /// The incarnation under which the object is written.
    pub incarnation: Incarnation,
    /// One part per run of adjacent slices, in order of partitions and offsets; empty if nothing can be moved.
    pub parts: Vec<MergePart>,
    /// The objects that contain the slices.
    pub objects: BTreeMap<SegmentNumber, Bytes>,
    /// Whether further slices did not fit into this object.
    pub is_partial: bool,
}

/// Whether inline segments should be moved to the object store: one of them is old, they fill a large object, or they take
/// half of `inline.bytes`.
pub fn is_flush_due(state: &State, now: Timestamp) -> bool {
    let inline = state.segments.inline();
    let Some(deadline) = flush_deadline(state) else { return false };
    let allowed = state.settings.typed.inline_bytes;
    deadline <= now || inline.bytes() >= limits::INLINE_FLUSH_BYTES.min(allowed / 2)
}

/// When the oldest inline segment is old.
pub(super) fn flush_deadline(state: &State) -> Option<Timestamp> {
    let (oldest, _) = state.segments.inline().iter().next()?;
    let age_max = limits::INLINE_AGE_MAX.min(state.settings.typed.erase_delay);
    Some(state.segments.get(oldest)?.append_time.saturating_add(age_max))
}

/// Plans the next object: the runs of adjacent inline slices of all partitions except some, as far as one replacement
/// can hold them. The partitions of the oldest segments have priority.
///
/// The time depends on the inline segments and on the slices of their partitions.
///
/// # Errors
/// `unavailable` before the bootstrap.
pub fn plan_flush(state: &State, except: &BTreeSet<TopicPartition>) -> Result<FlushPlan, Problem> {
    let cluster = state.cluster()?;
    let falls_behind = deliberate_bugs::makes(DeliberateBug::FlushFallsBehind);
    let mut planner = Planner {
        state,
        has_several_runs: !falls_behind,
        bytes_left: limits::MERGED_BYTES_TARGET,
        slices_left: limits::MERGE_SLICES_MAX,
        plan: FlushPlan {
            incarnation: cluster.incarnation,
            parts: Vec::new(),
            objects: BTreeMap::new(),
            is_partial: false,
        },
    };
    let mut seen = except.clone();
    let partitions = state.segments.inline().iter().flat_map(|(_, segment)| segment.partitions.iter());
    for on in partitions.filter(|on| seen.insert(**on)) {
        planner.add_partition(*on);
        if planner.plan.is_partial && planner.is_full() {
            break;
        }
    }
    let mut plan = planner.plan;
    plan.parts.sort_by_key(|part| part.on);
    plan.is_partial &= !falls_behind;
    Ok(plan)
}

struct Planner<'a> {
    state: &'a State,
    /// False only with a deliberate bug.
    has_several_runs: bool,
    bytes_left: u64,
    slices_left: usize,
    plan: FlushPlan,
}

/// The last part of a plan, while slices can be added to it.
struct Run {
    types: CommonTimestampType,
    first: Slice,
    last: Slice,
}

impl Planner<'_> {
    fn is_full(&self) -> bool {
        self.plan.parts.len() >= limits::MERGE_PARTS_MAX || self.slices_left == 0
    }

    /// Adds a part for each run of adjacent inline slices whose records have the same timestamp type and open range.
    fn add_partition(&mut self, on: TopicPartition) {
        let state = self.state;
        let Some(topic) = state.topics.get(on.topic) else { return };
        let Ok(partition) = topic.partition(on.partition) else { return };
        let mut open: Option<Run> = None;
        partition.slices.visit_from(Offset::ZERO, &mut |slice| {
            let Some(object) = state.segments.inline().object(slice.segment) else {
                open = None;
                return ControlFlow::Continue(());
            };
            let Some(planned) = planned(state, topic, slice) else { return ControlFlow::Break(()) };
            let continues = open
                .as_mut()
                .is_some_and(|run| partition.can_join(&run.last, slice) && run.add(state, topic, slice));
            if !self.has_room(on, slice, continues) {
                self.plan.is_partial = true;
                return ControlFlow::Break(());
            }
            if !continues {
                let run =
                    open.insert(Run { types: CommonTimestampType::default(), first: *slice, last: *slice });
                run.add(state, topic, slice);
                let stamp = run.types.stamps_append_time();
                self.plan.parts.push(MergePart { on, stamp, slices: Vec::new() });
            }
            let part = self.plan.parts.last_mut().expect("an open run has a part");
            part.slices.push(SourceSlice { segment: slice.segment, slice: planned });
            self.plan.objects.insert(slice.segment, object.clone());
            self.slices_left -= 1;
            self.bytes_left -= u64::from(slice.length);
            ControlFlow::Continue(())
        });
    }

    /// Whether a slice fits into the last part if it `continues` that, otherwise into a new one.
    fn has_room(&self, on: TopicPartition, slice: &Slice, continues: bool) -> bool {
        let is_first_run = self.plan.parts.last().is_none_or(|part| part.on != on);
        let allows_part = !self.is_full() && (is_first_run || self.has_several_runs);
        self.slices_left > 0 && u64::from(slice.length) <= self.bytes_left && (continues || allows_part)
    }
}

impl Run {
    /// Returns whether the slice can be part of the run. The first one always can.
    fn add(&mut self, state: &State, topic: &Topic, slice: &Slice) -> bool {
        self.last = *slice;
        self.first.can_reach(slice) && self.types.accepts(state, topic, slice)
    }
}
