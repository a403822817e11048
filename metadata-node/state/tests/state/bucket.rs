//! An object store in memory, and the replacements that workers write to it.

use std::collections::BTreeMap;

use bytes::Bytes;
use carnax_core::id::{SegmentId, TopicPartition};
use carnax_core::object_key::SegmentKey;
use carnax_core::offset::ByteRange;
use carnax_core::topic::TimestampType;
use carnax_metadata_state::{Command, Reply};
use carnax_rpc::{PlannedSlice, ReplaceSlices, ReplacedPart, SourceSlice};

use crate::support::Cluster;

/// `delete.grace.ms` in the simulations.
pub(crate) const GRACE: i64 = 60_000;
/// Bytes per record in an object.
pub(crate) const RECORD_BYTES: u64 = 10;
pub(crate) const HEADER_BYTES: u64 = 8;

/// A record; a tombstone if it has no value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Record {
    pub(crate) offset: u64,
    pub(crate) key: u8,
    pub(crate) value: Option<u64>,
    pub(crate) timestamp: i64,
}

/// The objects as lists of records. `None` is a batch without records.
#[derive(Default)]
pub(crate) struct Bucket {
    pub(crate) objects: BTreeMap<SegmentKey, Vec<Option<Record>>>,
    /// The objects of all inline segments, also of those that were removed from the state. Only fetches can read them.
    pub(crate) inline: BTreeMap<SegmentKey, Vec<Option<Record>>>,
    /// Number of generated ids.
    ids: u128,
}

/// The records that replace adjacent slices of a partition.
pub(crate) struct Replacement {
    pub(crate) on: TopicPartition,
    pub(crate) sources: Vec<SourceSlice>,
    pub(crate) records: Vec<Option<Record>>,
}

impl Bucket {
    pub(crate) fn new_id(&mut self, cluster: &Cluster) -> SegmentId {
        self.ids += 1;
        cluster.segment(self.ids)
    }

    /// The stored records of a slice; none if its object was deleted.
    pub(crate) fn read(&self, slice: &PlannedSlice) -> Option<&[Option<Record>]> {
        part(&self.objects, slice)
    }

    /// The bytes that the plan of a fetch must contain for a slice.
    pub(crate) fn inline_bytes(&self, slice: &PlannedSlice) -> Option<Bytes> {
        let object = encode(self.inline.get(&slice.segment)?);
        let start = usize::try_from(slice.bytes.start).unwrap();
        Some(object.slice(start..start + usize::try_from(slice.bytes.length).unwrap()))
    }

    /// Same as [`read_all`](Self::read_all), for inline slices.
    pub(crate) fn read_all_inline(&self, slices: &[SourceSlice], stamp: bool) -> Vec<Option<Record>> {
        let mut records = Vec::new();
        for SourceSlice { slice, .. } in slices {
            let time = stamp.then(|| slice.append_time.millis());
            let found = part(&self.inline, slice).expect("only inline slices are planned");
            records.extend(found.iter().map(|record| with_timestamp(*record, time)));
        }
        records
    }

    /// The records of several slices, as a worker reads them. With `stamp`, records get their append time, as in a
    /// merge.
    pub(crate) fn read_all(&self, slices: &[SourceSlice], stamp: bool) -> Option<Vec<Option<Record>>> {
        let mut records = Vec::new();
        for SourceSlice { slice, .. } in slices {
            let time = (stamp && !slice.rewritten).then(|| slice.append_time.millis());
            records.extend(self.read(slice)?.iter().map(|record| with_timestamp(*record, time)));
        }
        Some(records)
    }

    /// The records of a slice, as a consumer receives them.
    pub(crate) fn fetch(&self, slice: &PlannedSlice) -> Option<Vec<Option<Record>>> {
        let has_append_time = slice.timestamp_type == Some(TimestampType::LogAppendTime);
        let time = has_append_time.then(|| slice.append_time.millis());
        let found = self.read(slice).or_else(|| part(&self.inline, slice))?;
        Some(found.iter().map(|record| with_timestamp(*record, time)).collect())
    }

    /// Writes all replacements to one object and proposes them. Returns which of them were accepted.
    pub(crate) fn replace(&mut self, cluster: &mut Cluster, replacements: &[Replacement]) -> Vec<bool> {
        let segment = self.new_id(cluster);
        let mut object = Vec::new();
        let mut parts = Vec::new();
        for Replacement { on, sources, records } in replacements {
            let start = HEADER_BYTES + object.len() as u64 * RECORD_BYTES;
            object.extend_from_slice(records);
            parts.push(ReplacedPart {
                on: *on,
                base_offset: sources.first().unwrap().slice.base_offset,
                end_offset: sources.last().unwrap().slice.end_offset,
                sources: sources.iter().map(|source| source.segment).collect(),
                bytes: ByteRange { start, length: records.len() as u64 * RECORD_BYTES },
                max_timestamp: sources.iter().map(|source| source.slice.max_timestamp).max().unwrap(),
            });
        }
        let size = HEADER_BYTES + object.len() as u64 * RECORD_BYTES;
        let incarnation = cluster.incarnation();
        let on = replacements.iter().map(|part| part.on);
        self.objects.insert(SegmentKey::rewritten(incarnation, segment, on), object);
        let request = ReplaceSlices { incarnation, segment, size, parts };
        match cluster.apply(Command::ReplaceSlices(request)) {
            Ok(Reply::SlicesReplaced(reply)) => {
                assert_eq!(reply.replaced.len(), replacements.len());
                reply.replaced
            }
            other => panic!("{other:?}"),
        }
    }
}

/// An object as the state stores it.
pub(crate) fn encode(records: &[Option<Record>]) -> Bytes {
    let mut object = vec![0; usize::try_from(HEADER_BYTES).unwrap()];
    for Record { offset, key, timestamp, .. } in records.iter().flatten() {
        object.extend(offset.to_be_bytes());
        object.extend([*key, timestamp.to_be_bytes()[7]]);
    }
    object.into()
}

/// The records of a slice.
fn part<'a>(
    objects: &'a BTreeMap<SegmentKey, Vec<Option<Record>>>,
    slice: &PlannedSlice,
) -> Option<&'a [Option<Record>]> {
    let from = usize::try_from((slice.bytes.start - HEADER_BYTES) / RECORD_BYTES).unwrap();
    let count = usize::try_from(slice.bytes.length / RECORD_BYTES).unwrap();
    objects.get(&slice.segment)?.get(from..from + count)
}

fn with_timestamp(record: Option<Record>, time: Option<i64>) -> Option<Record> {
    record.map(|record| Record { timestamp: time.unwrap_or(record.timestamp), ..record })
}
