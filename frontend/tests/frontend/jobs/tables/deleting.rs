//! Goal: the files of a snapshot exist for the grace period after it was replaced. Then erased rows leave the bucket,
//! and the table causes no more requests.

use std::time::Duration;

use bytes::Bytes;
use carnax_core::id::{TableFileId, TableId};
use carnax_core::object_key::table_metadata;
use carnax_frontend::verify::{Depth, ProblemKind, Unreferenced};
use carnax_object_store::{Failure, Fault, ObjectStore, Verb};
use serde_json::json;

use super::reader::{
    GRACE, LOAD, append, append_numbers, configure, describe, load, numbers, start_with_table, stored_files,
    stored_numbers, sweep, trim, work_after,
};
use crate::frontend::jobs::maintenance::worker;
use crate::frontend::jobs::verifying::verify_log;

#[tokio::test(start_paused = true)]
async fn a_rebuild_erases_deleted_records_after_the_grace_period_and_then_the_table_is_idle() {
    let frontend = start_with_table(json!({})).await;
    append_numbers(&frontend, [0, 2, 4]).await;
    // The trim needs an export, whose uploads remain when it fails.
    frontend.store.script(Verb::PutIfAbsent, [Fault::fail(Failure::After)]);
    let refused = frontend.call("DELETE", "/v1/topics/t/partitions/0/records?before=2", &[], "").await;
    assert!(refused.problem("too_many_requests")["detail"].as_str().unwrap().contains("table.mode=off"));
    trim(&frontend, 2).await;
    assert_eq!(numbers(&frontend).await, [0, 2, 4], "rows outlive their records");
    assert_eq!(frontend.get("/v1/tables/t/rebuild").await.ok(), json!({"rows": 3, "lost_rows_max": 2}));
    let replaced = load(&frontend).await;

    work_after(&frontend, GRACE * 3 / 2).await;
    work_after(&frontend, GRACE / 2).await;
    assert_eq!(frontend.call("POST", "/v1/tables/t/rebuild", &[], "").await.ok()["rows"], 1);
    work_after(&frontend, GRACE - Duration::from_secs(1)).await;
    assert!(stored_files(&frontend).await.is_superset(&replaced));
    sweep(&frontend).await;
    assert_eq!(stored_numbers(&frontend).await, json!([4]));
    assert_eq!(stored_files(&frontend).await, load(&frontend).await);

    // The log has its own last jobs: the erasure of the trimmed records, and the search for orphans.
    for _ in 0..3 {
        work_after(&frontend, GRACE * 24).await;
    }
    let before = frontend.store.calls_total();
    sweep(&frontend).await;
    assert_eq!(frontend.store.calls_total(), before);
}

#[tokio::test(start_paused = true)]
async fn a_compacted_table_has_the_newest_row_of_each_key_and_tombstones_erase_files() {
    let frontend = start_with_table(json!({"cleanup.policy": "compact"})).await;
    let record = |partition: u32, key: &str, n: Option<i64>| json!({"partition": partition, "key": key, "value": n.map(|n| json!({"n": n}).to_string())});
    let first = [(0, "a", 1), (0, "b", 2), (0, "a", 3), (0, "c", 4), (1, "d", 5)];
    append(&frontend, first.iter().map(|(partition, key, n)| record(*partition, key, Some(*n))).collect())
        .await;
    assert_eq!(numbers(&frontend).await, [2, 3, 4, 5]);
    assert!(worker(&frontend).work().await.unwrap().compacted > 0);
    append(&frontend, json!([record(0, "b", None), record(0, "a", Some(6))])).await;
    assert_eq!(numbers(&frontend).await, [4, 5, 6]);
    append(&frontend, json!([record(1, "d", None)])).await;
    assert_eq!(numbers(&frontend).await, [4, 6]);
    sweep(&frontend).await;
    assert_eq!(stored_numbers(&frontend).await, json!([4, 6]));
}

