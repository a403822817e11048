//! Copies the objects that a state refers to, under the same keys.

mod table;

use std::collections::BTreeSet;
use std::fmt::Display;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};

use bytes::Bytes;
use carnax_core::manifest_page::ManifestPage;
use carnax_core::object_key::{PageKey, SegmentKey, parse_table_file, table_folder};
use carnax_core::segment::Footer;
use carnax_metadata_state::State;
use carnax_metadata_state::restore::added::{Added, added};
use carnax_metadata_state::restore::missing::used_tables;
use carnax_metadata_state::restore::{KnownPage, known_pages, live_objects};
use carnax_object_store::{GetRange, ObjectStore, ObjectStoreError, Payload};
use futures::{StreamExt, TryStreamExt, stream};
use tokio::sync::Semaphore;

use crate::restore::error::RestoreError;
use crate::restore::pages::read_page;
use crate::tasks::backup::{get_small, list_each};

const CONCURRENT_COPIES: usize = 32;
/// The bytes of concurrent copies. A larger object is copied alone.
const MEMORY_BYTES: u32 = 256 * 1024 * 1024;
/// Far above the size of any segment or data file.
const OBJECT_BYTES_MAX: u64 = 4 * 1024 * 1024 * 1024;
const LOG_EVERY_OBJECTS: u64 = 1_000;

pub(in crate::restore) struct Copier<'a> {
    source: &'a dyn ObjectStore,
    target: &'a dyn ObjectStore,
    /// The URL of the target in the files of tables.
    location: String,
    /// Whether the target may have the same versions of tables from a cluster that ran there, with their history.
    pub(in crate::restore) replaces_versions: bool,
    /// Gets the size of each written object.
    pub(in crate::restore) on_copy: &'a (dyn Fn(u64) + Sync),
    /// The keys that the target had at the start of a full copy.
    present: BTreeSet<String>,
    /// The keys whose objects in the target are replaced.
    damaged: BTreeSet<String>,
    /// The keys that the source lacks or has damaged; none if these are errors.
    missing: Option<Mutex<BTreeSet<String>>>,
    memory: Semaphore,
    objects: AtomicU64,
    bytes: AtomicU64,
}

impl<'a> Copier<'a> {
    pub(in crate::restore) fn new(
        source: &'a dyn ObjectStore,
        target: &'a dyn ObjectStore,
        location: String,
    ) -> Self {
        Self {
            source,
            target,
            location,
            replaces_versions: false,
            on_copy: &|_| {},
            present: BTreeSet::new(),
            damaged: BTreeSet::new(),
            missing: None,
            memory: Semaphore::new(MEMORY_BYTES as usize),
            objects: 0.into(),
            bytes: 0.into(),
        }
    }

    /// Continues after objects that the source lacks or has damaged, and after the version of a table that needs such a manifest.
    pub(in crate::restore) fn skipping_missing(self) -> Self {
        Self { missing: Some(Mutex::default()), ..self }
    }

    /// The keys that were [skipped](Self::skipping_missing).
    pub(in crate::restore) fn into_missing(self) -> BTreeSet<String> {
        self.missing.unwrap_or_default().into_inner().unwrap_or_else(PoisonError::into_inner)
    }

    /// The number of written objects, and their bytes.
    pub(in crate::restore) fn written(&self) -> (u64, u64) {
        (self.objects.load(Ordering::Relaxed), self.bytes.load(Ordering::Relaxed))
    }

