//! Goal: only a request that says so discards a dead job, none returns afterwards, and no trigger or series ends unnoticed.

use std::time::Duration;

use carnax_core::access::Operation::{Alter, Describe, Group, Read};
use serde_json::{Value, json};

use super::{delivered, describe, messages, put, receipts, receive, send, settle, start_with_queue};
use crate::frontend::access::{Tokens, on_groups, on_topics};
use crate::frontend::fake_metadata::START;
use crate::frontend::jobs::maintenance::worker;
use crate::frontend::support::{Frontend, Response};

const WORK: &str = "/v1/queues/work";

fn with_letters() -> Value {
    json!({"dead.letter.topic": "dead"})
}

async fn kill(frontend: &Frontend, values: &[&str]) {
    send(frontend, values).await;
    settle(frontend, json!({"reject": receipts(&receive(frontend, 1_000).await)})).await;
    worker(frontend).work().await.unwrap();
}

async fn dead(frontend: &Frontend) -> Vec<Value> {
    let listed = messages(&frontend.get(&format!("{WORK}/messages?state=dead")).await);
    listed.iter().map(|message| message["value"].clone()).collect()
}

async fn post(frontend: &Frontend, action: &str, body: Value) -> Value {
    frontend.post(&format!("{WORK}/{action}"), body).await.ok()
}

async fn alter(frontend: &Frontend, query: &str, config: Value) -> Response {
    frontend.call("PATCH", &format!("{WORK}{query}"), &[], json!({"config": config}).to_string()).await
}

async fn enqueue(frontend: &Frontend, query: &str) -> Response {
    frontend.post(&format!("/v1/topics/jobs/records?{query}"), json!({"records": [{"value": "a"}]})).await
}

#[tokio::test(start_paused = true)]
async fn a_finished_job_is_not_redriven_after_a_reset_or_in_a_new_queue() {
    for is_recreated in [false, true] {
        let frontend = start_with_queue(with_letters()).await;
        kill(&frontend, &["a"]).await;
        if is_recreated {
            assert_eq!(frontend.call("DELETE", WORK, &[], "").await.status, 204);
            put(&frontend, "work", json!({"topics": ["jobs"], "config": with_letters()})).await;
        } else {
            post(&frontend, "reset", json!({"to": "earliest"})).await;
        }
        assert_eq!(
            settle(&frontend, json!({"ack": receipts(&receive(&frontend, 10).await)})).await,
            ["done"]
        );

        kill(&frontend, &["b"]).await;
        assert_eq!(dead(&frontend).await, ["b"]);
        assert_eq!(post(&frontend, "redrive", json!({"all": true})).await["redriven"], 1);
        assert_eq!(delivered(&receive(&frontend, 10).await), [("b", 1)]);

        for prefix in ["/dry-run", ""] {
            let deletion = frontend.call("DELETE", &format!("{prefix}{WORK}.redrive"), &[], "").await;
            let refusal = deletion.problem("conflict");
            assert!(refusal["detail"].as_str().unwrap().contains("purge, reset or delete work"), "{refusal}");
        }
        assert!(dead(&frontend).await.is_empty());
    }
}

#[tokio::test(start_paused = true)]
async fn a_change_that_would_discard_dead_jobs_must_say_so() {
    let frontend = start_with_queue(with_letters()).await;
    kill(&frontend, &["a", "b"]).await;
    let replacement = json!({"topics": ["jobs"], "config": {"deliveries.max": 9}});
    for response in [
        put(&frontend, "work", replacement).await,
        alter(&frontend, "", json!({"dead.letter.topic": null})).await,
    ] {
        let refusal = response.problem("conflict");
        assert_eq!([&refusal["reason"], &refusal["actual"]], ["dead_jobs", "2"]);
        assert!(refusal["detail"].as_str().unwrap().contains("discard_dead=true"), "{refusal}");
    }
    assert_eq!(describe(&frontend).await["config"]["deliveries.max"], "5");
    assert_eq!(dead(&frontend).await, ["a", "b"]);

    alter(&frontend, "?discard_dead=true", json!({"dead.letter.topic": null})).await.ok();
    alter(&frontend, "", with_letters()).await.ok();
    assert!(dead(&frontend).await.is_empty());
    assert_eq!(frontend.values("dead").await, ["a", "b"]);
}

