//! Examples of feature levels 1 to 4. Each cluster extends the previous one.

use carnax_core::id::{NodeId, SessionId};
use carnax_core::name::{GroupName, MemberId};
use carnax_core::time::Timestamp;
use carnax_metadata_state::{Command, Entry, FeatureLevel};
use carnax_rpc::{DeleteGroup, Heartbeat, LeaveGroup, Routing, TokenNow, UnitCommit};

use crate::groups::commands_of_groups;
use crate::maintenance::orphans::commands_of_jobs;
use crate::support::{
    Cluster, START, bootstrap, commit, create, delete, open_session, segment, slice, topic_id, trim, unit,
};
use crate::wakeups::commands_of_wakeups;
use crate::writer::{
    Writer, alter_settings, expecting, holding, increasing, keyed, raise_epoch, records, set_fencing_token,
    stamped,
};

/// A cluster with rows in every table of level 1.
pub(super) fn cluster() -> Cluster {
    let mut cluster = Cluster::of_level(FeatureLevel(3));
    let kept = cluster.create("flights", 1, 3);
    let deleted = cluster.create("dropped", 2, 1);
    let session = cluster.open_session();
    cluster.open_session();
    cluster.apply(Command::RegisterNode { address: "b:1".to_owned(), disk: 7 }).unwrap();
    let segments = vec![
        segment(cluster.segment(1), vec![slice(kept, 0, 0, 100, 10, -5), slice(kept, 2, 100, 50, 5, 7)]),
        segment(cluster.segment(2), vec![slice(deleted, 0, 0, 100, 10, 9)]),
        segment(cluster.segment(3), vec![slice(kept, 0, 30, 70, 7, 3), slice(deleted, 9, 0, 1, 1, 1)]),
    ];
    cluster.commit(session, 1, segments).unwrap();
    cluster.apply(trim("flights", 0, 4)).unwrap();
    cluster.apply(delete("dropped")).unwrap();
    cluster
}

/// Adds producers, idempotency keys, fencing tokens and settings.
pub(crate) fn cluster_with_producers() -> Cluster {
    let mut writer = Writer { cluster: cluster(), session: SessionId(0), number: 0 };
    writer.session = writer.cluster.open_session();
    let topic = topic_id(1);
    writer.alter_settings(&[("producer.max", Some("9")), ("idempotency.window.ms", Some("60000"))]).unwrap();
    writer.cluster.apply(set_fencing_token("flights", 2, Some("token"), TokenNow::Any)).unwrap();
    for sequence in 0..10 {
        writer.accepted(stamped("raised", 4, sequence, records(topic, &[0, 1])));
    }
    writer.raise_epoch("raised", Some(4)).unwrap();
    writer.raise_epoch("new", None).unwrap();
    writer.wait(1_000);
    writer.accepted(increasing(stamped("queue", 0, u128::MAX, records(topic, &[2]))));
    writer.accepted(keyed("", "k", records(topic, &[0])));
    writer.wait(1_000);
    writer.accepted(keyed("alice", "k", records(topic, &[0, 2])));
    writer.cluster
}

pub(super) fn cluster_with_groups() -> Cluster {
    let mut cluster = cluster_with_producers();
    for command in commands_of_groups() {
        cluster.apply(command).unwrap();
    }
    cluster
}

/// Adds a wake-up with announced and pending records.
pub(super) fn cluster_with_wakeups() -> Cluster {
    let mut cluster = cluster_with_groups();
    let accepted: Vec<bool> =
        commands_of_wakeups().into_iter().map(|command| cluster.apply(command).is_ok()).collect();
    assert_eq!(accepted, [true, true, false, true], "the confirmation has another version");
    let session = cluster.open_session();
    let more = segment(cluster.segment(9), vec![slice(topic_id(1), 1, 0, 12, 3, 5)]);
    cluster.commit(session, 1, vec![more]).unwrap();
    cluster
}

/// Adds a job in progress and a changed commit deadline.
pub(crate) fn cluster_with_jobs() -> Cluster {
    let mut cluster = cluster_with_wakeups();
    cluster.level = FeatureLevel(4);
    cluster.open_session();
    for command in commands_of_jobs(cluster.index + 2) {
        cluster.apply(command).unwrap();
    }
    cluster
}

fn entry(level: u32, commands: Vec<Command>) -> Entry {
    Entry { level: FeatureLevel(level), log_time: Timestamp::from_millis(START), commands }
}

pub(crate) fn log_entry() -> Entry {
    let topic = topic_id(1);
    let routing = vec![Routing { topic, partition_count: 3 }];
    let routed = UnitCommit { routing, ..unit(vec![slice(topic, 1, 12, 80, 4, -1)]) };
    let mut appended = segment(cluster().segment(1), vec![slice(topic, 0, 0, 12, 3, 5)]);
    appended.units.push(routed);
    let commands = vec![
        bootstrap(3),
        open_session(),
        create("flights", topic, 3, &[("retention.ms", "604800000")]),
        commit(SessionId(2), 1, vec![appended]),
        trim("flights", 0, 2),
        delete("flights"),
        Command::RegisterNode { address: "b:1".to_owned(), disk: u128::MAX },
        Command::DeregisterNode { node: NodeId(2) },
        Command::SetVoters { voters: vec![NodeId(1)] },
        Command::ExpireSessions,
    ];
    entry(1, commands)
}

pub(super) fn producer_entry() -> Entry {
    let topic = topic_id(1);
    let from_producer = stamped("p", 1, 2, records(topic, &[0]));
    let conditional = holding(topic, 1, "token", expecting(topic, 0, 7, from_producer));
    let mut appended = segment(cluster().segment(1), vec![]);
    appended.units = vec![conditional, keyed("alice", "k", records(topic, &[1]))];
    let commands = vec![
        raise_epoch("p", None),
        raise_epoch("p", Some(0)),
        set_fencing_token("flights", 2, Some("token"), TokenNow::Nothing),
        set_fencing_token("flights", 2, None, TokenNow::Token("token".parse().unwrap())),
        alter_settings(&[("producer.max", Some("9")), ("idempotency.max", None)]),
        commit(SessionId(2), 1, vec![appended]),
    ];
    entry(2, commands)
}

pub(super) fn group_entry() -> Entry {
    let group: GroupName = "readers".parse().unwrap();
    let member: MemberId = "ada".parse().unwrap();
    let heartbeat = Heartbeat {
        group: group.clone(),
        member: member.clone(),
        epoch: 1,
        assignment_epoch: 2,
        kafka: None,
    };
    let leave = LeaveGroup {
        group: group.clone(),
        member: member.clone(),
        epoch: None,
        instance: None,
        returns: false,
    };
    let mut commands = commands_of_groups();
    commands.extend([
        Command::ConfirmAssignment(heartbeat),
        Command::ExpireMembers { members: vec![(group.clone(), member, 1)] },
        Command::LeaveGroup(leave),
        Command::DeleteGroup(DeleteGroup { group }),
    ]);
    entry(2, commands)
}

pub(super) fn wakeup_entry() -> Entry {
    entry(3, commands_of_wakeups())
}

pub(super) fn job_entry() -> Entry {
    entry(4, commands_of_jobs(2))
}
