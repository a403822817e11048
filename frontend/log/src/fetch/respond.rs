//! The last step of a fetch: writes the records in the requested format.

use bytes::{Bytes, BytesMut};
use carnax_core::error_code::ErrorCode;
use carnax_core::id::PartitionIndex;
use carnax_core::json_record::StoredRecord;
use carnax_core::limits;
use carnax_core::offset::Offset;
use carnax_core::problem::Problem;
use carnax_core::record::{BATCH_HEADER_BYTES, BatchError, Record, set_base_offset, stamp_append_time};
use carnax_frontend_base::cpu_bound::Budget;
use carnax_frontend_base::metadata_client::schemas::RecordEncoding;

use super::failure::damaged_batch;
use super::keyed::{END_EVENT_ID, end_event, end_header};
use super::memory::FetchMemory;
use super::record_writer::RecordWriter;
use super::{Fetch, Fetched, FetchedBatch};
use crate::read_cache::SHARED_BYTES_MIN;

/// A JSON response has at most this size or one record, even if it ends within a batch: records can be many times larger
/// in JSON than in their batch.
const JSON_BYTES_MAX: usize = 64 * 1024 * 1024;
/// The same limit for a chunk of an event stream or a download.
const EVENTS_BYTES_MAX: usize = 1024 * 1024;
/// Room for the fields of a response around its only record.
const OTHER_FIELDS_BYTES: usize = 8 * 1024;

/// A response body.
#[derive(Debug)]
pub struct Written {
    pub body: Bytes,
    /// The start of the next fetch.
    pub next_offset: Offset,
    /// Whether the requested key has ended. It is set only in event streams.
    pub(crate) is_end: bool,
}

/// The layout of a JSON response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Layout {
    /// `{"records":[…],"next_offset":…}`
    Json,
    /// One record per line.
    Lines,
}

/// The maximum size of a response with records. Without it, only the limits of the request apply.
///
/// Programs that embed a frontend set it as a request extension if they cannot send larger responses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ResponseLimit {
    /// Bytes of record batches.
    pub batch_bytes: u64,
    /// Bytes of JSON. The response has room for twice as many, because it carries the JSON in a string.
    pub text_bytes: usize,
}

/// The space for records in a JSON response.
#[derive(Debug, Clone, Copy)]
pub struct JsonSpace {
    pub bytes: usize,
    /// Whether the first record is written even if it is larger.
    pub first_may_exceed: bool,
    /// A larger first record is also written if it has at most this size with the escape sequences of a JSON string.
    pub escaped_bytes: usize,
}

impl ResponseLimit {
    /// The size of a text in a JSON string.
    pub fn escaped_bytes(text: &[u8]) -> usize {
        let escaped = |byte: &u8| match byte {
            b'"' | b'\\' | b'\n' | b'\r' | b'\t' => 2,
            0..0x20 => 6,
            _ => 1,
        };
        text.iter().map(escaped).sum()
    }

    /// Whether a response with only this JSON fits.
    pub fn fits(self, text: &[u8]) -> bool {
        text.len() <= self.text_bytes || JsonSpace::of(Some(self)).fits_escaped(text)
    }
}

impl JsonSpace {
    /// The space in a response with this limit.
    pub fn of(limit: Option<ResponseLimit>) -> Self {
        match limit {
            Some(ResponseLimit { text_bytes, .. }) => Self {
                bytes: text_bytes,
                first_may_exceed: false,
                escaped_bytes: text_bytes.saturating_mul(2).saturating_sub(OTHER_FIELDS_BYTES),
            },
            None => Self { bytes: JSON_BYTES_MAX, first_may_exceed: true, escaped_bytes: 0 },
        }
    }

    /// Whether a first record with this text is written although it exceeds [`bytes`](Self::bytes).
    pub fn admits_first(&self, text: &[u8]) -> bool {
        self.first_may_exceed || self.fits_escaped(text)
    }

    /// Whether a text is within [`escaped_bytes`](Self::escaped_bytes).
    pub fn fits_escaped(&self, text: &[u8]) -> bool {
        text.len() <= self.escaped_bytes && ResponseLimit::escaped_bytes(text) <= self.escaped_bytes
    }
}

