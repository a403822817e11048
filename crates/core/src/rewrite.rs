//! Rewrites the batches of neighbouring slices as one slice: sets their final offsets and timestamps, omits removed
//! records, and packs small batches that a frontend encoded into larger ones. A producer's own batch stays whole unless
//! it loses records, and shares the memory of its source if it already has its final header.
//!
//! Maintenance workers and the metadata leader use it.

mod packer;

use std::fmt;

use bytes::Bytes;

use self::packer::{PackedBatch, Packer};
use crate::id::TopicPartition;
use crate::offset::Offset;
use crate::record::fetched::FetchedEntry;
use crate::record::{Batch, Record, set_base_offset, stamp_append_time};
use crate::segment::{Footer, PartitionBatches};
use crate::segment::{PlannedSlice, SourceSlice};
use crate::time::Timestamp;

/// Smaller batches that a frontend encoded are packed together.
const SMALL_BATCH_BYTES: usize = 32 * 1024;

/// The batches of a slice.
#[derive(Debug, Clone)]
pub struct SliceContent {
    /// Whole batches.
    pub bytes: Bytes,
    /// For each batch, whether a frontend encoded it.
    pub encoded_by_frontend: Vec<bool>,
}

impl SliceContent {
    /// Extracts a slice from its object.
    ///
    /// # Errors
    /// Describes why the object does not contain the slice.
    pub fn of_object(object: &Bytes, on: TopicPartition, slice: &PlannedSlice) -> Result<Self, String> {
        let footer = Footer::parse(object, object.len() as u64).map_err(|error| error.to_string())?;
        let view = footer.view(on, slice.bytes, slice.base_offset).map_err(|error| error.to_string())?;
        let encoded_by_frontend = view.batches().map(|batch| batch.encoded_by_frontend).collect();
        let index = |position: u64| usize::try_from(position).unwrap_or(usize::MAX);
        let range = index(slice.bytes.start)..index(slice.bytes.start + slice.bytes.length);
        let bytes = object.get(range).ok_or("slice outside the object")?;
        Ok(Self { bytes: object.slice_ref(bytes), encoded_by_frontend })
    }
}

/// Neighbouring slices of one partition that are rewritten together.
#[derive(Debug, Clone, Copy)]
pub struct Part<'a> {
    pub on: TopicPartition,
    /// Whether records get the timestamp of their append.
    pub stamp: bool,
    /// In order. Batches without records fill the holes between them.
    pub slices: &'a [SourceSlice],
}

/// The records to keep.
pub enum Keep<'a> {
    /// All records.
    All,
    /// The records for which the function returns true. It is called once per record, in order.
    Where(&'a mut dyn FnMut(Offset, &Record) -> bool),
}

impl fmt::Debug for Keep<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::All => "All",
            Self::Where(_) => "Where",
        })
    }
}

/// A rewritten part.
#[derive(Debug)]
pub struct Rewritten {
    /// The batches, in order; they cover exactly the offsets of the part.
    pub unit: Vec<PartitionBatches>,
    /// The number of removed records.
    pub dropped: u64,
    /// The largest timestamp of the remaining records, −1 if there are none.
    pub max_timestamp: Timestamp,
}

/// Rewrites a part into one unit of a new segment. `read` returns the content of a slice.
///
/// # Errors
/// Describes the first damaged source.
pub fn rewrite<'a>(
    part: Part<'a>,
    read: impl Fn(&SourceSlice) -> Result<SliceContent, String>,
    keep: Keep<'a>,
) -> Result<Rewritten, String> {
    rewrite_from(Offset::ZERO, part, read, keep)
}

/// Same as [`rewrite`], but the unit has neither the records nor the offsets below `start`, which must be below the end of
/// the part.
///
/// # Errors
/// Describes the first damaged source.
pub fn rewrite_from<'a>(
    start: Offset,
    part: Part<'a>,
    read: impl Fn(&SourceSlice) -> Result<SliceContent, String>,
    keep: Keep<'a>,
) -> Result<Rewritten, String> {
    let mut rewriting = Rewriting::new(start, part, keep);
    for source in part.slices {
        let found = read(source);
        let added = found.and_then(|content| rewriting.add(&source.slice, content));
        added.map_err(|reason| in_slice(&source.slice, &reason))?;
    }
    Ok(rewriting.finish())
}

/// Turns one entry of a Kafka log, in any format and of any size, into batches with the same offsets. They start at the
/// first record that is not below `from`, and end with the last record.
///
/// # Errors
/// Describes the damage, or the record that is too large.
#[doc(hidden)]
pub fn repack(entry: Bytes, from: Offset) -> Result<Vec<Batch>, String> {
    let entry = FetchedEntry::read(entry).map_err(|error| error.to_string())?;
    let (mut packer, mut first, mut end) = (None, None, Offset::ZERO);
    for record in entry.records {
        let (offset, record) = record.map_err(|error| error.to_string())?;
        let offset =
            u64::try_from(offset).ok().map(Offset).filter(|offset| (end..Offset::MAX).contains(offset));
        let offset = offset.filter(|offset| offset.since(*first.get_or_insert(*offset)) < 1 << 31);
        let offset = offset.ok_or("offsets of records out of order")?;
        end = Offset(offset.0 + 1);
        if offset >= from {
            packer.get_or_insert_with(|| Packer::new(offset)).pack(
                &record,
                record.timestamp,
                offset,
                entry.compression,
            )?;
        }
    }
    let mut batches = Vec::new();
    for PackedBatch { batch, .. } in packer.map(|packer| packer.finish(end)).unwrap_or_default() {
        let mut bytes = Vec::from(batch.into_bytes());
        if let Some(time) = entry.append_time {
            stamp_append_time(&mut bytes, time);
        }
        batches.extend(Batch::parse_next(&mut bytes.into()).map_err(|error| error.to_string())?);
    }
    Ok(batches)
}

