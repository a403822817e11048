//! When a partition can first have a run to merge, and the limits that this bound shares with the search for runs.

use carnax_core::id::TopicPartition;
use carnax_core::limits;
use carnax_core::offset::Offset;
use carnax_core::time::Timestamp;

use crate::State;
use crate::answer::lifetimes::Lifetimes;
use crate::answer::page;
use crate::log::partition::Slice;
use crate::log::topic::PartitionRef;
use crate::maintenance::merge::{Policy, final_bytes};
use crate::maintenance::retention::Age;

/// Number of slices, starting at the first small one, that are searched for a run.
pub(super) const WINDOW_SLICES: usize = 2 * limits::MERGE_PART_SLICES_MAX;

/// A lower bound of the time at which the policy finds a run in a partition that does not change.
///
/// A search sees only some of the slices, and each run among those is also a run among all. New runs appear only when records
/// expire and are held.
pub(in crate::answer) fn earliest_run(state: &State, of: PartitionRef<'_>) -> Option<Timestamp> {
    let PartitionRef { on, topic, partition } = of;
    let policy = Policy::of(&topic.typed, &state.settings.typed);
    if !policy.may_find_run(&partition.slices.summary()) {
        return None;
    }

    let first = partition.slices.first_small_from(Offset::ZERO)?;
    let slices = partition.slices.some_from(first.base, WINDOW_SLICES + 1);
    if slices.len() > WINDOW_SLICES {
        return Some(Timestamp::MIN);
    }

    let lifetimes = Lifetimes::of(state, of, &slices);
    let mergeable = slices.split(|slice| is_final(state, on, slice));
    let mut adjacent = mergeable.flat_map(|slices| slices.chunk_by(|a, b| partition.can_join(a, b)));
    if adjacent.any(|slices| policy.find_run(slices, |slices| lifetimes.together(slices)).is_some()) {
        return Some(Timestamp::MIN);
    }

    let retention = topic.typed.retention.filter(|_| topic.typed.cleanup_delete)?;
    Some(Age::of_slice(partition, first, &state.segments, state.served_level())?.expiry(retention))
}

/// Whether a slice is not merged again. A lower `merge.bytes` lowers this size for the results of merges.
pub(super) fn is_final(state: &State, on: TopicPartition, slice: &Slice) -> bool {
    !slice.is_small()
        || u64::from(slice.length) >= final_bytes(&state.settings.typed)
            && page::has_own_object(state, on, slice)
}
