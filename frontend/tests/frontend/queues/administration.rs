//! Goal: queues are created, changed, listed and deleted; invalid requests cause the documented error; grants and quotas
//! apply to the topics of a queue.

use std::time::Duration;

use carnax_core::access::Operation::{Alter, Group, Read, Write};
use carnax_core::quota::Quotas;
use serde_json::{Value, json};

use super::{RECEIVE, SETTLE, counts, delivered, describe, messages, put, receive, send, start_with_queue};
use crate::frontend::access::{Tokens, on_groups, on_topics};
use crate::frontend::support::wait_until;

fn names(page: &Value) -> Value {
    json!([
        page["queues"].as_array().unwrap().iter().map(|queue| queue["name"].clone()).collect::<Value>(),
        page["next_after"]
    ])
}

#[tokio::test(start_paused = true)]
async fn queues_are_created_changed_listed_and_deleted() {
    let frontend = start_with_queue(json!({"deliveries.max": 3, "dead.letter.topic": "dead"})).await;
    let queue = describe(&frontend).await;
    let config = json!({
        "dead.letter.topic": "dead", "deliveries.max": "3", "lease.ms": "30000", "order": "none",
        "backoff.ms": "0", "backoff.max.ms": "900000", "priorities": "", "retention.wait.ms": "604800000",
        "rate.max": "0", "rate.period.ms": "1000", "rate.burst": "0", "concurrency.max": "0",
        "partition.rate.max": "0", "partition.concurrency.max": "0"
    });
    assert_eq!(
        [&queue["topics"], &queue["config"], &queue["oldest_age_ms"]],
        [&json!(["jobs"]), &config, &Value::Null]
    );
    send(&frontend, &["a", "b", "c"]).await;
    receive(&frontend, 1).await;
    let changed = put(&frontend, "work", json!({"topics": ["jobs"], "start": "latest"})).await.ok();
    assert_eq!([&changed["config"]["deliveries.max"], &changed["config"]["dead.letter.topic"]], ["5", ""]);
    assert_eq!(counts(&frontend).await, [2, 1, 0, 0], "the position stays");
    let partition =
        json!({"topic": "jobs", "partition": 0, "start_offset": 0, "next_offset": 1, "high_watermark": 3});
    assert_eq!(describe(&frontend).await["partitions"], json!([partition]));
    assert!(describe(&frontend).await["oldest_age_ms"].is_u64());

    assert_eq!(
        put(&frontend, "new", json!({"topics": ["jobs"], "start": "latest"})).await.json()["backlog"],
        0
    );
    assert_eq!(put(&frontend, "old%20one", json!({"topics": ["jobs"]})).await.json()["backlog"], 3);
    for (query, expected) in [
        ("limit=2", json!([["new", "old one"], "old one"])),
        ("limit=2&after=old%20one", json!([["work"], null])),
        ("prefix=n", json!([["new"], null])),
    ] {
        assert_eq!(names(&frontend.get(&format!("/v1/queues?{query}")).await.ok()), expected);
    }

    assert_eq!(frontend.call("DELETE", "/v1/queues/work", &[], "").await.status, 204);
    for response in [
        frontend.call("DELETE", "/v1/queues/work", &[], "").await,
        frontend.get("/v1/queues/work").await,
        frontend.post(RECEIVE, json!({})).await,
        frontend.post(SETTLE, json!({"ack": ["r"]})).await,
    ] {
        assert_eq!(response.problem("queue_not_found")["detail"], "queue work not found");
    }
    put(&frontend, "work", json!({"topics": ["jobs"]})).await;
    assert_eq!(delivered(&receive(&frontend, 1).await), [("a", 1)]);
}

