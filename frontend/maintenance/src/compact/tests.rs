//! Compacts random logs with few keys round by round, and compares them with a map of the newest record of each key.

use std::ops::Range;

use bytes::Bytes;
use carnax_core::id::{Incarnation, LogIndex, PartitionIndex, SegmentId, SegmentNumber, TopicId};
use carnax_core::object_key::SegmentKey;
use carnax_core::record::{Batch, BatchBuilder, Compression, NewRecord, Record};
use carnax_core::rewrite::{Keep, Part, for_each_record, rewrite};
use carnax_core::segment::{PartitionBatches, SegmentWriter};
use carnax_core::time::Timestamp;
use proptest::prelude::*;

use super::survey::group_length;
use super::*;

const KEYS: u8 = 6;

/// Key and value; a record without a value is a tombstone.
type KeyValue = (Option<u8>, Option<u16>);

/// A slice with its object.
#[derive(Clone)]
struct Stored {
    slice: PlannedSlice,
    object: Bytes,
}

#[derive(Debug, Clone, PartialEq)]
struct StoredRecord {
    offset: u64,
    timestamp: i64,
    key: Option<Bytes>,
    value: Option<Bytes>,
}

impl StoredRecord {
    fn is_tombstone(&self) -> bool {
        self.key.is_some() && self.value.is_none()
    }
}

fn record() -> impl Strategy<Value = KeyValue> {
    let key = prop_oneof![9 => (0..KEYS).prop_map(Some), 1 => Just(None)];
    let value = prop_oneof![3 => any::<u16>().prop_map(Some), 1 => Just(None)];
    (key, value)
}

fn on() -> TopicPartition {
    TopicPartition { topic: TopicId::from_bytes([7; 16]), partition: PartitionIndex(0) }
}

/// Slices of batches; the flag tells whether a producer encoded the batch.
fn log() -> impl Strategy<Value = Vec<Vec<(bool, Vec<KeyValue>)>>> {
    let batch = (any::<bool>(), proptest::collection::vec(record(), 1..12));
    proptest::collection::vec(proptest::collection::vec(batch, 1..5), 1..8)
}

fn store(unit: Vec<PartitionBatches>, base: Offset, end: Offset, rewritten: bool) -> Stored {
    let mut writer = SegmentWriter::new();
    writer.push_unit(unit).unwrap();
    let sealed = writer.seal();
    let object: Vec<u8> = sealed.chunks.iter().flat_map(|chunk| chunk.to_vec()).collect();
    let new = &sealed.units[0][0];
    assert_eq!(u64::from(new.records), end.since(base), "batches tile the offsets");
    let id = SegmentId::from_parts(Timestamp::from_millis(1), base.0.into());
    let slice = PlannedSlice {
        segment: SegmentKey::appended(Incarnation(1), id),
        segment_size: object.len() as u64,
        bytes: new.bytes,
        base_offset: base,
        end_offset: end,
        max_timestamp: new.max_timestamp,
        append_time: Timestamp::from_millis(9_000),
        rewritten,
        timestamp_type: None,
    };
    Stored { slice, object: object.into() }
}

fn append(log: &[Vec<(bool, Vec<KeyValue>)>]) -> Vec<Stored> {
    let mut next = 0;
    let slices = log.iter().map(|batches| {
        let base = next;
        let unit = batches.iter().map(|(by_producer, records)| {
            let mut builder = BatchBuilder::new(1 << 20);
            for (key, value) in records {
                let timestamp = Timestamp::from_millis(1_000 + next);
                next += 1;
                let key = key.map(|key| [key]);
                let value = value.map(u16::to_be_bytes);
                let record = NewRecord {
                    timestamp,
                    key: key.as_ref().map(|key| &key[..]),
                    value: value.as_ref().map(|value| &value[..]),
                    headers: &[],
                };
                builder.push(&record).unwrap();
            }
            let compression = if *by_producer { Compression::Zstd } else { Compression::None };
            let batch = Batch::parse_all(builder.build(compression)).unwrap();
            PartitionBatches { on: on(), batches: batch, encoded_by_frontend: !by_producer }
        });
        let unit = unit.collect();
        store(unit, offset(base), offset(next), false)
    });
    slices.collect()
}

fn offset(number: i64) -> Offset {
    Offset(u64::try_from(number).unwrap())
}

fn read_all(slices: &[Stored]) -> Vec<StoredRecord> {
    let mut records = Vec::new();
    for Stored { slice, object } in slices {
        let start = usize::try_from(slice.bytes.start).unwrap();
        let bytes = object.slice(start..start + usize::try_from(slice.bytes.length).unwrap());
        let visit = |offset: Offset, record: &Record| {
            records.push(StoredRecord {
                offset: offset.0,
                timestamp: record.timestamp.millis(),
                key: record.key.clone(),
                value: record.value.clone(),
            });
            true
        };
        for_each_record(slice, bytes, visit).unwrap();
    }
    records
}

struct CompactedLog {
    slices: Vec<Stored>,
    clean_until: Offset,
    tombstones_left: bool,
}

