//! Lists the folders that frontends and workers write to, and deletes the orphans in them.
//!
//! Design: `docs/dev/design/garbage-collection.md`.

mod covering;

use std::collections::{BTreeSet, VecDeque};
use std::sync::atomic::{AtomicU32, Ordering};

use carnax_core::id::{SegmentId, TableId, TopicPartition};
use carnax_core::limits::FIND_ORPHANS_MAX;
use carnax_core::object_key::{
    PageKey, SEGMENT_FOLDERS, SegmentKey, TABLES, merged_folder, merged_partition_folder, page_folder,
    parse_table_file, segment_folder, table_folder,
};
use carnax_core::time::Timestamp;
use carnax_object_store::{LIST_PAGE_KEYS_MAX, ListedObject};
use carnax_rpc::{FindOrphanTables, FindOrphans, JobLease};
use futures::future::try_join_all;

use super::{JobTotals, Maintenance, MaintenanceError, Outcome, StopCheck, delete_many};

const _: () = assert!(LIST_PAGE_KEYS_MAX <= FIND_ORPHANS_MAX);
const PARALLEL_LISTINGS: usize = 8;

/// A search over all folders, which continues after the folders that the job has finished.
pub(super) struct OrphanSearch<'a> {
    pub(super) maintenance: &'a Maintenance,
    pub(super) job: &'a JobLease,
    /// The search covers objects with ids from this time range.
    pub(super) from: Timestamp,
    pub(super) until: Timestamp,
    pub(super) totals: &'a mut JobTotals,
    /// Reported with each renewal of the lease.
    pub(super) folders_done: &'a AtomicU32,
}

/// The keys of a folder after a key.
struct Listing {
    prefix: String,
    after: String,
}

/// The result for one page of a listing.
struct SearchedPage {
    seen: u64,
    orphans: Vec<ListedObject>,
    rest: Vec<Listing>,
}

