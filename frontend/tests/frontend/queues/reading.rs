//! Goal: a worker gets exactly the records that it has leased. What it does not get counts as no delivery, unless it can
//! never be read.
//! Method: frontends with an empty cache, compaction, small responses, and faults of the store.

use axum::body::Body;
use carnax_core::http::ReceiveResponse;
use carnax_frontend::ResponseLimit;
use carnax_object_store::FaultRates;
use http_body_util::BodyExt;
use serde_json::{Value, json};
use tower::ServiceExt;

use super::{
    LEASE, RECEIVE, counts, damage, delivered, describe, messages, put, receipts, receive, send, settle,
    start_with_queue,
};
use crate::frontend::jobs::maintenance::worker;
use crate::frontend::jobs::paging::start_with_history;
use crate::frontend::support::{Frontend, start};

/// Acknowledges all messages of the queue, and returns their offsets.
async fn drain(frontend: &Frontend, max: u32) -> Vec<u64> {
    let (mut offsets, mut held) = (Vec::new(), Vec::new());
    loop {
        held = messages(&frontend.post(RECEIVE, json!({"max": max, "ack": receipts(&held)})).await);
        if held.is_empty() {
            assert_eq!(counts(frontend).await, [0; 4]);
            return offsets;
        }
        assert!(held.iter().all(|message| message["deliveries"] == 1), "{held:?}");
        offsets.extend(held.iter().map(|message| message["offset"].as_u64().unwrap()));
    }
}

#[tokio::test(start_paused = true)]
async fn scattered_messages_of_several_topics_arrive_once_in_every_encoding() {
    let frontend = start_with_queue(json!({})).await;
    put(&frontend, "work", json!({"topics": ["jobs", "dead"]})).await.ok();
    for batch in [["a0", "a1", "a2"], ["b0", "b1", "b2"], ["c0", "c1", "c2"]] {
        send(&frontend, &batch).await;
    }
    let all = receive(&frontend, 8).await;
    let release = [0, 2, 3, 7].map(|index| json!({"receipt": all[index]["receipt"]}));
    settle(&frontend, json!({"release": release})).await;
    frontend.append("dead", "7").await.unwrap();
    let plans = frontend.metadata.plan_count();
    let reader = frontend.start_another().await;
    let received = receive(&reader, 100).await;
    let mut values = delivered(&received);
    values.sort_unstable();
    assert_eq!(values, [("7", 1), ("a0", 2), ("a2", 2), ("b0", 2), ("c1", 2), ("c2", 1)]);
    assert_eq!(frontend.metadata.plan_count(), plans, "the leases come with their plans");

    frontend.metadata.advance(LEASE);
    let response = reader.post(&format!("{RECEIVE}?encoding=base64"), json!({"max": 100})).await;
    let decoded: ReceiveResponse = serde_json::from_value(response.ok()).unwrap();
    assert_eq!(
        decoded.messages.iter().filter(|message| message.value.as_deref() == Some(b"7".as_slice())).count(),
        1
    );
    frontend.metadata.advance(LEASE);
    let json = messages(&reader.post(&format!("{RECEIVE}?encoding=json"), json!({"max": 100})).await);
    assert_eq!((json.len(), json.iter().filter(|message| message["value"] == 7).count()), (10, 1));
}

#[tokio::test(start_paused = true)]
async fn offsets_that_compaction_has_removed_are_passed_with_one_command_per_hole() {
    for order in ["none", "partition", "key"] {
        let frontend = start().await;
        let topic = json!({"config": {"cleanup.policy": "compact"}}).to_string();
        frontend.call("PUT", "/v1/topics/jobs", &[], topic).await;
        for values in [&["a"; 500][..], &["b", "c", "c", "d"], &["a"; 500]] {
            send(&frontend, values).await;
        }
        assert_eq!(worker(&frontend).work().await.unwrap().compacted, 1);
        put(&frontend, "work", json!({"topics": ["jobs"], "config": {"order": order}})).await;
        let before = frontend.metadata.applied();
        assert_eq!(drain(&frontend, 1).await, [500, 502, 503, 1003], "{order}");
        assert!(
            frontend.metadata.applied() - before <= 12,
            "{order}: {}",
            frontend.metadata.applied() - before
        );

        let queue = describe(&frontend).await;
        assert_eq!([&queue["skipped"], &queue["totals"]["delivered"]], [1_000, 4], "{order}");
    }
}

