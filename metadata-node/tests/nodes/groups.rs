//! The sessions of group members: only silent members are removed, regardless of failures of the leader.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use carnax_core::error_code::ErrorCode;
use carnax_core::offset::Offset;
use carnax_core::problem::Problem;
use carnax_platform::rpc::{CallError, Channel};
use carnax_rpc::{
    CommitOffsets, CreateTopic, DescribeGroup, GroupDescription, GroupPhase, Heartbeat, JoinGroup,
    MemberAssignment, OffsetCommit, RepeatCalls, RepeatedCall, RepeatedReply, TransferLeadership,
};
use carnax_test_support::{Deadline, simulate, wait_for_ok, wait_until};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use crate::cluster::{TestCluster, call_any};

const SECOND: Duration = Duration::from_secs(1);

/// A consumer group member that follows its assignments.
struct Member {
    channels: Vec<Channel>,
    /// The index of the node that answered last.
    leader: usize,
    id: String,
    assignment: MemberAssignment,
}

impl Member {
    async fn join(cluster: &TestCluster, id: &str, session: Duration) -> Self {
        let request = JoinGroup {
            group: "g".parse().unwrap(),
            member: id.parse().unwrap(),
            client: "test".to_owned(),
            topics: vec!["t".parse().unwrap()],
            patterns: Vec::new(),
            assignor: None,
            session_timeout_millis: session.as_millis().try_into().unwrap(),
            kafka: None,
            token: None,
            filter: None,
        };
        let assignment = cluster.call(request).await.unwrap();
        Self {
            channels: (0..cluster.nodes.len()).map(|node| cluster.channel(node)).collect(),
            leader: 0,
            id: id.to_owned(),
            assignment,
        }
    }

    fn heartbeat(&self) -> Heartbeat {
        Heartbeat {
            group: "g".parse().unwrap(),
            member: self.id.parse().unwrap(),
            epoch: self.assignment.epoch,
            assignment_epoch: self.assignment.assignment_epoch,
            kafka: None,
        }
    }

    /// Sends a heartbeat to the leader and adopts the returned assignment. The timeout for a paused node is shorter
    /// than the sessions in these tests.
    async fn send_heartbeat(&mut self) -> Result<(), Problem> {
        let heartbeat = self.heartbeat();
        self.assignment = call_any(&self.channels, &mut self.leader, heartbeat, SECOND * 2).await?;
        Ok(())
    }

    fn partition_count(&self) -> usize {
        self.assignment.partitions.iter().map(|topic| topic.partitions.len()).sum()
    }

    /// Sends heartbeats periodically in a background task.
    fn start_heartbeats(mut self) -> Heartbeats {
        let stop = CancellationToken::new();
        let stopped = stop.clone();
        let answered = Arc::new(AtomicU64::new(0));
        let counter = Arc::clone(&answered);
        let task = tokio::spawn(async move {
            let mut interval = tokio::time::interval(Duration::from_millis(200));
            while !stopped.is_cancelled() {
                interval.tick().await;
                self.send_heartbeat()
                    .await
                    .unwrap_or_else(|problem| panic!("{} was removed: {problem}", self.id));
                counter.fetch_add(1, Ordering::Relaxed);
            }
            self
        });
        Heartbeats { stop, answered, task }
    }
}

struct Heartbeats {
    stop: CancellationToken,
    answered: Arc<AtomicU64>,
    task: JoinHandle<Member>,
}

impl Heartbeats {
    async fn end(self) -> Member {
        self.stop.cancel();
        self.task.await.unwrap()
    }
}

/// Waits until each member has received `times` more answers.
async fn wait_for_answers(members: &[Heartbeats], times: u64) {
    let targets = members.iter().map(|member| member.answered.load(Ordering::Relaxed) + times);
    for (target, member) in targets.collect::<Vec<_>>().into_iter().zip(members) {
        wait_until("a member receives answers", async || {
            assert!(!member.task.is_finished(), "a member was removed");
            member.answered.load(Ordering::Relaxed) >= target
        })
        .await;
    }
}

async fn describe(cluster: &TestCluster) -> GroupDescription {
    cluster.call(DescribeGroup { group: "g".parse().unwrap() }).await.unwrap()
}

