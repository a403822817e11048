//! Objects that can be deleted: orphans, and dead objects.
//!
//! Design: `docs/dev/design/garbage-collection.md`.

use std::collections::BTreeSet;

use carnax_core::error_code::ErrorCode;
use carnax_core::id::{LogIndex, PageId, SegmentId, TableId, TopicPartition};
use carnax_core::limits;
use carnax_core::object_key::PageKey;
use carnax_core::problem::Problem;
use carnax_core::time::Timestamp;
use carnax_rpc::{
    CoveringPage, DeadObject, DeadObjects, DeadPage, FindDead, FindOrphanTables, FindOrphans, Orphans,
};

use super::Expendable;
use super::deletable::{deletable, deletable_from, deletable_pages};
use crate::State;
use crate::log::page::Page;
use crate::log::partition::Partition;

/// Maximum number of dead manifest pages in one answer; each may stand for thousands of objects.
const DEAD_PAGES_MAX: usize = 16;

/// Finds the orphans among the candidates: objects that no manifest refers to and that are too old to be committed. The
/// caller has to read the returned manifest pages, which may refer to them as well.
///
/// The time depends on the segments that were committed while the candidates were created, and on the pages and slices of
/// the partition.
///
/// # Errors
/// `invalid_value` for too many candidates.
pub fn find_orphans(state: &State, request: &FindOrphans) -> Result<Orphans, Problem> {
    let FindOrphans { candidates, on, pages, .. } = request;
    check_candidates(candidates.len().max(pages.len()))?;

    // A worker may act on this answer days later, so an orphan must stay one. `orphan.age.ms` exceeds the
    // commit deadline, so all entries after this state refuse ids older than `old`, even if the deadline is
    // raised. The time must be that of the state: by a later clock, an object could look old while its commit
    // is still waiting to be applied.
    let old = state.log_time.saturating_sub(state.settings.typed.orphan_age);
    let mut orphan_pages: Vec<PageId> = pages
        .iter()
        .filter(|key| key.page.time() < old && !is_known(state, key))
        .map(|key| key.page)
        .collect();
    orphan_pages.sort_unstable();
    let mut orphans: BTreeSet<SegmentId> = candidates.iter().copied().filter(|id| id.time() < old).collect();
    let (Some(first), Some(last)) = (orphans.first().copied(), orphans.last().copied()) else {
        return Ok(Orphans { orphans: Vec::new(), orphan_pages, covering: Vec::new() });
    };
    let ids = first..=last;

    // There is no index by id, but segments are ordered by the time of their commit. That is at about the
    // time in the id, or up to the deadline later. The largest possible deadline is used, because the setting
    // may have been lowered since.
    let from = first.time().saturating_sub(limits::CLOCK_AHEAD_MAX);
    let to = last.time().saturating_add(limits::COMMIT_DEADLINE);
    for committed in state.segments.committed_between(from, to) {
        orphans.remove(&committed);
    }

    // Segments that were paged in have a much later time. Each contains only one partition.
    if let Some(partition) = on.and_then(|on| partition_of(state, on)) {
        partition.slices.visit(&mut |slice| {
            if let Some(segment) = state.segments.get(slice.segment) {
                orphans.remove(&{ segment.id });
            }
        });
    }

    // Dead objects are no orphans: readers and the backup may still need them.
    for dead in state.segments.dead().values().filter(|dead| ids.contains(&dead.id)) {
        orphans.remove(&dead.id);
    }

    let covering = on.map_or_else(Vec::new, |on| covering(state, on, first, last));
    Ok(Orphans { orphans: orphans.into_iter().collect(), orphan_pages, covering })
}

/// Finds the tables that the state does not have: a restore has undone their creation, or their last sweep is over.
///
/// A table is in the state before it has a file, and gets a new id when it is created again. So if the candidates come from
/// a listing that is older than the state, none of these tables can return.
///
/// # Errors
/// `invalid_value` for too many candidates.
pub fn find_orphan_tables(state: &State, request: &FindOrphanTables) -> Result<Vec<TableId>, Problem> {
    check_candidates(request.candidates.len())?;
    Ok(request.candidates.iter().copied().filter(|id| !state.tables.by_id.contains_key(id)).collect())
}

fn check_candidates(count: usize) -> Result<(), Problem> {
    if count > limits::FIND_ORPHANS_MAX {
        let detail = format_args!("too many candidates: limit {}", limits::FIND_ORPHANS_MAX);
        return Err(Problem::new(ErrorCode::InvalidValue, detail));
    }
    Ok(())
}

