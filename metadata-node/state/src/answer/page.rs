//! Plans of manifest pages: which slices move into one, and which pages return to the state.
//!
//! Design: `docs/dev/design/manifest-pages.md`.

use std::collections::BTreeSet;

use carnax_core::id::TopicPartition;
use carnax_core::offset::Offset;
use carnax_core::problem::Problem;
use carnax_core::time::Timestamp;
use carnax_rpc::{PagePart, PagePlan, PlanPage, PlannedPage, SourceSlice};

use super::lifetimes::Lifetimes;
use super::partitions::partitions_from;
use super::planned;
use crate::State;
use crate::log::partition::{Partition, Slice};
use crate::log::topic::{PartitionRef, Topic};
use crate::maintenance::merge::Policy;

/// A page has at least this fraction of its maximum number of slices; retention may keep it smaller.
const MIN_FRACTION: usize = 8;
/// The size of pages once a quarter of `slices.max` is used.
const EARLY_PAGE_SLICES: u64 = 64;

/// Plans the next manifest page.
///
/// # Errors
/// `unavailable` before the bootstrap.
pub fn plan_page(state: &State, request: &PlanPage, now: Timestamp) -> Result<PagePlan, Problem> {
    let cluster = state.cluster()?;
    let part = partitions_from(state, request.after).find_map(|candidate| {
        let PartitionRef { on, topic, .. } = candidate;
        let slices = slices_to_page(state, candidate)?;
        let source = |slice: &Slice| {
            Some(SourceSlice { segment: slice.segment, slice: planned(state, topic, slice)? })
        };
        Some(PagePart { on, slices: slices.iter().filter_map(source).collect() })
    });
    Ok(PagePlan { log_time: now, incarnation: cluster.incarnation, part })
}

/// The manifest pages that must be paged in next: the last one of each partition with key compaction. There are none while
/// memory is scarce. Visits all partitions, unlike an [`Agenda`](super::Agenda).
pub fn pages_to_page_in(state: &State) -> Vec<PlannedPage> {
    pages_to_page_in_among(state, state.topics.partition_refs())
}

pub(super) fn pages_to_page_in_among<'a>(
    state: &State,
    partitions: impl Iterator<Item = PartitionRef<'a>>,
) -> Vec<PlannedPage> {
    if !state.merges_can_wait() {
        return Vec::new();
    }
    let compacted = partitions.filter(|found| found.topic.typed.cleanup_compact);
    compacted.filter_map(|found| Some(found.partition.pages.last()?.planned(found.on))).collect()
}

/// The manifest pages that must be paged in next to reach a first page with deleted records, or one that an erasure searches.
pub fn pages_to_erase(state: &State, now: Timestamp) -> Vec<PlannedPage> {
    let last_page = |on: &TopicPartition| {
        let partition = state.topics.get(on.topic)?.partition(on.partition).ok()?;
        partition
            .pages
            .last()
            .filter(|_| is_erasing(state, *on, partition, now))
            .map(|page| page.planned(*on))
    };
    let searched = state.erasure.keys.0.iter().filter_map(|(id, erasure)| {
        let remaining = erasure.remaining(id.topic, state.topics.get(id.topic)?)?;
        remaining.is_paged().then_some(remaining.of.on)
    });
    let partitions: BTreeSet<_> = state.erasure.trimmed_pages.keys().copied().chain(searched).collect();
    partitions.iter().filter_map(last_page).collect()
}

fn is_searched(state: &State, on: TopicPartition) -> bool {
    state
        .erasure
        .keys
        .of(on.topic)
        .filter_map(|(_, erasure)| erasure.remaining(on.topic, state.topics.get(on.topic)?))
        .any(|remaining| remaining.of.on == on)
}

/// Whether keys or records below the log start are due for erasure, and there is memory for all slices of the partition.
fn is_erasing(state: &State, on: TopicPartition, partition: &Partition, now: Timestamp) -> bool {
    let since = state.erasure.trimmed_pages.get(&on).copied();
    let since = since.or_else(|| state.segments.partly_dead_since(partition.trimmed_slice()?.segment));
    let paged: u64 = partition.pages.all().iter().map(|page| u64::from(page.slices)).sum();
    let is_due = since.is_some_and(|since| now.since(since) >= state.settings.typed.erase_delay);
    (is_due || is_searched(state, on)) && state.topics.slice_count + paged < state.slices_allowed() / 2
}

/// The oldest slices of a partition, as many as fit into a page, if there are at least twice as many: the newer ones may
/// still be merged. Partitions with key compaction get no pages, and slices from the stable offset on wait.
pub(super) fn oldest_if_many(state: &State, topic: &Topic, partition: &Partition) -> Option<Vec<Slice>> {
    let wanted = page_slices(state);
    let half = partition.slices.summary().slices / 2;
    let many = !topic.typed.cleanup_compact
        && half >= wanted
        && (half >= state.settings.typed.page_slices || begins_with_merged(state, partition, 2 * wanted));
    let oldest = many
        .then(|| partition.slices.some_from(Offset::ZERO, usize::try_from(wanted).unwrap_or(usize::MAX)))?;
    (oldest.last()?.end() <= partition.stable_offset()).then_some(oldest)
}

/// Appended slices disappear with their round, so they are no reason for an early page.
fn begins_with_merged(state: &State, partition: &Partition, count: u64) -> bool {
    let oldest = partition.slices.some_from(Offset::ZERO, usize::try_from(count).unwrap_or(usize::MAX));
    oldest.last().is_some_and(|last| state.segments.rewritten().contains_key(&last.segment))
}

/// With full pages only, ten thousand partitions would reach `slices.max` before their first page.
pub(super) fn page_slices(state: &State) -> u64 {
    let full = state.settings.typed.page_slices;
    if state.topics.slice_count >= state.slices_allowed() / 4 { full.min(EARLY_PAGE_SLICES) } else { full }
}

/// Whether a merge of this partition alone has written the slice.
pub(super) fn has_own_object(state: &State, on: TopicPartition, slice: &Slice) -> bool {
    state.segments.rewritten().get(&slice.segment) == Some(&Some(on))
}

/// The slices for the next page of a partition: its oldest ones, if all of them have their own objects.
pub(super) fn slices_to_page(state: &State, of: PartitionRef<'_>) -> Option<Vec<Slice>> {
    let PartitionRef { on, topic, partition } = of;
    let oldest = oldest_if_many(state, topic, partition)?;
    if is_erasing(state, on, partition, state.log_time)
        || !oldest.iter().all(|slice| has_own_object(state, on, slice))
    {
        return None;
    }
    let policy = Policy::of(&topic.typed, &state.settings.typed);
    let count = policy.fitting_retention(Lifetimes::of(state, of, &oldest).together(&oldest));
    (count >= (oldest.len() / MIN_FRACTION).max(2)).then(|| oldest[..count].to_vec())
}
