//! What operators and other HTTP clients see of transactions.

use std::time::Duration;

use carnax_core::access::Operation;
use kafka_protocol::messages::{AddOffsetsToTxnRequest, GroupId};
use serde_json::{Value, json};

use super::{ABORT, COMMIT, PRODUCER_FENCED, Producer, Protocol, start_with_topics, text};
use crate::frontend::access::{Tokens, on_groups, on_topics};
use crate::frontend::support::{Frontend, Response};

/// The ids of a list, and its `next_after`.
fn ids(response: &Response) -> Value {
    let page = response.ok();
    let ids = page["transactions"].as_array().unwrap().iter().map(|row| row["transactional_id"].clone());
    json!([ids.collect::<Vec<_>>(), page["next_after"]])
}

/// The high watermark and the end of the topic `a`.
async fn bounds(frontend: &Frontend) -> Value {
    let topic = frontend.get("/v1/topics/a").await.ok();
    let partition = &topic["partition_offsets"][0];
    json!([partition["high_watermark"], partition["end_offset"]])
}

async fn add_group(producer: &mut Producer, group: &str) {
    let request = AddOffsetsToTxnRequest::default()
        .with_transactional_id(producer.id.clone())
        .with_producer_id(producer.producer_id)
        .with_producer_epoch(producer.epoch)
        .with_group_id(GroupId(text(group)));
    assert_eq!(producer.kafka.call(3, &request).await.error_code, 0);
}

#[tokio::test(start_paused = true)]
async fn an_operator_finds_and_aborts_the_transaction_that_readers_wait_for() {
    const PATH: &str = "/v1/transactions/app%2F1";
    let frontend = start_with_topics().await;
    let mut producer = Producer::open(&frontend, "app/1", Protocol::V1).await;
    producer.send("a", "committed").await;
    assert_eq!(producer.end(COMMIT).await, 0);
    assert_eq!(producer.add("b").await, 0);
    producer.send("a", "open").await;
    add_group(&mut producer, "g").await;
    frontend.append("a", "behind").await.unwrap();
    assert_eq!(bounds(&frontend).await, json!([1, 3]));
    let deletion = frontend.call("DELETE", "/dry-run/v1/topics/a", &[], "").await.json();
    assert_eq!(deletion["removes"]["records"], 3, "a dry run counts the records behind the transaction");
    assert_eq!(frontend.get("/v1/cluster").await.ok()["notices"], Value::Null);

    frontend.metadata.advance(Duration::from_secs(90));
    let notices = frontend.get("/v1/cluster").await.ok()["notices"].to_string();
    assert!(notices.contains("has been open for 90 s"), "{notices}");
    let described = frontend.get(PATH).await.ok();
    assert_eq!((&described["state"], &described["number"]), (&json!("ongoing"), &json!(2)));
    assert_eq!(described["open_ms"].as_u64().unwrap() / 1_000, 90);
    let partitions =
        json!([{"topic": "a", "partition": 0, "first_offset": 1}, {"topic": "b", "partition": 0}]);
    assert_eq!((&described["partitions"], &described["groups"]), (&partitions, &json!(["g"])));

    let abort = async |body| frontend.post(&format!("{PATH}/abort"), body).await.ok()["aborted"] == true;
    assert!(!abort(json!({"number": 1})).await, "that transaction has ended");
    assert_eq!(frontend.values("a").await, ["committed"]);
    assert!(abort(json!({"number": 2})).await);
    assert!(!abort(json!({})).await);
    assert_eq!(producer.end(COMMIT).await, PRODUCER_FENCED);
    assert_eq!(frontend.values("a").await, ["committed", "behind"]);
    assert_eq!(bounds(&frontend).await, json!([3, 3]));
    let described = frontend.get(PATH).await.ok();
    assert_eq!((&described["state"], &described["open_ms"]), (&json!("complete_abort"), &Value::Null));
    assert_eq!(frontend.get("/v1/cluster").await.ok()["notices"], Value::Null);

    frontend.get("/v1/transactions/unknown").await.problem("transaction_not_found");
    frontend.post("/v1/transactions/unknown/abort", json!({})).await.problem("transaction_not_found");
    frontend.get("/v1/transactions/a%0Ab").await.problem("invalid_value");
    frontend.stop().await;
}