#[tokio::test(start_paused = true)]
async fn messages_in_manifest_pages_are_delivered() {
    let frontend = start_with_history().await;
    put(&frontend, "work", json!({"topics": ["t"]})).await;
    assert_eq!(drain(&frontend, 7).await, (0..48).collect::<Vec<_>>());
}

#[tokio::test(start_paused = true)]
async fn what_exceeds_a_response_is_given_back_and_what_fits_into_none_stays_leased() {
    let frontend = start_with_queue(json!({})).await;
    let [small, large] = [300, 2_000].map(|bytes| "x".repeat(bytes));
    send(&frontend, &[&small, &small, &small, &large, &small]).await;
    let function = worker(&frontend);
    let limited = async || {
        let request = http::Request::post(RECEIVE).header("content-type", "application/json");
        let request = request.extension(ResponseLimit { batch_bytes: 100_000, text_bytes: 1_100 });
        let response =
            function.router().oneshot(request.body(Body::from(r#"{"max":5}"#)).unwrap()).await.unwrap();
        let body: Value =
            serde_json::from_slice(&response.into_body().collect().await.unwrap().to_bytes()).unwrap();
        let summary = |message: &Value| json!([message["offset"], message["deliveries"]]);
        body["messages"]
            .as_array()
            .map_or_else(|| body["code"].clone(), |messages| messages.iter().map(summary).collect())
    };
    assert_eq!(limited().await, json!([[0, 1], [1, 1]]));
    assert_eq!(counts(&frontend).await, [3, 2, 0, 0]);
    assert_eq!(limited().await, json!([[2, 1]]));
    assert_eq!(limited().await, "too_large");
    assert_eq!(limited().await, json!([[4, 1]]));
    assert_eq!(counts(&frontend).await, [0, 5, 0, 0]);
}

#[tokio::test(start_paused = true)]
async fn an_outage_of_the_store_counts_no_delivery_and_damage_stops_no_other_message() {
    let writer = start_with_queue(json!({})).await;
    for value in ["first", "second", "third"] {
        send(&writer, &[value]).await;
    }
    let failing = writer.start_another().await;
    writer.store.set_rates(FaultRates { before_per_mille: 1_000, ..FaultRates::default() });
    failing.post(RECEIVE, json!({"max": 3})).await.problem("object_store_unavailable");
    writer.store.set_rates(FaultRates::default());
    assert_eq!(counts(&writer).await, [3, 0, 0, 0]);

    damage(&writer, "second").await;
    let reader = writer.start_another().await;
    assert_eq!(delivered(&receive(&reader, 3).await), [("first", 1)]);
    reader.post(RECEIVE, json!({"max": 3})).await.problem("damaged_batch");
    assert_eq!(delivered(&receive(&reader, 3).await), [("third", 1)]);
    assert_eq!(counts(&writer).await, [0, 3, 0, 0]);
}

#[tokio::test(start_paused = true)]
async fn a_message_that_fails_numbered_attempts_lets_others_pass_and_dies() {
    let writer = start_with_queue(json!({"deliveries.max": 2})).await;
    for value in ["broken", &"x".repeat(2_000), "intact"] {
        send(&writer, &[value]).await;
    }
    damage(&writer, "broken").await;
    let function = worker(&writer);
    let attempt = async |call: &str, number: u32| {
        let request = http::Request::post(RECEIVE).header("content-type", "application/json");
        let request = request.header("carnax-attempt", format!("{call}/{number}"));
        let request = request.extension(ResponseLimit { batch_bytes: 100_000, text_bytes: 1_100 });
        let body = Body::from(r#"{"max":1}"#);
        let response = function.router().oneshot(request.body(body).unwrap()).await.unwrap();
        let bytes = response.into_body().collect().await.unwrap().to_bytes();
        serde_json::from_slice::<Value>(&bytes).unwrap()
    };
    assert_eq!(attempt("first", 0).await["code"], "damaged_batch");
    assert_eq!(attempt("first", 1).await["code"], "too_large");
    let intact = attempt("first", 2).await["messages"][0].take();
    assert_eq!(intact["value"], "intact");
    assert_eq!(settle(&writer, json!({"ack": [intact["receipt"]]})).await, ["done"]);

    writer.metadata.advance(LEASE);
    assert_eq!(attempt("second", 0).await["code"], "damaged_batch");
    assert_eq!(attempt("second", 1).await["code"], "too_large");
    assert_eq!(attempt("second", 2).await["messages"], json!([]));
    assert_eq!(describe(&writer).await["counts"]["dead"], 2);
}
