//! Queues on real nodes: leases survive their leader, idle workers write nothing, and the leader ends last leases and
//! sessions, announces dead letters and due messages, and enforces the quota.

use carnax_core::error_code::ErrorCode;
use carnax_core::name::GroupName;
use carnax_rpc::{
    AlterSettings, AlterTopic, CombinedCalls, CreateTopic, DeadReason, DescribeQueue, HeartbeatQueue,
    JobAnnouncement, JobKind, JoinQueue, LeaseId, LeaseRef, MessageRange, PutQueue, PutQueueWakeup,
    PutWakeup, QueueStart, ReceiveMessages, ReceiveScope, SegmentOutcome, SettleAction, SettleMessages,
    Settlement, TakeDeadLetters, TopicRef, WorkerCall, WorkerReply,
};
use carnax_test_support::{simulate, wait_for_ok, wait_until};
use futures::TryStreamExt;

use crate::cluster::{MAINTENANCE_QUEUE, TIMEOUT, TestCluster};
use crate::writer::Writer;

fn name() -> GroupName {
    "q".parse().unwrap()
}

/// Creates a queue with ten messages; returns a receive of all of them.
async fn fill(cluster: &TestCluster, config: &[(&str, &str)]) -> ReceiveMessages {
    Writer::open(cluster, "t").await.commit(cluster).await;
    create_queue(cluster, config).await
}

async fn create_queue(cluster: &TestCluster, config: &[(&str, &str)]) -> ReceiveMessages {
    cluster
        .call(CreateTopic { name: "dead".parse().unwrap(), partitions: 1, config: [].into(), token: None })
        .await
        .unwrap();
    let config = config.iter().map(|(name, value)| ((*name).to_owned(), Some((*value).to_owned()))).collect();
    let topics = Some(vec!["t".parse().unwrap()]);
    let created = cluster
        .call(PutQueue { queue: name(), topics, start: Some(QueueStart::Earliest), config, token: None })
        .await
        .unwrap();
    assert_eq!((created.newly_created, created.counts.backlog), (true, 10));
    ReceiveMessages {
        queue: name(),
        scope: ReceiveScope::Queue { version: created.version },
        lease: LeaseId(1),
        holder: None,
        lease_ms: None,
        max_messages: 10,
        max_bytes: u64::MAX,
        settlements: Vec::new(),
        keys: Vec::new(),
        times: Vec::new(),
    }
}

fn acknowledge(range: MessageRange) -> Vec<Settlement> {
    vec![Settlement {
        range,
        lease: LeaseRef::Id(LeaseId(1)),
        action: SettleAction::Acknowledge,
        error: None,
    }]
}

#[test]
fn leases_survive_their_leader_and_idle_workers_write_nothing() {
    simulate(async {
        let mut cluster = TestCluster::start(3).await;
        let receive = fill(&cluster, &[("lease.ms", "3600000")]).await;
        let messages = cluster.call(receive.clone()).await.unwrap().leased.remove(0).messages;
        assert_eq!((messages.range.count(), messages.plan.unwrap().slices.len()), (10, 1));
        let leader = cluster.leader().await;
        cluster.kill_node(leader);
        let poll = ReceiveMessages { lease: LeaseId(2), ..receive };
        cluster.call(poll.clone()).await.unwrap();
        let before = cluster.wait("quiet", |_| true).await.applied;
        for _ in 0..20 {
            let received = cluster.call(poll.clone()).await.unwrap();
            assert!(received.leased.is_empty() && received.due_in_ms.is_some(), "{received:?}");
            let take = TakeDeadLetters { lease: LeaseId(3), max_messages: 10, max_bytes: 1 };
            assert_eq!(cluster.call(take).await.unwrap().letters, None);
        }
        let after = cluster.wait("quiet", |_| true).await.applied;
        assert!(after.0 < before.0 + 10, "idle workers must write nothing: {before} to {after}");
        let settle =
            SettleMessages { queue: name(), settlements: acknowledge(messages.range), release: None };
        assert_eq!(cluster.call(settle).await.unwrap().unsettled, []);
    });
}

