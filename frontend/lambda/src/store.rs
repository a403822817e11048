//! An object store whose client can be replaced, with all its connections, while the frontend stays.

use std::sync::{Arc, Mutex, PoisonError};

use bytes::Bytes;
use carnax_core::offset::ByteRange;
use carnax_core::usage::StoreRequests;
use carnax_object_store::{
    DelegatedRead, GetRange, HedgeCounts, ListPage, ObjectHead, ObjectStore, ObjectStoreError, Payload,
    SignedRead, StoreFuture, Version,
};
use futures::future::BoxFuture;

#[derive(Debug)]
pub(crate) struct ReplaceableStore(Mutex<Arc<dyn ObjectStore>>);

impl ReplaceableStore {
    pub(crate) fn new(store: Arc<dyn ObjectStore>) -> Self {
        Self(Mutex::new(store))
    }

    /// Requests in progress keep the previous client.
    pub(crate) fn replace(&self, store: Arc<dyn ObjectStore>) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = store;
    }

    fn current(&self) -> Arc<dyn ObjectStore> {
        Arc::clone(&self.0.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

impl ObjectStore for ReplaceableStore {
    fn put_if_absent<'a>(&'a self, key: &'a str, payload: Payload) -> StoreFuture<'a, ()> {
        Box::pin(async move { self.current().put_if_absent(key, payload).await })
    }

    fn compare_and_swap<'a>(
        &'a self,
        key: &'a str,
        expected: Option<Version>,
        bytes: Bytes,
    ) -> StoreFuture<'a, Version> {
        Box::pin(async move { self.current().compare_and_swap(key, expected, bytes).await })
    }

    fn get<'a>(&'a self, key: &'a str, range: GetRange) -> StoreFuture<'a, (Bytes, Version)> {
        Box::pin(async move { self.current().get(key, range).await })
    }

    fn get_buffers<'a>(
        &'a self,
        key: &'a str,
        range: ByteRange,
        buffer_bytes: usize,
    ) -> StoreFuture<'a, Vec<Bytes>> {
        Box::pin(async move { self.current().get_buffers(key, range, buffer_bytes).await })
    }

    fn head<'a>(&'a self, key: &'a str) -> StoreFuture<'a, ObjectHead> {
        Box::pin(async move { self.current().head(key).await })
    }

    fn list<'a>(&'a self, prefix: &'a str, start_after: &'a str, limit: usize) -> StoreFuture<'a, ListPage> {
        Box::pin(async move { self.current().list(prefix, start_after, limit).await })
    }

    fn delete_many<'a>(&'a self, keys: &'a [String]) -> BoxFuture<'a, Vec<Result<(), ObjectStoreError>>> {
        Box::pin(async move { self.current().delete_many(keys).await })
    }

    fn sign_read<'a>(&'a self, read: &'a DelegatedRead) -> StoreFuture<'a, Option<SignedRead>> {
        Box::pin(async move { self.current().sign_read(read).await })
    }

    fn take_requests(&self) -> StoreRequests {
        self.current().take_requests()
    }

    fn take_hedges(&self) -> HedgeCounts {
        self.current().take_hedges()
    }

    fn take_retry(&self) -> bool {
        self.current().take_retry()
    }
}
