//! Compares the manifests in the metadata cluster with the objects in the bucket, in both directions. Read-only.
//!
//! ```text
//!  manifests ─▶ known objects ─▶ list the bucket ─▶ missing, truncated and unreferenced objects
//!  manifests with slices, page by page ─▶ footers or whole objects ─▶ contradictions and damage
//! ```
//!
//! Segments are committed, merged and deleted during the verification. Each apparent problem is therefore checked
//! again, and reported only if its manifest is unchanged. This is sufficient: a reference to an object is never
//! restored after it was removed, so an object that is referenced now was also referenced when it was read.
//!
//! Memory: about 70 bytes per known object, a page of slices, and the objects being read (512 MiB).

mod compare;
mod examine;
mod listing;
mod missing;
mod objects;
mod pages;
mod report;
mod tables;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use carnax_core::id::{PageId, SegmentId, SegmentNumber, TableId, TopicId, TopicPartition};
use carnax_core::limits::{FIND_ORPHANS_MAX, MANIFEST_ROWS_MAX};
use carnax_core::object_key::{PageKey, SegmentKey, parse_table_file};
use carnax_core::problem;
use carnax_frontend_base::config::CallSettings;
use carnax_frontend_base::health::Health;
use carnax_frontend_base::metadata_client::MetadataClient;
use carnax_object_store::{ListedObject, ObjectStore, ObjectStoreError};
use carnax_platform::network::Network;
use carnax_rpc::{FindOrphans, ListDead, ListManifests, ListTopics, ManifestList};
use futures::future::BoxFuture;
use futures::{StreamExt, TryStreamExt};
use tokio::sync::Semaphore;

use self::compare::{KnownObjects, Verdict};
use self::report::wrong_size;

pub use missing::MissingCheck;
pub use report::{Checked, Depth, ObjectTotals, Problem, ProblemKind, Records, Report, Unreferenced};

/// Memory for objects being read; at least one object.
const OBJECT_MEMORY_BYTES: usize = 512 * 1024 * 1024;
/// Timeout of metadata queries. A page with slices takes long, because the node examines each of them.
const CALL_TIMEOUT: Duration = Duration::from_secs(120);
const TRY_TIMEOUT: Duration = Duration::from_secs(30);
/// Page size for topic names.
const TOPICS_PAGE: u32 = 1_000;
/// Number of problems up to which the affected records of missing and truncated objects are queried.
const DESCRIBED_MAX: u64 = 200;

/// The settings of a verification.
#[derive(Debug, Clone)]
pub struct VerifySettings {
    /// The addresses of metadata nodes.
    pub metadata: Vec<String>,
    /// How thoroughly objects are checked.
    pub depth: Depth,
    /// Concurrent requests to the object store, at least 1.
    pub concurrency: usize,
}

/// The progress of a verification.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Progress {
    /// The current step.
    pub step: Step,
    /// The completed amount of this step.
    pub done: u64,
    /// The total amount of this step; 0 if unknown.
    pub total: u64,
    /// The number of problems found so far.
    pub problems: u64,
}

/// The steps of a verification, in order.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    /// Read the manifests; progress in objects.
    Manifests,
    /// List the bucket; progress in key ranges.
    Listing,
    /// Check the objects; progress in bytes.
    Objects,
}

/// A verification that could not be completed, which does not indicate a problem with the log.
#[derive(Debug, thiserror::Error)]
pub enum VerifyError {
    /// A metadata query failed.
    #[error("metadata query failed")]
    Metadata(#[from] problem::Problem),
    /// The addresses of the metadata nodes are missing or invalid.
    #[error("invalid addresses of metadata nodes")]
    Addresses(#[source] std::io::Error),
    /// The bucket could not be listed.
    #[error("failed to list the object store")]
    ObjectStore(#[from] ObjectStoreError),
}

/// A running verification.
struct Verification<'a> {
    client: MetadataClient,
    object_store: Arc<dyn ObjectStore>,
    depth: Depth,
    concurrency: usize,
    memory: Arc<Semaphore>,
    on_progress: &'a (dyn Fn(Progress) + Send + Sync),
    report: Report,
    known: KnownObjects,
    /// Segments already reported as missing or truncated.
    reported: BTreeSet<SegmentNumber>,
    /// Objects of the wrong size that are referenced only by manifest pages.
    paged_with_wrong_size: BTreeSet<SegmentId>,
    /// Partitions with unreadable manifest pages.
    unreadable_pages: BTreeSet<TopicPartition>,
    /// The tables whose files are in use, or will be swept.
    tables: BTreeSet<TableId>,
}

/// An object in the bucket that is in no manifest, with the presumed reason.
struct UnknownObject {
    id: SegmentId,
    object: ListedObject,
    reason: Unreferenced,
}

impl fmt::Debug for Verification<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Verification").field("depth", &self.depth).finish_non_exhaustive()
    }
}

