//! Cuts a batch down to its selected records, and finds the selected offsets that have none.

use std::ops::Range;

use carnax_core::limits;
use carnax_core::offset::Offset;
use carnax_core::record::{BATCH_HEADER_BYTES, BatchBuilder, BatchError, Compression, NewRecord, Record};
use carnax_frontend_base::cpu_bound::{Budget, with_records};

use super::count;
use crate::fetch::FetchedBatch;
use crate::fetch::batch::StoredBatch;
use crate::read_cache::Buffers;

/// The batches whose selected records are copied.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Copying {
    /// Uncompressed batches of which less than half is selected.
    Plain,
    /// Batches of which less than half is selected, with or without compression.
    Compressed,
    /// All, because they are only parts of batches.
    Parts,
}

#[derive(Debug)]
pub(super) struct Cut {
    /// A valid batch with the selected records, and perhaps others. It is not larger than the stored one.
    pub(super) batch: Option<FetchedBatch>,
    /// The bytes of these records in the stored batch; an estimate unless they were copied from an uncompressed one.
    pub(super) bytes: u64,
    /// The holes of the batch that have a selected offset.
    pub(super) holes: Vec<Range<Offset>>,
}

/// A batch with the selected records of another.
struct Copied {
    /// `None` if the stored batch is used instead.
    builder: Option<BatchBuilder>,
    base: Option<Offset>,
    records: u64,
}

/// `wanted` are ascending offsets of the batch, at least one.
///
/// # Errors
/// The batch has holes and invalid records. Other invalid records are reported when they are decoded.
pub(super) fn cut(
    stored: &FetchedBatch,
    wanted: &[Range<Offset>],
    copying: Copying,
) -> Result<Cut, BatchError> {
    let (header, length) = (stored.batch.header(), stored.batch.bytes().len());
    let (records, selected) = (u64::from(stored.batch.record_count()), count(wanted.iter().cloned()));
    let is_plain = header.attributes.compression() == Some(Compression::None);
    let has_holes = records < header.offset_count().into();
    let is_part = copying == Copying::Parts;
    let is_sparse = 2 * selected < header.offset_count().into();
    let copies = is_part || (is_sparse && (is_plain || copying == Copying::Compressed));
    let share = |selected: u64| (length as u64 * selected).div_ceil(records.max(1));
    let whole = |selected, holes| Cut { batch: Some(detached(stored)), bytes: share(selected), holes };
    if !copies && !has_holes {
        return Ok(whole(selected, Vec::new()));
    }

    let bytes_max = if is_part { limits::BATCH_BYTES_MAX } else { length };
    let scanned = with_records(|budget| {
        let mut copy =
            Copied { builder: copies.then(|| BatchBuilder::new(bytes_max)), base: None, records: 0 };
        let holes = scan(stored, wanted, budget, |offset, record| copy.add(offset, record))?;
        Ok((copy, holes))
    });
    let (copy, holes) = match scanned {
        Ok(scanned) => scanned,
        Err(error) if has_holes || is_part => return Err(error),
        Err(_) => return Ok(whole(selected, Vec::new())),
    };
    let Some(base_offset) = copy.base else { return Ok(Cut { batch: None, bytes: 0, holes }) };
    let Some(builder) = copy.builder else {
        assert!(!is_part, "a batch gets an index only if its records can be copied");
        return Ok(whole(copy.records, holes));
    };

    let bytes =
        if is_plain { (builder.batch_bytes() - BATCH_HEADER_BYTES) as u64 } else { share(copy.records) };
    let batch = StoredBatch::parse_next(&mut Buffers::from_iter([builder.build(Compression::None)]))?;
    let append_time =
        stored.append_time.or(header.attributes.is_log_append_time().then_some(header.max_timestamp));
    Ok(Cut { batch: batch.map(|batch| FetchedBatch { batch, base_offset, append_time }), bytes, holes })
}

/// Calls `take` for each selected record, and returns the holes with selected offsets.
fn scan(
    stored: &FetchedBatch,
    wanted: &[Range<Offset>],
    budget: &mut Budget,
    mut take: impl FnMut(Offset, &Record),
) -> Result<Vec<Range<Offset>>, BatchError> {
    let position = |offset: Offset| u32::try_from(offset.since(stored.base_offset)).unwrap_or(u32::MAX);
    if let Some(excerpt) =
        stored.batch.excerpt(wanted.iter().map(|range| position(range.start)..position(range.end)))
    {
        let offsets = wanted.iter().flat_map(|range| range.start.0..range.end.0);
        for (offset, record) in offsets.zip(budget.records(&excerpt.to_batch()?)?) {
            take(Offset(offset), &record?);
        }
        return Ok(Vec::new());
    }

    let mut records = budget.records(&stored.batch.to_batch()?)?;
    let mut wanted = wanted.iter().peekable();
    let (mut holes, mut next) = (Vec::new(), stored.base_offset);
    while let Some(first) = wanted.peek().map(|range| range.start.max(next)) {
        let record = records.next().transpose()?;
        let after_base = |record: &Record| Offset(stored.base_offset.0 + u64::from(record.offset_delta));
        let offset = record.as_ref().map_or(stored.end_offset(), after_base);
        if first < offset {
            holes.push(next..offset);
        }
        let Some(record) = record else { break };

        next = Offset(offset.0 + 1);
        while wanted.next_if(|range| range.end <= offset).is_some() {}
        if wanted.peek().is_some_and(|range| range.contains(&offset)) {
            take(offset, &record);
        }
        wanted.next_if(|range| range.end <= next);
    }
    Ok(holes)
}

