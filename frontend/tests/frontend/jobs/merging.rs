//! Goal: a merge moves records to other objects without visible effects for readers.
//! Method: many small segments, maintenance workers, and faults of the object store.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use carnax_core::object_key::SegmentKey;
use carnax_frontend::Role;
use carnax_object_store::{Failure, Fault, ObjectStore, Verb};
use http::{Request, StatusCode};
use serde_json::{Value, json};
use tower::ServiceExt;

use super::maintenance::{Worker, keys, worker};
use crate::frontend::support::{Frontend, start, start_on_cluster, wait_until};

/// Longer than the grace period of dead objects.
const GRACE: Duration = Duration::from_secs(16 * 60);

async fn records(frontend: &Frontend, partition: u32) -> Value {
    let response = frontend
        .get(&format!("/v1/topics/t/partitions/{partition}/records?offset=0&max_records=10000"))
        .await;
    assert_eq!(response.status, StatusCode::OK, "{response:?}");
    response.json()
}

/// Creates a topic with two partitions and 40 segments, each with one record per partition.
async fn start_with_small_segments(config: Value) -> Frontend {
    let frontend = start().await;
    let created = frontend
        .call("PUT", "/v1/topics/t", &[], json!({"partitions": 2, "config": config}).to_string())
        .await;
    assert_eq!(created.status, StatusCode::CREATED, "{created:?}");
    for number in 0..40 {
        let record = |partition: u32| {
            json!({"partition": partition, "key": format!("k{number}"), "value": format!("{partition}-{number}"),
                   "headers": [["h", "x"]], "timestamp": 1_600_000_000_000_i64 + number})
        };
        let body = json!({"records": [record(0), record(1)]}).to_string();
        let response = frontend.call("POST", "/v1/topics/t/records", &[], body).await;
        assert_eq!(response.status, StatusCode::OK, "{response:?}");
        frontend.metadata.advance(Duration::from_millis(10));
    }
    frontend
}

async fn merge(worker: &Worker) {
    let work = worker.work().await.unwrap();
    assert_eq!((work.finished, work.merged), (1, 1), "{work:?}");
}