#[tokio::test(start_paused = true)]
async fn an_alteration_changes_only_what_it_names() {
    let frontend = start_with_queue(json!({"dead.letter.topic": "dead", "backoff.ms": 5})).await;
    let mut expected = describe(&frontend).await["config"].take();
    expected["lease.ms"] = json!("60000");
    expected["backoff.ms"] = json!("0");
    assert_eq!(
        alter(&frontend, "", json!({"lease.ms": "1m", "backoff.ms": null})).await.ok()["config"],
        expected
    );

    for config in [
        json!({}),
        json!({"lease": null}),
        json!({"lease.ms": 1}),
        json!({"priorities": "dead"}),
        json!({"dead.letter.topic": "jobs"}),
    ] {
        alter(&frontend, "", config).await.problem("invalid_value");
    }
    alter(&frontend, "s", json!({"lease.ms": 1_000})).await.problem("queue_not_found");

    assert_eq!(describe(&frontend).await["config"], expected);

    let tokens = Tokens::new(&frontend).await;
    let observer = tokens.create(vec![on_groups(&[Describe], "work")]).await;
    let blind = tokens.create(vec![on_groups(&[Alter], "work")]).await;
    let reader = tokens.create(vec![on_groups(&[Alter], "work"), on_topics(&[Read], "jobs")]).await;
    let change = r#"{"config":{"lease.ms":1000}}"#;
    for token in [&observer, &blind] {
        tokens.call("PATCH", WORK, token, change).await.problem("forbidden");
    }
    tokens
        .call("PATCH", WORK, &reader, r#"{"config":{"dead.letter.topic":"dead"}}"#)
        .await
        .problem("forbidden");
    tokens.call("PATCH", WORK, &reader, change).await.ok();
}

#[tokio::test(start_paused = true)]
async fn the_letter_of_a_removed_topic_stays_listed_and_is_sent_back_when_that_returns() {
    let frontend = start_with_queue(with_letters()).await;
    frontend.create_topic("more", 1).await;
    kill(&frontend, &["a"]).await;
    put(&frontend, "work", json!({"topics": ["more"], "config": with_letters()})).await.ok();
    let refused = post(&frontend, "redrive", json!({"all": true})).await;
    assert_eq!(refused["skipped"][0]["reason"], "its origin is not a topic of the queue");

    post(&frontend, "declare", json!({"topics": ["jobs"]})).await;
    assert_eq!(frontend.get(&format!("{WORK}/messages/jobs%2F0%2F0")).await.ok()["state"], "dead_lettered");
    assert_eq!(post(&frontend, "redrive", json!({"all": true})).await["redriven"], 1);
    assert_eq!(delivered(&receive(&frontend, 10).await), [("a", 1)]);
}

#[tokio::test(start_paused = true)]
async fn a_trigger_during_a_run_is_stored_once_if_the_key_ends_at_the_start() {
    let frontend = start_with_queue(json!({})).await;
    let is_duplicate = async || enqueue(&frontend, "once=k&once_until=start").await.ok()["duplicate"] == true;
    assert_eq!([is_duplicate().await, is_duplicate().await], [false, true]);
    let running = receive(&frontend, 10).await;
    assert_eq!([is_duplicate().await, is_duplicate().await], [false, true]);
    settle(&frontend, json!({"ack": receipts(&running)})).await;
    assert!(is_duplicate().await);
    assert_eq!(receive(&frontend, 10).await.len(), 1);

    for query in
        ["once_until=start", "once=k&once_until=end", "once=k&once_until=start&once_ms=0", "once=k&once_ms=1"]
    {
        enqueue(&frontend, query).await.problem("invalid_value");
    }
}

#[tokio::test(start_paused = true)]
async fn giving_up_the_next_run_of_a_recurring_job_warns_even_if_it_is_overdue() {
    for (action, body) in [("purge", json!({})), ("reset", json!({"to": "latest"}))] {
        for hours in [0, 48] {
            let frontend = start_with_queue(json!({})).await;
            send(&frontend, &["a"]).await;
            assert_eq!(post(&frontend, action, body.clone()).await["warning"], Value::Null);

            let next_run = json!({"records": [{"value": "a", "deliver_at": START + 86_400_000}]});
            frontend.post("/v1/topics/jobs/records?once=report", next_run).await.ok();
            frontend.metadata.advance(Duration::from_secs(hours * 3_600));
            post(&frontend, "pause", json!({})).await;

            let note =
                frontend.post(&format!("/dry-run{WORK}/{action}"), body.clone()).await.json()["note"].take();
            assert!(
                note.as_str().is_some_and(|note| note.contains("recurring job")),
                "{action} {hours}: {note}"
            );
            assert_eq!(post(&frontend, action, body.clone()).await["warning"], note);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_replay_warns_that_it_runs_a_cancelled_job_beside_its_successor() {
    let frontend = start_with_queue(json!({})).await;
    let reset = post(&frontend, "reset", json!({"to": "earliest"})).await;
    assert!(reset["warning"].as_str().unwrap().contains("same once key"), "{reset}");
}

#[tokio::test(start_paused = true)]
async fn each_way_to_discard_all_letters_needs_the_same_grants() {
    for (method, path, body) in [
        ("POST", "/purge", "{}"),
        ("POST", "/reset", r#"{"to":"latest"}"#),
        ("PATCH", "?discard_dead=true", r#"{"config":{"dead.letter.topic":null}}"#),
    ] {
        let frontend = start_with_queue(with_letters()).await;
        kill(&frontend, &["a"]).await;
        let tokens = Tokens::new(&frontend).await;
        let observer = tokens.create(vec![on_groups(&[Describe], "work"), on_topics(&[Read], "jobs")]).await;
        let worker = tokens.create(vec![on_groups(&[Group], "work"), on_topics(&[Read], "jobs")]).await;
        let owner = tokens.create(vec![on_groups(&[Alter], "work"), on_topics(&[Read], "jobs")]).await;

        let path = format!("{WORK}{path}");
        for token in [&observer, &worker] {
            tokens.call(method, &path, token, body).await.problem("forbidden");
        }
        assert_eq!(tokens.call(method, &path, &owner, body).await.ok()["counts"]["dead"], 0, "{path}");
    }
}
