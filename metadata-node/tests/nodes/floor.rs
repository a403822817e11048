//! Data below the floor is raised to it by one start, before it is served. Nodes below the floor are refused.
//!
//! The old data is written by this build at an old level. `testing/acceptance` has the data of the real releases.

use std::collections::BTreeMap;
use std::time::Duration;

use carnax_core::id::Incarnation;
use carnax_core::offset::Offset;
use carnax_metadata_state::FeatureLevel;
use carnax_platform::rpc::CallError;
use carnax_rpc::concern::ListConcerns;
use carnax_rpc::{
    AlterSettings, DescribeCluster, DescribeTopic, FindToken, OpenSession, RemoveNode, TopicRef,
};
use carnax_test_support::{TestClock, simulate, wait_until};
use tokio::time::sleep;

use crate::backup::{frequent_backup, plan, put_object, wait_archived};
use crate::cluster::{TIMEOUT, TestCluster};
use crate::writer::{Writer, base_offset};

pub(crate) const FLOOR: u32 = FeatureLevel::FLOOR.0;
pub(crate) const NEW: u32 = FeatureLevel::CURRENT.0;
pub(crate) const BELOW: u32 = FLOOR - 1;

/// A running cluster of an old release, with ten records.
async fn old_cluster(nodes: usize, level: u32) -> (TestCluster, Writer) {
    let mut cluster = TestCluster::new(nodes);
    cluster.feature_level_max = Some(level);
    cluster.backup = frequent_backup();
    cluster.start_all().await;

    let mut writer = Writer::open(&cluster, "t").await;
    writer.commit(&cluster).await;
    put_object(&cluster, &writer).await;
    (cluster, writer)
}

/// The log start and the end.
async fn bounds(cluster: &TestCluster) -> (u64, u64) {
    let topic = TopicRef { name: "t".parse().unwrap(), id: None };
    let described = cluster.call(DescribeTopic { topic, with_offsets: true }).await.unwrap();
    (described.offsets[0].log_start.0, described.offsets[0].high_watermark.0)
}

/// Checks that readiness, commands and queries of a node fail with this `reason`.
pub(crate) async fn assert_refuses(cluster: &TestCluster, node: usize, reason: &str) {
    wait_until(reason, async || cluster.readiness(node).await.contains(reason)).await;
    assert!(cluster.readiness(node).await.starts_with("HTTP/1.1 503"));

    let channel = cluster.channel(node);
    let errors = [
        channel.call(OpenSession { frontend: "test".to_owned() }, TIMEOUT).await.unwrap_err(),
        channel.call(plan(), TIMEOUT).await.unwrap_err(),
        channel.call(FindToken::new(None), TIMEOUT).await.unwrap_err(),
    ];
    for error in errors {
        let CallError::Refused(problem) = error else { panic!("{error}") };
        assert!(problem.code.retryable() && problem.detail.contains(reason), "{problem}");
    }
}

#[test]
fn a_folder_of_each_old_level_is_served_at_the_floor_after_one_start() {
    for level in FeatureLevel::UNRECORDED.0..FLOOR {
        simulate(async move {
            let (mut cluster, mut writer) = old_cluster(1, level).await;
            cluster.kill_node(0);
            cluster.restart_with_level(0, NEW).await;

            assert_eq!(bounds(&cluster).await, (0, 10));
            let status = cluster.call(DescribeCluster {}).await.unwrap();
            assert_eq!(status.feature_level, Some(FLOOR), "nothing is answered below it");
            assert_eq!(writer.commit(&cluster).await, Offset(10));

            // The previous version can still run it.
            cluster.restart_with_level(0, FLOOR).await;
            assert_eq!(writer.commit(&cluster).await, Offset(20));
        });
    }
}

#[test]
fn the_first_new_voter_is_isolated_and_can_go_back_and_the_second_raises_the_level() {
    simulate(async {
        let (mut cluster, mut writer) = old_cluster(3, BELOW).await;
        cluster.restart_with_level(0, NEW).await;
        assert_refuses(&cluster, 0, "without waiting for this one").await;
        assert_eq!(writer.commit(&cluster).await, Offset(10), "the old majority works");

        cluster.restart_with_level(0, BELOW).await;
        wait_until("the way back", async || cluster.readiness(0).await.starts_with("HTTP/1.1 200")).await;

        cluster.restart_with_level(0, NEW).await;
        assert_eq!(writer.commit(&cluster).await, Offset(20));
        cluster.restart_with_level(1, NEW).await;
        cluster.wait_for_level(FLOOR).await;
        assert_eq!(writer.commit(&cluster).await, Offset(30));

        // The old node accepts the messages of the new leader, and stops when it applies the raise.
        if cluster.has_ended(2) {
            cluster.ended(2).await;
        } else {
            cluster.kill_node(2);
        }
        cluster.restart_with_level(2, NEW).await;
        wait_until("the third node", async || cluster.readiness(2).await.starts_with("HTTP/1.1 200")).await;
        assert_eq!(cluster.channel(2).call(plan(), TIMEOUT).await.unwrap().high_watermark, Offset(40));
    });
}

