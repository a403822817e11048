//! Wrong clocks delete nothing. Log time makes a large step only if the clock of the object store agrees. If the store has no
//! clock, the cluster pauses its deletions instead.

use std::sync::Arc;
use std::time::Duration;

use carnax_core::error_code::ErrorCode;
use carnax_object_store::Verb;
use carnax_platform::rpc::CallError;
use carnax_rpc::concern::{Kind, ListConcerns};
use carnax_rpc::{
    AlterSettings, DeleteTopic, DescribeSettings, DescribeTopic, ExchangeNotices, FindDead, FindToken,
    ListDeletedTopics, OpenSession, TopicRef,
};
use carnax_test_support::{TestClock, simulate, wait_until};

use crate::cluster::{TIMEOUT, TestCluster};
use crate::writer::Writer;

const DAY: i64 = 86_400_000;

fn topic(name: &str) -> TopicRef {
    TopicRef { name: name.parse().unwrap(), id: None }
}

async fn clock_concerns(cluster: &TestCluster) -> String {
    let concerns = cluster.call(ListConcerns {}).await.unwrap().concerns.into_iter();
    concerns.filter(|concern| concern.kind == "clock").map(|concern| concern.problem).collect()
}

/// By how many days the next entry is ahead of the right time.
async fn days_ahead(cluster: &TestCluster) -> i64 {
    let session = cluster.call(OpenSession { frontend: "test".to_owned() }).await.unwrap();
    (session.log_time.millis() - TestClock::now().millis() + DAY / 2).div_euclid(DAY)
}

/// Whether the records and the deleted topic exist.
async fn kept(cluster: &TestCluster) -> [bool; 2] {
    let described = cluster.call(DescribeTopic { topic: topic("t"), with_offsets: true }).await.unwrap();
    let deleted = cluster.call(ListDeletedTopics { name: None, after: None, limit: 9 }).await.unwrap();
    [described.offsets[0].log_start.0 == 0, !deleted.topics.is_empty()]
}

#[test]
fn on_a_folder_a_node_follows_a_jump_and_deletes_nothing_until_the_operator_confirms_it() {
    simulate(async {
        let mut cluster = TestCluster::start(1).await;
        Writer::open(&cluster, "t").await.commit(&cluster).await;
        Writer::open(&cluster, "deleted").await.commit(&cluster).await;
        cluster.call(DeleteTopic { topic: topic("deleted") }).await.unwrap();

        cluster.set_clock_error(0, 30 * DAY);
        assert_eq!(days_ahead(&cluster).await, 30, "the first request after a sleep has the new time");
        assert!(clock_concerns(&cluster).await.contains("deletions are paused"));

        cluster.stop_node(0).await;
        cluster.set_clock_error(0, 0);
        cluster.start_node(0);
        wait_until("the concern", async || {
            clock_concerns(&cluster).await.contains("log time is 30 days ahead")
        })
        .await;
        assert_eq!(kept(&cluster).await, [true; 2]);
        assert_eq!(cluster.call(FindDead { limit: 9 }).await.unwrap().dead, 0);

        cluster.set_clock_error(0, 30 * DAY);
        let end_at = |millis: i64| AlterSettings {
            entries: [("delete.paused.until.ms".to_owned(), Some(millis.to_string()))].into(),
        };
        let now = TestClock::now().millis();
        for mistake in [7 * DAY, now / 1_000, now + 7 * DAY] {
            assert!(cluster.call(end_at(mistake)).await.is_err(), "{mistake} would end the pause");
        }
        cluster.call(end_at(now + 40 * DAY)).await.unwrap();
        cluster.call(end_at(0)).await.unwrap();
        wait_until("the deletions", async || kept(&cluster).await == [false; 2]).await;
        wait_until("health", async || clock_concerns(&cluster).await.is_empty()).await;
    });
}

#[test]
fn on_a_folder_a_node_is_healthy_after_a_weekend() {
    simulate(async {
        let mut cluster = TestCluster::start(1).await;
        assert_eq!(days_ahead(&cluster).await, 0);
        cluster.stop_node(0).await;
        cluster.set_clock_error(0, 3 * DAY);
        cluster.start_node(0);
        assert_eq!(days_ahead(&cluster).await, 3);
        assert_eq!(clock_concerns(&cluster).await, "");
        let notices = cluster.call(ExchangeNotices { notices: Vec::new() }).await.unwrap().notices;
        assert!(notices[0].starts_with("deletions are paused"), "{notices:?}");
    });
}

