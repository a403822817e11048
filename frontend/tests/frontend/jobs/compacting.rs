//! Goal: key compaction keeps the newest record of each key at its offset, readers skip the gaps, and failures lose no
//! record.
//! Method: many small segments with few keys, maintenance workers, and faults of the object store.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use carnax_core::record::{Batch, Compression};
use carnax_object_store::{Failure, Fault, Verb};
use http::StatusCode;
use serde_json::{Value, json};

use super::maintenance::{keys, worker};
use crate::frontend::fetching::streams::Events;
use crate::frontend::support::{Frontend, batch, start, wait_until};

/// Longer than the grace period of dead objects and the minimum time between compactions of a partition.
const PAUSE: Duration = Duration::from_secs(16 * 60);
/// The retention time of tombstones.
const TOMBSTONE_RETENTION: Duration = Duration::from_secs(60 * 60);
const PARTITION: &str = "/v1/topics/t/partitions/0";

/// The offset and the value of the newest record per key.
type Table = BTreeMap<String, (u64, Value)>;

async fn start_with_compacted_topic(config: Value) -> Frontend {
    let frontend = start().await;
    let mut all = json!({"cleanup.policy": "compact", "delete.retention.ms": TOMBSTONE_RETENTION.as_millis().to_string()});
    all.as_object_mut().unwrap().extend(config.as_object().unwrap().clone());
    let body = json!({"partitions": 1, "config": all}).to_string();
    let created = frontend.call("PUT", "/v1/topics/t", &[], body).await;
    assert_eq!(created.status, StatusCode::CREATED, "{created:?}");
    frontend
}

/// Appends each record in its own segment.
async fn append(frontend: &Frontend, records: &[(&str, Option<&str>)]) {
    for (key, value) in records {
        let body = json!({"records": [{"partition": 0, "key": key, "value": value}]}).to_string();
        let response = frontend.call("POST", "/v1/topics/t/records", &[], body).await;
        assert_eq!(response.status, StatusCode::OK, "{response:?}");
        frontend.metadata.advance(Duration::from_millis(10));
    }
}

async fn records(frontend: &Frontend, from: u64, max: u32) -> Value {
    let response = frontend.get(&format!("{PARTITION}/records?offset={from}&max_records={max}")).await;
    assert_eq!(response.status, StatusCode::OK, "{response:?}");
    response.json()
}

/// Reads all records from an offset on, in small pages.
async fn read_from(frontend: &Frontend, mut offset: u64) -> Vec<(u64, String, Value)> {
    let mut seen = Vec::new();
    loop {
        let page = records(frontend, offset, 2).await;
        for record in page["records"].as_array().unwrap() {
            let key = record["key"].as_str().unwrap().to_owned();
            seen.push((record["offset"].as_u64().unwrap(), key, record["value"].clone()));
        }
        let next = page["next_offset"].as_u64().unwrap();
        if page["caught_up"] == true {
            assert_eq!(next, page["high_watermark"].as_u64().unwrap());
            return seen;
        }
        assert!(next > offset, "no progress: {page}");
        offset = next;
    }
}

async fn table(frontend: &Frontend) -> Table {
    let seen = read_from(frontend, 0).await;
    assert!(seen.is_sorted_by_key(|(offset, ..)| *offset));
    seen.into_iter().map(|(offset, key, value)| (key, (offset, value))).collect()
}

async fn compact(frontend: &Frontend) {
    let work = worker(frontend).work().await.unwrap();
    assert_eq!(work.compacted, 1, "{work:?}");
}

/// Erases a key of the topic `t`.
pub async fn erase(frontend: &Frontend, key: &str) {
    let started = frontend.post("/v1/topics/t/erasures", json!({"keys": [key]})).await;
    assert_eq!(started.status, StatusCode::ACCEPTED, "{started:?}");
    frontend.metadata.advance(Duration::from_secs(1));
    worker(frontend).work().await.unwrap();
}

