//! Goal: the id from an append names its job in every request, and the states and counts agree with what has happened.

use std::time::Duration;

use carnax_core::access::Operation::{Group, Read, Write};
use serde_json::{Value, json};

use super::{describe, messages, put, receive, send, settle, start_with_queue};
use crate::frontend::access::{Tokens, on_groups, on_topics};
use crate::frontend::jobs::maintenance::worker;
use crate::frontend::support::{Frontend, Response};

const WITH_IDS: [(&str, &str); 2] = [("content-type", "application/json"), ("carnax-ids", "true")];

async fn append(frontend: &Frontend, records: Value) -> Vec<Value> {
    let response = frontend
        .call("POST", "/v1/topics/jobs/records", &WITH_IDS, json!({"records": records}).to_string())
        .await;
    response.ok()["ids"].as_array().unwrap().clone()
}

async fn post(frontend: &Frontend, action: &str, body: Value) -> Response {
    frontend.post(&format!("/v1/queues/work/{action}"), body).await
}

/// The state of each message after a request.
async fn change(frontend: &Frontend, action: &str, body: Value) -> Vec<Value> {
    let response = post(frontend, action, body).await.ok();
    response["results"].as_array().unwrap().iter().map(|result| result["state"].clone()).collect()
}

async fn get(frontend: &Frontend, id: &Value) -> Response {
    frontend.get(&format!("/v1/queues/work/messages/{}", id.as_str().unwrap())).await
}

async fn dead(frontend: &Frontend) -> Vec<Value> {
    let listed = messages(&frontend.get("/v1/queues/work/messages?state=dead").await);
    assert_eq!(describe(frontend).await["counts"]["dead"], listed.len());
    listed
}

#[tokio::test(start_paused = true)]
async fn each_record_gets_its_id_also_from_a_repeated_append() {
    let frontend = start_with_queue(json!({})).await;
    frontend.create_topic("wide", 8).await;
    put(&frontend, "work", json!({"topics": ["jobs", "wide"]})).await.ok();
    for (path, topics) in
        [("/v1/topics/wide/records", &[][..]), ("/v1/append", &["wide", "wide", "jobs"][..])]
    {
        let record = |index: usize| {
            let mut record = json!({"value": index.to_string(), "key": (!index.is_multiple_of(4)).then(|| format!("k{index}"))});
            if !topics.is_empty() {
                record["topic"] = topics[index % 3].into();
            }
            record
        };
        let body = json!({"records": (0..20).map(record).collect::<Value>()}).to_string();
        let headers = [WITH_IDS[0], WITH_IDS[1], ("idempotency-key", path)];
        let first = frontend.call("POST", path, &headers, body.clone()).await.ok();
        let partitions = json!({"partitions": 9 + topics.len()}).to_string();
        frontend.call("PATCH", "/v1/topics/wide", &[], partitions).await.ok();
        let again = frontend.call("POST", path, &headers, body).await.ok();
        assert_eq!((&again["duplicate"], &again["ids"]), (&json!(true), &first["ids"]));
        for index in 0..20 {
            assert_eq!(get(&frontend, &first["ids"][index]).await.ok()["value"], index.to_string());
        }
    }
    let plain = frontend.post("/v1/topics/jobs/records", json!({"records": [{"value": "a"}]})).await.ok();
    let id = format!("{}-0-{}", plain["topic_id"].as_str().unwrap(), plain["results"][0]["base_offset"]);
    assert_eq!((plain.get("ids"), &get(&frontend, &json!(id)).await.ok()["value"]), (None, &json!("a")));
}

