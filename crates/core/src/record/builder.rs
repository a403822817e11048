//! Builds record batches.

use bytes::Bytes;

use crate::checksum;
use crate::limits;
use crate::time::Timestamp;

use super::batch::Batch;
use super::compression::Compression;
use super::header::{
    Attributes, BATCH_HEADER_BYTES, BatchHeader, CRC_AT, CRC_COVERS_FROM, LENGTH_END, MAGIC,
};
use super::records::{DELIVER_AT_HEADER, Header};
use super::varint;

/// The size of a batch with scheduled records, unless it has only one record.
const SCHEDULED_BATCH_BYTES: usize = 16 * 1024;

/// A record to append to a batch.
#[derive(Debug, Clone, Copy)]
pub struct NewRecord<'a> {
    /// The timestamp; any value.
    pub timestamp: Timestamp,
    /// The key; `None` differs from an empty key.
    pub key: Option<&'a [u8]>,
    /// The value; `None` is a tombstone.
    pub value: Option<&'a [u8]>,
    /// The headers. Order and duplicate keys are preserved.
    pub headers: &'a [Header],
}

/// The reason why a record cannot be added to a batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum RecordRefused {
    /// The batch is full; the record fits into an empty batch.
    #[error("record batch is full")]
    Full,
    /// The record exceeds the maximum batch size.
    #[error("record too large: {bytes} bytes as a batch, limit {bytes_max}")]
    TooLong {
        /// Size of a batch with only this record.
        bytes: usize,
        /// Maximum size of a batch.
        bytes_max: usize,
    },
    /// The record has too many headers.
    #[error("too many record headers: {headers}, limit {limit}", limit = limits::RECORD_HEADERS_MAX)]
    TooManyHeaders {
        /// Number of headers.
        headers: usize,
    },
}

/// Creates a batch without records that covers 1 to 2³¹ skipped offsets. As in Kafka, its timestamps are −1.
///
/// # Panics
/// If `offsets` is 0 or larger than 2³¹.
pub fn gap_batch(offsets: u32) -> Batch {
    let last = offsets.checked_sub(1).and_then(|last| i32::try_from(last).ok());
    let mut bytes = vec![0; BATCH_HEADER_BYTES];
    let no_time = Timestamp::from_millis(-1);
    seal(
        &mut bytes,
        BatchHeader {
            last_offset_delta: last.expect("a gap covers 1 to 2^31 offsets"),
            base_timestamp: no_time,
            max_timestamp: no_time,
            ..EMPTY_HEADER
        },
    );
    let batch = Batch::parse_next(&mut bytes.into()).expect("the header is valid");
    batch.expect("the input is not empty")
}

/// Builds one batch from records.
#[derive(Debug, Clone)]
pub struct BatchBuilder {
    bytes_max: usize,
    headers_max: usize,
    isolates_scheduled: bool,
    /// Whether it isolates scheduled records, and has one.
    has_scheduled: bool,
    /// The records, after space for the header.
    bytes: Vec<u8>,
    count: u32,
    /// One past the offset delta of the last record.
    next_delta: u32,
    base_timestamp: Timestamp,
    max_timestamp: Timestamp,
}

impl BatchBuilder {
    /// Creates a builder for a batch of at most `bytes_max` bytes, including the header and before compression; capped
    /// at [`limits::BATCH_BYTES_MAX`].
    pub fn new(bytes_max: usize) -> Self {
        Self {
            headers_max: limits::RECORD_HEADERS_MAX,
            ..Self::for_stored(bytes_max.min(limits::BATCH_BYTES_MAX))
        }
    }

    /// Creates a builder for records that were read from a batch, without the limits for new ones. Above
    /// [`limits::BATCH_BYTES_MAX`], the result is a valid batch only if it compresses well.
    pub(crate) fn for_stored(bytes_max: usize) -> Self {
        Self {
            bytes_max,
            headers_max: usize::MAX,
            isolates_scheduled: false,
            has_scheduled: false,
            bytes: Vec::new(),
            count: 0,
            next_delta: 0,
            base_timestamp: Timestamp::EPOCH,
            max_timestamp: Timestamp::MIN,
        }
    }

