//! Goal: each dead message becomes exactly one record with its origin, or stays dead until it can.
//! Method: workers as Lambda functions run them, with lost commits, small limits and a deleted topic.

use std::collections::BTreeSet;
use std::time::Duration;

use carnax_core::error_code::ErrorCode;
use carnax_frontend::Role;
use serde_json::{Value, json};

use super::{
    LEASE, counts, damage, describe, put, receipts, receive, send, settle, start_with_queue, with_queue,
};
use crate::frontend::fake_metadata::CommitFault;
use crate::frontend::jobs::maintenance::worker;
use crate::frontend::support::{Frontend, start_with, wait_until};

fn config() -> Value {
    json!({"deliveries.max": 2, "dead.letter.topic": "dead"})
}

async fn letters(frontend: &Frontend) -> Vec<Value> {
    frontend.get("/v1/topics/dead/partitions/0/records").await.ok()["records"].as_array().unwrap().clone()
}

fn header<'a>(letter: &'a Value, name: &str) -> Option<&'a str> {
    let name = format!("carnax-dead-{name}");
    letter["headers"].as_array().unwrap().iter().find(|header| header[0] == name.as_str())?[1].as_str()
}

async fn reject(frontend: &Frontend, values: &[&str]) {
    send(frontend, values).await;
    settle(frontend, json!({"reject": receipts(&receive(frontend, 1_000).await)})).await;
}

async fn configure(frontend: &Frontend, config: Value) {
    frontend.call("PATCH", "/v1/topics/dead", &[], json!({"config": config}).to_string()).await.ok();
}

#[tokio::test(start_paused = true)]
async fn a_dead_letter_has_the_record_its_origin_its_deliveries_and_the_reason() {
    let frontend = start_with_queue(config()).await;
    let record = json!({"key": "k", "value": null, "headers": [["source", "web"]], "timestamp": 1});
    frontend.post("/v1/topics/jobs/records", json!({"records": [record]})).await.ok();
    send(&frontend, &["b", "c"]).await;
    settle(&frontend, json!({"reject": [receive(&frontend, 3).await[0]["receipt"]]})).await;
    frontend.metadata.advance(LEASE);
    settle(&frontend, json!({"release": [{"receipt": receive(&frontend, 3).await[0]["receipt"]}]})).await;
    assert_eq!(receive(&frontend, 3).await.len(), 1);
    frontend.metadata.advance(LEASE);
    frontend.metadata.expire_leases("work");
    assert_eq!(counts(&frontend).await, [0, 0, 0, 3]);

    let (first, second) = (worker(&frontend), worker(&frontend));
    let (first, second) = tokio::join!(first.work(), second.work());
    assert!(first.is_ok() && second.is_ok(), "{first:?} {second:?}");
    let letters = letters(&frontend).await;
    let headers = json!([
        ["source", "web"],
        ["carnax-dead-queue", "work"],
        ["carnax-dead-topic", "jobs"],
        ["carnax-dead-partition", "0"],
        ["carnax-dead-offset", "0"],
        ["carnax-dead-deliveries", "1"],
        ["carnax-dead-reason", "rejected"]
    ]);
    assert_eq!(
        [&letters[0]["key"], &letters[0]["value"], &letters[0]["headers"]],
        [&json!("k"), &Value::Null, &headers]
    );
    assert_ne!(letters[0]["timestamp"], 1, "retention starts with the copy");
    let summary = |letter| ["offset", "deliveries", "reason"].map(|name| header(letter, name).unwrap());
    assert_eq!(
        letters[1..].iter().map(summary).collect::<Vec<_>>(),
        [["1", "2", "released"], ["2", "2", "lease_expired"]]
    );
    assert_eq!(counts(&frontend).await, [0; 4]);
}

