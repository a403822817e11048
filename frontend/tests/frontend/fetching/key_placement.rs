//! Goal: a read by key is right or refused, wherever the key was put, and each refusal has a way out.
//! Method: appends to chosen partitions, added partitions, and records whose placement was not stored.

use std::time::Duration;

use carnax_core::partitioner::partition_of;
use serde_json::{Value, json};

use super::streams::Events;
use crate::frontend::support::{Frontend, start, start_with};

/// More than a request reads in other partitions.
const LARGE_RECORDS: usize = 45;

/// A key that has these partitions with these counts.
fn key_in(places: &[(u32, u32)]) -> String {
    let mut keys = (0..).map(|number| format!("k{number}"));
    keys.find(|key| {
        places.iter().all(|(partition, count)| partition_of(key.as_bytes(), *count).0 == *partition)
    })
    .unwrap()
}

fn path(key: &str, query: &str) -> String {
    format!("/v1/topics/t/key?key={key}{query}")
}

async fn append(frontend: &Frontend, record: Value) {
    frontend.post("/v1/topics/t/records", json!({"records": [record]})).await.ok();
}

async fn append_large(frontend: &Frontend, key: &str, partition: u32) {
    for _ in 0..LARGE_RECORDS {
        append(frontend, json!({"key": key, "value": "x".repeat(1_000_000), "partition": partition})).await;
    }
}

async fn alter(frontend: &Frontend, change: Value) {
    frontend.call("PATCH", "/v1/topics/t", &[], change.to_string()).await.ok();
}

async fn values(frontend: &Frontend, key: &str, query: &str) -> Vec<Value> {
    let response = frontend.get(&path(key, query)).await.ok();
    response["records"].as_array().unwrap().iter().map(|record| record["value"].clone()).collect()
}

/// The reason of a refused read, and the partition that it names.
async fn refusal(frontend: &Frontend, key: &str, query: &str) -> Value {
    let problem = frontend.get(&path(key, query)).await.problem("conflict");
    json!([problem["reason"], problem["partition"]])
}

/// Earlier releases have not stored where the keys of an append belong.
async fn start_without_placement() -> Frontend {
    let frontend = start().await;
    frontend.metadata.strip_units(|unit| unit.key_moduli.clear());
    frontend
}

