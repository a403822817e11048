//! Follows the deletions of the primary, in the background.
//!
//! ```text
//!  list both buckets ─▶ a round of the follower ─▶ delete what only the standby has, and its state does not need
//! ```
//!
//! The primary deletes an object only after its backup has dropped it. So after the round, neither this state nor a later one needs
//! the object, and its deletion is safe however late it happens. The comparison with the state protects the standby from a primary
//! that loses objects.

use std::collections::{BTreeMap, BTreeSet};

use carnax_core::id::{LogIndex, SegmentId, TopicPartition};
use carnax_core::object_key::{PageKey, SegmentKey, parse_table_file, table_folder};
use carnax_metadata_state::State;
use carnax_metadata_state::restore::copy::delete_grace;
use carnax_metadata_state::restore::missing::used_tables;
use carnax_metadata_state::restore::{known_pages, live_objects};
use carnax_object_store::{LIST_PAGE_KEYS_MAX, ListPage, ObjectStore, ObjectStoreError};
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;

use super::advance::Route;
use super::error::StandbyError;
use crate::restore::delete;
use crate::restore::load::Loaded;
use crate::restore::missing::table_files;
use crate::restore::pages::read_page;

/// The keys of one sweep. The next one deletes the rest.
const KEYS_MAX: usize = 250_000;

type Task<T> = AbortOnDropHandle<Result<T, ObjectStoreError>>;

pub(super) struct Sweeper {
    route: Route,
    step: Step,
    /// The last entry at the start of the last sweep, if that left nothing. The primary logs its deletions after it has made them.
    swept: Option<LogIndex>,
    started: Option<Instant>,
}

enum Step {
    Idle,
    Listing(Task<BTreeSet<String>>),
    Deleting(Task<u64>),
}

impl Sweeper {
    pub(super) fn new(route: Route) -> Self {
        Self { route, step: Step::Idle, swept: None, started: None }
    }

    pub(super) fn has_listing(&self) -> bool {
        matches!(&self.step, Step::Listing(task) if task.is_finished())
    }

    /// Starts the next step, without waiting for it. `had_listing` is from before the round that has led to `loaded`.
    pub(super) async fn advance(&mut self, had_listing: bool, loaded: &Loaded) -> Result<(), StandbyError> {
        let (own, primary) = (self.route.standby.bucket.store.clone(), self.route.primary.store.clone());
        let is_due = self.swept != Some(loaded.last)
            && self.started.is_none_or(|at| at.elapsed() >= delete_grace(&loaded.state));
        // A failure leaves it empty.
        let mut swept = self.swept.take();
        self.step = match std::mem::replace(&mut self.step, Step::Idle) {
            Step::Idle if is_due => {
                (swept, self.started) = (Some(loaded.last), Some(Instant::now()));
                Step::Listing(spawn(async move { only_in(&*own, &*primary).await }))
            }
            Step::Listing(task) if had_listing => {
                let (keys, state) = (finish(task).await?, loaded.state.clone());
                swept = swept.filter(|_| keys.len() < KEYS_MAX);
                Step::Deleting(spawn(async move { delete_unused(&*own, &state, keys).await }))
            }
            Step::Deleting(task) if task.is_finished() => {
                self.route.metrics.deleted_objects.inc_by(finish(task).await?);
                Step::Idle
            }
            step => step,
        };
        self.swept = swept;
        Ok(())
    }
}

fn spawn<T: Send + 'static>(
    work: impl Future<Output = Result<T, ObjectStoreError>> + Send + 'static,
) -> Task<T> {
    AbortOnDropHandle::new(tokio::spawn(work))
}

async fn finish<T>(task: Task<T>) -> Result<T, ObjectStoreError> {
    task.await.unwrap_or_else(|panic| std::panic::resume_unwind(panic.into_panic()))
}

/// The segments, pages and table files that `other` lacks. Keeps one page of each listing in memory.
async fn only_in(
    store: &dyn ObjectStore,
    other: &dyn ObjectStore,
) -> Result<BTreeSet<String>, ObjectStoreError> {
    let last_key = |page: &ListPage| page.objects.last().map(|object| object.key.clone()).unwrap_or_default();
    let mut found = BTreeSet::new();
    let mut own = ListPage { objects: Vec::new(), more: true };
    let mut others = own.clone();
    while own.more && found.len() < KEYS_MAX {
        own = store.list("", &last_key(&own), LIST_PAGE_KEYS_MAX).await?;
        for object in &own.objects {
            let key = &object.key;
            if key.parse::<SegmentKey>().is_err()
                && key.parse::<PageKey>().is_err()
                && parse_table_file(key).is_none()
            {
                continue;
            }
            while others.more && others.objects.last().is_none_or(|last| last.key < *key) {
                others = other.list("", &last_key(&others), LIST_PAGE_KEYS_MAX).await?;
            }
            if others.objects.binary_search_by(|other| other.key.cmp(key)).is_err() {
                found.insert(key.clone());
            }
        }
    }
    Ok(found)
}

/// Deletes those of the keys that the state does not need, and returns their number. Keeps whatever an unreadable page or manifest
/// may refer to.
pub(super) async fn delete_unused(
    store: &dyn ObjectStore,
    state: &State,
    mut keys: BTreeSet<String>,
) -> Result<u64, ObjectStoreError> {
    if keys.is_empty() {
        return Ok(0);
    }
    for key in live_objects(state) {
        keys.remove(&key.to_string());
    }
    let mut merged: BTreeMap<(TopicPartition, SegmentId), SegmentKey> = BTreeMap::new();
    for key in keys.iter().filter_map(|key| key.parse::<SegmentKey>().ok()) {
        merged.extend(key.merged.map(|on| ((on, key.segment), key)));
    }
    let pages: Vec<_> = known_pages(state).into_values().flatten().filter(|page| page.live).collect();
    for page in pages {
        keys.remove(&page.key.to_string());
        let on = page.key.on;
        let mut used: Vec<_> =
            merged.range((on, page.segments.0)..=(on, page.segments.1)).map(|(_, key)| *key).collect();
        if !used.is_empty()
            && let Ok(content) = read_page(store, on, &page).await?
        {
            used = content.slices().iter().map(|slice| slice.segment).collect();
        }
        for key in used {
            keys.remove(&key.to_string());
        }
    }
    for table in used_tables(state) {
        let folder = table_folder(table.id);
        if keys.range(folder.clone()..).next().is_some_and(|key| key.starts_with(&folder)) {
            let files = table_files(store, &table).await?;
            if !files.unreadable.is_empty() {
                keys.retain(|key| !key.starts_with(&folder));
            }
            for key in &files.used {
                keys.remove(key);
            }
        }
    }
    delete(store, &Vec::from_iter(keys)).await
}
