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
    StoreFuture, Version,
};
use futures::TryFutureExt;
use futures::future::BoxFuture;

#[derive(Debug)]
pub struct BootstrappedStore(Arc<FaultStore<MemoryStore>>, AtomicBool);

impl BootstrappedStore {
    pub fn new(store: Arc<FaultStore<MemoryStore>>) -> Self {
        Self(store, AtomicBool::new(true))
    }
}

impl ObjectStore for BootstrappedStore {
    fn get<'a>(&'a self, key: &'a str, range: GetRange) -> StoreFuture<'a, (Bytes, Version)> {
        let is_first = key == INCARNATION && self.1.swap(false, Ordering::Relaxed);
        if key != BOOTSTRAP && !is_first {
            return self.0.get(key, range);
        }
        Box::pin(self.0.inner().get(key, range).or_else(move |_| self.0.inner().get(INCARNATION, range)))
    }

    fn put_if_absent<'a>(&'a self, key: &'a str, payload: Payload) -> StoreFuture<'a, ()> {
        self.0.put_if_absent(key, payload)
    }

    fn compare_and_swap<'a>(
        &'a self,
        key: &'a str,
        expected: Option<Version>,
        bytes: Bytes,
    ) -> StoreFuture<'a, Version> {
        self.0.compare_and_swap(key, expected, bytes)
    }

    fn head<'a>(&'a self, key: &'a str) -> StoreFuture<'a, ObjectHead> {
        self.0.head(key)
    }

    fn list<'a>(&'a self, prefix: &'a str, start_after: &'a str, limit: usize) -> StoreFuture<'a, ListPage> {
        self.0.list(prefix, start_after, limit)
    }

    fn delete_many<'a>(&'a self, keys: &'a [String]) -> BoxFuture<'a, Vec<Result<(), ObjectStoreError>>> {
        self.0.delete_many(keys)
    }

    fn take_requests(&self) -> carnax_core::usage::StoreRequests {
        self.0.take_requests()
    }

    fn take_retry(&self) -> bool {
        self.0.take_retry()
    }
}
