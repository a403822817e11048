//! The reasons of errors from current and newer servers, and the errors of older ones.

use carnax::RequestError;
use carnax::error::Reason;
use http::Response;
use http_body_util::Full;
use serde_json::{Value, json};

use crate::server::{Received, Reply, Server, client_builder, in_time};

/// The error of a request that a server refuses with these fields. It is not retried.
async fn refused(mut problem: Value) -> RequestError {
    problem["retryable"] = false.into();
    problem["side_effects"] = "none".into();
    let server = Server::start(move |_: Received| {
        let response = Response::builder().status(403).body(Full::new(problem.to_string().into()));
        std::future::ready(Reply::Response(response.unwrap()))
    })
    .await;
    let client = client_builder([&server]).build().unwrap();
    in_time(client.admin().topic_details("t")).await.unwrap_err()
}

#[tokio::test]
async fn each_reason_is_typed() {
    for &reason in Reason::ALL {
        let error = refused(json!({"code": reason.code(), "reason": reason.as_str()})).await;
        assert_eq!(error.reason(), Some(reason));
        assert!(error.is(reason.code()));
    }
}

#[tokio::test]
async fn a_reason_can_be_absent_or_newer_than_the_client() {
    let mut problem = json!({"code": "forbidden", "topic": "t", "actual": "read.only", "reason": null});
    let plain = refused(problem.clone()).await;
    assert_eq!((plain.reason(), plain.problem().unwrap().reason_name()), (None, None));
    problem["reason"] = "newer".into();
    let newer = refused(problem).await;
    assert_eq!((newer.code(), newer.reason()), (Some("forbidden"), None));
    assert_eq!(newer.problem().unwrap().reason_name(), Some("newer"));
}

#[tokio::test]
async fn an_unknown_call_names_the_older_server() {
    for (code, detail, is_older) in [
        ("route_not_found", "no route for path /v1/topics/t", true),
        ("method_not_allowed", "method GET not allowed for path /v1/topics/t", true),
        ("route_not_found", "topic t has no erasure 7", false),
    ] {
        let error = refused(json!({"code": code, "detail": detail})).await;
        assert_eq!(error.code(), Some(code));
        assert_eq!(error.to_string().contains("older than this client"), is_older, "{error}");
    }
}
