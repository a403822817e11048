//! Records that expire too soon to be merged.
//!
//! A merge pays off if the merged slice outlives the objects that it replaces, which are kept for `delete.grace.ms`.
//! Records that expire earlier would only be stored twice until then. They are merged nevertheless if memory is scarce.
//! So are those with most of their time ahead, because readers would otherwise need a request for each append.
//! Records that are held beyond their expiry are expected to stay.

use carnax_core::offset::Offset;
use carnax_core::time::Timestamp;

use crate::State;
use crate::answer::lifetimes::holds;
use crate::answer::unexpired::first_unexpired;
use crate::log::topic::PartitionRef;
use crate::maintenance::retention::Age;

/// Merges skip at most the last part in this many of a retention.
const SKIPPED_FRACTION: u32 = 4;

/// The first offset that is worth merging: retention will remove all records below it within `delete.grace.ms`, and they are
/// in the last quarter of their retention.
pub(super) fn first_lasting(state: &State, of: PartitionRef<'_>, now: Timestamp) -> Offset {
    let (config, partition) = (&of.topic.typed, of.partition);
    if !config.cleanup_delete || !state.merges_can_wait() {
        return Offset::ZERO;
    }
    let grace = state.settings.typed.delete_grace;
    let by_age = config.retention.map(|retention| {
        let soon = grace.min(retention / SKIPPED_FRACTION);
        let time = state.retention_time(now, Some(retention)).saturating_add(soon);
        first_unexpired(state, partition, retention, time)
    });
    let by_bytes = config.retention_bytes.map(|kept| {
        // The same number of bytes is expected to arrive as in the last period of this length.
        let recent = partition.slices.first_reaching(now.saturating_sub(grace));
        let arriving = recent.map_or(0, |first| partition.slices.bytes_from(first.base));
        let arriving = arriving.min(kept / u64::from(SKIPPED_FRACTION));
        let removed = partition.slices.summary().bytes.saturating_add(arriving).saturating_sub(kept);
        partition.slices.first_beyond(removed).map_or(partition.end, |slice| slice.base)
    });
    let scheduled = state.groups.queues.marks.first_after(of.on, now.saturating_add(grace));
    by_age.max(by_bytes).unwrap_or(Offset::ZERO).min(scheduled).min(first_held(state, of, now))
}

/// The first offset that only a hold keeps. A queue or table that keeps up holds records too, but none that have expired.
fn first_held(state: &State, of: PartitionRef<'_>, now: Timestamp) -> Offset {
    let (config, partition) = (&of.topic.typed, of.partition);
    let level = state.served_level();
    let has_expired = |offset: &Offset| {
        let age = || Age::at(partition, *offset, &state.segments, level);
        config.retention.is_some_and(|retention| age().is_some_and(|age| age.expiry(retention) < now))
            || config.retention_bytes.is_some_and(|kept| partition.slices.bytes_from(*offset) > kept)
    };
    if !has_expired(&partition.log_start) {
        return Offset::MAX;
    }

    let grace = state.settings.typed.delete_grace;
    let lasting = holds(state, of, now).into_iter().filter(|(_, wait)| *wait > grace);
    lasting.map(|(from, _)| from).filter(has_expired).min().unwrap_or(Offset::MAX)
}