#[tokio::test(start_paused = true)]
async fn jobs_are_cancelled_and_rescheduled_and_an_empty_append_acknowledges() {
    let frontend = start_with_queue(json!({"order": "key"})).await;
    let probe = frontend.post("/v1/topics/dead/records", json!({"records": [{"value": "a"}]})).await.ok();
    let later = probe["results"][0]["append_time"].as_i64().unwrap() + 3_600_000;
    let job = |key: &str, time: Option<i64>| json!({"key": key, "value": key, "deliver_at": time});
    let ids = append(
        &frontend,
        json!([job("a", None), job("b", None), job("c", Some(later)), job("a", Some(later))]),
    )
    .await;
    let received = receive(&frontend, 10).await;
    assert_eq!(received.iter().map(|message| &message["id"]).collect::<Vec<_>>(), [&ids[0], &ids[1]]);
    let scheduled = get(&frontend, &ids[2]).await.ok();
    assert_eq!((&scheduled["state"], &scheduled["due_at"]), (&json!("scheduled"), &json!(later)));

    assert_eq!(
        change(&frontend, "cancel", json!({"ids": [ids[2], ids[1], ids[2]]})).await,
        ["cancelled", "interrupted", "cancelled"]
    );
    for records in [json!([]), json!([{"topic": "dead", "value": "result"}])] {
        frontend
            .post("/v1/append", json!({"records": records, "ack": [received[1]["receipt"]]}))
            .await
            .problem("lease_lost");
    }
    assert_eq!(
        change(&frontend, "reschedule", json!({"ids": [ids[0], ids[3]]})).await,
        ["leased", "waiting"]
    );
    assert!(receive(&frontend, 10).await.is_empty(), "its key is leased");
    for _ in 0..2 {
        let acknowledged =
            frontend.post("/v1/append", json!({"records": [], "ack": [received[0]["receipt"]]})).await;
        assert_eq!(acknowledged.ok(), json!({"results": [], "duplicate": false}));
    }
    assert_eq!(
        change(&frontend, "reschedule", json!({"ids": [ids[0], ids[3]], "deliver_at": later})).await,
        ["done", "scheduled"]
    );
    assert_eq!(
        describe(&frontend).await["counts"],
        json!({"waiting": 0, "scheduled": 1, "leased": 0, "dead": 0})
    );
    frontend.metadata.advance(Duration::from_secs(3_601));
    assert_eq!(
        receive(&frontend, 10).await.iter().map(|message| &message["id"]).collect::<Vec<_>>(),
        [&ids[3]]
    );
    assert_eq!(describe(&frontend).await["cancelled"], 2);
}

#[tokio::test(start_paused = true)]
async fn dead_jobs_have_one_count_with_and_without_a_dead_letter_topic() {
    for topic in ["", "dead"] {
        let frontend = start_with_queue(json!({"dead.letter.topic": topic})).await;
        put(&frontend, "other", json!({"topics": ["jobs"], "config": {"dead.letter.topic": topic}})).await;
        send(&frontend, &["a", "b", "c", "d"]).await;
        let foreign = messages(&frontend.post("/v1/queues/other/receive", json!({})).await);
        frontend.post("/v1/queues/other/settle", json!({"reject": [foreign[0]["receipt"]]})).await.ok();
        let received = receive(&frontend, 10).await;
        settle(&frontend, json!({"reject": super::receipts(&received)})).await;
        for _ in 0..2 {
            worker(&frontend).work().await.unwrap();
        }
        let listed = dead(&frontend).await;
        assert!(
            listed.len() == 4 && listed.iter().all(|message| message["failed_at"].is_i64()),
            "{listed:?}"
        );
        let original = get(&frontend, &received[0]["id"]).await.ok();
        assert_eq!(original["state"], if topic.is_empty() { "dead" } else { "dead_lettered" });
        assert_eq!(post(&frontend, "redrive", json!({"ids": [listed[1]["id"]]})).await.ok()["redriven"], 1);
        assert_eq!(dead(&frontend).await.len(), 3);
        assert_eq!(
            change(&frontend, "cancel", json!({"ids": [listed[2]["id"]]})).await,
            [original["state"].clone()]
        );
        assert_eq!(change(&frontend, "discard", json!({"ids": [listed[2]["id"]]})).await, ["discarded"]);
        assert_eq!(dead(&frontend).await.len(), 2);
        let purged = post(&frontend, "purge", json!({})).await.ok();
        assert_eq!(purged["counts"], json!({"waiting": 0, "scheduled": 0, "leased": 0, "dead": 0}));
        assert!(dead(&frontend).await.is_empty() && receive(&frontend, 10).await.is_empty());
        assert!(
            post(&frontend, "reset", json!({"to": "earliest"})).await.ok()["backlog"].as_u64() >= Some(4)
        );
    }
}

#[tokio::test(start_paused = true)]
async fn the_id_from_the_append_leads_to_the_dead_letter() {
    let frontend = start_with_queue(json!({"dead.letter.topic": "dead"})).await;
    send(&frontend, &["a", "b", "c"]).await;
    let received = receive(&frontend, 10).await;
    let rejection = |message: &Value| json!({"receipt": message["receipt"], "error": message["value"]});
    settle(&frontend, json!({"reject": received.iter().map(rejection).collect::<Value>()})).await;
    worker(&frontend).work().await.unwrap();
    let (first, second) = (&received[0]["id"], &received[1]["id"]);
    let shown = get(&frontend, second).await.ok();
    assert_eq!([&shown["state"], &shown["error"], &shown["reason"]], ["dead_lettered", "b", "rejected"]);
    assert_eq!((&shown["id"], &shown["deliveries"]), (second, &json!(1)));
    assert_eq!(shown["letter_id"], dead(&frontend).await[1]["letter_id"]);

    assert_eq!(change(&frontend, "discard", json!({"ids": [first]})).await, ["discarded"]);
    for redriven in [1, 0] {
        let response = post(&frontend, "redrive", json!({"ids": [first, second]})).await.ok();
        assert_eq!(response["redriven"], redriven);
    }
    let left = dead(&frontend).await;
    assert!(left.len() == 1 && left[0]["value"] == "c", "{left:?}");
    let again = receive(&frontend, 10).await;
    assert!(again.len() == 1 && again[0]["value"] == "b" && again[0]["id"] == *second, "{again:?}");
    let shown = get(&frontend, second).await.ok();
    assert_eq!((shown.get("letter_id"), &shown["state"]), (None, &json!("leased")));
    assert_eq!(get(&frontend, first).await.ok()["state"], "discarded");
}

