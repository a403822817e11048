//! Repairs the standby's bucket and follows the deletions of the primary, in the background.
//!
//! ```text
//!  compare both buckets ─▶ a round of the follower ─▶ copy what the standby lacks ─▶ delete what only the standby has, and its
//!                                                                                   state does not need
//! ```
//!
//! The primary deletes an object only after its backup has dropped it. So after the round, neither this state nor a later one needs
//! the object, and its deletion is safe however late it happens. The comparison with the state protects the standby from a primary
//! that loses objects.
//!
//! While an object is missing in both buckets, nothing is deleted: if it is a merged one, its sources have the last copies.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use carnax_core::id::{SegmentId, TopicPartition};
use carnax_core::object_key::{SegmentKey, table_folder};
use carnax_metadata_state::State;
use carnax_metadata_state::restore::copy::delete_grace;
use carnax_metadata_state::restore::missing::used_tables;
use carnax_metadata_state::restore::{known_pages, live_objects};
use carnax_object_store::{ObjectStore, ObjectStoreError};
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;

use super::advance::Route;
use super::compare::{Differences, compare};
use super::error::StandbyError;
use crate::restore::delete;
use crate::restore::missing::table_files;
use crate::restore::pages::read_page;

type Task<T> = AbortOnDropHandle<Result<T, StandbyError>>;

pub(super) struct Sweeper {
    route: Route,
    /// The pause after a failure, and between two attempts to copy missing objects.
    retry_period: Duration,
    step: Step,
    /// The start of the last comparison that has led to its end.
    compared: Option<Instant>,
    /// The end of the last attempt, if it has failed or left objects missing.
    unfinished: Option<Instant>,
}

enum Step {
    Idle,
    /// With the start of the comparison.
    Comparing(Task<Differences>, Instant),
    Settling(Task<Swept>, Option<Instant>),
}

/// The result of a sweep.
pub(super) struct Swept {
    /// The objects that were missing or suspect before.
    pub(super) examined: BTreeSet<String>,
    /// Those that the state needs, and that neither bucket has intact.
    pub(super) missing: BTreeSet<String>,
    /// Whether it began with a comparison of the buckets.
    pub(super) has_compared: bool,
}

impl Sweeper {
    pub(super) fn new(route: Route, retry_period: Duration) -> Self {
        Self { route, retry_period, step: Step::Idle, compared: None, unfinished: None }
    }

    pub(super) fn has_listing(&self) -> bool {
        matches!(&self.step, Step::Comparing(task, _) if task.is_finished())
    }

    /// Starts the next step, without waiting for it. `had_listing` is from before the round that has led to `state`.
    pub(super) async fn advance(
        &mut self,
        had_listing: bool,
        state: &State,
        missing: &BTreeSet<String>,
    ) -> Result<Option<Swept>, StandbyError> {
        let grace = delete_grace(state);
        let may_retry = self.unfinished.is_none_or(|at| at.elapsed() >= self.retry_period.min(grace));
        let is_due = self.compared.is_none_or(|at| at.elapsed() >= grace);
        let settling =
            |differences| spawn(settle(self.route.clone(), state.clone(), differences, missing.clone()));
        match std::mem::replace(&mut self.step, Step::Idle) {
            Step::Idle if may_retry && is_due => {
                let (Route { standby, primary, .. }, state) = (self.route.clone(), state.clone());
                let comparing =
                    async move { Ok(compare(&*standby.bucket.store, &*primary.store, &state).await?) };
                self.step = Step::Comparing(spawn(comparing), Instant::now());
            }
            Step::Idle if may_retry && !missing.is_empty() => {
                self.step = Step::Settling(settling(Differences::default()), None);
            }
            Step::Comparing(task, started) if had_listing => {
                self.unfinished = Some(Instant::now());
                self.step = Step::Settling(settling(finish(task).await?), Some(started));
            }
            Step::Settling(task, started) if task.is_finished() => {
                self.unfinished = Some(Instant::now());
                let swept = Swept { has_compared: started.is_some(), ..finish(task).await? };
                self.compared = started.or(self.compared);
                self.unfinished.take_if(|_| swept.missing.is_empty());
                return Ok(Some(swept));
            }
            step => self.step = step,
        }
        Ok(None)
    }
}

fn spawn<T: Send + 'static>(work: impl Future<Output = Result<T, StandbyError>> + Send + 'static) -> Task<T> {
    AbortOnDropHandle::new(tokio::spawn(work))
}

async fn finish<T>(task: Task<T>) -> Result<T, StandbyError> {
    task.await.unwrap_or_else(|panic| std::panic::resume_unwind(panic.into_panic()))
}

async fn settle(
    route: Route,
    state: State,
    Differences { surplus, suspects, .. }: Differences,
    missing: BTreeSet<String>,
) -> Result<Swept, StandbyError> {
    let store = &*route.standby.bucket.store;
    let examined = &suspects | &missing;
    let missing = copy_needed(&route, &state, &examined).await?;
    if missing.is_empty() {
        route.metrics.deleted_objects.inc_by(delete_unused(store, &state, surplus).await?);
    }
    Ok(Swept { examined, missing, has_compared: false })
}

/// Copies those of the objects that the state needs, and returns the ones that the primary cannot supply.
pub(super) async fn copy_needed(
    route: &Route,
    state: &State,
    keys: &BTreeSet<String>,
) -> Result<BTreeSet<String>, StandbyError> {
    let unused = unused(&*route.standby.bucket.store, state, keys.clone()).await?;
    route.repair(state, keys - &unused).await
}

/// Deletes those of the keys that the state does not need, and returns their number.
pub(super) async fn delete_unused(
    store: &dyn ObjectStore,
    state: &State,
    keys: BTreeSet<String>,
) -> Result<u64, ObjectStoreError> {
    delete(store, &Vec::from_iter(unused(store, state, keys).await?)).await
}

/// Those of the keys that the state does not need. Whatever an unreadable page or manifest may refer to counts as needed.
async fn unused(
    store: &dyn ObjectStore,
    state: &State,
    mut keys: BTreeSet<String>,
) -> Result<BTreeSet<String>, ObjectStoreError> {
    if keys.is_empty() {
        return Ok(keys);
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
            for key in files.used.keys() {
                keys.remove(key);
            }
        }
    }
    Ok(keys)
}
