//! Goal: the row of a key stays until a record replaces it or it expires, whatever the log still has. Erased values leave
//! the table in time, also without an export.

use std::time::Duration;

use carnax_object_store::{Fault, ObjectStore, Verb};
use serde_json::json;

use super::reader::{
    append, column, configure, describe, exported_numbers, get, load, numbers, put, rows, start_with_table,
    stored_numbers, sweep, trim, work_after,
};
use crate::frontend::jobs::maintenance::worker;
use crate::frontend::support::{Frontend, wait_until};

const MINUTE: Duration = Duration::from_secs(60);

/// Starts with the rows `a=1`, `b=2` and `c=3`.
async fn start_with_rows(config: &[(&str, &str)]) -> Frontend {
    let frontend =
        start_with_table(json!({"cleanup.policy": "compact", "message.timestamp.type": "LogAppendTime"}))
            .await;
    for (n, key) in (1..).zip(["a", "b", "c"]) {
        put(&frontend, key, Some(n)).await;
    }
    load(&frontend).await;
    for (name, value) in config {
        configure(&frontend, name, value).await;
    }
    frontend
}

async fn delete_a_and_replace_b(frontend: &Frontend) {
    put(frontend, "a", None).await;
    put(frontend, "b", Some(4)).await;
}

async fn first_offset(frontend: &Frontend) -> u64 {
    frontend.get("/v1/topics/t/partitions/0/records?offset=0").await.ok()["records"][0]["offset"]
        .as_u64()
        .unwrap()
}

#[tokio::test(start_paused = true)]
async fn rows_outlive_their_records_and_are_still_replaced_and_deleted() {
    let frontend = start_with_rows(&[("cleanup.policy", "compact,delete")]).await;
    trim(&frontend, 3).await;
    put(&frontend, "d", Some(5)).await;
    assert_eq!(numbers(&frontend).await, [1, 2, 3, 5]);
    delete_a_and_replace_b(&frontend).await;
    assert_eq!(numbers(&frontend).await, [3, 4, 5]);

    configure(&frontend, "table.mode", "off").await;
    put(&frontend, "e", Some(6)).await;
    trim(&frontend, 7).await;
    configure(&frontend, "table.mode", "raw").await;
    put(&frontend, "f", Some(7)).await;
    assert_eq!(column(&rows(&frontend).await, "n"), json!([3, 5, 4, null]));
    let table = describe(&frontend).await;
    assert_eq!([&table["gap"], &table["rows"]], [1, 4]);
}

