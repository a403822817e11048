//! Goal: the answers that other servers than Amazon S3 give have their named causes.
//! Method: a server on loopback with a fixed response to each method.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;

use bytes::Bytes;

use super::*;
use crate::failure_cause::FailureCause;
use crate::remote::attempt::{Cause, FailedAttempt};
use crate::remote::service::Service;
use crate::store::ObjectStore;
use crate::version::Version;

const TAG: &str = "\"1\"";

/// A store whose objects all have the version [`TAG`], and that refuses each put.
async fn refusing(status: u16, code: &'static str) -> S3Store {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let endpoint = format!("http://{}", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        for stream in listener.incoming().map(Result::unwrap) {
            let lines = BufReader::new(&stream).lines().map_while(Result::ok);
            let request: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
            let is_put = request[0].starts_with("PUT");

            let status = if is_put { status } else { 200 };
            let body = if is_put { format!("<Error><Code>{code}</Code></Error>") } else { String::new() };
            let headers = format!("connection: close\r\netag: {TAG}\r\ncontent-length: {}", body.len());
            write!(&stream, "HTTP/1.1 {status} X\r\n{headers}\r\n\r\n{body}").unwrap();
        }
    });
    S3Store::open("bucket", "", S3Settings::fixed(&endpoint, "id", "secret")).await
}

#[tokio::test]
async fn a_full_store_is_not_retried_and_does_not_blame_the_credentials() {
    for (status, code) in [(403, "QuotaExceeded"), (507, "XMinioStorageFull")] {
        let store = refusing(status, code).await;
        let message = store.put_if_absent("key", Bytes::new().into()).await.unwrap_err().to_string();

        assert!(message.starts_with("object store is full: put key"), "{message}");
        assert!(!message.contains("credentials"), "{message}");
        assert_eq!(store.take_requests().put, 1);
    }
}

#[tokio::test]
async fn only_the_refusal_of_an_outdated_version_is_a_mismatch() {
    let store = refusing(412, "PreconditionFailed").await;
    let swap = |tag| store.compare_and_swap("key", Some(Version::new(tag)), Bytes::new());

    let outdated = swap("\"0\"").await.unwrap_err();
    assert!(matches!(outdated, ObjectStoreError::VersionMismatch { .. }), "{outdated}");

    let current = swap(TAG).await.unwrap_err();
    assert_eq!(FailureCause::find_in(&current.to_string()), Some(FailureCause::BrokenConditions));
}

#[tokio::test]
async fn a_failed_lookup_blames_the_path_style_only_if_it_is_off() {
    for path_style in [false, true] {
        let settings = S3Settings { path_style, ..S3Settings::fixed("http://127.0.0.1:1", "id", "secret") };
        let store = S3Store::open("bucket", "", settings).await;

        let mut failed = FailedAttempt::unavailable("client error (Connect): dns error: failed to lookup");
        store.bucket.review(&mut failed);
        assert_eq!(matches!(failed.cause, Cause::Diagnosed(FailureCause::MissingPathStyle)), !path_style);
    }
}
