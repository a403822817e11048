//! The leader raises the level after a wait without old nodes and frontends.

use std::time::Duration;

use carnax_rpc::TransferLeadership;
use carnax_test_support::{simulate, wait_until};
use tokio::time::sleep;

use super::{NEW, OLD, notices, old_call, token, wait_for_notice};
use crate::cluster::TestCluster;

const WAIT: Duration = Duration::from_secs(30);

/// A cluster of the previous version, whose first `upgraded` nodes were then replaced one by one.
async fn rolled(nodes: usize, upgraded: usize) -> TestCluster {
    let mut cluster = TestCluster::new(nodes);
    cluster.feature_level_max = Some(OLD);
    cluster.upgrade_wait = WAIT;
    cluster.start_all().await;
    cluster.wait_for_level(OLD).await;

    for node in 0..upgraded {
        cluster.restart_with_level(node, NEW).await;
        cluster.wait_for_voters(nodes).await;
    }
    cluster
}

async fn level(cluster: &TestCluster) -> u32 {
    let status = cluster.wait("a level", |status| status.feature_level.is_some()).await;
    status.feature_level.unwrap()
}

async fn lead(cluster: &TestCluster, node: usize) {
    let address = &cluster.nodes[node].address;
    wait_until("the transfer", async || {
        let status = cluster.wait_for_voters(cluster.nodes.len()).await;
        let to = status.nodes.iter().find(|known| known.address == *address).map(|known| known.node);
        status.leader == to || cluster.call(TransferLeadership { to }).await.is_ok()
    })
    .await;
}

#[test]
fn a_hold_on_a_follower_or_the_leader_keeps_the_level_until_it_is_removed() {
    simulate(async {
        let mut cluster = rolled(3, 2).await;
        for leader in [0, 2] {
            lead(&cluster, leader).await;
            sleep(WAIT * 2).await;
            assert_eq!(level(&cluster).await, OLD);
            let notice = notices(&cluster).await;
            assert!(notice.contains(&cluster.nodes[2].address), "{notice}");
            assert!(notice.contains("without --feature-level-max"), "{notice}");
        }

        cluster.restart_with_level(2, NEW).await;
        wait_for_notice(&cluster, "the level rises in").await;
        assert_eq!(level(&cluster).await, OLD, "the time of the hold does not count");
        cluster.wait_for_level(NEW).await;
        cluster.call(token()).await.unwrap();
        assert_eq!(notices(&cluster).await, "");
    });
}

#[test]
fn the_wait_ends_although_each_leader_is_restarted_sooner() {
    simulate(async {
        let mut cluster = rolled(3, 3).await;
        for _ in 0..6 {
            sleep(WAIT / 3).await;
            let leader = cluster.leader().await;
            cluster.restart_with_level(leader, NEW).await;
        }
        assert_eq!(level(&cluster).await, NEW);
    });
}

#[test]
fn a_function_that_calls_only_a_follower_now_and_then_keeps_the_level() {
    simulate(async {
        let cluster = rolled(3, 3).await;
        let follower = (cluster.leader().await + 1) % 3;
        for _ in 0..6 {
            old_call(&cluster, follower, Some(OLD), None).await;
            sleep(WAIT / 2).await;
        }
        assert_eq!(level(&cluster).await, OLD);
        wait_for_notice(&cluster, "an old frontend on ").await;

        // A raise takes nothing from a frontend that is refused already.
        wait_until("the raise", async || {
            old_call(&cluster, follower, Some(OLD - 1), None).await;
            level(&cluster).await == NEW
        })
        .await;
    });
}

#[test]
fn a_node_that_is_down_delays_the_raise_until_it_returns() {
    simulate(async {
        let mut cluster = rolled(3, 3).await;
        wait_for_notice(&cluster, "the level rises in").await;
        cluster.kill_node(2);
        sleep(WAIT * 2).await;
        assert_eq!(level(&cluster).await, OLD);
        wait_for_notice(&cluster, "does not answer: start it, or remove it").await;

        cluster.start_node(2);
        cluster.wait_for_level(NEW).await;
    });
}

#[test]
fn a_node_without_a_wait_has_the_new_level_when_it_is_ready() {
    for stored in [5, OLD] {
        simulate(async move {
            let mut cluster = TestCluster::new(1);
            cluster.feature_level_max = Some(stored);
            cluster.start_all().await;
            wait_until("the old node", async || cluster.readiness(0).await.starts_with("HTTP/1.1 200")).await;

            cluster.upgrade_wait = Duration::ZERO;
            cluster.restart_with_level(0, NEW).await;
            wait_until("the new node", async || cluster.readiness(0).await.starts_with("HTTP/1.1 200")).await;
            assert_eq!(level(&cluster).await, NEW);
        });
    }
}
