//! Several tokens and queues in one cluster: permissions on the result, and shares of the limits.

use std::collections::BTreeSet;

use carnax_core::access::{Grant, Names, Operation};
use carnax_core::error_code::ErrorCode;
use carnax_core::offset::Offset;
use carnax_core::problem::Reason;
use carnax_metadata_state::{Command, FeatureLevel, Outcome, answer};
use carnax_rpc::{
    AlterTopic, JoinQueue, LeaseId, LeaveQueue, PutQueue, QueueReset, ReceiveMessages, ReceiveScope,
    ResetQueue, SettleAction, SettleMessages,
};

use super::administration::{join, named, reset};
use super::{WITH_DEAD_LETTERS, Workers, leased, name, on, put, range, settlement};
use crate::released_proposer::proposed_at;
use crate::support::{reason, topic_ref};
use crate::tokens::{request, token};

pub(super) const ADMIN: u128 = 1;
/// Reads and writes only `dead`.
const STRANGER: u128 = 2;
/// A token that may only read `t`.
const READER: u128 = 3;

/// The queue has no topics.
pub(super) fn with_tokens(level: FeatureLevel) -> Workers {
    let mut workers = Workers::of_level(level, 1, &[]);
    let grant = |operations: &[Operation], topic: &str| Grant {
        operations: operations.iter().copied().collect(),
        topics: Some(Names::Name(topic.to_owned())),
        groups: None,
        cluster: false,
    };
    for (id, grant) in [
        (ADMIN, Grant::admin()),
        (STRANGER, grant(&[Operation::Read, Operation::Write], "dead")),
        (READER, grant(&[Operation::Read], "t")),
    ] {
        workers.apply(Command::CreateToken(request(&token(id), vec![grant]))).unwrap();
    }
    workers.apply(Command::PutQueue(put(Some(&[]), &[]))).unwrap();
    workers
}

pub(super) fn sent_by(id: u128, command: Command) -> Command {
    let token = Some(token(id).id().clone());
    match command {
        Command::PutQueue(request) => Command::PutQueue(PutQueue { token, ..request }),
        Command::JoinQueue(request) => Command::JoinQueue(JoinQueue { token, ..request }),
        Command::ResetQueue(request) => Command::ResetQueue(ResetQueue { token, ..request }),
        other => other,
    }
}

impl Workers {
    fn apply_as(&mut self, id: u128, command: Command) -> Outcome {
        self.apply(proposed_at(sent_by(id, command), self.writer.cluster.level))
    }

    /// Creates a queue, and leases all that it allows; returns the number of messages.
    fn fill(&mut self, id: u128, queue: &str) -> u64 {
        self.apply_as(id, named(queue, put(Some(&["t"]), &[WITH_DEAD_LETTERS]))).unwrap();
        let mut end = 0;
        loop {
            let scope = ReceiveScope::Partitions(vec![on(0)]);
            let request =
                ReceiveMessages { queue: queue.parse().unwrap(), scope, ..self.request(end, 1_000) };
            let Some((_, offsets, _)) = leased(&self.call(&request).unwrap()).pop() else { return end };
            end = offsets.end;
        }
    }
}

#[test]
fn dead_letters_go_only_where_a_reader_of_their_topic_sends_them() {
    let redirect = (STRANGER, Command::PutQueue(put(Some(&[]), &[WITH_DEAD_LETTERS])));
    let subscribe = (ADMIN, join("a", &["t"]));
    let add = (ADMIN, Command::PutQueue(put(Some(&["t"]), &[])));
    let seek = (ADMIN, reset(QueueReset::Offsets(vec![(on(0), Offset(0))])));
    for (level, refusal) in [(FeatureLevel::V0_3, None), (FeatureLevel::V0_4, Some(ErrorCode::Forbidden))] {
        for (first, second) in
            [(&subscribe, &redirect), (&redirect, &subscribe), (&redirect, &seek), (&redirect, &add)]
        {
            let mut workers = with_tokens(level);
            workers.apply_as(first.0, first.1.clone()).unwrap();
            assert_eq!(
                workers.apply_as(second.0, second.1.clone()).err().map(|problem| problem.code),
                refusal
            );
        }
    }
    let mut workers = with_tokens(FeatureLevel::V0_4);
    workers.apply_as(ADMIN, redirect.1).unwrap();
    workers.reload();
    assert_eq!(
        reason(workers.apply_as(READER, join("b", &["t"])).unwrap_err()),
        Reason::DeadLetterPermission,
        "it may not write"
    );
    workers.apply_as(ADMIN, subscribe.1).unwrap();
    workers.apply_as(READER, join("b", &["t"])).unwrap();
}

