//! A cluster keeps its feature level while nodes of two versions run. The level can be raised when all nodes support
//! the new one, and is never lowered.

mod automatic;

use std::time::Duration;

use carnax_core::access::{Grant, Names, Operation, Token};
use carnax_core::error_code::ErrorCode;
use carnax_core::problem::Problem;
use carnax_core::quota::Quotas;
use carnax_metadata_state::FeatureLevel;
use carnax_platform::rpc::CallError;
use carnax_rpc::{ClusterStatus, ClusterUpgraded, CreateToken, ExchangeNotices, FindToken, UpgradeCluster};
use carnax_test_support::{simulate, wait_until};
use hyper::client::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo};

use crate::cluster::TestCluster;
use crate::writer::Writer;

const OLD: u32 = FeatureLevel::FLOOR.0;
const NEW: u32 = FeatureLevel::CURRENT.0;

/// A token that needs the new level.
fn token() -> CreateToken {
    let groups = Some(Names::Prefix(String::new()));
    let token = Token::from_random(1, [1, 1]);
    CreateToken {
        id: token.id().clone(),
        hash: token.hash(),
        description: String::new(),
        grants: vec![
            Grant::admin(),
            Grant { operations: [Operation::Alter].into(), topics: None, groups, cluster: false },
        ],
        expires: None,
        quotas: Quotas::default(),
        only_without_admin: false,
        keys: None,
    }
}

async fn upgrade(cluster: &TestCluster, to: Option<u32>, dry_run: bool) -> Result<ClusterUpgraded, Problem> {
    cluster.call(UpgradeCluster { to, dry_run }).await
}

async fn notices(cluster: &TestCluster) -> String {
    cluster.call(ExchangeNotices { notices: Vec::new() }).await.unwrap().notices.concat()
}

async fn wait_for_notice(cluster: &TestCluster, text: &str) {
    wait_until(text, async || notices(cluster).await.contains(text)).await;
}

/// Waits until the leader knows the supported levels of all nodes.
async fn wait_for_levels(cluster: &TestCluster, levels: &[u32]) {
    let known = |status: &ClusterStatus| {
        let mut known: Vec<_> = status.nodes.iter().filter_map(|node| node.feature_level_max).collect();
        known.sort_unstable();
        status.leader.is_some() && status.leader == status.answered_by && known == levels
    };
    cluster.wait(&format!("levels {levels:?}"), known).await;
}

#[test]
fn nodes_are_upgraded_one_by_one_before_the_level_is_raised_permanently() {
    simulate(async {
        let mut cluster = TestCluster::new(3);
        cluster.feature_level_max = Some(OLD);
        cluster.start_all().await;
        let mut writer = Writer::open(&cluster, "t").await;
        writer.commit(&cluster).await;
        let early = cluster.call(token()).await.unwrap_err();
        assert_eq!(early.code, ErrorCode::FeatureLevelTooLow, "{early}");

        cluster.feature_level_max = None;
        let steps = [[OLD, OLD, NEW], [OLD, NEW, NEW], [NEW, NEW, NEW]];
        for (node, levels) in steps.into_iter().enumerate() {
            cluster.stop_node(node).await;
            cluster.start_node(node);
            wait_for_levels(&cluster, &levels).await;
            writer.commit(&cluster).await;
            // Old nodes must be able to read the log, whichever version leads.
            cluster.call(token()).await.unwrap_err();
            if levels[0] == OLD {
                let refused = upgrade(&cluster, None, false).await.unwrap_err();
                assert_eq!(refused.code, ErrorCode::Conflict, "{refused}");
            }
        }
        let dry = upgrade(&cluster, None, true).await.unwrap();
        assert_eq!((dry.from, dry.to, dry.raised, dry.lacking.len()), (OLD, NEW, false, 0));
        wait_for_notice(&cluster, "`carnax cluster upgrade` raises it now").await;
        let same = upgrade(&cluster, Some(OLD), false).await.unwrap();
        assert_eq!((same.from, same.to), (OLD, OLD), "a request for the old level raises nothing");
        cluster.call(token()).await.unwrap_err();
        let raised = upgrade(&cluster, None, false).await.unwrap();
        assert_eq!((raised.from, raised.to, raised.raised), (OLD, NEW, true));
        cluster.call(token()).await.unwrap();
        assert_eq!(notices(&cluster).await, "");
        assert_eq!(cluster.call(FindToken::new(None)).await.unwrap().count, 1);
        assert_eq!(
            upgrade(&cluster, None, false).await.unwrap().from,
            NEW,
            "repeating the upgrade has no effect"
        );
        let lower = upgrade(&cluster, Some(OLD), false).await.unwrap_err();
        assert!(lower.code == ErrorCode::Conflict && lower.detail.contains("never lowered"), "{lower}");
        writer.commit(&cluster).await;

        // A hold that comes too late stops its node with an explanation.
        cluster.feature_level_max = Some(OLD);
        cluster.stop_node(0).await;
        cluster.start_node(0);
        let error = format!("{:?}", cluster.ended(0).await);
        assert!(
            error.contains(&format!("needs feature level {NEW}")) && error.contains("remove the option"),
            "{error}"
        );
        writer.commit(&cluster).await;
    });
}

