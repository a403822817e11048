//! Arranges batches so that their offsets cover a range without a gap. Removed records leave gaps within batches, or
//! batches without records.

use crate::limits;
use crate::offset::Offset;
use crate::record::{
    Batch, BatchBuilder, Compression, NewRecord, Record, RecordRefused, gap_batch, set_base_offset,
};
use crate::time::Timestamp;
use bytes::Bytes;

/// The target size of packed batches, before compression.
const PACKED_BATCH_BYTES: usize = 256 * 1024;
/// The maximum number of offsets per batch.
const SPAN_MAX: u32 = 1 << 31;

pub(super) struct Packer {
    batches: Vec<PackedBatch>,
    /// The end offset of the last batch.
    next: Offset,
    open: Option<OpenBatch>,
}

pub(super) struct PackedBatch {
    pub(super) batch: Batch,
    /// Whether a frontend or a worker encoded it, not a producer.
    pub(super) encoded_by_frontend: bool,
}

/// The batch that records are added to; it starts at the end of the previous one.
struct OpenBatch {
    builder: BatchBuilder,
    compression: Compression,
    /// Whether it holds a single record larger than the target size.
    is_oversized: bool,
}

impl Packer {
    pub(super) fn new(base: Offset) -> Self {
        Self { batches: Vec::new(), next: base, open: None }
    }

    /// Adds an unchanged batch. `base` must not be less than any earlier offset.
    pub(super) fn put_whole(&mut self, bytes: Bytes, base: Offset, encoded_by_frontend: bool) {
        self.fill_until(base);
        self.put(bytes, encoded_by_frontend);
    }

    /// Adds a record. Its offset must be greater than all earlier ones.
    pub(super) fn pack(
        &mut self,
        record: &Record,
        timestamp: Timestamp,
        offset: Offset,
        compression: Compression,
    ) -> Result<(), String> {
        let exceeds_span = offset.since(self.next) >= u64::from(SPAN_MAX);
        let needs_other_batch =
            self.open.as_ref().is_some_and(|open| open.compression != compression || open.is_oversized);
        if exceeds_span || needs_other_batch {
            self.fill_until(offset);
        }
        let record = NewRecord {
            timestamp,
            key: record.key.as_deref(),
            value: record.value.as_deref(),
            headers: &record.headers,
        };
        match self.push(&record, offset, compression, PACKED_BATCH_BYTES) {
            Ok(()) => return Ok(()),
            Err(RecordRefused::Full) => self.fill_until(offset),
            Err(RecordRefused::TooLong { bytes, .. }) if bytes > limits::BATCH_BYTES_MAX => {
                self.fill_until(offset);
                return self.put_compressed(&record, bytes, compression);
            }
            Err(RecordRefused::TooLong { .. }) => {
                self.fill_until(offset);
                let alone = self.push(&record, offset, compression, limits::BATCH_BYTES_MAX);
                return alone.map_err(|error| error.to_string());
            }
            Err(error) => return Err(error.to_string()),
        }
        self.push(&record, offset, compression, PACKED_BATCH_BYTES).map_err(|error| error.to_string())
    }

    /// Returns all batches; they cover the offsets up to `end`.
    pub(super) fn finish(mut self, end: Offset) -> Vec<PackedBatch> {
        self.fill_until(end);
        self.batches
    }

    /// Adds a batch of `bytes` bytes with one record that fits into a batch only if it is compressed.
    fn put_compressed(
        &mut self,
        record: &NewRecord<'_>,
        bytes: usize,
        original: Compression,
    ) -> Result<(), String> {
        // The producer may have used a higher compression level.
        for compression in [original, Compression::Zstd] {
            let mut builder = BatchBuilder::for_stored(bytes);
            builder.push(record).map_err(|error| error.to_string())?;
            let built = builder.build(compression);
            if built.len() <= limits::BATCH_BYTES_MAX {
                let mut built = built.to_vec();
                set_base_offset(&mut built, self.next);
                self.put(built.into(), true);
                return Ok(());
            }
        }
        Err(RecordRefused::TooLong { bytes, bytes_max: limits::BATCH_BYTES_MAX }.to_string())
    }

