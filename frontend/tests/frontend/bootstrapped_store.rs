//! The store of a frontend under test.
//!
//! Each frontend reads the identity of its bucket once, in the background. These reads bypass the [`FaultStore`], so that they
//! neither take a scripted fault nor count as reads of records. The fake nodes write no bootstrap document, so by default it
//! has the contents of the incarnation document.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use carnax_core::object_key::{BOOTSTRAP, INCARNATION};
use carnax_object_store::{
    FaultStore, GetRange, ListPage, MemoryStore, ObjectHead, ObjectStore, ObjectStoreError, Payload,
    StoreFuture, Verb, Version,
};
use futures::TryFutureExt;
use futures::future::BoxFuture;
use tokio::sync::{mpsc, oneshot};

/// A GET or PUT that the store has executed. It returns when the sender is dropped.
pub type HeldCall = (Verb, String, oneshot::Sender<()>);

#[derive(Debug)]
pub struct BootstrappedStore {
    inner: Arc<FaultStore<MemoryStore>>,
    is_new: AtomicBool,
    held_calls: Option<mpsc::UnboundedSender<HeldCall>>,
}

impl BootstrappedStore {
    pub fn new(store: Arc<FaultStore<MemoryStore>>) -> Self {
        Self { inner: store, is_new: AtomicBool::new(true), held_calls: None }
    }

    /// Lets a test act between an upload and its commit.
    pub fn holding_calls(store: Arc<FaultStore<MemoryStore>>) -> (Self, mpsc::UnboundedReceiver<HeldCall>) {
        let (sender, receiver) = mpsc::unbounded_channel();
        (Self { held_calls: Some(sender), ..Self::new(store) }, receiver)
    }

    fn hold<'a, T: Send + 'a>(
        &'a self,
        verb: Verb,
        key: &'a str,
        call: StoreFuture<'a, T>,
    ) -> StoreFuture<'a, T> {
        let Some(held_calls) = &self.held_calls else { return call };
        Box::pin(async move {
            let result = call.await;
            let (hold, released) = oneshot::channel();
            held_calls.send((verb, key.to_owned(), hold)).unwrap();
            released.await.unwrap_err();
            result
        })
    }
}

impl ObjectStore for BootstrappedStore {
    fn get<'a>(&'a self, key: &'a str, range: GetRange) -> StoreFuture<'a, (Bytes, Version)> {
        let is_first = key == INCARNATION && self.is_new.swap(false, Ordering::Relaxed);
        if key != BOOTSTRAP && !is_first {
            return self.hold(Verb::Get, key, self.inner.get(key, range));
        }
        Box::pin(
            self.inner.inner().get(key, range).or_else(move |_| self.inner.inner().get(INCARNATION, range)),
        )
    }

    fn put_if_absent<'a>(&'a self, key: &'a str, payload: Payload) -> StoreFuture<'a, ()> {
        self.hold(Verb::PutIfAbsent, key, self.inner.put_if_absent(key, payload))
    }

    fn compare_and_swap<'a>(
        &'a self,
        key: &'a str,
        expected: Option<Version>,
        bytes: Bytes,
    ) -> StoreFuture<'a, Version> {
        self.inner.compare_and_swap(key, expected, bytes)
    }

    fn head<'a>(&'a self, key: &'a str) -> StoreFuture<'a, ObjectHead> {
        self.inner.head(key)
    }

    fn list<'a>(&'a self, prefix: &'a str, start_after: &'a str, limit: usize) -> StoreFuture<'a, ListPage> {
        self.inner.list(prefix, start_after, limit)
    }

    fn delete_many<'a>(&'a self, keys: &'a [String]) -> BoxFuture<'a, Vec<Result<(), ObjectStoreError>>> {
        self.inner.delete_many(keys)
    }

    fn take_requests(&self) -> carnax_core::usage::StoreRequests {
        self.inner.take_requests()
    }

    fn take_retry(&self) -> bool {
        self.inner.take_retry()
    }
}
