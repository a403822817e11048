//! Examples of every command of queues and of every frame.

use carnax_core::error_code::ErrorCode;
use carnax_core::id::{CommitNumber, SegmentId, SessionId};
use carnax_core::offset::Offset;
use carnax_metadata_state::{Command, Entry, FeatureLevel};
use carnax_rpc::{
    ClaimMessages, CommitExtendedSegments, CommitSegments, DeleteQueue, HeldLeases, KeyHashes, LeaseId,
    LeaseRef, LeaveQueue, PauseQueue, QueueReset, QueueStart, ReceiveMessages, ReceiveScope, RedriveMessages,
    SettleAction, SettleMessages, Settlement, TakeDeadLetters,
};

use super::administration::{join, reset, wakeup};
use super::tenants::{ADMIN, sent_by, with_tokens};
use super::{WITH_DEAD_LETTERS, Workers, acknowledging, name, on, put, range, settlement};
use crate::released_proposer::wrapped;
use crate::support::{Cluster, INCARNATION, START, code, segment, slice, topic_id};
use crate::writer::{alter_settings, at};

fn keys() -> Vec<KeyHashes> {
    let records = [Some(u64::MAX), None, Some(7), Some(7), Some(8)];
    vec![KeyHashes { range: range(0, 0..6), records: (0..).map(Offset).zip(records).collect() }]
}

/// A cluster with a run of every kind.
pub(crate) fn cluster() -> Cluster {
    let mut workers = Workers::of_level(FeatureLevel::V0_3, 2, &[WITH_DEAD_LETTERS, ("order", "key")]);
    workers.append(0, 8);
    let request =
        ReceiveMessages { holder: Some("a".parse().unwrap()), keys: keys(), ..workers.request(1, 10) };
    workers.call(&request).unwrap();
    workers.settle(1, 0..1, SettleAction::Reject);
    workers.settle(1, 1..2, SettleAction::Release { delay_ms: 1_000 });
    workers.settle(1, 4..5, SettleAction::Acknowledge);
    workers.take_dead_letters(2, 10).unwrap();
    workers.apply(join("a", &["later", "t"])).unwrap();
    workers.apply(Command::PutQueueWakeup(wakeup("t"))).unwrap();
    workers.writer.cluster
}

pub(crate) fn entry() -> Entry {
    let actions = [
        SettleAction::Acknowledge,
        SettleAction::Release { delay_ms: 5_000 },
        SettleAction::Renew { lease_ms: Some(60_000) },
        SettleAction::Reject,
        SettleAction::Return,
        SettleAction::Skip,
    ];
    let mut settlements = actions.map(|action| settlement(u64::MAX, range(1, 2..3), action)).to_vec();
    let lease = LeaseRef::Holder("a".parse().unwrap());
    settlements.push(Settlement {
        range: range(0, 0..1),
        lease,
        action: SettleAction::Renew { lease_ms: None },
        error: None,
    });
    let receive = ReceiveMessages {
        queue: name(),
        scope: ReceiveScope::Queue { version: 3 },
        lease: LeaseId(9),
        holder: Some("a".parse().unwrap()),
        lease_ms: Some(1_000),
        max_messages: 100,
        max_bytes: 1 << 20,
        settlements: settlements[..1].to_vec(),
        times: Vec::new(),
        keys: keys(),
    };
    let release = Some(HeldLeases { holder: "a".parse().unwrap(), partitions: Some(vec![on(0)]) });
    let segments =
        vec![segment(SegmentId::from_parts(at(START), 1), vec![slice(topic_id(2), 0, 0, 10, 1, 5)])];
    let commit =
        CommitSegments { incarnation: INCARNATION, session: SessionId(2), number: CommitNumber(1), segments };
    let extensions = vec![acknowledging(9, range(0, 0..2))];
    let request = TakeDeadLetters { lease: LeaseId(10), max_messages: 1_000, max_bytes: 1 << 22 };
    let commands = vec![
        Command::PutQueue(put(Some(&["t"]), &[WITH_DEAD_LETTERS])),
        reset(QueueReset::All(QueueStart::Latest)),
        reset(QueueReset::Offsets(vec![(on(1), Offset(7))])),
        reset(QueueReset::WithoutTopics(vec!["t".parse().unwrap()])),
        Command::DeleteQueue(DeleteQueue { queue: name() }),
        Command::ReceiveMessages(ReceiveMessages {
            scope: ReceiveScope::Partitions(vec![on(1)]),
            ..receive.clone()
        }),
        Command::ReceiveMessages(receive),
        Command::SettleMessages(SettleMessages { queue: name(), settlements, release }),
        Command::CommitExtendedSegments(CommitExtendedSegments { commit, extensions }),
        Command::ExpireLeases { queue: name() },
        Command::LeaseDeadLetters { queue: name(), request },
        join("a", &["t"]),
        Command::LeaveQueue(LeaveQueue { queue: name(), member: "a".parse().unwrap() }),
        Command::PutQueueWakeup(wakeup("t")),
        alter_settings(&[("queue.commands.per.second", Some("5"))]),
        alter_settings(&[("queue.unfinished.max", Some("5"))]),
    ];
    Entry { level: FeatureLevel(12), log_time: at(START), commands }
}

