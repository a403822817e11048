//! Definitions of queues, their topics, members and wake-ups, and restores.

use carnax_core::error_code::ErrorCode;
use carnax_core::id::{ClusterId, Incarnation};
use carnax_core::limits;
use carnax_core::offset::Offset;
use carnax_metadata_state::restore::{self, GapSegment, NewCluster};
use carnax_metadata_state::{Command, FeatureLevel, Reply, answer, invariant};
use carnax_rpc::{
    AlterTopic, ClaimMessages, CommitOffsets, CommittedNow, DeleteQueue, ForcePutQueue, HeartbeatQueue,
    JoinQueue, LeaseId, LeaveQueue, ListQueues, ListWakeups, OffsetCommit, PutQueue, PutQueueWakeup,
    PutWakeup, QueueReset, QueueStart, ResetQueue,
};

use super::{LEASE, Workers, name, on, put, range};
use crate::support::{code, delete, slice, topic_ref, unit};

pub(super) fn join(member: &str, topics: &[&str]) -> Command {
    Command::JoinQueue(JoinQueue {
        queue: name(),
        member: member.parse().unwrap(),
        epoch: None,
        client: "client".to_owned(),
        host: "/127.0.0.1".to_owned(),
        rack: Some("a".to_owned()),
        topics: topics.iter().map(|topic| topic.parse().unwrap()).collect(),
        session_timeout_millis: 45_000,
        token: None,
    })
}

pub(super) fn reset(to: QueueReset) -> Command {
    Command::ResetQueue(ResetQueue { queue: name(), to, only_if_empty: true, token: None })
}

pub(super) fn wakeup(topic: &str) -> PutQueueWakeup {
    let (topic, queue) = (topic_ref(topic), "https://sqs.invalid/1/wake".to_owned());
    PutQueueWakeup {
        wakeup: PutWakeup {
            topic,
            name: "w".parse().unwrap(),
            queue,
            window_ms: 100,
            for_queue: None,
            token: None,
        },
        queue: name(),
    }
}

pub(super) fn named(queue: &str, request: PutQueue) -> Command {
    Command::PutQueue(PutQueue { queue: queue.parse().unwrap(), ..request })
}

#[test]
fn a_put_changes_only_what_it_names_and_is_idempotent() {
    let mut workers = Workers::new(1, &[("lease.ms", "02000"), ("deliveries.max", "3")]);
    let before = workers.describe();
    assert_eq!(before.config["lease.ms"], "2000");
    let repeated = workers.apply(Command::PutQueue(put(Some(&["t"]), &[("lease.ms", "2000")])));
    assert_eq!(repeated, Ok(Reply::QueueChanged { newly_created: false, woken: vec![] }));
    for (request, refusal) in [
        (put(Some(&["missing"]), &[]), ErrorCode::TopicNotFound),
        (put(None, &[("dead.letter.topic", "missing")]), ErrorCode::TopicNotFound),
        (put(None, &[("dead.letter.topic", "t")]), ErrorCode::InvalidValue),
        (put(None, &[("lease.ms", "1")]), ErrorCode::InvalidValue),
        (
            PutQueue { config: [("unknown".to_owned(), None)].into(), ..put(None, &[]) },
            ErrorCode::InvalidValue,
        ),
    ] {
        assert_eq!(code(workers.apply(Command::PutQueue(request))), refusal);
    }
    assert_eq!(workers.describe(), before);
    let default_lease = PutQueue { config: [("lease.ms".to_owned(), None)].into(), ..put(None, &[]) };
    workers.apply(Command::PutQueue(default_lease)).unwrap();
    let after = workers.describe();
    assert_eq!((workers.woken, after.topics, after.config.len()), (vec![0], before.topics, 1));
    assert!(after.version > before.version);
}

#[test]
fn a_queue_starts_at_its_position_but_reads_later_partitions_whole() {
    let mut workers = Workers::new(1, &[]);
    workers.append(0, 5);
    workers.apply(Command::DeleteQueue(DeleteQueue { queue: name() })).unwrap();
    workers.apply(Command::PutQueue(PutQueue { start: None, ..put(Some(&["t"]), &[]) })).unwrap();
    let outdated = workers.request(1, 10);
    let grow = AlterTopic { topic: topic_ref("t"), partitions: Some(2), config: [].into() };
    workers.apply(Command::AlterTopic(grow)).unwrap();
    workers.append(0, 1);
    workers.append(1, 2);
    assert_eq!(code(workers.call(&outdated)), ErrorCode::StaleRouting);
    assert_eq!(workers.receive(1, 10), [(0, 5..6, 1), (1, 0..2, 1)]);
    workers.apply(delete("t")).unwrap();
    assert_eq!((workers.describe().topics[0].id, workers.counts().leased), (None, 0));
    let created_again = workers.writer.cluster.create("t", 3, 1);
    workers.writer.accepted(unit(vec![slice(created_again, 0, 0, 10, 3, 5)]));
    assert_eq!(workers.receive(2, 10), [(0, 0..3, 1)]);
}