#[test]
fn combined_calls_share_log_entries_and_fail_alone() {
    simulate(async {
        let cluster = TestCluster::start(1).await;
        let receive = ReceiveMessages { max_messages: 1, ..fill(&cluster, &[]).await };
        let mut calls: Vec<_> = (0..10)
            .map(|id| WorkerCall::Receive(ReceiveMessages { lease: LeaseId(id), ..receive.clone() }))
            .collect();
        let missing =
            SettleMessages { queue: "missing".parse().unwrap(), settlements: Vec::new(), release: None };
        calls.insert(5, WorkerCall::Settle(missing));
        let before = cluster.wait("quiet", |_| true).await.applied;

        let replies =
            cluster.channel(0).stream(CombinedCalls { calls, restores_slices: true }, TIMEOUT).await.unwrap();
        let mut offsets = Vec::new();
        for (position, reply) in replies.try_collect::<Vec<_>>().await.unwrap() {
            match reply {
                Ok(WorkerReply::Received(received)) => offsets.push(received.leased[0].messages.range.from.0),
                other => assert_eq!((position, other.unwrap_err().code), (5, ErrorCode::QueueNotFound)),
            }
        }
        offsets.sort_unstable();
        assert_eq!(offsets, Vec::from_iter(0..10));
        let after = cluster.wait("quiet", |_| true).await.applied;
        assert!(after.0 < before.0 + 10, "{before} to {after}");
    });
}

#[test]
fn a_combined_call_sends_an_inline_slice_once() {
    simulate(async {
        let cluster = crate::flush::start().await;
        let mut writer = Writer::open(&cluster, "t").await;
        let config = [("append.durability".to_owned(), Some("quorum".to_owned()))].into();
        let topic = TopicRef { name: "t".parse().unwrap(), id: None };
        cluster.call(AlterTopic { topic, partitions: None, config }).await.unwrap();
        wait_for_ok("an inline segment is accepted", async || {
            let mut commit = writer.next_commit();
            commit.segments[0].content =
                Some(vec![7; usize::try_from(crate::writer::OBJECT_BYTES).unwrap()].into());
            match writer.committed(&cluster, commit).await.outcomes.remove(0) {
                SegmentOutcome::Decided(_) => Ok(()),
                SegmentOutcome::Refused(problem) => Err(problem),
            }
        })
        .await;
        let leader = cluster.channel(cluster.leader().await);
        let receive = ReceiveMessages { max_messages: 1, ..create_queue(&cluster, &[]).await };
        let call = |id| WorkerCall::Receive(ReceiveMessages { lease: LeaseId(id), ..receive.clone() });
        let calls = CombinedCalls { calls: (0..3).map(call).collect(), restores_slices: true };
        let lengths = leader.stream(calls, TIMEOUT).await.unwrap().map_ok(|(_, reply)| {
            let Ok(WorkerReply::Received(received)) = reply else { panic!("{reply:?}") };
            received.leased[0].messages.plan.as_ref().unwrap().inline[0]
                .bytes
                .as_ref()
                .map(|bytes| bytes.len())
        });
        let mut lengths: Vec<_> = lengths.try_collect().await.unwrap();
        lengths.sort_unstable();
        assert_eq!(lengths, [None, None, Some(100)]);
    });
}

#[test]
fn the_leader_announces_messages_whose_leases_end_and_then_their_dead_letters() {
    simulate(async {
        const URL: &str = "http://queues.invalid/1/wake";
        let cluster = TestCluster::start(1).await;
        let config = [("lease.ms", "1000"), ("deliveries.max", "2"), ("dead.letter.topic", "dead")];
        let receive = fill(&cluster, &config).await;
        cluster.call(receive.clone()).await.unwrap();
        let topic = TopicRef { name: "t".parse().unwrap(), id: None };
        let wakeup = PutWakeup {
            topic,
            name: "w".parse().unwrap(),
            queue: URL.to_owned(),
            window_ms: 0,
            for_queue: None,
            token: None,
        };
        cluster.call(PutQueueWakeup { wakeup, queue: name() }).await.unwrap();
        let range = cluster.queues.get(URL).next().await.partitions[0];
        assert_eq!((range.from.0, range.to.0), (0, 10));
        let last =
            cluster.call(ReceiveMessages { lease: LeaseId(2), ..receive }).await.unwrap().leased.remove(0);
        assert_eq!(last.deliveries, 2);
        let announced: JobAnnouncement =
            serde_json::from_str(&cluster.queues.get(MAINTENANCE_QUEUE).next_body().await).unwrap();
        assert_eq!(announced.job, JobKind::CollectDead);
        let take = TakeDeadLetters { lease: LeaseId(3), max_messages: 10, max_bytes: u64::MAX };
        let dead = cluster.call(take).await.unwrap().letters.unwrap().ranges.remove(0);
        assert_eq!((dead.messages.range, dead.reason), (last.messages.range, DeadReason::LeaseExpired));
    });
}

