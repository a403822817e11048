//! The object store as the rest of a frontend sees it: an object is reported missing only in the right bucket.
//!
//! Readers take a missing object for damage, which is final: a queue gives up its jobs, and a table stops.

use bytes::Bytes;
use carnax_core::offset::ByteRange;
use carnax_core::usage::StoreRequests;
use carnax_object_store::{
    DelegatedRead, GetRange, HedgeCounts, ListPage, ObjectHead, ObjectStore, ObjectStoreError, Payload,
    SignedRead, StoreFuture, Version,
};
use futures::future::BoxFuture;

use super::BucketCheck;

impl BucketCheck {
    fn read<'a, T: Send + 'a>(&'a self, key: &'a str, request: StoreFuture<'a, T>) -> StoreFuture<'a, T> {
        Box::pin(async move {
            let result = request.await;
            // Most documents of the cluster are optional.
            if matches!(result, Err(ObjectStoreError::NotFound { .. })) && !key.starts_with("cluster/") {
                self.compare().await?;
            }
            result
        })
    }
}

impl ObjectStore for BucketCheck {
    fn get<'a>(&'a self, key: &'a str, range: GetRange) -> StoreFuture<'a, (Bytes, Version)> {
        self.read(key, self.store.get(key, range))
    }

    fn get_buffers<'a>(
        &'a self,
        key: &'a str,
        range: ByteRange,
        buffer_bytes: usize,
    ) -> StoreFuture<'a, Vec<Bytes>> {
        self.read(key, self.store.get_buffers(key, range, buffer_bytes))
    }

    fn head<'a>(&'a self, key: &'a str) -> StoreFuture<'a, ObjectHead> {
        self.read(key, self.store.head(key))
    }

    /// The caller must [confirm](BucketCheck::confirm) the bucket, because only it knows the incarnation of its work.
    fn put_if_absent<'a>(&'a self, key: &'a str, payload: Payload) -> StoreFuture<'a, ()> {
        self.store.put_if_absent(key, payload)
    }

    fn compare_and_swap<'a>(
        &'a self,
        key: &'a str,
        expected: Option<Version>,
        bytes: Bytes,
    ) -> StoreFuture<'a, Version> {
        self.store.compare_and_swap(key, expected, bytes)
    }

    fn list<'a>(&'a self, prefix: &'a str, start_after: &'a str, limit: usize) -> StoreFuture<'a, ListPage> {
        self.store.list(prefix, start_after, limit)
    }

    fn delete_many<'a>(&'a self, keys: &'a [String]) -> BoxFuture<'a, Vec<Result<(), ObjectStoreError>>> {
        self.store.delete_many(keys)
    }

    fn sign_read<'a>(&'a self, read: &'a DelegatedRead) -> StoreFuture<'a, Option<SignedRead>> {
        self.store.sign_read(read)
    }

    fn take_requests(&self) -> StoreRequests {
        self.store.take_requests()
    }

    fn take_hedges(&self) -> HedgeCounts {
        self.store.take_hedges()
    }

    fn take_retry(&self) -> bool {
        self.store.take_retry()
    }
}