#[tokio::test(start_paused = true)]
async fn expired_rows_neither_return_nor_stay_beside_newer_ones() {
    let frontend = start_with_rows(&[("table.retention.ms", "90000")]).await;
    work_after(&frontend, MINUTE).await;
    for (n, expected) in [(4, &[4_i64][..]), (5, &[4, 5]), (6, &[5, 6])] {
        work_after(&frontend, MINUTE).await;
        put(&frontend, &n.to_string(), Some(n)).await;
        assert_eq!(numbers(&frontend).await, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_type_conflict_between_partitions_of_the_first_export_gives_one_column() {
    let frontend = start_with_table(json!({"cleanup.policy": "compact", "table.reads": "committed"})).await;
    let record = |partition: u32, value: &str| json!({"partition": partition, "key": value, "value": value});
    append(&frontend, json!([record(0, r#"{"n":1}"#), record(1, r#"{"n":1.5}"#)])).await;
    work_after(&frontend, Duration::ZERO).await;
    assert_eq!(column(&rows(&frontend).await, "n"), json!([1.0, 1.5]));
}

#[tokio::test(start_paused = true)]
async fn the_compaction_lag_holds_despite_a_longer_interval() {
    let config = [
        ("max.compaction.lag.ms", "600000"),
        ("table.interval.ms", "86400000"),
        ("table.reads", "committed"),
    ];
    let frontend = start_with_rows(&config).await;
    delete_a_and_replace_b(&frontend).await;
    for _ in 0..2 {
        work_after(&frontend, MINUTE * 5).await;
        assert_eq!(numbers(&frontend).await, [3, 4]);
    }
    work_after(&frontend, MINUTE * 5).await;
    assert_eq!(first_offset(&frontend).await, 2);
}

#[tokio::test(start_paused = true)]
async fn a_paused_table_loses_erased_values_before_their_tombstones_go_and_is_then_idle() {
    for (setting, remaining) in [
        (("min.cleanable.dirty.ratio", "0"), json!([2, 3])),
        (("max.compaction.lag.ms", "60000"), json!([3])),
    ] {
        let config = [
            setting,
            ("cleanup.policy", "compact,delete"),
            ("delete.retention.ms", "0"),
            ("table.mode", "off"),
        ];
        let frontend = start_with_rows(&config).await;
        trim(&frontend, 3).await;
        delete_a_and_replace_b(&frontend).await;
        for _ in 0..3 {
            sweep(&frontend).await;
        }
        assert_eq!(stored_numbers(&frontend).await, remaining);
        assert_eq!(
            frontend.get("/v1/topics/t/partitions/0/records?offset=3").await.ok()["records"][0]["key"],
            "b"
        );

        work_after(&frontend, MINUTE * 60 * 24).await;
        let before = frontend.store.calls_total();
        sweep(&frontend).await;
        assert_eq!(frontend.store.calls_total(), before);
        configure(&frontend, "table.mode", "columns").await;
        assert_eq!(numbers(&frontend).await, [3, 4]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_failing_export_delays_erasure_only_until_the_commit_deadline() {
    let config =
        [("max.compaction.lag.ms", "60000"), ("delete.retention.ms", "0"), ("table.reads", "committed")];
    let frontend = start_with_rows(&config).await;
    delete_a_and_replace_b(&frontend).await;
    frontend.metadata.set_registry_lost(true);
    for (rows, first) in [(&[1_i64, 2, 3][..], 0), (&[3], 2)] {
        frontend.metadata.advance(MINUTE * 10);
        worker(&frontend).work().await.unwrap_err();
        assert_eq!((&numbers(&frontend).await[..], first_offset(&frontend).await), (rows, first));
    }
    frontend.metadata.set_registry_lost(false);
    work_after(&frontend, MINUTE).await;
    assert_eq!(numbers(&frontend).await, [3, 4]);
}

/// Version 0.3 did not keep tombstones for a paused table. A new version that erases nothing has that effect too.
#[tokio::test(start_paused = true)]
async fn a_resumed_table_loses_the_rows_whose_tombstones_it_never_saw() {
    let frontend = start_with_rows(&[("delete.retention.ms", "0"), ("table.mode", "off")]).await;
    delete_a_and_replace_b(&frontend).await;
    work_after(&frontend, Duration::ZERO).await;
    let [former, new] = frontend.metadata.repeat_table_version("t");
    frontend.store.put_if_absent(&new, get(&frontend, &former).await.into()).await.unwrap();
    sweep(&frontend).await;
    assert_eq!((numbers(&frontend).await, frontend.values("t").await.len()), (vec![1, 2, 3], 2));
    configure(&frontend, "table.mode", "columns").await;
    assert_eq!(numbers(&frontend).await, [3, 4]);
}

#[tokio::test(start_paused = true)]
async fn deleted_rows_leave_the_data_files_at_their_deadline_also_during_a_pause() {
    for (name, value, minutes) in
        [("table.mode", "columns", 60), ("table.mode", "off", 60), ("max.compaction.lag.ms", "1200000", 10)]
    {
        let frontend = start_with_rows(&[]).await;
        let data = load(&frontend).await.into_iter().find(|key| key.ends_with(".parquet")).unwrap();
        delete_a_and_replace_b(&frontend).await;
        frontend.metadata.advance(MINUTE * 4);
        assert_eq!(numbers(&frontend).await, [3, 4]);
        configure(&frontend, name, value).await;
        work_after(&frontend, MINUTE * (minutes - 5)).await;
        assert!(load(&frontend).await.contains(&data));
        work_after(&frontend, MINUTE).await;
        assert!(!load(&frontend).await.contains(&data));
        sweep(&frontend).await;
        assert_eq!(stored_numbers(&frontend).await, json!([3, 4]));
    }
}

#[tokio::test(start_paused = true)]
async fn a_row_that_is_deleted_during_a_purge_does_not_return() {
    let frontend = start_with_rows(&[]).await;
    let other = frontend.start_another().await;
    put(&frontend, "a", None).await;
    load(&frontend).await;
    work_after(&frontend, MINUTE * 59).await;
    let puts = frontend.store.calls(Verb::PutIfAbsent);
    frontend.store.script(Verb::PutIfAbsent, [Fault::delay(Duration::from_secs(1))]);
    let delete = async {
        wait_until("the upload starts", async || frontend.store.calls(Verb::PutIfAbsent) > puts).await;
        put(&other, "c", None).await;
        load(&other).await;
    };
    tokio::join!(work_after(&frontend, MINUTE), delete);
    assert_eq!(numbers(&frontend).await, [2]);
    sweep(&frontend).await;
    assert_eq!(stored_numbers(&frontend).await, json!([2]));
}

/// With the partition as the seed of their hash, many of these keys collide.
pub(super) async fn put_similar_keys(frontend: &Frontend, partition: i64, added: i64) {
    let record = |n: i64| {
        let value = json!({"n": added + partition * 100 + n}).to_string();
        json!({"partition": partition, "key": format!("{}000{}", n / 10, n % 10), "value": value})
    };
    append(frontend, (0..100).map(record).collect()).await;
}

#[tokio::test(start_paused = true)]
async fn similar_keys_of_different_partitions_have_their_own_rows() {
    let frontend = start_with_table(json!({"cleanup.policy": "compact"})).await;
    put_similar_keys(&frontend, 0, 0).await;
    put_similar_keys(&frontend, 1, 0).await;
    assert_eq!(exported_numbers(&frontend).await, Vec::from_iter(0..200));
    frontend.post("/v1/tables/t/repair", json!({"step": "accept"})).await.ok();
    put_similar_keys(&frontend, 0, 200).await;
    assert_eq!(numbers(&frontend).await, Vec::from_iter(100..300));

    configure(&frontend, "table.mode", "off").await;
    put(&frontend, "10001", None).await;
    sweep(&frontend).await;
    assert_eq!(numbers(&frontend).await, Vec::from_iter((100..300).filter(|n| *n != 211)));
}
