//! Reads the slices of a plan from the object store, each object once: whole if most of it is needed, otherwise in
//! ranges. Bytes that this frontend has uploaded or fetched are taken from its cache while they are there.
//!
//! A footer gets a request of its own only if a batch might be packed, which depends on a flag in the footer, and only in
//! [wide](Reads::Wide) reads.
//!
//! Design: `docs/dev/design/merges.md`.

mod buffers;

use std::collections::BTreeMap;

use bytes::Bytes;
use carnax_core::error_code::ErrorCode;
use carnax_core::id::TopicPartition;
use carnax_core::object_key::SegmentKey;
use carnax_core::offset::ByteRange;
use carnax_core::record::Batch;
use carnax_core::rewrite::SliceContent;
use carnax_core::segment::{Footer, SegmentError};
use carnax_frontend_log::read_cache::CachedObject;
use carnax_object_store::{GetRange, ObjectStoreError};
use carnax_rpc::{MergePart, PlannedSlice};
use futures::{StreamExt, TryStreamExt};

use self::buffers::SliceBuffers;
use super::byte_budget::ByteBudget;
use super::{Maintenance, MaintenanceError};

/// Objects read in parallel; sufficient to reach the request limit if each request takes up to 80 ms.
const PARALLEL_OBJECTS: usize = 64;
/// Limit of the bytes of these reads.
const PARALLEL_BYTES_MAX: u32 = 128 * 1024 * 1024;
/// A [rewrite](carnax_core::rewrite) packs only batches below this size.
const SMALL_BATCH_BYTES: usize = 32 * 1024;
/// Objects up to this size are read as a whole.
const SMALL_OBJECT_BYTES: u64 = 1024 * 1024;
/// Ranges with smaller gaps are read as one: a gap takes less time than another request.
const GAP_BYTES_MAX: u64 = 1024 * 1024;
/// The same for narrow reads.
const NARROW_GAP_BYTES_MAX: u64 = 256 * 1024;
/// Narrow reads take a small object as a whole if no more than this, or a third of it, is not needed.
const NARROW_EXCESS_BYTES: u64 = 4 * 1024;
/// The largest joined range, which bounds the memory for bytes that are not needed.
const JOINED_BYTES_MAX: u64 = 8 * 1024 * 1024;
/// The first read from the end of an object to find its footer: at least this size, or this fraction of the object, which
/// is enough for batches of 16 KiB.
const TAIL_BYTES: u64 = 64 * 1024;
const TAIL_FRACTION: u64 = 512;

/// The content of slices, by object and start position. Only the slices stay in memory: a plan may read one slice each
/// from thousands of objects.
pub(super) struct Sources(BTreeMap<(SegmentKey, u64), SliceResult>);

type SliceResult = Result<SliceContent, String>;

/// How much is read besides the slices.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Reads {
    /// Whole objects if that saves requests, and footers.
    Wide,
    /// Little, because many other plans need the rest of the same objects. Without a footer, each small batch that has no
    /// producer id counts as encoded by a frontend.
    Narrow,
}

/// An object and the slices that are read from it, in order of their positions.
struct SourceObject {
    stored: CachedObject,
    slices: Vec<(TopicPartition, PlannedSlice)>,
    reads: Reads,
}

