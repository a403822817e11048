//! Goal: each record is exactly one row, and a reader sees all acknowledged appends, each of them wholly.
//! Method: readers on two frontends and workers export at the same time, and uploads and commits fail.

use std::time::Duration;

use carnax_object_store::{Failure, Fault, Verb};
use http::StatusCode;
use serde_json::json;

use super::reader::{
    LOAD, append, append_numbers, configure, create, describe, load, numbers, start_with_table, trim,
    work_after,
};
use crate::frontend::fake_metadata::Lost;
use crate::frontend::jobs::maintenance::worker;

const INTERVAL: Duration = Duration::from_secs(5 * 60);

#[tokio::test(start_paused = true)]
async fn concurrent_readers_see_each_acknowledged_append_once_and_wholly() {
    let first = start_with_table(json!({})).await;
    let second = first.start_another().await;
    assert_eq!(numbers(&first).await, [0; 0]);
    let client = async |(client, frontend): (i64, _)| {
        for round in 0..8_i64 {
            let own = (round * 4 + client) * 2;
            append_numbers(frontend, [own, own + 1]).await;
            let seen = numbers(frontend).await;
            assert!(seen.contains(&own), "{own} is missing in {seen:?}");
            assert!(seen.chunks(2).all(|pair| pair == [pair[0], pair[0] ^ 1]), "{seen:?}");
            if client == 0 {
                work_after(frontend, Duration::ZERO).await;
            }
        }
    };
    futures::future::join_all((0..).zip([&first, &first, &second, &second]).map(client)).await;
    assert_eq!(numbers(&second).await, Vec::from_iter(0..64));
}

#[tokio::test(start_paused = true)]
async fn loads_share_one_export_of_four_uploads_and_then_need_no_requests() {
    let frontend = start_with_table(json!({})).await;
    load(&frontend).await;
    append_numbers(&frontend, 0..4).await;
    let before = frontend.store.calls_total();
    futures::future::join_all((0..8).map(|_| load(&frontend))).await;
    assert_eq!(numbers(&frontend).await, [0, 1, 2, 3]);
    assert_eq!(frontend.store.calls_total() - before, 4);
    assert_eq!(frontend.metric("table_rows_total").await, 4);
}

#[tokio::test(start_paused = true)]
async fn failed_uploads_and_lost_commits_neither_lose_nor_repeat_rows() {
    let frontend = start_with_table(json!({})).await;
    for (n, failure) in (0..).zip([Failure::Before, Failure::Lost, Failure::After]) {
        append_numbers(&frontend, [n]).await;
        frontend.store.script(Verb::PutIfAbsent, [Fault::default(), Fault::fail(failure)]);
        assert_eq!(frontend.get(LOAD).await.status, StatusCode::SERVICE_UNAVAILABLE);
        assert_eq!(numbers(&frontend).await, Vec::from_iter(0..=n));
    }
    for (n, lost) in [(3, Lost::Request), (4, Lost::Reply)] {
        append_numbers(&frontend, [n]).await;
        frontend.metadata.lose_group_command(lost);
        assert_eq!(numbers(&frontend).await, Vec::from_iter(0..=n));
    }
}

#[tokio::test(start_paused = true)]
async fn an_export_that_runs_out_of_time_continues_within_a_batch() {
    let frontend = start_with_table(json!({"table.reads": "committed"})).await;
    append_numbers(&frontend, 0..300).await;
    let plans = frontend.metadata.plan_count();
    worker(&frontend).work_until(&|| frontend.metadata.plan_count() > plans).await.unwrap();
    let exported = numbers(&frontend).await.len();
    assert!((1..150).contains(&exported), "{exported}");
    work_after(&frontend, INTERVAL).await;
    assert_eq!(numbers(&frontend).await, Vec::from_iter(0..300));
}

#[tokio::test(start_paused = true)]
async fn a_backlog_of_several_fetches_is_exported_despite_the_quota_of_its_topic() {
    let frontend = start_with_table(json!({"quota.fetch.bytes.per.second": "1024"})).await;
    configure(&frontend, "table.mode", "raw").await;
    for _ in 0..6 {
        append(
            &frontend,
            json!([{"partition": 0, "value": "x".repeat(900_000)}, {"partition": 1, "value": "y"}]),
        )
        .await;
    }
    work_after(&frontend, Duration::ZERO).await;
    assert_eq!(describe(&frontend).await["rows"], 12);
    assert_eq!(frontend.metric("table_exports_total").await, 0, "a description exports nothing");
}

#[tokio::test(start_paused = true)]
async fn committed_reads_wait_for_workers_and_a_failing_table_delays_no_other() {
    let frontend = start_with_table(json!({"table.reads": "committed"})).await;
    create(&frontend, "u", json!({"table.mode": "raw"})).await;
    assert_eq!(frontend.get(LOAD).await.status, StatusCode::SERVICE_UNAVAILABLE);
    frontend.store.script(Verb::PutIfAbsent, [Fault::fail(Failure::Before)]);
    worker(&frontend).work().await.unwrap_err();
    let tables = frontend.get("/v1/tables").await.ok()["tables"].take();
    assert_eq!([&tables[0]["version"], &tables[1]["version"]], [0, 1]);

    work_after(&frontend, Duration::from_secs(1)).await;
    append_numbers(&frontend, 0..3).await;
    work_after(&frontend, INTERVAL / 2).await;
    assert_eq!(numbers(&frontend).await, [0; 0]);
    assert_eq!(describe(&frontend).await["backlog"], 3);
    work_after(&frontend, INTERVAL / 2).await;
    assert_eq!(numbers(&frontend).await, [0, 1, 2]);
}

#[tokio::test(start_paused = true)]
async fn a_paused_table_stays_readable_and_reports_the_records_that_it_missed() {
    let frontend = start_with_table(json!({})).await;
    append_numbers(&frontend, [0]).await;
    load(&frontend).await;
    configure(&frontend, "table.mode", "off").await;
    append_numbers(&frontend, [2, 4, 6]).await;
    trim(&frontend, 3).await;
    assert_eq!(numbers(&frontend).await, [0]);
    frontend.call("POST", "/v1/tables/t/rebuild", &[], "").await.problem("conflict");
    configure(&frontend, "table.mode", "columns").await;
    assert_eq!(numbers(&frontend).await, [0, 6]);
    assert_eq!(describe(&frontend).await["gap"], 2);
}

#[tokio::test(start_paused = true)]
async fn small_files_are_merged_without_their_records_unless_a_row_has_expired() {
    for (retention, files) in [("-1", 1), ("86400000", 8)] {
        let frontend = start_with_table(json!({})).await;
        append(&frontend, json!([{"partition": 1, "timestamp": 7, "value": r#"{"n":0}"#}])).await;
        frontend.metadata.advance(Duration::from_hours(25));
        for n in 1..=8 {
            append_numbers(&frontend, [n]).await;
            load(&frontend).await;
        }
        trim(&frontend, 4).await;
        configure(&frontend, "table.retention.ms", retention).await;
        work_after(&frontend, Duration::ZERO).await;
        assert_eq!(describe(&frontend).await["files"], files);
        assert_eq!(numbers(&frontend).await, Vec::from_iter(0..=8));
    }
}
