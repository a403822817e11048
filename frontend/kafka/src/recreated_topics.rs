//! Keeps the order of an idempotent producer whose topic is deleted and created again.
//!
//! The new topic accepts any first sequence number. Batches that were submitted to the deleted topic fail, so those in
//! flight behind them must wait for their retry.
//!
//! Design: `docs/dev/design/kafka-producers.md`.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use carnax_core::id::TopicId;
use carnax_frontend_log::append::failed_batches::{FailedBatches, hash_of};
use tokio::sync::{OwnedRwLockReadGuard, RwLock};

/// Topics that a connection remembers.
const TOPICS_MAX: usize = 10_000;

/// What one connection knows of the topics of its idempotent batches.
#[derive(Debug, Default)]
pub(crate) struct RecreatedTopics {
    /// The result of the last lookup of each topic, by a hash of its name.
    ids: Mutex<BTreeMap<u64, Option<TopicId>>>,
    /// Shared by the requests whose results are pending.
    pending: Arc<RwLock<()>>,
    /// The batches whose topic was not found, or that were refused temporarily before their submission.
    pub(crate) failed: FailedBatches,
}

impl RecreatedTopics {
    /// If a name has led to another topic before, or to none, waits until the failures of all earlier requests are noted.
    pub(crate) async fn settle(&self, name: &str, id: Option<TopicId>) {
        if self.may_have_changed(name, id) {
            drop(self.pending.write().await);
        }
    }

    /// A request holds the result from its submission until it has noted its failures.
    pub(crate) async fn begin_request(&self) -> OwnedRwLockReadGuard<()> {
        Arc::clone(&self.pending).read_owned().await
    }

    fn may_have_changed(&self, name: &str, id: Option<TopicId>) -> bool {
        let mut ids = self.ids.lock().unwrap_or_else(PoisonError::into_inner);
        let is_full = ids.len() >= TOPICS_MAX;
        if is_full {
            ids.clear();
        }
        ids.insert(hash_of(name), id).is_some_and(|last| last != id) || is_full
    }
}
