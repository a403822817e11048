//! Queues over HTTP. Unless a test says otherwise, the queue `work` has the topic `jobs`, and `dead` is another topic.

mod acknowledging;
mod administration;
mod combining;
mod dead_letters;
mod enqueue;
mod erasing;
mod failures;
mod identity;
mod leases;
mod limits;
mod ordering;
mod owning;
mod reading;
mod scattered;
mod scheduling;
mod single;
mod waiting;

use std::time::Duration;

use carnax_object_store::{GetRange, ObjectStore, Payload};
use http::StatusCode;
use serde_json::{Value, json};

use super::jobs::maintenance::keys;
use super::support::{Frontend, Response, start};

const RECEIVE: &str = "/v1/queues/work/receive";
const SETTLE: &str = "/v1/queues/work/settle";
/// Longer than the default lease.
const LEASE: Duration = Duration::from_secs(31);

async fn start_with_queue(config: Value) -> Frontend {
    with_queue(start().await, config).await
}

async fn with_queue(frontend: Frontend, config: Value) -> Frontend {
    frontend.create_topic("jobs", 1).await;
    frontend.create_topic("dead", 1).await;
    let created =
        put(&frontend, "work", json!({"topics": ["jobs"], "start": "earliest", "config": config})).await;
    assert_eq!(created.status, StatusCode::CREATED, "{created:?}");
    frontend
}

async fn put(frontend: &Frontend, queue: &str, body: Value) -> Response {
    frontend.call("PUT", &format!("/v1/queues/{queue}"), &[], body.to_string()).await
}

/// Appends one batch. The key of each record is the first character of its value.
async fn send(frontend: &Frontend, values: &[&str]) {
    let records: Vec<_> = values.iter().map(|value| json!({"key": value[..1], "value": value})).collect();
    frontend.post("/v1/topics/jobs/records", json!({"records": records})).await.ok();
}

async fn receive(frontend: &Frontend, max: u32) -> Vec<Value> {
    messages(&frontend.post(RECEIVE, json!({"max": max})).await)
}

#[track_caller]
fn messages(response: &Response) -> Vec<Value> {
    response.ok()["messages"].as_array().unwrap().clone()
}

/// The value of each message and the number of its deliveries.
fn delivered(messages: &[Value]) -> Vec<(&str, u64)> {
    messages
        .iter()
        .map(|message| (message["value"].as_str().unwrap(), message["deliveries"].as_u64().unwrap()))
        .collect()
}

fn receipts(messages: &[Value]) -> Vec<&Value> {
    messages.iter().map(|message| &message["receipt"]).collect()
}

/// Returns the result for each receipt.
async fn settle(frontend: &Frontend, body: Value) -> Vec<Value> {
    let response = frontend.post(SETTLE, body).await.ok();
    response["results"].as_array().unwrap().iter().map(|result| result["result"].clone()).collect()
}

async fn describe(frontend: &Frontend) -> Value {
    frontend.get("/v1/queues/work").await.ok()
}

/// The messages in the backlog, with a lease, with a delay, and dead.
async fn counts(frontend: &Frontend) -> [u64; 4] {
    let queue = describe(frontend).await;
    ["backlog", "leased", "waiting", "dead"].map(|name| queue[name].as_u64().unwrap())
}

/// Changes a byte of the stored record with this value. Only frontends that are started later notice it.
async fn damage(frontend: &Frontend, value: &str) {
    for key in keys(&frontend.store).await {
        let mut object = frontend.store.get(&key, GetRange::WholeUpTo(1 << 20)).await.unwrap().0.to_vec();
        if let Some(position) = object.windows(value.len()).position(|bytes| bytes == value.as_bytes()) {
            object[position] ^= 1;
            frontend.store.delete_many(std::slice::from_ref(&key)).await.pop().unwrap().unwrap();
            frontend.store.put_if_absent(&key, Payload::new(vec![object.into()])).await.unwrap();
            return;
        }
    }
    panic!("no object has {value}");
}
