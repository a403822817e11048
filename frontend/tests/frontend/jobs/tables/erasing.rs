//! Goal: an erasure finds each form of a key and no other key, and never hides what it has skipped.
//! `testing/faults/erasure.py` searches the bucket of real servers.

use std::sync::Arc;
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine};
use carnax_object_store::Verb;
use http::StatusCode;
use serde_json::{Value, json};

use super::damaged::start_with_damage;
use super::reader::{
    append, column, configure, get, load, numbers, put, rows, start_with_table, stored_files, stored_numbers,
    sweep, trim, work_after,
};
use super::rewriting::schema;
use crate::frontend::bootstrapped_store::BootstrappedStore;
use crate::frontend::jobs::maintenance::{worker, worker_on};
use crate::frontend::support::Frontend;

const ERASURES: &str = "/v1/topics/t/erasures";

/// Returns the path of the erasure.
pub(super) async fn start(frontend: &Frontend, request: Value) -> String {
    let response = frontend.post(ERASURES, request).await;
    assert_eq!(response.status, StatusCode::ACCEPTED, "{response:?}");
    format!("{ERASURES}/{}", response.json()["id"])
}

/// Returns the state and the numbers of records and rows.
pub(super) async fn finish(frontend: &Frontend, path: &str) -> Value {
    work_after(frontend, Duration::from_secs(1)).await;
    let erasure = frontend.get(path).await.ok();
    json!([erasure["state"], erasure["records"], erasure["rows"]])
}

#[tokio::test(start_paused = true)]
async fn rows_without_records_are_erased_too_and_later_records_stay() {
    for mode in ["columns", "off"] {
        let frontend = start_with_table(json!({})).await;
        for (n, key) in (0..).zip(["a", "b", "a", "ab"]) {
            put(&frontend, key, Some(n)).await;
        }
        load(&frontend).await;
        trim(&frontend, 2).await;
        configure(&frontend, "table.mode", mode).await;
        let dry_run = start(&frontend, json!({"keys": ["a"], "dry_run": true})).await;
        assert_eq!(finish(&frontend, &dry_run).await, json!(["done", 1, 2]));
        let erasure = start(&frontend, json!({"keys": ["a"]})).await;
        put(&frontend, "a", Some(4)).await;
        load(&frontend).await;
        assert_eq!(finish(&frontend, &erasure).await, json!(["copies", 1, 2]));
        configure(&frontend, "table.mode", "columns").await;
        assert_eq!(numbers(&frontend).await, [1, 3, 4]);
        sweep(&frontend).await;
        assert_eq!(stored_numbers(&frontend).await, json!([1, 3, 4]));
    }
}

#[tokio::test(start_paused = true)]
async fn the_name_of_a_column_that_a_rewrite_has_dropped_is_erased_too() {
    const NAME: &str = "ada@example.com";
    let frontend = start_with_table(json!({"cleanup.policy": "compact"})).await;
    put(&frontend, "a", Some(1)).await;
    for value in [Some(json!({NAME: 1}).to_string()), None] {
        append(&frontend, json!([{"partition": 0, "key": NAME, "value": value}])).await;
        load(&frontend).await;
    }
    frontend.call("POST", "/v1/tables/t/rewrite", &[], "").await.ok();

    let erasure = start(&frontend, json!({"keys": [NAME]})).await;
    assert_eq!(finish(&frontend, &erasure).await[0], "copies");
    sweep(&frontend).await;
    for key in stored_files(&frontend).await {
        assert!(!String::from_utf8_lossy(&get(&frontend, &key).await).contains(NAME), "{key}");
    }
    assert_eq!(numbers(&frontend).await, [1]);
}

/// The last columns of a wide table have no statistics, so the worker reads each new file.
#[tokio::test(start_paused = true)]
async fn each_attempt_to_drop_a_column_reads_only_the_new_data_files() {
    const LOST_ATTEMPTS: usize = 15;
    let frontend = start_with_table(json!({})).await;
    let wide: Value = (0..120).map(|index| (format!("c{index}"), index)).collect();
    let export = async |key: &str, value: &Value| {
        append(&frontend, json!([{"partition": 0, "key": key, "value": value.to_string()}])).await;
        load(&frontend).await;
    };
    export("a", &wide).await;
    export("ada", &json!({"secret": 1, "reused": 1})).await;
    let erasure = start(&frontend, json!({"keys": ["ada"]})).await;

    let (store, mut calls) = BootstrappedStore::holding_calls(Arc::clone(&frontend.store));
    let worker = worker_on(&frontend, store, |_| {});
    let (mut reads, mut count) = (Vec::new(), 0);
    let compete = async {
        while let Some((verb, key, _hold)) = calls.recv().await {
            if verb == Verb::Get {
                count += u32::from(key.ends_with(".parquet"));
            } else if reads.len() < LOST_ATTEMPTS
                && key.ends_with(".metadata.json")
                && !String::from_utf8_lossy(&get(&frontend, &key).await).contains("secret")
            {
                reads.push(std::mem::take(&mut count));
                export("b", &json!({"reused": (reads.len() == 1).then_some(2)})).await;
            }
        }
    };
    frontend.metadata.advance(Duration::from_secs(1));
    tokio::select! {
        result = worker.work() => assert!(result.is_ok(), "{result:?}"),
        () = compete => unreachable!("the worker keeps its store"),
    }
    assert_eq!(reads[1..], [1; LOST_ATTEMPTS - 1]);
    assert_eq!(finish(&frontend, &erasure).await[0], "copies");
    assert_eq!(schema(&frontend).await["secret"], Value::Null);
    assert_eq!(rows(&frontend).await[1]["reused"], 2);
}