impl Written {
    /// Reserves memory for the body until it is sent.
    ///
    /// # Errors
    /// `too_many_requests` if the memory is exhausted.
    pub fn held_by(self, memory: &FetchMemory) -> Result<Self, Problem> {
        Ok(Self { body: memory.hold(self.body, None)?, ..self })
    }
}

impl Fetched {
    /// Whether there are no records at or after `next_offset`.
    pub fn caught_up(&self, next_offset: Offset) -> bool {
        next_offset >= self.high_watermark
    }

    /// The writer for as many of the records as a response can have.
    ///
    /// # Errors
    /// As [`RecordWriter::new`].
    pub async fn writer(&self, encoding: RecordEncoding, fetch: &Fetch) -> Result<RecordWriter, Problem> {
        RecordWriter::new(encoding, fetch, |budget, used| {
            let _ = self.for_each_record(budget, limits::FETCH_RECORDS_MAX, |_, record| {
                used.add(self.topic_id, record)
            });
        })
        .await
    }

    /// Writes up to `max_records` records as JSON.
    ///
    /// # Errors
    /// `damaged_batch` if the first record is damaged, `too_large` if there is no space for it.
    pub fn write_json(
        &self,
        layout: Layout,
        writer: &RecordWriter,
        max_records: u32,
        space: JsonSpace,
    ) -> Result<Written, Problem> {
        writer.with_records(|budget| {
            let mut out = Vec::new();
            let next_offset = match layout {
                Layout::Json => {
                    out.push(b'{');
                    self.write_fields(&mut out, budget, writer, max_records, space)?
                }
                Layout::Lines => {
                    self.write_records(&mut out, budget, max_records, space, |out, stored| {
                        writer.write(out, stored);
                        out.push(b'\n');
                    })?
                }
            };
            Ok(Written { body: out.into(), next_offset, is_end: false })
        })
    }

    /// Writes a chunk of lines with the records before `end`, each with its partition.
    ///
    /// # Errors
    /// `damaged_batch` if the first record is damaged.
    pub fn write_lines(
        &self,
        writer: &RecordWriter,
        partition: PartitionIndex,
        end: Offset,
    ) -> Result<Written, Problem> {
        writer.with_records(|budget| {
            let mut out = Vec::new();
            let next_offset = self.for_each_record(budget, u32::MAX, |offset, record| {
                if offset < end {
                    writer.write(&mut out, &stored(Some(partition), offset, record));
                    out.push(b'\n');
                }
                offset < end && out.len() < EVENTS_BYTES_MAX
            })?;
            Ok(Written { body: out.into(), next_offset, is_end: false })
        })
    }

    /// Writes `"records":[…],…}` with up to `max_records` records. Returns the start of the next fetch.
    ///
    /// # Errors
    /// As [`write_json`](Self::write_json). `out` can then contain some of the text.
    pub(super) fn write_fields(
        &self,
        out: &mut Vec<u8>,
        budget: &mut Budget,
        writer: &RecordWriter,
        max_records: u32,
        space: JsonSpace,
    ) -> Result<Offset, Problem> {
        out.extend_from_slice(b"\"records\":[");
        let start = out.len();
        let next_offset = self.write_records(out, budget, max_records, space, |out, stored| {
            if out.len() > start {
                out.push(b',');
            }
            writer.write(out, stored);
        })?;
        let partition = self
            .filter
            .as_ref()
            .map(|filter| format!("\"partition\":{},{}", filter.partition, filter.other_partitions));
        let tail = format!(
            "],{}\"next_offset\":{next_offset},\"high_watermark\":{},\"log_start_offset\":{},\"caught_up\":{},\"topic_id\":\"{}\"}}",
            partition.unwrap_or_default(),
            self.high_watermark,
            self.log_start,
            self.caught_up(next_offset),
            self.topic_id,
        );
        out.extend_from_slice(tail.as_bytes());
        Ok(next_offset)
    }

