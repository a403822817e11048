//! Tests of the S3 store with a local S3 server that injects faults.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use carnax_core::offset::ByteRange;
use carnax_s3_test_server::{ACCESS_KEY, BUCKET, Fault, Latency, Operation, Quirk, S3TestServer, SECRET_KEY};
use futures::future::join_all;

use super::*;
use crate::contract::strict::{self, Extent};
use crate::contract::{ContractPart, check_contract};
use crate::failure_cause::FailureCause;
use crate::payload::Payload;
use crate::store::{GetRange, ObjectStore};

/// Enough for a response on loopback; an attempt without a response takes this long.
const TRY_TIME: Duration = Duration::from_secs(5);

async fn open(server: &S3TestServer) -> S3Store {
    S3Store::open(BUCKET, "some/prefix", settings(server)).await
}

fn settings(server: &S3TestServer) -> S3Settings {
    S3Settings { try_time: TRY_TIME, ..S3Settings::fixed(&server.endpoint(), ACCESS_KEY, SECRET_KEY) }
}

fn payload(text: &'static str) -> Payload {
    Payload::from(Bytes::from_static(text.as_bytes()))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_s3_store_fulfills_the_contract() {
    let server = S3TestServer::start().await;
    strict::check(Arc::new(open(&server).await)).await;
    assert!(server.keys().iter().all(|key| key.starts_with("some/prefix/")));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_s3_store_fulfills_the_contract_despite_failed_requests() {
    let server = S3TestServer::start().await;
    let before =
        [Fault::SlowDown, Fault::None, Fault::FailBefore, Fault::None, Fault::None, Fault::VanishBefore];
    for operation in [Operation::Get, Operation::Head, Operation::List, Operation::Delete] {
        server
            .script(operation, before.into_iter().chain([Fault::FailAfter, Fault::VanishAfter, Fault::None]));
    }
    // Puts with an unknown outcome have their own test, because a swap can return `OutcomeUnknown`.
    server.script(
        Operation::Put,
        [Fault::SlowDown, Fault::None, Fault::Conflict, Fault::None, Fault::SlowDown],
    );
    let store = S3Store::open(BUCKET, "", settings(&server)).await;
    let extent = Extent { rounds: 5, writers: 4, object_mib: 1 };
    strict::check_to(Arc::new(store), extent).await;
}

#[tokio::test]
async fn servers_with_the_quirks_of_other_providers_fulfill_the_contract() {
    for quirk in [Quirk::UnquotedTags, Quirk::NoCrcChecksums] {
        let server = S3TestServer::start().await;
        server.imitate(quirk);
        let store = Arc::new(open(&server).await);
        check_contract(&*store, ContractPart::Races, 1).await.expect("the conditions are atomic");
        strict::check_to(store, Extent { rounds: 5, writers: 4, object_mib: 1 }).await;
    }
}

#[tokio::test]
async fn a_refused_checksum_is_sent_only_once() {
    let server = S3TestServer::start().await;
    server.imitate(Quirk::NoCrcChecksums);
    let store = open(&server).await;
    for key in ["a", "b", "c"] {
        store.put_if_absent(key, payload("x")).await.expect("the key is free");
    }
    assert_eq!(server.requests(Operation::Put), 4);
}

/// This tests the server as well: each put has its own delay, and the loser gets 409 or 412, as Amazon S3 documents.
#[tokio::test]
async fn one_of_two_simultaneous_puts_wins() {
    const RACES: u64 = 20;
    let server = S3TestServer::start().await;
    server.set_latency(Latency::S3 { seed: 1 });
    let store = open(&server).await;
    let races = (0..RACES).map(async |race| {
        let key = race.to_string();
        let puts = [payload("first"), payload("second")].map(|payload| store.put_if_absent(&key, payload));
        join_all(puts).await.iter().filter(|result| result.is_ok()).count()
    });
    assert!(join_all(races).await.iter().all(|winners| *winners == 1));
    // Only requests with status 409 are repeated.
    let repeated = server.requests(Operation::Put) - 2 * RACES;
    assert!((1..RACES).contains(&repeated), "{repeated}");
    let times = server.take_response_times(Operation::Put);
    assert!(times.permille(0) < times.permille(500) && times.permille(500) < times.permille(1_000));
}

#[tokio::test]
async fn a_retried_put_recognizes_its_own_object() {
    let server = S3TestServer::start().await;
    let store = open(&server).await;
    for (key, fault) in [("after-500", Fault::FailAfter), ("vanished", Fault::VanishAfter)] {
        server.script(Operation::Put, [fault]);
        store.put_if_absent(key, payload("mine")).await.expect("it is our own object");
        let other = store.put_if_absent(key, payload("other")).await;
        assert!(matches!(other, Err(ObjectStoreError::AlreadyExists { .. })), "{other:?}");
    }
    let heads = server.requests(Operation::Head);
    assert_eq!(heads, 2, "only after an unknown outcome");

    store.put_if_absent("taken", payload("theirs")).await.expect("the key is free");
    server.script(Operation::Put, [Fault::FailBefore]);
    let refused = store.put_if_absent("taken", payload("mine")).await;
    assert!(matches!(refused, Err(ObjectStoreError::AlreadyExists { .. })), "{refused:?}");
    assert_eq!(server.requests(Operation::Head), heads + 1);
}

#[tokio::test]
async fn a_put_without_a_response_ends_with_an_unknown_outcome() {
    let server = S3TestServer::start().await;
    let settings = S3Settings { try_time: Duration::from_secs(1), tries_max: 3, ..settings(&server) };
    let store = S3Store::open(BUCKET, "p", settings).await;
    server.script(Operation::Put, [Fault::HangAfter]);
    store
        .put_if_absent("once", payload("x"))
        .await
        .expect("the second attempt finds the object of the first");

    server.script(Operation::Put, [Fault::VanishBefore, Fault::SlowDown, Fault::SlowDown]);
    let unknown = store.put_if_absent("doubt", payload("x")).await;
    assert!(
        matches!(unknown, Err(ObjectStoreError::OutcomeUnknown { .. })),
        "one of three attempts may have been applied"
    );
    server.script(Operation::Put, [Fault::SlowDown, Fault::SlowDown, Fault::SlowDown]);
    let throttled = store.put_if_absent("throttled", payload("x")).await;
    assert!(matches!(throttled, Err(ObjectStoreError::Throttled { .. })), "{throttled:?}");
    assert_eq!(server.keys(), ["p/once"]);
}

#[tokio::test]
async fn a_swap_with_an_unknown_outcome_is_reported_as_such() {
    let server = S3TestServer::start().await;
    let store = open(&server).await;
    let swap = |expected, text: &'static str| {
        store.compare_and_swap("k", expected, Bytes::from_static(text.as_bytes()))
    };
    server.script(Operation::Put, [Fault::VanishAfter]);
    let unknown = swap(None, "first").await;
    assert!(matches!(unknown, Err(ObjectStoreError::OutcomeUnknown { .. })), "{unknown:?}");
    let (bytes, version) = store.get("k", GetRange::WholeUpTo(9)).await.expect("it was done");
    assert_eq!(bytes, "first");

    server.script(Operation::Put, [Fault::FailBefore]);
    let second = swap(Some(version.clone()), "second").await.expect("only the second attempt is applied");
    server.script(Operation::Put, [Fault::FailBefore]);
    let unknown = swap(Some(version), "third").await;
    assert!(matches!(unknown, Err(ObjectStoreError::OutcomeUnknown { .. })), "{unknown:?}");
    server.script(Operation::Put, [Fault::SlowDown, Fault::Conflict]);
    swap(Some(second), "fourth").await.expect("rejected attempts have a known outcome");
}

#[tokio::test]
async fn a_truncated_body_is_read_again() {
    let server = S3TestServer::start().await;
    let store = open(&server).await;
    store.put_if_absent("k", payload("0123456789")).await.expect("the key is free");
    server.script(Operation::Get, [Fault::ShortBody, Fault::ShortBody]);
    let (bytes, _) = store
        .get("k", ByteRange { start: 2, length: 6 }.into())
        .await
        .expect("the third attempt is complete");
    assert_eq!(bytes, "234567");
    assert_eq!(server.requests(Operation::Get), 3);
    server.script(Operation::Get, [Fault::ShortBody; 6]);
    let broken = store.get("k", GetRange::WholeUpTo(10)).await;
    assert!(matches!(broken, Err(ObjectStoreError::Unavailable { .. })), "{broken:?}");
}

#[tokio::test]
async fn a_payload_with_a_wrong_checksum_is_rejected() {
    let server = S3TestServer::start().await;
    let store = S3Store::open(BUCKET, "", S3Settings { tries_max: 1, ..settings(&server) }).await;
    let wrong = Payload::with_checksum(vec![Bytes::from_static(b"bytes")], 1);
    store.put_if_absent("k", wrong).await.expect_err("the checksum is wrong");
    assert!(server.keys().is_empty());
}

#[tokio::test]
async fn configuration_errors_are_not_retried() {
    let server = S3TestServer::start().await;
    let store = S3Store::open("other-bucket", "", settings(&server)).await;
    for error in [
        store.put_if_absent("k", payload("x")).await.expect_err("no bucket"),
        store.get("k", GetRange::WholeUpTo(1)).await.expect_err("no bucket"),
        store.list("", "", 1).await.expect_err("no bucket"),
    ] {
        let message = error.to_string();
        assert!(
            matches!(error, ObjectStoreError::Misconfigured { .. }) && message.contains("bucket"),
            "{error:?}"
        );
    }
    assert_eq!(server.requests_total(), 3, "no request is retried");

    let wrong_key = S3Settings::fixed(&server.endpoint(), ACCESS_KEY, "wrong");
    let denied = S3Store::open(BUCKET, "", wrong_key).await.put_if_absent("k", payload("x")).await;
    assert!(
        matches!(denied, Err(ObjectStoreError::Diagnosed { cause: FailureCause::InvalidKeys, .. })),
        "{denied:?}"
    );
    // A denial can have many reasons, such as a wrong clock: the message contains that of the server, once.
    server.script(Operation::Put, [Fault::Deny]);
    let denied =
        open(&server).await.put_if_absent("k", payload("x")).await.expect_err("the server denies it");
    assert!(denied.to_string().contains("status 403, AccessDenied"), "{denied}");
    assert!(std::error::Error::source(&denied).is_none(), "{denied:?}");

    let endpoint = server.endpoint();
    drop(server);
    let settings = S3Settings { tries_max: 2, ..S3Settings::fixed(&endpoint, ACCESS_KEY, SECRET_KEY) };
    let store = S3Store::open(BUCKET, "", settings).await;
    // The server takes a moment to close.
    let refused = async {
        while !matches!(
            store.put_if_absent("k", payload("x")).await,
            Err(ObjectStoreError::Unavailable { .. })
        ) {}
    };
    let refused = tokio::time::timeout(Duration::from_secs(30), refused).await;
    refused.expect("a refused connection has a known outcome");
}

#[tokio::test]
async fn a_listing_continues_after_an_empty_page() {
    let server = S3TestServer::start().await;
    let store = open(&server).await;
    for key in ["a/1", "a/2", "b"] {
        store.put_if_absent(key, payload("x")).await.expect("the key is free");
    }
    server.script(Operation::List, [Fault::EmptyPage, Fault::SlowDown]);
    let page = store.list("a/", "a/1", 10).await.expect("the second page has the object");
    assert_eq!((page.objects.len(), page.objects[0].key.as_str(), page.more), (1, "a/2", false));
    // A server that never gets further must not cause an endless loop.
    server.script(Operation::List, [Fault::EmptyPage; 20]);
    assert!(store.list("a/", "", 10).await.is_err());
}

#[tokio::test]
async fn an_idle_store_sends_nothing() {
    let server = S3TestServer::start().await;
    let store = open(&server).await;
    assert_eq!(server.requests_total(), 0, "opening sends no request");
    store.put_if_absent("k", payload("x")).await.expect("the key is free");
    assert_eq!((server.requests(Operation::Put), server.requests_total()), (1, 1), "a put is one request");
    store.get("k", GetRange::WholeUpTo(1)).await.expect("it was put");
    assert_eq!((server.requests(Operation::Get), server.requests_total()), (1, 2), "a get is one request");
}

#[tokio::test]
async fn the_environment_has_the_endpoint_and_keys_which_are_read_again_after_a_denial() {
    let server = S3TestServer::start().await;
    let home = tempfile::tempdir().expect("a folder");
    let output = tokio::process::Command::new(std::env::current_exe().expect("the path of the test binary"))
        .args(["--exact", "s3::tests::child_that_reads_its_environment", "--ignored"])
        .env_clear()
        .env("HOME", home.path())
        .env("AWS_ENDPOINT_URL_S3", server.endpoint())
        .env("AWS_SHARED_CREDENTIALS_FILE", home.path().join("keys"))
        .env("AWS_EC2_METADATA_DISABLED", "true")
        .kill_on_drop(true)
        .output()
        .await;
    let output = output.expect("the test binary starts");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stdout));
    assert_eq!(server.keys(), ["from/environment/k"]);
}

