//! Reads the slices of a plan from the object store, each object once: whole if most of it is needed, otherwise in
//! ranges. Objects that this frontend uploaded are taken from its cache while they are there.

use std::collections::BTreeMap;

use bytes::Bytes;
use carnax_core::error_code::ErrorCode;
use carnax_core::id::TopicPartition;
use carnax_core::metadata::PlannedSlice;
use carnax_core::object_key::SegmentKey;
use carnax_core::offset::ByteRange;
use carnax_core::rewrite::SliceContent;
use carnax_core::segment::{Footer, SegmentError};
use carnax_object_store::{GetRange, ObjectStoreError};
use futures::{StreamExt, TryStreamExt};

use super::{Maintenance, MaintenanceError};

/// Objects read in parallel; sufficient to reach the request limit if each request takes up to 80 ms.
const PARALLEL_OBJECTS: usize = 16;
/// Objects up to this size are read as a whole.
const SMALL_OBJECT_BYTES: u64 = 1024 * 1024;
/// Ranges with smaller gaps are read as one.
const GAP_BYTES_MAX: u64 = 64 * 1024;
/// The first read from the end of an object to find its footer.
const TAIL_BYTES: u64 = 64 * 1024;

/// The content of slices, by object and start position. Only the slices stay in memory: a plan may read one slice each
/// from thousands of objects.
pub(super) struct Sources(BTreeMap<(SegmentKey, u64), SliceResult>);

type SliceResult = Result<SliceContent, String>;

/// An object and the slices that are read from it.
struct SourceObject {
    key: SegmentKey,
    size: u64,
    slices: Vec<(TopicPartition, PlannedSlice)>,
}

/// The parts of an object that were read, by position.
struct ObjectContent {
    pieces: BTreeMap<u64, Bytes>,
    footer: Footer,
}

impl Sources {
    /// # Errors
    /// A request failed. Missing and damaged objects are reported by [`slice`](Self::slice).
    pub(super) async fn read(
        maintenance: &Maintenance,
        slices: Vec<(TopicPartition, PlannedSlice)>,
    ) -> Result<Self, MaintenanceError> {
        let read = futures::stream::iter(by_object(slices)).map(|object| read_object(maintenance, object));
        let mut objects = read.buffer_unordered(PARALLEL_OBJECTS);
        let mut sources = BTreeMap::new();
        while let Some(found) = objects.try_next().await? {
            sources.extend(found);
        }
        Ok(Self(sources))
    }

    #[cfg(test)]
    pub(super) fn of_objects<'a>(
        objects: impl Iterator<Item = (TopicPartition, &'a PlannedSlice, &'a Bytes)>,
    ) -> Self {
        let found = objects.map(|(on, slice, object)| {
            let footer = Footer::parse(object, object.len() as u64).expect("the test wrote it");
            let pieces = BTreeMap::from([(0, object.clone())]);
            ((slice.segment, slice.bytes.start), extract(&pieces, &footer, on, slice))
        });
        Self(found.collect())
    }

    /// # Errors
    /// The slice was not read, its object is missing or damaged, or the slice does not match the footer.
    pub(super) fn slice(&self, slice: &PlannedSlice) -> SliceResult {
        let found = self.0.get(&(slice.segment, slice.bytes.start));
        found.cloned().unwrap_or_else(|| Err("slice not read".to_owned()))
    }

    /// The number of batches of a slice; 0 if it cannot be read.
    pub(super) fn batches(&self, slice: &PlannedSlice) -> usize {
        let found = self.0.get(&(slice.segment, slice.bytes.start)).and_then(|found| found.as_ref().ok());
        found.map_or(0, |content| content.encoded_by_frontend.len())
    }
}

/// Extracts a slice from the pieces of its object, which are mapped by their positions.
fn extract(
    pieces: &BTreeMap<u64, Bytes>,
    footer: &Footer,
    on: TopicPartition,
    slice: &PlannedSlice,
) -> SliceResult {
    let view = footer.view(on, slice.bytes, slice.base_offset).map_err(|error| error.to_string())?;
    let encoded_by_frontend = view.batches().map(|batch| batch.encoded_by_frontend).collect();
    let (start, piece) = pieces.range(..=slice.bytes.start).next_back().ok_or("slice not read")?;
    let index = |position: u64| usize::try_from(position - start).unwrap_or(usize::MAX);
    let end = index(slice.bytes.start + slice.bytes.length);
    if end > piece.len() {
        return Err("slice only partly read".to_owned());
    }
    let bytes = piece.slice(index(slice.bytes.start)..end);
    // A small part of a large piece would keep the whole piece in memory.
    let bytes = if bytes.len() < piece.len() / 2 { Bytes::copy_from_slice(&bytes) } else { bytes };
    Ok(SliceContent { bytes, encoded_by_frontend })
}

