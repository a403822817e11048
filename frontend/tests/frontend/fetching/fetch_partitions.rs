//! Goal: one request reads several partitions: with one metadata query, one wait, and a turn for every partition.

use std::sync::Arc;

use http::StatusCode;
use serde_json::{Value, json};

use crate::frontend::support::{Frontend, start, wait_until};

async fn append(frontend: &Frontend, topic: &str, partition: u32, value: &str) {
    let path = format!("/v1/topics/{topic}/partitions/{partition}/records");
    let response = frontend.post(&path, json!({ "records": [{ "value": value }] })).await;
    assert_eq!(response.status, StatusCode::OK, "{response:?}");
}

/// The values by partition of the request; `null` for an error.
fn values(response: &Value) -> Vec<Option<Vec<&str>>> {
    response["partitions"].as_array().unwrap().iter().map(values_in).collect()
}

fn values_in(partition: &Value) -> Option<Vec<&str>> {
    let records = partition["records"].as_array()?;
    Some(records.iter().map(|record| record["value"].as_str().unwrap()).collect())
}

#[tokio::test(start_paused = true)]
async fn one_query_plans_all_partitions_and_an_error_concerns_only_its_partition() {
    let frontend = start().await;
    frontend.create_topic("a", 3).await;
    frontend.create_topic("b", 1).await;
    append(&frontend, "a", 0, "a0").await;
    append(&frontend, "a", 2, "a2").await;
    append(&frontend, "b", 0, "b0").await;
    append(&frontend, "b", 0, "b0 again").await;
    let request = json!({ "partitions": [
        { "topic": "b", "partition": 0, "last": 1 },
        { "topic": "a", "partition": 2, "at": "earliest" },
        { "topic": "a", "partition": 1 },
        { "topic": "missing", "partition": 0 },
        { "topic": "a", "partition": 0, "offset": 9 },
    ]});

    let plans = frontend.metadata.plan_count();
    let response = frontend.post("/v1/fetch", request.clone()).await.ok();
    assert_eq!(frontend.metadata.plan_count() - plans, 1);
    let expected = [Some(vec!["b0 again"]), Some(vec!["a2"]), Some(vec![]), None, None];
    assert_eq!(values(&response), expected);
    let partitions = response["partitions"].as_array().unwrap();
    assert_eq!((&partitions[1]["topic"], &partitions[1]["partition"]), (&json!("a"), &json!(2)));
    assert_eq!((&partitions[1]["next_offset"], &partitions[1]["caught_up"]), (&json!(1), &json!(true)));
    assert_eq!(partitions[3]["error"]["code"], "topic_not_found");
    assert_eq!(partitions[4]["error"]["code"], "offset_above_high_watermark");

    for (partitions, code) in [
        (json!([]), "invalid_value"),
        (json!([{ "topic": "a", "partition": 0 }, { "topic": "a", "partition": 0 }]), "invalid_value"),
        (json!([{ "topic": "a", "partition": 0, "offset": 1, "last": 1 }]), "invalid_value"),
        (json!([{ "topic": "a" }]), "malformed"),
        (
            json!((0..1_001).map(|n| json!({ "topic": "a", "partition": n })).collect::<Vec<_>>()),
            "invalid_value",
        ),
    ] {
        frontend.post("/v1/fetch", json!({ "partitions": partitions })).await.problem(code);
    }
    frontend.stop().await;
}

#[tokio::test(start_paused = true)]
async fn partitions_with_megabytes_of_records_are_returned_as_valid_json() {
    let frontend = start().await;
    frontend.create_topic("t", 2).await;
    let large = "x".repeat(900_000);
    for partition in [0, 0, 1, 1] {
        append(&frontend, "t", partition, &large).await;
    }
    let partitions = json!([{ "topic": "t", "partition": 0 }, { "topic": "t", "partition": 1 }]);
    let request = json!({ "partitions": partitions, "max_bytes": 8_000_000 });
    let response = frontend.post("/v1/fetch", request).await.ok();
    assert!(values(&response) == vec![Some(vec![&large[..]; 2]); 2], "four large records");
    frontend.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_wait_ends_with_the_first_record_in_any_partition() {
    let frontend = Arc::new(start().await);
    frontend.create_topic("t", 5).await;
    let partitions: Vec<_> = (0..5).map(|n| json!({ "topic": "t", "partition": n })).collect();
    let plans = frontend.metadata.plan_count();
    let waiting = {
        let (frontend, partitions) = (Arc::clone(&frontend), partitions.clone());
        tokio::spawn(async move {
            let request = json!({ "partitions": partitions, "wait_ms": 25_000 });
            frontend.post("/v1/fetch", request).await.ok()
        })
    };
    wait_until("the request has planned", async || frontend.metadata.plan_count() > plans).await;
    append(&frontend, "t", 3, "woken").await;
    let response = waiting.await.unwrap();
    assert_eq!(values(&response)[3], Some(vec!["woken"]));
    assert!(frontend.metadata.plan_count() <= plans + 4, "the frontend polls");
}

#[tokio::test(start_paused = true)]
async fn partitions_take_turns_if_their_records_do_not_fit_into_one_response() {
    let frontend = start().await;
    frontend.create_topic("t", 4).await;
    let value = "x".repeat(1_000);
    for partition in 0..4 {
        append(&frontend, "t", partition, &value).await;
    }
    let partitions: Vec<_> = (0..4).map(|n| json!({ "topic": "t", "partition": n })).collect();
    let mut was_read = [false; 4];
    for _ in 0..4 {
        let request = json!({ "partitions": partitions, "max_records": 1 });
        let response = frontend.post("/v1/fetch", request).await.ok();
        let read: Vec<_> =
            values(&response).iter().map(|values| !values.as_ref().unwrap().is_empty()).collect();
        assert_eq!(read.iter().filter(|read| **read).count(), 1, "{read:?}");
        for (partition, read) in read.into_iter().enumerate() {
            was_read[partition] |= read;
            let position = &response["partitions"][partition];
            assert_eq!(position["next_offset"] == 1, read, "{position}");
        }
    }
    assert_eq!(was_read, [true; 4]);

    let ends = frontend.post("/v1/fetch", json!({ "partitions": partitions, "max_records": 0 })).await.ok();
    assert_eq!(values(&ends), vec![Some(vec![]); 4]);
    for partition in ends["partitions"].as_array().unwrap() {
        assert_eq!((&partition["next_offset"], &partition["high_watermark"]), (&json!(0), &json!(1)));
    }
    assert_eq!(frontend.metric("fetched_bytes_total").await / 1_000, 4, "only the returned records count");
    frontend.stop().await;
}