#[tokio::test]
#[ignore = "started by another test with its own environment"]
async fn child_that_reads_its_environment() {
    let file = std::env::var("AWS_SHARED_CREDENTIALS_FILE").expect("the parent sets it");
    let write_keys = |secret| {
        let profile = format!("[default]\naws_access_key_id={ACCESS_KEY}\naws_secret_access_key={secret}\n");
        std::fs::write(&file, profile).expect("the folder is writable");
    };
    write_keys("former");

    let url = format!("s3://{BUCKET}/from/environment").parse().expect("a URL");
    let settings = crate::ObjectStoreSettings { s3_path_style: true, s3_hedging: false };
    let store = crate::open(&url, &settings).await.expect("opening sends no request");
    store.head("k").await.expect_err("the secret is wrong");

    write_keys(SECRET_KEY);
    store.put_if_absent("k", payload("x")).await.expect("the file is read again");
}

#[tokio::test]
async fn every_request_received_by_the_server_is_counted_once() {
    let server = S3TestServer::start().await;
    let settings = S3Settings { try_time: Duration::from_millis(500), ..settings(&server) };
    let store = S3Store::open(BUCKET, "p", settings).await;
    use Operation::{Delete, Get, Head, List, Put};
    let bad = [Fault::SlowDown, Fault::FailAfter, Fault::VanishBefore, Fault::None, Fault::VanishAfter];
    for operation in [Put, Get, Head, List, Delete] {
        server.script(operation, bad);
    }
    server.script(Put, [Fault::None, Fault::HangAfter]);
    for (key, text) in [("a", "1"), ("b", "2"), ("c", "3"), ("d", "4")] {
        let _ = store.put_if_absent(key, payload(text)).await;
        let _ = store.get(key, GetRange::WholeUpTo(9)).await;
        let _ = store.head(key).await;
        let _ = store.list(key, "", 10).await;
    }
    let keys: Vec<String> = (0..1_001).map(|key| format!("x{key}")).collect();
    let _ = store.delete_many(&keys).await;
    let counted = store.take_requests();
    let served = [Put, Get, Head, List, Delete].map(|operation| server.requests(operation));
    assert_eq!([counted.put, counted.get, counted.head, counted.list, counted.delete], served);
    assert_eq!(counted.total(), server.requests_total());
    assert!(counted.put > 4 && counted.delete > 2, "retries were needed: {counted:?}");
    assert!(store.take_requests().is_zero(), "the counters are reset");

    let closed_port = S3Settings { tries_max: 2, ..S3Settings::fixed("http://127.0.0.1:1", "a", "b") };
    let unreachable = S3Store::open(BUCKET, "", closed_port).await;
    assert!(unreachable.head("a").await.is_err());
    assert!(unreachable.take_requests().is_zero(), "requests that were not sent are not counted");
}