impl Sources {
    /// # Errors
    /// A request failed. Missing and damaged objects are reported by [`slice`](Self::slice).
    pub(super) async fn read(
        maintenance: &Maintenance,
        slices: Vec<(TopicPartition, PlannedSlice)>,
        reads: Reads,
    ) -> Result<Self, MaintenanceError> {
        let buffers = &SliceBuffers::new(&slices);
        let budget = &ByteBudget::new(PARALLEL_BYTES_MAX);
        let read = futures::stream::iter(by_object(slices, reads))
            .map(|object| read_object(maintenance, budget, buffers, object));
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
            (
                (slice.segment, slice.bytes.start),
                extract(0, object, slice).and_then(|bytes| with_footer(bytes, &footer, on, slice)),
            )
        });
        Self(found.collect())
    }

    /// # Errors
    /// The slice was not read, its object is missing or damaged, or the slice does not match the footer.
    pub(super) fn slice(&self, slice: &PlannedSlice) -> SliceResult {
        let found = self.0.get(&(slice.segment, slice.bytes.start));
        found.cloned().unwrap_or_else(|| Err("slice not read".to_owned()))
    }

    pub(super) fn bytes_mut(&mut self) -> impl Iterator<Item = &mut Bytes> {
        self.0.values_mut().flatten().map(|content| &mut content.bytes)
    }

    /// Verifies the checksums of a slice.
    pub(super) fn verify(&self, slice: &PlannedSlice) -> Result<(), String> {
        let mut bytes = self.slice(slice)?.bytes;
        while let Some(batch) = Batch::parse_next(&mut bytes).map_err(|error| error.to_string())? {
            batch.verify_checksum().map_err(|error| error.to_string())?;
        }
        Ok(())
    }

    /// Removes the slices of some parts, and returns them.
    pub(super) fn take(&mut self, parts: &[MergePart]) -> Self {
        let slices = parts.iter().flat_map(|part| &part.slices).map(|source| source.slice);
        Self(slices.filter_map(|slice| self.0.remove_entry(&(slice.segment, slice.bytes.start))).collect())
    }

    /// The number of batches of a slice; 0 if it cannot be read.
    pub(super) fn batches(&self, slice: &PlannedSlice) -> usize {
        let found = self.0.get(&(slice.segment, slice.bytes.start)).and_then(|found| found.as_ref().ok());
        found.map_or(0, |content| content.encoded_by_frontend.len())
    }
}

/// Extracts a slice from a piece of its object that begins at `start`, not after the slice.
fn extract(start: u64, piece: &Bytes, slice: &PlannedSlice) -> Result<Bytes, String> {
    let index = |position: u64| usize::try_from(position - start).unwrap_or(usize::MAX);
    let end = index(slice.bytes.start + slice.bytes.length);
    if end > piece.len() {
        return Err("slice only partly read".to_owned());
    }
    Ok(piece.slice(index(slice.bytes.start)..end))
}

fn with_footer(bytes: Bytes, footer: &Footer, on: TopicPartition, slice: &PlannedSlice) -> SliceResult {
    let view = footer.view(on, slice.bytes, slice.base_offset).map_err(|error| error.to_string())?;
    Ok(SliceContent {
        bytes,
        encoded_by_frontend: view.batches().map(|batch| batch.encoded_by_frontend).collect(),
    })
}

/// Marks the batches that might be packed as encoded by a frontend. Those that a frontend encodes have no producer id.
fn without_footer(bytes: Bytes) -> SliceResult {
    let mut rest = bytes.clone();
    let mut encoded_by_frontend = Vec::new();
    while let Some(batch) = Batch::parse_next(&mut rest).map_err(|error| error.to_string())? {
        encoded_by_frontend.push(batch.bytes().len() < SMALL_BATCH_BYTES && batch.header().producer_id < 0);
    }
    Ok(SliceContent { bytes, encoded_by_frontend })
}

fn by_object(mut slices: Vec<(TopicPartition, PlannedSlice)>, reads: Reads) -> Vec<SourceObject> {
    slices.sort_unstable_by_key(|(_, slice)| (slice.segment, slice.bytes.start));
    let objects = slices.chunk_by(|(_, a), (_, b)| a.segment == b.segment);
    objects
        .map(|slices| SourceObject { stored: CachedObject::of(&slices[0].1), slices: slices.to_vec(), reads })
        .collect()
}

