//! Divides slices among objects by their number of batches.
//!
//! The batches of producers are never packed together. Many tiny ones therefore reach the limit of an object before its
//! target size.

use carnax_core::limits;
use carnax_core::record::BATCH_HEADER_BYTES;
use carnax_rpc::{MergePart, SourceSlice};

/// The batches of the sources of one object. The rest is for batches without records, of which a hole between two sources
/// needs up to two.
pub(super) const SOURCE_BATCHES_MAX: usize = limits::SEGMENT_BATCHES_MAX - 2 * limits::MERGE_SLICES_MAX;

/// Two small slices always fit into one object, so that each merge reduces their number.
const _: () =
    assert!(2 * limits::MERGED_BYTES_ENOUGH / BATCH_HEADER_BYTES as u64 <= SOURCE_BATCHES_MAX as u64);

/// The number of slices, from the first on, whose batches fit into one object; at least one.
pub(super) fn fitting(batches: impl Iterator<Item = usize>, batches_max: usize) -> usize {
    let mut sum = 0_usize;
    let first = batches.take_while(|batches| {
        sum = sum.saturating_add(*batches);
        sum <= batches_max
    });
    first.count().max(1)
}

/// Divides the parts of a merge among objects. A part with too many batches for one object is shortened: a later plan
/// contains the rest.
pub(super) fn divide(
    parts: Vec<MergePart>,
    batches_max: usize,
    batches: impl Fn(&SourceSlice) -> usize,
) -> Vec<Vec<MergePart>> {
    let mut objects: Vec<Vec<MergePart>> = Vec::new();
    let mut room = 0;
    for mut part in parts {
        part.slices.truncate(fitting(part.slices.iter().map(&batches), batches_max));
        let needed: usize = part.slices.iter().map(&batches).sum();
        match objects.last_mut().filter(|_| needed <= room) {
            Some(object) => object.push(part),
            None => {
                objects.push(vec![part]);
                room = batches_max;
            }
        }
        room = room.saturating_sub(needed);
    }
    objects
}

#[cfg(test)]
mod tests {
    use carnax_core::id::{Incarnation, PartitionIndex, SegmentId, SegmentNumber, TopicId, TopicPartition};
    use carnax_core::object_key::SegmentKey;
    use carnax_core::offset::{ByteRange, Offset};
    use carnax_core::time::Timestamp;
    use carnax_rpc::PlannedSlice;

    use super::*;

    /// Slices with these numbers of batches, which are also their segment numbers.
    fn part(partition: u32, batches: &[u64]) -> MergePart {
        let slice = PlannedSlice {
            segment: SegmentKey::appended(Incarnation(1), SegmentId::from_parts(Timestamp::EPOCH, 1)),
            segment_size: 100,
            bytes: ByteRange { start: 8, length: 50 },
            base_offset: Offset(0),
            end_offset: Offset(1),
            max_timestamp: Timestamp::EPOCH,
            append_time: Timestamp::EPOCH,
            rewritten: false,
            timestamp_type: None,
        };
        let on = TopicPartition { topic: TopicId::from_bytes([7; 16]), partition: PartitionIndex(partition) };
        let slices = batches.iter().map(|batches| SourceSlice { segment: SegmentNumber(*batches), slice });
        MergePart { on, stamp: false, slices: slices.collect() }
    }

    #[test]
    fn each_object_has_at_most_the_allowed_number_of_batches() {
        let parts = vec![part(0, &[3, 4, 5, 6]), part(1, &[2, 1]), part(2, &[1, 9]), part(3, &[0])];
        let objects = divide(parts, 10, |source| usize::try_from(source.segment.0).unwrap());
        let slices = |object: &Vec<MergePart>| -> Vec<(u32, usize)> {
            object.iter().map(|part| (part.on.partition.0, part.slices.len())).collect()
        };
        let divided: Vec<_> = objects.iter().map(slices).collect();
        assert_eq!(divided, [vec![(0, 2), (1, 2)], vec![(2, 2), (3, 1)]]);
    }
}