#[tokio::test(start_paused = true)]
async fn each_message_is_copied_once_although_commits_fail() {
    let frontend = start_with_queue(config()).await;
    let values: Vec<String> = (0..700).map(|number| format!("{number:<4000}")).collect();
    send(&frontend, &values.iter().map(String::as_str).collect::<Vec<_>>()).await;
    while counts(&frontend).await[0] > 0 {
        settle(&frontend, json!({"reject": receipts(&receive(&frontend, 1_000).await)})).await;
    }
    let faults =
        [CommitFault::LoseReply, CommitFault::Reject(ErrorCode::InvalidValue), CommitFault::LoseRequest];
    frontend.metadata.script(faults);
    let worker = worker(&frontend);
    assert!(worker.work().await.is_err());
    wait_until("all are copied", async || {
        frontend.metadata.advance(LEASE);
        worker.work().await.is_ok() && counts(&frontend).await == [0; 4]
    })
    .await;
    let page = frontend.get("/v1/topics/dead/partitions/0/records?max_bytes=16000000").await.ok();
    let offset = |letter| header(letter, "offset").unwrap().parse::<usize>().unwrap();
    let mut copied: Vec<_> = page["records"]
        .as_array()
        .unwrap()
        .iter()
        .map(|letter| (offset(letter), letter["value"].as_str().unwrap()))
        .collect();
    copied.sort_unstable();
    assert!(copied.into_iter().eq(values.iter().map(String::as_str).enumerate()));
}

#[tokio::test(start_paused = true)]
async fn a_damaged_message_is_kept_and_runs_after_its_repair() {
    let frontend = start_with_queue(config()).await;
    reject(&frontend, &["broken"]).await;
    damage(&frontend, "broken").await;
    worker(&frontend).work().await.unwrap();
    assert!(letters(&frontend).await.is_empty());

    // This changes the same bit back.
    damage(&frontend, "croken").await;
    assert_eq!(frontend.post("/v1/queues/work/redrive", json!({"all": true})).await.ok()["redriven"], 1);
    assert_eq!(receive(&frontend, 1).await[0]["value"], "broken");
}

#[tokio::test(start_paused = true)]
async fn a_record_that_cannot_be_copied_leaves_its_origin() {
    let frontend = start_with_queue(config()).await;
    configure(&frontend, json!({"max.message.bytes": 1_024, "cleanup.policy": "compact"})).await;
    frontend.append("jobs", "no key").await.unwrap();
    reject(&frontend, &[&"x".repeat(1_000)]).await;
    worker(&frontend).work().await.unwrap();
    let letters = letters(&frontend).await;
    let summary = |letter: &Value| json!([letter["key"], letter["value"], header(letter, "omitted")]);
    let expected = json!([["work/jobs/0/0", "no key", null], ["work/jobs/0/1", "", "too_large"]]);
    assert_eq!(letters.iter().map(summary).collect::<Value>(), expected);
    assert_eq!(describe(&frontend).await["totals"]["dead_lettered"], 2);
}

#[tokio::test(start_paused = true)]
async fn messages_stay_dead_while_their_topic_is_missing() {
    let frontend = start_with_queue(config()).await;
    frontend.call("DELETE", "/v1/topics/dead", &[], "").await.ok();
    reject(&frontend, &["a"]).await;
    let worker = worker(&frontend);
    worker.work().await.unwrap();
    assert_eq!(counts(&frontend).await, [0, 0, 0, 1]);
    frontend.create_topic("dead", 1).await;
    worker.work().await.unwrap();
    assert_eq!(frontend.values("dead").await, ["a"]);
}

#[tokio::test(start_paused = true)]
async fn a_frontend_process_copies_what_its_workers_reject() {
    let frontend = start_with(|settings| settings.roles = vec![Role::Serve, Role::Maintain]).await;
    let frontend = with_queue(frontend, config()).await;
    reject(&frontend, &["a"]).await;
    wait_until("it is copied", async || frontend.metric("dead_letters_total").await == 1).await;
    assert_eq!(frontend.values("dead").await, ["a"]);
}

#[tokio::test(start_paused = true)]
async fn dead_letters_are_not_validated() {
    let frontend = start_with_queue(config()).await;
    frontend.set_validation("dead", "full").await;
    reject(&frontend, &["no schema"]).await;
    worker(&frontend).work().await.unwrap();
    assert_eq!(frontend.values("dead").await, ["no schema"]);
}