#[tokio::test(start_paused = true)]
async fn retention_drops_old_files_although_the_log_keeps_their_records() {
    let frontend =
        start_with_table(json!({"table.retention.ms": "60000", "message.timestamp.type": "LogAppendTime"}))
            .await;
    for n in 0..2 {
        append_numbers(&frontend, [n]).await;
        assert_eq!(numbers(&frontend).await, Vec::from_iter(0..=n));
        work_after(&frontend, Duration::from_secs(40)).await;
    }
    assert_eq!(numbers(&frontend).await, [1]);
    assert_eq!(frontend.values("t").await.len(), 1);
    frontend.call("POST", "/v1/tables/t/rebuild", &[], "").await.ok();
    assert_eq!(numbers(&frontend).await, [1], "expired rows do not return");

    configure(&frontend, "table.mode", "off").await;
    sweep(&frontend).await;
    assert_eq!(stored_numbers(&frontend).await, json!([]), "rows also expire during a pause");
}

#[tokio::test(start_paused = true)]
async fn rows_stay_for_the_retention_whatever_their_timestamps_even_if_the_log_is_empty() {
    let frontend = start_with_table(json!({"table.retention.ms": "60000"})).await;
    append(&frontend, json!([{"partition": 0, "timestamp": 7, "value": r#"{"n":0}"#}])).await;
    assert_eq!(numbers(&frontend).await, [0]);
    trim(&frontend, 1).await;

    // The merge of these files must keep the first row.
    for n in [1, 3, 5, 7, 9, 11, 13, 15] {
        append_numbers(&frontend, [n]).await;
        load(&frontend).await;
    }
    work_after(&frontend, Duration::from_secs(30)).await;
    assert_eq!(numbers(&frontend).await.len(), 9);
    assert!(describe(&frontend).await["files"].as_u64() < Some(8));

    work_after(&frontend, Duration::from_secs(60)).await;
    assert_eq!(numbers(&frontend).await.len(), 0);
}

#[tokio::test(start_paused = true)]
async fn dropping_the_table_or_purging_its_topic_deletes_only_its_own_files() {
    for path in ["/v1/tables/t", "/v1/topics/t"] {
        let frontend = start_with_table(json!({})).await;
        append_numbers(&frontend, 0..2).await;
        let files = load(&frontend).await;
        let foreign = format!("{}.copy", files.first().unwrap());
        frontend.store.put_if_absent(&foreign, Bytes::from_static(b"x").into()).await.unwrap();
        let deleted = frontend.call("DELETE", path, &[], "").await.ok();
        assert_eq!(frontend.get(LOAD).await.json()["error"]["type"], "NoSuchTableException");
        if path == "/v1/topics/t" {
            sweep(&frontend).await;
            let purge = format!("/v1/deleted-topics/t/{}", deleted["topic_id"].as_str().unwrap());
            frontend.call("DELETE", &purge, &[], "").await.ok();
        }
        work_after(&frontend, GRACE / 2).await;
        assert!(stored_files(&frontend).await.is_superset(&files));
        sweep(&frontend).await;
        assert_eq!(stored_files(&frontend).await, [foreign].into());
    }
}

#[tokio::test(start_paused = true)]
async fn a_verification_reports_lost_files_and_a_sweep_deletes_nothing_without_a_manifest() {
    let frontend = start_with_table(json!({})).await;
    for n in 0..2 {
        append_numbers(&frontend, [n]).await;
        load(&frontend).await;
    }
    work_after(&frontend, GRACE).await;
    let unknown = table_metadata(TableId::from_bytes([1; 16]), 1, TableFileId::from_bytes([0; 16]));
    frontend.store.put_if_absent(&unknown, Bytes::from_static(b"x").into()).await.unwrap();
    let report = verify_log(&frontend, Depth::Listing).await;
    assert_eq!((report.problem_count, report.tables.objects), (0, 8));
    assert_eq!(report.unreferenced[&Unreferenced::EarlierIncarnation].keys, [unknown]);

    let files = load(&frontend).await;
    for (suffix, kind) in [(".parquet", ProblemKind::Missing), (".avro", ProblemKind::Damaged)] {
        let lost: Vec<_> = files.iter().filter(|key| key.ends_with(suffix)).cloned().collect();
        frontend.store.delete_many(&lost).await;
        assert_eq!(verify_log(&frontend, Depth::Listing).await.problems[0].kind, kind);
    }
    let before = stored_files(&frontend).await;
    frontend.metadata.advance(GRACE);
    worker(&frontend).work().await.unwrap_err();
    assert_eq!(stored_files(&frontend).await, before);

    frontend.call("DELETE", "/v1/tables/t", &[], "").await.ok();
    sweep(&frontend).await;
    assert_eq!(stored_files(&frontend).await.len(), 1, "a drop also removes a damaged table");
}
