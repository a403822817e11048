//! How many offsets a restore skips, so that none that the lost tail has assigned is assigned again.

use std::collections::{BTreeMap, BTreeSet};

use carnax_core::id::TopicPartition;
use carnax_metadata_state::State;
use carnax_metadata_state::restore::{self as state_restore, PartitionEnd};

use super::report::SkippedOffsets;
use super::tail::Tail;

/// The offsets to skip at the end of a partition.
pub(super) struct Gap {
    pub(super) end: PartitionEnd,
    /// Records of the partition in objects after the end of the archive.
    pub(super) tail_records: u64,
    pub(super) offsets: u64,
}

impl Gap {
    pub(super) fn skipped(self) -> Option<SkippedOffsets> {
        let from = self.end.high_watermark;
        let to = from.checked_add(self.offsets).unwrap_or(from);
        (to > from).then_some(SkippedOffsets {
            topic: self.end.topic,
            topic_id: self.end.on.topic,
            partition: self.end.on.partition.0,
            from,
            to,
            tail_records: self.tail_records,
        })
    }
}

/// Skips the records of the tail in each partition, plus the same number again or the margin if that is larger: a
/// former frontend may have written more objects after the survey, and a former leader may have committed them. The
/// cluster of an earlier restore may have run, so the offsets that it skipped are skipped again. `inline` more offsets may
/// have been assigned without an object.
pub(super) fn plan_gaps(
    state: &mut State,
    tail: &Tail,
    later: Option<&State>,
    margin: u32,
    inline: u64,
) -> Vec<Gap> {
    // The lost tail may have added partitions. They are created here, so that they get a gap too. If an
    // operator added them later, they would assign their offsets again from 0.
    let mut last_partitions: BTreeMap<_, TopicPartition> = BTreeMap::new();
    let in_tail: BTreeSet<TopicPartition> = tail.records.keys().chain(tail.skipped.keys()).copied().collect();
    last_partitions.extend(in_tail.into_iter().map(|on| (on.topic, on)));
    for on in last_partitions.into_values() {
        state_restore::grow_topic(state, on);
    }

    let later = later.into_iter().flat_map(state_restore::partition_ends);
    let later_ends: BTreeMap<_, _> = later.map(|end| (end.on, end.high_watermark)).collect();

    // A segment is uploaded before its commit, so the records in unknown objects bound the offsets that
    // uploaded segments got in the tail. Objects that were never committed only make the gap larger, which is
    // harmless. A gap that is too small would give an offset to a second record, which a consumer of the
    // first would skip.
    let gap = |end: PartitionEnd| {
        let archived = later_ends.get(&end.on).map_or(0, |later| later.since(end.high_watermark));
        let tail_records = tail.records.get(&end.on).copied().unwrap_or(0).max(archived);
        let skipped_before = tail.skipped.get(&end.on).copied().unwrap_or(0);
        let unseen = tail_records.max(margin.into());
        let offsets = [tail_records, unseen, skipped_before, inline].into_iter().fold(0, u64::saturating_add);
        let offsets = if state_restore::follows_source(state, end.on) { 0 } else { offsets };
        Gap { end, tail_records, offsets }
    };
    state_restore::partition_ends(state).map(gap).collect()
}