/// Each scan finds a dead message, because the next one dies before the worker has finished.
#[test]
fn dead_letters_that_are_due_again_after_a_worker_are_announced_again() {
    simulate(async {
        let cluster = TestCluster::start(1).await;
        let receive = fill(&cluster, &[("lease.ms", "3600000"), ("dead.letter.topic", "dead")]).await;
        let reject_next = async |id: u64| {
            let receive = ReceiveMessages { lease: LeaseId(id), max_messages: 1, ..receive.clone() };
            let range = cluster.call(receive).await.unwrap().leased[0].messages.range;
            let (lease, action) = (LeaseRef::Id(LeaseId(id)), SettleAction::Reject);
            let settlements = vec![Settlement { range, lease, action, error: None }];
            cluster.call(SettleMessages { queue: name(), settlements, release: None }).await.unwrap();
        };
        let announcements = cluster.queues.get(MAINTENANCE_QUEUE);
        reject_next(1).await;
        announcements.next_body().await;
        for id in [2, 3] {
            reject_next(id).await;
            let take = TakeDeadLetters { lease: LeaseId(100 + id), max_messages: 1, max_bytes: u64::MAX };
            assert!(cluster.call(take).await.unwrap().letters.is_some());
            let announced: JobAnnouncement = serde_json::from_str(&announcements.next_body().await).unwrap();
            assert_eq!(announced.job, JobKind::CollectDead);
        }
    });
}

#[test]
fn beyond_the_quota_a_receive_only_settles() {
    simulate(async {
        let cluster = TestCluster::start(1).await;
        let receive = fill(&cluster, &[("lease.ms", "3600000")]).await;
        let range = cluster.call(receive.clone()).await.unwrap().leased[0].messages.range;
        let entries = [("queue.commands.per.second".to_owned(), Some("1".to_owned()))].into();
        cluster.call(AlterSettings { entries }).await.unwrap();
        let settling = ReceiveMessages { lease: LeaseId(2), settlements: acknowledge(range), ..receive };
        let refusal = wait_for_ok("a receive is refused", async || {
            cluster.call(settling.clone()).await.unwrap().refusal.ok_or("it was accepted")
        })
        .await;
        assert_eq!((refusal.code, refusal.facts.limit), (ErrorCode::TooManyRequests, Some(1)));
        let described = cluster.call(DescribeQueue { queue: name(), with_details: false }).await.unwrap();
        assert_eq!(described.counts.totals.acknowledged, 10);
    });
}

#[test]
fn a_member_without_heartbeats_is_removed() {
    simulate(async {
        let cluster = TestCluster::start(1).await;
        fill(&cluster, &[]).await;
        let join = JoinQueue {
            token: None,
            queue: name(),
            member: "a".parse().unwrap(),
            epoch: None,
            client: String::new(),
            host: String::new(),
            rack: None,
            topics: vec!["t".parse().unwrap()],
            session_timeout_millis: 1_000,
        };
        let joined = cluster.call(join).await.unwrap();
        assert_eq!(joined.partitions.len(), 1);
        wait_until("the member is removed", async || {
            let described = cluster.call(DescribeQueue { queue: name(), with_details: false }).await;
            described.unwrap().member_count == 0
        })
        .await;
        let heartbeat = HeartbeatQueue { queue: name(), member: "a".parse().unwrap(), epoch: joined.epoch };
        assert_eq!(cluster.call(heartbeat).await.unwrap_err().code, ErrorCode::UnknownMember);
    });
}