#[tokio::test(start_paused = true)]
async fn invalid_requests_change_nothing() {
    let frontend = start_with_queue(json!({})).await;
    send(&frontend, &["a"]).await;
    frontend.post("/v1/groups/readers/members", json!({"topics": ["jobs"]})).await.ok();
    put(&frontend, "readers", json!({"topics": ["jobs"]})).await.problem("conflict");
    put(&frontend, "a%00", json!({"topics": ["jobs"]})).await.problem("invalid_value");
    let with = |config: Value| json!({"topics": ["jobs"], "config": config});
    for (body, code) in [
        (json!({}), "malformed"),
        (json!({"topics": ["jobs"], "lease.ms": 1_000}), "malformed"),
        (json!({"topics": []}), "invalid_value"),
        (json!({"topics": (0..101).map(|number| format!("t{number}")).collect::<Vec<_>>()}), "invalid_value"),
        (json!({"topics": ["none"]}), "topic_not_found"),
        (json!({"topics": ["jobs"], "start": "now"}), "invalid_value"),
        (with(json!({"lease": 1_000})), "invalid_value"),
        (with(json!({"lease.ms": 999})), "invalid_value"),
        (with(json!({"order": "fifo"})), "invalid_value"),
        (with(json!({"backoff.ms": 43_200_001})), "invalid_value"),
        (with(json!({"retention.wait.ms": -1})), "invalid_value"),
        (with(json!({"rate.period.ms": 0})), "invalid_value"),
        (with(json!({"concurrency.max": 10_001})), "invalid_value"),
        (with(json!({"priorities": "jobs,jobs"})), "invalid_value"),
        (with(json!({"priorities": "dead"})), "invalid_value"),
        (with(json!({"dead.letter.topic": "jobs"})), "invalid_value"),
        (with(json!({"dead.letter.topic": "none"})), "topic_not_found"),
    ] {
        assert_ne!(put(&frontend, "new", body).await.problem(code)["detail"], "");
    }
    for (path, body, code) in [
        (RECEIVE, json!({"max": 0}), "invalid_value"),
        (RECEIVE, json!({"max": 1_001}), "invalid_value"),
        (RECEIVE, json!({"max_bytes": 0}), "invalid_value"),
        (RECEIVE, json!({"wait_ms": 30_001}), "invalid_value"),
        (RECEIVE, json!({"lease_ms": 999}), "invalid_value"),
        (RECEIVE, json!({"lease_ms": u64::MAX}), "invalid_value"),
        (RECEIVE, json!({"ack": vec!["r"; 1_001]}), "too_large"),
        (RECEIVE, json!({"ack": "r"}), "malformed"),
        (RECEIVE, json!({"reject": ["r"]}), "malformed"),
        ("/v1/queues/work/receive?encoding=xml", json!({}), "invalid_value"),
        (SETTLE, json!({}), "invalid_value"),
        (SETTLE, json!({"postpone": [{"receipt": "r", "delay_ms": 43_200_001}]}), "invalid_value"),
        (SETTLE, json!({"reject": [{"receipt": "r", "reason": "e"}]}), "malformed"),
        ("/v1/queues/work/redrive", json!({}), "invalid_value"),
        ("/v1/queues/work/redrive", json!({"all": true, "after": "jobs"}), "invalid_value"),
        (SETTLE, json!({"release": ["r"]}), "malformed"),
        (SETTLE, json!({"release": [{"receipt": "r", "delay_ms": 43_200_001}]}), "invalid_value"),
        (SETTLE, json!({"renew": ["r"], "lease_ms": 0}), "invalid_value"),
        (SETTLE, json!({"ack": vec!["r"; 1_000], "renew": ["r"]}), "too_large"),
    ] {
        frontend.post(path, body).await.problem(code);
    }
    assert_eq!(names(&frontend.get("/v1/queues").await.ok()), json!([["work"], null]));
    assert_eq!(counts(&frontend).await, [1, 0, 0, 0]);
}

#[tokio::test(start_paused = true)]
async fn a_wakeup_names_a_queue_of_its_topic() {
    let frontend = start_with_queue(json!({})).await;
    let put = async |topic: &str, queue: Value| {
        let body = json!({"queue": "https://queues.invalid/1/wake", "for_queue": queue}).to_string();
        frontend.call("PUT", &format!("/v1/topics/{topic}/wakeups/w"), &[], body).await
    };
    put("jobs", json!("none")).await.problem("queue_not_found");
    put("dead", json!("work")).await.problem("invalid_value");
    for queue in [json!("work"), Value::Null] {
        let wakeup = put("jobs", queue.clone()).await.ok();
        assert_eq!(wakeup["for_queue"], queue);
        assert_eq!(frontend.get("/v1/topics/jobs/wakeups").await.ok()["wakeups"], json!([wakeup]));
    }
}

