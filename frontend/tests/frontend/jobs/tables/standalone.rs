//! Goal: the stored metadata file is right for an engine that never asks the catalog, also in an idle table.

use std::time::Duration;

use carnax_object_store::{Failure, Fault, Verb};
use serde_json::{Value, json};

use super::reader::{
    GRACE, append, append_numbers, describe, get, load, start_with_table, stored_files, sweep, trim,
    work_after,
};
use crate::frontend::jobs::maintenance::worker;
use crate::frontend::support::Frontend;

const MINUTE: Duration = Duration::from_secs(60);

fn key(url: &Value) -> &str {
    url.as_str().unwrap().strip_prefix("memory://test/").unwrap()
}

/// The name and the content of the current metadata file. This causes no export.
pub(super) async fn stored(frontend: &Frontend) -> (String, Value) {
    let table = describe(frontend).await;
    let key = key(&table["metadata_location"]);
    (key.rsplit_once('/').unwrap().1.to_owned(), serde_json::from_slice(&get(frontend, key).await).unwrap())
}

/// The number of rows that time travel finds.
pub(super) fn rows_at(metadata: &Value, time_ms: i64) -> &Value {
    let snapshots = metadata["snapshots"].as_array().unwrap().iter();
    let mut earlier = snapshots.filter(|snapshot| snapshot["timestamp-ms"].as_i64().unwrap() <= time_ms);
    earlier.next_back().map_or(&Value::Null, |snapshot| &snapshot["summary"]["total-records"])
}

/// Exports one record in each of three minutes.
async fn export_three(frontend: &Frontend) {
    for n in 0..3 {
        frontend.metadata.advance(MINUTE);
        append_numbers(frontend, [n]).await;
        load(frontend).await;
    }
}

#[tokio::test(start_paused = true)]
async fn the_file_of_an_idle_table_never_lists_a_swept_snapshot() {
    let frontend = start_with_table(json!({})).await;
    export_three(&frontend).await;
    let mut names = Vec::new();
    for _ in 0..24 {
        work_after(&frontend, GRACE / 4).await;
        let ((name, file), files) = (stored(&frontend).await, stored_files(&frontend).await);
        let snapshots = file["snapshots"].as_array().unwrap();
        assert!(snapshots.iter().all(|snapshot| files.contains(key(&snapshot["manifest-list"]))), "{name}");
        names.push(name);
    }
    names.dedup();
    assert_eq!(names.len(), 2, "one further version");
    assert_eq!(stored_files(&frontend).await, load(&frontend).await);
}

#[tokio::test(start_paused = true)]
async fn a_sweep_that_cannot_commit_still_deletes_and_is_repeated() {
    let frontend = start_with_table(json!({})).await;
    export_three(&frontend).await;
    work_after(&frontend, GRACE).await;
    let before = stored_files(&frontend).await;
    frontend.metadata.advance(GRACE);
    frontend.store.script(Verb::PutIfAbsent, [Fault::fail(Failure::Before)]);
    worker(&frontend).work().await.unwrap_err();
    assert!(stored_files(&frontend).await.len() < before.len());
    work_after(&frontend, MINUTE).await;
    assert_eq!(stored(&frontend).await.1["snapshots"].as_array().unwrap().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn the_name_of_a_deleted_field_leaves_the_bucket_after_a_rebuild() {
    let frontend = start_with_table(json!({})).await;
    for value in [r#"{"ada@example":1}"#, r#"{"n":1}"#] {
        append(&frontend, json!([{"partition": 0, "value": value}])).await;
        load(&frontend).await;
    }
    trim(&frontend, 1).await;
    let rebuilt = frontend.call("POST", "/v1/tables/t/rebuild", &[], "").await.ok();
    assert_eq!(rebuilt["columns"].as_array().unwrap()[7..], [json!({"name": "n", "type": "long"})]);
    sweep(&frontend).await;
    for key in stored_files(&frontend).await {
        assert!(!String::from_utf8_lossy(&get(&frontend, &key).await).contains("ada@"), "{key}");
    }
}

#[tokio::test(start_paused = true)]
async fn time_travel_does_not_reach_past_a_rebuild() {
    let frontend = start_with_table(json!({})).await;
    export_three(&frontend).await;
    let before = frontend.get("/v1/cluster").await.ok()["metadata"]["log_time"].as_i64().unwrap() + 30_000;
    frontend.metadata.advance(MINUTE);
    assert_eq!(rows_at(&stored(&frontend).await.1, before), "3");

    trim(&frontend, 2).await;
    frontend.call("POST", "/v1/tables/t/rebuild", &[], "").await.ok();
    let (_, file) = stored(&frontend).await;
    assert_eq!(json!([rows_at(&file, before), rows_at(&file, i64::MAX)]), json!([null, "1"]));
}

#[tokio::test(start_paused = true)]
async fn the_age_of_the_last_event_shows_that_a_complete_table_gets_no_records() {
    let frontend = start_with_table(json!({})).await;
    assert_eq!(describe(&frontend).await.get("last_event_age_ms"), None);
    export_three(&frontend).await;
    work_after(&frontend, GRACE * 2).await;
    let listed = frontend.get("/v1/tables").await.ok()["tables"][0].take();
    for table in [&listed, &describe(&frontend).await] {
        assert_eq!(
            table["last_event_age_ms"].as_u64().map(|age| (age + 1_000) / 60_000),
            Some(120),
            "{table}"
        );
    }
    assert_eq!((&listed["state"], &listed["needs_repair"]), (&json!("complete"), &json!(false)));
}
