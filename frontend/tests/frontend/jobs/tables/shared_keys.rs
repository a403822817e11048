//! Goal: if a key is in several partitions, reads by key and its table are right or refuse, also after key
//! compaction and trims. Each refusal has a way out, and keys that stay in one partition lose their tombstones.
//! Method: appends to chosen partitions of a compacted topic with a table, added partitions, and workers.

use std::time::Duration;

use carnax_core::partitioner::partition_of;
use carnax_object_store::{Fault, Verb};
use serde_json::{Value, json};

use super::reader::{LOAD, append, configure, create, describe, load, numbers, start_with_table, work_after};
use crate::frontend::support::{self, Frontend};

const HOUR: Duration = Duration::from_secs(60 * 60);
const LONG_KEY_BYTES: usize = 500_001;
const BACKLOG_RECORDS: usize = 80;

async fn start() -> Frontend {
    let config = json!({"cleanup.policy": "compact,delete", "retention.ms": "-1", "delete.retention.ms": "1000", "min.cleanable.dirty.ratio": "0"});
    start_with_table(config).await
}

/// Keys that belong into a partition of a topic with so many.
fn keys_in(partition: u32, count: u32) -> impl Iterator<Item = String> {
    let keys = (0..).map(|number| format!("k{number}"));
    keys.filter(move |key| partition_of(key.as_bytes(), count).0 == partition)
}

async fn put(frontend: &Frontend, partition: u32, key: &str, n: Option<i64>) {
    let value = n.map(|n| json!({"n": n}).to_string());
    append(frontend, json!([{"partition": partition, "key": key, "value": value}])).await;
    frontend.metadata.advance(Duration::from_secs(1));
}

/// Lets all tombstones expire. The last record of a partition always stays, so each one gets a further record.
async fn compact(frontend: &Frontend) {
    for _ in 0..3 {
        for partition in 0..2 {
            put(frontend, partition, &format!("last-{partition}"), Some(0)).await;
        }
        frontend.get(LOAD).await;
        work_after(frontend, HOUR).await;
    }
}

async fn tombstones(frontend: &Frontend, partition: u32) -> Vec<Value> {
    let page = frontend.get(&format!("/v1/topics/t/partitions/{partition}/records?offset=0")).await.ok();
    let deleted = page["records"].as_array().unwrap().iter().filter(|record| record["value"].is_null());
    deleted.map(|record| record["key"].clone()).collect()
}

/// The state of the table after an export, and its first cause. Only a complete table is served.
async fn condition(frontend: &Frontend) -> Value {
    let loaded = frontend.get(LOAD).await;
    let condition = describe(frontend).await["condition"].take();
    if condition["state"] == "complete" {
        loaded.ok();
    } else {
        let error = loaded.json()["error"].take();
        assert!(error["code"] == 409 && error["message"].to_string().contains("--accept"), "{error}");
        frontend.get("/v1/tables/t/rows").await.problem("conflict");
    }
    json!([condition["state"], condition["causes"][0]["kind"]])
}

async fn rebuild(frontend: &Frontend) {
    assert!(frontend.call("POST", "/v1/tables/t/rebuild", &[], "").await.status.is_success());
}

fn path(key: &str) -> String {
    format!("/v1/topics/t/key?key={key}")
}

#[tokio::test(start_paused = true)]
async fn a_tombstone_stays_until_no_other_partition_has_a_value_of_its_key() {
    for (with_value, with_tombstone) in [(0, 1), (1, 0)] {
        let frontend = start().await;
        let key = keys_in(0, 2).next().unwrap();
        put(&frontend, with_value, &key, Some(1)).await;
        put(&frontend, with_tombstone, &key, None).await;
        compact(&frontend).await;

        assert_eq!(tombstones(&frontend, with_tombstone).await, [json!(key)]);
        assert_eq!(frontend.get(&path(&key)).await.problem("conflict")["reason"], "key_elsewhere");
        assert_eq!(condition(&frontend).await, json!(["uncertain", "shared_keys"]));
        rebuild(&frontend).await;
        assert_eq!(condition(&frontend).await, json!(["uncertain", "shared_keys"]));

        put(&frontend, with_value, &key, None).await;
        compact(&frontend).await;
        for partition in 0..2 {
            assert!(tombstones(&frontend, partition).await.is_empty());
        }
        assert_eq!(frontend.get(&path(&key)).await.ok()["records"], json!([]));
        rebuild(&frontend).await;
        assert_eq!(condition(&frontend).await, json!(["complete", null]));
        assert_eq!(numbers(&frontend).await, [0, 0]);
    }
}