/// The commands that have a token from level 13 on.
pub(crate) fn entry_with_tokens() -> Entry {
    let commands = [
        Command::PutQueue(put(None, &[WITH_DEAD_LETTERS])),
        reset(QueueReset::All(QueueStart::Earliest)),
        join("a", &["t"]),
    ];
    Entry {
        level: FeatureLevel(13),
        log_time: at(START),
        commands: commands.map(|command| sent_by(ADMIN, command)).to_vec(),
    }
}

pub(crate) fn cluster_with_tokens() -> Cluster {
    let mut workers = with_tokens(FeatureLevel(13));
    workers.apply(Command::DeleteQueue(DeleteQueue { queue: name() })).unwrap();
    for command in entry_with_tokens().commands {
        workers.apply(command).unwrap();
    }
    workers.append(0, 1);
    workers.append_open(0, 2);
    workers.end_transaction(false);
    workers.receive(1, 1);
    workers.settle(1, 0..1, SettleAction::Reject);
    workers.writer.cluster
}

/// Backoff, error texts, pauses and redrives.
pub(crate) fn entry_with_failures() -> Entry {
    let settle = |offset, action, error: Option<&str>| {
        let settlements = vec![Settlement {
            error: error.map(str::to_owned),
            ..settlement(1, range(0, offset..offset + 2), action)
        }];
        Command::SettleMessages(SettleMessages { queue: name(), settlements, release: None })
    };
    let commands = vec![
        Command::PutQueue(put(None, &[("priorities", "t")])),
        settle(0, SettleAction::Reject, Some("no such user")),
        settle(2, SettleAction::Retry { default_delay_ms: 1 }, None),
        settle(4, SettleAction::Postpone { delay_ms: 2 }, None),
        Command::PauseQueue(PauseQueue { queue: name(), paused: true }),
        Command::RedriveMessages(RedriveMessages { queue: name(), ranges: vec![range(0, 1..2)] }),
        Command::ClaimMessages(ClaimMessages {
            queue: name(),
            lease: LeaseId(0),
            ranges: vec![range(1, 1_500..1_501)],
        }),
    ];
    assert!(commands.iter().all(|command| command.level() == FeatureLevel(13)));
    Entry { level: FeatureLevel(13), log_time: at(START), commands }
}

pub(crate) fn cluster_with_failures() -> Cluster {
    let mut workers =
        Workers::of_level(FeatureLevel(13), 2, &[("backoff.ms", "500"), ("order", "partition")]);
    workers.append(0, 7);
    workers.receive(1, 7);
    workers.append(1, 2_000);
    for command in entry_with_failures().commands {
        workers.apply(command).unwrap();
    }
    workers.writer.cluster
}

#[test]
fn every_command_of_queues_needs_level_12() {
    let mut cluster = Cluster::of_level(FeatureLevel(11));
    for command in entry().commands {
        assert_eq!(command.level(), FeatureLevel(12), "{command:?}");
        assert_eq!(code(cluster.apply(command)), ErrorCode::FeatureLevelTooLow);
    }
}

#[test]
fn the_wrappers_of_level_12_lose_nothing_and_their_content_needs_level_13() {
    let mut compared = 0;
    for stored in [entry().commands, crate::transactions::formats::golden_entry().commands].concat() {
        let current = match stored.clone() {
            Command::CommitExtendedSegments(wrapper) => Command::CommitSegments(wrapper.try_into().unwrap()),
            Command::PutQueueWakeup(wrapper) => Command::PutWakeup(wrapper.into()),
            _ => continue,
        };
        assert_eq!(current.level(), FeatureLevel::V0_4);
        assert_eq!(wrapped(current), stored);
        compared += 1;
    }
    assert_eq!(compared, 3);
}
