//! An unchanged offset commit needs no log entry, but behaves as if it had one.

use std::time::Duration;

use carnax_core::error_code::ErrorCode;
use carnax_core::id::{PartitionIndex, TopicPartition};
use carnax_core::offset::Offset;
use carnax_platform::rpc::CallError;
use carnax_rpc::{
    AlterSettings, CommitOffsets, CommittedNow, FetchOffsets, OffsetCommit, REPEATED_CALLS_MAX, RepeatCalls,
    RepeatedCall, RepeatedReply, TopicRef, TrimPartition,
};
use carnax_test_support::{simulate, wait_until};
use tokio::time::sleep;

use crate::cluster::{TIMEOUT, TestCluster};
use crate::writer::Writer;

const SECOND: Duration = Duration::from_secs(1);

/// A cluster whose group has no members, and has committed offset 10 of one partition.
struct Fixture {
    cluster: TestCluster,
    on: TopicPartition,
}

impl Fixture {
    async fn start(nodes: usize) -> Self {
        let cluster = TestCluster::start(nodes).await;
        let topic = Writer::open(&cluster, "t").await.topic;
        let fixture = Self { cluster, on: TopicPartition { topic, partition: PartitionIndex(0) } };
        fixture.cluster.call(fixture.commit(10)).await.unwrap();
        fixture
    }

    fn commit(&self, offset: u64) -> CommitOffsets {
        let offset = Some(Offset(offset));
        CommitOffsets {
            group: "g".parse().unwrap(),
            member: None,
            instance: None,
            number: None,
            only_if_empty: true,
            past_end: true,
            offsets: vec![OffsetCommit {
                on: self.on,
                offset,
                from: CommittedNow::Any,
                metadata: String::new(),
            }],
            token: None,
        }
    }

    async fn committed(&self) -> Option<Offset> {
        let group = "g".parse().unwrap();
        let query = FetchOffsets { group, topics: Vec::new(), after: None, limit: 1, require_stable: false };
        self.cluster.call(query).await.unwrap().offsets.first()?.offset
    }

    async fn entries(&self) -> u64 {
        self.cluster.wait("a leader", |s| s.leader.is_some() && s.leader == s.answered_by).await.applied.0
    }
}

#[test]
fn unchanged_commits_add_no_entries_and_other_ones_are_stored_or_refused() {
    simulate(async {
        let fixture = Fixture::start(3).await;
        let cluster = &fixture.cluster;
        let before = fixture.entries().await;
        for _ in 0..100 {
            assert!(!cluster.call(fixture.commit(10)).await.unwrap().ignored);
        }
        // A period can end meanwhile, and the nodes have entries of their own.
        let added = fixture.entries().await - before;
        assert!(added <= 3, "{added} entries");

        let former = CommitOffsets { member: Some(("m".parse().unwrap(), 1)), ..fixture.commit(10) };
        assert_eq!(cluster.call(former).await.unwrap_err().code, ErrorCode::UnknownMember);
        cluster.call(fixture.commit(11)).await.unwrap();
        assert_eq!(fixture.committed().await, Some(Offset(11)));
    });
}

#[test]
fn a_batch_answers_only_unchanged_commits_and_stores_none() {
    simulate(async {
        let fixture = Fixture::start(3).await;
        let former = CommitOffsets { member: Some(("m".parse().unwrap(), 1)), ..fixture.commit(10) };
        let calls = [fixture.commit(11), fixture.commit(10), former].map(RepeatedCall::Commit).into();
        let replies = fixture.cluster.call(RepeatCalls { calls }).await.unwrap().replies;
        assert_eq!(replies, [None, Some(RepeatedReply::CommitUnchanged), None]);
        assert_eq!(fixture.committed().await, Some(Offset(10)));

        let calls = vec![RepeatedCall::Commit(fixture.commit(10)); REPEATED_CALLS_MAX + 1];
        assert_eq!(fixture.cluster.call(RepeatCalls { calls }).await.unwrap_err().code, ErrorCode::TooLarge);
    });
}

/// Commits the stored offset again, while the disks still write a commit whose caller has given up.
async fn overtake_abandoned_commit(fsync: Duration) {
    let fixture = Fixture::start(3).await;
    let leader = fixture.cluster.channel(fixture.cluster.leader().await);
    leader.call(fixture.commit(10), TIMEOUT).await.unwrap();
    for node in &fixture.cluster.nodes {
        node.memory.as_ref().unwrap().raft.set_fsync_delay(fsync);
    }

    let abandoned = leader.call(fixture.commit(20), fsync / 2).await;
    assert!(matches!(abandoned, Err(CallError::NoAnswer { .. })), "{abandoned:?}");
    leader.call(fixture.commit(10), TIMEOUT).await.unwrap();

    sleep(fsync * 5).await;
    assert_eq!(fixture.committed().await, Some(Offset(10)));
}

#[test]
fn an_unchanged_commit_waits_for_an_abandoned_one() {
    simulate(overtake_abandoned_commit(SECOND / 20));
}

#[test]
fn an_unchanged_commit_follows_an_abandoned_one_through_a_slow_log() {
    simulate(overtake_abandoned_commit(SECOND));
}

#[test]
fn a_leader_without_a_quorum_acknowledges_no_unchanged_commit() {
    simulate(async {
        let mut fixture = Fixture::start(3).await;
        let leader = fixture.cluster.leader().await;
        for follower in [(leader + 1) % 3, (leader + 2) % 3] {
            fixture.cluster.kill_node(follower);
        }
        let answer = fixture.cluster.channel(leader).call(fixture.commit(10), TIMEOUT).await;
        let Err(CallError::Refused(problem)) = answer else { panic!("{answer:?}") };
        assert!(problem.code.retryable() || problem.code == ErrorCode::OutcomeUnknown, "{problem}");
    });
}

#[test]
fn unchanged_commits_keep_a_group_without_members_alive() {
    simulate(async {
        let fixture = Fixture::start(1).await;
        let entries = [("group.offsets.retention.ms".to_owned(), Some("5000".to_owned()))].into();
        fixture.cluster.call(AlterSettings { entries }).await.unwrap();

        // Only an offset below the log start can expire.
        let mut writer = Writer::open(&fixture.cluster, "t").await;
        writer.commit(&fixture.cluster).await;
        writer.commit(&fixture.cluster).await;
        let topic = TopicRef { name: "t".parse().unwrap(), id: None };
        let trim = TrimPartition { topic, partition: fixture.on.partition, before: Offset(11) };
        fixture.cluster.call(trim).await.unwrap();

        for _ in 0..20 {
            fixture.cluster.call(fixture.commit(10)).await.unwrap();
            sleep(SECOND * 3).await;
            assert_eq!(fixture.committed().await, Some(Offset(10)));
        }
        wait_until("the group expires", async || fixture.committed().await.is_none()).await;
    });
}