/// A store for which every request is slow after the minimum delay. Real requests would make that delay, and the number of
/// second copies that are left, depend on the load of the machine.
async fn hedging_store(server: &S3TestServer) -> S3Store {
    let settings = S3Settings { hedging: true, try_time: Duration::from_secs(1), ..settings(server) };
    let store = S3Store::open(BUCKET, "p", settings).await;
    for requests in [&store.remote.hedged_puts, &store.remote.hedged_gets] {
        for _ in 0..100 {
            assert!(requests.send(1, || async { Ok(()) }).await.is_ok());
        }
    }
    store
}

#[tokio::test]
async fn a_slow_request_is_sent_twice_and_the_first_success_counts() {
    let server = S3TestServer::start().await;
    let store = hedging_store(&server).await;
    // The first copy is applied but never answered. On a busy machine, a retry may be slow as well.
    for (key, second) in [("applied", Fault::None), ("conflict", Fault::Conflict)] {
        server.script(Operation::Put, [Fault::HangAfter, second]);
        store.put_if_absent(key, payload("mine")).await.expect("the first copy is our own object");
        assert!(store.take_hedges().sent.put >= 1, "{key}");
    }
    server.script(Operation::Get, [Fault::HangAfter]);
    let (bytes, _) = store.get("applied", GetRange::WholeUpTo(4)).await.expect("it was written");
    assert_eq!(bytes, "mine");
    let hedges = store.take_hedges();
    assert_eq!((hedges.sent.get, hedges.won.get), (1, 1));

    server.script(Operation::Put, [Fault::HangAfter]);
    let other = store.put_if_absent("applied", payload("other")).await;
    assert!(matches!(other, Err(ObjectStoreError::AlreadyExists { .. })), "{other:?}");
}

#[tokio::test]
async fn the_retries_of_callers_and_of_the_store_have_one_budget() {
    let server = S3TestServer::start().await;
    let store: Arc<dyn ObjectStore> = Arc::new(open(&server).await);
    server.script(Operation::Put, [Fault::SlowDown, Fault::None, Fault::SlowDown]);
    store.put_if_absent("a", payload("a")).await.unwrap();
    assert_eq!((0..1_000).take_while(|_| store.take_retry()).count(), 99);
    assert!(store.put_if_absent("b", payload("b")).await.unwrap_err().is_transient());
}
