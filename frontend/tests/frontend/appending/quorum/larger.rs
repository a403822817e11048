//! Goal: appends of up to 128 KiB need no upload, also behind one. Method: count uploads.

use std::sync::Arc;
use std::time::Duration;

use carnax_object_store::{Fault, Verb};
use futures::future::join_all;
use serde_json::json;

use super::{start, uploads};
use crate::frontend::support::wait_until;

#[tokio::test(start_paused = true)]
async fn appends_behind_an_upload_are_split_into_segments_and_commits_that_need_none() {
    let frontend = Arc::new(start(|_| ()).await);
    frontend.store.script(Verb::PutIfAbsent, [Fault::delay(Duration::from_millis(500))]);
    let sender = Arc::clone(&frontend);
    let uploaded = tokio::spawn(async move { sender.append("q", &"x".repeat(140_000)).await });
    wait_until("the upload starts", async || uploads(&frontend) == 1).await;
    // More than one commit can take.
    let value = "y".repeat(120_000);
    let appended = join_all((0..40).map(|_| frontend.append("q", &value))).await;
    let mut offsets: Vec<u64> = appended.into_iter().map(Result::unwrap).collect();
    offsets.sort_unstable();
    assert_eq!(uploaded.await.unwrap().unwrap(), 0);
    assert!(offsets.into_iter().eq(1..41));
    assert_eq!(uploads(&frontend), 1);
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
