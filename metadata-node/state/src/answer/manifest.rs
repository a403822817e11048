//! Lists of all objects that the state refers to.

use std::collections::BTreeMap;
use std::ops::{Bound, RangeInclusive};

use carnax_core::limits;
use carnax_core::offset::Offset;
use carnax_core::problem::Problem;
use carnax_rpc::{
    DeadList, DeadObject, DeadPage, ListDead, ListManifests, ListPages, ListedPage, Manifest, ManifestList,
    ManifestSlice, PageList,
};

use super::page_limit;
use crate::State;
use crate::log::partition::Slice;
use crate::log::segment::SegmentNumber;
use crate::log::topic::PartitionRef;

/// Lists the manifests of live segments in the object store, page by page. With slices, each page takes time for every
/// slice in the state.
///
/// # Errors
/// `unavailable` before the bootstrap; `invalid_value` for a number of rows out of range.
pub fn list_manifests(state: &State, request: &ListManifests) -> Result<ManifestList, Problem> {
    let incarnation = state.cluster()?.incarnation;
    let rows_max = page_limit(request.rows, limits::MANIFEST_ROWS_MAX)? as u64;
    let mut manifests = BTreeMap::new();
    let mut rows = 0_u64;
    let mut next = None;
    let segments = state.segments.iter_from(request.from);
    for (number, segment) in segments.filter(|(number, _)| !state.segments.inline().contains(*number)) {
        let more = 1 + if request.slices { u64::from(segment.live) } else { 0 };
        if rows + more > rows_max && !manifests.is_empty() {
            next = Some(number);
            break;
        }
        rows += more;
        let manifest = Manifest {
            number,
            key: state.segments.key(number, segment.incarnation, segment.id),
            size: u64::from(segment.size),
            rewritten: state.segments.rewritten().contains_key(&number),
            slices: Vec::new(),
        };
        manifests.insert(number, manifest);
    }
    let page = manifests.first_key_value().zip(manifests.last_key_value());
    if let Some(((first, _), (last, _))) = page.filter(|_| request.slices) {
        slices_of(state, *first..=*last, |segment, slice| {
            if let Some(manifest) = manifests.get_mut(&segment) {
                manifest.slices.push(slice);
            }
        });
    }
    Ok(ManifestList {
        log_time: state.log_time,
        incarnation,
        manifests: manifests.into_values().collect(),
        next,
        end: state.segments.next_number(),
    })
}

/// Lists dead objects that are not deleted yet, page by page.
///
/// # Errors
/// `invalid_value` for a limit out of range.
pub fn list_dead(state: &State, request: &ListDead) -> Result<DeadList, Problem> {
    let limit = page_limit(request.limit, limits::MANIFEST_ROWS_MAX)?;
    let from = request.after.map_or(Bound::Unbounded, Bound::Excluded);
    let mut dead = state.segments.dead().range((from, Bound::Unbounded));
    let page = dead.by_ref().take(limit).map(|((died_at, number), dead)| DeadObject {
        died_at: *died_at,
        number: *number,
        key: state.segments.key(*number, dead.incarnation, dead.id),
        size: u64::from(dead.size),
    });
    let objects = page.collect();
    let dead_pages = state.dead_pages.iter().filter(|_| request.after.is_none());
    let pages = dead_pages.map(|((died_at, _), dead)| DeadPage {
        died_at: *died_at,
        key: dead.page.key(dead.on),
        size: u64::from(dead.page.size),
        owns_slices: dead.owns_slices,
    });
    Ok(DeadList { objects, more: dead.next().is_some(), pages: pages.collect() })
}

/// Lists live manifest pages, page by page.
///
/// # Errors
/// `invalid_value` for a limit out of range.
pub fn list_pages(state: &State, request: &ListPages) -> Result<PageList, Problem> {
    let limit = page_limit(request.limit, limits::MANIFEST_ROWS_MAX)?;
    let first = request.after.map_or(Bound::Unbounded, |(on, _)| Bound::Included(on.topic));
    let topics = state.topics.by_id.range((first, Bound::Unbounded));
    let partitions = topics.flat_map(|(id, topic)| topic.partition_refs(*id));
    let mut pages = partitions.flat_map(|PartitionRef { on, partition, .. }| {
        let is_after = move |base: Offset| request.after.is_none_or(|after| after < (on, base));
        let pages = partition.pages.all().iter().filter(move |page| is_after(page.base));
        pages.map(move |page| ListedPage {
            page: page.planned(on),
            base_offset: page.base,
            end_offset: page.end,
            slices: page.slices,
        })
    });
    let listed = pages.by_ref().take(limit).collect();
    Ok(PageList { pages: listed, more: pages.next().is_some() })
}

/// Visits the slices that refer to segments in a range of numbers, in order of partition and offset.
fn slices_of(
    state: &State,
    numbers: RangeInclusive<SegmentNumber>,
    mut visit: impl FnMut(SegmentNumber, ManifestSlice),
) {
    for PartitionRef { on, partition, .. } in state.topics.partition_refs() {
        partition.slices.visit(&mut |slice: &Slice| {
            if numbers.contains(&slice.segment) {
                let manifest = ManifestSlice {
                    on,
                    bytes: slice.bytes(),
                    base_offset: slice.base,
                    end_offset: slice.end(),
                    max_timestamp: slice.max_timestamp,
                };
                visit(slice.segment, manifest);
            }
        });
    }
}
