//! Nodes that have all lost their disks name the way out, and only then.

use std::time::Duration;

use carnax_core::id::Incarnation;
use carnax_core::offset::Offset;
use carnax_metadata_node::RestoreOptions;
use carnax_platform::rpc::CallError;
use carnax_rpc::{DescribeCluster, is_empty_node};
use carnax_test_support::{simulate, wait_until};

use crate::backup::{frequent_backup, start, wait_archived};
use crate::cluster::{TIMEOUT, TestCluster};
use crate::writer::Writer;

const RESTORE: &str = "carnax-metadata-node restore";

fn restart_empty(cluster: &mut TestCluster, node: usize) {
    if cluster.nodes[node].is_running() {
        cluster.kill_node(node);
    }
    cluster.wipe_disk(node);
    cluster.start_node(node);
}

async fn assert_all_say(cluster: &TestCluster, advice: &str) {
    for node in 0..cluster.nodes.len() {
        wait_until("the advice", async || cluster.readiness(node).await.contains(advice)).await;
        let refuses = async || {
            let answer = cluster.channel(node).call(DescribeCluster {}, TIMEOUT).await;
            matches!(answer, Err(CallError::Refused(problem)) if is_empty_node(&problem) && problem.detail.contains(advice))
        };
        wait_until("the refusal", refuses).await;
    }
}

#[test]
fn empty_nodes_advise_a_restore_once_no_other_node_is_left_and_join_the_restored_cluster() {
    simulate(async {
        let mut cluster = start(3, frequent_backup()).await;
        Writer::open(&cluster, "t").await.commit(&cluster).await;
        wait_archived(&cluster, Incarnation(1)).await;

        cluster.kill_node(2);
        (0..2).for_each(|node| restart_empty(&mut cluster, node));
        tokio::time::sleep(Duration::from_secs(30)).await;
        let reasons = cluster.readiness(0).await;
        assert!(reasons.contains("start the other") && !reasons.contains("restore"), "{reasons}");

        restart_empty(&mut cluster, 2);
        assert_all_say(&cluster, RESTORE).await;

        cluster.stop_node(0).await;
        cluster.restore_options = RestoreOptions::default();
        cluster.restore(0, |_| ()).await.unwrap();
        tokio::time::sleep(Duration::from_secs(5)).await;
        assert!(!cluster.readiness(1).await.contains("restore"), "the restored node only needs a start");

        cluster.start_node(0);
        cluster.wait_for_voters(3).await;
        assert_eq!(Writer::open(&cluster, "t").await.commit(&cluster).await, Offset(110));
    });
}

#[test]
fn without_a_backup_a_restore_is_not_advised() {
    simulate(async {
        let mut cluster = TestCluster::start(3).await;
        (0..3).for_each(|node| restart_empty(&mut cluster, node));
        assert_all_say(&cluster, "has no backup").await;
    });
}
