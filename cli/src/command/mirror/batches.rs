//! Prepares fetched record batches for an append.
//!
//! Most batches are copied unchanged. A new batch is needed for records before the position of the mirror, for gaps of key
//! compaction, for timestamps that the source assigned, and if the limit of the destination is lower.

use std::ops::Range;

use bytes::Bytes;
use carnax::Offset;
use carnax::raw::{Batches, NewRecord};
use carnax_core::limits;
use carnax_core::record::Batch;

/// The target size of new batches, before compression.
const BATCH_BYTES: usize = 1024 * 1024;

/// Batches that a frontend accepts.
#[derive(Debug)]
pub(super) struct Prepared {
    pub(super) batches: Bytes,
    pub(super) records: u64,
    /// From the first record to one past the last one, with any gaps in between.
    pub(super) source: Range<Offset>,
}

/// Returns the records from `position` on, or none if there are only gaps.
///
/// # Errors
/// A batch is damaged.
pub(super) fn prepare(
    fetched: &Bytes,
    position: Offset,
    batch_bytes_max: usize,
) -> anyhow::Result<Option<Prepared>> {
    let mut parts = Vec::new();
    let mut is_unchanged = true;
    let mut records = 0;
    let mut source: Option<Range<Offset>> = None;
    let mut add = |from: Offset, count: u64| {
        let end = Offset(from.0 + count);
        let start = source.as_ref().map_or(from, |source| source.start);
        source = Some(start..end);
        records += count;
    };
    for batch in Batch::parse_all(fetched.clone())? {
        let base = Offset(u64::try_from(batch.header().base_offset)?);
        if base >= position && batch.bytes().len() <= batch_bytes_max && batch.verify().is_ok() {
            add(base, batch.offset_count().into());
            parts.push(batch.into_bytes());
            continue;
        }
        is_unchanged = false;
        batch.verify_checksum()?;
        let target = BATCH_BYTES.min(batch_bytes_max);
        let mut batches = Batches::new(target, limits::BATCH_BYTES_MAX, batch.compression()?);
        for record in batch.record_stream()? {
            let record = record?;
            let offset = Offset(base.0 + u64::from(record.offset_delta));
            if offset < position {
                continue;
            }
            batches.push(&NewRecord {
                timestamp: record.timestamp,
                key: record.key.as_deref(),
                value: record.value.as_deref(),
                headers: &record.headers,
            })?;
            add(offset, 1);
        }
        parts.push(batches.finish());
    }
    let batches = if is_unchanged { fetched.clone() } else { parts.concat().into() };
    Ok(source.map(|source| Prepared { batches, records, source }))
}

#[cfg(test)]
mod tests {
    use carnax::{Compression, Timestamp};
    use carnax_core::record::{BatchBuilder, gap_batch, set_base_offset, stamp_append_time};

    use super::*;

    fn batch(base: u64, deltas: &[u32]) -> Vec<u8> {
        let mut builder = BatchBuilder::new(100_000);
        for delta in deltas {
            // Zeros, so that compression makes the batch smaller.
            let value = format!("{:0100}", base + u64::from(*delta));
            let timestamp = Timestamp::from_millis(i64::from(*delta));
            let value = Some(value.as_bytes());
            builder.push_at(*delta, &NewRecord { timestamp, key: None, value, headers: &[] }).unwrap();
        }
        let mut batch = builder.build(Compression::Zstd).to_vec();
        set_base_offset(&mut batch, Offset(base));
        batch
    }

    /// The values and timestamps of the records; every batch must be acceptable for a frontend.
    fn records(batches: &Bytes) -> Vec<(String, i64)> {
        let mut records = Vec::new();
        for batch in Batch::parse_all(batches.clone()).unwrap() {
            batch.verify_records().unwrap();
            assert_eq!(batch.compression().unwrap(), Compression::Zstd);
            for record in batch.records().unwrap() {
                let record = record.unwrap();
                let value = String::from_utf8(record.value.unwrap().to_vec()).unwrap();
                records.push((value.trim_start_matches('0').to_owned(), record.timestamp.millis()));
            }
        }
        records
    }

    #[test]
    fn only_batches_that_a_frontend_rejects_are_encoded_again() {
        let whole = Bytes::from([batch(10, &[0, 1, 2]), batch(13, &[0])].concat());
        let prepared = prepare(&whole, Offset(10), 1_000).unwrap().unwrap();
        assert_eq!(prepared.batches.as_ptr(), whole.as_ptr());
        assert_eq!((prepared.records, prepared.source), (4, Offset(10)..Offset(14)));

        let mut gap = gap_batch(5).into_bytes().to_vec();
        set_base_offset(&mut gap, Offset(14));
        let mut stamped = batch(25, &[0, 1]);
        stamp_append_time(&mut stamped, Timestamp::from_millis(77));
        let fetched = Bytes::from([whole.to_vec(), gap.clone(), batch(19, &[1, 4]), stamped].concat());
        let prepared = prepare(&fetched, Offset(12), 1_000).unwrap().unwrap();
        let expected = [("12", 2), ("13", 0), ("20", 1), ("23", 4), ("25", 77), ("26", 77)];
        assert_eq!(records(&prepared.batches), expected.map(|(value, time)| (value.to_owned(), time)));
        assert_eq!((prepared.records, prepared.source), (6, Offset(12)..Offset(27)));
        assert!(prepare(&gap.into(), Offset(14), 1_000).unwrap().is_none());

        let small = prepare(&whole, Offset(10), 80).unwrap().unwrap();
        assert_eq!(records(&small.batches).len(), 4);
        assert!(Batch::parse_all(small.batches).unwrap().len() > 2);
    }

    #[test]
    fn a_damaged_batch_is_an_error() {
        let mut damaged = batch(0, &[0, 1]);
        *damaged.last_mut().unwrap() ^= 1;
        assert!(prepare(&damaged.into(), Offset(0), 1_000).is_err());
    }
}