#[test]
fn a_wrong_clock_among_three_is_named_and_expires_no_token() {
    simulate(async {
        let cluster = TestCluster::start(3).await;
        let leader = cluster.leader().await;
        for node in [leader, (leader + 1) % 3] {
            cluster.set_clock_error(node, 30 * DAY);
            let expected = format!("{} is 30 days ahead", cluster.addresses()[node]);
            wait_until("the concern", async || clock_concerns(&cluster).await.contains(&expected)).await;
            wait_until("an answer", async || {
                let Ok(found) = cluster.channel(node).call(FindToken::new(None), TIMEOUT).await else {
                    return false;
                };
                assert!(found.log_time.millis() < TestClock::now().millis() + DAY);
                true
            })
            .await;
            cluster.set_clock_error(node, 0);
            wait_until("health", async || clock_concerns(&cluster).await.is_empty()).await;
        }
    });
}

/// A cluster with records and a deleted topic, both of which a month would expire.
async fn three_nodes_with_data() -> TestCluster {
    with_data(TestCluster::new(3)).await
}

/// The same on a store that has a clock, which is returned.
async fn with_witness(nodes: usize) -> (TestCluster, Arc<TestClock>) {
    let cluster = TestCluster::new(nodes);
    let clock = Arc::new(TestClock::new());
    cluster.store.set_clock(Arc::<TestClock>::clone(&clock));
    (with_data(cluster).await, clock)
}

async fn with_data(mut cluster: TestCluster) -> TestCluster {
    cluster.start_all().await;
    Writer::open(&cluster, "t").await.commit(&cluster).await;
    Writer::open(&cluster, "deleted").await.commit(&cluster).await;
    cluster.call(DeleteTopic { topic: topic("deleted") }).await.unwrap();
    cluster
}

async fn until_concern(cluster: &TestCluster, text: &str) {
    wait_until(text, async || clock_concerns(cluster).await.contains(text)).await;
}

async fn until_healthy(cluster: &TestCluster) {
    wait_until("health", async || clock_concerns(cluster).await.is_empty()).await;
}

/// Stops all nodes, and starts them with this error of their clocks.
async fn restart(cluster: &mut TestCluster, error: i64) {
    for node in 0..cluster.nodes.len() {
        cluster.stop_node(node).await;
    }
    for node in 0..cluster.nodes.len() {
        cluster.set_clock_error(node, error);
        cluster.start_node(node);
    }
}

/// Checks that the leader stores no time, and that it says why.
async fn assert_refuses_sessions(cluster: &TestCluster) {
    let leader = cluster.channel(cluster.leader().await);
    // A frontend waits for little longer.
    let opened = leader.call(OpenSession { frontend: "test".to_owned() }, Duration::from_secs(2)).await;
    let Err(CallError::Refused(problem)) = opened else { panic!("{opened:?}") };
    assert_eq!(problem.code, ErrorCode::ClockUncertain);
    assert!(problem.to_string().contains("carnax cluster status"), "{problem}");
}

#[test]
fn clocks_that_are_wrong_together_are_named_and_move_nothing() {
    for (nodes, wrong, error) in
        [(1, 1, 30 * DAY), (3, 2, 30 * DAY), (3, 3, 30 * DAY), (3, 3, 20 * 60_000), (3, 3, -30 * DAY)]
    {
        simulate(async move {
            let (mut cluster, _) = with_witness(nodes).await;
            (0..wrong).for_each(|node| cluster.set_clock_error(node, error));
            until_concern(&cluster, "the clock of the object store, so log time follows neither").await;
            until_concern(&cluster, &format!("{} is", cluster.addresses()[0])).await;

            if nodes > 1 {
                let leader = cluster.leader().await;
                cluster.stop_node(leader).await;
                cluster.leader().await;
                cluster.start_node(leader);
                until_concern(&cluster, "the clock of the object store").await;
            }

            let session = cluster.call(OpenSession { frontend: "test".to_owned() }).await.unwrap();
            assert!(session.log_time.since(TestClock::now()) < Duration::from_secs(1), "{session:?}");
            assert_eq!(days_ahead(&cluster).await, 0);
            assert_eq!(kept(&cluster).await, [true; 2]);

            (0..wrong).for_each(|node| cluster.set_clock_error(node, 0));
            until_healthy(&cluster).await;
        });
    }
}

