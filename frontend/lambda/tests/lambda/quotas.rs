//! The environments of a function share their quotas.

use carnax_core::access::Grant;
use carnax_lambda_runtime_emulator::http_event::function_url;
use serde_json::json;

use super::function::Function;
use super::metadata;

#[tokio::test(flavor = "multi_thread")]
async fn each_environment_waits_for_the_debt_of_all() {
    let metadata = metadata::start().await;
    let open = Function::start(&metadata, &[]).await;
    open.create_topic("t", "{}").await;
    let token = json!({"grants": [Grant::admin()], "quotas": {"produce_bytes_per_second": 100}}).to_string();
    let (_, created) = open.call(&function_url("POST", "/v1/tokens", "", Some(&token))).await;
    let append = |bytes| {
        let records = json!({"records": [{"value": "x".repeat(bytes)}]}).to_string();
        let mut event = function_url("POST", "/v1/topics/t/records", "", Some(&records));
        event["headers"]["authorization"] = format!("Bearer {}", created["token"].as_str().unwrap()).into();
        event
    };
    // The quota of 1,000 s.
    assert_eq!(open.call(&append(100_000)).await.0, 200);
    for _ in 0..2 {
        let other = Function::start(&metadata, &[]).await;
        assert_eq!(other.call(&append(1)).await.0, 200, "an environment learns the debt after its first use");
        let refused = other.invoke(&append(1)).await;
        assert_eq!(refused["statusCode"], 429, "{refused}");
        let wait: u64 = refused["headers"]["retry-after"].as_str().unwrap().parse().unwrap();
        assert!((500..1_100).contains(&wait), "{refused}");
    }
}
