//! Goal: writers that wait for responses use the savings of the PUT budget. Without savings, they learn why they are slow,
//! over HTTP and Kafka, and so does the operator at any frontend.
//! Method: a budget of one request per second, which is used up at once, and writers that wait for each response.

use carnax_core::record::Compression;
use carnax_frontend_log::append::PUT_ALLOWANCES;
use carnax_object_store::ObjectStore;
use serde_json::json;

use super::client::{KafkaClient, produce, text};
use super::{on_any_port, start_with};
use crate::frontend::support::{Frontend, Response, batch, wait_until};

async fn append(frontend: &Frontend) -> Response {
    let body = r#"{"records":[{"value":"x"}]}"#;
    let response = frontend.call("POST", "/v1/topics/a/records", &[("user-agent", "shop/1.0")], body).await;
    response.ok();
    response
}

async fn notices(frontend: &Frontend) -> Vec<String> {
    let cluster = frontend.get("/v1/cluster").await.ok();
    serde_json::from_value(cluster["notices"].clone()).unwrap_or_default()
}

async fn start() -> Frontend {
    let frontend = start_with(|settings| {
        on_any_port(settings);
        settings.append.puts_per_second = Some(1.0);
    })
    .await;
    frontend.metadata.list_frontends();
    frontend.create_topic("a", 1).await;
    frontend.create_topic("b", 1).await;
    frontend
}

#[tokio::test(start_paused = true)]
async fn a_loop_spends_the_start_allowance() {
    let frontend = start().await;
    wait_until("the allowance is claimed", async || {
        append(&frontend).await;
        frontend.metric("saved_puts").await > 3_000
    })
    .await;
    let saved = frontend.metric("saved_puts").await;
    wait_until("the savings have paid for 100 uploads", async || {
        for _ in 0..20 {
            append(&frontend).await;
        }
        frontend.metric("saved_puts").await < saved - 100
    })
    .await;
    frontend.store.inner().head(PUT_ALLOWANCES).await.unwrap();
    frontend.stop().await;
}

#[tokio::test(start_paused = true)]
async fn writers_that_wait_for_the_budget_are_named_with_the_remedies() {
    let frontend = start().await;
    let all_claimed = json!({"format_version": 1, "claimed_at": vec![4_000_000_000_000_i64; 3]}).to_string();
    frontend.store.inner().compare_and_swap(PUT_ALLOWANCES, None, all_claimed.into()).await.unwrap();
    let other = frontend.start_another().await;

    let first = append(&frontend).await;
    let timing = first.header("server-timing");
    assert!(timing.starts_with("append;dur=") && timing.ends_with(", put-budget;dur=0.0"), "{timing}");
    assert_eq!(frontend.metric("put_budget_wait_seconds_sum").await, 0);
    assert!(notices(&other).await.is_empty());

    let names_remedies = |response: Response| response.header("server-timing").contains("--puts-per-second");
    wait_until("an append waits", async || names_remedies(append(&frontend).await)).await;
    let mut kafka = KafkaClient::connect(&frontend).await;
    kafka.client_id = Some(text("connector-producer-shop-0"));
    let request = produce("b", batch(&["x"], Compression::None));
    wait_until("both writers are reported", async || {
        tokio::join!(append(&frontend), kafka.call(9, &request));
        notices(&other).await.len() == 2
    })
    .await;

    let notices = notices(&other).await;
    let expected = [
        ["topic a from client \"shop/1.0\" at 127.0.0.1, ", "more records in each request"],
        ["topic b from client \"connector-producer-shop-0\" at 127.0.0.1, ", "producer.override.batch.size="],
    ];
    for (notice, parts) in notices.iter().zip(expected) {
        for part in parts.into_iter().chain([
            "saved budget is spent",
            "append.durability=quorum",
            "from 1, for up to $12.96 a month",
        ]) {
            assert!(notice.contains(part), "{part} is missing in: {notice}");
        }
    }
    let without_wait = frontend.metric("put_budget_wait_seconds_bucket{le=\"0.0005\"}").await;
    assert!(frontend.metric("put_budget_wait_seconds_count").await > without_wait);
    other.stop().await;
    frontend.stop().await;
}