    /// Makes a batch with a delivery time full at 16 KiB. Queues read such records one by one, each with its whole batch.
    #[doc(hidden)]
    #[must_use]
    pub fn isolating_scheduled(self) -> Self {
        Self { isolates_scheduled: true, ..self }
    }

    /// Appends a record.
    ///
    /// # Errors
    /// The record does not fit, see [`RecordRefused`]. The builder is then unchanged.
    pub fn push(&mut self, record: &NewRecord<'_>) -> Result<(), RecordRefused> {
        self.push_at(self.next_delta, record)
    }

    /// Appends a record with the given offset delta; skipped offsets become gaps.
    ///
    /// # Errors
    /// Same as [`push`](Self::push).
    ///
    /// # Panics
    /// If the offset delta is not larger than that of the previous record, or is 2³¹ or more.
    pub fn push_at(&mut self, offset_delta: u32, record: &NewRecord<'_>) -> Result<(), RecordRefused> {
        assert!(
            offset_delta >= self.next_delta && offset_delta < 1 << 31,
            "offset deltas increase within a batch"
        );
        if record.headers.len() > self.headers_max {
            return Err(RecordRefused::TooManyHeaders { headers: record.headers.len() });
        }
        let base = if self.count == 0 { record.timestamp } else { self.base_timestamp };
        // Wraps like Kafka's own arithmetic; the reader wraps back.
        let timestamp_delta = record.timestamp.millis().wrapping_sub(base.millis());
        let next_delta = offset_delta + 1;
        let offset_delta = i64::from(offset_delta);
        let body = body_bytes(record, timestamp_delta, offset_delta);
        let length = varint::length(signed(body)) + body;
        let has_scheduled = self.has_scheduled
            || (self.isolates_scheduled
                && record.headers.iter().any(|header| header.key == DELIVER_AT_HEADER));
        let bytes_max = match has_scheduled && !self.is_empty() {
            true => self.bytes_max.min(SCHEDULED_BATCH_BYTES),
            false => self.bytes_max,
        };
        if self.batch_bytes() + length > bytes_max || self.count == limits::BATCH_RECORDS_MAX {
            return Err(self.rejection(record));
        }
        if self.bytes.is_empty() {
            // A large record is often the only one.
            self.bytes.reserve_exact(BATCH_HEADER_BYTES + length);
            self.bytes.resize(BATCH_HEADER_BYTES, 0);
        }
        write_record(&mut self.bytes, record, body, timestamp_delta, offset_delta);
        self.count += 1;
        self.has_scheduled = has_scheduled;
        self.next_delta = next_delta;
        self.base_timestamp = base;
        self.max_timestamp = self.max_timestamp.max(record.timestamp);
        Ok(())
    }

    /// Number of records added.
    pub fn record_count(&self) -> u32 {
        self.count
    }

    /// Whether no record was added.
    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// Size of the batch before compression.
    pub fn batch_bytes(&self) -> usize {
        self.bytes.len().max(BATCH_HEADER_BYTES)
    }

    /// Builds the batch with base offset 0 and no producer. Compression is skipped if it does not reduce the size.
    ///
    /// # Panics
    /// If no record was added.
    pub fn build(self, compression: Compression) -> Bytes {
        let offsets = self.next_delta;
        self.build_spanning(compression, offsets)
    }

    /// Same as [`build`](Self::build), but the batch covers `offsets` offsets; those after the last record are a gap.
    ///
    /// # Panics
    /// If no record was added, or `offsets` is smaller than the records need or larger than 2³¹.
    pub fn build_spanning(mut self, compression: Compression, offsets: u32) -> Bytes {
        assert!(self.count > 0 && offsets >= self.next_delta, "a batch has a record and covers all of them");
        let compression = self.compress(compression);
        let last_offset_delta = i32::try_from(offsets - 1).expect("a batch has at most 2^31 offsets");
        let record_count = i32::try_from(self.count).expect("records are bounded by their limit");
        let header = BatchHeader {
            attributes: Attributes(u16::from(compression.codec())),
            last_offset_delta,
            base_timestamp: self.base_timestamp,
            max_timestamp: self.max_timestamp,
            record_count,
            ..EMPTY_HEADER
        };
        seal(&mut self.bytes, header);
        // Batches are kept longer than their builders, and their memory is accounted by length.
        self.bytes.shrink_to_fit();
        self.bytes.into()
    }