const CHANGES: [(&str, Option<&str>); 14] = [
    ("a", Some("a0")),
    ("b", Some("b1")),
    ("a", Some("a2")),
    ("c", Some("c3")),
    ("b", None),
    ("a", Some("a5")),
    ("a", Some("a6")),
    ("d", Some("d7")),
    ("a", Some("a8")),
    ("c", Some("c9")),
    ("a", Some("a10")),
    ("a", Some("a11")),
    ("e", Some("e12")),
    ("a", Some("a13")),
];
/// The offsets of the newest records.
const NEWEST: [u64; 5] = [4, 7, 9, 12, 13];

#[tokio::test(start_paused = true)]
async fn compaction_keeps_the_newest_record_of_each_key_and_reads_skip_the_gaps() {
    let frontend = start_with_compacted_topic(json!({})).await;
    append(&frontend, &CHANGES).await;
    let before = table(&frontend).await;
    let timestamps = records(&frontend, 0, 100).await;
    compact(&frontend).await;
    assert_eq!(table(&frontend).await, before, "the newest record per key, at its offset");
    let offsets = |seen: Vec<(u64, String, Value)>| seen.into_iter().map(|seen| seen.0).collect::<Vec<_>>();
    assert_eq!(offsets(read_from(&frontend, 0).await), NEWEST);
    assert_eq!(offsets(read_from(&frontend, 5).await), [7, 9, 12, 13], "reads may start in a gap");
    let kept = records(&frontend, 0, 100).await;
    assert_eq!(kept["records"][1], timestamps["records"][7], "the timestamp too");
    assert_eq!(records(&frontend, 14, 100).await["caught_up"], true);

    // An unchanged partition is not compacted again, and replaced objects are deleted.
    frontend.metadata.advance(PAUSE);
    let work = worker(&frontend).work().await.unwrap();
    assert_eq!((work.compacted, work.deleted), (0, 14), "{work:?}");
    assert_eq!(keys(&frontend.store).await.len(), 1);

    // Another frontend, with an empty cache, returns the same records in every format.
    let other = frontend.start_another().await;
    assert_eq!(table(&other).await, before);
    let path = format!("{PARTITION}/records?offset=0");
    let lines = other.call("GET", &path, &[("accept", "application/x-ndjson")], "").await;
    assert_eq!(lines.body.split(|byte| *byte == b'\n').filter(|line| !line.is_empty()).count(), 5);
    let batches = other.call("GET", &path, &[("accept", "application/vnd.carnax.batches")], "").await;
    let mut seen = Vec::new();
    for batch in Batch::parse_all(batches.body).unwrap() {
        let base = u64::try_from(batch.header().base_offset).unwrap();
        seen.extend(batch.records().unwrap().map(|record| base + u64::from(record.unwrap().offset_delta)));
    }
    assert_eq!(seen, NEWEST);
    let mut events = Events::open(&other, &path, None).await;
    for offset in NEWEST {
        assert_eq!(events.next().await.1["offset"], offset);
    }
    append(&frontend, &[("f", Some("f14"))]).await;
    assert_eq!(events.next().await.1["offset"], 14);
    // The lookup of the timestamp of a removed record finds the next record. The fake log time does not pass while this thread
    // waits for a core, so the record before it can have the same timestamp.
    let time = &timestamps["records"][5]["timestamp"];
    let expected = if timestamps["records"][4]["timestamp"] == *time { 4 } else { 7 };
    let found = other.get(&format!("{PARTITION}/offsets?at={time}")).await.json();
    assert_eq!(found["offset"].as_u64().unwrap(), expected, "{found}");
    drop(events);
    other.stop().await;
    frontend.stop().await;
}