#[tokio::test(start_paused = true)]
async fn a_value_in_another_partition_refuses_reads_until_it_is_moved() {
    let frontend = start().await;
    frontend.create_topic("t", 6).await;
    let key = key_in(&[(1, 6)]);
    append(&frontend, json!({"key": key, "value": "first"})).await;
    append(&frontend, json!({"key": key, "value": "second", "partition": 0})).await;

    for start in ["", "&search=true", "&offset=0", "&offset=1", "&at=1500000000000", "&follow"] {
        assert_eq!(refusal(&frontend, &key, start).await, json!(["key_elsewhere", 0]), "{start}");
    }
    assert!(values(&frontend, &key_in(&[(2, 6)]), "").await.is_empty());

    assert_eq!(values(&frontend, &key, "&partition=0").await, ["second"]);
    append(&frontend, json!({"key": key, "value": null, "partition": 0})).await;
    assert_eq!(refusal(&frontend, &key, "").await, json!(["key_elsewhere", 0]), "the key may be deleted");
    append(&frontend, json!({"key": key, "value": "second"})).await;
    assert_eq!(values(&frontend, &key, "").await, ["first", "second"]);
    frontend.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_key_that_returns_to_its_partition_does_not_skip_the_records_in_between() {
    let frontend = start().await;
    frontend.create_topic("t", 2).await;
    let key = key_in(&[(0, 2), (1, 3), (0, 4)]);
    for partitions in [3, 4] {
        append(&frontend, json!({"key": key, "value": "old"})).await;
        alter(&frontend, json!({"partitions": partitions})).await;
    }
    assert_eq!(refusal(&frontend, &key, "").await, json!(["key_elsewhere", 1]));
    let place = frontend.get(&path(&key, "&at=latest")).await.ok();
    assert_eq!(place["other_partitions"], json!([{"partition": 1, "from": 0, "until": 1}]));
    assert!(place["newest_from"].is_null(), "{place}");

    // A reader that continues after a newer record misses nothing.
    for value in ["newer", "newest"] {
        append(&frontend, json!({"key": key, "value": value})).await;
    }
    assert_eq!(frontend.get(&path(&key, "&at=latest")).await.ok()["newest_from"], 1);
    assert_eq!(values(&frontend, &key, "&offset=2").await, ["newest"]);
    assert_eq!(refusal(&frontend, &key, "&offset=1").await, json!(["key_elsewhere", 1]));
    frontend.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_key_never_reads_as_empty_while_the_advice_is_followed() {
    for frontend in [start().await, start_without_placement().await] {
        frontend.create_topic("t", 2).await;
        let key = key_in(&[(0, 2)]);
        append(&frontend, json!({"key": key, "value": "current", "partition": 1})).await;
        let problem = frontend.get(&path(&key, "")).await.problem("conflict");
        let advice =
            "current value by key, and then append a tombstone there with the header carnax-moved-to=0:0;";
        assert!(problem["detail"].as_str().unwrap().contains(advice), "{problem}");

        append(&frontend, json!({"key": key, "value": "current"})).await;
        assert_eq!(refusal(&frontend, &key, "").await, json!(["key_elsewhere", 1]));

        let headers = json!([["carnax-moved-to", "0:0"]]);
        append(&frontend, json!({"key": key, "value": null, "partition": 1, "headers": headers})).await;
        assert_eq!(values(&frontend, &key, "").await, ["current"]);
        frontend.stop().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_tombstone_in_another_partition_stops_reads_whatever_its_timestamp_until_the_key_is_moved() {
    for frontend in [start().await, start_without_placement().await] {
        frontend.create_topic("t", 2).await;
        let key = key_in(&[(0, 2)]);
        append(&frontend, json!({"key": key, "value": "old", "timestamp": 2_000})).await;
        append(&frontend, json!({"key": key, "value": null, "timestamp": 1_000, "partition": 1})).await;
        let problem = frontend.get(&path(&key, "")).await.problem("conflict");
        assert!(problem["detail"].as_str().unwrap().contains("carnax-moved-to=0:1;"), "{problem}");

        let headers = json!([["carnax-moved-to", "0:1"]]);
        append(&frontend, json!({"key": key, "value": null, "partition": 1, "headers": headers})).await;
        assert_eq!(refusal(&frontend, &key, "").await, json!(["key_elsewhere", 1]));

        // The stray value of another key ends what the metadata knows about the order.
        append(&frontend, json!({"key": key, "value": "new", "timestamp": 500})).await;
        append(&frontend, json!({"key": key_in(&[(1, 2)]), "value": "stray", "partition": 0})).await;
        assert_eq!(values(&frontend, &key, "").await, ["old", "new"]);

        append(&frontend, json!({"key": key, "value": null, "timestamp": 100, "partition": 1})).await;
        assert_eq!(refusal(&frontend, &key, "").await, json!(["key_elsewhere", 1]));
        frontend.stop().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_moved_key_is_read_in_a_partition_that_is_too_large_to_search() {
    let frontend = start().await;
    frontend.create_topic("t", 2).await;
    let key = key_in(&[(0, 2), (0, 4)]);
    append_large(&frontend, &key_in(&[(0, 2), (2, 4)]), 0).await;

    let headers = json!([["carnax-moved-to", format!("0:{LARGE_RECORDS}")]]);
    append(&frontend, json!({"key": key, "value": null, "partition": 1, "headers": headers})).await;
    append(&frontend, json!({"key": key, "value": "new"})).await;
    assert_eq!(values(&frontend, &key, &format!("&offset={LARGE_RECORDS}")).await, ["new"]);
    frontend.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_stream_ends_when_its_key_gets_a_value_elsewhere() {
    let frontend = start_with(|settings| settings.fetch.stream_heartbeat = Duration::from_millis(20)).await;
    frontend.create_topic("t", 2).await;
    let key = key_in(&[(1, 2)]);
    let mut events = Events::open(&frontend, &path(&key, "&at=latest"), None).await;
    append(&frontend, json!({"key": key, "value": "here"})).await;
    assert_eq!(events.next().await.1["value"], "here");

    append(&frontend, json!({"key": key, "value": "there", "partition": 0})).await;
    assert_eq!(events.problem().await["reason"], "key_elsewhere");
    frontend.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_search_that_is_too_large_names_the_partitions_to_read() {
    let frontend = start().await;
    frontend.create_topic("t", 2).await;
    let key = key_in(&[(1, 2), (1, 4)]);
    append_large(&frontend, &key_in(&[(1, 2), (3, 4)]), 0).await;
    append(&frontend, json!({"key": key, "value": "last", "partition": 0})).await;

    assert_eq!(refusal(&frontend, &key, "").await, json!(["key_may_be_elsewhere", 0]));
    assert_eq!(values(&frontend, &key, &format!("&partition=0&offset={LARGE_RECORDS}")).await, ["last"]);

    let deletion = format!("/v1/topics/t/partitions/0/records?before={}", LARGE_RECORDS + 1);
    frontend.call("DELETE", &deletion, &[], "").await.ok();
    assert!(values(&frontend, &key, "").await.is_empty());
    frontend.stop().await;
}

#[tokio::test(start_paused = true)]
async fn records_from_before_the_upgrade_are_checked_once_for_all_frontends() {
    let frontend = start_without_placement().await;
    frontend.create_topic("t", 2).await;
    let key = key_in(&[(1, 2)]);
    append_large(&frontend, &key_in(&[(0, 2)]), 0).await;

    let problem = frontend.get(&path(&key, "")).await.problem("unavailable");
    assert!(problem["detail"].as_str().unwrap().contains("retry"), "{problem}");
    assert!(values(&frontend, &key, "").await.is_empty());

    let other = frontend.start_another().await;
    let bytes = frontend.store.bytes_read();
    assert!(values(&other, &key, "").await.is_empty());
    assert_eq!(other.get(&path(&key, "&at=latest")).await.ok()["other_partitions"], json!([]));
    assert_eq!(frontend.store.bytes_read(), bytes);
    other.stop().await;
    frontend.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_value_that_was_misplaced_before_the_upgrade_is_found() {
    let frontend = start_without_placement().await;
    frontend.create_topic("t", 2).await;
    let key = key_in(&[(1, 2)]);
    append(&frontend, json!({"key": key_in(&[(0, 2)]), "value": "placed"})).await;
    append(&frontend, json!({"key": key, "value": "stray", "partition": 0})).await;

    frontend.metadata.strip_units(|_| ());
    append(&frontend, json!({"key": key_in(&[(0, 2)]), "value": "placed"})).await;
    assert_eq!(refusal(&frontend, &key, "").await, json!(["key_elsewhere", 0]));
    let place = frontend.get(&path(&key, "&at=latest")).await.ok();
    assert_eq!(place["other_partitions"], json!([{"partition": 0, "from": 1, "until": 2}]));
    frontend.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_topic_that_enforces_placement_refuses_other_partitions_and_growth() {
    let frontend = start().await;
    let topic = json!({"partitions": 2, "config": {"key.placement.enforced": "true"}});
    frontend.call("PUT", "/v1/topics/t", &[], topic.to_string()).await;
    let key = key_in(&[(1, 2)]);

    for value in [json!("v"), Value::Null] {
        let record = json!({"key": key, "value": value, "partition": 0});
        let atomic = json!({"topic": "t", "key": key, "value": value, "partition": 0});
        for (path, record) in [("/v1/topics/t/records", record), ("/v1/append", atomic)] {
            let problem = frontend.post(path, json!({"records": [record]})).await.problem("invalid_value");
            assert_eq!(problem["reason"], "key_misplaced");
        }
    }
    append(&frontend, json!({"key": key, "value": "by key"})).await;
    append(&frontend, json!({"key": key, "value": "named", "partition": 1})).await;
    append(&frontend, json!({"value": "without a key", "partition": 0})).await;
    assert_eq!(values(&frontend, &key, "").await, ["by key", "named"]);

    let problem =
        frontend.call("PATCH", "/v1/topics/t", &[], r#"{"partitions":3}"#).await.problem("conflict");
    assert_eq!(problem["reason"], "placement_enforced");
    assert!(problem["detail"].as_str().unwrap().contains("key.placement.enforced=false"), "{problem}");
    alter(&frontend, json!({"config": {"key.placement.enforced": "false"}})).await;
    alter(&frontend, json!({"partitions": 3})).await;
    frontend.stop().await;
}
