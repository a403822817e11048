//! The ids of the records of an append, for a client that asks for them.
//!
//! The stored response of an append has only the offsets of each partition. The ids follow from it and from the request,
//! provided that the records without key and partition are kept together.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use carnax_core::id::{MessageId, PartitionIndex, TopicPartition};
use carnax_core::offset::Offset;
use carnax_core::partitioner::partition_of;
use carnax_core::topic::TopicName;
use carnax_frontend_base::metadata_client::topics::{Topic, TopicsByName};

use super::acknowledge::Appended;
use super::json_body::RequestRecord;
use super::topic_batch_builder::RoutedRecord;

/// Records that are routed again to find the partition count of an earlier attempt.
const ROUTED_MAX: usize = 1_000_000;

/// What decides the partition of each record of a request, by topic and with its index in the request.
#[derive(Debug, Default)]
pub struct Placements {
    topics: BTreeMap<TopicName, Vec<(usize, Placement)>>,
    records: usize,
}

#[derive(Debug)]
enum Placement {
    Partition(PartitionIndex),
    Key(Bytes),
    Any,
}

/// The appended offsets of the partitions of a topic.
type Offsets = BTreeMap<PartitionIndex, Range<u64>>;

/// Gives the records of a topic that have no partition that of the first record with one, or else the same random one.
pub(super) fn keep_together(topic: &Topic, mut records: Vec<&mut RoutedRecord>, random: u64) {
    let any = PartitionIndex(u32::try_from(random % u64::from(topic.partition_count.max(1))).unwrap_or(0));
    let first = records.iter().find_map(|record| record.partition).unwrap_or(any);
    for record in &mut records {
        record.partition.get_or_insert(first);
    }
}

/// Sorts one value for each record as the unit has the records: by partition, and within it as in the request.
pub(super) fn in_order_of_slices<T: Copy>(partitions: &[TopicPartition], values: &[T]) -> Vec<T> {
    let mut placed: Vec<_> = partitions.iter().zip(values).collect();
    placed.sort_by_key(|(on, _)| **on);
    placed.into_iter().map(|(_, value)| *value).collect()
}

impl Placements {
    pub(super) fn add(
        &mut self,
        topic: &TopicName,
        partition: Option<PartitionIndex>,
        record: &RequestRecord,
    ) {
        let placement = match (partition.or(record.partition), &record.key) {
            (Some(partition), _) => Placement::Partition(partition),
            (None, Some(key)) => Placement::Key(key.clone()),
            (None, None) => Placement::Any,
        };
        self.topics.entry(topic.clone()).or_default().push((self.records, placement));
        self.records += 1;
    }

    /// The ids in the order of the request; `None` if the response to a retry does not determine them.
    pub fn ids(&self, appended: &Appended, topics: &TopicsByName) -> Option<Vec<MessageId>> {
        let (mut ids, mut budget) = (vec![None; self.records], ROUTED_MAX + self.records);
        for (name, records) in &self.topics {
            let topic = topics.get(name)?;
            // The only topic of a retry may have been deleted since.
            let id = if self.topics.len() == 1 { appended.slices.first()?.topic } else { topic.id };
            let slices = appended.slices.iter().filter(|slice| slice.topic == id);
            let offsets: Offsets = slices
                .map(|slice| {
                    (slice.partition, slice.base_offset.0..slice.base_offset.0 + u64::from(slice.records))
                })
                .collect();
            let needs_count =
                offsets.len() > 1 && records.iter().any(|(_, one)| matches!(one, Placement::Key(_)));
            let counts = match (needs_count, appended.duplicate) {
                (false, _) => 1..=1,
                (true, false) => topic.partition_count..=topic.partition_count,
                // The topic may have grown since the first attempt.
                (true, true) if id == topic.id => offsets.last_key_value()?.0.0 + 1..=topic.partition_count,
                (true, true) => return None,
            };
            let mut matches = counts.filter_map(|count| place(records, offsets.clone(), count, &mut budget));
            let placed = matches.next()?;
            if matches.any(|other| other != placed) || budget == 0 {
                return None;
            }
            for ((index, _), (partition, offset)) in records.iter().zip(placed) {
                ids[*index] = Some(MessageId::new(TopicPartition { topic: id, partition }, offset));
            }
        }
        ids.into_iter().collect()
    }
}

/// The position of each record with a partition count; `None` unless they fill exactly the appended offsets.
fn place(
    records: &[(usize, Placement)],
    mut offsets: Offsets,
    count: u32,
    budget: &mut usize,
) -> Option<Vec<(PartitionIndex, Offset)>> {
    let only = offsets.keys().next().copied().filter(|_| offsets.len() == 1);
    let partition = |placement: &Placement| match placement {
        Placement::Partition(partition) => Some(*partition),
        Placement::Key(key) => Some(partition_of(key, count)),
        Placement::Any => None,
    };
    *budget = budget.saturating_sub(offsets.len());
    let (mut placed, mut first) = (Vec::new(), only);
    for (_, placement) in records {
        *budget = budget.checked_sub(1)?;
        first = first.or_else(|| records.iter().find_map(|(_, placement)| partition(placement)));
        let partition = only.or_else(|| partition(placement)).or(first)?;
        placed.push((partition, Offset(offsets.get_mut(&partition)?.next()?)));
    }
    offsets.values().all(Range::is_empty).then_some(placed)
}