#[tokio::test(start_paused = true)]
async fn workers_need_grants_on_the_queue_and_on_its_current_topics() {
    let frontend = start_with_queue(json!({})).await;
    send(&frontend, &["a", "b"]).await;
    let tokens = Tokens::new(&frontend).await;
    let worker = tokens.create(vec![on_groups(&[Group], "work"), on_topics(&[Read], "jobs")]).await;
    let stranger =
        tokens.create(vec![on_groups(&[Group], "other"), on_topics(&[Read, Write, Alter], "")]).await;
    let blind = tokens.create(vec![on_groups(&[Group], "work")]).await;
    tokens.call("POST", RECEIVE, &blind, "{}").await.problem("forbidden");
    assert_eq!(tokens.call("GET", "/v1/queues/work", &blind, "").await.ok()["partitions"], Value::Null);
    assert_eq!(names(&tokens.call("GET", "/v1/queues", &stranger, "").await.ok()), json!([[], null]));
    let receipt = messages(&tokens.call("POST", RECEIVE, &worker, "{}").await)[0]["receipt"].clone();
    let append = json!({"records": [{"topic": "dead", "value": "x"}], "ack": [receipt]}).to_string();
    tokens.call("POST", "/v1/append", &stranger, &append).await.problem("forbidden");
    let wakeup = r#"{"queue":"https://queues.invalid/1/wake","for_queue":"work"}"#;
    tokens.call("PUT", "/v1/topics/jobs/wakeups/w", &stranger, wakeup).await.problem("forbidden");

    let both = r#"{"topics":["jobs","dead"]}"#;
    for body in [both, r#"{"topics":["jobs"],"config":{"dead.letter.topic":"dead"}}"#] {
        tokens.call("PUT", "/v1/queues/work", &worker, body).await.problem("forbidden");
    }
    tokens.call("PUT", "/v1/queues/work", &tokens.admin, both).await.ok();
    tokens.call("POST", RECEIVE, &worker, "{}").await.problem("forbidden");
    tokens.call("PUT", "/v1/queues/work", &tokens.admin, r#"{"topics":["jobs"]}"#).await.ok();
    assert_eq!(delivered(&messages(&tokens.call("POST", RECEIVE, &worker, "{}").await)), [("b", 1)]);

    // A token that is revoked during a long poll gets no message, and uses up no delivery.
    let before = frontend.metadata.receives();
    let revoke = async {
        wait_until("the poll waits", async || frontend.metadata.receives() > before).await;
        tokens.revoke(&worker).await;
        frontend.clock.advance(Duration::from_secs(60));
        tokens
            .call("POST", "/v1/topics/jobs/records", &tokens.admin, r#"{"records":[{"value":"c"}]}"#)
            .await
            .ok();
    };
    let (refused, ()) = tokio::join!(tokens.call("POST", RECEIVE, &worker, r#"{"wait_ms":25000}"#), revoke);
    refused.problem("unauthenticated");
    let again = tokens.call("POST", RECEIVE, &tokens.admin, r#"{"wait_ms":25000}"#).await;
    assert_eq!(delivered(&messages(&again)), [("c", 1)]);
}

#[tokio::test(start_paused = true)]
async fn a_receive_counts_as_a_fetch_of_its_share_of_the_batches() {
    let frontend = start_with_queue(json!({})).await;
    send(&frontend, &["a"; 1_000]).await;
    let tokens = Tokens::new(&frontend).await;
    let quotas = Quotas { fetch_requests_per_second: Some(1), ..Quotas::default() };
    let token = tokens
        .create_with_quotas(vec![on_groups(&[Group], "work"), on_topics(&[Read], "jobs")], quotas)
        .await;
    let mut held = Vec::new();
    let refused = loop {
        let response = tokens.call("POST", RECEIVE, &token, "{}").await;
        if !response.status.is_success() {
            break response;
        }
        held.push(messages(&response)[0]["receipt"].clone());
    };
    refused.problem("too_many_requests");
    tokens.call("POST", SETTLE, &token, &json!({"ack": held}).to_string()).await.ok();
    let usage = tokens.call("GET", "/v1/usage", &tokens.admin, "").await.ok();
    assert_eq!(usage["traffic"]["records_out"], held.len(), "{usage}");
}