#[tokio::test(start_paused = true)]
async fn the_search_for_a_dead_letter_without_a_stored_origin_has_a_limit() {
    let frontend = crate::frontend::support::start().await;
    frontend.metadata.strip_units(|unit| unit.originals.clear());
    let frontend = super::with_queue(frontend, json!({"dead.letter.topic": "dead"})).await;
    for _ in 0..20 {
        let records = vec![json!({"value": "other"}); 1_000];
        frontend.post("/v1/topics/dead/records", json!({"records": records})).await.ok();
    }
    send(&frontend, &["a"]).await;
    let received = receive(&frontend, 1).await;
    settle(&frontend, json!({"reject": super::receipts(&received)})).await;
    worker(&frontend).work().await.unwrap();
    let id = &received[0]["id"];
    assert_eq!(get(&frontend, id).await.ok()["state"], "dead_lettered");
    for action in ["discard", "redrive"] {
        let problem = post(&frontend, action, json!({"ids": [id]})).await.problem("invalid_value");
        assert!(problem["detail"].as_str().unwrap().contains("use the id of the letter"), "{problem}");
    }
}

#[tokio::test(start_paused = true)]
async fn bad_ids_and_missing_grants_are_refused() {
    let frontend = start_with_queue(json!({})).await;
    let id = append(&frontend, json!([{"value": "a"}])).await.remove(0);
    let unknown = json!(format!("{}1", id.as_str().unwrap()));
    assert_eq!(get(&frontend, &unknown).await.problem("invalid_value")["reason"], "unknown_message");
    for body in [
        json!({"ids": []}),
        json!({"ids": ["jobs/0/x"]}),
        json!({"ids": [id, unknown]}),
        json!({"ids": vec![&id; 1_001]}),
    ] {
        post(&frontend, "cancel", body).await.problem("invalid_value");
    }
    post(&frontend, "reschedule", json!({"ids": [id], "deliver_at": 60})).await.problem("invalid_value");
    assert_eq!(get(&frontend, &id).await.ok()["state"], "waiting");
    frontend.call("DELETE", "/v1/topics/jobs", &[], String::new()).await;
    frontend.create_topic("jobs", 1).await;
    let current = json!({"ids": append(&frontend, json!([{"value": "b"}])).await});
    assert_eq!(get(&frontend, &id).await.problem("topic_not_found")["reason"], "foreign_message");

    let tokens = Tokens::new(&frontend).await;
    let (group, read) = (on_groups(&[Group], "work"), on_topics(&[Read], "jobs"));
    for grants in [vec![group.clone(), on_topics(&[Write], "jobs")], vec![read.clone()]] {
        let token = tokens.create(grants).await;
        for (action, body) in [
            ("cancel", current.to_string()),
            ("purge", String::new()),
            ("reset", r#"{"to":"latest"}"#.to_owned()),
        ] {
            tokens
                .call("POST", &format!("/v1/queues/work/{action}"), &token, &body)
                .await
                .problem("forbidden");
        }
    }
    let token = tokens.create(vec![group, read]).await;
    tokens.call("POST", "/v1/queues/work/cancel", &token, &current.to_string()).await.ok();
}

#[tokio::test(start_paused = true)]
async fn concurrent_declarations_lose_no_topic_and_no_setting() {
    let frontend = start_with_queue(json!({"order": "key"})).await;
    frontend.create_topic("more", 1).await;
    let declare = |topic| post(&frontend, "declare", json!({"topics": [topic], "config": {"order": "none"}}));
    let (first, second) = tokio::join!(declare("dead"), declare("more"));
    assert!(first.status == 200 && second.status == 200, "{first:?} {second:?}");
    let queue = describe(&frontend).await;
    assert_eq!(
        (&queue["topics"], &queue["config"]["order"]),
        (&json!(["dead", "jobs", "more"]), &json!("key"))
    );
    let created = frontend
        .post("/v1/queues/new/declare", json!({"topics": ["jobs"], "config": {"order": "key"}}))
        .await;
    assert!(created.status == 201 && created.json()["config"]["order"] == "key", "{created:?}");
}
