//! Goal: a removal is in the backup when it is answered, or the response says that it is not.
//! Method: a metadata node whose backup makes no progress.

use std::time::Duration;

use serde_json::json;

use super::jobs::maintenance::worker;
use super::support::{Frontend, Response, start};

fn is_pending(response: &Response) -> bool {
    assert!(response.status.is_success(), "{response:?}");
    response.headers.contains_key("carnax-backup")
}

/// Returns a frontend with two jobs in the queue `q` of the topic `t`.
async fn start_without_backup() -> Frontend {
    let frontend = start().await;
    frontend.metadata.stall_backup();
    frontend.create_topic("t", 1).await;

    let queue = json!({"topics": ["t"], "start": "earliest"}).to_string();
    assert!(!is_pending(&frontend.call("PUT", "/v1/queues/q", &[], queue).await));
    let records = json!({"records": [{"key": "a", "value": "1"}, {"key": "b", "value": null}]});
    assert!(!is_pending(&frontend.post("/v1/topics/t/records", records).await));
    frontend
}

#[tokio::test(start_paused = true)]
async fn removals_wait_for_the_backup_but_acknowledgements_and_dry_runs_do_not() {
    let frontend = start_without_backup().await;
    let jobs = frontend.post("/v1/queues/q/receive", json!({"max": 2})).await.ok()["messages"].take();
    assert!(!is_pending(&frontend.post("/v1/queues/q/settle", json!({"ack": [jobs[0]["receipt"]]})).await));
    assert!(is_pending(&frontend.post("/v1/queues/q/cancel", json!({"ids": [jobs[1]["id"]]})).await));

    for (method, path) in [
        ("POST", "/v1/queues/q/purge"),
        ("DELETE", "/v1/queues/q"),
        ("DELETE", "/v1/topics/t/partitions/0/records?before=1"),
        ("DELETE", "/v1/topics/t"),
    ] {
        assert!(!is_pending(&frontend.call(method, &format!("/dry-run{path}"), &[], "").await), "{path}");
        assert!(is_pending(&frontend.call(method, path, &[], "").await), "{path}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_erasure_waits_for_the_backup_at_its_start_and_after_its_search() {
    let frontend = start_without_backup().await;
    let erase = async |dry_run| {
        frontend.post("/v1/topics/t/erasures", json!({"keys": ["a"], "dry_run": dry_run})).await
    };
    assert!(!is_pending(&erase(true).await));
    let started = erase(false).await;
    assert!(is_pending(&started));

    frontend.metadata.advance(Duration::from_secs(1));
    worker(&frontend).work().await.unwrap();
    let searched = frontend.get(&format!("/v1/topics/t/erasures/{}", started.json()["id"])).await;
    assert_eq!(searched.json()["state"], "copies");
    assert!(is_pending(&searched));
}