#[tokio::test(start_paused = true)]
async fn lists_have_filters_and_pages_and_show_only_what_the_token_may_describe() {
    let frontend = start_with_topics().await;
    Producer::open(&frontend, "x-idle", Protocol::V1).await;
    for (id, topic) in [("w", "a"), ("x-1", "b"), ("x-2", "a"), ("y", "b")] {
        let mut producer = Producer::open(&frontend, id, Protocol::V1).await;
        producer.send(topic, id).await;
        add_group(&mut producer, "x-readers").await;
        add_group(&mut producer, "others").await;
    }
    for (query, expected) in [
        ("", json!([["w", "x-1", "x-2", "x-idle", "y"], null])),
        ("open=true&prefix=x-", json!([["x-1", "x-2"], null])),
        ("topic=a", json!([["w", "x-2"], null])),
        ("limit=2&after=w", json!([["x-1", "x-2"], "x-2"])),
    ] {
        assert_eq!(ids(&frontend.get(&format!("/v1/transactions?{query}")).await), expected, "{query}");
    }
    frontend.get("/v1/transactions?limit=0").await.problem("invalid_value");
    frontend.get("/v1/transactions?topic=unknown").await.problem("topic_not_found");

    let tokens = Tokens::new(&frontend).await;
    let grants = vec![on_groups(&[Operation::Describe], "x-"), on_topics(&[Operation::Read], "a")];
    let token = tokens.create(grants).await;
    let get = async |path: &str| tokens.call("GET", &format!("/v1/transactions{path}"), &token, "").await;
    assert_eq!(ids(&get("?limit=3").await), json!([["x-1", "x-2", "x-idle"], null]));
    get("?topic=b").await.problem("forbidden");
    let described = get("/x-1").await.ok();
    assert_eq!((&described["partitions"], &described["groups"]), (&json!([]), &json!(["x-readers"])));
    frontend.stop().await;
}

#[tokio::test(start_paused = true)]
async fn fetches_pass_holes_and_stop_before_open_records() {
    let frontend = start_with_topics().await;
    let mut producer = Producer::open(&frontend, "x", Protocol::V2).await;
    for (value, outcome) in [("0", ABORT), ("1", COMMIT), ("2", ABORT), ("3", COMMIT), ("4", ABORT)] {
        producer.send("a", value).await;
        assert_eq!(producer.end(outcome).await, 0);
    }
    producer.send("a", "5").await;
    frontend.append("a", "6").await.unwrap();
    // The values, the next offset and whether it is caught up.
    let fetch = async |query: &str| {
        let page = frontend.get(&format!("/v1/topics/a/partitions/0/records?{query}")).await.ok();
        let values = page["records"].as_array().unwrap().iter().map(|record| record["value"].clone());
        json!([values.collect::<Vec<_>>(), page["next_offset"], page["caught_up"]])
    };
    assert_eq!(fetch("offset=0&max_records=1").await, json!([["1"], 2, false]));
    assert_eq!(fetch("offset=2").await[0], json!(["3"]));
    // An append has returned the offset 6, so it is valid, although it cannot be read yet.
    for (query, next) in [("offset=4&wait_ms=30000", 5), ("at=latest", 5), ("offset=6", 6), ("offset=7", 7)] {
        assert_eq!(fetch(query).await, json!([[], next, true]), "{query}");
    }
    frontend.get("/v1/topics/a/partitions/0/records?offset=8").await.problem("offset_above_high_watermark");
    let (fetched, error) = tokio::join!(fetch("offset=5&wait_ms=30000"), producer.end(ABORT));
    assert_eq!((fetched, error), (json!([["6"], 7, true]), 0));
    frontend.stop().await;
}
