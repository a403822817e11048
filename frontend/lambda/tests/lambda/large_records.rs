//! A record that a function accepts can be read through it as JSON.

use carnax_lambda_runtime_emulator::http_event::{function_url, load_balancer};
use serde_json::{Value, json};

use super::function::Function;
use super::metadata;

const RECORDS: &str = "/v1/topics/t/partitions/0/records";

fn post(path: &str, body: &Value) -> Value {
    function_url("POST", path, "", Some(&body.to_string()))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_record_is_returned_by_every_read_or_refused_by_every_append() {
    let metadata = metadata::start().await;
    let function = Function::start(&metadata, &[]).await;
    function.create_topic("t", r#"{"partitions":1,"config":{"max.message.bytes":"8000000"}}"#).await;
    let queue = json!({"topics": ["t"]}).to_string();
    assert_eq!(function.call(&function_url("PUT", "/v1/queues/q", "", Some(&queue))).await.0, 201);

    let value = "x".repeat(4_300_000);
    let mut with_key = post(RECORDS, &json!({"records": [{"value": value}]}));
    let plain = with_key.clone();
    with_key["headers"]["idempotency-key"] = "k".into();
    let atomic = post("/v1/append", &json!({"records": [{"topic": "t", "value": value}]}));
    for event in [plain, with_key, atomic] {
        let (status, problem) = function.call(&event).await;
        assert!(status == 413 && problem["detail"].as_str().unwrap().contains("Lambda"), "{problem}");
    }

    let value = &value[..3_100_000];
    assert_eq!(function.call(&post(RECORDS, &json!({"records": [{"value": value}]}))).await.0, 200);
    for (name, event, least) in [
        ("fetch", function_url("GET", RECORDS, "offset=0", None), value.len()),
        ("base64", function_url("GET", RECORDS, "encoding=base64", None), value.len() / 3 * 4),
        ("stream", function_url("GET", RECORDS, "follow&offset=0", None), value.len()),
        ("download", function_url("GET", "/v1/topics/t/records", "", None), value.len()),
        (
            "partitions",
            post("/v1/fetch", &json!({"partitions": [{"topic": "t", "partition": 0, "offset": 0}]})),
            value.len(),
        ),
        ("receive", post("/v1/queues/q/receive", &json!({})), value.len()),
    ] {
        let response = function.invoke(&event).await;
        let body = response["body"].as_str().unwrap();
        assert!(response["statusCode"] == 200 && body.len() > least, "{name}: {body:.500}");
    }

    // A load balancer has smaller responses than the function URL that has accepted the record.
    let response = function.invoke(&load_balancer("GET", RECORDS, &[("follow", "true")])).await;
    assert!(response["body"].as_str().unwrap().contains("event: problem"), "{response}");
}