impl OrphanSearch<'_> {
    pub(super) async fn run(&mut self, stop: StopCheck<'_>) -> Result<Outcome, MaintenanceError> {
        for folder in self.folders_done.load(Ordering::Relaxed)..SEGMENT_FOLDERS {
            if !self.search_folder(folder, stop).await? {
                return Ok(Outcome::Interrupted);
            }
            self.folders_done.store(folder + 1, Ordering::Relaxed);
        }
        let JobTotals { seen, deleted, deleted_bytes, .. } = *self.totals;
        tracing::info!(seen, deleted, deleted_bytes, "finished search for orphans");
        Ok(Outcome::Finished)
    }

    /// Returns false if the search was stopped.
    async fn search_folder(&mut self, folder: u32, stop: StopCheck<'_>) -> Result<bool, MaintenanceError> {
        let prefix = segment_folder(self.job.incarnation, folder);
        let first = SegmentId::from_parts(self.from, 0);
        let finished = self.search(&prefix, format!("{prefix}{first}"), stop).await?;
        if !finished || folder + 1 < SEGMENT_FOLDERS {
            return Ok(finished);
        }
        // These folders are ordered by partition, and by age only within each.
        for prefix in [merged_folder(self.job.incarnation), page_folder(self.job.incarnation)] {
            if !self.search(&prefix, String::new(), stop).await? {
                return Ok(false);
            }
        }
        // Only the last search of an erasure covers all times.
        if self.from == Timestamp::EPOCH { self.search_tables(stop).await } else { Ok(true) }
    }

    /// Deletes the files of the tables that the cluster does not have; returns false if the search was stopped.
    async fn search_tables(&mut self, stop: StopCheck<'_>) -> Result<bool, MaintenanceError> {
        let mut next = Some(String::new());
        while let Some(after) = next {
            if stop() {
                return Ok(false);
            }
            let list = self.maintenance.object_store.list(TABLES, &after, LIST_PAGE_KEYS_MAX);
            let mut page = self.maintenance.throttle.request(list).await?;
            self.totals.seen += page.objects.len() as u64;

            let tables = BTreeSet::from_iter(page.objects.iter().filter_map(table_of));
            let query =
                FindOrphanTables { incarnation: self.job.incarnation, candidates: Vec::from_iter(tables) };
            let orphans = self.maintenance.client.query(query).await?;

            // The further files of a known table are left to its sweeps. They all sort before this key.
            next = page.objects.last().filter(|_| page.more).map(|last| match table_of(last) {
                Some(table) if !orphans.contains(&table) => table_folder(table) + "~",
                _ => last.key.clone(),
            });

            page.objects.retain(|object| table_of(object).is_some_and(|table| orphans.contains(&table)));
            if !page.objects.is_empty() {
                self.delete(&page.objects).await?;
            }
        }
        Ok(true)
    }

    /// Lists the keys after `after`; returns false if the search was stopped.
    async fn search(
        &mut self,
        prefix: &str,
        after: String,
        stop: StopCheck<'_>,
    ) -> Result<bool, MaintenanceError> {
        let mut waiting = VecDeque::from([Listing { prefix: prefix.to_owned(), after }]);
        while !waiting.is_empty() {
            if stop() {
                return Ok(false);
            }
            let listings = waiting.drain(..waiting.len().min(PARALLEL_LISTINGS));
            let searches: Vec<_> = listings.map(|listing| self.search_page(listing)).collect();
            let pages = try_join_all(searches).await?;
            for SearchedPage { seen, orphans, rest } in pages {
                self.totals.seen += seen;
                waiting.extend(rest);
                if !orphans.is_empty() {
                    self.delete(&orphans).await?;
                }
            }
        }
        Ok(true)
    }

    /// The listings that follow a page. They skip the merged objects of a partition that earlier searches have covered, so
    /// that a search does not take longer as the history grows. A partition that fills the page gets its own listing, which
    /// runs beside the others.
    fn rest_of(&self, prefix: String, objects: &[ListedObject]) -> Vec<Listing> {
        let (Some(first), Some(last)) = (objects.first(), objects.last()) else { return Vec::new() };
        let Ok(key @ SegmentKey { merged: Some(on), .. }) = last.key.parse() else {
            return vec![Listing { prefix, after: last.key.clone() }];
        };
        let key_of = |segment| SegmentKey { segment, ..key }.to_string();
        let after = key_of(key.segment.max(SegmentId::from_parts(self.from, 0)));
        let folder = merged_partition_folder(key.incarnation, on);
        if folder == prefix || !first.key.starts_with(&folder) {
            return vec![Listing { prefix, after }];
        }
        let later_partitions = Listing { prefix, after: key_of(SegmentId::from_bytes([u8::MAX; 16])) };
        vec![Listing { prefix: folder, after }, later_partitions]
    }

    async fn search_page(
        &self,
        Listing { prefix, after }: Listing,
    ) -> Result<SearchedPage, MaintenanceError> {
        let list = self.maintenance.object_store.list(&prefix, &after, LIST_PAGE_KEYS_MAX);
        let page = self.maintenance.throttle.request(list).await?;
        let mut candidates: Vec<Candidate<'_>> = Vec::with_capacity(page.objects.len());
        let mut continues = page.more;
        for object in &page.objects {
            let Some(candidate) = Candidate::of(object) else {
                tracing::warn!(key = object.key, "ignored object with an unknown key format");
                continue;
            };
            if candidate.time() < self.until {
                candidates.push(candidate);
            } else if candidate.is_listed_by_age() {
                continues = false;
                break;
            }
        }
        let mut orphans = Vec::new();
        for group in candidates.chunk_by(|a, b| a.partition() == b.partition()) {
            orphans.extend(self.orphans_among(group).await?.into_iter().cloned());
        }
        let rest = if continues { self.rest_of(prefix, &page.objects) } else { Vec::new() };
        Ok(SearchedPage { seen: candidates.len() as u64, orphans, rest })
    }

    /// Returns the orphans among candidates, which must all have the same [`Candidate::partition`].
    async fn orphans_among<'o>(
        &self,
        candidates: &[Candidate<'o>],
    ) -> Result<Vec<&'o ListedObject>, MaintenanceError> {
        let mut query = FindOrphans {
            incarnation: self.job.incarnation,
            candidates: Vec::new(),
            on: candidates.first().and_then(Candidate::partition),
            pages: Vec::new(),
        };
        for candidate in candidates {
            match &candidate.name {
                Name::Segment(key) => query.candidates.push(key.segment),
                Name::Page(key) => query.pages.push(*key),
            }
        }
        let found = self.maintenance.client.query(query).await?;
        let covered = covering::covered_segments(self.maintenance, &found).await;
        let is_orphan = |candidate: &&Candidate<'_>| match &candidate.name {
            Name::Segment(key) => {
                found.orphans.binary_search(&key.segment).is_ok() && !covered.contains(key.segment)
            }
            Name::Page(key) => found.orphan_pages.binary_search(&key.page).is_ok(),
        };
        Ok(candidates.iter().filter(is_orphan).map(|candidate| candidate.object).collect())
    }

    async fn delete(&mut self, orphans: &[ListedObject]) -> Result<(), MaintenanceError> {
        let keys: Vec<String> = orphans.iter().map(|object| object.key.clone()).collect();
        let results = delete_many(self.maintenance, self.job.incarnation, &keys).await?;
        let mut failed = None;
        for (object, result) in orphans.iter().zip(results) {
            match result {
                Ok(()) => {
                    self.totals.deleted += 1;
                    self.totals.deleted_bytes += object.size;
                    self.maintenance.metrics.maintenance.orphans_deleted.inc();
                    self.maintenance.metrics.maintenance.orphan_bytes_deleted.inc_by(object.size);
                    tracing::debug!(key = object.key, bytes = object.size, "deleted orphan");
                }
                Err(error) => failed = Some(error),
            }
        }
        failed.map_or(Ok(()), |error| Err(error.into()))
    }
}

/// `None` for a file that Carnax has not written.
fn table_of(object: &ListedObject) -> Option<TableId> {
    parse_table_file(&object.key).map(|(table, _)| table)
}

/// An object that may be an orphan.
struct Candidate<'o> {
    name: Name,
    object: &'o ListedObject,
}

enum Name {
    Segment(SegmentKey),
    Page(PageKey),
}

impl<'o> Candidate<'o> {
    fn of(object: &'o ListedObject) -> Option<Self> {
        let segment = object.key.parse().map(Name::Segment).ok();
        let name = segment.or_else(|| Some(Name::Page(object.key.parse().ok()?)))?;
        Some(Self { name, object })
    }

    fn time(&self) -> Timestamp {
        match &self.name {
            Name::Segment(key) => key.segment.time(),
            Name::Page(key) => key.page.time(),
        }
    }

    /// The partition of a merged object; `None` for other objects.
    fn partition(&self) -> Option<TopicPartition> {
        match &self.name {
            Name::Segment(key) => key.merged,
            Name::Page(_) => None,
        }
    }

    /// Whether all following objects in the listing are younger.
    fn is_listed_by_age(&self) -> bool {
        matches!(&self.name, Name::Segment(key) if key.merged.is_none())
    }
}
