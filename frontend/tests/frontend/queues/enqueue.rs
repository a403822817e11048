//! Goal: no acknowledged job is swallowed by a job without a record, or stored where its queue does not read it.

use std::time::Duration;

use carnax_object_store::Verb;
use serde_json::{Value, json};

use super::{messages, put, receipts, receive, settle, start_with_queue};
use crate::frontend::jobs::maintenance::worker;
use crate::frontend::support::{Frontend, Response};

const DAY_MILLIS: i64 = 86_400_000;

async fn enqueue(frontend: &Frontend, queue: &str, once: &str, mut record: Value) -> Response {
    record["topic"] = json!("jobs");
    let headers = [("content-type", "application/json"), ("carnax-queue", queue)];
    frontend
        .call("POST", &format!("/v1/append?once={once}"), &headers, json!({"records": [record]}).to_string())
        .await
}

/// Returns whether the job was stored, and checks that a lookup has agreed.
async fn is_stored(frontend: &Frontend, once: &str) -> bool {
    let holders = messages(&frontend.get(&format!("/v1/queues/work/messages?once={once}")).await);
    let is_stored = enqueue(frontend, "work", once, json!({"key": once, "value": "new"})).await.ok()["duplicate"]
        == false;
    assert_eq!(is_stored, holders.is_empty(), "{once}");
    is_stored
}

/// Removes the records with the key `gone` from a topic. Its lag ends the wait for unfinished jobs.
async fn compact(frontend: &Frontend, topic: &str) {
    let config = json!({"config": {"cleanup.policy": "compact", "max.compaction.lag.ms": 1}}).to_string();
    frontend.call("PATCH", &format!("/v1/topics/{topic}"), &[], config).await.ok();
    let records = json!({"records": [{"key": "gone", "value": "newest"}]});
    frontend.post(&format!("/v1/topics/{topic}/records"), records).await.ok();
    frontend.metadata.advance(Duration::from_millis(1));
    assert_eq!(worker(frontend).work().await.unwrap().compacted, 1);
}

