//! An object store that notices when it may be unusable, without requests of its own while all is well.
//!
//! A store can answer one kind of request and refuse another. So a failed read or upload is cleared only by a read or an upload.
//! While the requests of clients fail or stall, a very slow answer counts as a failure, but causes no refusals: the frontend that
//! should take over may be idle, and as slow.

#[cfg(test)]
mod tests;

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use carnax_core::cluster_document;
use carnax_core::id::SegmentId;
use carnax_core::object_key::{INCARNATION, SegmentKey};
use carnax_core::offset::ByteRange;
use carnax_core::segment::SegmentWriter;
use carnax_core::usage::StoreRequests;
use carnax_object_store::{
    DelegatedRead, GetRange, HedgeCounts, ListPage, ObjectHead, ObjectStore, ObjectStoreError, Payload,
    SignedRead, StoreFuture, Verb, Version,
};
use carnax_platform::entropy::Entropy;
use carnax_rpc::outcome;
use futures::FutureExt;
use futures::future::BoxFuture;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use super::throttling::{Throttling, WARNING_REQUESTS};
use super::{Health, Status};

/// A request that takes longer makes the store suspect.
const SLOW: Duration = Duration::from_secs(2);
/// Delay before each probe. Meanwhile, another request usually shows that the store works.
const PROBE_DELAY: Duration = Duration::from_secs(1);
/// A store is unusable if neither requests nor probes clear its suspicion in this time.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(4);

/// Observes the requests to a store. They fail at once while the frontend is withdrawn because of its errors.
#[derive(Debug)]
pub struct ObservedStore {
    inner: Arc<dyn ObjectStore>,
    health: Health,
    suspicion: watch::Sender<Suspicion>,
    throttling: Mutex<Throttling>,
}

/// What the store has to show again. Receivers are notified only when the first doubt begins and when the last one ends.
#[derive(Debug, Clone, Default)]
struct Suspicion {
    /// A request has failed or was slow since the last answer.
    answers: bool,
    /// A GET has failed since the last one that succeeded.
    reads: bool,
    /// The key and the time of an upload that has failed since the last one that succeeded.
    uploads: Option<(SegmentKey, Instant)>,
    last_error: Option<ObjectStoreError>,
    /// That error stands for a late success.
    is_only_slow: bool,
}

impl Suspicion {
    fn exists(&self) -> bool {
        self.answers || self.reads || self.uploads.is_some()
    }

    /// Without an `error`, the request has succeeded.
    fn note(&mut self, verb: Verb, key: &str, error: Option<&ObjectStoreError>) {
        self.answers = error.is_some_and(is_outage);
        if self.answers {
            self.last_error = error.cloned();
            self.is_only_slow = false;
        } else if error.is_some() {
            // A missing key or a failed condition needs no access to the key of an encrypted bucket.
            return;
        }

        match verb {
            Verb::Get => self.reads = self.answers,
            Verb::PutIfAbsent if self.answers || self.uploads.is_some() => {
                // The files of tables can have a policy of their own.
                if let Ok(key) = key.parse() {
                    self.uploads = self.answers.then(|| (key, Instant::now()));
                }
            }
            _ => {}
        }
    }
}

impl ObservedStore {
    pub fn new(inner: Arc<dyn ObjectStore>, health: Health) -> Self {
        Self { inner, health, suspicion: watch::Sender::default(), throttling: Mutex::default() }
    }

    /// Waits until the store is suspect, then until requests or probes have cleared the suspicion.
    ///
    /// # Errors
    /// They have not in time. The store remains suspect.
    pub async fn check_when_suspect(&self, entropy: &dyn Entropy) -> Result<(), String> {
        // A request may have cleared the suspicion after the previous check failed. Waiting for a new one would keep
        // the outage forever, because a withdrawn frontend sends no requests.
        let has_outage = self.health.get(|status| status.store.as_ref()).is_some();
        let mut suspicion = self.suspicion.subscribe();
        if !suspicion.wait_for(|now| has_outage || now.exists()).await.is_ok_and(|now| now.exists()) {
            return Ok(());
        }

        let cleared = async {
            tokio::select! {
                biased;
                _ = suspicion.changed() => {}
                () = self.probe(entropy) => {}
            }
        };
        // A probe can succeed at the moment of the timeout.
        if timeout(ANSWER_TIMEOUT, cleared).await.is_ok() || !self.suspicion.borrow().exists() {
            return Ok(());
        }

        let last_error = self.suspicion.borrow().last_error.as_ref().map(ToString::to_string);
        Err(last_error.unwrap_or_else(|| format!("no response within {ANSWER_TIMEOUT:?}")))
    }

