//! The dead objects that may be deleted before their death is in the backup, because a full store cannot take that entry.
//!
//! Design: `docs/dev/design/garbage-collection.md`.

use std::collections::BTreeSet;

use carnax_core::id::{LogIndex, PageId, SegmentNumber};
use carnax_core::offset::Offset;
use carnax_core::time::Timestamp;

use super::deletable::{deletable, deletable_pages};
use crate::State;
use crate::log::page::DeadPage;
use crate::log::segment::DeadSegment;
use crate::log::topic::PartitionRef;

/// Dead objects without which a restore would miss only records that the cluster has deleted.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Expendable {
    segments: BTreeSet<(LogIndex, SegmentNumber)>,
    pages: BTreeSet<(LogIndex, PageId)>,
}

impl Expendable {
    /// Compares the `current` state with the earlier one that a restore would load. Visits all slices of that one.
    ///
    /// An object that the backup does not know is never expendable: it tells a restore how many offsets to skip.
    pub fn find(backup: &State, current: &State) -> Self {
        let mut needed = BTreeSet::new();
        let mut unneeded_pages: BTreeSet<PageId> = backup.dead_pages.iter().map(|((_, id), _)| *id).collect();
        for known in backup.topics.partition_refs() {
            let deleted_until = deleted_until(backup, known, current);
            known.partition.slices.visit(&mut |slice| {
                if slice.end() > deleted_until {
                    needed.insert(slice.segment);
                }
            });
            let pages = known.partition.pages.all().iter().filter(|page| page.end <= deleted_until);
            unneeded_pages.extend(pages.map(|page| page.id));
        }

        let is_unneeded =
            |number: &SegmentNumber| *number < backup.segments.next_number() && !needed.contains(number);
        let segments = current.segments.dead().keys().filter(|(_, number)| is_unneeded(number));
        let pages =
            current.dead_pages.iter().map(|(key, _)| key).filter(|(_, id)| unneeded_pages.contains(id));
        Self { segments: segments.copied().collect(), pages: pages.copied().collect() }
    }

    /// The number of segments and pages.
    pub fn count(&self) -> usize {
        self.segments.len() + self.pages.len()
    }

    /// The segments that are still dead, have outlived their grace period, and would otherwise wait for the backup.
    pub(super) fn segments<'a>(
        &'a self,
        state: &'a State,
        now: Timestamp,
        archived: LogIndex,
    ) -> impl Iterator<Item = (&'a (LogIndex, SegmentNumber), &'a DeadSegment)> {
        let last = self.segments.last().map_or(LogIndex(0), |(died_at, _)| *died_at);
        deletable(state, now, last).filter(move |(key, _)| key.0 > archived && self.segments.contains(key))
    }

    /// The same for manifest pages.
    pub(super) fn pages<'a>(
        &'a self,
        state: &'a State,
        now: Timestamp,
        archived: LogIndex,
    ) -> impl Iterator<Item = (&'a (LogIndex, PageId), &'a DeadPage)> {
        let last = self.pages.last().map_or(LogIndex(0), |(died_at, _)| *died_at);
        deletable_pages(state, now, last).filter(move |(key, _)| key.0 > archived && self.pages.contains(key))
    }
}

/// The entry in which the newest object has died whose grace period is over, if that is after `archived`.
pub fn last_waiting_death(state: &State, now: Timestamp, archived: LogIndex) -> Option<LogIndex> {
    let all = LogIndex(u64::MAX);
    let segments = deletable(state, now, all).map(|((died_at, _), _)| *died_at);
    let pages = deletable_pages(state, now, all).map(|((died_at, _), _)| *died_at);
    segments.chain(pages).max().filter(|died_at| *died_at > archived)
}

/// The offset below which the records of a partition of the backup are deleted. A restored table still needs those that it has not exported.
fn deleted_until(backup: &State, known: PartitionRef<'_>, current: &State) -> Offset {
    let Some(topic) = current.topics.get(known.on.topic) else { return Offset::MAX };
    let log_start = topic.partition(known.on.partition).map_or(Offset::ZERO, |partition| partition.log_start);
    log_start.min(backup.tables.held_from(known))
}
