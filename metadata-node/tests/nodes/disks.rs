//! A node whose disk is nearly full gives up leadership and refuses writes, but still votes and follows, and recovers
//! without a restart.

use std::time::Duration;

use carnax_core::error_code::{ErrorCode, SideEffects};
use carnax_core::offset::Offset;
use carnax_platform::rpc::CallError;
use carnax_rpc::{ClusterStatus, DescribeCluster, TransferLeadership};
use carnax_test_support::{simulate, wait_for_ok, wait_until};

use crate::cluster::TestCluster;
use crate::writer::{Writer, base_offset};

const GIB: u64 = 1 << 30;

async fn status(cluster: &TestCluster, node: usize) -> Option<ClusterStatus> {
    cluster.channel(node).call(DescribeCluster {}, Duration::from_secs(1)).await.ok()
}

async fn until_full(cluster: &TestCluster, node: usize, full: bool) {
    wait_until("the node reports the state of its disk", async || {
        status(cluster, node).await.is_some_and(|status| status.disk_full == full)
    })
    .await;
}

/// Waits until one of these nodes leads, and returns it.
async fn until_led_by(cluster: &TestCluster, nodes: &[usize]) -> usize {
    wait_for_ok("another leader", async || {
        let leader = cluster.leader().await;
        if nodes.contains(&leader) { Ok(leader) } else { Err(format!("node {leader} still leads")) }
    })
    .await
}

#[test]
fn a_leader_with_a_full_disk_transfers_leadership_but_still_votes_and_replicates() {
    simulate(async {
        let mut cluster = TestCluster::start(3).await;
        let mut writer = Writer::open(&cluster, "t").await;
        assert_eq!(writer.commit(&cluster).await, Offset(0));
        let full = cluster.leader().await;
        let others: Vec<usize> = (0..3).filter(|node| *node != full).collect();
        // One of the other nodes also has a full disk, so it is skipped.
        cluster.set_free(others[0], GIB - 1);
        until_full(&cluster, others[0], true).await;
        cluster.set_free(full, GIB - 1);
        assert_eq!(until_led_by(&cluster, &others[1..]).await, others[1]);
        assert_eq!(writer.commit(&cluster).await, Offset(10));

        // Two of three nodes are a majority, although one of them has a full disk.
        cluster.stop_node(others[0]).await;
        assert_eq!(writer.commit(&cluster).await, Offset(20), "a node with a full disk replicates");
        cluster.start_node(others[0]);
        cluster.wait_for_voters(3).await;
        cluster.kill_node(others[1]);
        // Both remaining nodes have full disks: one of them leads, but refuses writes.
        let leader = until_led_by(&cluster, &[full, others[0]]).await;
        until_full(&cluster, leader, true).await;
        let commit = writer.next_commit();
        let refused = cluster.channel(leader).call(commit.clone(), Duration::from_secs(5)).await.unwrap_err();
        let CallError::Refused(problem) = refused else { panic!("{refused:?}") };
        assert_eq!((problem.code, problem.code.side_effects()), (ErrorCode::DiskFull, SideEffects::None));
        assert!(problem.code.retryable() && problem.detail.contains("nearly full"), "{problem}");
        assert_eq!(problem.facts.retry_after_seconds, Some(1));

        // The nodes recover without a restart.
        for node in [full, others[0]] {
            cluster.set_free(node, 2 * GIB);
        }
        assert_eq!(
            base_offset(&cluster.call(commit).await.unwrap()),
            Offset(30),
            "the refused commit number can be used again"
        );
    });
}

#[test]
fn with_full_disks_reads_continue_and_a_node_with_free_space_takes_over() {
    simulate(async {
        let cluster = TestCluster::start(3).await;
        let mut writer = Writer::open(&cluster, "t").await;
        writer.commit(&cluster).await;
        for node in 0..3 {
            cluster.set_free(node, 0);
        }
        for node in 0..3 {
            until_full(&cluster, node, true).await;
        }
        let described = cluster.call(carnax_rpc::DescribeMaintenance {}).await;
        assert!(described.is_ok(), "reads do not need disk space: {described:?}");
        // An operator can transfer leadership. The new leader keeps it while all disks are full.
        cluster.call(TransferLeadership { to: None }).await.unwrap();
        let leader = cluster.leader().await;
        let recovered = (leader + 1) % 3;
        cluster.set_free(recovered, 2 * GIB);
        assert_eq!(until_led_by(&cluster, &[recovered]).await, recovered);
        assert_eq!(writer.commit(&cluster).await, Offset(10));
    });
}