    /// Sends probes until it is dropped.
    async fn probe(&self, entropy: &dyn Entropy) {
        loop {
            sleep(PROBE_DELAY).await;
            let Suspicion { reads, uploads, .. } = *self.suspicion.borrow();

            let upload = async {
                let Some((failed, at)) = uploads else { return };
                // The object is an orphan, like the upload of a frontend that crashes before its segment commit.
                let time = failed.segment.time().saturating_add(at.elapsed());
                let segment = SegmentId::from_parts(time, entropy.next_u128());
                let key = SegmentKey::appended(failed.incarnation, segment).to_string();
                let result = self.inner.put_if_absent(&key, empty_segment()).await;
                self.note_probe(Verb::PutIfAbsent, &key, result.err());
            };
            let read = async {
                // This object exists. Without the permission to list, a store also denies the read of a missing one.
                if reads {
                    let whole = GetRange::WholeUpTo(cluster_document::BYTES_MAX);
                    self.note_probe(Verb::Get, INCARNATION, self.inner.get(INCARNATION, whole).await.err());
                } else if uploads.is_none() {
                    self.note_probe(Verb::Head, INCARNATION, self.inner.head(INCARNATION).await.err());
                }
            };
            tokio::join!(upload, read);
        }
    }

    /// A probe counts as a success unless it shows an outage.
    fn note_probe(&self, verb: Verb, key: &str, error: Option<ObjectStoreError>) {
        self.suspect(|suspicion| suspicion.note(verb, key, error.filter(is_outage).as_ref()));
    }

    fn suspect(&self, change: impl FnOnce(&mut Suspicion)) {
        self.suspicion.send_if_modified(|suspicion| {
            let existed = suspicion.exists();
            change(suspicion);
            if !suspicion.exists() {
                *suspicion = Suspicion::default();
            }
            suspicion.exists() != existed
        });
    }

    fn note_result(&self, verb: Verb, key: &str, error: Option<&ObjectStoreError>, elapsed: Duration) {
        let too_slow = self.too_slow(verb, key, elapsed).filter(|_| error.is_none());
        self.suspect(|suspicion| {
            suspicion.note(verb, key, error.or(too_slow.as_ref()));
            suspicion.is_only_slow |= too_slow.is_some();
        });
        self.warn_of_throttling(error);
    }

    /// The error for an answer that is late enough to explain why the clients of this frontend stall.
    fn too_slow(&self, verb: Verb, key: &str, elapsed: Duration) -> Option<ObjectStoreError> {
        (elapsed > outcome::SLOW && self.health.requests_fail()).then(|| {
            let source = Arc::new(std::io::Error::other(format!("took {} ms", elapsed.as_millis())));
            ObjectStoreError::Unavailable { verb, key: key.to_owned(), source }
        })
    }

    fn warn_of_throttling(&self, error: Option<&ObjectStoreError>) {
        let Some(error @ ObjectStoreError::Throttled { .. }) = error else { return };
        if self.throttling.lock().unwrap_or_else(PoisonError::into_inner).count(Instant::now()) {
            tracing::warn!(%error, requests = WARNING_REQUESTS, "object store throttled requests within a minute");
        }
    }

    fn observe<'a, T: Send + 'a>(
        &'a self,
        verb: Verb,
        key: &'a str,
        request: StoreFuture<'a, T>,
    ) -> StoreFuture<'a, T> {
        let observed = async move {
            if let Some(problem) = self.health.get(Status::cut_off_from_store)
                && !self.suspicion.borrow().is_only_slow
            {
                let (key, source) = (key.to_owned(), Arc::new(problem));
                return Err(ObjectStoreError::Unavailable { verb, key, source });
            }

            let started = Instant::now();
            let withdrawn = async {
                sleep(SLOW).await;
                self.health.requests.note_store_delay(verb);
                self.suspect(|suspicion| suspicion.answers = true);
                let problem = self.health.when(Status::cut_off_from_store).await;
                if self.suspicion.borrow().is_only_slow {
                    std::future::pending::<()>().await;
                }
                problem
            };
            let problem = tokio::select! {
                biased;
                result = request => {
                    self.note_result(verb, key, result.as_ref().err(), started.elapsed());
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

/// The content of a probe. A restore reads recent orphans, and would report anything but a segment as damaged.
fn empty_segment() -> Payload {
    Payload::new(SegmentWriter::new().seal().chunks)
}

/// Whether another frontend might not get this error. Throttling applies to all of them.
fn is_outage(error: &ObjectStoreError) -> bool {
    matches!(
        error,
        ObjectStoreError::Unavailable { .. }
            | ObjectStoreError::OutcomeUnknown { .. }
            | ObjectStoreError::Denied { .. }
            | ObjectStoreError::Diagnosed { .. }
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

    fn sign_read<'a>(&'a self, read: &'a DelegatedRead) -> StoreFuture<'a, Option<SignedRead>> {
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
