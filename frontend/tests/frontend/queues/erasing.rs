//! Goal: no copy of a job escapes the erasure of its key.
//! Method: redrives and workers whose plans are held back during an erasure, and queues that have changed.

use std::time::Duration;

use carnax_frontend::Settings;
use serde_json::{Value, json};

use super::{put, receipts, receive, send, settle, with_queue};
use crate::frontend::jobs::maintenance::{worker, worker_with};
use crate::frontend::support::{Frontend, Response, start_with};

/// A call that is held back must not be repeated with a newer state.
fn without_timeouts(settings: &mut Settings) {
    settings.calls.try_timeout = Duration::from_secs(10);
    settings.calls.deadline = Duration::from_secs(10);
}

/// Returns a frontend whose jobs `a1` and `b1` are dead, but have no letters yet.
async fn start_with_dead_jobs() -> Frontend {
    let frontend = with_queue(start_with(without_timeouts).await, json!({"dead.letter.topic": "dead"})).await;
    send(&frontend, &["a1", "b1"]).await;
    settle(&frontend, json!({"reject": receipts(&receive(&frontend, 2).await)})).await;
    frontend
}

async fn work(frontend: &Frontend) {
    frontend.metadata.advance(Duration::from_secs(1));
    worker(frontend).work().await.unwrap();
}

async fn start_erasure(frontend: &Frontend) {
    assert!(frontend.post("/v1/topics/jobs/erasures", json!({"keys": ["a"]})).await.status.is_success());
}

async fn erasure(frontend: &Frontend) -> Value {
    frontend.get("/v1/topics/jobs/erasures").await.ok()["erasures"][0].take()
}

async fn erase(frontend: &Frontend) {
    start_erasure(frontend).await;
    work(frontend).await;
    assert_eq!(erasure(frontend).await["state"], "copies");
}

async fn redrive(frontend: &Frontend) -> Response {
    frontend.post("/v1/queues/work/redrive", json!({"all": true})).await
}

#[tokio::test(start_paused = true)]
async fn a_redrive_is_refused_until_the_letters_are_searched() {
    let frontend = start_with_dead_jobs().await;
    work(&frontend).await;
    start_erasure(&frontend).await;
    redrive(&frontend).await.problem("too_many_requests");

    work(&frontend).await;
    assert_eq!(redrive(&frontend).await.ok()["redriven"], 1);
    assert_eq!(frontend.values("jobs").await, ["b1", "b1"]);
}

#[tokio::test(start_paused = true)]
async fn a_redrive_that_has_listed_its_letters_before_an_erasure_sends_nothing() {
    let frontend = start_with_dead_jobs().await;
    work(&frontend).await;

    let hold = frontend.metadata.hold_next_list();
    let (late, ()) = tokio::join!(redrive(&frontend), hold.during(erase(&frontend)));
    late.problem("too_many_requests");

    redrive(&frontend).await.ok();
    assert_eq!(frontend.values("jobs").await, ["b1", "b1"]);
}

#[tokio::test(start_paused = true)]
async fn a_worker_that_has_taken_a_dead_job_before_its_erasure_stores_no_letter_of_it() {
    let frontend = start_with_dead_jobs().await;
    let late = worker_with(&frontend, without_timeouts);

    let hold = frontend.metadata.hold_next_list();
    let (_refused, ()) = tokio::join!(late.work(), hold.during(erase(&frontend)));

    work(&frontend).await;
    assert_eq!(frontend.values("dead").await, ["b1"]);
}

#[tokio::test(start_paused = true)]
async fn an_erasure_reaches_former_dead_letter_topics() {
    for deletes_queue in [false, true] {
        let frontend = start_with_dead_jobs().await;
        work(&frontend).await;

        let changed = if deletes_queue {
            frontend.call("DELETE", "/v1/queues/work", &[], "").await
        } else {
            frontend.create_topic("new", 1).await;
            let config = json!({"dead.letter.topic": "new"});
            put(&frontend, "work?discard_dead=true", json!({"topics": ["jobs"], "config": config})).await
        };
        assert!(changed.status.is_success(), "{changed:?}");

        erase(&frontend).await;
        assert_eq!(frontend.values("dead").await, ["b1"]);
    }
}

#[tokio::test(start_paused = true)]
async fn an_erasure_reaches_its_key_in_every_partition() {
    let frontend = start_with_dead_jobs().await;
    work(&frontend).await;
    frontend.call("PATCH", "/v1/topics/jobs", &[], json!({"partitions": 3}).to_string()).await.ok();
    for partition in 0..3 {
        let path = format!("/v1/topics/jobs/partitions/{partition}/records");
        frontend.post(&path, json!({"records": [{"key": "a", "value": "a2"}]})).await.ok();
    }

    erase(&frontend).await;
    for partition in 0..3 {
        let records =
            frontend.get(&format!("/v1/topics/jobs/partitions/{partition}/records?offset=0")).await.ok();
        assert!(
            records["records"].as_array().unwrap().iter().all(|record| record["key"] == "b"),
            "{records}"
        );
    }
    assert_eq!(erasure(&frontend).await["records"], 5);
}
