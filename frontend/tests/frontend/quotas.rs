//! Goal: requests beyond a quota are rejected with a waiting time and without side effects, other callers are not
//! affected, and usage is reported per token.
//! Method: a frontend with a fake metadata node. Tests advance the frontend's clock instead of waiting.

use std::time::Duration;

use carnax_core::access::Operation::{Describe, Read, Write};
use carnax_core::quota::Quotas;
use http::StatusCode;
use serde_json::{Value, json};

use super::access::{Tokens, on_topics};
use super::support::{Frontend, Response, start};

const ONE: &str = r#"{"records":[{"value":"0123456789"}]}"#;
const SECOND: Duration = Duration::from_secs(1);

/// Checks that the request exceeded a quota and returns the waiting time in seconds.
fn retry_after(response: &Response) -> u64 {
    retry_after_for("quota_exceeded", response)
}

fn retry_after_for(reason: &str, response: &Response) -> u64 {
    assert_eq!(response.status, StatusCode::TOO_MANY_REQUESTS, "{response:?}");
    let problem = response.problem("too_many_requests");
    assert_eq!(problem["reason"], reason);
    assert_eq!((&problem["side_effects"], &problem["retryable"]), (&json!("none"), &json!(true)));
    let seconds = response.header("retry-after").parse().unwrap();
    assert_eq!(problem["retry_after_seconds"], seconds);
    seconds
}

async fn set_quota(frontend: &Frontend, admin: &str, topic: &str, entries: Value) {
    let body = json!({ "config": entries }).to_string();
    let bearer = format!("Bearer {admin}");
    let path = format!("/v1/topics/{topic}");
    frontend.call("PATCH", &path, &[("authorization", &bearer)], body).await.ok();
    // The frontend reloads the configuration of the topic after this time.
    frontend.clock.advance(Duration::from_secs(600));
}

#[tokio::test(start_paused = true)]
async fn quotas_of_a_token_do_not_affect_other_tokens_and_usage_is_reported_per_token() {
    let frontend = start().await;
    frontend.create_topic("t", 1).await;
    let tokens = Tokens::new(&frontend).await;
    let quotas = Quotas {
        produce_bytes_per_second: Some(10),
        fetch_requests_per_second: Some(2),
        fetch_bytes_per_second: Some(50),
        ..Quotas::default()
    };
    let grants = || vec![on_topics(&[Read, Write, Describe], "t")];
    let limited = tokens.create_with_quotas(grants(), quotas).await;
    let unlimited = tokens.create(grants()).await;
    let append = async |token: &str| tokens.call("POST", "/v1/topics/t/records", token, ONE).await;
    let fetch =
        async |token: &str| tokens.call("GET", "/v1/topics/t/partitions/0/records?offset=0", token, "").await;
    append(&limited).await.ok();
    let wait = retry_after(&append(&limited).await);
    assert_eq!(wait, (ONE.len() as u64 - 10).div_ceil(10) + u64::from(ONE.len().is_multiple_of(10)));
    append(&unlimited).await.ok();
    frontend.clock.advance(SECOND * u32::try_from(wait).unwrap());
    append(&limited).await.ok();

    let read = fetch(&limited).await.ok();
    assert!(!read["records"].as_array().unwrap().is_empty());
    // A fetch always returns one batch, even if it exceeds the remaining quota.
    let wait = retry_after(&fetch(&limited).await);
    fetch(&unlimited).await.ok();
    frontend.clock.advance(SECOND * u32::try_from(wait).unwrap());
    fetch(&limited).await.ok();

    let response = fetch(&unlimited).await.ok();
    assert_eq!(response["records"].as_array().unwrap().len(), 3, "rejected requests append nothing");

    let usage = tokens.call("GET", "/v1/usage", &tokens.admin, "").await.ok();
    let of = |token: &str| {
        let id = token.split('_').nth(1).unwrap();
        let rows = usage["tokens"].as_array().unwrap();
        rows.iter().find(|row| row["token"] == id).unwrap_or_else(|| panic!("{usage}"))["traffic"].clone()
    };
    assert_eq!((&of(&limited)["records_in"], &of(&unlimited)["records_in"]), (&json!(2), &json!(1)));
    assert_eq!(of(&unlimited)["records_out"], 6);
    let bytes = |token: &str| of(token)["bytes_in"].as_u64().unwrap();
    assert!(bytes(&limited) > bytes(&unlimited) && bytes(&unlimited) > 0, "{usage}");
    assert_eq!(bytes(&limited) + bytes(&unlimited), usage["traffic"]["bytes_in"].as_u64().unwrap());
}

