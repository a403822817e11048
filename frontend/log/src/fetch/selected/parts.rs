//! Reads parts of large batches. A batch has only one checksum, so its first reader notes one for each part.

use std::ops::Range;

use bytes::BytesMut;
use carnax_core::checksum::append_crc32c;
use carnax_core::id::TopicPartition;
use carnax_core::limits;
use carnax_core::offset::{ByteRange, Offset};
use carnax_core::record::BATCH_HEADER_BYTES;
use carnax_core::segment::LocatedBatch;
use carnax_frontend_base::cpu_bound::with_records;

use crate::fetch::FetchedBatch;
use crate::fetch::batch::StoredBatch;
use crate::fetch::failure::ReadFailure;
use crate::fetch::read::SliceRead;
use crate::read_cache::{BatchIndex, BatchPart, Buffers};

/// The size of a part, unless it has only one record.
const PART_BYTES: usize = 16 * 1024;
/// Smaller batches get no index.
pub(super) const INDEXED_BYTES_MIN: u64 = 4 * PART_BYTES as u64;

/// The index of a batch with a valid checksum, if each of its records can be copied into a new batch.
pub(super) fn index_of(batch: &StoredBatch) -> Option<BatchIndex> {
    let can_be_copied = || {
        with_records(|budget| {
            let records = batch.to_batch().and_then(|batch| budget.records(&batch));
            records.is_ok_and(|mut records| {
                records.all(|record| {
                    record.is_ok_and(|record| record.headers.len() <= limits::RECORD_HEADERS_MAX)
                })
            })
        })
    };
    if !batch.is_divisible() || !can_be_copied() {
        return None;
    }

    let part = |bytes: Range<usize>, records_end| {
        let crc32c = checksum(&batch.bytes().slice(bytes.start, bytes.len()));
        Some(BatchPart { records_end, bytes_end: u32::try_from(bytes.end).ok()?, crc32c })
    };
    let (mut parts, mut open) = (Vec::new(), BATCH_HEADER_BYTES..BATCH_HEADER_BYTES);
    for record in 0..batch.record_count() {
        let end = batch.skip_records(open.end, 1)?;
        if !open.is_empty() && end - open.start > PART_BYTES {
            parts.push(part(open.clone(), record)?);
            open.start = open.end;
        }
        open.end = end;
    }
    parts.push(part(open, batch.record_count())?);
    parts.shrink_to_fit();
    Some(BatchIndex { header: batch.bytes().copy_first(BATCH_HEADER_BYTES).freeze(), parts })
}

/// The parts of a batch, each located as if it were a batch, and with its checksum.
pub(super) fn parts_of(index: &BatchIndex, batch: LocatedBatch) -> impl Iterator<Item = (LocatedBatch, u32)> {
    let (mut records, mut bytes) = (0, BATCH_HEADER_BYTES as u64);
    index.parts.iter().map(move |part| {
        let located = LocatedBatch {
            bytes: ByteRange { start: batch.bytes.start + bytes, length: u64::from(part.bytes_end) - bytes },
            base_offset: Offset(batch.base_offset.0 + u64::from(records)),
            offset_count: part.records_end - records,
            ..batch
        };
        (records, bytes) = (part.records_end, part.bytes_end.into());
        (located, part.crc32c)
    })
}

/// The parts of a batch that are within a range, which starts with `bytes`. They are only [excerpts](StoredBatch::excerpt).
/// Stops at the first damaged one.
pub(super) fn extract_parts(
    mut bytes: Buffers,
    range: ByteRange,
    index: &BatchIndex,
    batch: LocatedBatch,
    on: TopicPartition,
) -> SliceRead {
    let mut read = SliceRead::until(Offset::ZERO);
    let is_within =
        |part: &LocatedBatch| (range.start..range.start + range.length).contains(&part.bytes.start);
    for (part, expected) in parts_of(index, batch).filter(|(part, _)| is_within(part)) {
        let records = bytes.split_to(usize::try_from(part.bytes.length).unwrap_or(usize::MAX));
        let actual = checksum(&records);
        let excerpt = StoredBatch::of_records(BytesMut::from(&index.header[..]), records, part.offset_count);
        let Some(batch) = excerpt.filter(|_| actual == expected) else {
            let reason = format!("checksum mismatch: expected {expected:08x}, actual {actual:08x}");
            read.damage =
                Some(ReadFailure::Damaged { on, from: part.base_offset, to: part.end_offset(), reason });
            break;
        };
        read.batches.push(FetchedBatch { batch, base_offset: part.base_offset, append_time: None });
        read.next_offset = part.end_offset();
    }
    read
}

fn checksum(bytes: &Buffers) -> u32 {
    bytes.parts().fold(0, |crc32c, part| append_crc32c(crc32c, part))
}
