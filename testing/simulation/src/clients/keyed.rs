//! The records of a pipeline: their keys, and their batches.

use bytes::Bytes;
use carnax_core::record::{self, Batch, BatchBuilder, Compression, DELIVER_AT_HEADER, Header, NewRecord};

use crate::history::Value;
use crate::history::pipeline::{Log, Record};
use crate::scenario::pipeline::{COUNTERS, TABLE};
use crate::world::{START, SplitMix, last_due, now};

const ENTRY_KEYS: u64 = 4;

/// One or two records with random values. The keys of the table change with time, so that a record which compaction has
/// lost is not replaced later.
pub(crate) fn draw(log: Log, random: &mut SplitMix) -> Vec<Record> {
    let (first, keys) =
        if log == TABLE { (COUNTERS.len() as u64 + now().as_secs() / 2, 2) } else { (0, ENTRY_KEYS) };
    let count = 1 + random.below(2);
    let mut record = || {
        let key = u8::try_from(first + random.below(keys)).unwrap_or(u8::MAX);
        Record { key, value: random.next() }
    };
    (0..count).map(|_| record()).collect()
}

pub(crate) fn encode(records: &[Record]) -> Bytes {
    compress(records, Compression::None)
}

pub(crate) fn compress(records: &[Record], compression: Compression) -> Bytes {
    let mut builder = BatchBuilder::new(64 * 1_024);
    for record in records {
        let (key, value) = ([record.key], record.value.to_be_bytes());
        let timestamp = START.saturating_add(now());
        let header = record.due(last_due()).map(|due| Header {
            key: DELIVER_AT_HEADER.into(),
            value: Some(START.saturating_add(due).millis().to_string().into()),
        });
        let record =
            NewRecord { timestamp, key: Some(&key), value: Some(&value), headers: header.as_slice() };
        builder.push(&record).expect("the batches of a pipeline are small");
    }
    builder.build(compression)
}

/// The contents of a response.
#[derive(Debug)]
pub(crate) struct Decoded {
    pub(crate) records: Vec<(u64, record::Record)>,
    /// The end of the last batch, which may be a control batch.
    pub(crate) next_offset: u64,
}

impl Decoded {
    /// Skips the records before `from`.
    pub(crate) fn new(mut batches: Bytes, from: u64) -> Self {
        let mut decoded = Self { records: Vec::new(), next_offset: from };
        while let Ok(Some(batch)) = Batch::parse_next(&mut batches) {
            let base = batch.header().base_offset.cast_unsigned();
            decoded.next_offset = decoded.next_offset.max(base + u64::from(batch.offset_count()));
            if batch.header().attributes.is_control() || batch.verify_checksum().is_err() {
                continue;
            }
            let records = batch.records().into_iter().flatten().flatten();
            let records = records.map(|record| (base + u64::from(record.offset_delta), record));
            decoded.records.extend(records.filter(|(offset, _)| *offset >= from));
        }
        decoded
    }

    pub(crate) fn keyed(&self) -> Vec<(u64, Record)> {
        let keyed = |record: &record::Record| parse(record.key.as_deref(), record.value.as_deref());
        self.records.iter().map(|(offset, record)| (*offset, keyed(record))).collect()
    }
}

/// An invalid value becomes one that was never sent, which the checker finds.
pub(crate) fn parse(key: Option<&[u8]>, value: Option<&[u8]>) -> Record {
    let key = key.and_then(|key| key.first().copied()).unwrap_or(u8::MAX);
    let value = value.and_then(|value| value.try_into().ok()).map_or(0, Value::from_be_bytes);
    Record { key, value }
}