    /// Replaces the records by their compressed form if that is shorter. Returns the codec used.
    fn compress(&mut self, compression: Compression) -> Compression {
        if compression == Compression::None {
            return Compression::None;
        }
        let records = &self.bytes[BATCH_HEADER_BYTES..];
        // Compression to memory does not fail; if it ever does, the uncompressed batch is still valid.
        match compression.compress(records) {
            Ok(compressed) if compressed.len() < records.len() => {
                self.bytes.truncate(BATCH_HEADER_BYTES);
                self.bytes.extend_from_slice(&compressed);
                compression
            }
            _ => Compression::None,
        }
    }

    fn rejection(&self, record: &NewRecord<'_>) -> RecordRefused {
        let alone = body_bytes(record, 0, 0);
        let bytes = BATCH_HEADER_BYTES + varint::length(signed(alone)) + alone;
        if bytes > self.bytes_max {
            RecordRefused::TooLong { bytes, bytes_max: self.bytes_max }
        } else {
            RecordRefused::Full
        }
    }
}

/// Header of an empty batch without a producer.
const EMPTY_HEADER: BatchHeader = BatchHeader {
    base_offset: 0,
    batch_length: 0,
    partition_leader_epoch: -1,
    magic: MAGIC,
    crc: 0,
    attributes: Attributes(0),
    last_offset_delta: 0,
    base_timestamp: Timestamp::EPOCH,
    max_timestamp: Timestamp::EPOCH,
    producer_id: -1,
    producer_epoch: -1,
    base_sequence: -1,
    record_count: 0,
};

/// Writes the header, with length and checksum, before the records.
pub(super) fn seal(bytes: &mut [u8], header: BatchHeader) {
    let batch_length = i32::try_from(bytes.len() - LENGTH_END).expect("batches are bounded by their limit");
    let mut fixed = Vec::with_capacity(BATCH_HEADER_BYTES);
    BatchHeader { batch_length, ..header }.write(&mut fixed);
    bytes[..BATCH_HEADER_BYTES].copy_from_slice(&fixed);
    let crc = checksum::crc32c(&bytes[CRC_COVERS_FROM..]);
    bytes[CRC_AT..CRC_COVERS_FROM].copy_from_slice(&crc.to_be_bytes());
}

fn write_record(
    out: &mut Vec<u8>,
    record: &NewRecord<'_>,
    body: usize,
    timestamp_delta: i64,
    offset_delta: i64,
) {
    varint::write(out, signed(body));
    out.push(0);
    varint::write(out, timestamp_delta);
    varint::write(out, offset_delta);
    write_nullable(out, record.key);
    write_nullable(out, record.value);
    varint::write(out, signed(record.headers.len()));
    for header in record.headers {
        write_nullable(out, Some(&header.key));
        write_nullable(out, header.value.as_deref());
    }
}

fn write_nullable(out: &mut Vec<u8>, bytes: Option<&[u8]>) {
    varint::write(out, bytes.map_or(-1, |bytes| signed(bytes.len())));
    out.extend_from_slice(bytes.unwrap_or_default());
}

/// Length of a record without its length field.
fn body_bytes(record: &NewRecord<'_>, timestamp_delta: i64, offset_delta: i64) -> usize {
    let headers: usize = record
        .headers
        .iter()
        .map(|header| nullable_bytes(Some(&header.key)) + nullable_bytes(header.value.as_deref()))
        .sum();
    1 + varint::length(timestamp_delta)
        + varint::length(offset_delta)
        + nullable_bytes(record.key)
        + nullable_bytes(record.value)
        + varint::length(signed(record.headers.len()))
        + headers
}

fn nullable_bytes(bytes: Option<&[u8]>) -> usize {
    bytes.map_or(1, |bytes| varint::length(signed(bytes.len())) + bytes.len())
}

fn signed(length: usize) -> i64 {
    i64::try_from(length).expect("memory is smaller than 2^63 bytes")
}
