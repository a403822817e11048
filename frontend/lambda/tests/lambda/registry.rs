//! Functions alone serve the schema registry, also for subjects with a slash, and convert records with its schemas.

use carnax_lambda_runtime_emulator::http_event::function_url;
use serde_json::{Value, json};

use super::function::Function;
use super::metadata;

async fn post(function: &Function, path: &str, query: &str, body: Value) -> Value {
    let response = function.invoke(&function_url("POST", path, query, Some(&body.to_string()))).await;
    assert_eq!(response["statusCode"], 200, "{response}");
    serde_json::from_str(response["body"].as_str().unwrap()).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_schema_that_one_function_registers_is_used_by_another() {
    let metadata = metadata::start().await;
    let (first, second) = (Function::start(&metadata, &[]).await, Function::start(&metadata, &[]).await);
    first.create_topic("t", "{}").await;
    let item = r#"{"type":"record","name":"Item","fields":[{"name":"n","type":"int"}]}"#;
    post(&first, "/registry/subjects/shop%2Fitem/versions", "", json!({"schema": item})).await;
    let references = json!([{"name": "Item", "subject": "shop/item", "version": 1}]);
    let list = json!({"schema": r#"{"type":"array","items":"Item"}"#, "references": references});
    post(&first, "/registry/subjects/t-value/versions", "", list).await;

    post(&second, "/v1/topics/t/records", "encoding=schema", json!({"records": [{"value": [{"n": 1}]}]}))
        .await;
    let fetched =
        post(&first, "/v1/fetch", "encoding=schema", json!({"partitions": [{"topic": "t", "partition": 0}]}))
            .await;
    let record = &fetched["partitions"][0]["records"][0];
    assert_eq!(json!([record["schema_id"], record["value"]]), json!([2, [{"n": 1}]]));
}
