//! Goal: appends of up to 128 KiB need no upload, and larger ones do not wait for the PUT budget while the inline budget
//! pays for them. Method: count uploads, with a PUT budget that allows six of them in a test.

use std::sync::Arc;
use std::time::Duration;

use carnax_object_store::{Fault, Verb};
use futures::future::join_all;
use serde_json::json;

use super::{start, uploads};
use crate::frontend::support::{DEADLINE, Frontend, wait_until};

/// Starts a frontend that knows the feature level of the cluster. Returns the number of records in `q`.
async fn start_at_level_12(inline_bytes_per_second: u64) -> (Arc<Frontend>, u64) {
    let frontend = start(|settings| {
        settings.append.inline_bytes_per_second = Some(inline_bytes_per_second);
        settings.append.puts_per_second = Some(0.1);
    });
    let frontend = frontend.await;
    let mut records = 0;
    wait_until("20,000 bytes need no upload", async || {
        let before = uploads(&frontend);
        records = frontend.append("q", &"x".repeat(20_000)).await.unwrap() + 1;
        uploads(&frontend) == before
    })
    .await;
    (Arc::new(frontend), records)
}

#[tokio::test(start_paused = true)]
async fn appends_behind_an_upload_are_split_into_segments_and_commits_that_need_none() {
    let (frontend, records) = start_at_level_12(32 << 20).await;
    let before = uploads(&frontend);
    frontend.store.script(Verb::PutIfAbsent, [Fault::delay(Duration::from_millis(500))]);
    let sender = Arc::clone(&frontend);
    let uploaded = tokio::spawn(async move { sender.append("q", &"x".repeat(140_000)).await });
    wait_until("the upload starts", async || uploads(&frontend) > before).await;
    // More than one commit can take.
    let value = "y".repeat(120_000);
    let appended = join_all((0..40).map(|_| frontend.append("q", &value))).await;
    let mut offsets: Vec<u64> = appended.into_iter().map(Result::unwrap).collect();
    offsets.sort_unstable();
    assert_eq!(uploaded.await.unwrap().unwrap(), records);
    assert!(offsets.into_iter().eq(records + 1..records + 41));
    assert_eq!(uploads(&frontend), before + 1);
}

#[tokio::test(start_paused = true)]
async fn the_inline_budget_pays_for_large_appends_when_the_put_budget_is_used_up() {
    let (frontend, records) = start_at_level_12(32 << 20).await;
    let before = uploads(&frontend);
    let value = "x".repeat(140_000);
    // The PUT budget alone would need minutes for them.
    for offset in records..records + 40 {
        let appended = tokio::time::timeout(DEADLINE / 4, frontend.append("q", &value)).await;
        assert_eq!(appended.unwrap().unwrap(), offset);
    }
    assert_eq!(uploads(&frontend), before + 40);
}

#[tokio::test(start_paused = true)]
async fn topics_get_the_default_durability_of_the_cluster() {
    let frontend = start(|_| ()).await;
    let name = "topic.default.append.durability";
    let set = async |value: &str| {
        let body = json!({"settings": {name: value}}).to_string();
        frontend.call("PATCH", "/v1/cluster/settings", &[], body).await
    };
    assert_eq!(frontend.get("/v1/cluster/settings").await.ok()["settings"][name], "bucket");
    let refused = set("disk").await;
    assert!(refused.status.is_client_error(), "{refused:?}");
    assert!(refused.json()["detail"].as_str().unwrap().contains("expected bucket or quorum"));
    assert_eq!(set("quorum").await.ok()["settings"][name], "quorum");
    frontend.create_topic("new", 1).await;
    assert_eq!(frontend.get("/v1/topics/new").await.ok()["config"]["append.durability"], "quorum");
    assert_eq!(frontend.append("new", "a").await.unwrap(), 0);
    assert_eq!(uploads(&frontend), 0);
}