    /// The original cluster keeps deleting. So this begins with the objects that its `newest` state has dropped and those that
    /// wait for a merge, and ends with those that retention reaches last.
    pub(in crate::restore) async fn copy_all(
        &mut self,
        state: &State,
        newest: &State,
    ) -> Result<(), RestoreError> {
        list_each(self.target, "", &mut |object| self.present.extend([object.key])).await?;
        let still_live = live_objects(newest);
        let (mut lasting, urgent): (Vec<_>, Vec<_>) =
            live_objects(state).into_iter().partition(|key| key.merged.is_some() && still_live.contains(key));
        self.copy_segments(urgent).await?;
        let pages: Vec<_> = known_pages(state).into_values().flatten().filter(|page| page.live).collect();
        lasting.extend(self.copy_pages(&pages).await?);
        self.copy_tables(used_tables(state).into_iter().map(|table| (table, None)).collect()).await?;
        self.copy_segments(lasting).await
    }

    /// Copies what a state needs in addition to an earlier one, whose objects the target has.
    pub(in crate::restore) async fn copy_added(
        &self,
        before: &State,
        after: &State,
    ) -> Result<(), RestoreError> {
        let Added { segments, pages, tables } = added(before, after);
        let segments = self.copy_each(segments.into_iter().map(|(key, size)| (key.to_string(), Some(size))));
        tokio::try_join!(Box::pin(segments), Box::pin(self.copy_tables(tables)))?;
        if pages.is_empty() {
            return Ok(());
        }
        let mut listed = self.copy_pages(&pages).await?;
        let copied = live_objects(before);
        listed.retain(|key| !copied.contains(key));
        self.copy_segments(listed).await
    }

    /// Copies objects of a state again, which the target lacks or has damaged.
    pub(in crate::restore) async fn repair(
        &mut self,
        state: &State,
        keys: BTreeSet<String>,
    ) -> Result<(), RestoreError> {
        let ids: BTreeSet<_> = keys.iter().filter_map(|key| Some(parse_table_file(key)?.0)).collect();
        for id in &ids {
            let intact = |key: &String| !keys.contains(key);
            list_each(self.target, &table_folder(*id), &mut |object| {
                self.present.extend(Some(object.key).filter(intact))
            })
            .await?;
        }
        self.damaged = keys;

        let mut segments: Vec<SegmentKey> = self.damaged.iter().filter_map(|key| key.parse().ok()).collect();
        let pages = known_pages(state).into_values().flatten();
        let pages: Vec<_> =
            pages.filter(|page| page.live && self.damaged.contains(&page.key.to_string())).collect();
        // The segments of a page that was missing in the source were never copied.
        segments.extend(self.copy_pages(&pages).await?);
        self.copy_segments(segments).await?;
        let tables = used_tables(state).into_iter().filter(|table| ids.contains(&table.id));
        self.copy_tables(tables.map(|table| (table, None)).collect()).await
    }

    /// Returns the segments that the pages list.
    async fn copy_pages(&self, pages: &[KnownPage]) -> Result<Vec<SegmentKey>, RestoreError> {
        let keys: Vec<_> = pages.iter().map(|page| (page.key.to_string(), None)).collect();
        self.copy_each(keys.into_iter()).await?;
        let mut segments = Vec::new();
        for page in pages {
            match read_page(self.target, page.key.on, page).await? {
                Ok(content) => segments.extend(content.slices().iter().map(|slice| slice.segment)),
                Err(reason) => self.skip_missing(Err(damaged(page.key)(reason)))?,
            }
        }
        Ok(segments)
    }

    async fn copy_segments(&self, mut keys: Vec<SegmentKey>) -> Result<(), RestoreError> {
        if !keys.is_empty() {
            tracing::info!(count = keys.len(), "copying segments");
        }
        keys.sort_unstable_by_key(|key| key.segment);
        self.copy_each(keys.into_iter().map(|key| (key.to_string(), None))).await
    }

    /// Each key comes with the size of its object, if that is known.
    async fn copy_each(&self, keys: impl Iterator<Item = (String, Option<u64>)>) -> Result<(), RestoreError> {
        let copies = keys.map(|(key, size)| async move { self.skip_missing(self.copy(key, size).await) });
        stream::iter(copies).buffer_unordered(CONCURRENT_COPIES).try_collect().await
    }

