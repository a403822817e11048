//! An object store that records when objects are created and deleted.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use carnax_core::time::Timestamp;
use carnax_core::usage::StoreRequests;
use carnax_object_store::{
    GetRange, ListPage, MemoryStore, ObjectHead, ObjectStore, ObjectStoreError, Payload, StoreFuture, Version,
};
use carnax_platform::entropy::Entropy;
use futures::future::BoxFuture;

use super::{contents, table_file};
use crate::history::Recorder;
use crate::world::{SeededEntropy, SplitMix, now, store_time};

/// The faults are injected above this store, so that it records also operations whose response is lost.
#[derive(Debug)]
pub(crate) struct RecordingStore {
    pub(crate) inner: Arc<MemoryStore>,
    pub(crate) recorder: Recorder,
    /// The maximum time to upload a merged object or the data file of a table.
    pub(crate) merge_delay_max: Duration,
    pub(crate) entropy: SeededEntropy,
    /// Whether the values in each object are recorded.
    pub(crate) records_contents: bool,
}

impl ObjectStore for RecordingStore {
    fn put_if_absent<'a>(&'a self, key: &'a str, payload: Payload) -> StoreFuture<'a, ()> {
        Box::pin(async move {
            if (key.contains("/merged/") || key.ends_with(".parquet")) && !self.merge_delay_max.is_zero() {
                let mut random = SplitMix(self.entropy.next_u64());
                tokio::time::sleep(random.between(Duration::ZERO, self.merge_delay_max)).await;
            }
            let file = table_file::decode(key, || payload.to_bytes());
            let values = self.records_contents.then(|| contents::values(&payload.to_bytes(), file.as_ref()));
            self.inner.put_if_absent(key, payload).await?;
            let mut history = self.recorder.lock();
            history.stored.insert(key.to_owned(), now());
            history.combined.contents.extend(values.map(|values| (key.to_owned(), values)));
            history.tables.files.extend(file.map(|file| (key.to_owned(), file)));
            Ok(())
        })
    }

    fn compare_and_swap<'a>(
        &'a self,
        key: &'a str,
        expected: Option<Version>,
        bytes: Bytes,
    ) -> StoreFuture<'a, Version> {
        self.inner.compare_and_swap(key, expected, bytes)
    }

    fn get<'a>(&'a self, key: &'a str, range: GetRange) -> StoreFuture<'a, (Bytes, Version)> {
        self.inner.get(key, range)
    }

    fn head<'a>(&'a self, key: &'a str) -> StoreFuture<'a, ObjectHead> {
        self.inner.head(key)
    }

    fn list<'a>(&'a self, prefix: &'a str, start_after: &'a str, limit: usize) -> StoreFuture<'a, ListPage> {
        self.inner.list(prefix, start_after, limit)
    }

    fn delete_many<'a>(&'a self, keys: &'a [String]) -> BoxFuture<'a, Vec<Result<(), ObjectStoreError>>> {
        Box::pin(async move {
            let deleted = self.inner.delete_many(keys).await;
            let mut history = self.recorder.lock();
            for (key, _) in keys.iter().zip(&deleted).filter(|(_, deleted)| deleted.is_ok()) {
                if history.stored.contains_key(key) {
                    history.deleted.entry(key.clone()).or_insert_with(now);
                }
            }
            deleted
        })
    }

    fn time<'a>(&'a self, _key: &'a str) -> StoreFuture<'a, Option<Timestamp>> {
        Box::pin(async { Ok(Some(store_time())) })
    }

    fn take_requests(&self) -> StoreRequests {
        self.inner.take_requests()
    }
}
