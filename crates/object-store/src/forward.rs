//! Stores that pass all calls to another store.

use std::sync::Arc;

use bytes::Bytes;
use carnax_core::offset::ByteRange;
use carnax_core::time::Timestamp;
use carnax_core::usage::StoreRequests;
use futures::future::BoxFuture;

use crate::error::ObjectStoreError;
use crate::payload::Payload;
use crate::s3::S3Store;
use crate::store::{
    DelegatedRead, GetRange, HedgeCounts, ListPage, ObjectHead, ObjectStore, RuleSample, SignedRead,
    StoreFuture,
};
use crate::version::Version;

macro_rules! forward_to {
    ($inner:path) => {
        fn put_if_absent<'a>(&'a self, key: &'a str, payload: Payload) -> StoreFuture<'a, ()> {
            $inner(self).put_if_absent(key, payload)
        }

        fn compare_and_swap<'a>(
            &'a self,
            key: &'a str,
            expected: Option<Version>,
            bytes: Bytes,
        ) -> StoreFuture<'a, Version> {
            $inner(self).compare_and_swap(key, expected, bytes)
        }

        fn get<'a>(&'a self, key: &'a str, range: GetRange) -> StoreFuture<'a, (Bytes, Version)> {
            $inner(self).get(key, range)
        }

        fn get_buffers<'a>(
            &'a self,
            key: &'a str,
            range: ByteRange,
            buffer_bytes: usize,
        ) -> StoreFuture<'a, Vec<Bytes>> {
            $inner(self).get_buffers(key, range, buffer_bytes)
        }

        fn head<'a>(&'a self, key: &'a str) -> StoreFuture<'a, ObjectHead> {
            $inner(self).head(key)
        }

        fn list<'a>(
            &'a self,
            prefix: &'a str,
            start_after: &'a str,
            limit: usize,
        ) -> StoreFuture<'a, ListPage> {
            $inner(self).list(prefix, start_after, limit)
        }

        fn delete_many<'a>(&'a self, keys: &'a [String]) -> BoxFuture<'a, Vec<Result<(), ObjectStoreError>>> {
            $inner(self).delete_many(keys)
        }

        fn sign_read<'a>(&'a self, read: &'a DelegatedRead) -> StoreFuture<'a, Option<SignedRead>> {
            $inner(self).sign_read(read)
        }

        fn time<'a>(&'a self, key: &'a str) -> StoreFuture<'a, Option<Timestamp>> {
            $inner(self).time(key)
        }

        fn find_harmful_rules<'a>(&'a self, sample: RuleSample<'a>) -> StoreFuture<'a, Vec<String>> {
            $inner(self).find_harmful_rules(sample)
        }

        fn take_requests(&self) -> StoreRequests {
            $inner(self).take_requests()
        }

        fn take_hedges(&self) -> HedgeCounts {
            $inner(self).take_hedges()
        }

        fn take_retry(&self) -> bool {
            $inner(self).take_retry()
        }
    };
}

impl<S: ObjectStore + ?Sized> ObjectStore for Arc<S> {
    forward_to!(Arc::as_ref);
}

impl ObjectStore for S3Store {
    forward_to!(S3Store::remote);
}