#[tokio::test(start_paused = true)]
async fn tombstones_are_removed_after_their_retention_time() {
    let frontend = start_with_compacted_topic(json!({})).await;
    append(&frontend, &[("a", Some("a0")), ("b", Some("b1")), ("a", None), ("b", None)]).await;
    compact(&frontend).await;
    let tombstones = Table::from([("a".to_owned(), (2, Value::Null)), ("b".to_owned(), (3, Value::Null))]);
    assert_eq!(table(&frontend).await, tombstones);
    frontend.metadata.advance(TOMBSTONE_RETENTION - PAUSE);
    assert_eq!(worker(&frontend).work().await.unwrap().compacted, 0);
    assert_eq!(table(&frontend).await, tombstones);
    append(&frontend, &[("c", Some("c4")), ("b", Some("b5"))]).await;
    frontend.metadata.advance(PAUSE);
    compact(&frontend).await;
    let expected = [("b".to_owned(), (5, json!("b5"))), ("c".to_owned(), (4, json!("c4")))];
    assert_eq!(table(&frontend).await, Table::from(expected));
    assert_eq!(read_from(&frontend, 0).await.len(), 2);
    append(&frontend, &[("b", None), ("c", None)]).await;
    for _ in 0..2 {
        frontend.metadata.advance(PAUSE + TOMBSTONE_RETENTION);
        compact(&frontend).await;
    }
    assert_eq!(read_from(&frontend, 0).await, [(7, "c".to_owned(), Value::Null)], "the last record stays");
    // A partition without records is a gap up to its high watermark.
    erase(&frontend, "c").await;
    let nothing = records(&frontend, 0, 10).await;
    assert_eq!((&nothing["records"], &nothing["next_offset"]), (&json!([]), &json!(8)));
    let mut events = Events::open(&frontend, "/v1/topics/t/records?follow&at=earliest", None).await;
    events.position(&format!("{}:8", nothing["topic_id"].as_str().unwrap())).await;
    drop(events);
    frontend.metadata.advance(PAUSE + TOMBSTONE_RETENTION);
    assert_eq!(worker(&frontend).work().await.unwrap().compacted, 0, "nothing is left to compact");
    append(&frontend, &[("a", Some("a8"))]).await;
    assert_eq!(read_from(&frontend, 0).await, [(8, "a".to_owned(), json!("a8"))]);
    frontend.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_tombstone_at_the_end_of_a_partition_stays_until_a_record_follows() {
    for earlier in [&[][..], &[("a", Some("a0")), ("b", None)]] {
        let frontend = start_with_compacted_topic(json!({})).await;
        append(&frontend, earlier).await;
        append(&frontend, &[("a", None)]).await;
        for rounds in [1, 1, 0, 0] {
            assert_eq!(worker(&frontend).work().await.unwrap().compacted, rounds);
            frontend.metadata.advance(PAUSE + TOMBSTONE_RETENTION);
        }
        let last = earlier.len() as u64;
        assert_eq!(read_from(&frontend, 0).await, [(last, "a".to_owned(), Value::Null)]);
        append(&frontend, &[("c", Some("c"))]).await;
        compact(&frontend).await;
        assert_eq!(read_from(&frontend, 0).await, [(last + 1, "c".to_owned(), json!("c"))]);
        frontend.stop().await;
    }
}

#[tokio::test(start_paused = true)]
async fn event_streams_report_their_position_after_a_gap_at_the_end() {
    let frontend = start_with_compacted_topic(json!({})).await;
    let topic_id = frontend.get("/v1/topics/t").await.ok()["topic_id"].as_str().unwrap().to_owned();
    append(&frontend, &[("a", Some("a0")), ("b", None)]).await;
    erase(&frontend, "b").await;
    for (path, prefix) in [
        (format!("{PARTITION}/records?offset=0"), String::new()),
        ("/v1/topics/t/records?follow&at=earliest".to_owned(), format!("{topic_id}:")),
    ] {
        let mut events = Events::open(&frontend, &path, None).await;
        assert_eq!(events.next().await.0, format!("{prefix}1"));
        events.position(&format!("{prefix}2")).await;
    }
    frontend.stop().await;
}

#[tokio::test(start_paused = true)]
async fn recent_records_and_partitions_with_few_new_records_are_not_compacted() {
    let lag = Duration::from_secs(3_600);
    let config = json!({"min.compaction.lag.ms": lag.as_millis().to_string(),
        "message.timestamp.type": "LogAppendTime", "delete.retention.ms": "86400000"});
    let frontend = start_with_compacted_topic(config).await;
    append(&frontend, &CHANGES).await;
    assert_eq!(worker(&frontend).work().await.unwrap().compacted, 0, "all records are recent");
    frontend.metadata.advance(lag);
    append(&frontend, &[("a", Some("a14")), ("a", Some("a15"))]).await;
    let times = records(&frontend, 0, 100).await;
    compact(&frontend).await;
    let seen = records(&frontend, 0, 100).await;
    let offset = |record: &Value| record["offset"].as_u64().unwrap();
    let offsets: Vec<u64> = seen["records"].as_array().unwrap().iter().map(offset).collect();
    assert_eq!(offsets, [4, 7, 9, 12, 13, 14, 15], "recent records do not supersede older ones");
    for record in seen["records"].as_array().unwrap() {
        let index = usize::try_from(offset(record)).unwrap();
        assert_eq!(record, &times["records"][index], "append times are unchanged");
    }
    frontend.metadata.advance(lag);
    let ratio = r#"{"config":{"min.cleanable.dirty.ratio":"0.9"}}"#;
    assert_eq!(frontend.call("PATCH", "/v1/topics/t", &[], ratio).await.status, StatusCode::OK);
    assert_eq!(worker(&frontend).work().await.unwrap().compacted, 0, "the ratio of new records is too small");
    frontend.stop().await;
}

#[tokio::test(start_paused = true)]
async fn records_from_before_a_change_of_the_timestamp_type_are_compacted() {
    // Fewer slices than a merge needs.
    const KEYS: u64 = 15;
    let frontend = start_with_compacted_topic(json!({"min.cleanable.dirty.ratio": "0.1"})).await;
    let keys: Vec<String> = (0..KEYS).map(|key| format!("k{key}")).collect();
    let records: Vec<(&str, Option<&str>)> = keys.iter().map(|key| (key.as_str(), Some("v"))).collect();
    append(&frontend, &records).await;
    compact(&frontend).await;
    let append_time = r#"{"config":{"message.timestamp.type":"LogAppendTime"}}"#;
    assert_eq!(frontend.call("PATCH", "/v1/topics/t", &[], append_time).await.status, StatusCode::OK);
    append(&frontend, &records).await;
    // The first round rewrites the old slices, and the second one compacts them together with the new ones.
    for _ in 0..2 {
        frontend.metadata.advance(PAUSE);
        compact(&frontend).await;
    }
    let offsets: Vec<u64> = read_from(&frontend, 0).await.into_iter().map(|record| record.0).collect();
    assert_eq!(offsets, (KEYS..2 * KEYS).collect::<Vec<_>>());
    frontend.stop().await;
}

#[tokio::test(start_paused = true)]
async fn failed_and_late_compactions_lose_no_record_and_another_worker_completes_them() {
    let frontend = start_with_compacted_topic(json!({})).await;
    append(&frontend, &CHANGES).await;
    let before = table(&frontend).await;
    let first = worker(&frontend);
    for (verb, failure) in [
        (Verb::Get, Failure::Before),
        (Verb::PutIfAbsent, Failure::Before),
        (Verb::PutIfAbsent, Failure::After),
    ] {
        frontend.store.script(verb, [Fault::fail(failure)]);
        assert!(first.work().await.is_err(), "{verb} {failure:?}");
        assert_eq!(read_from(&frontend, 0).await.len(), CHANGES.len());
    }
    // The upload of the first worker is delayed; the second worker completes the compaction first.
    let puts = frontend.store.calls(Verb::PutIfAbsent);
    frontend.store.script(Verb::PutIfAbsent, [Fault::delay(Duration::from_secs(3))]);
    let late = tokio::spawn(async move { first.work().await });
    wait_until("the first worker uploads", async || frontend.store.calls(Verb::PutIfAbsent) > puts).await;
    frontend.metadata.advance(Duration::from_secs(90));
    compact(&frontend).await;
    // The first worker has lost its lease, or finds nothing to do.
    if let Ok(work) = late.await.unwrap() {
        assert_eq!(work.compacted, 0, "{work:?}");
    }
    assert_eq!(table(&frontend).await, before);
    assert_eq!(read_from(&frontend, 0).await.len(), NEWEST.len());
    frontend.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_compacted_topic_rejects_new_records_without_a_key_and_keeps_existing_ones() {
    let frontend = start().await;
    frontend.create_topic("t", 1).await;
    for value in ["v0", "v1"] {
        frontend.append("t", value).await.unwrap();
    }
    append(&frontend, &[("a", Some("a2")), ("a", Some("a3"))]).await;
    let policy = r#"{"config":{"cleanup.policy":"compact"}}"#;
    assert_eq!(frontend.call("PATCH", "/v1/topics/t", &[], policy).await.status, StatusCode::OK);
    let path = format!("{PARTITION}/records");
    // Another frontend, which has not cached the former configuration.
    let other = frontend.start_another().await;
    let rejected = other.append("t", "v").await.unwrap_err();
    assert_eq!(rejected.status, StatusCode::UNPROCESSABLE_ENTITY);
    rejected.problem("invalid_value");
    let headers = [("content-type", "application/vnd.carnax.batches")];
    for compression in [Compression::None, Compression::Zstd] {
        let body: Bytes = batch(&["v"], compression);
        other.call("POST", &path, &headers, body).await.problem("invalid_value");
    }
    compact(&other).await;
    let seen = records(&other, 0, 10).await;
    let values: Vec<_> = seen["records"].as_array().unwrap().iter().map(|record| &record["value"]).collect();
    assert_eq!(values, ["v0", "v1", "a3"]);
    other.stop().await;
    frontend.stop().await;
}

#[tokio::test(start_paused = true)]
async fn short_lived_workers_reach_all_busy_partitions() {
    let frontend = start().await;
    let topic = json!({"partitions": 3, "config": {"cleanup.policy": "compact"}}).to_string();
    assert_eq!(frontend.call("PUT", "/v1/topics/t", &[], topic).await.status, StatusCode::CREATED);
    for turn in 0..3 {
        let updates: Vec<_> =
            (0..6).map(|index| json!({"partition": index % 3, "key": "a", "value": "v"})).collect();
        frontend.post("/v1/topics/t/records", json!({"records": updates})).await.ok();
        frontend.metadata.advance(PAUSE);

        // Like a Lambda invocation that has time for one round.
        let worker = worker(&frontend);
        worker.work_until(&|| worker.compactions() > 0).await.unwrap();
        let page = frontend.get(&format!("/v1/topics/t/partitions/{turn}/records?offset=0")).await.ok();
        assert_eq!(page["records"].as_array().unwrap().len(), 1, "partition {turn}");
    }
    frontend.stop().await;
}

#[tokio::test(start_paused = true)]
async fn compaction_does_not_keep_old_keys_from_their_retention() {
    let retention = (8 * PAUSE).as_millis().to_string();
    let config = json!({"cleanup.policy": "compact,delete", "retention.ms": retention, "min.cleanable.dirty.ratio": "0"});
    let frontend = start_with_compacted_topic(config).await;

    for round in 0..12 {
        let window = format!("window-{round}");
        append(&frontend, &[(&window, Some("1")), (&window, Some("2"))]).await;
        frontend.metadata.advance(PAUSE);
        worker(&frontend).work().await.unwrap();
    }

    assert_eq!(read_from(&frontend, 0).await.len(), 12);

    // The dry run of a shorter retention counts the offsets that have kept their age.
    let shorter = json!({"config": {"retention.ms": (PAUSE * 9 / 2).as_millis().to_string()}});
    let plan = frontend.call("PATCH", "/v1/topics/t?dry_run=true", &[], shorter.to_string()).await.json();
    assert!(plan["removes"]["records"].as_u64() >= Some(14), "{plan}");
}
