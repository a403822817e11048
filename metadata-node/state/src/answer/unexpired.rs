//! Where the records begin that a retention keeps.

use std::time::Duration;

use carnax_core::offset::Offset;
use carnax_core::problem::Problem;
use carnax_core::time::Timestamp;
use carnax_rpc::FindUnexpired;

use crate::State;
use crate::feature_level::FeatureLevel;
use crate::log::partition::Partition;
use crate::maintenance::retention::Age;

/// The first offset of each partition that would not have expired; 0 if none has. Queues and tables can keep earlier ones.
///
/// # Errors
/// `topic_not_found`.
pub fn find_unexpired(state: &State, request: &FindUnexpired) -> Result<Vec<Offset>, Problem> {
    let (_, topic) = state.topics.resolve(&request.topic)?;
    let retention = Duration::from_millis(request.retention_ms);
    Ok(topic
        .partitions
        .iter()
        .map(|partition| first_unexpired(state, partition, retention, request.time))
        .collect())
}

/// An offset below which all records are older than a retention, including those that have left the log.
///
/// An empty log shows nothing about them. Neither does one whose records expire by their timestamps, which have no order.
pub(super) fn expired_until(
    state: &State,
    partition: &Partition,
    retention: Duration,
    time: Timestamp,
) -> Option<Offset> {
    let level = state.served_level();
    let is_known = level >= FeatureLevel::AGE_FROM_APPEND
        && Age::at(partition, partition.log_start, &state.segments, level).is_some();
    is_known.then(|| first_unexpired(state, partition, retention, time))
}

/// The first offset that has not expired at a time, by bisection: records expire in the order of their appends.
pub(super) fn first_unexpired(
    state: &State,
    partition: &Partition,
    retention: Duration,
    time: Timestamp,
) -> Offset {
    let level = state.served_level();
    let has_expired = |offset: u64| {
        let age = Age::at(partition, Offset(offset), &state.segments, level);
        age.is_none_or(|age| age.expiry(retention) < time)
    };
    if !has_expired(partition.log_start.0) {
        return Offset::ZERO;
    }

    let mut candidates = partition.log_start.0..partition.end.0;
    while !candidates.is_empty() {
        let middle = candidates.start.midpoint(candidates.end);
        if has_expired(middle) {
            candidates.start = middle + 1;
        } else {
            candidates.end = middle;
        }
    }
    Offset(candidates.start)
}
