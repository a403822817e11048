//! Goal: a job is found by its id, its position and its once key wherever it is, and a lost response uses none of its attempts.

use carnax_core::access::Operation::{Group, Write};
use serde_json::{Value, json};

use super::{RECEIVE, delivered, messages, put, receipts, receive, send, settle, start_with_queue};
use crate::frontend::access::{Tokens, on_groups, on_topics};
use crate::frontend::jobs::maintenance::worker;
use crate::frontend::support::Frontend;

const WORK: &str = "/v1/queues/work";

/// Returns whether the job was stored.
async fn enqueue(frontend: &Frontend, topic: &str, query: &str) -> bool {
    let path = format!("/v1/topics/{topic}/records?once={query}");
    frontend.post(&path, json!({"records": [{"value": query}]})).await.ok()["duplicate"] == false
}

async fn find(frontend: &Frontend, query: &str) -> Value {
    messages(&frontend.get(&format!("{WORK}/messages?once={query}")).await).pop().unwrap_or_default()
}

/// Rejects all messages, copies them to the dead-letter topic, and returns them.
async fn kill_all(frontend: &Frontend) -> Vec<Value> {
    let received = receive(frontend, 1_000).await;
    settle(frontend, json!({"reject": receipts(&received)})).await;
    worker(frontend).work().await.unwrap();
    received
}

fn ids_and_values(messages: &[Value]) -> Vec<String> {
    let mut pairs: Vec<_> =
        messages.iter().map(|message| format!("{} {}", message["id"], message["value"])).collect();
    pairs.sort();
    pairs
}

