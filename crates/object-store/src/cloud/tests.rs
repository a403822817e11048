//! Tests with a server that follows Google's documentation, and with Azure's emulator.

use std::io::{BufRead, BufReader, Write};
use std::net::{Ipv4Addr, TcpListener};

use carnax_s3_test_server::{BUCKET, Fault, GOOGLE_TOKEN, GoogleTestServer};

use super::*;
use crate::contract::strict::{self, Extent};
use crate::contract::{ContractPart, check_contract};
use crate::store::ObjectStore;

fn store(cloud: Cloud, bucket: &str, variables: &[(&str, &str)]) -> Arc<RemoteStore> {
    let variables: Vec<_> =
        variables.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
    let limits = RequestLimits { tries_max: 5, ..RequestLimits::DEFAULT };
    Arc::new(open(cloud, bucket, "some/prefix", limits, &variables).unwrap())
}

fn google_store(endpoint: &str, bucket: &str, token: &str) -> Arc<RemoteStore> {
    store(Cloud::Google, bucket, &[("GOOGLE_BASE_URL", endpoint), ("GOOGLE_BEARER_TOKEN", token)])
}

async fn google() -> (GoogleTestServer, Arc<RemoteStore>) {
    let server = GoogleTestServer::start_at((Ipv4Addr::LOCALHOST, 0).into()).await.unwrap();
    let store = google_store(&server.endpoint(), BUCKET, GOOGLE_TOKEN);
    (server, store)
}

fn payload(text: &'static str) -> Payload {
    Payload::from(Bytes::from_static(text.as_bytes()))
}

fn free_port() -> u16 {
    TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap().local_addr().unwrap().port()
}

#[tokio::test]
async fn a_google_store_fulfills_the_contract() {
    let (_server, store) = google().await;
    strict::check_to(store, Extent { rounds: 3, writers: 4, object_mib: 1 }).await;
}

#[tokio::test]
async fn the_check_of_conditional_writes_passes_at_one_write_per_second() {
    let (_server, store) = google().await;
    check_contract(&*store, ContractPart::Races, 1).await.unwrap();
    assert!(store.list("", "", 1).await.unwrap().objects.is_empty());
}

#[tokio::test]
async fn a_retried_put_recognizes_its_own_object_and_a_swap_does_not_guess() {
    let (server, store) = google().await;
    for (key, fault) in [("a", Fault::FailAfter), ("b", Fault::VanishAfter), ("c", Fault::VanishBefore)] {
        server.script([fault]);
        store.put_if_absent(key, payload("mine")).await.unwrap();
        server.script([Fault::FailBefore]);
        let other = store.put_if_absent(key, payload("ours")).await;
        assert!(matches!(other, Err(ObjectStoreError::AlreadyExists { .. })), "{other:?}");
    }
    server.script([Fault::VanishAfter]);
    let swapped = store.compare_and_swap("d", None, Bytes::from_static(b"x")).await;
    assert!(matches!(swapped, Err(ObjectStoreError::OutcomeUnknown { .. })), "{swapped:?}");
}

/// The server answers only when 50 requests wait. Maintenance makes four such calls at once.
#[tokio::test]
async fn google_deletes_250_objects_in_five_round_trips() {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    let store = google_store(&format!("http://{}", listener.local_addr().unwrap()), BUCKET, GOOGLE_TOKEN);
    let server = std::thread::spawn(move || {
        for _ in 0..5 {
            let waiting: Vec<_> = listener.incoming().take(50).map(Result::unwrap).collect();
            for mut stream in waiting {
                BufReader::new(&stream).lines().map(Result::unwrap).find(String::is_empty).unwrap();
                stream.write_all(b"HTTP/1.1 204 No Content\r\nconnection: close\r\n\r\n").unwrap();
            }
        }
    });
    let keys: Vec<String> = (0..250).map(|number| number.to_string()).collect();
    assert!(store.delete_many(&keys).await.iter().all(Result::is_ok));
    assert_eq!(store.take_requests().delete, 250);
    server.join().unwrap();
}