/// Runs one round, which joins up to three slices into one object.
fn compact(slices: &[Stored], new: Range<Offset>, tombstones_until: Offset, keys_max: usize) -> CompactedLog {
    let round = CompactionRound {
        on: on(),
        stamp: false,
        follows: LogIndex(0),
        clean_until: new.start,
        until: new.end,
        tombstones_until,
        search: None,
        boundaries: Vec::new(),
        slices: slices
            .iter()
            .map(|stored| SourceSlice { segment: SegmentNumber(0), slice: stored.slice })
            .collect(),
    };
    let key_bytes = (0..).find(|bytes| KeyMap::capacity(*bytes) >= keys_max as u64).unwrap();
    let found = sources(slices);
    let mut survey = Survey::new(&round, 3, key_bytes);
    while survey.next_slices().is_some() {
        survey.step(&found).unwrap();
    }
    let Findings { parts, removals, clean_until, tombstones_left, .. } = survey.finish();
    let in_parts: u64 = parts.iter().map(|part| removals.count(&part.slices)).sum();

    let mut compacted = Vec::new();
    let mut dropped = 0;
    for group in round.slices.chunks(3) {
        let mut keeps = removals.filter(group);
        let part = Part { on: on(), stamp: false, slices: group };
        let read = |source: &SourceSlice| found.slice(&source.slice);
        let rewritten = rewrite(part, read, Keep::Where(&mut |offset, _| keeps(offset))).unwrap();
        let end = group[group.len() - 1].slice.end_offset;
        let stored = store(rewritten.unit, group[0].slice.base_offset, end, true);
        assert_eq!(stored.slice.max_timestamp, rewritten.max_timestamp);
        dropped += rewritten.dropped;
        compacted.push(stored);
    }
    assert_eq!(dropped, in_parts, "the parts have all removed records");
    CompactedLog { slices: compacted, clean_until, tombstones_left }
}

fn sources(stored: &[Stored]) -> Sources {
    Sources::of_objects(stored.iter().map(|stored| (on(), &stored.slice, &stored.object)))
}

/// The newest offset below `until` of each key.
fn newest_offsets(records: &[StoredRecord], until: Offset) -> BTreeMap<Bytes, u64> {
    let below = records.iter().filter(|record| record.offset < until.0);
    below.filter_map(|record| Some((record.key.clone()?, record.offset))).collect()
}

#[test]
fn a_group_covers_the_holes_of_aborted_transactions_as_far_as_a_slice_can() {
    for by_producer in [true, false] {
        let batch = |keys: [u8; 2]| vec![(by_producer, keys.map(|key| (Some(key), Some(7))).to_vec())];
        let mut stored = append(&[batch([0, 1]), batch([0, 0]), batch([1, 2])]);
        stored.remove(1);
        let compacted = compact(&stored, Offset::ZERO..Offset(6), Offset::ZERO, KEYS.into());
        let offsets: Vec<u64> = read_all(&compacted.slices).iter().map(|record| record.offset).collect();
        assert_eq!((offsets, compacted.slices.len()), (vec![0, 4, 5], 1));
    }

    let first = append(&[vec![(true, vec![(None, None)])]])[0].slice;
    let at = |base: u64| {
        let slice = PlannedSlice { base_offset: Offset(base), end_offset: Offset(base + 1), ..first };
        SourceSlice { segment: SegmentNumber(0), slice }
    };
    let last = u64::from(u32::MAX);
    let slices = [5, last + 4, last + 5, last + 9].map(at);
    assert_eq!((group_length(&slices), group_length(&slices[2..])), (2, 2));
}

proptest! {
    #[test]
    fn compaction_keeps_the_newest_record_of_each_key_at_its_offset(
        log in log(),
        keys_max in 1..=usize::from(KEYS),
        border in 0..100_usize,
        young in 0..5_u64,
    ) {
        let stored = append(&log);
        let appended = read_all(&stored);
        // The first rounds see only the slices before the tail, later ones all.
        let mut slices = stored.clone();
        let tail = slices.split_off(border % stored.len() + 1);
        let mut clean_until = Offset::ZERO;
        let mut rounds = 0;
        let mut first = true;
        loop {
            let end = slices.last().unwrap().slice.end_offset;
            // In the first rounds the newest records are too young, even if this divides a slice.
            let limit = if first { Offset((clean_until.0 + 1).max(end.0 - young.min(end.0))) } else { end };
            let compacted = compact(&slices, clean_until..limit, Offset::ZERO, keys_max);
            let until = compacted.clean_until;
            prop_assert!(until > clean_until && until <= limit);
            let remaining = read_all(&compacted.slices);
            let newest = newest_offsets(&appended, until);
            let is_expected = |record: &&StoredRecord| {
                record.offset < end.0
                    && (record.offset >= until.0
                        || record.key.as_ref().is_none_or(|key| newest[key] == record.offset))
            };
            let expected: Vec<StoredRecord> = appended.iter().filter(is_expected).cloned().collect();
            prop_assert_eq!(&remaining, &expected, "clean until {}", until);
            let has_tombstones = remaining.iter().any(|record| record.offset < until.0 && record.is_tombstone());
            prop_assert_eq!(compacted.tombstones_left, has_tombstones);
            slices = compacted.slices;
            clean_until = until;
            rounds += 1;
            if until < limit {
                prop_assert!(rounds < 200, "a round made no progress");
                continue;
            }
            if !first {
                break;
            }
            first = false;
            slices.extend_from_slice(&tail);
            if clean_until == slices.last().unwrap().slice.end_offset {
                break;
            }
        }
        // A round without new records changes nothing; then one removes only the tombstones below `tombstones_until`.
        let before = read_all(&slices);
        let unchanged = compact(&slices, clean_until..clean_until, Offset::ZERO, keys_max);
        prop_assert_eq!(&read_all(&unchanged.slices), &before);
        let tombstones_until = Offset(clean_until.0 / 2);
        let compacted = compact(&unchanged.slices, clean_until..clean_until, tombstones_until, keys_max);
        let remains = |record: &&StoredRecord| record.offset >= tombstones_until.0 || !record.is_tombstone();
        let expected: Vec<StoredRecord> = before.iter().filter(remains).cloned().collect();
        prop_assert_eq!(compacted.tombstones_left, expected.iter().any(StoredRecord::is_tombstone));
        prop_assert_eq!(read_all(&compacted.slices), expected);
    }
}