#[tokio::test(start_paused = true)]
async fn jobs_keep_their_ids_through_letters_in_several_partitions_and_another_topic() {
    let frontend = start_with_queue(json!({"dead.letter.topic": "dead"})).await;
    for topic in ["jobs", "dead"] {
        frontend
            .call("PATCH", &format!("/v1/topics/{topic}"), &[], json!({"partitions": 5}).to_string())
            .await
            .ok();
    }
    frontend.create_topic("retries", 3).await;
    put(&frontend, "work", json!({"topics": ["jobs", "retries"], "config": {"dead.letter.topic": "dead"}}))
        .await
        .ok();
    let record = |index: u32| json!({"key": (!index.is_multiple_of(4)).then(|| index.to_string()), "value": index.to_string(), "partition": index % 5});
    frontend
        .post("/v1/topics/jobs/records", json!({"records": (0..40).map(record).collect::<Value>()}))
        .await
        .ok();
    let first = kill_all(&frontend).await;
    for to in [None, Some("retries")] {
        let listed = messages(&frontend.get(&format!("{WORK}/messages?state=dead")).await);
        assert_eq!(ids_and_values(&listed), ids_and_values(&first));
        assert_eq!(
            frontend.post(&format!("{WORK}/redrive"), json!({"all": true, "to": to})).await.ok()["redriven"],
            40
        );
        let again = kill_all(&frontend).await;
        assert_eq!(ids_and_values(&again), ids_and_values(&first));
        assert!(again.iter().all(|message| message["topic"] == to.unwrap_or("jobs")), "{again:?}");
    }
    let id = &first[7]["id"];
    assert_eq!(frontend.post(&format!("{WORK}/redrive"), json!({"ids": [id]})).await.ok()["redriven"], 1);
    let [waiting] = &messages(&frontend.get(&format!("{WORK}/messages?state=waiting")).await)[..] else {
        panic!()
    };
    assert_eq!((&waiting["id"], &waiting["value"]), (id, &first[7]["value"]));
    let position = format!("retries/{}/{}", waiting["partition"], waiting["offset"]);
    assert_eq!(
        frontend.get(&format!("{WORK}/messages/{}", position.replace('/', "%2F"))).await.ok()["id"],
        *id
    );
    let results =
        frontend.post(&format!("{WORK}/cancel"), json!({"ids": [id, position]})).await.ok()["results"].take();
    assert_eq!([&results[0]["state"], &results[1]["state"]], ["cancelled"; 2]);
    assert!(receive(&frontend, 10).await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_once_key_finds_its_job_until_that_is_given_up_or_finished() {
    let frontend = start_with_queue(json!({"dead.letter.topic": "dead"})).await;
    assert_eq!(find(&frontend, "a").await, Value::Null);
    assert!(enqueue(&frontend, "jobs", "a&once_ms=0").await && enqueue(&frontend, "jobs", "b").await);
    let first = kill_all(&frontend).await;
    let found = find(&frontend, "a").await;
    assert_eq!(
        [&found["id"], &found["state"], &found["reason"]],
        [&first[0]["id"], &json!("dead_lettered"), &json!("rejected")]
    );
    assert!(!enqueue(&frontend, "jobs", "a").await);

    frontend.post(&format!("{WORK}/redrive"), json!({"ids": [found["id"]]})).await.ok();
    let again = receive(&frontend, 10).await;
    assert_eq!(find(&frontend, "a").await["state"], "leased");
    assert_eq!(settle(&frontend, json!({"ack": receipts(&again)})).await, ["done"]);
    assert_eq!(find(&frontend, "a").await, Value::Null);
    frontend.post(&format!("{WORK}/purge"), json!({})).await.ok();
    assert!(enqueue(&frontend, "jobs", "b").await);

    frontend.create_topic("urgent", 1).await;
    frontend.post(&format!("{WORK}/declare"), json!({"topics": ["urgent"]})).await.ok();
    settle(&frontend, json!({"ack": receipts(&receive(&frontend, 10).await)})).await;
    assert!(enqueue(&frontend, "urgent", "b").await);
    assert_eq!(find(&frontend, "b").await["topic"], "urgent");
    assert_eq!(find(&frontend, "b&topic=jobs").await["state"], "done");
}

#[tokio::test(start_paused = true)]
async fn a_job_that_ran_early_is_due_after_its_redrive_and_is_given_up_with_its_letter_topic() {
    let frontend = start_with_queue(json!({"dead.letter.topic": "dead"})).await;
    let probe = frontend.post("/v1/topics/dead/records", json!({"records": [{"value": "a"}]})).await.ok();
    let later = probe["results"][0]["append_time"].as_i64().unwrap() + 30 * 86_400_000;
    let records = json!({"records": [{"value": "a", "deliver_at": later}]});
    frontend.post("/v1/topics/jobs/records?once=a", records).await.ok();
    let ids = json!({"ids": ["jobs/0/0"]});
    frontend.post(&format!("{WORK}/reschedule"), ids.clone()).await.ok();
    kill_all(&frontend).await;
    assert_eq!(frontend.post(&format!("{WORK}/redrive"), ids).await.ok()["redriven"], 1);
    assert_eq!(kill_all(&frontend).await.len(), 1);

    assert!(!enqueue(&frontend, "jobs", "a").await);
    put(&frontend, "work?discard_dead=true", json!({"topics": ["jobs"]})).await.ok();
    assert!(enqueue(&frontend, "jobs", "a").await);
}

#[tokio::test(start_paused = true)]
async fn a_letter_that_a_redrive_skips_beside_another_keeps_its_key_until_it_is_discarded() {
    let frontend = start_with_queue(json!({"dead.letter.topic": "dead"})).await;
    let config = json!({"config": {"max.message.bytes": "2000"}}).to_string();
    frontend.call("PATCH", "/v1/topics/dead", &[], config).await.ok();
    frontend
        .post("/v1/topics/jobs/records?once=large", json!({"records": [{"value": "x".repeat(6_000)}]}))
        .await
        .ok();
    assert!(enqueue(&frontend, "jobs", "small").await);
    kill_all(&frontend).await;
    let response = frontend.post(&format!("{WORK}/redrive"), json!({"all": true})).await.ok();
    assert_eq!((&response["redriven"], &response["skipped"][0]["incomplete"]), (&json!(1), &json!(true)));
    assert!(!enqueue(&frontend, "jobs", "large").await);

    frontend.post(&format!("{WORK}/discard"), json!({"ids": ["jobs/0/0"]})).await.ok();
    assert!(enqueue(&frontend, "jobs", "large").await && !enqueue(&frontend, "jobs", "small").await);
}

#[tokio::test(start_paused = true)]
async fn bad_lookups_and_missing_grants_are_refused() {
    let frontend = start_with_queue(json!({})).await;
    for query in
        ["", "once=", "once=a&state=dead", "once=a&max=1", "once=a&topic=dead", "state=dead&topic=jobs"]
    {
        frontend.get(&format!("{WORK}/messages?{query}")).await.problem("invalid_value");
    }
    frontend
        .call("POST", RECEIVE, &[("carnax-attempt", "call")], "{}".to_owned())
        .await
        .problem("invalid_value");
    let tokens = Tokens::new(&frontend).await;
    let token = tokens.create(vec![on_groups(&[Group], "work"), on_topics(&[Write], "jobs")]).await;
    for path in ["messages?once=a", "messages/missing%2F0%2F0"] {
        tokens.call("GET", &format!("{WORK}/{path}"), &token, "").await.problem("forbidden");
    }
}

#[tokio::test(start_paused = true)]
async fn a_redrive_of_all_letters_leaves_those_that_are_newer_than_itself() {
    let frontend = start_with_queue(json!({"dead.letter.topic": "dead"})).await;
    send(&frontend, &["a", "b"]).await;
    kill_all(&frontend).await;
    let dead = messages(&frontend.get(&format!("{WORK}/messages?state=dead")).await);
    let died = dead[1]["failed_at"].as_i64().unwrap();
    for (began, expected) in [(died - 1, 0), (died, 1)] {
        let body = json!({"all": true, "after": format!("dead:0:0@{began}")});
        let response = frontend.post(&format!("{WORK}/redrive"), body).await.ok();
        assert_eq!((&response["redriven"], &response["more"]), (&json!(expected), &json!(false)));
    }
}

#[tokio::test(start_paused = true)]
async fn letters_stay_listed_after_a_redrive_to_their_own_topic_but_not_after_a_reset() {
    let frontend = start_with_queue(json!({})).await;
    send(&frontend, &["kept"]).await;
    kill_all(&frontend).await;
    put(&frontend, "work", json!({"topics": ["jobs"], "config": {"dead.letter.topic": "dead"}})).await.ok();
    send(&frontend, &["a", "b"]).await;
    kill_all(&frontend).await;
    let to_itself = json!({"all": true, "to": "dead"});
    frontend.post(&format!("{WORK}/redrive"), to_itself).await.problem("invalid_value");

    for to in ["earliest", "latest"] {
        let preview = frontend.post(&format!("/dry-run{WORK}/reset"), json!({"to": to})).await.json();
        assert_eq!(preview["removes"]["dead_messages"], 3, "{preview}");
    }
    frontend.post(&format!("{WORK}/reset"), json!({"to": "latest"})).await.ok();
    assert_eq!(messages(&frontend.get(&format!("{WORK}/messages?state=dead")).await).len(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_numbered_retry_gives_back_the_messages_of_lost_responses() {
    let frontend = start_with_queue(json!({"deliveries.max": 1})).await;
    send(&frontend, &["a", "b", "c"]).await;
    let attempt = async |header| {
        messages(
            &frontend
                .call("POST", RECEIVE, &[("carnax-attempt", header)], json!({"max": 2}).to_string())
                .await,
        )
    };
    let lost = attempt("call/0").await;
    assert_eq!(delivered(&attempt("other/1").await), [("c", 1)]);
    assert_eq!(attempt("call/0").await, lost, "a gateway may repeat an attempt");
    let received = attempt("call/2").await;
    assert_eq!(delivered(&received), [("a", 1), ("b", 1)]);
    assert_eq!(settle(&frontend, json!({"ack": receipts(&lost)})).await, ["lease_lost"; 2]);
    assert_eq!(settle(&frontend, json!({"ack": receipts(&received)})).await, ["done"; 2]);
}