/// Calls `visit` for each record of a slice until it returns false.
///
/// # Errors
/// Describes the damage of the slice.
pub fn for_each_record(
    slice: &PlannedSlice,
    mut bytes: Bytes,
    mut visit: impl FnMut(Offset, &Record) -> bool,
) -> Result<(), String> {
    let mut offset = slice.base_offset;
    while let Some(batch) = Batch::parse_next(&mut bytes).map_err(|error| error.to_string())? {
        batch.verify_checksum().map_err(|error| error.to_string())?;
        for record in read(&batch)? {
            let record = record?;
            if !visit(advance(offset, record.offset_delta), &record) {
                return Ok(());
            }
        }
        offset = advance(offset, batch.offset_count());
    }
    check_end(slice, offset)
}

/// Adds the slice to an error message.
pub fn in_slice(slice: &PlannedSlice, reason: &str) -> String {
    format!("offsets {} to {} in {}: {reason}", slice.base_offset, slice.end_offset, slice.segment)
}

struct Rewriting<'a> {
    part: Part<'a>,
    keep: Keep<'a>,
    packer: Packer,
    start: Offset,
    end: Offset,
    dropped: u64,
}

impl<'a> Rewriting<'a> {
    fn new(start: Offset, part: Part<'a>, keep: Keep<'a>) -> Self {
        let start = part.slices.first().map_or(start, |first| first.slice.base_offset.max(start));
        Self { part, keep, packer: Packer::new(start), start, end: start, dropped: 0 }
    }

    fn add(&mut self, slice: &PlannedSlice, content: SliceContent) -> Result<(), String> {
        let SliceContent { mut bytes, encoded_by_frontend } = content;
        let stamp = (self.part.stamp && !slice.rewritten).then_some(slice.append_time);
        let mut offset = slice.base_offset;
        let mut flags = encoded_by_frontend.into_iter();
        while let Some(batch) = Batch::parse_next(&mut bytes).map_err(|error| error.to_string())? {
            batch.verify_checksum().map_err(|error| error.to_string())?;
            let by_frontend = flags.next().ok_or("more batches than in the footer")?;
            let end = advance(offset, batch.offset_count());
            if end > self.start {
                self.add_batch(batch, offset, by_frontend, stamp)?;
            }
            offset = end;
        }
        self.end = offset;
        check_end(slice, offset)
    }

    fn add_batch(
        &mut self,
        batch: Batch,
        base: Offset,
        by_frontend: bool,
        stamp: Option<Timestamp>,
    ) -> Result<(), String> {
        let small = by_frontend && stamp.is_none() && batch.bytes().len() < SMALL_BATCH_BYTES;
        // The records are read twice, because all of them may not fit into memory.
        let mut removed = Vec::new();
        if let Keep::Where(keep) = &mut self.keep {
            for record in read(&batch)? {
                let record = record?;
                if !keep(advance(base, record.offset_delta), &record) {
                    removed.push(record.offset_delta);
                }
            }
        }
        self.dropped += removed.len() as u64;
        if !small && removed.is_empty() && base >= self.start {
            self.packer.put_whole(with_final_header(batch, base, stamp), base, by_frontend);
            return Ok(());
        }
        let compression = batch.compression().map_err(|error| error.to_string())?;
        for record in read(&batch)? {
            let record = record?;
            let offset = advance(base, record.offset_delta);
            if offset >= self.start && removed.binary_search(&record.offset_delta).is_err() {
                let timestamp = stamp.unwrap_or(record.timestamp);
                self.packer.pack(&record, timestamp, offset, compression)?;
            }
        }
        Ok(())
    }

    fn finish(self) -> Rewritten {
        let packed = self.packer.finish(self.end);
        let times = packed.iter().map(|packed| packed.batch.max_timestamp());
        let max_timestamp = times.max().unwrap_or(Timestamp::from_millis(-1));
        let unit = packed.into_iter().map(|PackedBatch { batch, encoded_by_frontend }| PartitionBatches {
            on: self.part.on,
            batches: vec![batch],
            encoded_by_frontend,
        });
        Rewritten { unit: unit.collect(), dropped: self.dropped, max_timestamp }
    }
}

/// The bytes of a batch with its final offset and timestamps. They are copied only if they change.
fn with_final_header(batch: Batch, base: Offset, stamp: Option<Timestamp>) -> Bytes {
    if stamp.is_none() && batch.header().base_offset == base.as_i64() {
        return batch.into_bytes();
    }

    let mut whole = batch.bytes().to_vec();
    set_base_offset(&mut whole, base);
    if let Some(append_time) = stamp {
        stamp_append_time(&mut whole, append_time);
    }
    whole.into()
}

fn read(batch: &Batch) -> Result<impl Iterator<Item = Result<Record, String>>, String> {
    let records = batch.record_stream().map_err(|error| error.to_string())?;
    Ok(records.map(|record| record.map_err(|error| error.to_string())))
}

fn check_end(slice: &PlannedSlice, offset: Offset) -> Result<(), String> {
    let expected = slice.end_offset;
    if offset == expected {
        return Ok(());
    }
    Err(format!("end offset mismatch: expected {expected}, actual {offset}"))
}

fn advance(base: Offset, offsets: u32) -> Offset {
    Offset(base.0.saturating_add(u64::from(offsets)))
}
