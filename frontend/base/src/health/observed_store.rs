//! An object store that notices when it may be unreachable, without requests of its own while all is well.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use carnax_core::object_key;
use carnax_core::offset::ByteRange;
use carnax_core::usage::StoreRequests;
use carnax_object_store::{
    DelegatedRead, GetRange, HedgeCounts, ListPage, ObjectHead, ObjectStore, ObjectStoreError, Payload,
    StoreFuture, Verb, Version,
};
use futures::FutureExt;
use futures::future::BoxFuture;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::{Health, Status};

/// A request that takes longer makes the store suspect.
const SLOW: Duration = Duration::from_secs(2);
/// Delay before each probe. Meanwhile, another request usually shows that the store works.
const PROBE_DELAY: Duration = Duration::from_secs(1);
/// A suspect store is unreachable if it answers no request and no probe in this time.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(4);

/// Observes the requests to a store. They fail at once while the frontend is withdrawn because of it.
#[derive(Debug)]
pub struct ObservedStore {
    inner: Arc<dyn ObjectStore>,
    health: Health,
    /// Whether a request has failed or was slow since the last answer.
    is_suspect: watch::Sender<bool>,
}

impl ObservedStore {
    pub fn new(inner: Arc<dyn ObjectStore>, health: Health) -> Self {
        Self { inner, health, is_suspect: watch::Sender::new(false) }
    }

    /// Waits until the store is suspect, then for an answer to a request or a probe.
    ///
    /// # Errors
    /// There was no answer in time. The store remains suspect.
    pub async fn check_when_suspect(&self) -> Result<(), String> {
        let mut is_suspect = self.is_suspect.subscribe();
        // The channel never closes, because `self` holds the sender.
        let _ = is_suspect.wait_for(|is_suspect| *is_suspect).await.map(drop);
        let mut reason = format!("no response within {ANSWER_TIMEOUT:?}");
        let answered = async {
            tokio::select! {
                biased;
                _ = is_suspect.changed() => {}
                () = self.probe(&mut reason) => {}
            }
        };
        let result = timeout(ANSWER_TIMEOUT, answered).await;
        result.map_err(|_| reason)
    }

    /// Sends probes until one is answered.
    async fn probe(&self, last_error: &mut String) {
        loop {
            sleep(PROBE_DELAY).await;
            match self.inner.head(object_key::INCARNATION).await {
                Err(error) if is_outage(&error) => *last_error = error.to_string(),
                _ => return self.set_suspect(false),
            }
        }
    }

    fn set_suspect(&self, is_suspect: bool) {
        self.is_suspect.send_if_modified(|known| std::mem::replace(known, is_suspect) != is_suspect);
    }

    fn observe<'a, T: Send + 'a>(
        &'a self,
        verb: Verb,
        key: &'a str,
        request: StoreFuture<'a, T>,
    ) -> StoreFuture<'a, T> {
        let observed = async move {
            if let Some(problem) = self.health.get(Status::cut_off_from_store) {
                let (key, source) = (key.to_owned(), Arc::new(problem));
                return Err(ObjectStoreError::Unavailable { verb, key, source });
            }
            let withdrawn = async {
                sleep(SLOW).await;
                self.set_suspect(true);
                self.health.when(Status::cut_off_from_store).await
            };
            let problem = tokio::select! {
                biased;
                result = request => {
                    self.set_suspect(result.as_ref().is_err_and(is_outage));
                    return result;
                }
                problem = withdrawn => problem,
            };
            let (key, source) = (key.to_owned(), Arc::new(problem));
            Err(match verb {
                Verb::PutIfAbsent | Verb::CompareAndSwap => {
                    ObjectStoreError::OutcomeUnknown { verb, key, source }
                }
                _ => ObjectStoreError::Unavailable { verb, key, source },
            })
        };
        observed.boxed()
    }
}

/// Whether another frontend might not get this error. Throttling applies to all of them.
fn is_outage(error: &ObjectStoreError) -> bool {
    matches!(
        error,
        ObjectStoreError::Unavailable { .. }
            | ObjectStoreError::OutcomeUnknown { .. }
            | ObjectStoreError::Denied { .. }
            | ObjectStoreError::Misconfigured { .. }
    )
}

impl ObjectStore for ObservedStore {
    fn put_if_absent<'a>(&'a self, key: &'a str, payload: Payload) -> StoreFuture<'a, ()> {
        self.observe(Verb::PutIfAbsent, key, self.inner.put_if_absent(key, payload))
    }

    fn compare_and_swap<'a>(
        &'a self,
        key: &'a str,
        expected: Option<Version>,
        bytes: Bytes,
    ) -> StoreFuture<'a, Version> {
        self.observe(Verb::CompareAndSwap, key, self.inner.compare_and_swap(key, expected, bytes))
    }

    fn get<'a>(&'a self, key: &'a str, range: GetRange) -> StoreFuture<'a, (Bytes, Version)> {
        self.observe(Verb::Get, key, self.inner.get(key, range))
    }

    fn get_buffers<'a>(
        &'a self,
        key: &'a str,
        range: ByteRange,
        buffer_bytes: usize,
    ) -> StoreFuture<'a, Vec<Bytes>> {
        self.observe(Verb::Get, key, self.inner.get_buffers(key, range, buffer_bytes))
    }

    fn head<'a>(&'a self, key: &'a str) -> StoreFuture<'a, ObjectHead> {
        self.observe(Verb::Head, key, self.inner.head(key))
    }

    fn list<'a>(&'a self, prefix: &'a str, start_after: &'a str, limit: usize) -> StoreFuture<'a, ListPage> {
        self.observe(Verb::List, prefix, self.inner.list(prefix, start_after, limit))
    }

    /// Not observed: no client waits for deletions, and a frontend may lack the permission for them.
    fn delete_many<'a>(&'a self, keys: &'a [String]) -> BoxFuture<'a, Vec<Result<(), ObjectStoreError>>> {
        self.inner.delete_many(keys)
    }

    fn sign_read<'a>(&'a self, read: &'a DelegatedRead) -> StoreFuture<'a, Option<String>> {
        self.inner.sign_read(read)
    }

    fn take_requests(&self) -> StoreRequests {
        self.inner.take_requests()
    }

    fn take_hedges(&self) -> HedgeCounts {
        self.inner.take_hedges()
    }

    fn take_retry(&self) -> bool {
        self.health.get(Status::cut_off_from_store).is_none() && self.inner.take_retry()
    }
}