/// Whether the state contains the page, live or dead.
fn is_known(state: &State, key: &PageKey) -> bool {
    pages_of(state, key.on).any(|page| page.id == key.page)
        || state.dead_pages.iter().any(|(_, dead)| dead.page.id == key.page)
}

/// The pages of a partition, live or dead, that may contain segments with ids in this range.
fn covering(state: &State, on: TopicPartition, first: SegmentId, last: SegmentId) -> Vec<CoveringPage> {
    let dead = state.dead_pages.iter().filter(|(_, dead)| dead.on == on && dead.owns_slices);
    let pages = pages_of(state, on).chain(dead.map(|(_, dead)| &dead.page));
    let pages = pages.filter(|page| page.may_contain(first, last));
    let describe = |page: &Page| {
        let (first, last) = page.segments;
        CoveringPage { page: page.planned(on), first, last }
    };
    pages.map(describe).collect()
}

fn pages_of(state: &State, on: TopicPartition) -> impl Iterator<Item = &Page> {
    partition_of(state, on).into_iter().flat_map(|partition| partition.pages.all())
}

fn partition_of(state: &State, on: TopicPartition) -> Option<&Partition> {
    state.topics.get(on.topic)?.partition(on.partition).ok()
}

/// Finds dead objects that can be deleted.
///
/// # Errors
/// `invalid_value` for a limit outside 1 to `FIND_DEAD_MAX`.
pub fn find_dead(
    state: &State,
    request: &FindDead,
    now: Timestamp,
    archived: LogIndex,
) -> Result<DeadObjects, Problem> {
    find_dead_with(state, request, now, archived, &Expendable::default())
}

/// As [`find_dead`], and also the `expendable` objects.
///
/// # Errors
/// As [`find_dead`].
pub fn find_dead_with(
    state: &State,
    request: &FindDead,
    now: Timestamp,
    archived: LogIndex,
    expendable: &Expendable,
) -> Result<DeadObjects, Problem> {
    let limit = usize::try_from(request.limit).unwrap_or(usize::MAX);
    if !(1..=limits::FIND_DEAD_MAX).contains(&limit) {
        let detail = format_args!("limit out of range: {limit}, allowed 1 to {}", limits::FIND_DEAD_MAX);
        return Err(Problem::new(ErrorCode::InvalidValue, detail));
    }

    let objects = deletable(state, now, archived).chain(expendable.segments(state, now, archived));
    let objects = objects.take(limit).map(|((died_at, number), dead)| DeadObject {
        died_at: *died_at,
        number: *number,
        key: state.segments.key(*number, dead.incarnation, dead.id),
        size: u64::from(dead.size),
    });
    let objects: Vec<DeadObject> = objects.collect();

    let room = (limit - objects.len()).min(DEAD_PAGES_MAX);
    let pages = deletable_pages(state, now, archived).chain(expendable.pages(state, now, archived));
    let pages = pages.take(room).map(|((died_at, _), dead)| DeadPage {
        died_at: *died_at,
        key: dead.page.key(dead.on),
        size: u64::from(dead.page.size),
        owns_slices: dead.owns_slices,
    });
    let dead = state.segments.dead().len() + state.dead_pages.len();
    Ok(DeadObjects { objects, pages: pages.collect(), dead: dead as u64 })
}

/// When the next step of erasure is or was due: a rewrite, a cut of the Raft log, or the deletion of a dead object. None if
/// nothing is left to erase.
pub fn pending_erasure(state: &State) -> Option<Timestamp> {
    let objects = state.segments.partly_dead().map(|(_, since)| since);
    let copies =
        objects.chain(state.erasure.trimmed_pages.values().copied()).chain(state.erasure.logged_since);
    let rewrite = copies.min().map(|since| since.saturating_add(state.settings.typed.erase_delay));
    rewrite.into_iter().chain(next_deletion(state)).min()
}

/// When the grace period of the first dead object ends, unless a pause of deletions keeps it.
pub(super) fn next_deletion(state: &State) -> Option<Timestamp> {
    let segment = state.segments.dead().get_min().map(|(_, dead)| dead.died);
    let page = state.dead_pages.iter().next().map(|(_, dead)| dead.died);
    segment
        .into_iter()
        .chain(page)
        .min()
        .map(|died| deletable_from(state, died))
        .filter(|due| state.deletion_time(*due) == *due)
}