#[test]
fn an_unreachable_node_prevents_raising_the_level() {
    simulate(async {
        let mut cluster = TestCluster::new(3);
        cluster.feature_level_max = Some(OLD);
        cluster.start_all().await;
        cluster.feature_level_max = None;
        for node in 0..2 {
            cluster.stop_node(node).await;
            cluster.start_node(node);
            cluster.wait_for_voters(3).await;
        }
        wait_for_levels(&cluster, &[OLD, NEW, NEW]).await;
        let lacking = upgrade(&cluster, Some(NEW), false).await.unwrap_err();
        assert!(lacking.detail.contains(&format!("knows feature levels up to {OLD}")), "{lacking}");
        cluster.kill_node(2);
        cluster.leader().await;
        // The leader does not know which version the stopped node will run next.
        let silent = upgrade(&cluster, Some(NEW), false).await.unwrap_err();
        assert_eq!(silent.code, ErrorCode::Conflict, "{silent}");
        cluster.start_node(2);
        wait_for_levels(&cluster, &[NEW, NEW, NEW]).await;
        upgrade(&cluster, Some(NEW), false).await.unwrap();

        cluster.kill_node(2);
        let silence_max = ClusterStatus::SILENCE_MAX.as_millis();
        let is_silent = |status: &ClusterStatus| {
            status
                .nodes
                .iter()
                .any(|node| node.last_heard_millis.is_some_and(|millis| u128::from(millis) > silence_max))
        };
        cluster.wait("a node is silent", is_silent).await;
        let repeated = upgrade(&cluster, Some(NEW), false).await.unwrap();
        assert_eq!((repeated.from, repeated.to), (NEW, NEW));
    });
}

/// Sends the headers of a report of a frontend with this level to a node, which may relay them. Returns the response.
async fn old_call(cluster: &TestCluster, node: usize, level: Option<u32>, relay_to: Option<usize>) -> String {
    let stream = cluster.network.connect(&cluster.nodes[node].address).await.unwrap();
    let (mut sender, connection) =
        http2::handshake(TokioExecutor::new(), TokioIo::new(stream)).await.unwrap();
    tokio::spawn(connection);

    let mut request = hyper::Request::post("http://node/carnax.v1/ReportFrontend")
        .header("content-type", "application/grpc");
    if let Some(level) = level {
        request = request.header("carnax-level", level);
    }
    if let Some(leader) = relay_to {
        request = request.header("carnax-relay", &cluster.nodes[leader].address);
    }
    let response = sender.send_request(request.body(String::new()).unwrap()).await.unwrap();
    format!("{:?}", response.headers()).replace("%20", " ")
}

#[test]
fn a_frontend_below_the_level_of_the_cluster_or_without_one_is_refused() {
    simulate(async {
        let mut cluster = TestCluster::new(1);
        cluster.feature_level_max = Some(OLD);
        cluster.start_all().await;
        cluster.wait_for_level(OLD).await;

        for (level, is_refused) in [(None, true), (Some(OLD - 1), true), (Some(OLD), false)] {
            let response = old_call(&cluster, 0, level, None).await;
            assert_eq!(response.contains("frontend too old"), is_refused, "{level:?}: {response}");
        }
    });
}

async fn check_upgrade_must_wait(cluster: &TestCluster, leader: usize, reason: &str) {
    let request = UpgradeCluster { to: Some(NEW), dry_run: false };
    let answer = cluster.channel(leader).call(request, Duration::from_secs(5)).await;
    let Err(CallError::Refused(problem)) = answer else { panic!("{answer:?}") };
    assert!(problem.code == ErrorCode::Unavailable && problem.detail.contains(reason), "{problem}");
}

#[test]
fn an_upgrade_waits_while_an_old_frontend_may_run_without_a_connection_to_the_leader() {
    simulate(async {
        let mut cluster = TestCluster::new(3);
        cluster.feature_level_max = Some(OLD);
        cluster.start_all().await;
        cluster.feature_level_max = None;
        for node in 0..3 {
            cluster.stop_node(node).await;
        }
        cluster.start_all().await;
        wait_for_levels(&cluster, &[NEW, NEW, NEW]).await;
        let leader = cluster.leader().await;
        check_upgrade_must_wait(&cluster, leader, "the leader is new").await;

        assert!(upgrade(&cluster, None, true).await.unwrap().lacking.is_empty());
        old_call(&cluster, (leader + 1) % 3, Some(OLD), Some(leader)).await;
        check_upgrade_must_wait(&cluster, leader, "reaches the leader through another node").await;

        let raised = upgrade(&cluster, None, false).await.unwrap();
        assert_eq!((raised.from, raised.to, raised.raised), (OLD, NEW, true));
    });
}
