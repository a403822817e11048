//! Goal: a frontend serves nothing from a cluster below the floor of feature levels, says what to do, and recovers by itself.
//! Method: a fake metadata node that reports another status.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use carnax_core::id::{Incarnation, NodeId};
use carnax_core::object_key;
use carnax_frontend::{Components, Settings};
use carnax_object_store::{FaultStore, MemoryStore, ObjectStore as _};
use carnax_platform::entropy::SystemEntropy;
use carnax_rpc::{ClusterStatus, level};
use carnax_sqs::MemoryQueues;
use carnax_test_support::TestClock;
use http::{Request, StatusCode};
use kafka_protocol::messages::{ApiVersionsRequest, MetadataRequest};
use tokio::time::sleep;
use tower::ServiceExt;

use super::bootstrapped_store::BootstrappedStore;
use super::fake_metadata::FakeMetadata;
use super::jobs::maintenance::incarnation_document;
use super::kafka::client::KafkaClient;
use super::kafka::on_any_port;
use super::network;
use super::support::{Frontend, start_on_cluster, start_with, wait_until};

fn unfinished_upgrade(status: &mut ClusterStatus) {
    status.feature_level = Some(level::FLOOR - 1);
    status.feature_level_max = Some(level::FLOOR);
}

fn without_levels(status: &mut ClusterStatus) {
    status.feature_level = None;
    status.feature_level_max = None;
}

fn at_floor(status: &mut ClusterStatus) {
    status.feature_level = Some(level::FLOOR);
    status.feature_level_max = Some(level::FLOOR);
}

async fn node(change: fn(&mut ClusterStatus)) -> FakeMetadata {
    let metadata = FakeMetadata::start().await;
    metadata.change_status(change);
    metadata
}

async fn start(change: fn(&mut ClusterStatus)) -> Frontend {
    start_on_cluster(node(change).await, Arc::new(FaultStore::new(MemoryStore::new())), on_any_port).await
}

/// A frontend without a listener and a monitor, as a Lambda function creates it.
async fn function(metadata: &FakeMetadata) -> carnax_frontend::Frontend {
    let store = Arc::new(FaultStore::new(MemoryStore::new()));
    store.put_if_absent(object_key::INCARNATION, incarnation_document(Incarnation(1)).into()).await.unwrap();

    let mut settings = Settings::new(vec![metadata.address.clone()], "memory://test".parse().unwrap());
    settings.serves_only_itself = true;
    settings.watch_commits_on_demand = true;
    let components = Components {
        clock: Arc::new(TestClock::new()),
        entropy: Arc::new(SystemEntropy),
        network: network::current(),
        object_store: Arc::new(BootstrappedStore::new(store)),
        queues: Arc::new(MemoryQueues::default()),
    };
    carnax_frontend::Frontend::new(&settings, components, "function").unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_frontend_refuses_everything_until_the_level_rises() {
    for change in [unfinished_upgrade, without_levels] {
        let frontend = start(change).await;
        let applied = frontend.metadata.applied();

        for (method, path) in
            [("GET", "/readyz"), ("GET", "/v1/cluster"), ("GET", "/v1/topics"), ("PUT", "/v1/topics/t")]
        {
            let problem = frontend.call(method, path, &[], "").await.problem("unavailable");
            let detail = problem["detail"].as_str().unwrap();
            for advice in ["feature level", "`carnax cluster upgrade`", "upgrade the metadata nodes"] {
                assert!(detail.contains(advice), "{path}: {detail}");
            }
        }
        KafkaClient::connect(&frontend).await.assert_closed().await;
        assert_eq!(frontend.get("/healthz").await.status, StatusCode::OK);

        // Background tasks get time for their calls.
        sleep(Duration::from_secs(120)).await;
        assert_eq!(frontend.metadata.applied(), applied);

        frontend.metadata.change_status(at_floor);
        frontend.clock.advance(Duration::from_secs(1));
        assert_eq!(frontend.get("/readyz").await.status, StatusCode::OK);
        frontend.create_topic("t", 1).await;
        assert_eq!(frontend.append("t", "a").await.unwrap(), 0);

        let mut kafka = KafkaClient::connect(&frontend).await;
        assert_eq!(kafka.call(3, &ApiVersionsRequest::default()).await.error_code, 0);
        let described = kafka.call(9, &MetadataRequest::default().with_topics(None)).await;
        assert!(described.cluster_id.is_some() && described.topics.len() == 1, "{described:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_request_waits_for_nodes_that_start_or_raise_the_level() {
    let starting = |status: &mut ClusterStatus| status.feature_level = None;
    let raising = |status: &mut ClusterStatus| status.feature_level = Some(level::FLOOR - 1);

    for change in [starting, raising] {
        let frontend = start(change).await;
        let finish = async {
            wait_until("the frontend asks again", async || frontend.metadata.status_queries() > 10).await;
            frontend.metadata.change_status(at_floor);
        };
        tokio::join!(frontend.create_topic("t", 1), finish);
    }
}

#[tokio::test(start_paused = true)]
async fn a_follower_that_lags_does_not_decide() {
    let follower = node(|status| {
        unfinished_upgrade(status);
        status.leader = Some(NodeId(2));
    });
    let addresses = vec![follower.await.address, node(at_floor).await.address];

    let frontend = start_with(|settings| settings.metadata = addresses).await;
    frontend.get("/v1/topics").await.ok();
}

#[tokio::test(start_paused = true)]
async fn the_jobs_of_a_function_wait_for_the_level_too() {
    let metadata = node(unfinished_upgrade).await;
    let function = function(&metadata).await;
    function.check_bucket_early();

    let error = function.maintenance().run_due_jobs(&|| false).await.unwrap_err();
    assert!(format!("{error:?}").contains("feature level of the cluster too low"), "{error:?}");

    metadata.change_status(at_floor);
    function.maintenance().run_due_jobs(&|| false).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_function_learns_the_level_from_the_query_of_its_bucket_check() {
    let mut queries = Vec::new();
    for requests in [0, 2] {
        let metadata = node(at_floor).await;
        let function = function(&metadata).await;
        function.check_bucket_early();

        for _ in 0..requests {
            let request = Request::get("http://localhost/v1/topics").body(Body::empty()).unwrap();
            assert_eq!(function.router().oneshot(request).await.unwrap().status(), StatusCode::OK);
        }
        function.wait_until_idle().await;
        queries.push(metadata.status_queries());
    }
    assert_eq!(queries[0], queries[1]);
}
