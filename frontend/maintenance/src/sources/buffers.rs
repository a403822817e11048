//! Large buffers for the slices of a plan, which return to the system as their partitions are rewritten. With an allocation
//! for each slice, the allocator would keep the memory of a plan for each thread that has ever read one.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use bytes::{Bytes, BytesMut};
use carnax_core::id::TopicPartition;
use carnax_core::offset::Offset;
use carnax_core::record::{Batch, set_base_offset};
use carnax_rpc::PlannedSlice;

/// Adjacent partitions with fewer bytes share a buffer. They are often rewritten last, and must not keep a large one.
const BYTES_MIN: usize = 4 * 1024 * 1024;
const BYTES_MAX: usize = 32 * 1024 * 1024;

/// The buffers, by the first of their partitions.
pub(super) struct SliceBuffers(Mutex<BTreeMap<TopicPartition, Buffer>>);

#[derive(Default)]
struct Buffer {
    free: BytesMut,
    /// The bytes that are still to be copied.
    expected: usize,
}

impl SliceBuffers {
    pub(super) fn new(slices: &[(TopicPartition, PlannedSlice)]) -> Self {
        let mut sizes: BTreeMap<TopicPartition, usize> = BTreeMap::new();
        for (on, slice) in slices {
            let size = sizes.entry(*on).or_default();
            *size = size.saturating_add(usize::try_from(slice.bytes.length).unwrap_or(usize::MAX));
        }
        let mut buffers: Vec<(TopicPartition, Buffer)> = Vec::new();
        for (on, size) in sizes {
            match buffers.last_mut().filter(|(_, last)| last.expected.max(size) < BYTES_MIN) {
                Some((_, last)) => last.expected = last.expected.saturating_add(size),
                None => buffers.push((on, Buffer { expected: size, ..Buffer::default() })),
            }
        }
        Self(Mutex::new(buffers.into_iter().collect()))
    }

    /// Copies one of the slices that were passed to [`new`](Self::new). Its batches get their final offsets, so that a
    /// rewrite need not copy them again.
    pub(super) fn copy(&self, on: TopicPartition, base_offset: Offset, slice: Bytes) -> Bytes {
        let mut buffers = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let (_, buffer) = buffers.range_mut(..=on).next_back().expect("each partition has a buffer");
        if buffer.free.capacity() < slice.len() {
            buffer.free = BytesMut::with_capacity(buffer.expected.min(BYTES_MAX).max(slice.len()));
        }
        buffer.expected = buffer.expected.saturating_sub(slice.len());
        buffer.free.extend_from_slice(&slice);
        set_offsets(&mut buffer.free, slice, base_offset);
        buffer.free.split().freeze()
    }
}

/// Sets the offsets of the batches in a copy of `slice`. It stops at a damaged one, which the rewrite reports.
fn set_offsets(mut copy: &mut [u8], mut slice: Bytes, mut offset: Offset) {
    while let Ok(Some(batch)) = Batch::parse_next(&mut slice) {
        set_base_offset(copy, offset);
        copy = &mut copy[batch.bytes().len()..];
        offset = Offset(offset.0.saturating_add(batch.offset_count().into()));
    }
}

#[cfg(test)]
mod tests {
    use carnax_core::id::{Incarnation, PartitionIndex, SegmentId, SegmentNumber, TopicId};
    use carnax_core::object_key::SegmentKey;
    use carnax_core::offset::ByteRange;
    use carnax_core::record::{BatchBuilder, Compression, NewRecord};
    use carnax_core::rewrite::{Keep, Part, SliceContent, rewrite};
    use carnax_core::segment::SegmentWriter;
    use carnax_core::time::Timestamp;
    use carnax_rpc::SourceSlice;

    use super::*;

    #[test]
    fn the_batches_of_producers_are_copied_once_unless_they_get_the_append_time() {
        let on = TopicPartition { topic: TopicId::from_bytes([7; 16]), partition: PartitionIndex(0) };
        let mut builder = BatchBuilder::new(1 << 20);
        let record = NewRecord { timestamp: Timestamp::EPOCH, key: None, value: Some(b"v"), headers: &[] };
        (0..2).for_each(|_| builder.push(&record).unwrap());
        let stored = Bytes::from(builder.build(Compression::None).repeat(3));
        let slice = PlannedSlice {
            segment: SegmentKey::appended(Incarnation(1), SegmentId::from_parts(Timestamp::EPOCH, 1)),
            segment_size: 1 << 20,
            bytes: ByteRange { start: 0, length: stored.len() as u64 },
            base_offset: Offset(10),
            end_offset: Offset(16),
            max_timestamp: Timestamp::EPOCH,
            append_time: Timestamp::from_millis(9_000),
            rewritten: false,
            timestamp_type: None,
        };
        let copy = SliceBuffers::new(&[(on, slice)]).copy(on, slice.base_offset, stored);

        for (stamp, expected_shared) in [(false, 3), (true, 0)] {
            let part = Part { on, stamp, slices: &[SourceSlice { segment: SegmentNumber(0), slice }] };
            let content = SliceContent { bytes: copy.clone(), encoded_by_frontend: vec![false; 3] };
            let unit = rewrite(part, |_| Ok(content.clone()), Keep::All).unwrap().unit;
            let offsets =
                unit.iter().flat_map(|entry| &entry.batches).map(|batch| batch.header().base_offset);
            assert_eq!(offsets.collect::<Vec<_>>(), [10, 12, 14]);

            let mut writer = SegmentWriter::new();
            writer.push_unit(unit).unwrap();
            let chunks = writer.seal_without_copies().chunks;
            let shared = chunks.iter().filter(|chunk| copy.as_ptr_range().contains(&chunk.as_ptr()));
            assert_eq!(shared.count(), expected_shared);
        }
    }
}
