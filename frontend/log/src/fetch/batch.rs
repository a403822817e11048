//! A batch as it is stored, whose bytes can be in several buffers of the read cache.

use std::ops::Range;

use bytes::{Bytes, BytesMut};
use carnax_core::record::{BATCH_HEADER_BYTES, Batch, BatchError, BatchHeader, Compression, varint};
use carnax_core::time::Timestamp;

use crate::read_cache::{Buffers, SHARED_BYTES_MIN};

/// Positions of the fields of the header that depend on the number of records. Each has four bytes.
const LENGTH_AT: usize = 8;
const LAST_OFFSET_DELTA_AT: usize = 23;
const RECORD_COUNT_AT: usize = 57;
/// The most bytes of the length of a record that fits into a batch.
const RECORD_LENGTH_BYTES_MAX: usize = 4;

#[derive(Debug, Clone)]
pub struct StoredBatch {
    header: BatchHeader,
    bytes: Buffers,
}

impl StoredBatch {
    /// Removes the first batch from concatenated batches; `None` if `input` is empty.
    ///
    /// # Errors
    /// As [`Batch::parse_next`]; `input` is then unchanged.
    pub(super) fn parse_next(input: &mut Buffers) -> Result<Option<Self>, BatchError> {
        if input.is_empty() {
            return Ok(None);
        }
        let (header, length) = match input.parts().next() {
            Some(part) if part.len() >= BATCH_HEADER_BYTES => BatchHeader::peek(part)?,
            _ => BatchHeader::peek(&input.copy_first(BATCH_HEADER_BYTES))?,
        };
        if length > input.len() {
            return Err(BatchError::Truncated { needed: length, available: input.len() });
        }
        Ok(Some(Self { header, bytes: input.split_to(length) }))
    }

    /// # Errors
    /// `Checksum`.
    pub(super) fn verify_checksum(&self) -> Result<(), BatchError> {
        self.header.verify_checksum(self.bytes.parts())
    }

    pub fn header(&self) -> &BatchHeader {
        &self.header
    }

    pub fn bytes(&self) -> &Buffers {
        &self.bytes
    }

    /// Number of records, according to the header.
    pub fn record_count(&self) -> u32 {
        u32::try_from(self.header.record_count).unwrap_or(0)
    }

    pub fn max_timestamp(&self) -> Timestamp {
        self.header.max_timestamp
    }

    /// Returns the batch in one buffer, for reading its records. Copies it if it is in several.
    ///
    /// # Errors
    /// None: the header was valid before.
    pub fn to_batch(&self) -> Result<Batch, BatchError> {
        let mut bytes: Bytes = self.bytes.to_bytes();
        let available = bytes.len();
        let batch = Batch::parse_next(&mut bytes)?;
        batch.ok_or(BatchError::Truncated { needed: BATCH_HEADER_BYTES, available })
    }

    /// A batch that shares only buffers of which it uses much.
    pub(super) fn detached(&self) -> Self {
        let length = self.bytes.len();
        let copy = || Buffers::from_iter([self.bytes.copy_first(length).freeze()]);
        Self {
            header: self.header,
            bytes: if length < SHARED_BYTES_MIN { copy() } else { self.bytes.clone() },
        }
    }

    /// Returns the records at these ascending positions as a batch, without copying or decoding any record. It is only for
    /// reading them, because its checksum is wrong.
    ///
    /// Returns `None` if the batch is compressed, has offsets without records, or has an invalid record length.
    pub(super) fn excerpt(&self, ranges: impl Iterator<Item = Range<u32>>) -> Option<Self> {
        if !self.is_divisible() {
            return None;
        }
        let (mut records, mut count) = (Buffers::default(), 0_u32);
        let (mut position, mut passed) = (BATCH_HEADER_BYTES, 0);
        for range in ranges {
            if range.is_empty() || range.end > self.record_count() {
                return None;
            }
            let start = self.skip_records(position, range.start.checked_sub(passed)?)?;
            (position, passed) = (self.skip_records(start, range.end - range.start)?, range.end);
            records.extend(self.bytes.slice(start, position - start));
            count += range.end - range.start;
        }
        Self::of_records(self.bytes.copy_first(BATCH_HEADER_BYTES), records, count)
    }

