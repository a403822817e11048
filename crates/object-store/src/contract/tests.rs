//! Stores that fulfill the contract pass the check and contain no objects afterwards; each violation is reported.

use std::sync::Arc;

use bytes::Bytes;
use carnax_core::usage::StoreRequests;
use carnax_s3_test_server::{ACCESS_KEY, BUCKET, Fault as ServerFault, Operation, S3TestServer, SECRET_KEY};
use futures::FutureExt;
use futures::future::BoxFuture;

use super::races::only_creator;
use super::*;
use crate::fault::{Failure, Fault, FaultRates, FaultStore};
use crate::folder::FolderStore;
use crate::memory::MemoryStore;
use crate::payload::Payload;
use crate::s3::{S3Settings, S3Store};
use crate::store::{GetRange, ListPage, ObjectHead, StoreFuture};
use crate::version::Version;

/// A violation of the contract.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Violation {
    /// Ignores `If-None-Match`.
    IgnoresAbsence,
    /// Checks for the object before writing it, but not atomically: several writers can succeed.
    ChecksTooEarly,
    /// As before, but reports success only to the first writer.
    HidesOverwrites,
    /// Rejects every put.
    RejectsPuts,
    /// Loses created objects.
    LosesObjects,
    /// Ignores `If-Match`.
    IgnoresVersions,
    /// Rejects every `If-Match`.
    RejectsSwaps,
}

#[derive(Debug)]
struct FaultyStore {
    inner: MemoryStore,
    violation: Violation,
}

impl FaultyStore {
    async fn replace(&self, key: &str, payload: Payload) -> Result<(), ObjectStoreError> {
        self.inner.delete_many(&[key.to_owned()]).await;
        self.inner.put_if_absent(key, payload).await
    }
}

impl ObjectStore for FaultyStore {
    fn put_if_absent<'a>(&'a self, key: &'a str, payload: Payload) -> StoreFuture<'a, ()> {
        async move {
            match self.violation {
                Violation::IgnoresAbsence => self.replace(key, payload).await,
                Violation::ChecksTooEarly | Violation::HidesOverwrites => {
                    if self.inner.head(key).await.is_ok() {
                        return Err(ObjectStoreError::already_exists(key));
                    }
                    tokio::task::yield_now().await;
                    let first = self.inner.head(key).await.is_err();
                    self.replace(key, payload).await?;
                    if first || self.violation == Violation::ChecksTooEarly {
                        return Ok(());
                    }
                    Err(ObjectStoreError::already_exists(key))
                }
                Violation::RejectsPuts => Err(ObjectStoreError::already_exists(key)),
                Violation::LosesObjects | Violation::IgnoresVersions | Violation::RejectsSwaps => {
                    self.inner.put_if_absent(key, payload).await
                }
            }
        }
        .boxed()
    }

    fn compare_and_swap<'a>(
        &'a self,
        key: &'a str,
        expected: Option<Version>,
        bytes: Bytes,
    ) -> StoreFuture<'a, Version> {
        async move {
            match self.violation {
                Violation::IgnoresVersions => {
                    self.replace(key, bytes.into()).await?;
                    self.inner.head(key).await.map(|head| head.version)
                }
                Violation::RejectsSwaps => Err(ObjectStoreError::version_mismatch(key, expected)),
                _ => self.inner.compare_and_swap(key, expected, bytes).await,
            }
        }
        .boxed()
    }

    fn get<'a>(&'a self, key: &'a str, range: GetRange) -> StoreFuture<'a, (Bytes, Version)> {
        match self.violation {
            Violation::LosesObjects => async move { Err(ObjectStoreError::not_found(key)) }.boxed(),
            _ => self.inner.get(key, range),
        }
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

    fn take_requests(&self) -> StoreRequests {
        self.inner.take_requests()
    }
}