#[tokio::test(start_paused = true)]
async fn a_job_without_a_record_holds_its_key_only_if_it_is_running_or_done() {
    let frontend = start_with_queue(json!({})).await;
    let mut now = 0;
    for (once, outcome) in [("done", "ack"), ("dead", "reject"), ("running", "renew")] {
        let appended = enqueue(&frontend, "work", once, json!({"key": "gone", "value": once})).await.ok();
        now = appended["results"][0]["append_time"].as_i64().unwrap();
        settle(&frontend, json!({outcome: receipts(&receive(&frontend, 1).await)})).await;
    }
    for (once, key, days) in [("waiting", "gone", 0), ("scheduled", "gone", 90), ("intact", "stays", 90)] {
        enqueue(
            &frontend,
            "work",
            once,
            json!({"key": key, "value": once, "deliver_at": now + days * DAY_MILLIS}),
        )
        .await
        .ok();
    }
    compact(&frontend, "jobs").await;

    for once in ["dead", "waiting", "scheduled"] {
        assert!(is_stored(&frontend, once).await && !is_stored(&frontend, once).await, "{once}");
    }
    for once in ["done", "running", "intact"] {
        assert!(!is_stored(&frontend, once).await, "{once}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_duplicate_reads_only_rewritten_records_and_needs_no_fetch_quota() {
    let frontend = start_with_queue(json!({})).await;
    let is_duplicate = async |frontend: &Frontend, key: &str| {
        enqueue(frontend, "work", key, json!({"key": key, "value": "a"})).await.ok()["duplicate"] == true
    };
    for key in ["stays", "gone"] {
        assert!(!is_duplicate(&frontend, key).await);
    }
    let cold = frontend.start_another().await;
    let gets = frontend.store.calls(Verb::Get);
    assert!(is_duplicate(&cold, "gone").await);
    assert_eq!(frontend.store.calls(Verb::Get), gets);

    compact(&frontend, "jobs").await;
    let config = json!({"config": {"quota.fetch.bytes.per.second": "0"}}).to_string();
    frontend.call("PATCH", "/v1/topics/jobs", &[], config).await.ok();
    assert!(is_duplicate(&frontend, "stays").await && !is_duplicate(&frontend, "gone").await);
}

#[tokio::test(start_paused = true)]
async fn concurrent_appends_replace_a_job_without_a_record_once_and_get_the_same_id() {
    let frontend = start_with_queue(json!({})).await;
    enqueue(&frontend, "work", "k", json!({"key": "gone", "value": "old"})).await.ok();
    compact(&frontend, "jobs").await;

    // Each call starts a little later, so that the replacement falls between the steps of some.
    let frontend = &frontend;
    let call = |turn: u32| async move {
        for _ in 0..turn * 10 {
            tokio::task::yield_now().await;
        }
        enqueue(frontend, "work", "k", json!({"key": "new", "value": "new"})).await.ok()
    };
    let replies = futures::future::join_all((0..16).map(call)).await;
    assert_eq!(replies.iter().filter(|reply| reply["duplicate"] == false).count(), 1);
    assert!(replies.iter().all(|reply| reply["results"][0]["base_offset"] == 2), "{replies:?}");
}

#[tokio::test(start_paused = true)]
async fn a_dead_job_holds_its_key_as_long_as_its_letter_exists() {
    let frontend = start_with_queue(json!({"dead.letter.topic": "dead"})).await;
    enqueue(&frontend, "work", "k", json!({"key": "gone", "value": "old"})).await.ok();
    settle(&frontend, json!({"reject": receipts(&receive(&frontend, 1).await)})).await;
    worker(&frontend).work().await.unwrap();
    compact(&frontend, "jobs").await;
    assert!(!is_stored(&frontend, "k").await);
    compact(&frontend, "dead").await;
    assert!(is_stored(&frontend, "k").await);
}

#[tokio::test(start_paused = true)]
async fn an_append_that_names_a_queue_is_checked() {
    let frontend = start_with_queue(json!({})).await;
    let job = || json!({"value": "a"});
    put(&frontend, "%C3%A4%20b", json!({"topics": ["jobs"]})).await;
    enqueue(&frontend, "%C3%A4%20b", "a", job()).await.ok();
    assert_eq!(put(&frontend, "work", json!({"topics": ["dead"]})).await.ok()["default_topic"], "dead");
    for queue in ["work", "missing"] {
        assert_eq!(
            enqueue(&frontend, queue, "b", job()).await.problem("topic_not_found")["reason"],
            "topic_not_in_queue"
        );
    }
    for queue in ["", "%FF", "%0A"] {
        enqueue(&frontend, queue, "b", job()).await.problem("invalid_value");
    }
    let headers = [("content-type", "application/json"), ("carnax-queue", "work")];
    frontend
        .call("POST", "/v1/topics/jobs/records", &headers, json!({"records": [job()]}).to_string())
        .await
        .problem("invalid_value");
}

#[tokio::test(start_paused = true)]
async fn queues_with_the_longest_names_redrive_and_purge_their_own_letters() {
    let frontend = start_with_queue(json!({})).await;
    let names = ["a", "b"].map(|last| "q".repeat(248) + last);
    for name in &names {
        put(&frontend, name, json!({"topics": ["jobs"], "config": {"dead.letter.topic": "dead"}})).await;
    }
    enqueue(&frontend, "work", "k", json!({"value": "a"})).await.ok();
    let call = async |name: &str, action: &str, body: Value| {
        frontend.post(&format!("/v1/queues/{name}/{action}"), body).await
    };
    let kill = async |name: &str| {
        let received = messages(&call(name, "receive", json!({})).await);
        call(name, "settle", json!({"reject": receipts(&received)})).await.ok();
        worker(&frontend).work().await.unwrap();
        received[0]["id"].clone()
    };
    let dead = async |name: &str| {
        messages(&frontend.get(&format!("/v1/queues/{name}/messages?state=dead")).await).len()
    };

    let id = kill(&names[0]).await;
    kill(&names[1]).await;
    assert_eq!(call(&names[1], "redrive", json!({"all": true})).await.ok()["redriven"], 1);
    assert_eq!([dead(&names[0]).await, dead(&names[1]).await], [1, 0]);
    assert_eq!(kill(&names[1]).await, id);
    call(&names[0], "purge", json!({})).await.ok();
    assert_eq!([dead(&names[0]).await, dead(&names[1]).await], [0, 1]);
}