    /// Calls `write` for up to `max_records` records, and removes the last one if it exceeds the space. Returns the start
    /// of the next fetch.
    fn write_records(
        &self,
        out: &mut Vec<u8>,
        budget: &mut Budget,
        max_records: u32,
        space: JsonSpace,
        write: impl Fn(&mut Vec<u8>, &StoredRecord<'_>),
    ) -> Result<Offset, Problem> {
        let start = out.len();
        let mut removed = None;
        let next_offset = self.for_each_record(budget, max_records, |offset, record| {
            let before = out.len();
            let is_first = before == start;
            let record = stored(None, offset, record);
            // The text of a large record is not written only to be removed again.
            let bytes = record.bytes();
            let exceeds = bytes > limits::BATCH_BYTES_MAX && before - start + bytes > space.bytes;
            if exceeds && !(is_first && space.first_may_exceed) {
                removed = Some((offset, bytes, is_first));
                return false;
            }
            write(out, &record);
            if out.len() - start > space.bytes && !(is_first && space.admits_first(&out[start..])) {
                removed = Some((offset, out.len() - before, is_first));
                out.truncate(before);
            }
            out.len() - start < space.bytes && removed.is_none()
        })?;
        match removed {
            Some((offset, bytes, true)) => Err(too_large(offset, bytes as u64, space.bytes as u64)),
            Some((offset, ..)) => Ok(offset),
            None => Ok(next_offset),
        }
    }

    /// Checks the size of a response with record batches. Only a single batch can exceed it.
    ///
    /// # Errors
    /// `too_large`
    pub fn check_size(&self, limit: Option<ResponseLimit>) -> Result<(), Problem> {
        let bytes = self.bytes();
        match (limit, self.batches.first()) {
            (Some(ResponseLimit { batch_bytes, .. }), Some(first)) if bytes > batch_bytes => {
                Err(too_large(first.base_offset.max(self.start), bytes, batch_bytes))
            }
            _ => Ok(()),
        }
    }

    /// Returns the batches with their offsets, in several buffers.
    ///
    /// The buffers of the read cache are sent as they are, except for the headers and for parts that use less than half
    /// of a buffer, which would otherwise stay in memory.
    pub fn write_batches(&self) -> Vec<Bytes> {
        self.write_batches_with(|_| ())
    }

    /// As [`write_batches`](Self::write_batches), and changes the start of each batch, which the checksum does not cover.
    pub fn write_batches_with(&self, change: impl Fn(&mut [u8])) -> Vec<Bytes> {
        let mut body = Vec::new();
        let mut copied = BytesMut::with_capacity(self.batches.iter().map(copied_bytes).sum());
        for FetchedBatch { batch, base_offset, append_time } in &self.batches {
            let mut rest = batch.bytes().clone();
            let start = copied.len();
            // The checksum changes with the timestamp, and covers the whole batch.
            let header_bytes = if append_time.is_some() { rest.len() } else { BATCH_HEADER_BYTES };
            rest.split_to(header_bytes).parts().for_each(|part| copied.extend_from_slice(part));
            set_base_offset(&mut copied[start..], *base_offset);
            change(&mut copied[start..]);
            if let Some(append_time) = append_time {
                stamp_append_time(&mut copied[start..], *append_time);
            }
            for part in rest {
                if part.len() < SHARED_BYTES_MIN {
                    copied.extend_from_slice(&part);
                } else {
                    body.extend([copied.split().freeze(), part]);
                }
            }
        }
        body.push(copied.freeze());
        body
    }

    /// Calls `take` for up to `max_records` records, until it returns `false`. Returns the start of the next fetch.
    ///
    /// # Errors
    /// `damaged_batch` if the first record is damaged.
    pub(crate) fn for_each_record(
        &self,
        budget: &mut Budget,
        max_records: u32,
        mut take: impl FnMut(Offset, &Record) -> bool,
    ) -> Result<Offset, Problem> {
        if let Some(filter) = &self.filter {
            return Ok(filter.for_each_record(self.start..self.next_offset, max_records, take));
        }
        let mut taken = 0;
        let mut next_offset = self.start;
        for fetched in &self.batches {
            let damaged = |error: &BatchError| {
                damaged_batch(fetched.base_offset, fetched.end_offset(), &error.to_string())
            };
            let records = fetched.batch.to_batch().and_then(|batch| budget.records(&batch));
            let records = match records {
                Ok(records) => records,
                Err(_) if taken > 0 => return Ok(next_offset),
                Err(error) => return Err(damaged(&error)),
            };
            for record in records {
                let mut record = match record {
                    Ok(record) => record,
                    Err(_) if taken > 0 => return Ok(next_offset),
                    Err(error) => return Err(damaged(&error)),
                };
                let offset = Offset(fetched.base_offset.0.saturating_add(record.offset_delta.into()));
                if offset < self.start {
                    continue;
                }
                if taken == max_records {
                    return Ok(next_offset);
                }
                record.timestamp = fetched.append_time.unwrap_or(record.timestamp);
                let more = take(offset, &record);
                taken += 1;
                next_offset = Offset(offset.0 + 1);
                if !more {
                    return Ok(next_offset);
                }
            }
            next_offset = fetched.end_offset();
        }
        Ok(self.next_offset.max(next_offset))
    }

    /// Writes records as server-sent events. `id` returns the id of an event, given the offset after its record.
    ///
    /// If offsets without records follow, the last event has only an id, so that the client knows that it has read them.
    /// If only one key is requested, this needs a record, and the stream ends after one with the header `end`.
    ///
    /// # Errors
    /// As [`write_json`](Self::write_json).
    pub(crate) fn write_events(
        &self,
        writer: &RecordWriter,
        partition: Option<PartitionIndex>,
        max_records: u32,
        mut id: impl FnMut(Offset) -> String,
    ) -> Result<Written, Problem> {
        writer.with_records(|budget| {
            let mut out = Vec::new();
            let mut is_end = false;
            let mut known = self.start;
            let next_offset = self.for_each_record(budget, max_records, |offset, record| {
                known = Offset(offset.0 + 1);
                let end = self.filter.as_ref().and_then(|_| end_header(record));
                let id = end.map_or_else(|| id(known), |_| END_EVENT_ID.to_owned());
                out.extend_from_slice(format!("id: {id}\ndata: ").as_bytes());
                writer.write(&mut out, &stored(partition, offset, record));
                out.extend_from_slice(b"\n\n");
                if let Some(header) = end {
                    is_end = true;
                    out.extend_from_slice(end_event(header).as_bytes());
                }
                !is_end && out.len() < EVENTS_BYTES_MAX
            })?;
            if next_offset > known && (self.filter.is_none() || !out.is_empty()) {
                out.extend_from_slice(format!("id: {}\n\n", id(next_offset)).as_bytes());
            }
            Ok(Written { body: out.into(), next_offset, is_end })
        })
    }
}

/// The error for records that do not fit into any response, because the frontend is a Lambda function.
fn too_large(offset: Offset, bytes: u64, limit: u64) -> Problem {
    let detail = format!(
        "records at offset {offset} too large for the response of a Lambda function: {bytes} bytes, limit {limit}; read \
         them as JSON with encoding=base64, or through a frontend process"
    );
    Problem::new(ErrorCode::TooLarge, detail).with(|facts| facts.limit = Some(limit))
}

/// About the number of bytes of a batch that a response copies.
fn copied_bytes(FetchedBatch { batch, append_time, .. }: &FetchedBatch) -> usize {
    if append_time.is_some() {
        return batch.bytes().len();
    }
    let small_parts = batch.bytes().parts().map(Bytes::len).filter(|length| *length < SHARED_BYTES_MIN);
    BATCH_HEADER_BYTES + small_parts.sum::<usize>()
}

fn stored(partition: Option<PartitionIndex>, offset: Offset, record: &Record) -> StoredRecord<'_> {
    StoredRecord {
        topic: None,
        partition,
        offset,
        timestamp: record.timestamp,
        key: record.key.as_deref(),
        value: record.value.as_deref(),
        headers: &record.headers,
    }
}