#[test]
fn a_cluster_that_has_stopped_for_a_month_catches_up_without_a_pause_and_then_sends_no_requests() {
    simulate(async {
        let (mut cluster, store_clock) = with_witness(3).await;
        store_clock.set_wall_ahead_millis(30 * DAY);
        restart(&mut cluster, 30 * DAY).await;

        assert_eq!(days_ahead(&cluster).await, 30);
        wait_until("the deletions", async || kept(&cluster).await == [false; 2]).await;
        assert_eq!(clock_concerns(&cluster).await, "");

        let requests = cluster.store.calls(Verb::Head);
        tokio::time::sleep(Duration::from_secs(90)).await;
        assert_eq!(cluster.store.calls(Verb::Head), requests);
    });
}

#[test]
fn after_a_sleep_commands_wait_until_the_store_confirms_the_time() {
    simulate(async {
        let (cluster, store_clock) = with_witness(1).await;
        cluster.store.deny(&[Verb::Head]);
        store_clock.set_wall_ahead_millis(DAY);
        cluster.set_clock_error(0, DAY);

        until_concern(&cluster, "waits for the object store to confirm them").await;
        assert_refuses_sessions(&cluster).await;

        cluster.store.deny(&[]);
        assert_eq!(days_ahead(&cluster).await, 1);
        until_healthy(&cluster).await;
    });
}

#[test]
fn records_of_clocks_that_have_missed_a_downtime_do_not_expire_at_their_correction() {
    simulate(async {
        let (mut cluster, store_clock) = with_witness(1).await;
        store_clock.set_wall_ahead_millis(30 * DAY);
        restart(&mut cluster, 0).await;
        until_concern(&cluster, "30 days behind the clock of the object store").await;
        Writer::open(&cluster, "late").await.commit(&cluster).await;
        let log_start = async || {
            let described = cluster.call(DescribeTopic { topic: topic("late"), with_offsets: true }).await;
            described.unwrap().offsets[0].log_start.0
        };

        let pass_until = async |days| {
            store_clock.set_wall_ahead_millis(days * DAY);
            cluster.set_clock_error(0, days * DAY);
            assert_eq!(days_ahead(&cluster).await, days);
            tokio::time::sleep(Duration::from_secs(120)).await;
        };
        for (days, start) in [(30, 0), (36, 0), (38, 10)] {
            pass_until(days).await;
            assert_eq!(log_start().await, start, "after {days} days");
        }
    });
}

#[test]
fn a_store_whose_clock_is_ahead_stops_no_appends_after_restarts() {
    simulate(async {
        let (mut cluster, store_clock) = with_witness(3).await;
        store_clock.set_wall_ahead_millis(20 * 60_000);
        for node in 0..3 {
            cluster.stop_node(node).await;
            cluster.start_node(node);
            Writer::open(&cluster, "t").await.commit(&cluster).await;
        }

        restart(&mut cluster, 0).await;
        Writer::open(&cluster, "t").await.commit(&cluster).await;
        until_concern(&cluster, "behind the clock of the object store").await;
    });
}

#[test]
fn a_late_store_is_not_blamed_on_the_nodes_and_can_be_overridden() {
    simulate(async {
        let (mut cluster, _) = with_witness(3).await;
        restart(&mut cluster, 60_000).await;
        until_concern(&cluster, "ahead of the clock of the object store").await;
        tokio::time::sleep(Duration::from_secs(30)).await;
        assert_eq!(cluster.concerns(Kind::Clock).await.len(), 1);

        restart(&mut cluster, 30 * DAY).await;
        assert_refuses_sessions(&cluster).await;
        let preview = carnax_metadata_node::preview_override(&cluster.components(0)).await.unwrap();
        assert!(preview.starts_with("would skip the clock of the store, which has"), "{preview}");

        cluster.override_bucket = true;
        restart(&mut cluster, 30 * DAY).await;
        assert_eq!(days_ahead(&cluster).await, 30);
        assert_eq!(kept(&cluster).await, [true; 2], "deletions are paused");
    });
}

