//! Copies the objects that a state refers to, under the same keys.

mod table;

use std::collections::BTreeSet;
use std::fmt::Display;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use carnax_core::object_key::SegmentKey;
use carnax_metadata_state::State;
use carnax_metadata_state::restore::added::{Added, added};
use carnax_metadata_state::restore::missing::used_tables;
use carnax_metadata_state::restore::{KnownPage, known_pages, live_objects};
use carnax_object_store::{GetRange, ObjectStore, ObjectStoreError, Payload};
use futures::{StreamExt, TryStreamExt, stream};
use tokio::sync::Semaphore;

use crate::restore::error::RestoreError;
use crate::restore::pages::read_page;
use crate::tasks::backup::list_each;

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
            memory: Semaphore::new(MEMORY_BYTES as usize),
            objects: 0.into(),
            bytes: 0.into(),
        }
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

    /// Returns the segments that the pages list.
    async fn copy_pages(&self, pages: &[KnownPage]) -> Result<Vec<SegmentKey>, RestoreError> {
        let keys: Vec<_> = pages.iter().map(|page| (page.key.to_string(), None)).collect();
        self.copy_each(keys.into_iter()).await?;
        let mut segments = Vec::new();
        for page in pages {
            let content = read_page(self.target, page.key.on, page).await?.map_err(damaged(page.key))?;
            segments.extend(content.slices().iter().map(|slice| slice.segment));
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
        let copies = keys.map(|(key, size)| self.copy(key, size));
        stream::iter(copies).buffer_unordered(CONCURRENT_COPIES).try_collect().await
    }

    async fn copy(&self, key: String, size: Option<u64>) -> Result<(), RestoreError> {
        if self.present.contains(&key) {
            return Ok(());
        }
        let size = match size {
            Some(size) => size,
            None => self.source.head(&key).await.map_err(|error| unreadable(&key, error))?.size,
        };
        let _memory =
            self.memory.acquire_many(u32::try_from(size).unwrap_or(u32::MAX).min(MEMORY_BYTES)).await;
        self.put(&key, self.get(&key).await?).await.map(drop)
    }

    async fn get(&self, key: &str) -> Result<Bytes, RestoreError> {
        let found = self.source.get(key, GetRange::WholeUpTo(OBJECT_BYTES_MAX)).await;
        found.map(|(bytes, _)| bytes).map_err(|error| unreadable(key, error))
    }

    /// Returns false if an earlier run has written the object.
    async fn put(&self, key: &str, bytes: Bytes) -> Result<bool, RestoreError> {
        let size = bytes.len() as u64;
        match self.target.put_if_absent(key, Payload::from(bytes)).await {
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

fn unreadable(key: &str, error: ObjectStoreError) -> RestoreError {
    match error {
        ObjectStoreError::NotFound { .. } => RestoreError::Vanished(key.to_owned()),
        error => error.into(),
    }
}

fn damaged<E: Display>(key: impl Display) -> impl FnOnce(E) -> RestoreError {
    move |reason| RestoreError::Damaged { key: key.to_string(), reason: reason.to_string() }
}