#[test]
fn full_queues_leave_room_for_others() {
    for level in [FeatureLevel::V0_3, FeatureLevel::V0_4] {
        let mut workers = with_tokens(level);
        workers.checks_entries = false;
        workers.append(0, 100_000);
        workers.append(0, 1_000);
        let taken: Vec<u64> = (0..30).map(|number| workers.fill(ADMIN, &format!("full{number}"))).collect();
        workers.reload();
        let expected =
            if level == FeatureLevel::V0_3 { (100_000, 0, 0, false) } else { (100_000, 6_250, 100, true) };
        assert_eq!((taken[0], taken[10], taken[29], workers.fill(READER, "other") > 50_000), expected);
    }
}

#[test]
fn a_token_leaves_queues_of_a_topic_to_others() {
    let mut workers = with_tokens(FeatureLevel::V0_4);
    let mut create =
        |id, number: u32| workers.apply_as(id, named(&format!("q{number}"), put(Some(&["t"]), &[]))).is_ok();
    assert_eq!((0..100).filter(|number| create(READER, *number)).count(), 80);
    assert!(create(ADMIN, 100));
    let grow = AlterTopic { topic: topic_ref("t"), partitions: Some(250), config: [].into() };
    assert_eq!(workers.apply(Command::AlterTopic(grow)).unwrap_err().facts.limit, Some(20_000));
}

#[test]
fn older_dead_messages_do_not_delay_those_of_another_queue() {
    let mut workers = with_tokens(FeatureLevel::V0_4);
    workers.append(0, 1);
    for queue in ["first", "second"] {
        workers.fill(ADMIN, queue);
        let settlements = vec![settlement(0, range(0, 0..1), SettleAction::Reject)];
        workers
            .apply(Command::SettleMessages(SettleMessages {
                queue: queue.parse().unwrap(),
                settlements,
                release: None,
            }))
            .unwrap();
        workers.wait(1_000);
    }
    let next =
        |lease| answer::next_dead_letters(&workers.writer.cluster.state, workers.now(), LeaseId(lease));
    assert_eq!((0..4).filter_map(next).collect::<BTreeSet<_>>().len(), 2);
}

#[test]
fn a_former_member_leaves_only_the_positions_at_which_it_must_continue() {
    for (level, expected) in [(FeatureLevel::V0_3, "dead mistyped t unread"), (FeatureLevel::V0_4, "dead t")]
    {
        let mut workers = Workers::of_level(level, 1, &[]);
        workers.writer.cluster.create("unread", 3, 1);
        workers.apply(Command::PutQueue(put(Some(&["dead"]), &[]))).unwrap();
        workers.append(0, 2);
        workers.apply(join("a", &["mistyped"])).unwrap();
        workers.apply(join("a", &["dead", "t", "unread"])).unwrap();
        workers.receive(1, 1);
        workers.reload();
        workers
            .apply(Command::LeaveQueue(LeaveQueue { queue: name(), member: "a".parse().unwrap() }))
            .unwrap();
        let topics: Vec<String> =
            workers.describe().topics.iter().map(|topic| topic.name.to_string()).collect();
        assert_eq!(topics.join(" "), expected);
    }
}