/// The nodes cannot tell whether their clocks are ahead, or that of the store is behind.
#[test]
fn a_cluster_that_starts_far_ahead_of_its_store_stamps_no_records_until_a_clock_is_corrected() {
    for (nodes, is_store_wrong) in [(1, true), (3, true), (1, false), (3, false)] {
        simulate(async move {
            let (mut cluster, store_clock) = with_witness(nodes).await;
            restart(&mut cluster, 3 * DAY).await;
            until_concern(&cluster, "3 days ahead of the clock of the object store").await;
            assert_refuses_sessions(&cluster).await;
            assert_eq!(kept(&cluster).await, [true; 2]);

            if is_store_wrong {
                store_clock.set_wall_ahead_millis(3 * DAY);
            } else {
                (0..nodes).for_each(|node| cluster.set_clock_error(node, 0));
            }
            until_healthy(&cluster).await;
            assert_eq!(days_ahead(&cluster).await, if is_store_wrong { 3 } else { 0 });
        });
    }
}

#[test]
fn a_wrong_clock_of_the_store_moves_nothing_and_its_correction_is_noticed() {
    simulate(async {
        let (mut cluster, store_clock) = with_witness(1).await;
        store_clock.set_wall_ahead_millis(30 * DAY);
        restart(&mut cluster, 0).await;
        until_concern(&cluster, "behind the clock of the object store").await;
        assert_eq!(kept(&cluster).await, [true; 2]);

        store_clock.set_wall_ahead_millis(0);
        tokio::time::sleep(Duration::from_secs(60)).await;
        until_healthy(&cluster).await;
        assert_eq!(days_ahead(&cluster).await, 0);
    });
}

#[test]
fn the_leader_stores_until_when_records_may_have_got_a_late_time() {
    simulate(async {
        let (mut cluster, store_clock) = with_witness(1).await;
        let late_until = async |cluster: &TestCluster| {
            let entries = cluster.call(DescribeSettings {}).await.unwrap().entries;
            entries.get("delete.late.until.ms").map(|millis| millis.parse::<i64>().unwrap())
        };
        assert_eq!(late_until(&cluster).await, None);

        store_clock.set_wall_ahead_millis(600_000);
        restart(&mut cluster, 0).await;
        wait_until("the start", async || late_until(&cluster).await == Some(i64::MAX)).await;

        let corrected = TestClock::now().millis() + 600_000;
        cluster.set_clock_error(0, 600_000);
        wait_until("the end", async || late_until(&cluster).await != Some(i64::MAX)).await;
        assert!(late_until(&cluster).await >= Some(corrected));
    });
}

#[test]
fn on_a_folder_three_nodes_that_follow_a_short_jump_delete_nothing() {
    simulate(async {
        let mut cluster = three_nodes_with_data().await;
        (0..3).for_each(|node| cluster.set_clock_error(node, 30 * DAY));
        wait_until("the step", async || days_ahead(&cluster).await == 30).await;
        until_concern(&cluster, "deletions are paused").await;

        (0..3).for_each(|node| cluster.set_clock_error(node, 0));
        let leader = cluster.leader().await;
        cluster.stop_node(leader).await;
        until_concern(&cluster, "log time is 30 days ahead").await;
        assert_eq!(kept(&cluster).await, [true; 2]);
    });
}

#[test]
fn on_a_folder_three_nodes_that_start_a_month_later_delete_nothing_until_the_operator_confirms_it() {
    simulate(async {
        let mut cluster = three_nodes_with_data().await;
        for node in 0..3 {
            cluster.stop_node(node).await;
        }
        for node in 0..3 {
            cluster.set_clock_error(node, 30 * DAY);
            cluster.start_node(node);
        }
        wait_until("the step", async || days_ahead(&cluster).await == 30).await;
        until_concern(&cluster, "deletions are paused").await;
        assert_eq!(kept(&cluster).await, [true; 2]);

        let entries = [("delete.paused.until.ms".to_owned(), Some("0".to_owned()))].into();
        cluster.call(AlterSettings { entries }).await.unwrap();
        wait_until("the deletions", async || kept(&cluster).await == [false; 2]).await;
    });
}
