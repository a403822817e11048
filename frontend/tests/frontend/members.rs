//! Goal: a frontend follows the membership of the metadata cluster, and falls back to its seeds.
//! Method: each member is another address of one fake node, which the test can cut.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use carnax_frontend::{Components, Frontend as Function, Settings};
use carnax_object_store::{FaultStore, MemoryStore};
use carnax_platform::entropy::SystemEntropy;
use carnax_sqs::MemoryQueues;
use carnax_test_support::TestClock;
use http::StatusCode;
use tokio::time::sleep;
use tower::ServiceExt;

use super::fake_metadata::FakeMetadata;
use super::network;
use super::relay::Relay;
use super::support::{Frontend, start_on_cluster};

/// Longer than the time between two reports.
const NEXT_REPORT: Duration = Duration::from_secs(2);

async fn start(node: &FakeMetadata, seed: &Relay) -> Frontend {
    let store = Arc::new(FaultStore::new(MemoryStore::new()));
    let frontend =
        start_on_cluster(node.clone(), store, |settings| settings.metadata = vec![seed.address.clone()])
            .await;
    frontend.create_topic("t", 1).await;
    frontend
}

/// Uses a command and a query.
async fn assert_serves(frontend: &Frontend, value: &str) {
    assert!(frontend.append("t", value).await.is_ok(), "{value}");
    assert_eq!(frontend.values("t").await.last().unwrap(), value);
    assert_eq!(frontend.get("/readyz").await.status, StatusCode::OK);
}

#[tokio::test(start_paused = true)]
async fn an_idle_frontend_outlasts_all_its_nodes_and_finds_a_cluster_behind_its_seed_again() {
    let node = FakeMetadata::start().await;
    let seed = Relay::start(&node).await;
    let second = Relay::start(&node).await;
    let third = Relay::start(&node).await;
    node.set_members(&[&seed.address]);
    let frontend = start(&node, &seed).await;

    for (old, new) in [(&seed, &second), (&second, &third)] {
        node.set_members(&[&new.address]);
        sleep(NEXT_REPORT).await;
        old.is_cut.send_replace(true);
    }
    assert_serves(&frontend, "replaced").await;

    node.set_members(&[&seed.address]);
    third.is_cut.send_replace(true);
    seed.is_cut.send_replace(false);
    sleep(NEXT_REPORT * 3).await;
    assert_serves(&frontend, "restored").await;
    assert!(!second.has_refused.load(Ordering::SeqCst), "a removed node was called");
}

#[tokio::test(start_paused = true)]
async fn a_frontend_that_cannot_reach_the_members_keeps_using_its_seed() {
    let node = FakeMetadata::start().await;
    let seed = Relay::start(&node).await;
    // Accepts connections, but does not answer.
    let (_silent, member) = network::listen().await;
    node.set_members(&[&member]);
    let frontend = start(&node, &seed).await;
    sleep(NEXT_REPORT).await;
    assert_serves(&frontend, "first").await;

    seed.is_cut.send_replace(true);
    sleep(NEXT_REPORT).await;
    seed.is_cut.send_replace(false);
    assert_serves(&frontend, "second").await;
}

#[tokio::test(start_paused = true)]
async fn a_function_without_requests_of_clients_learns_the_members_too() {
    let node = FakeMetadata::start().await;
    let seed = Relay::start(&node).await;
    let components = Components {
        clock: Arc::new(TestClock::new()),
        entropy: Arc::new(SystemEntropy),
        network: network::current(),
        object_store: Arc::new(MemoryStore::new()),
        queues: Arc::new(MemoryQueues::default()),
    };
    let settings = Settings::new(vec![seed.address.clone()], "memory://test".parse().unwrap());
    let function = Function::new(&settings, components, "function").unwrap();
    let list_topics = async || {
        let request = http::Request::get("/v1/topics").header("host", "localhost");
        function.router().oneshot(request.body(axum::body::Body::empty()).unwrap()).await.unwrap().status()
    };
    node.set_members(&[&seed.address]);
    assert_eq!(list_topics().await, StatusCode::OK);
    function.report_outcomes().await;

    node.set_members(&[&node.address]);
    function.reconnect();
    function.report_outcomes().await;
    seed.is_cut.send_replace(true);
    assert_eq!(list_topics().await, StatusCode::OK);
}
