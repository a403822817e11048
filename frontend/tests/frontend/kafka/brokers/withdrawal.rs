//! Goal: a frontend that loses the object store or the metadata nodes attracts no clients, unless it is the last one.
//! Method: two frontends; the store of one fails, or the relay between it and the metadata node is closed.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use carnax_core::access::Operation;
use carnax_frontend::Settings;
use carnax_object_store::{Fault, FaultRates, FaultStore, MemoryStore, Verb};
use http::StatusCode;
use kafka_protocol::messages::FindCoordinatorRequest;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::super::client::{KafkaClient, text};
use super::super::on_any_port;
use super::metadata;
use crate::frontend::access::{Tokens, on_cluster};
use crate::frontend::fake_metadata::FakeMetadata;
use crate::frontend::fetching::streams::Events;
use crate::frontend::network;
use crate::frontend::relay::Relay;
use crate::frontend::support::{DEADLINE, Frontend, in_time, start_on_cluster, wait_until};

const RECORDS: &str = "/v1/topics/t/partitions/0/records?offset=0";

/// Starts a frontend with its own store.
async fn start(metadata: &FakeMetadata, change: impl FnOnce(&mut Settings)) -> Frontend {
    metadata.list_frontends();
    let store = Arc::new(FaultStore::new(MemoryStore::new()));
    start_on_cluster(metadata.clone(), store, |settings| {
        on_any_port(settings);
        settings.calls.deadline = Duration::from_secs(2);
        settings.calls.try_timeout = Duration::from_secs(1);
        change(settings);
    })
    .await
}

async fn wait_for_brokers(frontend: &Frontend, count: usize) {
    let mut kafka = KafkaClient::connect(frontend).await;
    wait_until("the broker list changes", async || metadata(&mut kafka, "").await.brokers.len() == count)
        .await;
}

async fn wait_for_readiness(frontend: &Frontend, status: &str) {
    wait_until(status, async || frontend.get("/readyz").await.json()["status"] == status).await;
}

fn fail_store(frontend: &Frontend) {
    frontend.store.set_rates(FaultRates { before_per_mille: 1_000, ..FaultRates::default() });
}

