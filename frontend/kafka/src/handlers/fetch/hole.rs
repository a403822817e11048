//! Lets clients pass offsets without records at the end of a response.
//!
//! Several clients continue after the last record that they have seen, not after the last offset of its batch. They
//! would fetch a hole again and again, or report a position before it. So the last offset of the hole becomes the marker
//! of an aborted transaction, which clients count as a record and do not deliver.

use bytes::{Bytes, BytesMut};
use carnax_core::checksum;
use carnax_core::offset::Offset;
use carnax_core::record::{
    BatchBuilder, Compression, NewRecord, set_base_offset, set_leader_epoch, stamp_append_time,
};
use carnax_core::time::Timestamp;
use carnax_frontend_base::cpu_bound::with_records;
use carnax_frontend_log::fetch::{Fetched, FetchedBatch};

/// Clients do not validate offsets without a leader epoch.
const NO_LEADER_EPOCH: i32 = -1;

// Positions in the header of a batch. The checksum covers the bytes from the attributes on.
const CHECKSUM_AT: usize = 17;
const ATTRIBUTES_AT: usize = 21;
const LAST_OFFSET_DELTA_AT: usize = 23;

const TRANSACTIONAL_CONTROL_BATCH: u16 = 0b11_0000;
/// Version 0, and the type "abort".
const MARKER_KEY: [u8; 4] = [0; 4];
/// Version 0, and the epoch of the coordinator.
const MARKER_VALUE: [u8; 6] = [0; 6];

/// The batches with their offsets, followed by a marker if the last offset has no record.
pub(super) fn batches_with_marker(mut fetched: Fetched) -> Vec<Bytes> {
    let mut shortened = None;
    while let Some(last) = fetched.batches.last() {
        let end = records_end(last, &fetched);
        if end == last.end_offset() {
            break;
        }
        shortened = (end > fetched.start.max(last.base_offset)).then(|| (end, shorten(last, end)));
        fetched.batches.pop();
        if shortened.is_some() {
            break;
        }
    }
    let mut parts = fetched.write_batches_with(|header| set_leader_epoch(header, NO_LEADER_EPOCH));
    let mut end = fetched.batches.last().map_or(fetched.start, FetchedBatch::end_offset);
    if let Some((shortened_end, batch)) = shortened {
        end = shortened_end;
        parts.push(batch);
    }
    if end < fetched.next_offset {
        parts.push(marker(Offset(fetched.next_offset.0 - 1)));
    }
    parts
}

/// One past the last record of a batch. Returns the end of the batch if the difference has no effect on the client.
fn records_end(last: &FetchedBatch, fetched: &Fetched) -> Offset {
    let records = last.batch.record_count();
    if records == 0 {
        return last.base_offset;
    }
    // This avoids decompression while a client catches up: it gets records, and the next batch has more.
    let is_catching_up = fetched.start <= last.base_offset && last.end_offset() < fetched.high_watermark;
    if is_catching_up || records == last.batch.header().offset_count() {
        return last.end_offset();
    }
    let last_record = with_records(|budget| {
        let batch = last.batch.to_batch().ok()?;
        budget.records(&batch).ok()?.map(|record| record.map(|record| record.offset_delta)).last()?.ok()
    });
    last_record.map_or(last.end_offset(), |delta| Offset(last.base_offset.0 + u64::from(delta) + 1))
}

/// A copy of a batch that ends at `end`.
fn shorten(fetched: &FetchedBatch, end: Offset) -> Bytes {
    let mut batch = BytesMut::from(fetched.batch.bytes().to_bytes());
    let last_offset_delta = i32::try_from(end.since(fetched.base_offset) - 1).unwrap_or(i32::MAX);
    set_field(&mut batch, LAST_OFFSET_DELTA_AT, &last_offset_delta.to_be_bytes());
    set_base_offset(&mut batch, fetched.base_offset);
    set_leader_epoch(&mut batch, NO_LEADER_EPOCH);
    if let Some(append_time) = fetched.append_time {
        stamp_append_time(&mut batch, append_time);
    }
    batch.freeze()
}

/// The end of an aborted transaction that has no producer and no records.
fn marker(offset: Offset) -> Bytes {
    let timestamp = Timestamp::from_millis(-1);
    let record = NewRecord { timestamp, key: Some(&MARKER_KEY), value: Some(&MARKER_VALUE), headers: &[] };
    let mut builder = BatchBuilder::new(usize::MAX);
    builder.push(&record).expect("a marker fits into a batch");
    let mut batch = BytesMut::from(builder.build(Compression::None));
    set_field(&mut batch, ATTRIBUTES_AT, &TRANSACTIONAL_CONTROL_BATCH.to_be_bytes());
    set_base_offset(&mut batch, offset);
    batch.freeze()
}

/// Changes a field that the checksum covers.
fn set_field(batch: &mut [u8], at: usize, value: &[u8]) {
    batch[at..at + value.len()].copy_from_slice(value);
    let checksum = checksum::crc32c(&batch[ATTRIBUTES_AT..]);
    batch[CHECKSUM_AT..ATTRIBUTES_AT].copy_from_slice(&checksum.to_be_bytes());
}