#[test]
fn a_reset_ends_all_leases() {
    let mut workers = Workers::new(1, &[]);
    workers.append(0, 5);
    workers.receive(1, 5);
    for (to, lag) in [
        (QueueReset::All(QueueStart::Latest), 0),
        (QueueReset::Offsets(vec![(on(0), Offset(3))]), 2),
        (QueueReset::Offsets(vec![(on(0), Offset(99))]), 0),
        (QueueReset::All(QueueStart::Earliest), 5),
    ] {
        workers.apply(reset(to)).unwrap();
        assert_eq!((workers.describe().partitions[0].lag, workers.counts().leased), (lag, 0));
    }
    assert_eq!(
        code(workers.apply(reset(QueueReset::Offsets(vec![(on(1), Offset(0))])))),
        ErrorCode::PartitionNotFound
    );
    assert_eq!(workers.receive(2, 10), [(0, 0..5, 1)]);
    workers.apply(reset(QueueReset::WithoutTopics(vec!["t".parse().unwrap()]))).unwrap();
    assert_eq!((workers.describe().topics, workers.counts().leased), (vec![], 0));
}

#[test]
fn queues_and_groups_share_their_names() {
    let mut workers = Workers::new(1, &[]);
    let commit = |group: &str| {
        let offset = OffsetCommit {
            on: on(0),
            offset: Some(Offset(0)),
            from: CommittedNow::Any,
            metadata: String::new(),
        };
        Command::CommitOffsets(CommitOffsets {
            group: group.parse().unwrap(),
            member: None,
            instance: None,
            number: None,
            only_if_empty: false,
            past_end: false,
            offsets: vec![offset],
            token: None,
        })
    };
    assert_eq!(code(workers.apply(commit("q"))), ErrorCode::Conflict);
    workers.apply(commit("g")).unwrap();
    assert_eq!(code(workers.apply(named("g", put(None, &[])))), ErrorCode::Conflict);
}

#[test]
fn queues_are_listed_in_pages_and_limited_per_topic() {
    let mut workers = Workers::new(1, &[]);
    let more =
        (1..=limits::TOPIC_QUEUES_MAX).map(|number| named(&format!("r{number:03}"), put(Some(&["t"]), &[])));
    let mut outcomes = workers.writer.cluster.apply_all(more.collect());
    let refusal = outcomes.pop().unwrap().unwrap_err().described();
    assert_eq!(
        refusal.detail,
        "invalid value: topic t, expected fewer queues of the topic, actual 101, limit 100"
    );
    assert!(outcomes.iter().all(Result::is_ok));
    for (after, names, more) in [(None, ["r010", "r011"], true), (Some("r017"), ["r018", "r019"], false)] {
        let request =
            ListQueues { prefix: "r01".to_owned(), after: after.map(|name| name.parse().unwrap()), limit: 2 };
        let page = answer::list_queues(&workers.writer.cluster.state, &request, workers.now()).unwrap();
        assert!(page.queues.iter().map(|queue| queue.queue.as_str()).eq(names), "{page:?}");
        assert_eq!(page.more, more);
    }
}

#[test]
fn members_add_topics_and_prevent_resets_until_they_leave_or_expire() {
    let mut workers = Workers::new(2, &[]);
    workers.apply(join("a", &["later", "t"])).unwrap();
    workers.apply(join("b", &["t"])).unwrap();
    let assigned = |workers: &Workers, epoch| {
        let heartbeat = HeartbeatQueue { queue: name(), member: "a".parse().unwrap(), epoch };
        let assignment = answer::queue_assignment(&workers.writer.cluster.state, &heartbeat);
        assignment
            .map(|known| known.partitions.iter().map(|topic| topic.partitions.len()).collect::<Vec<_>>())
    };
    assert_eq!(assigned(&workers, 1), Ok(vec![2]));
    workers.writer.cluster.create("later", 3, 3);
    workers.apply(Command::PutQueue(put(Some(&[]), &[]))).unwrap();
    workers.reload();
    assert_eq!((assigned(&workers, 1), workers.describe().partitions.len()), (Ok(vec![3, 2]), 5));
    assert_eq!(code(assigned(&workers, 2)), ErrorCode::Fenced);
    let delete = Command::DeleteQueue(DeleteQueue { queue: name() });
    for command in [delete.clone(), reset(QueueReset::All(QueueStart::Latest))] {
        assert_eq!(code(workers.apply(command)), ErrorCode::GroupNotEmpty);
    }
    workers.apply(Command::LeaveQueue(LeaveQueue { queue: name(), member: "b".parse().unwrap() })).unwrap();
    let sessions = answer::sessions(&workers.writer.cluster.state);
    let members = sessions.map(|session| (session.group, session.member, session.epoch)).collect();
    assert_eq!(workers.apply(Command::ExpireMembers { members }), Ok(Reply::MembersExpired { count: 1 }));
    assert_eq!(code(assigned(&workers, 1)), ErrorCode::UnknownMember);
    workers.apply(delete).unwrap();
}