#[tokio::test(start_paused = true)]
async fn a_frontend_without_the_store_withdraws_until_a_probe_succeeds_and_the_last_one_stays() {
    let node = FakeMetadata::start().await;
    let first = start(&node, |settings| settings.append.upload_deadline = DEADLINE / 2).await;
    let second = start(&node, |settings| settings.append.upload_deadline = Duration::from_secs(1)).await;
    first.create_topic("t", 8).await;
    wait_for_brokers(&first, 2).await;
    assert_eq!(first.store.calls_total(), 0, "a healthy frontend sends no probes");
    let mut connected = KafkaClient::connect(&first).await;
    let stream = Events::open(&first, RECORDS, None).await;

    first.store.script(Verb::PutIfAbsent, [Fault::delay(2 * DEADLINE)]);
    fail_store(&first);
    first.append("t", "a").await.unwrap_err().problem("object_store_unavailable");
    first.get("/readyz").await.problem("object_store_unavailable");
    assert_eq!(first.metric("object_store_unreachable").await, 1);
    connected.assert_closed().await;
    assert!(!stream.rest().await.contains("event: problem"), "the client reconnects");
    first
        .call("GET", RECORDS, &[("accept", "text/event-stream")], "")
        .await
        .problem("object_store_unavailable");
    wait_for_brokers(&second, 1).await;
    let coordinator = FindCoordinatorRequest::default().with_key(text("group"));
    let coordinator = KafkaClient::connect(&first).await.call(2, &coordinator).await;
    assert_eq!(coordinator.port, i32::from(second.kafka.unwrap().port()));

    // If no frontend reaches the store, they all stay: they still serve what needs no store.
    fail_store(&second);
    second.append("t", "b").await.unwrap_err().problem("object_store_unavailable");
    wait_for_readiness(&second, "degraded").await;
    wait_for_readiness(&first, "degraded").await;
    wait_for_brokers(&second, 2).await;
    let reasons = second.get("/v1/cluster").await.ok()["reasons"].to_string();
    assert!(reasons.contains("object store unusable"), "{reasons}");

    for frontend in [&first, &second] {
        frontend.store.set_rates(FaultRates::default());
        wait_for_readiness(frontend, "ready").await;
    }
    assert_eq!(first.append("t", "c").await.unwrap(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_frontend_whose_uploads_are_denied_withdraws_and_returns_without_a_client() {
    let node = FakeMetadata::start().await;
    let (denied, other) = (start(&node, |_| ()).await, start(&node, |_| ()).await);
    denied.create_topic("t", 1).await;
    wait_for_brokers(&other, 2).await;
    let mut connected = KafkaClient::connect(&denied).await;

    denied.store.deny(&[Verb::PutIfAbsent]);
    denied.append("t", "a").await.unwrap_err().problem("object_store_unavailable");
    connected.assert_closed().await;
    wait_for_brokers(&other, 1).await;
    let detail = denied.get("/readyz").await.problem("object_store_unavailable")["detail"].to_string();
    assert!(detail.contains("access denied"), "{detail}");
    assert_eq!(denied.metric("object_store_unreachable").await, 1);

    denied.store.deny(&[]);
    wait_for_brokers(&other, 2).await;
    assert_eq!(denied.append("t", "b").await.unwrap(), 0);
}

#[tokio::test(start_paused = true)]
async fn denied_reads_fail_a_probe_and_a_download_and_show_in_the_status() {
    let writer = start(&FakeMetadata::start().await, |_| ()).await;
    writer.create_topic("t", 1).await;
    writer.append("t", "a").await.unwrap();
    let reader = writer.start_another().await;
    reader.append("t", "b").await.unwrap();
    let store = Arc::clone(&writer.store);
    writer.stop().await;

    store.deny(&[Verb::Get]);
    reader.get("/v1/cluster?probe_object_store=true").await.problem("object_store_unavailable");
    let mut download = network::connect(&reader.address).await;
    download.write_all(b"GET /v1/topics/t/records HTTP/1.1\r\nhost: localhost\r\n\r\n").await.unwrap();
    let mut response = String::new();
    in_time("the connection ends", download.read_to_string(&mut response)).await.unwrap();
    assert!(response.contains("download failed") && response.contains("access denied"), "{response}");
    let reasons = async || reader.get("/v1/cluster").await.ok()["reasons"].to_string();
    wait_until("the status has the cause", async || reasons().await.contains("access denied")).await;

    store.deny(&[]);
    wait_until("the status is clear", async || !reasons().await.contains("object store")).await;
    assert_eq!(reader.values("t").await, ["a", "b"]);
}

#[tokio::test(start_paused = true)]
async fn a_frontend_without_the_nodes_ends_its_waiting_requests_and_still_has_metrics() {
    let node = FakeMetadata::start().await;
    let relay = Relay::start(&node).await;
    let other = start(&node, |_| ()).await;
    wait_for_brokers(&other, 1).await;
    let frontend = start(&node, |settings| settings.metadata = vec![relay.address.clone()]).await;
    frontend.create_topic("t", 1).await;
    wait_for_brokers(&other, 2).await;
    let mut connected = KafkaClient::connect(&frontend).await;
    let stream = Events::open(&frontend, RECORDS, None).await;

    let plans = node.plan_count();
    let long_poll = format!("{RECORDS}&wait_ms=30000");
    let (polled, ()) = tokio::join!(frontend.get(&long_poll), async {
        wait_until("the long poll waits", async || node.plan_count() > plans).await;
        relay.is_cut.send_replace(true);
    });
    polled.problem("no_quorum");
    connected.assert_closed().await;
    KafkaClient::connect(&frontend).await.assert_closed().await;
    assert!(!stream.rest().await.contains("event: problem"), "the client reconnects");
    let detail = frontend.get("/readyz").await.problem("no_quorum")["detail"].to_string();
    assert!(detail.contains(&relay.address), "{detail}");
    frontend.clock.advance(Duration::from_secs(60));
    assert_eq!(frontend.metric("metadata_leader_unreachable").await, 1);

    relay.is_cut.send_replace(false);
    wait_for_readiness(&frontend, "ready").await;
    // The failed lookup of tokens is cached for a moment.
    frontend.clock.advance(Duration::from_secs(1));
    wait_for_brokers(&frontend, 2).await;
}

#[tokio::test(start_paused = true)]
async fn without_a_quorum_tokens_that_are_in_use_get_metrics_and_the_status_but_nothing_else() {
    let node = FakeMetadata::start().await;
    let frontend = start(&node, |_| ()).await;
    let tokens = Tokens::new(&frontend).await;
    let scraper = tokens.create(vec![on_cluster(Operation::Describe)]).await;
    let unseen = tokens.create(vec![on_cluster(Operation::Describe)]).await;
    let status = async |path, token: &str| tokens.call("GET", path, token, "").await.status;
    assert_eq!(status("/metrics", &scraper).await, StatusCode::OK);

    node.set_quorum_lost(true);
    frontend.clock.advance(Duration::from_secs(60));
    wait_until("the outage is known", async || status("/metrics", &scraper).await == StatusCode::OK).await;
    assert_eq!(status("/v1/cluster", &scraper).await, StatusCode::OK);
    assert_eq!(status("/v1/usage", &scraper).await, StatusCode::SERVICE_UNAVAILABLE);
    assert_eq!(status("/metrics", &unseen).await, StatusCode::SERVICE_UNAVAILABLE);
    assert_eq!(frontend.get("/metrics").await.status, StatusCode::SERVICE_UNAVAILABLE);
    let (start, last) = scraper.split_at(scraper.len() - 1);
    let wrong_secret = format!("{start}{}", if last == "a" { "b" } else { "a" });
    assert_eq!(status("/metrics", &wrong_secret).await, StatusCode::UNAUTHORIZED);
    frontend.clock.advance(Duration::from_secs(11 * 60));
    assert_eq!(status("/metrics", &scraper).await, StatusCode::SERVICE_UNAVAILABLE, "no longer in use");
}

#[tokio::test(start_paused = true)]
async fn a_command_waits_for_a_node_that_is_starting() {
    let node = FakeMetadata::start().await;
    let relay = Relay::start(&node).await;
    relay.is_cut.send_replace(true);
    let frontend = start(&node, |settings| {
        settings.metadata = vec![relay.address.clone()];
        settings.calls.deadline = DEADLINE;
        settings.serves_only_itself = true;
    })
    .await;
    tokio::join!(frontend.create_topic("t", 1), async {
        wait_until("the request waits", async || frontend.metric("requests").await == 2).await;
        for _ in 0..3 {
            relay.has_refused.store(false, Ordering::SeqCst);
            wait_until("a connection is closed", async || relay.has_refused.load(Ordering::SeqCst)).await;
        }
        relay.is_cut.send_replace(false);
    });
}

#[tokio::test(start_paused = true)]
async fn the_commit_feed_moves_with_the_queries() {
    let (isolated, healthy) = (FakeMetadata::start().await, FakeMetadata::start().await);
    let addresses = vec![isolated.address.clone(), healthy.address.clone()];
    let frontend = start(&isolated, |settings| settings.metadata = addresses).await;
    wait_until("the feed is open", async || isolated.has_open_feed()).await;
    isolated.set_quorum_lost(true);
    frontend.get("/v1/topics").await.ok();
    wait_until("the feed has moved", async || healthy.has_open_feed() && !isolated.has_open_feed()).await;
}