/// Verifies a cluster and its bucket. Segments committed after the start are not checked.
///
/// # Errors
/// See [`VerifyError`]. Problems with the log are in the report.
pub async fn verify(
    settings: &VerifySettings,
    network: Arc<dyn Network>,
    object_store: Arc<dyn ObjectStore>,
    on_progress: &(dyn Fn(Progress) + Send + Sync),
) -> Result<Report, VerifyError> {
    verify_boxed(settings, network, object_store, on_progress).await
}

/// The body of an `async fn` would be compiled again in each program that awaits it.
fn verify_boxed<'a>(
    settings: &'a VerifySettings,
    network: Arc<dyn Network>,
    object_store: Arc<dyn ObjectStore>,
    on_progress: &'a (dyn Fn(Progress) + Send + Sync),
) -> BoxFuture<'a, Result<Report, VerifyError>> {
    Box::pin(async move {
        let calls =
            CallSettings { deadline: CALL_TIMEOUT, try_timeout: TRY_TIMEOUT, topic_cache: CALL_TIMEOUT };
        let network = carnax_object_store::with_stored_key(network, Arc::clone(&object_store));
        let client = MetadataClient::new(network, &settings.metadata, calls, Health::default())
            .map_err(VerifyError::Addresses)?;
        let first = manifests(&client, SegmentNumber(0), false).await?;
        let mut verification = Verification {
            client,
            object_store,
            depth: settings.depth,
            concurrency: settings.concurrency.max(1),
            memory: Arc::new(Semaphore::new(OBJECT_MEMORY_BYTES / 1024)),
            on_progress,
            report: Report::new(first.incarnation, first.log_time, settings.depth),
            known: KnownObjects::new(first.incarnation),
            reported: BTreeSet::new(),
            paged_with_wrong_size: BTreeSet::new(),
            unreadable_pages: BTreeSet::new(),
            tables: BTreeSet::new(),
        };
        let end = first.end;
        // Manifests first, then pages: an object that is paged out in between is found in one of them.
        verification.load_manifests(first).await?;
        verification.load_pages().await?;
        verification.load_dead_objects().await?;
        verification.check_tables().await?;
        verification.compare(end).await?;
        if settings.depth != Depth::Listing {
            verification.check_segments(end).await?;
        }
        verification.check_pages().await?;
        verification.add_topic_names().await?;
        Ok(verification.report)
    })
}

/// Queries a page of manifests.
async fn manifests(
    client: &MetadataClient,
    from: SegmentNumber,
    slices: bool,
) -> Result<ManifestList, problem::Problem> {
    client.query(ListManifests { from, rows: MANIFEST_ROWS_MAX, slices }).await
}

