//! The partitions in which retention is due.

use carnax_core::id::TopicPartition;
use carnax_core::time::Timestamp;

use crate::State;
use crate::log::segment::Moment;
use crate::log::topic::PartitionRef;
use crate::maintenance::retention;

/// Partitions whose log start retention would move, at most `limit`. Visits all partitions, unlike an [`Agenda`](super::Agenda).
pub fn due_retention(state: &State, now: Timestamp, limit: usize) -> Vec<TopicPartition> {
    due_retention_among(state, state.topics.partition_refs(), now, limit)
}

pub(super) fn due_retention_among<'a>(
    state: &State,
    partitions: impl Iterator<Item = PartitionRef<'a>>,
    now: Timestamp,
    limit: usize,
) -> Vec<TopicPartition> {
    let level = state.served_level();
    let due = partitions.filter(|partition| {
        let time = state.retention_time(now, partition.topic.typed.retention);
        let at = Moment { index: state.applied, time, level };
        let holds = || state.groups.queues.holds(&state.topics, at, partition.on);
        partition.topic.deletion.is_none()
            && retention::log_start(*partition, &state.segments, &state.tables, holds, at, &mut 1).is_some()
            && !state.mirrors.leaves_retention_to_source(*partition, level)
    });
    due.map(|partition| partition.on).take(limit).collect()
}