#[tokio::test(start_paused = true)]
async fn quotas_of_a_topic_apply_to_all_callers_and_can_be_changed_at_run_time() {
    let frontend = start().await;
    frontend.create_topic("t", 1).await;
    frontend.create_topic("other", 1).await;
    let tokens = Tokens::new(&frontend).await;
    let admin = tokens.admin.as_str();
    set_quota(&frontend, admin, "t", json!({"quota.produce.requests.per.second": "1"})).await;
    let append = async |topic: &str, key: &str| {
        let headers = [("authorization", format!("Bearer {admin}")), ("idempotency-key", key.to_owned())];
        let headers: Vec<_> = headers.iter().map(|(name, value)| (*name, value.as_str())).collect();
        frontend.call("POST", &format!("/v1/topics/{topic}/records"), &headers, ONE.to_owned()).await
    };
    append("t", "a").await.ok();
    assert_eq!(retry_after(&append("t", "b").await), 1);
    append("other", "c").await.ok();
    let both = json!({"records":[{"topic":"t","value":"1"},{"topic":"other","value":"2"}]}).to_string();
    retry_after(&tokens.call("POST", "/v1/append", admin, &both).await);
    frontend.clock.advance(SECOND);
    tokens.call("POST", "/v1/append", admin, &both).await.ok();
    retry_after(&append("t", "b").await);

    set_quota(&frontend, admin, "t", json!({"quota.produce.requests.per.second": "-1"})).await;
    for key in ["b", "d", "e"] {
        append("t", key).await.ok();
    }
    let read = tokens.call("GET", "/v1/topics/t/partitions/0/records?offset=0", admin, "").await;
    assert_eq!(read.ok()["records"].as_array().unwrap().len(), 5);

    // The bytes of a request, including headers, count towards the topics of its records.
    set_quota(&frontend, admin, "t", json!({"quota.produce.bytes.per.second": "100"})).await;
    let large = json!({"records":[
        {"topic":"t","value":"1","headers":[["h", "x".repeat(350)]]},
        {"topic":"other","value":"2"},
    ]});
    tokens.call("POST", "/v1/append", admin, &large.to_string()).await.ok();
    let small = json!({"records":[{"topic":"t","value":"1"},{"topic":"other","value":"2"}]});
    assert_eq!(retry_after(&tokens.call("POST", "/v1/append", admin, &small.to_string()).await), 3);
    append("other", "f").await.ok();

    let wrong = json!({"config": {"quota.fetch.bytes.per.second": "much"}}).to_string();
    let response = tokens.call("PATCH", "/v1/topics/t", admin, &wrong).await;
    assert!(response.status.is_client_error(), "{response:?}");
}

#[tokio::test(start_paused = true)]
async fn appends_are_rejected_while_the_cluster_has_too_many_slices() {
    let frontend = start().await;
    frontend.create_topic("t", 1_001).await;
    let limit = json!({"settings": {"slices.max": "1000"}}).to_string();
    frontend.call("PATCH", "/v1/cluster/settings", &[], limit).await.ok();
    let append = async |partitions: std::ops::Range<u32>| {
        let records: Vec<_> =
            partitions.map(|number| json!({"topic": "t", "partition": number, "value": "v"})).collect();
        frontend.call("POST", "/v1/append", &[], json!({ "records": records }).to_string()).await
    };
    append(0..1_000).await.ok();
    let response = append(1_000..1_001).await;
    assert_eq!(retry_after_for("limit_reached", &response), 10);
    let problem = response.json();
    assert_eq!(problem["limit"], 1_000);
    assert!(problem["detail"].as_str().unwrap().contains("slices.max"), "{problem}");
    frontend.call("DELETE", "/v1/topics/t/partitions/0/records?before=1", &[], "").await.ok();
    append(1_000..1_001).await.ok();
    frontend.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_token_that_has_used_up_its_share_does_not_stop_another_one() {
    let frontend = start().await;
    frontend.create_topic("t", 1).await;
    let limit = json!({"settings": {"idempotency.max": "10"}}).to_string();
    frontend.call("PATCH", "/v1/cluster/settings", &[], limit).await.ok();
    let tokens = Tokens::new(&frontend).await;
    let greedy = tokens.create(vec![on_topics(&[Write], "t")]).await;
    let append = async |token: &str, key: u32| {
        let (bearer, key) = (format!("Bearer {token}"), key.to_string());
        frontend
            .call(
                "POST",
                "/v1/topics/t/records",
                &[("authorization", bearer.as_str()), ("idempotency-key", key.as_str())],
                ONE,
            )
            .await
    };
    for key in 0..8 {
        append(&greedy, key).await.ok();
    }
    let response = append(&greedy, 8).await;
    assert_eq!(retry_after_for("share_used_up", &response), 10);
    assert!(
        response.json()["detail"].as_str().unwrap().starts_with("share of idempotency.max used up"),
        "{response:?}"
    );
    append(&tokens.admin, 8).await.ok();
}

#[tokio::test(start_paused = true)]
async fn the_search_for_a_key_counts_towards_the_quota_of_bytes() {
    let frontend = start().await;
    frontend.create_topic("t", 1).await;
    let others = vec![json!({"key": "other", "value": "x".repeat(1_000)}); 10];
    frontend.post("/v1/topics/t/records", json!({"records": others})).await.ok();
    let tokens = Tokens::new(&frontend).await;
    let quotas = Quotas { fetch_bytes_per_second: Some(50), ..Quotas::default() };
    let limited = tokens.create_with_quotas(vec![on_topics(&[Read], "t")], quotas).await;
    let search = async || tokens.call("GET", "/v1/topics/t/key?key=rare&offset=0", &limited, "").await;

    assert_eq!(search().await.ok()["records"], json!([]));
    let wait = retry_after(&search().await);
    frontend.clock.advance(SECOND * u32::try_from(wait).unwrap());
    search().await.ok();
}