/// Returns the state of an erasure in `jobs` after all work, and its numbers of records and rows.
async fn after_erasure(frontend: &Frontend, started: &Value) -> Value {
    frontend.metadata.advance(Duration::from_secs(1));
    worker(frontend).work().await.unwrap();
    let erasure = frontend.get(&format!("/v1/topics/jobs/erasures/{}", started["id"])).await.ok();
    json!([erasure["state"], erasure["records"], erasure["rows"]])
}

#[tokio::test(start_paused = true)]
async fn an_erasure_removes_the_letters_of_its_jobs_and_no_others() {
    let frontend = start_with_queue(config()).await;
    configure(&frontend, json!({"table.mode": "columns"})).await;
    frontend.create_topic("other", 1).await;
    put(&frontend, "work", json!({"topics": ["jobs", "other"], "start": "earliest", "config": config()}))
        .await
        .ok();
    frontend.post("/v1/topics/other/records", json!({"records": [{"key": "a", "value": "a0"}]})).await.ok();
    reject(&frontend, &["a1", "b1"]).await;
    worker(&frontend).work().await.unwrap();
    frontend.metadata.advance(Duration::from_secs(3_600));
    worker(&frontend).work().await.unwrap();

    let erase = async |dry_run| {
        frontend.post("/v1/topics/jobs/erasures", json!({"keys": ["a"], "dry_run": dry_run})).await.json()
    };
    assert_eq!(after_erasure(&frontend, &erase(true).await).await, json!(["done", 2, 1]));
    assert_eq!(letters(&frontend).await.len(), 3);

    // This job dies after the erasure has begun.
    send(&frontend, &["a2"]).await;
    let started = erase(false).await;
    reject(&frontend, &["b2"]).await;
    assert_eq!(after_erasure(&frontend, &started).await[0], "copies");
    worker(&frontend).work().await.unwrap();
    let values = |records: &[Value]| {
        BTreeSet::from_iter(records.iter().map(|record| record["value"].as_str().unwrap().to_owned()))
    };
    let others = BTreeSet::from(["a0", "b1", "b2"].map(String::from));
    assert_eq!(values(&letters(&frontend).await), others);

    frontend.post("/v1/queues/work/redrive", json!({"all": true})).await.ok();
    assert_eq!(values(&receive(&frontend, 10).await), others);
}

#[tokio::test(start_paused = true)]
async fn an_erasure_removes_the_error_texts_of_its_jobs_and_no_others() {
    let frontend = start_with_queue(json!({})).await;
    send(&frontend, &["a1", "b1"]).await;
    let jobs = receive(&frontend, 2).await;
    let release =
        |job: &Value| json!({"receipt": job["receipt"], "delay_ms": 60_000, "error": "no such customer"});
    settle(&frontend, json!({"release": Vec::from_iter(jobs.iter().map(release))})).await;

    let started = frontend.post("/v1/topics/jobs/erasures", json!({"keys": ["a"]})).await.json();
    assert_eq!(after_erasure(&frontend, &started).await, json!(["copies", 1, 0]));
    let job = async |job: &Value| {
        frontend.get(&format!("/v1/queues/work/messages/{}", job["id"].as_str().unwrap())).await.json()
    };
    assert!(!job(&jobs[0]).await.to_string().contains("no such customer"));
    assert_eq!(job(&jobs[1]).await["error"], "no such customer");
}

#[tokio::test(start_paused = true)]
async fn an_erased_letter_does_not_return_with_its_deleted_topic() {
    let frontend = start_with_queue(config()).await;
    reject(&frontend, &["a1", "b1"]).await;
    worker(&frontend).work().await.unwrap();
    let id = frontend.get("/v1/topics/dead").await.ok()["topic_id"].take();
    assert!(frontend.call("DELETE", "/v1/topics/dead", &[], "").await.status.is_success());

    let started = frontend.post("/v1/topics/jobs/erasures", json!({"keys": ["a"]})).await.json();
    assert_eq!(after_erasure(&frontend, &started).await, json!(["copies", 2, 0]));
    let undelete = format!("/v1/deleted-topics/dead/{}/undelete", id.as_str().unwrap());
    frontend.post(&undelete, json!({})).await.ok();
    assert_eq!(frontend.values("dead").await, ["b1"]);
}
