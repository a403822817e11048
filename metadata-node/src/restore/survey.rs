//! Finds the objects that were written after the end of the archive.
//!
//! An acknowledged record is in an object that existed before the acknowledgement, and an object is never deleted
//! before its deletion is archived. So the records of all objects that the restored state does not know, and that are
//! recent enough to have been committed after the end of the archive, limit the number of offsets that were assigned
//! after it.

use std::collections::{BTreeMap, BTreeSet};

use carnax_core::id::Incarnation;
use carnax_core::object_key::{PageKey, SegmentKey, merged_folder, page_folder};
use carnax_metadata_state::{State, restore};
use carnax_object_store::ObjectStore;

use super::error::RestoreError;
use super::pages;
use super::tail::Tail;
use crate::tasks::backup::list_each;

/// Compares the objects in the bucket with the state: finds the tail of `incarnations`, and missing objects.
pub(super) async fn survey(
    store: &dyn ObjectStore,
    state: &State,
    incarnations: &[Incarnation],
) -> Result<Tail, RestoreError> {
    let known = restore::known_segments(state);
    let oldest = restore::oldest_uncommitted(state);
    let has_inline = restore::lost_inline_offsets(state, 0) > 0;
    let mut tail = Tail::new(has_inline.then_some(oldest));
    let mut recent = Vec::new();
    let mut live: BTreeMap<SegmentKey, u64> = restore::live_sizes(state).collect();
    let pages = restore::known_pages(state);
    let page_keys: BTreeSet<PageKey> = pages.values().flatten().map(|page| page.key).collect();
    let mut all: BTreeSet<Incarnation> = live.keys().map(|key| key.incarnation).collect();
    all.extend(incarnations);
    for incarnation in all {
        let has_tail = incarnations.contains(&incarnation);
        let segments = format!("{incarnation}/segments/");
        list_each(store, &segments, &mut |object| {
            let Ok(key) = object.key.parse::<SegmentKey>() else { return };
            if let Some(size) = live.remove(&key) {
                tail.check_size(key, &object, size);
            }
            if !has_tail || known.contains(&key.segment) {
                return;
            }
            tail.keys.push(object.key.clone());
            if key.segment.time() >= oldest {
                recent.push(object);
            }
        })
        .await?;
        list_each(store, &merged_folder(incarnation), &mut |object| {
            let Ok(key) = object.key.parse::<SegmentKey>() else { return };
            if let Some(size) = live.remove(&key) {
                tail.check_size(key, &object, size);
            }
            let is_paged = key.merged.is_some_and(|on| pages.contains_key(&on));
            if has_tail && !is_paged && !known.contains(&key.segment) {
                tail.add_merged(object);
            }
        })
        .await?;
        if has_tail {
            list_each(store, &page_folder(incarnation), &mut |object| {
                if object.key.parse().is_ok_and(|key: PageKey| !page_keys.contains(&key)) {
                    tail.add_merged(object);
                }
            })
            .await?;
        }
    }
    tail.missing.extend(live.into_keys());
    for (on, pages) in &pages {
        pages::check_partition(store, *on, pages, &known, incarnations, &mut tail).await?;
    }
    recent.extend(tail.take_flushed(store, state).await?);
    tail.read_footers(store, recent).await?;
    Ok(tail)
}