#[tokio::test]
async fn each_attempt_is_one_counted_request() {
    let (server, store) = google().await;
    server.script([Fault::FailBefore, Fault::None, Fault::FailBefore]);
    store.put_if_absent("a", payload("x")).await.unwrap();
    store.get("a", GetRange::WholeUpTo(1)).await.unwrap();
    store.list("", "", 1).await.unwrap();
    let requests = store.take_requests();
    assert_eq!((requests.put, requests.get, requests.list, requests.head), (2, 2, 1, 0));
}

#[tokio::test]
async fn google_verifies_the_checksum() {
    let (_server, store) = google().await;
    let error = store
        .put_if_absent("a", Payload::with_checksum(vec![Bytes::from_static(b"x")], 1))
        .await
        .unwrap_err();
    assert!(error.to_string().contains("BadDigest"), "{error}");
}

#[tokio::test]
async fn wrong_settings_are_definite_failures_with_their_cause() {
    let (server, _) = google().await;
    let closed = format!("http://127.0.0.1:{}", free_port());
    for (endpoint, bucket, token, expected) in [
        (server.endpoint(), BUCKET, "wrong", "object store access denied"),
        (server.endpoint(), "other", GOOGLE_TOKEN, "object store misconfigured: bucket does not exist"),
        (closed, BUCKET, GOOGLE_TOKEN, "object store unavailable"),
    ] {
        let error =
            google_store(&endpoint, bucket, token).put_if_absent("a", payload("x")).await.unwrap_err();
        assert!(error.to_string().starts_with(expected), "{error}");
    }
}

#[tokio::test]
async fn an_account_with_a_hierarchical_namespace_fails_the_check_and_stays_readable() {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    let account =
        format!("AccountName=a;AccountKey=a2V5;BlobEndpoint=http://{}", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        for mut stream in listener.incoming().map(Result::unwrap) {
            BufReader::new(&stream).lines().map(Result::unwrap).find(String::is_empty).unwrap();
            let response = "HTTP/1.1 200 OK\r\nx-ms-resource-type: file\r\netag: \"1\"\r\nconnection: close\r\n\
                last-modified: Thu, 01 Jan 2026 00:00:00 GMT\r\ncontent-length: 1\r\n\r\nx";
            stream.write_all(response.as_bytes()).unwrap();
        }
    });
    let store = store(Cloud::Azure, "carnax", &[("AZURE_STORAGE_CONNECTION_STRING", account.as_str())]);
    let key = format!("{}/a", crate::contract::CHECK_FOLDER);
    let error = store.get(&key, GetRange::WholeUpTo(1)).await.unwrap_err().to_string();
    assert!(error.contains("hierarchical namespace"), "{error}");
    assert_eq!(store.get("a", GetRange::WholeUpTo(1)).await.unwrap().0, "x");
}

mod external {
    use std::process::Stdio;

    use tokio::io::{AsyncBufReadExt, BufReader};
    use tokio::process::Command;

    use super::*;

    #[tokio::test]
    #[ignore = "needs Azurite and Python"]
    async fn an_azure_store_fulfills_the_contract_on_azurite() {
        let script = concat!(env!("CARGO_MANIFEST_DIR"), "/../../testing/faults/azurite.py");
        // It ends when its input is closed.
        let mut azurite = Command::new("python3");
        let azurite = azurite
            .env("PYTHONPATH", concat!(env!("CARGO_MANIFEST_DIR"), "/../../testing"))
            .args(["-B", script, &free_port().to_string()])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped());
        let mut azurite = azurite.spawn().unwrap();
        // The pipe must stay open, because the script prints further variables.
        let mut lines = BufReader::new(azurite.stdout.take().unwrap()).lines();
        let line = lines.next_line().await.unwrap().expect("Azurite starts");
        let variables = [line.split_once('=').unwrap()];

        let missing = store(Cloud::Azure, "other", &variables).head("a").await;
        assert!(matches!(missing, Err(ObjectStoreError::Misconfigured { .. })), "{missing:?}");
        let store = store(Cloud::Azure, "carnax", &variables);
        check_contract(&*store, ContractPart::Races, 1).await.unwrap();
        strict::check_to(store, Extent { rounds: 10, writers: 4, ..Extent::default() }).await;
        assert!(azurite.wait().await.unwrap().success());
    }
}