impl Verification<'_> {
    fn progress(&self, step: Step, done: u64, total: u64) {
        (self.on_progress)(Progress { step, done, total, problems: self.report.problem_count });
    }

    /// Adds the objects of all manifests to the known ones.
    async fn load_manifests(&mut self, first: ManifestList) -> Result<(), VerifyError> {
        let mut page = first;
        loop {
            for manifest in &page.manifests {
                self.known.insert(Some(manifest.number), &manifest.key, manifest.size, true);
                self.report.checked.segments += 1;
                self.report.checked.bytes += manifest.size;
            }
            self.progress(Step::Manifests, self.report.checked.segments, 0);
            let Some(next) = page.next else { return Ok(()) };
            page = manifests(&self.client, next, false).await?;
        }
    }

    async fn load_dead_objects(&mut self) -> Result<(), VerifyError> {
        let mut after = None;
        loop {
            let page = self.client.query(ListDead { after, limit: MANIFEST_ROWS_MAX }).await?;
            for dead in &page.objects {
                self.known.insert(Some(dead.number), &dead.key, dead.size, false);
            }
            for dead in &page.pages {
                self.load_dead_page(dead).await;
            }
            after = page.objects.last().map(|dead| (dead.died_at, dead.number));
            if !page.more {
                return Ok(());
            }
        }
    }

    /// Lists the bucket and finds missing and unreferenced objects. Segments from `end` on were committed after the
    /// start.
    async fn compare(&mut self, end: SegmentNumber) -> Result<(), VerifyError> {
        let ranges = listing::key_ranges(self.report.incarnation);
        let total = ranges.len() as u64;
        let mut done = 0;
        let store = Arc::clone(&self.object_store);
        let pages =
            futures::stream::iter(ranges).map(|range| listing::pages(Arc::clone(&store), range).boxed());
        let mut pages = pages.flatten_unordered(self.concurrency);
        let mut to_query = Vec::new();
        let mut unknown = Vec::new();
        let mut unknown_pages = Vec::new();
        while let Some(page) = pages.try_next().await? {
            for object in page.objects {
                self.classify(object, &mut to_query, &mut unknown_pages).await?;
            }
            if to_query.len() >= FIND_ORPHANS_MAX {
                self.find_orphans(&mut to_query, &mut unknown).await?;
            }
            done += u64::from(page.is_last);
            self.progress(Step::Listing, done, total);
        }
        self.find_orphans(&mut to_query, &mut unknown).await?;
        let orphan_pages = self.find_orphan_pages(&unknown_pages).await?;
        // Load what was committed while the bucket was listed, without changing the counts of the report.
        let new_manifests = manifests(&self.client, end, false).await?;
        let checked = self.report.checked;
        self.load_manifests(new_manifests).await?;
        self.load_pages().await?;
        self.load_dead_objects().await?;
        self.report.checked = checked;
        for UnknownObject { id, object, reason } in unknown {
            let merged = object.key.parse::<SegmentKey>().ok().and_then(|key| key.merged);
            if merged.is_some_and(|on| self.unreadable_pages.contains(&on)) {
                // An unreadable page may refer to the object. Only the page is reported.
            } else if !self.known.has(id) {
                self.report.add_unreferenced(reason, &object.key, object.size);
            } else if self.known.classify(&object.key, object.size) == Verdict::Unknown(id) {
                self.report.add_unreferenced(Unreferenced::NotOurs, &object.key, object.size);
            }
        }
        for (key, object) in unknown_pages.into_iter().filter(|(key, _)| !self.known.has_page(key)) {
            let is_orphan = orphan_pages.contains(&key.page);
            let reason = if is_orphan { Unreferenced::Orphan } else { Unreferenced::Young };
            self.report.add_unreferenced(reason, &object.key, object.size);
        }
        let missing: Vec<SegmentNumber> = self.known.missing().filter(|number| *number < end).collect();
        for number in missing {
            let detail = |size| format!("object not found, expected {size} bytes");
            self.confirm(number, ProblemKind::Missing, detail).await?;
        }
        Ok(())
    }

    /// Classifies a listed object. Unknown ones are added to `to_query` or `unknown_pages`, to be queried from the
    /// metadata node.
    async fn classify(
        &mut self,
        object: ListedObject,
        to_query: &mut Vec<(SegmentId, ListedObject)>,
        unknown_pages: &mut Vec<(PageKey, ListedObject)>,
    ) -> Result<(), VerifyError> {
        let ListedObject { key, size } = &object;
        self.report.bucket.count(*size);
        if let Some((table, file)) = parse_table_file(key) {
            if self.tables.contains(&table) || file.time() >= self.report.log_time {
                self.report.tables.count(*size);
            } else {
                // A restore has undone the creation of the table, so no sweep deletes its files.
                self.report.add_unreferenced(Unreferenced::EarlierIncarnation, key, *size);
            }
            return Ok(());
        }
        match self.known.classify(key, *size) {
            Verdict::Live | Verdict::Cluster => {}
            Verdict::Backup => self.report.backup.count(*size),
            Verdict::Dead => self.report.add_unreferenced(Unreferenced::Dead, key, *size),
            Verdict::Earlier => self.report.add_unreferenced(Unreferenced::EarlierIncarnation, key, *size),
            Verdict::Later => self.report.add_unreferenced(Unreferenced::LaterIncarnation, key, *size),
            Verdict::NotOurs => self.report.add_unreferenced(Unreferenced::NotOurs, key, *size),
            Verdict::Unknown(id) => to_query.push((id, object)),
            Verdict::UnknownPage(key) => unknown_pages.push((key, object)),
            Verdict::WrongSize { number: None } => {
                self.paged_with_wrong_size.extend(key.parse::<SegmentKey>().map(|key| key.segment).ok());
            }
            Verdict::WrongSize { number: Some(number) } => {
                let detail = |expected| wrong_size(*size, expected);
                self.confirm(number, ProblemKind::WrongSize, detail).await?;
            }
        }
        Ok(())
    }

    /// Queries which objects are orphans, unless a manifest page refers to them. The others are young or were just
    /// committed.
    async fn find_orphans(
        &mut self,
        to_query: &mut Vec<(SegmentId, ListedObject)>,
        unknown: &mut Vec<UnknownObject>,
    ) -> Result<(), VerifyError> {
        for chunk in std::mem::take(to_query).chunks(FIND_ORPHANS_MAX) {
            let candidates = chunk.iter().map(|(id, _)| *id).collect();
            let incarnation = self.report.incarnation;
            let query = FindOrphans { incarnation, candidates, on: None, pages: Vec::new() };
            let orphans = self.client.query(query).await?.orphans;
            for (id, object) in chunk {
                let is_orphan = orphans.binary_search(id).is_ok();
                let reason = if is_orphan { Unreferenced::Orphan } else { Unreferenced::Young };
                unknown.push(UnknownObject { id: *id, object: object.clone(), reason });
            }
        }
        Ok(())
    }

    /// Queries which manifest pages are orphans.
    async fn find_orphan_pages(
        &self,
        unknown: &[(PageKey, ListedObject)],
    ) -> Result<BTreeSet<PageId>, VerifyError> {
        let mut orphans = BTreeSet::new();
        for chunk in unknown.chunks(FIND_ORPHANS_MAX) {
            let pages = chunk.iter().map(|(key, _)| *key).collect();
            let incarnation = self.report.incarnation;
            let query = FindOrphans { incarnation, candidates: Vec::new(), on: None, pages };
            orphans.extend(self.client.query(query).await?.orphan_pages);
        }
        Ok(orphans)
    }

    /// Reports a problem with a whole object, if its manifest still exists. `detail` gets the expected size.
    async fn confirm(
        &mut self,
        number: SegmentNumber,
        kind: ProblemKind,
        detail: impl Fn(u64) -> String,
    ) -> Result<(), VerifyError> {
        // Query the affected records only for the first problems, because this is slow.
        let slices = self.report.problem_count < DESCRIBED_MAX;
        let page = self.client.query(ListManifests { from: number, rows: 1, slices }).await?;
        if let Some(manifest) = page.manifests.first().filter(|manifest| manifest.number == number) {
            self.report.add(Problem::of(manifest, kind, detail(manifest.size)));
            self.reported.insert(number);
        }
        Ok(())
    }

    /// Adds the topic names to the problems.
    async fn add_topic_names(&mut self) -> Result<(), VerifyError> {
        let records = self.report.problems.iter().flat_map(|problem| &problem.records);
        let mut unnamed: BTreeSet<TopicId> = records.map(|records| records.topic_id).collect();
        let mut names = BTreeMap::new();
        names.insert(carnax_rpc::audit_topic_id(), carnax_rpc::AUDIT_TOPIC.to_owned());
        let mut after = None;
        while !unnamed.is_empty() {
            let query = ListTopics {
                prefix: String::new(),
                after: after.take(),
                limit: TOPICS_PAGE,
                ids: Vec::new(),
            };
            let page = self.client.query(query).await?;
            after = page.topics.last().map(|topic| topic.name.clone());
            for topic in page.topics {
                if unnamed.remove(&topic.topic_id) {
                    names.insert(topic.topic_id, topic.name.to_string());
                }
            }
            if !page.more {
                break;
            }
        }
        for records in self.report.problems.iter_mut().flat_map(|problem| &mut problem.records) {
            records.topic = names.get(&records.topic_id).cloned();
        }
        Ok(())
    }
}
