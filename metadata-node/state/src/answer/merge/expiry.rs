//! Records that expire too soon to be merged.
//!
//! A merge pays off if the merged slice outlives the objects that it replaces, which are kept for `delete.grace.ms`.
//! Records that expire earlier would only be stored twice until then. They are merged nevertheless if memory is scarce.

use std::time::Duration;

use carnax_core::id::TopicPartition;
use carnax_core::offset::Offset;
use carnax_core::time::Timestamp;
use carnax_rpc::TopicConfig;

use crate::State;
use crate::feature_level::FeatureLevel;
use crate::log::partition::Partition;
use crate::maintenance::retention::Age;

/// The first offset that is worth merging: retention will remove all records below it within `delete.grace.ms`.
pub(super) fn first_lasting(
    state: &State,
    on: TopicPartition,
    config: &TopicConfig,
    partition: &Partition,
    now: Timestamp,
) -> Offset {
    if !config.cleanup_delete || !state.merges_can_wait() {
        return Offset::ZERO;
    }
    let grace = state.settings.typed.delete_grace;
    let by_age = config.retention.map(|retention| {
        first_unexpired(state, partition, retention, state.deletion_time(now).saturating_add(grace))
    });
    let by_bytes = config.retention_bytes.map(|kept| {
        // The same number of bytes is expected to arrive as in the last period of this length.
        let recent = partition.slices.first_reaching(now.saturating_sub(grace));
        let arriving = recent.map_or(0, |first| partition.slices.bytes_from(first.base));
        let removed = partition.slices.summary().bytes.saturating_add(arriving).saturating_sub(kept);
        partition.slices.first_beyond(removed).map_or(partition.end, |slice| slice.base)
    });
    let scheduled = state.groups.queues.marks.first_after(on, now.saturating_add(grace));
    by_age.max(by_bytes).unwrap_or(Offset::ZERO).min(scheduled)
}

/// About the first offset that has not expired at a time. The tree of slices can be searched only by timestamp.
fn first_unexpired(state: &State, partition: &Partition, retention: Duration, time: Timestamp) -> Offset {
    if let Some(first) = partition.slices.first_reaching(time.saturating_sub(retention)) {
        return first.base;
    }
    // Records with old timestamps or none expire by the time of their append.
    let level = state.feature_level().unwrap_or(FeatureLevel::UNRECORDED);
    let age = partition.slices.last().and_then(|last| Age::of_slice(partition, last, &state.segments, level));
    if age.is_some_and(|age| age.expiry(retention) >= time) { Offset::ZERO } else { partition.end }
}