fn by_object(slices: Vec<(TopicPartition, PlannedSlice)>) -> Vec<SourceObject> {
    let mut objects: BTreeMap<SegmentKey, SourceObject> = BTreeMap::new();
    for (on, slice) in slices {
        let key = slice.segment;
        let size = slice.segment_size;
        let object = objects.entry(key).or_insert_with(|| SourceObject { key, size, slices: Vec::new() });
        object.slices.push((on, slice));
    }
    objects.into_values().collect()
}

/// Joins ranges where one larger request is cheaper than several small ones.
fn join(mut ranges: Vec<ByteRange>, size: u64) -> Vec<ByteRange> {
    let bytes: u64 = ranges.iter().map(|range| range.length).sum();
    if size <= SMALL_OBJECT_BYTES || bytes >= size / 2 {
        return vec![ByteRange { start: 0, length: size }];
    }
    ranges.sort_unstable_by_key(|range| range.start);
    let mut joined: Vec<ByteRange> = Vec::new();
    for range in ranges {
        match joined.last_mut() {
            Some(last) if range.start <= last.start + last.length + GAP_BYTES_MAX => {
                last.length = last.length.max(range.start + range.length - last.start);
            }
            _ => joined.push(range),
        }
    }
    joined
}

/// Reads the slices of an object. If it is missing or damaged, only these slices fail, so that other partitions are
/// still processed.
async fn read_object(
    maintenance: &Maintenance,
    object: SourceObject,
) -> Result<Vec<((SegmentKey, u64), SliceResult)>, ObjectStoreError> {
    let content = match read_content(maintenance, &object).await {
        Err(error) if error.code() == ErrorCode::DamagedBatch => Err(error.to_string()),
        result => result?,
    };
    let SourceObject { key, slices, .. } = object;
    let found = slices.iter().map(|(on, slice)| {
        let found = match &content {
            Ok(ObjectContent { pieces, footer }) => extract(pieces, footer, *on, slice),
            Err(reason) => Err(reason.clone()),
        };
        ((key, slice.bytes.start), found)
    });
    Ok(found.collect())
}

/// Returns the reason as text if the footer is damaged.
async fn read_content(
    maintenance: &Maintenance,
    object: &SourceObject,
) -> Result<Result<ObjectContent, String>, ObjectStoreError> {
    let SourceObject { key, size, slices } = object;
    let mut pieces = BTreeMap::new();
    let ranges: Vec<ByteRange> = slices.iter().map(|(_, slice)| slice.bytes).collect();
    for range in join(ranges, *size) {
        pieces.insert(range.start, get(maintenance, key, range).await?);
    }
    let whole = pieces.get(&0).filter(|piece| piece.len() as u64 == *size).cloned();
    let footer = match whole {
        Some(whole) => Footer::parse(&whole, *size),
        None => read_footer(maintenance, key, *size).await?,
    };
    Ok(footer.map(|footer| ObjectContent { pieces, footer }).map_err(|error| error.to_string()))
}

async fn read_footer(
    maintenance: &Maintenance,
    key: &SegmentKey,
    size: u64,
) -> Result<Result<Footer, SegmentError>, ObjectStoreError> {
    let mut length = TAIL_BYTES.min(size);
    loop {
        let tail = get(maintenance, key, ByteRange { start: size - length, length }).await?;
        match Footer::parse(&tail, size) {
            Err(SegmentError::TailTooShort { needed }) if needed > length && needed <= size => {
                length = needed
            }
            footer => return Ok(footer),
        }
    }
}

async fn get(
    maintenance: &Maintenance,
    key: &SegmentKey,
    range: ByteRange,
) -> Result<Bytes, ObjectStoreError> {
    if let Some(bytes) = maintenance.cache.uploaded(*key, range) {
        // Otherwise, a plan whose objects are all cached would occupy this thread until all of them are copied.
        tokio::task::yield_now().await;
        return Ok(bytes);
    }
    let key = key.to_string();
    let get = maintenance.object_store.get(&key, GetRange::Bytes(range));
    Ok(maintenance.throttle.request(get).await?.0)
}
