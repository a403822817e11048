//! The time before which a partition has no work, and the inputs that this time depends on.
//!
//! It is a lower bound. Queues, tables, pauses of deletions and the plans of workers only postpone work, so it ignores them,
//! and the agenda need not follow their changes. It does not depend on the clock either.

use carnax_core::time::Timestamp;
use carnax_rpc::ClusterSettings;

use crate::State;
use crate::answer::compact::earliest_compaction;
use crate::answer::merge::earliest::earliest_run;
use crate::answer::page::{oldest_if_many, page_slices};
use crate::feature_level::FeatureLevel;
use crate::log::segment::Moment;
use crate::log::topic::{PartitionRef, Topic};
use crate::maintenance::retention::{self, Age};
use crate::maintenance::table::Tables;

/// The due time of a partition that has no work until it changes.
pub(super) const NEVER: Timestamp = Timestamp::from_millis(i64::MAX);

/// What the due times of all partitions depend on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct ClusterInputs {
    settings: ClusterSettings,
    level: FeatureLevel,
    page_slices: u64,
}

impl ClusterInputs {
    pub(super) fn new(state: &State) -> Self {
        Self { settings: state.settings.typed, level: state.served_level(), page_slices: page_slices(state) }
    }
}

/// Whether the partitions that two versions of a topic share have the same due times in both.
pub(super) fn has_same_inputs(old: &Topic, new: &Topic) -> bool {
    old.typed == new.typed
        && old.created == new.created
        && old.deletion.is_some() == new.deletion.is_some()
        && old.partitions.len() == new.partitions.len()
}

/// The earliest time at which a partition may need retention, a merge, key compaction or paging.
pub(super) fn due_time(state: &State, of: PartitionRef<'_>) -> Timestamp {
    let PartitionRef { topic, partition, .. } = of;
    let may_page_in = topic.typed.cleanup_compact && partition.pages.last().is_some();
    if may_page_in || oldest_if_many(state, topic, partition).is_some() {
        return Timestamp::MIN;
    }

    let times = [earliest_retention(state, of), earliest_run(state, of), earliest_compaction(state, of)];
    times.into_iter().flatten().min().unwrap_or(NEVER)
}

fn earliest_retention(state: &State, of: PartitionRef<'_>) -> Option<Timestamp> {
    let PartitionRef { topic, partition, .. } = of;
    if !topic.typed.cleanup_delete || topic.deletion.is_some() {
        return None;
    }

    // At this time, only `retention.bytes` removes records.
    let at = Moment { index: state.applied, time: Timestamp::MIN, level: state.served_level() };
    if retention::log_start(of, &state.segments, &Tables::default(), Vec::new, at, &mut 1).is_some() {
        return Some(Timestamp::MIN);
    }

    let oldest = Age::at(partition, partition.log_start, &state.segments, at.level)?;
    Some(oldest.expiry(topic.typed.retention?))
}
