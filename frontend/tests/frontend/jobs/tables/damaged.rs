//! Goal: a damaged or missing batch stops only the export of its partition, and one request gets past it.

use carnax_object_store::{GetRange, ObjectStore, Payload};
use serde_json::{Value, json};

use super::reader::{LOAD, append, describe, load, numbers, put, start_with_table, trim};
use crate::frontend::jobs::maintenance::keys;
use crate::frontend::support::Frontend;

/// Partition 0 has the numbers 0 to 5, of which 1 and 4 are damaged and 2 is missing. Partition 1 has the number 9.
pub async fn start_with_damage(policy: &str) -> Frontend {
    let frontend = start_with_table(json!({"cleanup.policy": policy})).await;
    for n in 0..6 {
        let before = keys(&frontend.store).await;
        put(&frontend, &format!("key{n}"), Some(n)).await;
        let key = keys(&frontend.store).await.into_iter().find(|key| !before.contains(key)).unwrap();
        let mut object = frontend.store.get(&key, GetRange::WholeUpTo(1 << 20)).await.unwrap().0.to_vec();
        if matches!(n, 1 | 2 | 4) {
            frontend.store.delete_many(std::slice::from_ref(&key)).await.remove(0).unwrap();
        }
        if matches!(n, 1 | 4) {
            let position = object.windows(3).position(|bytes| bytes == b"key").unwrap();
            object[position] ^= 1;
            frontend.store.put_if_absent(&key, Payload::new(vec![object.into()])).await.unwrap();
        }
    }
    append(&frontend, json!([{"partition": 1, "key": "other", "value": r#"{"n":9}"#}])).await;
    frontend
}

/// The state and the kinds of its causes. The list of tables, which comes from the metadata nodes, has the same state.
async fn condition(frontend: &Frontend) -> Value {
    let condition = describe(frontend).await["condition"].take();
    assert_eq!(frontend.get("/v1/tables").await.ok()["tables"][0]["state"], condition["state"]);
    let kinds: Vec<_> = condition["causes"].as_array().unwrap().iter().map(|cause| &cause["kind"]).collect();
    json!([condition["state"], kinds])
}

#[tokio::test(start_paused = true)]
async fn a_stop_without_progress_is_stored_once_and_ends_when_the_object_returns() {
    let writer = start_with_table(json!({})).await;
    put(&writer, "a", Some(1)).await;
    load(&writer).await;
    let before = keys(&writer.store).await;
    put(&writer, "b", Some(2)).await;
    let key = keys(&writer.store).await.into_iter().find(|key| !before.contains(key)).unwrap();
    let object = writer.store.get(&key, GetRange::WholeUpTo(1 << 20)).await.unwrap().0;
    writer.store.delete_many(std::slice::from_ref(&key)).await.remove(0).unwrap();
    let frontend = writer.start_another().await;
    assert_eq!(condition(&frontend).await, json!(["complete", []]));
    for _ in 0..2 {
        frontend.get(LOAD).await;
        assert_eq!(condition(&frontend).await, json!(["stopped", ["damaged_record"]]));
        assert_eq!(describe(&frontend).await["version"], 2);
    }
    writer.store.put_if_absent(&key, Payload::new(vec![object])).await.unwrap();
    let frontend = writer.start_another().await;
    assert_eq!(numbers(&frontend).await, [1, 2]);
    assert_eq!(condition(&frontend).await, json!(["complete", []]));
}

#[tokio::test(start_paused = true)]
async fn the_error_of_a_query_names_the_command_that_skips_all_damage() {
    for policy in ["delete", "compact"] {
        let writer = start_with_damage(policy).await;
        let frontend = writer.start_another().await;
        for _ in 0..2 {
            let error = frontend.get(LOAD).await.json();
            assert_eq!(error["error"]["code"], 409);
            let error = error.to_string();
            assert!(error.contains("t/0") && error.contains("carnax table skip-damaged t"), "{error}");
            let table = describe(&frontend).await;
            assert_eq!([&table["rows"], &table["backlog"], &table["version"]], [2, 5, 1]);
            assert_eq!(condition(&frontend).await, json!(["stopped", ["damaged_record"]]));
        }
        let table = frontend.call("POST", "/v1/tables/t/skip-damaged", &[], "").await.ok();
        assert_eq!([&table["gap"], &table["backlog"]], [3, 0]);
        assert_eq!(condition(&frontend).await, json!(["uncertain", ["missing_records"]]));
        put(&frontend, "later", Some(6)).await;
        assert_eq!(numbers(&frontend).await, [0, 3, 5, 6, 9]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_trim_skips_only_the_damage_that_it_deletes() {
    let writer = start_with_damage("delete").await;
    let frontend = writer.start_another().await;
    for (before, gap) in [(1, 0), (2, 1), (5, 3)] {
        trim(&frontend, before).await;
        assert_eq!(describe(&frontend).await["gap"], gap);
    }
    assert_eq!(numbers(&frontend).await, [0, 3, 5, 9]);
}

#[tokio::test(start_paused = true)]
async fn a_lost_data_file_fails_the_export_until_a_rebuild() {
    let frontend = start_with_table(json!({"cleanup.policy": "compact"})).await;
    put(&frontend, "a", Some(1)).await;
    let lost: Vec<_> = load(&frontend).await.into_iter().filter(|key| key.ends_with(".parquet")).collect();
    frontend.store.delete_many(&lost).await;
    put(&frontend, "b", Some(2)).await;
    let problem = frontend.call("POST", "/v1/tables/t/skip-damaged", &[], "").await.problem("damaged_batch");
    assert!(problem["detail"].as_str().unwrap().contains(&lost[0]), "{problem}");
    frontend.call("POST", "/v1/tables/t/rebuild", &[], "").await.ok();
    assert_eq!(numbers(&frontend).await, [1, 2]);
}

#[tokio::test(start_paused = true)]
async fn a_query_that_a_missing_table_file_fails_counts_for_the_status() {
    let writer = start_with_table(json!({})).await;
    put(&writer, "a", Some(1)).await;
    load(&writer).await;
    let mut files = Vec::from_iter(keys(&writer.store).await);
    files.retain(|key| key.ends_with(".metadata.json"));
    writer.store.delete_many(&files).await.remove(0).unwrap();

    let frontend = writer.start_another().await;
    frontend.metadata.take_outcomes();
    put(&frontend, "b", Some(2)).await;
    assert_eq!(frontend.get(LOAD).await.json()["error"]["code"], 409);
    assert_eq!(frontend.reported().await["tables"].failed, 1);
}
