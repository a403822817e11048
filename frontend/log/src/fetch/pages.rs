//! Manifest pages, which list the slices of old records. If a plan starts in a page, the frontend reads the page and
//! adds its slices to the plan.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use carnax_core::limits;
use carnax_core::manifest_page::ManifestPage;
use carnax_core::object_key::PageKey;
use carnax_object_store::{GetRange, ObjectStore};
use carnax_platform::cache::Cache;
use carnax_rpc::{FetchFrom, FetchPlan, PlannedPage, PlannedSlice};
use tokio::sync::OnceCell;

use super::failure::ReadFailure;
use super::resolve::max_timestamp;
use crate::read_cache::{Background, ReadError};

/// Maximum number of slices in all cached pages.
const SLICES_MAX: usize = 400_000;

/// A page that is cached or being read.
type PageCell = Arc<OnceCell<Arc<ManifestPage>>>;

/// Reads and caches pages. Concurrent requests for a page share one read.
#[derive(Debug, Clone)]
pub struct PageCache {
    store: Arc<dyn ObjectStore>,
    timeout: Duration,
    background: Background,
    pages: Arc<Mutex<Cache<PageKey, PageCell>>>,
}

impl PageCache {
    /// `timeout`: the maximum time for reading a page.
    pub fn new(store: Arc<dyn ObjectStore>, timeout: Duration, background: Background) -> Self {
        Self { store, timeout, background, pages: Arc::new(Mutex::new(Cache::new(SLICES_MAX))) }
    }

    /// Adds the slices of the page in which the plan starts, if any: at least one slice and about `max_bytes`.
    ///
    /// # Errors
    /// `Missing` if the page was deleted; a new plan refers to its replacement.
    pub(super) async fn fill(
        &self,
        plan: &mut FetchPlan,
        from: FetchFrom,
        max_bytes: u64,
    ) -> Result<(), ReadFailure> {
        let Some(planned) = plan.page else { return Ok(()) };
        let page = self.read(planned).await?;
        let is_after_start = |slice: &&PlannedSlice| slice.end_offset > plan.start;
        let reaches_time = |slice: &PlannedSlice| match from {
            FetchFrom::Timestamp(time) => max_timestamp(slice) >= time,
            _ => true,
        };
        let slices: Vec<&PlannedSlice> = page.slices().iter().filter(is_after_start).collect();
        // If the matching slices are before the log start, none may match; the search then continues after this page.
        let first = slices.iter().position(|slice| reaches_time(slice)).unwrap_or(0);
        let mut bytes = 0_u64;
        for slice in slices.into_iter().skip(first).take(limits::PLAN_SLICES_MAX) {
            plan.slices.push(*slice);
            bytes = bytes.saturating_add(slice.bytes.length);
            if bytes >= max_bytes {
                break;
            }
        }
        if let (FetchFrom::Timestamp(_), Some(first)) = (from, plan.slices.first()) {
            plan.start = plan.start.max(first.base_offset);
        }
        Ok(())
    }

    /// Cancellation: the first read of a page continues in the background, as those of the read cache do.
    async fn read(&self, planned: PlannedPage) -> Result<Arc<ManifestPage>, ReadFailure> {
        let new = PageCell::default();
        let cell = self.pages().get_or_insert_with(planned.key, || Arc::clone(&new));
        if Arc::ptr_eq(&cell, &new) {
            let cache = self.clone();
            if let Some(task) = self.background.spawn(async move { cache.load(planned, new).await })
                && let Ok(Some(page)) = task.await
            {
                return page;
            }
        }
        self.load(planned, cell).await
    }

    async fn load(&self, planned: PlannedPage, cell: PageCell) -> Result<Arc<ManifestPage>, ReadFailure> {
        let load = || async {
            let page = self.get(planned).await?;
            // The weight was unknown before the read.
            self.pages().insert(planned.key, Arc::clone(&cell), page.slices().len());
            Ok(page)
        };
        let page = cell.get_or_try_init(load).await;
        if page.is_err() {
            self.pages().remove(&planned.key);
        }
        page.cloned()
    }

    async fn get(&self, planned: PlannedPage) -> Result<Arc<ManifestPage>, ReadFailure> {
        let name = planned.key.to_string();
        let read = self.store.get(&name, GetRange::WholeUpTo(planned.size));
        let (bytes, _) = match tokio::time::timeout(self.timeout, read).await {
            Ok(read) => read.map_err(ReadError::Store)?,
            Err(_) => return Err(ReadError::Timeout(self.timeout).into()),
        };
        let damaged = |reason: String| ReadFailure::DamagedPage { page: planned.key, reason };
        let page = ManifestPage::decode(&bytes).map_err(|error| damaged(error.to_string()))?;
        if page.on() != planned.key.on {
            return Err(damaged(format!("expected a page of {}, got one of {}", planned.key.on, page.on())));
        }
        Ok(Arc::new(page))
    }

    fn pages(&self) -> MutexGuard<'_, Cache<PageKey, PageCell>> {
        self.pages.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
