//! A function stores the attempt and the outcome of a change before it is suspended.

use carnax_lambda_runtime_emulator::http_event::function_url;
use serde_json::{Value, json};

use super::function::Function;
use super::metadata;

async fn call(function: &Function, event: &Value) -> Value {
    serde_json::from_str(function.invoke(event).await["body"].as_str().unwrap()).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_log_begins_with_the_first_token_and_names_the_caller_of_a_function() {
    let metadata = metadata::start().await;
    let function = Function::start(&metadata, &[]).await;
    function.create_topic("t", "{}").await;
    assert_eq!(metadata.segment_count().await, 0);
    let grant: carnax_core::access::Grant = "admin".parse().unwrap();
    let body = json!({"grants": [grant]}).to_string();
    let created = call(&function, &function_url("POST", "/v1/tokens", "", Some(&body))).await;
    let token: carnax_core::access::Token = created["token"].as_str().unwrap().parse().unwrap();
    let with_token = |mut event: Value| {
        event["headers"]["authorization"] = format!("Bearer {}", token.reveal()).into();
        event
    };
    call(&function, &with_token(function_url("DELETE", "/v1/topics/t", "", None))).await;
    drop(function);

    let fetch = function_url("GET", "/v1/topics/__audit/partitions/0/records", "encoding=json", None);
    let log = call(&Function::start(&metadata, &[]).await, &with_token(fetch)).await;
    let fields = |record: &Value| {
        json!(["action", "outcome", "principal", "address"].map(|name| &record["value"][name]))
    };
    let user = format!("User:{}", token.id());
    assert_eq!(
        log["records"].as_array().unwrap().iter().map(fields).collect::<Value>(),
        json!([
            ["token.create", "attempt", null, "127.0.0.1"],
            ["token.create", "success", null, "127.0.0.1"],
            ["topic.delete", "attempt", user, "127.0.0.1"],
            ["login", "allowed", user, "127.0.0.1"],
            ["topic.delete", "success", user, "127.0.0.1"],
        ])
    );
}
