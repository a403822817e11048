//! Checks the manifest pages of a partition, and whether the objects that they refer to exist.
//!
//! An unreadable page may refer to any merged object of its partition whose id is in its range, so none of these
//! objects is deleted.

use std::collections::{BTreeMap, BTreeSet};

use carnax_core::id::{Incarnation, SegmentId, TopicPartition};
use carnax_core::limits;
use carnax_core::manifest_page::ManifestPage;
use carnax_core::object_key::{SegmentKey, merged_partition_folder};
use carnax_metadata_state::restore::KnownPage;
use carnax_object_store::{GetRange, ObjectStore, ObjectStoreError};
use futures::{StreamExt, TryStreamExt};

use super::error::RestoreError;
use super::tail::{CONCURRENT_READS, Tail};
use crate::tasks::backup::list_each;

/// The objects that the pages of a partition refer to.
#[derive(Debug, Default)]
struct References {
    /// The objects by incarnation, with the sizes of those that contain live records.
    objects: BTreeMap<Incarnation, BTreeMap<SegmentId, Option<u64>>>,
    /// The id ranges of unreadable pages.
    unreadable: Vec<(SegmentId, SegmentId)>,
}

/// Reads the pages of one partition and compares them with its merged objects. Only the references of this partition
/// are in memory.
pub(super) async fn check_partition(
    store: &dyn ObjectStore,
    on: TopicPartition,
    pages: &[KnownPage],
    known: &BTreeSet<SegmentId>,
    incarnations: &[Incarnation],
    tail: &mut Tail,
) -> Result<(), RestoreError> {
    let mut references = read_all(store, on, pages, tail).await?;
    let mut all: BTreeSet<Incarnation> = references.objects.keys().copied().collect();
    all.extend(incarnations);
    let mut lost: BTreeSet<SegmentId> = references.unreadable.iter().map(|(first, _)| *first).collect();
    for incarnation in all {
        let mut wanted = references.objects.remove(&incarnation).unwrap_or_default();
        let has_tail = incarnations.contains(&incarnation);
        list_each(store, &merged_partition_folder(incarnation, on), &mut |object| {
            let Ok(key) = object.key.parse::<SegmentKey>() else { return };
            let referenced = wanted.remove(&key.segment);
            if referenced.flatten().is_some_and(|size| !tail.check_size(key, &object, size)) {
                lost.insert(key.segment);
            }
            let is_known = referenced.is_some() || known.contains(&key.segment);
            if has_tail && !is_known && !references.may_include(key.segment) {
                tail.add_merged(object);
            }
        })
        .await?;
        for (segment, _) in wanted.into_iter().filter(|(_, size)| size.is_some()) {
            lost.insert(segment);
            tail.missing.insert(SegmentKey { incarnation, segment, merged: Some(on) });
        }
    }
    let is_suspect =
        |page: &KnownPage| page.live && lost.range(page.segments.0..=page.segments.1).next().is_some();
    tail.suspect_pages.extend(pages.iter().copied().filter(is_suspect));
    Ok(())
}

async fn read_all(
    store: &dyn ObjectStore,
    on: TopicPartition,
    pages: &[KnownPage],
    tail: &mut Tail,
) -> Result<References, RestoreError> {
    let mut references = References::default();
    let owners = pages.iter().filter(|page| page.owns_slices).copied();
    let read = |page: KnownPage| async move {
        let result = read_page(store, on, &page).await;
        result.map(|result| (page, result))
    };
    let mut results = futures::stream::iter(owners).map(read).buffered(CONCURRENT_READS);
    while let Some((page, result)) = results.try_next().await? {
        match result {
            Ok(found) => references.add(&found, page.live),
            Err(problem) => {
                references.unreadable.push(page.segments);
                // A page that is no longer live may already be deleted.
                if page.live {
                    tail.unusable_pages.add(format_args!("{}: {problem}", page.key));
                }
            }
        }
    }
    Ok(references)
}

/// Returns a page, or the reason why it is not valid.
pub(super) async fn read_page(
    store: &dyn ObjectStore,
    on: TopicPartition,
    page: &KnownPage,
) -> Result<Result<ManifestPage, String>, ObjectStoreError> {
    let bytes_max = ManifestPage::object_bytes(limits::PAGE_SLICES_MAX);
    let bytes = match store.get(&page.key.to_string(), GetRange::WholeUpTo(bytes_max)).await {
        Ok((bytes, _)) => bytes,
        Err(error @ (ObjectStoreError::NotFound { .. } | ObjectStoreError::TooLarge { .. })) => {
            return Ok(Err(error.to_string()));
        }
        Err(error) => return Err(error),
    };
    let found = match ManifestPage::decode(&bytes) {
        Ok(found) => found,
        Err(error) => return Ok(Err(error.to_string())),
    };
    let slices = found.slices();
    let offsets = slices.first().zip(slices.last()).map(|(first, last)| (first.base_offset, last.end_offset));
    let is_expected =
        found.on() == on && offsets == Some(page.offsets) && slices.len() == page.slices as usize;
    Ok(if is_expected { Ok(found) } else { Err("unexpected contents".to_owned()) })
}

impl References {
    fn add(&mut self, page: &ManifestPage, live: bool) {
        for slice in page.slices() {
            let SegmentKey { incarnation, segment, .. } = slice.segment;
            self.objects.entry(incarnation).or_default().insert(segment, live.then_some(slice.segment_size));
        }
    }

    fn may_include(&self, segment: SegmentId) -> bool {
        self.unreadable.iter().any(|(first, last)| (*first..=*last).contains(&segment))
    }
}