    /// An [excerpt](Self::excerpt) from the header of a batch and some of its records.
    pub(super) fn of_records(mut header: BytesMut, records: Buffers, count: u32) -> Option<Self> {
        let batch_length = u32::try_from(BATCH_HEADER_BYTES + records.len() - (LENGTH_AT + 4)).ok()?;
        for (at, value) in [
            (LENGTH_AT, batch_length),
            (LAST_OFFSET_DELTA_AT, count.checked_sub(1)?),
            (RECORD_COUNT_AT, count),
        ] {
            header[at..at + 4].copy_from_slice(&value.to_be_bytes());
        }
        let mut bytes: Buffers = std::iter::once(header.freeze()).chain(records).collect();
        Self::parse_next(&mut bytes).ok()?
    }

    /// Whether its records can be found by their lengths: it is not compressed, and each offset has one.
    pub(super) fn is_divisible(&self) -> bool {
        self.header.attributes.compression() == Some(Compression::None)
            && self.record_count() == self.header.offset_count()
    }

    /// Returns the position after `count` records, the first of which starts at `position`.
    pub(super) fn skip_records(&self, mut position: usize, count: u32) -> Option<usize> {
        let mut parts = self.bytes.parts();
        let mut part: &[u8] = &[];
        let mut part_start = 0;
        for _ in 0..count {
            let bytes = std::iter::from_fn(|| {
                while position >= part_start + part.len() {
                    part_start += part.len();
                    part = parts.next()?.as_ref();
                }
                let byte = part[position - part_start];
                position += 1;
                Some(byte)
            });
            let (zigzag, _) = varint::read_unsigned(bytes.take(RECORD_LENGTH_BYTES_MAX))?;
            // The lowest bit of the length is its sign.
            if zigzag & 1 == 1 {
                return None;
            }
            position += usize::try_from(zigzag >> 1).ok()?;
        }
        (position <= self.bytes.len()).then_some(position)
    }
}

#[cfg(test)]
mod tests {
    use std::iter::once;

    use carnax_core::record::{BatchBuilder, NewRecord};

    use super::*;

    /// A batch of 20 records of growing size, in buffers of this size.
    fn batch(compression: Compression, part_bytes: usize) -> StoredBatch {
        let mut builder = BatchBuilder::new(100_000);
        for number in 0..20_u8 {
            let value = vec![number; usize::from(number) * 10];
            let timestamp = Timestamp::from_millis(number.into());
            builder.push(&NewRecord { timestamp, key: None, value: Some(&value), headers: &[] }).unwrap();
        }
        let mut bytes: Buffers =
            builder.build(compression).chunks(part_bytes).map(Bytes::copy_from_slice).collect();
        StoredBatch::parse_next(&mut bytes).unwrap().unwrap()
    }

    fn contents(batch: &StoredBatch) -> Vec<(Timestamp, Option<Bytes>)> {
        let records = batch.to_batch().unwrap().records().unwrap().map(Result::unwrap);
        records.map(|record| (record.timestamp, record.value)).collect()
    }

    #[test]
    fn an_excerpt_has_the_records_of_its_range_wherever_the_buffers_end() {
        for part_bytes in [1, 7, 100_000] {
            let batch = batch(Compression::None, part_bytes);
            let all = contents(&batch);
            for (start, end) in [(0, 1), (0, 20), (5, 6), (6, 15), (19, 20)] {
                let excerpt = batch.excerpt(once(start..end)).unwrap();
                assert_eq!(contents(&excerpt), all[start as usize..end as usize]);
                assert_eq!(excerpt.header().offset_count(), end - start);
            }
            let scattered = batch.excerpt([1..3, 3..4, 17..18].into_iter()).unwrap();
            assert_eq!(contents(&scattered), [&all[1..4], &all[17..18]].concat());
            assert!(batch.excerpt(once(3..3)).is_none() && batch.excerpt(once(19..21)).is_none());
        }
    }

    #[test]
    fn compressed_batches_and_invalid_lengths_have_no_excerpt() {
        assert!(batch(Compression::Zstd, 100).excerpt(once(1..2)).is_none());
        let valid = batch(Compression::None, 100).bytes().to_bytes();
        for length in [[0x01, 0, 0, 0], [0xfe, 0xff, 0xff, 0x7f], [0x80; 4]] {
            let mut bytes = valid.to_vec();
            bytes[BATCH_HEADER_BYTES..BATCH_HEADER_BYTES + 4].copy_from_slice(&length);
            let mut bytes: Buffers = once(Bytes::from(bytes)).collect();
            let damaged = StoredBatch::parse_next(&mut bytes).unwrap().unwrap();
            assert!(
                damaged.excerpt(once(0..1)).is_none() && damaged.excerpt(once(1..2)).is_none(),
                "{length:?}"
            );
        }
    }
}