#[test]
fn a_wakeup_announces_the_messages_that_its_queue_can_deliver() {
    let mut workers = Workers::new(1, &[]);
    let announced = |workers: &Workers| {
        let due = answer::queue_announcements(&workers.writer.cluster.state, workers.now()).pop()?;
        let range = due.announcement.events[0].partitions[0];
        Some(range.from.0..range.to.0)
    };
    assert_eq!(code(workers.apply(Command::PutQueueWakeup(wakeup("dead")))), ErrorCode::InvalidValue);
    workers.append(0, 3);
    workers.apply(Command::PutQueueWakeup(wakeup("t"))).unwrap();
    workers.reload();
    let list = answer::list_wakeups(&workers.writer.cluster.state, &ListWakeups { topic: topic_ref("t") });
    assert_eq!(list.unwrap().queues.unwrap(), [("w".parse().unwrap(), name())].into());
    assert_eq!(announced(&workers), Some(0..3));
    workers.receive(1, 3);
    assert_eq!(announced(&workers), None);
    workers.wait(LEASE);
    assert_eq!(announced(&workers), Some(0..3));
    workers.append(0, 1);
    for paused in [true, false] {
        workers.set_paused(paused);
        let commits = answer::announcement(&workers.writer.cluster.state, on(0).topic, &"w".parse().unwrap());
        assert_eq!([announced(&workers).is_none(), commits.is_none()], [paused; 2]);
    }
    workers.apply(Command::PutWakeup(wakeup("t").wakeup)).unwrap();
    assert_eq!(announced(&workers), None);
}

#[test]
fn a_restore_ends_leases_and_memberships() {
    let mut workers = Workers::new(1, &[]);
    workers.append(0, 3);
    workers.receive(1, 2);
    workers.apply(join("a", &["t"])).unwrap();
    let outdated = workers.request(2, 10);
    let cluster = ClusterId::from_parts(workers.now(), 2);
    let new = NewCluster {
        cluster,
        incarnation: Incarnation(2),
        voters_wanted: 1,
        address: "new:1".to_owned(),
        disk: 9,
    };
    restore::begin(&mut workers.writer.cluster.state, &new).unwrap();
    let slices = vec![slice(on(0).topic, 0, 8, 61, 1_000_000, 5)];
    let gap = GapSegment { segment: workers.writer.cluster.segment(7), size: 1_000, slices };
    restore::skip(&mut workers.writer.cluster.state, &gap).unwrap();
    assert_eq!(workers.counts().backlog, 3, "the gap has no messages");
    assert_eq!(invariant::check(&workers.writer.cluster.state), Vec::<String>::new());
    assert_eq!(
        (workers.describe().members, code(workers.call(&outdated))),
        (vec![], ErrorCode::StaleRouting)
    );
    assert_eq!(workers.receive(2, 3), [(0, 0..2, 2), (0, 2..3, 1)]);
}

#[test]
fn a_claim_of_dead_letters_passes_the_gap_of_a_restore() {
    const GAP: u32 = 1_000_000_000;
    let end = 2 + u64::from(GAP);
    let after_restore = |level| {
        let mut workers = Workers::of_level(level, 1, &[("order", "partition")]);
        workers.append(0, 2);
        let slices = vec![slice(on(0).topic, 0, 8, 61, GAP, 5)];
        let gap = GapSegment { segment: workers.writer.cluster.segment(7_000), size: 1_000, slices };
        restore::skip(&mut workers.writer.cluster.state, &gap).unwrap();
        workers.append(0, 2);
        workers
    };
    let claim = |workers: &mut Workers, offsets| {
        let claim = ClaimMessages { queue: name(), lease: LeaseId(0), ranges: vec![range(0, offsets)] };
        workers.apply(Command::ClaimMessages(claim)).map(|reply| match reply {
            Reply::MessagesClaimed(claimed) => claimed.ranges,
            other => panic!("{other:?}"),
        })
    };
    let mut workers = after_restore(FeatureLevel::CURRENT);
    assert_eq!(claim(&mut workers, end + 1..end + 2).unwrap(), [range(0, end + 1..end + 2)]);
    assert_eq!(claim(&mut workers, 0..1_000).unwrap(), [range(0, 0..2)], "earlier letters stay");

    // A redrive of all letters continues behind the gap after its first page.
    let mut workers = after_restore(FeatureLevel::CURRENT);
    assert_eq!(claim(&mut workers, 0..1_000).unwrap(), [range(0, 0..2)]);
    assert_eq!(workers.describe().partitions[0].next, Offset(end));

    let refused = claim(&mut after_restore(FeatureLevel::V0_5), end..end + 1);
    assert_eq!(code(refused), ErrorCode::TooManyRequests, "the rule of level 14 is frozen");
}

#[test]
fn a_change_of_settings_that_follows_the_deletion_creates_no_queue() {
    let definition = PutQueue { start: None, ..put(None, &[("lease.ms", "5000")]) };
    let forced = ForcePutQueue { definition: definition.clone() };

    let mut workers = Workers::new(1, &[]);
    workers.apply(Command::DeleteQueue(DeleteQueue { queue: name() })).unwrap();
    for command in [Command::PutQueue(definition), Command::ForcePutQueue(forced)] {
        assert_eq!(code(workers.apply(command)), ErrorCode::QueueNotFound);
    }
}