/// A cluster with a topic of twelve partitions.
async fn start(nodes: usize) -> TestCluster {
    let cluster = TestCluster::start(nodes).await;
    let create =
        CreateTopic { name: "t".parse().unwrap(), partitions: 12, config: Default::default(), token: None };
    cluster.call(create).await.unwrap();
    cluster
}

async fn start_six_members(cluster: &TestCluster, session: Duration) -> Vec<Heartbeats> {
    let mut members = Vec::new();
    for which in 0..6 {
        members.push(Member::join(cluster, &format!("m{which}"), session).await.start_heartbeats());
    }
    members
}

/// Asserts that no member was removed, and that each has its share of the partitions.
async fn assert_all_members(cluster: &TestCluster, members: Vec<Heartbeats>) {
    let group = wait_for_ok("the group is stable", async || {
        let group = describe(cluster).await;
        let is_stable = group.phase == GroupPhase::Stable && group.members.len() == members.len();
        if is_stable { Ok(group) } else { Err(format!("{group:?}")) }
    })
    .await;
    for heartbeats in members {
        let member = heartbeats.end().await;
        let known = group.members.iter().find(|known| known.member.as_str() == member.id).unwrap();
        assert_eq!(known.epoch, member.assignment.epoch, "{} was removed meanwhile", member.id);
        assert_eq!(member.partition_count(), 2, "{}", member.id);
    }
    // They have joined in the order of their names.
    assert!(group.members.is_sorted_by_key(|member| member.epoch), "a member has joined twice: {group:?}");
}