async fn assert_empty(store: &dyn ObjectStore) {
    assert_eq!(store.list("", "", 10).await.expect("a listing"), ListPage::default(), "no objects remain");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stores_with_conditional_writes_pass_and_no_objects_remain() {
    let folder = tempfile::tempdir().expect("a folder");
    let server = S3TestServer::start().await;
    let settings = S3Settings::fixed(&server.endpoint(), ACCESS_KEY, SECRET_KEY);
    // Errors that a server can return occasionally for valid requests.
    let faults =
        [ServerFault::Conflict, ServerFault::SlowDown, ServerFault::FailAfter, ServerFault::VanishAfter];
    server.script(Operation::Put, faults);
    let stores: [Arc<dyn ObjectStore>; 3] = [
        Arc::new(MemoryStore::new()),
        Arc::new(FolderStore::open(folder.path()).await.expect("a folder of our own")),
        Arc::new(S3Store::open(BUCKET, "some/prefix", settings).await),
    ];
    for store in stores {
        for seed in 1..4 {
            check_contract(&*store, ContractPart::Races, seed)
                .await
                .unwrap_or_else(|error| panic!("{store:?}: {error:?}"));
        }
        assert_empty(&*store).await;
    }
}

#[tokio::test]
async fn the_check_sends_the_documented_number_of_requests() {
    for (part, expected) in ContractPart::ALL.into_iter().zip([11, 113, 11]) {
        let store = MemoryStore::new();
        check_contract(&store, part, 1).await.expect("memory fulfills the contract");
        assert_eq!(store.take_requests().total(), expected, "{part:?}");
        assert_empty(&store).await;
    }
}

#[tokio::test]
async fn the_cheap_part_and_the_sizes_find_each_operation_that_is_denied() {
    for verb in Verb::ALL {
        let store = FaultStore::new(MemoryStore::new());
        store.deny(&[verb]);

        for checked in [requests::check(&store, "a").await, sizes::check(&store, "b", 1).await] {
            let error = checked.expect_err("an operation is denied").to_string();
            assert!(error.contains(&format!(": {verb} ")), "{verb}: {error}");
        }
        if verb != Verb::DeleteMany {
            assert_empty(store.inner()).await;
        }
    }
}

#[tokio::test]
async fn the_cheap_part_finds_broken_conditions() {
    for violation in [Violation::IgnoresAbsence, Violation::IgnoresVersions, Violation::RejectsSwaps] {
        let store = FaultyStore { inner: MemoryStore::new(), violation };
        let error = check_contract(&store, ContractPart::Requests, 1).await.expect_err("the store is faulty");

        assert_eq!(
            FailureCause::find_in(&error.to_string()),
            Some(FailureCause::BrokenConditions),
            "{error}"
        );
        assert_empty(&store.inner).await;
    }
}

#[tokio::test]
async fn violations_are_reported_and_no_objects_remain() {
    for (violation, finding) in [
        (Violation::IgnoresAbsence, "(If-None-Match): 3 of 3 writers created the same object; on Ceph"),
        (Violation::ChecksTooEarly, "(If-None-Match): 3 of 3 writers created the same object; on Ceph"),
        (
            Violation::HidesOverwrites,
            "(If-None-Match): the content of an object differs from that of its creator",
        ),
        (Violation::RejectsPuts, "(If-None-Match): none of 3 writers could create a new object"),
        (Violation::LosesObjects, "(If-None-Match): a created object does not exist"),
        (Violation::IgnoresVersions, "(If-Match): a write with an outdated version was accepted"),
        (Violation::RejectsSwaps, "(If-Match): a write with the current version was rejected"),
    ] {
        let store = FaultyStore { inner: MemoryStore::new(), violation };
        let error = check_contract(&store, ContractPart::Races, 1).await.expect_err("the store is faulty");
        assert!(error.to_string().contains(finding), "{violation:?}: {error}");
        assert_empty(&store.inner).await;
    }
}

#[tokio::test(start_paused = true)]
async fn failed_requests_are_not_violations() {
    let rates = FaultRates {
        before_per_mille: 50,
        throttled_per_mille: 50,
        lost_per_mille: 30,
        after_per_mille: 30,
        delay_max: Duration::from_millis(100),
    };
    for seed in 0..100 {
        let store = FaultStore::seeded(MemoryStore::new(), seed, rates);
        match check_contract(&store, ContractPart::Races, seed.into()).await {
            Ok(()) => {}
            Err(ContractError::ObjectStore(error)) => {
                assert!(error.is_transient(), "{seed}: {error}")
            }
            Err(error) => panic!("{seed}: {error}"),
        }
    }
    let store = FaultStore::new(MemoryStore::new());
    store.script(Verb::PutIfAbsent, vec![Fault::fail(Failure::Before); 1_000]);
    let error = check_contract(&store, ContractPart::Races, 1).await.expect_err("every put fails");
    assert!(matches!(error, ContractError::ObjectStore(ObjectStoreError::Unavailable { .. })), "{error}");
    assert_eq!(store.calls(Verb::DeleteMany), 1, "objects are deleted despite the failures");
}

#[tokio::test(start_paused = true)]
async fn the_check_ends_if_the_store_does_not_respond() {
    let store = FaultStore::new(MemoryStore::new());
    let hang = Fault::delay(Duration::from_secs(1_000_000));
    store.script(Verb::PutIfAbsent, vec![hang; 1_000]);
    store.script(Verb::DeleteMany, [hang]);
    let started = tokio::time::Instant::now();
    let error = check_contract(&store, ContractPart::Races, 1).await.expect_err("no put succeeds");
    assert!(matches!(error, ContractError::ObjectStore(error) if error.is_transient()));
    assert_eq!(started.elapsed().as_secs(), 80, "virtual time");
}

#[test]
fn a_race_needs_definite_results() {
    let exists = || Err(ObjectStoreError::already_exists("key"));
    let lost =
        || Err(ObjectStoreError::outcome_unknown(Verb::PutIfAbsent, "key", ErrorMessage::shared("lost")));
    let is_failure = |answers| matches!(only_creator(answers), Err(ContractError::ObjectStore(_)));
    assert_eq!(only_creator(vec![exists(), Ok(()), exists()]).ok(), Some(1));
    assert_eq!(only_creator(vec![lost(), exists(), Ok(())]).ok(), Some(2));
    assert!(is_failure(vec![lost(), exists(), exists()]), "the first may have created it");
    assert!(is_failure(vec![lost(), lost(), Ok(())]), "there was no race");
    let two = only_creator(vec![Ok(()), lost(), Ok(())]).expect_err("two creators").to_string();
    assert!(two.contains("2 of 3 writers"), "{two}");
}