#[tokio::test(start_paused = true)]
async fn keys_that_stay_in_a_partition_of_their_producers_choice_are_ordinary() {
    let frontend = start().await;
    let keys = Vec::from_iter(keys_in(0, 2).take(4));
    for (partition, key) in [0, 1, 0, 1].into_iter().zip(&keys) {
        put(&frontend, partition, key, Some(1)).await;
    }
    load(&frontend).await;
    for (partition, key) in (0..2).zip(&keys) {
        put(&frontend, partition, key, None).await;
    }
    compact(&frontend).await;

    for partition in 0..2 {
        assert!(tombstones(&frontend, partition).await.is_empty());
    }
    assert_eq!(condition(&frontend).await, json!(["complete", null]));
    assert_eq!(numbers(&frontend).await, [0, 0, 1, 1]);
}

#[tokio::test(start_paused = true)]
async fn tombstones_go_however_long_their_round_takes() {
    let frontend = support::start().await;
    create(&frontend, "t", json!({"cleanup.policy": "compact", "delete.retention.ms": "1000"})).await;
    put(&frontend, 1, &keys_in(0, 2).next().unwrap(), None).await;
    put(&frontend, 1, "last", Some(0)).await;
    work_after(&frontend, HOUR).await;
    assert_eq!(tombstones(&frontend, 1).await.len(), 1);

    frontend.store.script(Verb::Get, [Fault::delay(HOUR / 10)]);
    let pass_time = async {
        loop {
            frontend.metadata.advance(Duration::from_secs(1));
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
    };
    tokio::select! {
        () = work_after(&frontend, HOUR) => {}
        () = pass_time => {}
    }
    assert!(tombstones(&frontend, 1).await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_key_that_added_partitions_have_moved_makes_the_table_uncertain_until_its_repair() {
    for accepts in [false, true] {
        let frontend = start().await;
        let key = keys_in(2, 4).next().unwrap();
        put(&frontend, 0, &key, Some(1)).await;
        load(&frontend).await;
        frontend.call("PATCH", "/v1/topics/t", &[], json!({"partitions": 4}).to_string()).await.ok();
        assert_eq!(condition(&frontend).await, json!(["complete", null]));
        put(&frontend, 2, &key, Some(2)).await;
        assert_eq!(condition(&frontend).await, json!(["uncertain", "shared_keys"]));

        if accepts {
            for _attempt in 0..2 {
                frontend.post("/v1/tables/t/repair", json!({"step": "accept"})).await.ok();
            }
            put(&frontend, 2, &key, Some(3)).await;
            assert_eq!(numbers(&frontend).await, [1, 3]);
        } else {
            let headers = json!([["carnax-moved-to", "2:0"]]);
            append(&frontend, json!([{"partition": 0, "key": key, "value": null, "headers": headers}])).await;
            rebuild(&frontend).await;
            assert_eq!(numbers(&frontend).await, [2]);
            compact(&frontend).await;
            assert!(tombstones(&frontend, 0).await.is_empty(), "the value is known to be newer");
        }
        assert_eq!(condition(&frontend).await, json!(["complete", null]));
    }
}

#[tokio::test(start_paused = true)]
async fn a_value_is_refused_until_it_is_appended_again_if_a_newer_record_may_have_been_trimmed() {
    let frontend = start().await;
    let keys = Vec::from_iter(keys_in(0, 2).take(3));
    put(&frontend, 0, &keys[0], Some(1)).await;
    put(&frontend, 1, &keys[0], None).await;
    put(&frontend, 0, &keys[1], Some(2)).await;
    assert_eq!(condition(&frontend).await, json!(["uncertain", "shared_keys"]));
    frontend.call("DELETE", "/v1/topics/t/partitions/1/records?before=1", &[], "").await.ok();

    for start in ["", "&at=latest"] {
        let problem = frontend.get(&format!("{}{start}", path(&keys[0]))).await.problem("conflict");
        assert_eq!(json!([problem["reason"], problem["partition"]]), json!(["key_may_be_elsewhere", 1]));
    }
    assert_eq!(frontend.get(&path(&keys[1])).await.ok()["records"][0]["offset"], 1);
    assert_eq!(frontend.get(&path(&keys[2])).await.ok()["records"], json!([]));

    put(&frontend, 0, &keys[0], Some(3)).await;
    assert_eq!(frontend.get(&path(&keys[0])).await.ok()["records"][1]["offset"], 2);
}

#[tokio::test(start_paused = true)]
async fn a_row_that_has_outlived_its_record_is_found_after_added_partitions() {
    let frontend = start().await;
    let key = keys_in(2, 4).next().unwrap();
    put(&frontend, 0, &key, Some(1)).await;
    load(&frontend).await;
    frontend.call("DELETE", "/v1/topics/t/partitions/0/records?before=1", &[], "").await.ok();

    frontend.call("PATCH", "/v1/topics/t", &[], json!({"partitions": 4}).to_string()).await.ok();
    put(&frontend, 2, &key, None).await;
    assert_eq!(condition(&frontend).await, json!(["uncertain", "shared_keys"]));
}

/// Long keys make the backlog so heavy that it needs several exports. The tombstone is in the partition that is read first, and
/// has the earlier timestamp.
#[tokio::test(start_paused = true)]
async fn a_large_backlog_with_a_tombstone_is_in_doubt_only_if_another_partition_has_its_key() {
    let complete = json!(["complete", null]);
    for (key, expected) in
        [("alive", &complete), ("other", &complete), ("d", &json!(["uncertain", "shared_keys"]))]
    {
        let frontend = start().await;
        append(&frontend, json!([{"partition": 1, "key": key, "value": r#"{"n":1}"#}])).await;
        append(&frontend, json!([{"partition": 0, "key": "d", "value": null, "timestamp": 1}])).await;
        for _ in 0..BACKLOG_RECORDS {
            put(&frontend, 0, &"k".repeat(LONG_KEY_BYTES), Some(2)).await;
        }

        assert_eq!(&condition(&frontend).await, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_table_that_may_have_missed_a_trimmed_tombstone_is_in_doubt_until_it_is_accepted() {
    let frontend = start().await;
    let key = keys_in(0, 2).next().unwrap();
    put(&frontend, 1, &key, Some(1)).await;
    put(&frontend, 0, &key, None).await;
    frontend.get(LOAD).await;
    frontend.call("DELETE", "/v1/topics/t/partitions/0/records?before=1", &[], "").await.ok();

    rebuild(&frontend).await;
    assert_eq!(condition(&frontend).await, json!(["uncertain", "shared_keys"]));

    frontend.post("/v1/tables/t/repair", json!({"step": "accept"})).await.ok();
    assert_eq!(numbers(&frontend).await, [1]);

    put(&frontend, 0, &key, Some(2)).await;
    assert_eq!(condition(&frontend).await, json!(["uncertain", "shared_keys"]), "new records are checked");
    let message = describe(&frontend).await["condition"]["causes"][0].to_string();
    assert!(message.contains("offset 1 of partition 0 is also in partition 1"), "{message}");
}

#[tokio::test(start_paused = true)]
async fn added_partitions_end_the_acceptance_of_shared_keys() {
    let frontend = start().await;
    let key = keys_in(2, 4).next().unwrap();
    for partition in 0..2 {
        put(&frontend, partition, &key, Some(1)).await;
    }
    frontend.get(LOAD).await;
    frontend.post("/v1/tables/t/repair", json!({"step": "accept"})).await.ok();
    put(&frontend, 0, &key, Some(2)).await;
    assert_eq!(condition(&frontend).await, json!(["complete", null]));

    frontend.call("PATCH", "/v1/topics/t", &[], json!({"partitions": 4}).to_string()).await.ok();
    put(&frontend, 2, &key, None).await;
    assert_eq!(condition(&frontend).await, json!(["uncertain", "shared_keys"]));
}

#[tokio::test(start_paused = true)]
async fn a_paused_table_notices_a_tombstone_for_a_row_of_another_partition() {
    let frontend = start().await;
    let key = keys_in(0, 2).next().unwrap();
    put(&frontend, 0, &key, Some(1)).await;
    load(&frontend).await;
    frontend.call("DELETE", "/v1/topics/t/partitions/0/records?before=1", &[], "").await.ok();

    configure(&frontend, "table.mode", "off").await;
    put(&frontend, 1, &key, None).await;
    for _ in 0..2 {
        compact(&frontend).await;
    }
    assert!(tombstones(&frontend, 1).await.is_empty());

    configure(&frontend, "table.mode", "columns").await;
    assert_eq!(condition(&frontend).await, json!(["uncertain", "shared_keys"]));
}

#[tokio::test(start_paused = true)]
async fn only_a_valid_header_makes_a_tombstone_a_move() {
    for (header, state) in [("0:0", "complete"), ("banana", "uncertain"), ("1:0", "uncertain")] {
        let frontend = start().await;
        let key = keys_in(0, 2).next().unwrap();
        put(&frontend, 0, &key, Some(1)).await;
        let headers = json!([["carnax-moved-to", header]]);
        append(&frontend, json!([{"partition": 1, "key": key, "value": null, "headers": headers}])).await;

        assert_eq!(condition(&frontend).await[0], state, "{header}");
    }
}