fn refusal(answer: Result<MemberAssignment, CallError>) -> Problem {
    match answer {
        Err(CallError::Refused(problem)) => problem,
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_silent_member_is_removed_and_its_partitions_are_reassigned() {
    simulate(async {
        let cluster = start(3).await;
        let mut silent = Member::join(&cluster, "silent", SECOND).await;
        assert_eq!(silent.partition_count(), 12);
        let mut active = Member::join(&cluster, "active", SECOND * 30).await;
        let epoch = active.assignment.epoch;
        assert_eq!(active.partition_count(), 0, "the other member has not released any partitions");

        let leader = cluster.leader().await;
        let follower = cluster.channel((leader + 1) % 3);
        let elsewhere = refusal(follower.call(active.heartbeat(), SECOND * 5).await);
        assert_eq!(elsewhere.code, ErrorCode::NotLeader, "only the leader answers heartbeats");
        assert_eq!(elsewhere.facts.leader_address.as_ref(), Some(&cluster.nodes[leader].address));

        wait_until("the partitions of the silent member are reassigned", async || {
            active.send_heartbeat().await.unwrap();
            active.partition_count() == 12
        })
        .await;
        assert_eq!(active.assignment.epoch, epoch);
        let topic = active.assignment.partitions[0].topic_id;
        let offset = OffsetCommit {
            on: carnax_core::id::TopicPartition { topic, partition: carnax_core::id::PartitionIndex(0) },
            offset: Some(Offset(0)),
            from: Default::default(),
            metadata: String::new(),
        };
        let late = CommitOffsets {
            group: "g".parse().unwrap(),
            member: Some((silent.id.parse().unwrap(), silent.assignment.epoch)),
            instance: None,
            number: None,
            only_if_empty: false,
            past_end: false,
            offsets: vec![offset],
            token: None,
        };
        assert_eq!(cluster.call(late).await.unwrap_err().code, ErrorCode::UnknownMember);
        assert_eq!(silent.send_heartbeat().await.unwrap_err().code, ErrorCode::UnknownMember);
        let again = Member::join(&cluster, "silent", SECOND * 30).await;
        assert!(again.assignment.epoch > silent.assignment.epoch, "a member that returns gets a new epoch");
    });
}

#[test]
fn changes_of_leadership_remove_no_member() {
    simulate(async {
        let mut cluster = start(3).await;
        let members = start_six_members(&cluster, SECOND * 6).await;
        wait_for_answers(&members, 2).await;
        for _ in 0..2 {
            cluster.call(TransferLeadership { to: None }).await.unwrap();
            wait_for_answers(&members, 5).await;
        }
        let leader = cluster.leader().await;
        cluster.kill_node(leader);
        wait_for_answers(&members, 40).await;
        assert_all_members(&cluster, members).await;
    });
}

#[test]
fn a_paused_leader_removes_no_member_when_it_leads_again() {
    simulate(async {
        let cluster = start(3).await;
        let members = start_six_members(&cluster, SECOND * 8).await;
        wait_for_answers(&members, 2).await;
        let old = cluster.leader().await;
        let node = cluster.wait("the leader", |status| status.leader == status.answered_by).await.leader;
        let paused = cluster.pause_node(old);
        cluster
            .wait("another leader", |s| s.leader.is_some() && s.leader != node && s.leader == s.answered_by)
            .await;
        // Longer than a session. The paused node has not received any heartbeats.
        wait_for_answers(&members, 60).await;
        drop(paused);
        wait_for_answers(&members, 2).await;
        wait_for_ok("the paused node returns", async || cluster.call(TransferLeadership { to: node }).await)
            .await;
        cluster.wait("the old leader", |s| s.leader == node && s.answered_by == node).await;
        wait_for_answers(&members, 10).await;
        assert_all_members(&cluster, members).await;
    });
}

#[test]
fn a_leader_without_a_quorum_reports_it_and_removes_no_member() {
    simulate(async {
        let mut cluster = start(3).await;
        let mut member = Member::join(&cluster, "m", SECOND * 2).await;
        let leader = cluster.leader().await;
        for follower in [(leader + 1) % 3, (leader + 2) % 3] {
            cluster.kill_node(follower);
        }
        let alone = cluster.channel(leader);
        // A successor would add this time to the session, so until then the last answer of the followers suffices.
        tokio::time::sleep(Duration::from_millis(400)).await;
        let refused = refusal(alone.call(member.heartbeat(), SECOND * 10).await);
        assert_eq!((refused.code.status(), refused.code.retryable()), (503, true), "{refused}");
        // Longer than the session, but time without a quorum does not count.
        let outage = Deadline::after(SECOND * 5, "the outage ends");
        while outage.pause().await.is_ok() {
            let asked = alone.call(DescribeGroup { group: "g".parse().unwrap() }, SECOND * 10).await;
            assert!(asked.is_err(), "there is no quorum");
        }
        for follower in [(leader + 1) % 3, (leader + 2) % 3] {
            cluster.start_node(follower);
        }
        let epoch = member.assignment.epoch;
        member.send_heartbeat().await.unwrap();
        assert_eq!(member.assignment.epoch, epoch);
    });
}

#[test]
fn neither_a_pause_of_the_only_node_nor_a_jump_of_its_clock_counts_as_silence() {
    simulate(async {
        let cluster = start(1).await;
        let mut steady = Member::join(&cluster, "steady", SECOND * 2).await;
        let paused = cluster.pause_node(0);
        let asked = cluster.channel(0).call(DescribeGroup { group: "g".parse().unwrap() }, SECOND * 4).await;
        assert!(matches!(asked, Err(CallError::NoAnswer { .. } | CallError::NotSent { .. })), "{asked:?}");
        drop(paused);
        steady.send_heartbeat().await.unwrap();

        let mut steady = Member::join(&cluster, "steady", SECOND * 30).await;
        Member::join(&cluster, "silent", SECOND).await;
        cluster.advance_clock(0, SECOND * 3_600);
        wait_until("the silent member is removed after the jump", async || {
            describe(&cluster).await.members.iter().all(|member| member.member.as_str() != "silent")
        })
        .await;
        steady.send_heartbeat().await.unwrap();
    });
}

#[test]
fn a_batch_extends_the_sessions_of_its_members_and_omits_refusals() {
    simulate(async {
        let cluster = start(3).await;
        let member = Member::join(&cluster, "m", SECOND * 2).await;
        let unknown = Heartbeat { member: "unknown".parse().unwrap(), ..member.heartbeat() };
        let batch = RepeatCalls { calls: [unknown, member.heartbeat()].map(RepeatedCall::Heartbeat).into() };

        for _ in 0..10 {
            tokio::time::sleep(SECOND).await;
            let replies = cluster.call(batch.clone()).await.unwrap().replies;
            assert_eq!(replies, [None, Some(RepeatedReply::Assignment(member.assignment.clone()))]);
        }
    });
}
