//! Iterates over partitions.

use std::ops::{Bound, RangeBounds};
use std::sync::Arc;

use carnax_core::id::{PartitionIndex, TopicPartition};

use crate::State;
use crate::log::topic::{PartitionRef, Topic};

/// All partitions, starting after `after` and wrapping around, so that repeated calls reach each of them.
pub(super) fn partitions_from(
    state: &State,
    after: Option<TopicPartition>,
) -> impl Iterator<Item = PartitionRef<'_>> {
    let following = partitions_in(state, (after.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded));
    let preceding = after.map(|after| partitions_in(state, (Bound::Unbounded, Bound::Included(after))));
    following.chain(preceding.into_iter().flatten())
}

/// The partitions that two versions of a topic do not share.
pub(super) fn copied_partitions(old: &Topic, new: &Topic) -> impl Iterator<Item = PartitionIndex> {
    let pairs = (0..).zip(old.partitions.iter().zip(&new.partitions));
    pairs.filter(|(_, (old, new))| !Arc::ptr_eq(old, new)).map(|(index, _)| PartitionIndex(index))
}

/// The partitions in a range, in order.
fn partitions_in(
    state: &State,
    range: (Bound<TopicPartition>, Bound<TopicPartition>),
) -> impl Iterator<Item = PartitionRef<'_>> {
    // The topic of an excluded partition may have partitions inside the range.
    let topic_bound = |bound: Bound<TopicPartition>| match bound {
        Bound::Excluded(on) | Bound::Included(on) => Bound::Included(on.topic),
        Bound::Unbounded => Bound::Unbounded,
    };
    let topics = state.topics.by_id.range((topic_bound(range.0), topic_bound(range.1)));
    let partitions = topics.flat_map(|(id, topic)| topic.partition_refs(*id));
    partitions.filter(move |partition| range.contains(&partition.on))
}