/// Joins ascending ranges where one larger request is cheaper than several small ones.
fn join(ranges: Vec<ByteRange>, size: u64, reads: Reads) -> Vec<ByteRange> {
    let bytes: u64 = ranges.iter().map(|range| range.length).sum();
    let is_small = size <= SMALL_OBJECT_BYTES;
    let (is_whole, gap_max) = match reads {
        Reads::Wide => (is_small || bytes >= size / 2, GAP_BYTES_MAX),
        Reads::Narrow => {
            (is_small && size <= bytes + NARROW_EXCESS_BYTES.max(size / 3), NARROW_GAP_BYTES_MAX)
        }
    };
    if is_whole {
        return vec![ByteRange { start: 0, length: size }];
    }
    let mut joined: Vec<ByteRange> = Vec::new();
    for range in ranges {
        let end = range.start + range.length;
        match joined.last_mut() {
            Some(last)
                if range.start <= last.start + last.length + gap_max
                    && end - last.start <= JOINED_BYTES_MAX =>
            {
                last.length = last.length.max(end - last.start);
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
    budget: &ByteBudget,
    buffers: &SliceBuffers,
    object: SourceObject,
) -> Result<Vec<((SegmentKey, u64), SliceResult)>, ObjectStoreError> {
    let found = match read_slices(maintenance, budget, buffers, &object).await {
        Err(error) if error.code() == ErrorCode::DamagedBatch => Err(error.to_string()),
        result => result?.map_err(|error| error.to_string()),
    };
    let found = found.unwrap_or_else(|reason| vec![Err(reason); object.slices.len()]);
    let keys = object.slices.iter().map(|(_, slice)| (slice.segment, slice.bytes.start));
    Ok(keys.zip(found).collect())
}

/// Returns the slices in order, or the damage of the footer. Only one piece of the object is in memory at a time.
async fn read_slices(
    maintenance: &Maintenance,
    budget: &ByteBudget,
    buffers: &SliceBuffers,
    object: &SourceObject,
) -> Result<Result<Vec<SliceResult>, SegmentError>, ObjectStoreError> {
    let SourceObject { stored, slices, reads } = object;
    let ranges = join(slices.iter().map(|(_, slice)| slice.bytes).collect(), stored.size, *reads);
    let mut found = Vec::with_capacity(slices.len());
    let mut footer = None;
    for range in ranges {
        let _reserved = budget.reserve(range.length).await;
        let piece = get(maintenance, *stored, range).await?;
        if range.length == stored.size {
            footer = Some(Footer::parse(&piece, stored.size));
        }
        let rest = &slices[found.len()..];
        let within = rest.partition_point(|(_, slice)| slice.bytes.start < range.start + range.length);
        for (on, slice) in &rest[..within] {
            // A slice would keep its whole piece in memory, so it is copied unless it fills a large one.
            let is_kept = slice.bytes.length >= SMALL_OBJECT_BYTES.max(range.length / 16 * 15);
            let bytes = extract(range.start, &piece, slice);
            found.push(
                bytes.map(|bytes| if is_kept { bytes } else { buffers.copy(*on, slice.base_offset, bytes) }),
            );
        }
    }
    let footer = match footer {
        Some(footer) => footer,
        None => {
            let guessed: Vec<SliceResult> =
                found.iter().map(|bytes| without_footer(bytes.clone()?)).collect();
            let is_certain = |content: &SliceContent| !content.encoded_by_frontend.contains(&true);
            if *reads == Reads::Narrow || guessed.iter().all(|found| found.as_ref().is_ok_and(is_certain)) {
                return Ok(Ok(guessed));
            }
            read_footer(maintenance, budget, *stored).await?
        }
    };
    let found = found.into_iter().zip(slices);
    Ok(footer
        .map(|footer| found.map(|(bytes, (on, slice))| with_footer(bytes?, &footer, *on, slice)).collect()))
}

async fn read_footer(
    maintenance: &Maintenance,
    budget: &ByteBudget,
    object: CachedObject,
) -> Result<Result<Footer, SegmentError>, ObjectStoreError> {
    let size = object.size;
    let mut length = TAIL_BYTES.max(size / TAIL_FRACTION).min(size);
    loop {
        let _reserved = budget.reserve(length).await;
        let tail = get(maintenance, object, ByteRange { start: size - length, length }).await?;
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
    object: CachedObject,
    range: ByteRange,
) -> Result<Bytes, ObjectStoreError> {
    // Otherwise, a plan whose objects are all cached would occupy this thread until all of them are copied. No piece is held
    // meanwhile, so each one can reuse the buffer of the one before.
    tokio::task::yield_now().await;
    if let Some(bytes) = maintenance.cache.peek(object, range) {
        return Ok(bytes);
    }
    let key = object.key.to_string();
    let get = maintenance.object_store.get(&key, GetRange::Bytes(range));
    Ok(maintenance.throttle.request(get).await?.0)
}
