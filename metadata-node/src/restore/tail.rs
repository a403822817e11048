//! The objects that were written after the end of the archive, which the restored state does not know.
//!
//! Design: `docs/dev/design/backup.md`.

use std::collections::{BTreeMap, BTreeSet};

use carnax_core::id::TopicPartition;
use carnax_core::object_key::SegmentKey;
use carnax_core::offset::{ByteRange, Offset};
use carnax_core::record::BATCH_HEADER_BYTES;
use carnax_core::segment::{Footer, HEADER_BYTES};
use carnax_core::time::Timestamp;
use carnax_metadata_state::{State, restore};
use carnax_object_store::{GetRange, ListedObject, ObjectStore, ObjectStoreError};
use futures::{StreamExt, TryStreamExt};

use super::error::RestoreError;
use super::report::Named;
use crate::tasks::footer::read_footer;

/// The number of objects that are read concurrently.
pub(super) const CONCURRENT_READS: usize = 16;

/// The objects that the restored state does not know.
#[derive(Debug, Clone, Default)]
pub(super) struct Tail {
    /// The number of records that may have been committed, by partition.
    pub(super) records: BTreeMap<TopicPartition, u64>,
    /// The number of offsets that earlier restores have skipped, by partition.
    pub(super) skipped: BTreeMap<TopicPartition, u64>,
    /// The number of objects that may have been committed.
    pub(super) objects: u64,
    /// Their size.
    pub(super) bytes: u64,
    /// The objects among them whose footers cannot be read.
    pub(super) unreadable: Vec<String>,
    /// All unknown objects, including older ones that were never committed.
    pub(super) keys: Vec<String>,
    /// The number of unknown merged objects and manifest pages of single partitions. They only contain copies of
    /// records.
    pub(super) merged_objects: u64,
    flushed_since: Option<Timestamp>,
    /// Merged objects that may contain such records, which have no other copy.
    maybe_flushed: Vec<ListedObject>,
    /// Missing and truncated objects that the state or one of its pages refers to.
    pub(super) missing: BTreeSet<SegmentKey>,
    /// The sizes of the truncated ones.
    pub(super) damaged_sizes: BTreeMap<String, u64>,
    /// Live pages that cannot be read, or may refer to a missing object.
    pub(super) suspect_pages: Vec<restore::KnownPage>,
    /// Manifest pages that cannot be read, with the reasons.
    pub(super) unusable_pages: Named,
}

impl Tail {
    /// `flushed_since`: the oldest time of an object with records that the metadata nodes had stored themselves; none if
    /// they did not.
    pub(super) fn new(flushed_since: Option<Timestamp>) -> Self {
        Self { flushed_since, ..Self::default() }
    }

    /// Returns whether a needed object has its size, and counts it as missing otherwise.
    pub(super) fn check_size(&mut self, key: SegmentKey, object: &ListedObject, size: u64) -> bool {
        if object.size != size {
            self.missing.insert(key);
            self.damaged_sizes.insert(object.key.clone(), object.size);
        }
        object.size == size
    }

    /// Adds a merged object or a page that nothing refers to.
    pub(super) fn add_merged(&mut self, object: ListedObject) {
        self.merged_objects += 1;
        self.keys.push(object.key.clone());
        let time = object.key.parse().map(|key: SegmentKey| key.segment.time());
        if self.flushed_since.is_some_and(|since| time.is_ok_and(|time| time >= since)) {
            self.maybe_flushed.push(object);
        }
    }

    /// Removes and returns the merged objects with records that follow the end of their partition. They may be the only
    /// copies.
    pub(super) async fn take_flushed(
        &mut self,
        store: &dyn ObjectStore,
        state: &State,
    ) -> Result<Vec<ListedObject>, RestoreError> {
        let candidates = std::mem::take(&mut self.maybe_flushed);
        if candidates.is_empty() {
            return Ok(Vec::new());
        }
        let ends: BTreeMap<_, _> =
            restore::partition_ends(state).map(|end| (end.on, end.high_watermark)).collect();
        let mut ranges = futures::stream::iter(candidates)
            .map(|object| async move {
                let range = read_offsets(store, &object).await;
                range.map(|range| (object, range))
            })
            .buffered(CONCURRENT_READS);
        let mut flushed = Vec::new();
        while let Some((object, range)) = ranges.try_next().await? {
            let on = object.key.parse().ok().and_then(|key: SegmentKey| key.merged);
            let known = on.and_then(|on| ends.get(&on)).copied().unwrap_or(Offset::ZERO);
            // A damaged object is reported with the others.
            if range.is_none_or(|end| end > known) {
                self.merged_objects -= 1;
                flushed.push(object);
            }
        }
        Ok(flushed)
    }

    /// Counts the records and skipped offsets of objects that may have been committed.
    pub(super) async fn read_footers(
        &mut self,
        store: &dyn ObjectStore,
        objects: Vec<ListedObject>,
    ) -> Result<(), RestoreError> {
        let mut footers = futures::stream::iter(objects)
            .map(|object| async move {
                let footer = read_footer(store, &object).await;
                footer.map(|footer| (object, footer))
            })
            .buffered(CONCURRENT_READS);
        while let Some((object, footer)) = footers.try_next().await? {
            self.objects += 1;
            self.bytes += object.size;
            match footer {
                Ok(footer) => self.count(&footer),
                Err(error) => self.unreadable.push(format!("{}: {error}", object.key)),
            }
        }
        Ok(())
    }

    fn count(&mut self, footer: &Footer) {
        for slice in footer.slices() {
            for batch in footer.batches_of(slice) {
                let has_records = batch.length as usize > BATCH_HEADER_BYTES;
                let counts = if has_records { &mut self.records } else { &mut self.skipped };
                *counts.entry(slice.on).or_default() += u64::from(batch.offset_count);
            }
        }
    }
}

/// Returns the offset after the records of a merged object; none if it is damaged.
async fn read_offsets(
    store: &dyn ObjectStore,
    object: &ListedObject,
) -> Result<Option<Offset>, ObjectStoreError> {
    let Ok(footer) = read_footer(store, object).await? else { return Ok(None) };
    // The first field of a batch is its base offset, which is final in merged objects.
    let range = ByteRange { start: HEADER_BYTES as u64, length: 8 };
    let base = match store.get(&object.key, GetRange::Bytes(range)).await {
        Ok((base, _)) => base,
        Err(ObjectStoreError::NotFound { .. }) => return Ok(None),
        Err(error) => return Err(error),
    };
    let Ok(base) = <[u8; 8]>::try_from(&*base) else { return Ok(None) };
    let batches = footer.slices().iter().flat_map(|slice| footer.batches_of(slice));
    let offsets: u64 = batches.map(|batch| u64::from(batch.offset_count)).sum();
    Ok(Some(Offset(u64::from_be_bytes(base).saturating_add(offsets))))
}