impl Copied {
    fn add(&mut self, offset: Offset, Record { timestamp, key, value, headers, .. }: &Record) {
        self.records += 1;
        let delta = offset.since(*self.base.get_or_insert(offset));
        let delta = u32::try_from(delta).expect("both offsets are in one batch");
        let record =
            NewRecord { timestamp: *timestamp, key: key.as_deref(), value: value.as_deref(), headers };
        self.builder.take_if(|builder| builder.push_at(delta, &record).is_err());
    }
}

/// A small batch must not keep a large buffer of the cache in memory.
fn detached(stored: &FetchedBatch) -> FetchedBatch {
    FetchedBatch { batch: stored.batch.detached(), ..*stored }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use carnax_core::time::Timestamp;
    use proptest::prelude::*;

    use super::*;

    const BASE: u64 = 1_000;
    const OFFSETS: u32 = 40;

    fn stored(deltas: &BTreeSet<u32>, value_bytes: usize, compression: Compression) -> FetchedBatch {
        let mut builder = BatchBuilder::new(1 << 20);
        for &delta in deltas {
            let (timestamp, value) = (Timestamp::from_millis(delta.into()), format!("{delta:value_bytes$}"));
            let record = NewRecord { timestamp, key: None, value: Some(value.as_bytes()), headers: &[] };
            builder.push_at(delta, &record).unwrap();
        }
        let mut bytes = Buffers::from_iter([builder.build_spanning(compression, OFFSETS)]);
        let batch = StoredBatch::parse_next(&mut bytes).unwrap().unwrap();
        FetchedBatch { batch, base_offset: Offset(BASE), append_time: None }
    }

    fn contents(fetched: &FetchedBatch) -> Vec<(u64, Record)> {
        fetched.batch.verify_checksum().unwrap();
        let records = fetched.batch.to_batch().unwrap().records().unwrap().map(Result::unwrap);
        let offset = |record: &Record| fetched.base_offset.0 + u64::from(record.offset_delta);
        records.map(|record| (offset(&record), Record { offset_delta: 0, ..record })).collect()
    }

    proptest! {
        #[test]
        fn each_selected_offset_keeps_its_record_or_is_in_a_true_hole(
            removed in prop_oneof![Just(BTreeSet::new()), prop::collection::btree_set(0..OFFSETS, 0..35)],
            selected in prop::collection::btree_set(BASE..BASE + u64::from(OFFSETS), 1..30),
            value_bytes in prop::sample::select(&[1, 1_000][..]),
            compression in prop::sample::select(&[Compression::None, Compression::Lz4][..]),
            copying in prop::sample::select(&[Copying::Plain, Copying::Compressed][..]),
        ) {
            let stored = stored(&(0..OFFSETS).filter(|delta| !removed.contains(delta)).collect(), value_bytes, compression);
            let offsets = Vec::from_iter(selected.iter().copied());
            let runs = offsets.chunk_by(|a, b| a + 1 == *b);
            let wanted: Vec<_> = runs.map(|run| Offset(run[0])..Offset(run[run.len() - 1] + 1)).collect();
            let Cut { batch, holes, .. } = cut(&stored, &wanted, copying).unwrap();

            let (mut expected, mut actual) = (contents(&stored), batch.as_ref().map_or(Vec::new(), contents));
            let is_in_hole = |offset: u64| holes.iter().any(|hole| hole.contains(&Offset(offset)));
            prop_assert!(!expected.iter().any(|(offset, _)| is_in_hole(*offset)));
            if compression == Compression::None && 2 * selected.len() < OFFSETS as usize {
                prop_assert!(actual.iter().all(|(offset, _)| selected.contains(offset)));
            }
            expected.retain(|(offset, _)| selected.contains(offset));
            actual.retain(|(offset, _)| selected.contains(offset));
            prop_assert_eq!(actual.len() + offsets.iter().filter(|offset| is_in_hole(**offset)).count(), offsets.len());
            prop_assert_eq!(actual, expected);
            prop_assert!(batch.is_none_or(|kept| kept.batch.bytes().len() <= stored.batch.bytes().len()));
        }
    }
}
