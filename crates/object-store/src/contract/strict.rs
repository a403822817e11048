//! The test of our own implementations: the check, and the rules that Carnax does not demand of every server.
//!
//! It panics at the first violation. Keys are fixed, so repeated runs need an empty store or another prefix.

mod race;
mod single;

use std::fmt::Debug;
use std::sync::Arc;

use bytes::Bytes;

use super::{requests, sizes};
use crate::error::ObjectStoreError;
use crate::payload::Payload;
use crate::store::{GetRange, ObjectStore};

/// The size of the test run, which can be reduced for slow stores.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Extent {
    /// Rounds per concurrent test.
    pub(crate) rounds: usize,
    /// Writers per concurrent test.
    pub(crate) writers: usize,
    /// Size of the largest object in MiB.
    pub(crate) object_mib: u64,
}

impl Default for Extent {
    fn default() -> Self {
        Self { rounds: 100, writers: 16, object_mib: 9 }
    }
}

/// Runs all tests on an empty store.
pub(crate) async fn check(store: Arc<dyn ObjectStore>) {
    check_to(store, Extent::default()).await;
}

/// Runs all tests on an empty store with the given extent.
pub(crate) async fn check_to(store: Arc<dyn ObjectStore>, extent: Extent) {
    single::put_creates_an_object_once(&*store).await;
    single::ranges_are_exact_or_rejected(&*store).await;
    single::a_swap_requires_the_expected_version(&*store).await;
    single::pages_are_in_byte_order(&*store).await;
    single::special_characters_are_supported_and_invalid_keys_rejected(&*store).await;
    single::deleting_is_idempotent_and_returns_a_result_per_key(&*store).await;
    single::buffers_have_the_requested_size(&*store).await;
    race::exactly_one_writer_creates_an_object(&store, extent).await;
    race::exactly_one_swap_per_version_succeeds(&store, extent).await;
    race::a_counter_loses_no_increment(&store, extent).await;

    requests::check(&*store, "requests").await.expect("the cheap part passes");
    sizes::check(&*store, "sizes", extent.object_mib).await.expect("all sizes pass");
}

async fn put(store: &dyn ObjectStore, key: &str, bytes: &'static [u8]) {
    let put = store.put_if_absent(key, Payload::from(Bytes::from_static(bytes))).await;
    put.unwrap_or_else(|error| panic!("put {key:?}: {error:?}"));
}

async fn read(store: &dyn ObjectStore, key: &str) -> Bytes {
    let read = store.get(key, GetRange::WholeUpTo(u64::MAX)).await;
    read.unwrap_or_else(|error| panic!("get {key:?}: {error:?}")).0
}

fn assert_not_found<T: Debug>(result: &Result<T, ObjectStoreError>) {
    assert!(matches!(result, Err(ObjectStoreError::NotFound { .. })), "expected NotFound: {result:?}");
}

fn assert_mismatch<T: Debug>(result: &Result<T, ObjectStoreError>) {
    assert!(
        matches!(result, Err(ObjectStoreError::VersionMismatch { .. })),
        "expected VersionMismatch: {result:?}"
    );
}