    async fn copy(&self, key: String, size: Option<u64>) -> Result<(), RestoreError> {
        if self.present.contains(&key) || self.is_put_back(&key).await? {
            return Ok(());
        }
        let size = match size {
            Some(size) => size,
            None => self.source.head(&key).await.map_err(|error| unreadable(&key, error))?.size,
        };
        let _memory =
            self.memory.acquire_many(u32::try_from(size).unwrap_or(u32::MAX).min(MEMORY_BYTES)).await;
        let bytes = self.get(&key).await?;
        check_whole(&key, &bytes)?;
        self.put(&key, bytes).await.map(drop)
    }

    /// Whether an operator has repaired a damaged object of the target.
    async fn is_put_back(&self, key: &str) -> Result<bool, RestoreError> {
        if !self.damaged.contains(key) {
            return Ok(false);
        }
        let found = get_small(self.target, key, OBJECT_BYTES_MAX).await?;
        Ok(found.is_some_and(|bytes| check_whole(key, &bytes).is_ok()))
    }

    fn skip_missing(&self, copied: Result<(), RestoreError>) -> Result<(), RestoreError> {
        match (copied, &self.missing) {
            (Err(RestoreError::Vanished(key) | RestoreError::Damaged { key, .. }), Some(missing)) => {
                missing.lock().unwrap_or_else(PoisonError::into_inner).insert(key);
                Ok(())
            }
            (copied, _) => copied,
        }
    }

    async fn get(&self, key: &str) -> Result<Bytes, RestoreError> {
        let found = self.source.get(key, GetRange::WholeUpTo(OBJECT_BYTES_MAX)).await;
        found.map(|(bytes, _)| bytes).map_err(|error| unreadable(key, error))
    }

    /// Returns false if an earlier run has written the object.
    async fn put(&self, key: &str, bytes: Bytes) -> Result<bool, RestoreError> {
        let size = bytes.len() as u64;
        match self.target.put_if_absent(key, Payload::from(bytes.clone())).await {
            Err(ObjectStoreError::AlreadyExists { .. }) if self.damaged.contains(key) => {
                self.target.compare_and_swap(key, Some(self.target.head(key).await?.version), bytes).await?;
            }
            Err(ObjectStoreError::AlreadyExists { .. }) => return Ok(false),
            result => result?,
        }
        (self.on_copy)(size);
        let objects = self.objects.fetch_add(1, Ordering::Relaxed) + 1;
        let bytes = self.bytes.fetch_add(size, Ordering::Relaxed) + size;
        if objects.is_multiple_of(LOG_EVERY_OBJECTS) {
            tracing::info!(objects, bytes, "copied objects");
        }
        Ok(true)
    }
}

/// Checks the end of a segment, page, manifest or data file, so that a truncated one is never copied.
fn check_whole(key: &str, bytes: &[u8]) -> Result<(), RestoreError> {
    if key.parse::<SegmentKey>().is_ok() {
        Footer::parse(bytes, bytes.len() as u64).map(drop).map_err(damaged(key))
    } else if key.parse::<PageKey>().is_ok() {
        ManifestPage::decode(bytes).map(drop).map_err(damaged(key))
    } else if key.ends_with(".avro") {
        carnax_table::data_files(bytes).map(drop).map_err(damaged(key))
    } else if bytes.ends_with(b"PAR1") {
        Ok(())
    } else {
        Err(damaged(key)("the file has no footer"))
    }
}

fn unreadable(key: &str, error: ObjectStoreError) -> RestoreError {
    match error {
        ObjectStoreError::NotFound { .. } => RestoreError::Vanished(key.to_owned()),
        error => error.into(),
    }
}

fn damaged<E: Display>(key: impl Display) -> impl FnOnce(E) -> RestoreError {
    move |reason| RestoreError::Damaged { key: key.to_string(), reason: reason.to_string() }
}