#[test]
fn a_leader_names_an_old_node_that_it_refuses() {
    simulate(async {
        let (mut cluster, _) = old_cluster(3, BELOW).await;
        // It would stop at the raise before the test could ask.
        let paused = cluster.pause_node(2);
        cluster.restart_with_level(0, NEW).await;
        cluster.restart_with_level(1, NEW).await;
        cluster.wait_for_level(FLOOR).await;
        drop(paused);

        wait_until("the concern", async || {
            let concerns = cluster.call(ListConcerns {}).await.unwrap().concerns;
            concerns.iter().any(|concern| concern.kind == "upgrade" && concern.problem.contains("is refused"))
        })
        .await;
    });
}

#[test]
fn a_voter_that_is_gone_for_good_does_not_prevent_the_raise_and_can_then_be_removed() {
    simulate(async {
        let (mut cluster, mut writer) = old_cluster(3, 12).await;
        (0..3).for_each(|node| cluster.kill_node(node));
        cluster.restart_with_level(0, NEW).await;
        cluster.restart_with_level(1, NEW).await;

        let status = cluster.wait_for_level(FLOOR).await;
        let gone = status.nodes.iter().find(|node| node.address == cluster.nodes[2].address).unwrap();
        cluster.call(RemoveNode { node: gone.node }).await.unwrap();
        assert_eq!(writer.commit(&cluster).await, Offset(10));
    });
}

#[test]
fn an_uncommitted_entry_is_applied_before_the_raise() {
    simulate(async {
        let (mut cluster, mut writer) = old_cluster(3, 12).await;
        let leader = cluster.leader().await;
        let followers = [(leader + 1) % 3, (leader + 2) % 3];
        followers.into_iter().for_each(|node| cluster.kill_node(node));

        let commit = writer.next_commit();
        cluster.channel(leader).call(commit.clone(), Duration::from_millis(500)).await.unwrap_err();
        cluster.kill_node(leader);

        // Of these two, only the node with the longer log can win.
        cluster.restart_with_level(leader, NEW).await;
        cluster.restart_with_level(followers[0], NEW).await;
        assert_eq!(bounds(&cluster).await, (0, 20));
        assert_eq!(base_offset(&writer.committed(&cluster, commit).await), Offset(10), "a retry");
        cluster.wait_for_level(FLOOR).await;
    });
}

#[test]
fn a_folder_that_lay_for_weeks_is_raised_first_and_then_pauses_its_deletions() {
    const MONTH: Duration = Duration::from_hours(30 * 24);
    for nodes in [1, 3] {
        simulate(async move {
            let (mut cluster, _) = old_cluster(nodes, 12).await;
            (0..nodes).for_each(|node| cluster.kill_node(node));
            for node in 0..nodes {
                cluster.set_clock_error(node, i64::try_from(MONTH.as_millis()).unwrap());
                cluster.restart_with_level(node, NEW).await;
            }

            wait_until("the step of log time", async || {
                let session = cluster.call(OpenSession { frontend: "test".to_owned() }).await.unwrap();
                session.log_time.since(TestClock::now()) > MONTH / 2
            })
            .await;
            sleep(Duration::from_secs(90)).await;

            assert_eq!(bounds(&cluster).await, (0, 10));
            let concerns = cluster.call(ListConcerns {}).await.unwrap().concerns;
            assert!(concerns.iter().any(|concern| concern.problem.contains("deletions are paused")));
        });
    }
}

#[test]
fn an_old_backup_is_restored_at_the_floor_and_can_skip_missing_objects() {
    simulate(async {
        let (mut cluster, mut writer) = old_cluster(1, 11).await;
        // Its object is missing.
        writer.commit(&cluster).await;
        wait_archived(&cluster, Incarnation(1)).await;
        cluster.kill_node(0);
        cluster.wipe_disk(0);

        cluster.restore_options.skip_missing = true;
        let report = cluster.restore(0, |_| ()).await.unwrap();
        assert_eq!(report.missing_offsets.count, 1, "{report}");

        cluster.restart_with_level(0, NEW).await;
        cluster.wait_for_level(FLOOR).await;
        let first = &cluster.call(plan()).await.unwrap().slices[0];
        assert_eq!((first.base_offset, first.end_offset), (Offset(0), Offset(10)));
    });
}

#[test]
fn a_request_that_meets_a_new_leader_before_its_replay_is_stored_at_the_level_of_the_cluster() {
    simulate(async {
        let (mut cluster, mut writer) = old_cluster(3, FLOOR).await;
        (0..3).for_each(|node| cluster.kill_node(node));
        cluster.feature_level_max = None;
        (0..3).for_each(|node| cluster.start_node(node));

        let ask = async |node| {
            let channel = cluster.channel(node);
            let request = AlterSettings { entries: BTreeMap::new() };
            for _ in 0..2_000 {
                // Most are refused for the lack of a leader.
                let _ = channel.call(request.clone(), TIMEOUT).await;
                sleep(Duration::from_millis(2)).await;
            }
        };
        futures::future::join_all((0..3).map(ask)).await;

        // The previous version would stop at an entry of the new level.
        (0..3).for_each(|node| cluster.kill_node(node));
        cluster.feature_level_max = Some(FLOOR);
        cluster.start_all().await;
        assert_eq!(writer.commit(&cluster).await, Offset(10));
    });
}