#[tokio::test(start_paused = true)]
async fn all_reads_return_the_same_records_after_a_merge() {
    let frontend = start_with_small_segments(json!({"retention.ms": "-1"})).await;
    let before = (records(&frontend, 0).await, records(&frontend, 1).await);
    assert_eq!(before.0["records"].as_array().unwrap().len(), 40);
    merge(&worker(&frontend)).await;
    assert_eq!((records(&frontend, 0).await, records(&frontend, 1).await), before);
    let all = keys(&frontend.store).await;
    assert_eq!(all.len(), 41, "one new object, and the 40 replaced ones");

    frontend.metadata.advance(GRACE);
    let work = worker(&frontend).work().await.unwrap();
    assert_eq!((work.finished, work.deleted), (1, 40), "{work:?}");
    assert_eq!((records(&frontend, 0).await, records(&frontend, 1).await), before);
    // Another frontend, with an empty cache, also finds single records by offset and by time.
    let other = frontend.start_another().await;
    assert_eq!((records(&other, 0).await, records(&other, 1).await), before);
    let response = other.get("/v1/topics/t/partitions/1/records?offset=17&max_records=1").await.json();
    assert_eq!(response["records"][0]["value"], "1-17");
    let response = other.get("/v1/topics/t/partitions/1/offsets?at=1600000000023").await.json();
    assert_eq!(response["offset"], 23);
    // The small batches, which the frontend encoded, are packed into one per partition.
    let key = keys(&frontend.store).await.into_iter().next().unwrap();
    let whole = carnax_object_store::GetRange::WholeUpTo(1 << 20);
    let (object, _) = frontend.store.inner().get(&key, whole).await.unwrap();
    let footer = carnax_core::segment::Footer::verify_object(&object).unwrap();
    assert_eq!((footer.slices().len(), footer.batches().len()), (2, 2));
    assert!(key.parse::<SegmentKey>().unwrap().merged.is_none());
    other.stop().await;
    frontend.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_frontend_merges_its_own_segments_without_reading_them() {
    let frontend = start().await;
    frontend.create_topic("t", 1).await;
    let worker = worker(&frontend);
    let values: Vec<String> = (0..40).map(|number| format!("value {number}")).collect();
    for value in &values {
        let append = Request::post("/v1/topics/t/records")
            .header("content-type", "application/json")
            .body(Body::from(json!({"records": [{"value": value}]}).to_string()));
        assert_eq!(worker.router().oneshot(append.unwrap()).await.unwrap().status(), StatusCode::OK);
    }
    let gets = frontend.store.calls(Verb::Get);
    merge(&worker).await;
    assert_eq!(frontend.store.calls(Verb::Get), gets);
    assert_eq!(frontend.values("t").await, values);
    frontend.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_round_reads_each_segment_once_unless_a_fetch_has_cached_it() {
    for (is_fetched, expected) in [(false, 40), (true, 0)] {
        let frontend = start_with_small_segments(json!({"retention.ms": "-1"})).await;
        let worker = worker(&frontend);
        if is_fetched {
            let fetch = Request::get("/v1/topics/t/partitions/0/records?offset=0").body(Body::empty());
            let response = worker.router().oneshot(fetch.unwrap()).await.unwrap();
            axum::body::to_bytes(response.into_body(), usize::MAX).await.unwrap();
        }
        let gets = frontend.store.calls(Verb::Get);
        merge(&worker).await;
        assert_eq!(frontend.store.calls(Verb::Get) - gets, expected);
        frontend.stop().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_round_leaves_no_slice_of_a_slow_partition_in_its_segments() {
    let frontend = start_with_small_segments(json!({"retention.ms": "-1"})).await;
    frontend.create_topic("slow", 1).await;
    for value in ["a", "b", "c"] {
        frontend.append("slow", value).await.unwrap();
    }
    merge(&worker(&frontend)).await;
    let cold = frontend.start_another().await;
    let gets = frontend.store.calls(Verb::Get);
    assert_eq!(cold.values("slow").await, ["a", "b", "c"]);
    assert_eq!(records(&cold, 1).await["records"].as_array().unwrap().len(), 40);
    assert_eq!(frontend.store.calls(Verb::Get) - gets, 1, "all records are in one object");
    cold.stop().await;
    frontend.stop().await;
}

#[tokio::test(start_paused = true)]
async fn the_workers_of_a_frontend_merge_different_rounds_at_the_same_time() {
    let frontend = start_with_small_segments(json!({"retention.ms": "-1"})).await;
    let before = (records(&frontend, 0).await, records(&frontend, 1).await);
    let key = keys(&frontend.store).await.into_iter().next().unwrap();
    let (object, _) =
        frontend.store.inner().get(&key, carnax_object_store::GetRange::WholeUpTo(1 << 20)).await.unwrap();
    // Three full rounds and a shorter one.
    let settings =
        json!({"settings": {"merge.bytes": (object.len() * 25 / 2).to_string(), "merge.slices": "12"}});
    let altered = frontend.call("PATCH", "/v1/cluster/settings", &[], settings.to_string()).await;
    assert_eq!(altered.status, StatusCode::OK, "{altered:?}");
    let (gets, puts) = (frontend.store.calls(Verb::Get), frontend.store.calls(Verb::PutIfAbsent));
    frontend.store.script(Verb::PutIfAbsent, [(); 3].map(|()| Fault::delay(Duration::from_secs(3_600))));
    let maintainer = start_on_cluster(frontend.metadata.clone(), Arc::clone(&frontend.store), |settings| {
        settings.roles = vec![Role::Maintain];
        settings.merge_workers = Some(3);
    })
    .await;
    wait_until("three workers upload", async || frontend.store.calls(Verb::PutIfAbsent) == puts + 3).await;
    assert_eq!(frontend.store.calls(Verb::Get) - gets, 36, "each reads twelve segments");
    maintainer.stop().await;
    assert_eq!(worker(&frontend).work().await.unwrap().merged, 3, "the rounds are offered again");
    assert_eq!((records(&frontend, 0).await, records(&frontend, 1).await), before);
    frontend.stop().await;
}

#[tokio::test(start_paused = true)]
async fn merged_records_keep_their_append_times() {
    let frontend =
        start_with_small_segments(json!({"retention.ms": "-1", "message.timestamp.type": "LogAppendTime"}))
            .await;
    let before = records(&frontend, 0).await;
    let times: Vec<i64> =
        before["records"].as_array().unwrap().iter().map(|r| r["timestamp"].as_i64().unwrap()).collect();
    assert!(times.is_sorted_by(|a, b| a < b), "{times:?}");
    merge(&worker(&frontend)).await;
    assert_eq!(records(&frontend, 0).await, before);
    let found = frontend.get(&format!("/v1/topics/t/partitions/0/offsets?at={}", times[30])).await.json();
    assert_eq!((&found["offset"], &found["timestamp"]), (&30.into(), &times[30].into()));
    let altered = frontend
        .call("PATCH", "/v1/topics/t", &[], r#"{"config":{"message.timestamp.type":"CreateTime"}}"#)
        .await;
    assert_eq!(altered.status, StatusCode::OK);
    assert_eq!(records(&frontend, 0).await, before, "merged records keep their timestamps");
    frontend.stop().await;
}

#[tokio::test(start_paused = true)]
async fn records_keep_their_timestamps_when_the_timestamp_type_changes() {
    let frontend = start_with_small_segments(json!({"retention.ms": "-1"})).await;
    let alter = async |kind: &str| {
        let body = json!({"config": {"message.timestamp.type": kind}}).to_string();
        assert_eq!(frontend.call("PATCH", "/v1/topics/t", &[], body).await.status, StatusCode::OK);
    };
    let at = async |time: i64| {
        let found = frontend.get(&format!("/v1/topics/t/partitions/0/offsets?at={time}")).await.json();
        (found["offset"].clone(), found["timestamp"].clone())
    };
    let created = 1_600_000_000_000_i64;
    let before = records(&frontend, 0).await;
    alter("LogAppendTime").await;
    assert_eq!(records(&frontend, 0).await, before, "only new records get their append time");
    assert_eq!(at(created + 30).await, (json!(30), json!(created + 30)));
    let body = r#"{"records":[{"value":"new","timestamp":5}]}"#;
    let appended = frontend.call("POST", "/v1/topics/t/partitions/0/records", &[], body).await.json();
    let time = &appended["results"][0]["append_time"];
    merge(&worker(&frontend)).await;
    alter("CreateTime").await;
    let mut after = records(&frontend, 0).await;
    let new = after["records"].as_array_mut().unwrap().pop().unwrap();
    assert_eq!((&new["value"], &new["timestamp"]), (&json!("new"), time));
    assert_eq!(after["records"], before["records"]);
    assert_eq!(at(created + 30).await, (json!(30), json!(created + 30)));
    assert_eq!(at(created + 40).await, (json!(40), time.clone()));
    frontend.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_failed_merge_loses_no_record_and_another_worker_completes_it() {
    let frontend = start_with_small_segments(json!({"retention.ms": "-1"})).await;
    let before = (records(&frontend, 0).await, records(&frontend, 1).await);
    let first = worker(&frontend);
    let second = worker(&frontend);
    for (verb, failure) in [
        (Verb::Get, Failure::Before),
        (Verb::PutIfAbsent, Failure::Before),
        (Verb::PutIfAbsent, Failure::After),
    ] {
        frontend.store.script(verb, [Fault::fail(failure)]);
        assert!(first.work().await.is_err(), "{verb} {failure:?}");
        assert_eq!((records(&frontend, 0).await, records(&frontend, 1).await), before);
    }
    merge(&second).await;
    assert_eq!((records(&frontend, 0).await, records(&frontend, 1).await), before);
    frontend.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_worker_renews_its_lease_during_a_slow_request() {
    let frontend = start_with_small_segments(json!({"retention.ms": "-1"})).await;
    // Workers renew the lease every 10 ms instead of every 20 s.
    frontend.metadata.shorten_leases(Duration::from_millis(30));
    let first = worker(&frontend);
    let second = worker(&frontend);
    let puts = frontend.store.calls(Verb::PutIfAbsent);
    frontend.store.script(Verb::PutIfAbsent, [Fault::delay(Duration::from_secs(3))]);
    let second_worker = async {
        wait_until("the first worker uploads", async || frontend.store.calls(Verb::PutIfAbsent) > puts).await;
        for _ in 0..2 {
            // Waits for two reports, because the first one may have been sent before the time advanced.
            frontend.metadata.advance(Duration::from_secs(40));
            let renewals = frontend.metadata.renewals();
            wait_until("the lease is renewed", async || frontend.metadata.renewals() >= renewals + 2).await;
        }
        second.work().await.unwrap()
    };
    let (work, of_second) = tokio::join!(first.work(), second_worker);
    assert_eq!((of_second.finished, of_second.merged), (0, 0), "the job is the first worker's");
    assert_eq!(work.unwrap().merged, 1);
    frontend.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_partition_with_damaged_batches_is_not_merged_but_others_are() {
    let frontend = start_with_small_segments(json!({"retention.ms": "-1"})).await;
    let before = records(&frontend, 1).await;
    // The first batch of the first object belongs to partition 0.
    let key = keys(&frontend.store).await.into_iter().next().unwrap();
    let store = frontend.store.inner();
    let (object, _) = store.get(&key, carnax_object_store::GetRange::WholeUpTo(1 << 20)).await.unwrap();
    let mut damaged = object.to_vec();
    damaged[8 + 70] ^= 1;
    store.delete_many(std::slice::from_ref(&key)).await.remove(0).unwrap();
    store.put_if_absent(&key, bytes::Bytes::from(damaged).into()).await.unwrap();
    let error = worker(&frontend).work().await.unwrap_err().to_string();
    assert!(error.contains("damaged") && error.contains("checksum"), "{error}");
    assert_eq!(records(&frontend, 1).await, before);
    let slices = frontend.get("/v1/topics/t?offsets=true").await.json();
    assert_eq!(frontend.store.calls(Verb::PutIfAbsent), 41, "{slices}");

    // The other objects have dead bytes, whose erasure must not wait for the damaged one.
    frontend.metadata.advance(Duration::from_hours(25));
    worker(&frontend).work().await.unwrap_err();
    assert_eq!(frontend.store.calls(Verb::PutIfAbsent), 42);
    let intact = frontend.get("/v1/topics/t/partitions/0/records?offset=1&max_records=100").await.ok();
    assert_eq!(intact["records"].as_array().unwrap().len(), 39);
    frontend.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_stopping_frontend_releases_a_merge_that_waits_for_the_object_store() {
    let frontend = start_with_small_segments(json!({"retention.ms": "-1"})).await;
    let gets = frontend.store.calls(Verb::Get);
    frontend.store.script(Verb::Get, [Fault::delay(Duration::from_secs(3_600))]);
    let maintainer = start_on_cluster(frontend.metadata.clone(), Arc::clone(&frontend.store), |settings| {
        settings.roles = vec![Role::Maintain];
    })
    .await;
    wait_until("the merge reads its sources", async || frontend.store.calls(Verb::Get) > gets).await;
    maintainer.stop().await;
    merge(&worker(&frontend)).await;
    frontend.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_missing_object_does_not_stop_merges_of_other_topics() {
    let frontend = start_with_small_segments(json!({"retention.ms": "-1"})).await;
    let key = keys(&frontend.store).await.into_iter().next().unwrap();
    frontend.create_topic("intact", 1).await;
    for _ in 0..40 {
        frontend.append("intact", "x").await.unwrap();
    }
    frontend.store.inner().delete_many(&[key]).await.remove(0).unwrap();
    let puts = frontend.store.calls(Verb::PutIfAbsent);
    let error = worker(&frontend).work().await.unwrap_err().to_string();
    assert!(error.contains("object not found"), "{error}");
    assert_eq!(frontend.store.calls(Verb::PutIfAbsent), puts + 1, "one object for the other topic");
    assert_eq!(frontend.values("intact").await.len(), 40);
    frontend.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_saturated_frontend_merges_only_if_half_of_the_slices_exist() {
    let frontend = start_with_small_segments(json!({"retention.ms": "-1"})).await;
    let worker = worker(&frontend);
    let puts = frontend.store.calls(Verb::PutIfAbsent);
    frontend.store.script(Verb::PutIfAbsent, [Fault::delay(Duration::from_secs(600))]);
    let append = Request::post("/v1/topics/t/records")
        .header("content-type", "application/json")
        .body(Body::from(r#"{"records":[{"value":"slow"}]}"#));
    let append = tokio::spawn(worker.router().oneshot(append.unwrap()));
    wait_until("the append is uploaded", async || frontend.store.calls(Verb::PutIfAbsent) > puts).await;
    let work = worker.work().await.unwrap();
    assert_eq!((work.finished, work.merged), (0, 0), "{work:?}");
    assert!(!work.next_poll_after.is_zero(), "the worker pauses");

    frontend.create_topic("many", 500).await;
    let records: Vec<Value> =
        (0..500).map(|partition| json!({"partition": partition, "value": "x"})).collect();
    let response = frontend.post("/v1/topics/many/records", json!({"records": records})).await;
    assert_eq!(response.status, StatusCode::OK, "{response:?}");
    let settings = json!({"settings": {"slices.max": "1000"}}).to_string();
    let altered = frontend.call("PATCH", "/v1/cluster/settings", &[], settings).await;
    assert_eq!(altered.status, StatusCode::OK, "{altered:?}");
    merge(&worker).await;
    assert!(!append.is_finished(), "the frontend is still saturated");
    append.abort();
    frontend.stop().await;
}
