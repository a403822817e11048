//! Entries in a cluster of the previous feature level.

use carnax_core::access::{Grant, Names, Operation, Token};
use carnax_core::error_code::ErrorCode;
use carnax_core::id::{Incarnation, LogIndex, TopicId};
use carnax_core::offset::Offset;
use carnax_core::quota::Quotas;
use carnax_core::time::Timestamp;
use carnax_metadata_state::{Command, Entry, FeatureLevel};
use carnax_rpc::{CreateToken, ErasureId, ErasureProgress, KeyFindings, ReportErasure};
use carnax_test_support::{wait_for_ok, wait_until};

use super::cluster::{DEADLINE, TestBed, TestNode, leader, propose_to_any};
use crate::{RaftNode, RaftSettings};

const LEVEL: FeatureLevel = FeatureLevel::FLOOR;

fn hold(settings: &mut RaftSettings) {
    settings.level_max = LEVEL;
    settings.archive_bytes = 1 << 20;
}

/// Returns the nodes of a bootstrapped cluster, and the index of its first command.
async fn old_cluster(testbed: &mut TestBed, adjust: fn(&mut RaftSettings)) -> (Vec<TestNode>, LogIndex) {
    testbed.adjust = adjust;
    let nodes = testbed.cluster().await;
    let raft = &leader(&nodes).await.raft;
    let bootstrap = Command::Bootstrap {
        cluster: testbed.cluster_id(),
        incarnation: Incarnation(1),
        voters_wanted: 1,
        address: nodes[0].address.clone(),
        disk: 1,
    };
    let bootstrapped = wait_for_ok("the bootstrap", || raft.propose(bootstrap.clone(), DEADLINE)).await;
    bootstrapped.outcome.unwrap();
    (nodes, bootstrapped.index)
}

/// The entries with a stamp after `after`, up to `last`.
async fn entries(raft: &RaftNode, after: LogIndex, last: LogIndex) -> Vec<Entry> {
    let stored = || raft.applied_entries(after, u64::MAX).unwrap_or_default();
    wait_until("the entry is applied", async || stored().iter().any(|entry| entry.index == last)).await;
    let stamped = stored().into_iter().filter(|entry| entry.index <= last && !entry.bytes.is_empty());
    stamped.map(|entry| Entry::decode(&entry.bytes).unwrap()).collect()
}

#[tokio::test(start_paused = true)]
async fn a_checkpoint_has_the_feature_level_of_the_cluster() {
    let mut testbed = TestBed::in_memory();
    let (nodes, first) = old_cluster(&mut testbed, hold).await;
    let raft = &leader(&nodes).await.raft;
    let checkpoint = wait_for_ok("a checkpoint", || raft.checkpoint(DEADLINE)).await;
    assert_eq!(entries(raft, first, checkpoint).await.last().unwrap().level, LEVEL);
}

#[tokio::test(start_paused = true)]
async fn log_time_stands_still_until_the_level_is_raised_to_the_floor() {
    let mut testbed = TestBed::in_memory();
    let (old, _) = old_cluster(&mut testbed, |settings| settings.level_max = FeatureLevel(LEVEL.0 - 1)).await;
    let before = propose_to_any(&old, "old").await.log_time;
    let addresses: Vec<_> = old.iter().map(|node| node.address.clone()).collect();
    for node in old {
        node.kill().await;
    }

    testbed.adjust = |_| {};
    let mut nodes = Vec::new();
    for (node, address) in (1..).zip(&addresses) {
        nodes.push(testbed.start_at(node, address).await);
    }
    let raft = &leader(&nodes).await.raft;
    wait_for_ok("the replay", || raft.linearizable(DEADLINE)).await;

    let raised = wait_for_ok("the raise", || raft.propose(Command::RaiseLevel { to: LEVEL }, DEADLINE)).await;
    assert_eq!(raised.log_time, before);
    raft.reach_floor().await;
    assert!(propose_to_any(&nodes, "new").await.log_time > before);
}

/// A request handler cannot know whether its node will lead when the command is written.
#[tokio::test(start_paused = true)]
async fn the_log_gets_nothing_of_a_higher_level_whatever_is_proposed() {
    let mut testbed = TestBed::in_memory();
    let (nodes, first) = old_cluster(&mut testbed, hold).await;
    let raft = &leader(&nodes).await.raft;
    let token = Token::from_random(1, [1, 1]);
    let groups = Some(Names::Prefix(String::new()));
    let too_new = Command::CreateToken(CreateToken {
        id: token.id().clone(),
        hash: token.hash(),
        description: String::new(),
        grants: vec![Grant { operations: [Operation::Alter].into(), topics: None, groups, cluster: false }],
        expires: None,
        quotas: Quotas::default(),
        only_without_admin: false,
        keys: None,
    });
    let report = |offsets| {
        Command::ReportErasure(ReportErasure {
            incarnation: Incarnation(1),
            id: ErasureId { topic: TopicId::from_parts(Timestamp::EPOCH, 1), number: 1 },
            step: 0,
            progress: ErasureProgress::Rows { rows: 1, cursor: None },
            findings: Some(KeyFindings { offsets, ..KeyFindings::default() }),
        })
    };

    let follower = nodes.iter().find(|node| node.raft.id() != raft.id()).unwrap();
    let redirected = follower.raft.propose(too_new.clone(), DEADLINE).await.unwrap_err();
    assert_eq!(redirected.code, ErrorCode::NotLeader);

    let refused = raft.propose(too_new, DEADLINE).await.unwrap_err();
    assert_eq!(refused.code, ErrorCode::FeatureLevelTooLow);

    let with_hint = report(vec![(Offset(0), Offset(1))]);
    let applied = wait_for_ok("a command with a hint", || raft.propose(with_hint.clone(), DEADLINE)).await;
    let mut commands: Vec<_> =
        entries(raft, first, applied.index).await.into_iter().flat_map(|entry| entry.commands).collect();
    commands.dedup();
    assert_eq!(commands, [report(Vec::new())]);
}