#[tokio::test(start_paused = true)]
async fn json_names_a_key_in_every_version_of_its_schema() {
    let frontend = start_with_table(json!({})).await;
    for (id, kind) in [(1, "int"), (2, "long")] {
        let schema = json!({"type": "record", "name": "Key", "fields": [{"name": "id", "type": kind}]});
        assert_eq!(frontend.register("t-key", &json!({"schema": schema.to_string()})).await, Ok(id));
    }
    // In Avro, 24 is the byte of the character 0. The last four are other keys.
    let keys: [&[u8]; 9] = [
        b"0",
        b"\0\0\0\0\x010",
        b"\0\0\0\0\x020",
        b"\0\0\0\0\x07{ \"id\": 24 }",
        br#"{"schema":{},"payload":{"id":24}}"#,
        b"0",
        b"\0\0\0\0\x012",
        b"\0\0\0\0\x090",
        br#"{"schema":{},"payload":{"id":"24"}}"#,
    ];
    let mut records =
        keys.map(|key| json!({"partition": 0, "key": BASE64_STANDARD.encode(key), "value": "e30="}));
    records[0]["headers"] = json!([["__key_schema_id", "AAAAAAE="]]);
    frontend.post("/v1/topics/t/records?encoding=base64", json!({"records": records})).await.ok();
    load(&frontend).await;
    for request in [
        json!({}),
        json!({"keys": ["24"]}),
        json!({"keys": [r#"{"id":24,"other":1}"#]}),
        json!({"keys_base64": ["?"]}),
        json!({"keys_base64": vec!["AA=="; 1_001]}),
    ] {
        frontend.post(ERASURES, request).await.problem("invalid_value");
    }
    let erasure = start(&frontend, json!({"keys": [r#"{"id":24}"#]})).await;
    assert_eq!(finish(&frontend, &erasure).await, json!(["copies", 5, 5]));
    assert_eq!(column(&rows(&frontend).await, "_offset"), json!([5, 6, 7, 8]));
}

#[tokio::test(start_paused = true)]
async fn a_key_with_a_field_outside_its_schema_is_not_taken_for_the_key_without_it() {
    let frontend = start_with_table(json!({})).await;
    let schema =
        json!({"schemaType": "PROTOBUF", "schema": "syntax = \"proto3\"; message Key { int32 id = 1; }"});
    assert_eq!(frontend.register("t-key", &schema).await, Ok(1));
    let keys: [&[u8]; 3] =
        [b"\0\0\0\0\x01\0\x08\x18", b"\0\0\0\0\x01\0\x08\x18\x10\x01", b"\0\0\0\0\x01\0\x08\x18\x10\x02"];
    let keys = keys.map(|key| BASE64_STANDARD.encode(key));
    let records = keys.each_ref().map(|key| json!({"partition": 0, "key": key, "value": "e30="}));
    frontend.post("/v1/topics/t/records?encoding=base64", json!({"records": records})).await.ok();
    load(&frontend).await;

    for (request, kept) in
        [(json!({"keys": [r#"{"id":24}"#]}), json!([1, 2])), (json!({"keys_base64": [keys[1]]}), json!([2]))]
    {
        let erasure = start(&frontend, request).await;
        assert_eq!(finish(&frontend, &erasure).await, json!(["copies", 1, 1]));
        assert_eq!(column(&rows(&frontend).await, "_offset"), kept);
    }
    assert!(frontend.get(ERASURES).await.ok()["erasures"][0]["undecodable"].as_u64() > Some(0));
}

#[tokio::test(start_paused = true)]
async fn damaged_slices_are_counted_and_the_others_erased() {
    let writer = start_with_damage("delete").await;
    let frontend = writer.start_another().await;
    configure(&frontend, "table.mode", "off").await;
    for (dry_run, state, records) in [(false, "copies", 2), (true, "incomplete", 0)] {
        let path = start(&frontend, json!({"keys": ["key1", "key3", "other"], "dry_run": dry_run})).await;
        worker(&frontend).work().await.unwrap();
        assert_eq!(finish(&frontend, &path).await, json!([state, records, 0]));
        assert_eq!(frontend.get(&path).await.ok()["skipped_offsets"], 3);
    }
}