    fn push(
        &mut self,
        record: &NewRecord<'_>,
        offset: Offset,
        compression: Compression,
        bytes_max: usize,
    ) -> Result<(), RecordRefused> {
        let delta =
            u32::try_from(offset.since(self.next)).expect("a batch is ended before it spans too much");
        let new = || {
            let builder = BatchBuilder::for_stored(bytes_max);
            // Small batches compress badly, so the result could be a hundred times larger than its source.
            let builder =
                if compression == Compression::None { builder.isolating_scheduled() } else { builder };
            OpenBatch { builder, compression, is_oversized: bytes_max > PACKED_BATCH_BYTES }
        };
        self.open.get_or_insert_with(new).builder.push_at(delta, record)
    }

    /// Closes the open batch and adds batches without records, so that the next batch starts at `offset`.
    fn fill_until(&mut self, offset: Offset) {
        let span = |from: Offset| u32::try_from(offset.since(from)).unwrap_or(SPAN_MAX).min(SPAN_MAX);
        if let Some(open) = self.open.take().filter(|open| !open.builder.is_empty()) {
            let mut bytes = open.builder.build_spanning(open.compression, span(self.next)).to_vec();
            set_base_offset(&mut bytes, self.next);
            self.put(bytes.into(), true);
        }
        while self.next < offset {
            let mut bytes = gap_batch(span(self.next)).into_bytes().to_vec();
            set_base_offset(&mut bytes, self.next);
            self.put(bytes.into(), true);
        }
    }

    fn put(&mut self, mut bytes: Bytes, encoded_by_frontend: bool) {
        let batch = Batch::parse_next(&mut bytes).ok().flatten();
        let batch = batch.expect("a batch that was parsed or built is valid");
        self.next = Offset(self.next.0.saturating_add(u64::from(batch.offset_count())));
        self.batches.push(PackedBatch { batch, encoded_by_frontend });
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::record::{DELIVER_AT_HEADER, Header};

    #[test]
    fn scheduled_records_get_small_batches_only_without_compression() {
        let record = Record {
            offset_delta: 0,
            timestamp: Timestamp::EPOCH,
            key: None,
            value: Some(vec![7; 10_000].into()),
            headers: vec![Header { key: DELIVER_AT_HEADER.into(), value: Some("1800000000000".into()) }],
        };
        for (compression, batches) in [(Compression::None, 20), (Compression::Lz4, 1)] {
            let mut packer = Packer::new(Offset::ZERO);
            for offset in 0..20 {
                packer.pack(&record, Timestamp::EPOCH, Offset(offset), compression).unwrap();
            }
            assert_eq!(packer.finish(Offset(20)).len(), batches, "{compression:?}");
        }
    }

    #[test]
    fn long_gaps_become_batches_without_records_and_large_records_get_their_own_batch() {
        let long = Bytes::from(vec![7; 300 * 1024]);
        let record = |value: Bytes| Record {
            offset_delta: 0,
            timestamp: Timestamp::from_millis(5),
            key: Some(Bytes::from_static(b"k")),
            value: Some(value),
            headers: Vec::new(),
        };
        let mut packer = Packer::new(Offset(10));
        let far = Offset(10 + 5 * (1 << 31));
        let pack = |packer: &mut Packer, value: Bytes, offset: Offset| {
            packer.pack(&record(value), Timestamp::from_millis(5), offset, Compression::None).unwrap();
        };
        pack(&mut packer, Bytes::from_static(b"a"), Offset(12));
        pack(&mut packer, long.clone(), Offset(13));
        pack(&mut packer, long, Offset(14));
        pack(&mut packer, Bytes::from_static(b"b"), Offset(15));
        pack(&mut packer, Bytes::from_static(b"c"), far);
        let batches = packer.finish(Offset(far.0 + 7));
        let mut next = 10;
        let mut offsets = BTreeSet::new();
        let mut empty = 0;
        for PackedBatch { batch, encoded_by_frontend } in batches {
            assert!(encoded_by_frontend);
            assert_eq!(batch.header().base_offset, i64::try_from(next).unwrap());
            empty += u32::from(batch.header().record_count == 0);
            offsets.extend(
                batch.records().unwrap().map(|record| next + u64::from(record.unwrap().offset_delta)),
            );
            next += u64::from(batch.offset_count());
        }
        assert_eq!(next, far.0 + 7);
        assert_eq!(offsets.into_iter().collect::<Vec<_>>(), [12, 13, 14, 15, far.0]);
        assert!(empty >= 3, "{empty}");
    }
}
