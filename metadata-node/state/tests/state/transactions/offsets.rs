//! Group offsets in transactions.

use carnax_core::error_code::ErrorCode;
use carnax_core::offset::Offset;
use carnax_metadata_state::{Command, FeatureLevel, Outcome, Reply, answer};
use carnax_rpc::{
    ClassicPhase, CommitOffsets, CommittedNow, DeleteGroup, DescribeGroup, FetchOffsets, GroupDescription,
    GroupOffset, GroupOffsets, JoinGroup, KafkaJoin, OffsetCommit, StageOffsets,
};

use super::{Fixture, GROUP, on, plain, records};
use crate::classic_groups::join;
use crate::support::code;
use crate::writer::alter_settings;

fn plain_commit(partition: u32, offset: u64) -> CommitOffsets {
    let offset = Some(Offset(offset));
    CommitOffsets {
        group: GROUP.parse().unwrap(),
        member: None,
        instance: None,
        number: None,
        only_if_empty: false,
        past_end: false,
        offsets: vec![OffsetCommit {
            on: on(partition),
            offset,
            from: CommittedNow::Any,
            metadata: String::new(),
        }],
        token: None,
    }
}

impl Fixture {
    pub(super) fn commit_offset(&mut self, partition: u32, offset: u64) -> Outcome {
        self.cluster.apply(Command::CommitOffsets(plain_commit(partition, offset)))
    }

    /// The committed offsets by partition, and the partitions with pending ones, from pages of two rows.
    pub(super) fn group_offsets(&self) -> (Vec<(u32, u64)>, Vec<u32>) {
        let (mut committed, mut all_pending, mut after) = (Vec::new(), Vec::new(), None);
        loop {
            let offsets = FetchOffsets {
                group: GROUP.parse().unwrap(),
                topics: Vec::new(),
                after,
                limit: 2,
                require_stable: true,
            };
            let page = answer::fetch_offsets(&self.cluster.state, &offsets).unwrap();
            committed.extend(page.offsets.iter().filter_map(|row| Some((row.on.partition.0, row.offset?.0))));
            all_pending.extend(page.pending.unwrap().iter().map(|on| on.partition.0));
            if !page.more {
                return (committed, all_pending);
            }
            after = page.offsets.last().map(|row| row.on);
        }
    }
}

#[test]
fn offsets_are_pending_until_their_transaction_ends() {
    let mut fixture = Fixture::new();
    let mut producer = fixture.start("a");
    let without_group = Command::StageOffsets(StageOffsets { adds: false, ..producer.offsets(&[(0, 5)]) });
    assert_eq!(code(fixture.status(without_group.clone())), ErrorCode::InvalidTransactionState);
    fixture.status(producer.add(&[], Some(GROUP))).unwrap();
    fixture.status(without_group).unwrap();
    fixture.commit_offset(1, 0).unwrap();
    fixture.stage(&mut producer, &[(0, 6), (2, 7)]);
    fixture.restart();
    assert_eq!(fixture.group_offsets(), (vec![(1, 0)], vec![0, 2]));
    fixture.finish(&producer, true);
    assert_eq!(fixture.group_offsets(), (vec![(0, 6), (1, 0), (2, 7)], vec![]));
    let request = FetchOffsets {
        group: GROUP.parse().unwrap(),
        topics: Vec::new(),
        after: None,
        limit: 1,
        require_stable: false,
    };
    assert_eq!(answer::fetch_offsets(&fixture.cluster.state, &request).unwrap().offsets[0].metadata, "at 6");

    fixture.stage(&mut producer, &[(1, 9), (2, 9)]);
    assert_eq!(fixture.group_offsets().1, [1, 2]);
    fixture.finish(&producer, false);
    assert_eq!(fixture.group_offsets(), (vec![(0, 6), (1, 0), (2, 7)], vec![]));
}

#[test]
fn a_repeated_commit_needs_an_entry_to_discard_a_pending_offset() {
    let mut fixture = Fixture::new();
    let mut producer = fixture.start("a");
    fixture.commit_offset(0, 0).unwrap();
    fixture.commit_offset(1, 0).unwrap();
    fixture.stage(&mut producer, &[(0, 6)]);
    assert!(!fixture.cluster.is_unchanged(&plain_commit(0, 0)));
    assert!(fixture.cluster.is_unchanged(&plain_commit(1, 0)));

    let reset = CommitOffsets { only_if_empty: true, ..plain_commit(1, 0) };
    assert!(!fixture.cluster.is_unchanged(&reset));
    assert_eq!(code(fixture.cluster.apply(Command::CommitOffsets(reset))), ErrorCode::GroupNotEmpty);

    fixture.commit_offset(0, 0).unwrap();
    assert!(fixture.cluster.is_unchanged(&plain_commit(0, 0)));
    fixture.finish(&producer, true);
    assert_eq!(fixture.group_offsets(), (vec![(0, 0), (1, 0)], vec![]));
}

#[test]
fn invalid_offsets_are_refused_together() {
    let mut fixture = Fixture::new();
    let producer = fixture.start("a");
    let mut long = producer.offsets(&[(0, 1)]);
    long.offsets[0].metadata = "x".repeat(4_097);
    for (request, expected) in [
        (producer.offsets(&[]), ErrorCode::InvalidValue),
        (producer.offsets(&[(0, 1), (0, 2)]), ErrorCode::InvalidValue),
        (long, ErrorCode::InvalidValue),
        (producer.offsets(&[(0, 1), (3, 1)]), ErrorCode::PartitionNotFound),
        (producer.offsets(&[(0, u64::MAX)]), ErrorCode::OffsetAboveHighWatermark),
    ] {
        assert_eq!(code(fixture.status(Command::StageOffsets(request))), expected);
    }
    let status = answer::status(&fixture.cluster.state);
    assert_eq!((status.open_transactions, status.groups), (0, 0));
}

#[test]
fn the_offset_that_was_sent_last_wins() {
    for (is_later_first, commits_later, expected) in [(true, true, 2), (false, true, 2), (true, false, 1)] {
        let mut fixture = Fixture::new();
        let [mut later, mut earlier] = ["a", "b"].map(|id| fixture.start(id));
        fixture.stage(&mut earlier, &[(0, 1)]);
        fixture.stage(&mut later, &[(0, 2)]);
        fixture.restart();
        let mut ends = [(&earlier, true), (&later, commits_later)];
        ends.rotate_left(usize::from(is_later_first));
        for (producer, commit) in ends {
            fixture.finish(producer, commit);
        }
        assert_eq!(fixture.group_offsets(), (vec![(0, expected)], vec![]));
    }

    let mut fixture = Fixture::new();
    let mut producer = fixture.start("a");
    fixture.stage(&mut producer, &[(0, 1), (1, 1)]);
    fixture.commit_offset(0, 0).unwrap();
    assert_eq!(fixture.group_offsets(), (vec![(0, 0)], vec![1]));
    fixture.finish(&producer, true);
    assert_eq!(fixture.group_offsets(), (vec![(0, 0), (1, 1)], vec![]));
}

#[test]
fn a_group_with_pending_offsets_is_not_moved_by_appends_reset_deleted_or_expired() {
    let mut fixture = Fixture::new();
    fixture.cluster.apply(alter_settings(&[("group.offsets.retention.ms", Some("1000"))])).unwrap();
    let mut producer = fixture.start("a");
    fixture.stage(&mut producer, &[(0, 1)]);
    let moving = |partition| {
        let mut batch = plain(records(on(2), 1, 5));
        let offsets = vec![GroupOffset { on: on(partition), from: None, to: Offset(0) }];
        batch.unit.group = Some(GroupOffsets { group: GROUP.parse().unwrap(), member: None, offsets });
        batch
    };
    assert_eq!(code(fixture.send(moving(0))), ErrorCode::Unavailable);
    assert_eq!(fixture.send(moving(1)), Ok(0));
    let reset = Command::CommitOffsets(CommitOffsets { only_if_empty: true, ..plain_commit(1, 0) });
    let delete = Command::DeleteGroup(DeleteGroup { group: GROUP.parse().unwrap() });
    for command in [reset, delete] {
        assert_eq!(code(fixture.cluster.apply(command)), ErrorCode::GroupNotEmpty);
    }
    let groups_later = |fixture: &mut Fixture| {
        fixture.cluster.now += 1_000;
        fixture.cluster.apply(Command::ExpireSessions).unwrap();
        assert!(!carnax_metadata_state::due(&fixture.cluster.state, fixture.now()));
        answer::status(&fixture.cluster.state).groups
    };
    let mut removal = plain_commit(1, 0);
    removal.offsets[0].offset = None;
    fixture.cluster.apply(Command::CommitOffsets(removal)).unwrap();
    assert_eq!(groups_later(&mut fixture), 1, "the group has only a pending offset");
    fixture.finish(&producer, false);
    assert_eq!(groups_later(&mut fixture), 0);
}

#[test]
fn kafka_commits_without_a_member_are_stored_beside_a_transaction_and_outlast_it() {
    let mut fixture = Fixture::new();
    let mut producer = fixture.start("a");
    fixture.stage(&mut producer, &[(0, 1), (2, 1)]);
    let commit = |partition, past_end| {
        Command::CommitOffsets(CommitOffsets { only_if_empty: true, past_end, ..plain_commit(partition, 0) })
    };
    let raise = |fixture: &mut Fixture, to| {
        fixture.cluster.apply(Command::RaiseLevel { to }).unwrap();
        fixture.cluster.level = to;
    };

    raise(&mut fixture, FeatureLevel::V0_6);
    assert_eq!(code(fixture.cluster.apply(commit(1, true))), ErrorCode::GroupNotEmpty);

    raise(&mut fixture, FeatureLevel::V0_7);
    assert_eq!(code(fixture.cluster.apply(commit(1, false))), ErrorCode::GroupNotEmpty, "a reset over HTTP");
    fixture.cluster.apply(commit(1, true)).unwrap();
    fixture.cluster.apply(commit(2, true)).unwrap();
    assert_eq!(fixture.group_offsets(), (vec![(1, 0), (2, 0)], vec![0]));

    fixture.finish(&producer, true);
    assert_eq!(fixture.group_offsets(), (vec![(0, 1), (1, 0), (2, 0)], vec![]));
}

#[test]
fn a_classic_member_needs_the_current_generation_but_no_assignment() {
    let mut fixture = Fixture::new();
    let producer = fixture.start("a");
    let stage = |fixture: &mut Fixture, member: Option<(&str, u32)>| {
        let member = member.map(|(member, generation)| (member.parse().unwrap(), generation));
        let request = StageOffsets { member, ..producer.offsets(&[(0, 1)]) };
        fixture.status(Command::StageOffsets(request)).map(drop).map_err(|problem| problem.code)
    };
    assert_eq!(stage(&mut fixture, Some(("m", 1))), Err(ErrorCode::UnknownMember), "no group");
    fixture.cluster.apply(Command::JoinClassicGroup(join("m", 1))).unwrap();
    let due = answer::group_phases(&fixture.cluster.state).next().unwrap();
    if due.phase == ClassicPhase::Joining {
        let end = Command::EndGroupPhase { group: due.group, generation: due.generation, phase: due.phase };
        fixture.cluster.apply(end).unwrap();
    }
    let group =
        answer::describe_group(&fixture.cluster.state, &DescribeGroup { group: GROUP.parse().unwrap() });
    let GroupDescription { epoch: generation, classic, .. } = group.unwrap();
    assert_eq!(classic.unwrap().phase, ClassicPhase::Assigning);
    assert_eq!(stage(&mut fixture, Some(("m", generation - 1))), Err(ErrorCode::NotOwner));
    assert_eq!(stage(&mut fixture, Some(("other", generation))), Err(ErrorCode::UnknownMember));
    assert_eq!(stage(&mut fixture, Some(("m", generation))), Ok(()));
    assert_eq!(stage(&mut fixture, None), Ok(()));
}

#[test]
fn only_the_partitions_of_kafka_members_accept_offsets_without_a_member() {
    for is_kafka in [true, false] {
        let mut fixture = Fixture::new();
        let producer = fixture.start("a");
        let request = JoinGroup {
            group: GROUP.parse().unwrap(),
            member: "m".parse().unwrap(),
            client: String::new(),
            topics: vec!["t".parse().unwrap()],
            patterns: Vec::new(),
            assignor: None,
            session_timeout_millis: 45_000,
            kafka: is_kafka
                .then(|| KafkaJoin { rebalance_timeout_millis: Some(60_000), ..KafkaJoin::default() }),
            token: None,
            filter: None,
        };
        let Ok(Reply::GroupJoined(joined)) = fixture.cluster.apply(Command::JoinGroup(request)) else {
            panic!("not joined")
        };
        let epoch = if is_kafka { u32::try_from(joined.assignment_epoch).unwrap() } else { joined.epoch };
        let mut stage = |epoch: Option<u32>| {
            let member = epoch.map(|epoch| ("m".parse().unwrap(), epoch));
            let request = StageOffsets { member, ..producer.offsets(&[(0, 1)]) };
            fixture.status(Command::StageOffsets(request)).map(drop).map_err(|problem| problem.code)
        };
        assert_eq!(stage(Some(epoch)), Ok(()));
        assert_eq!(stage(Some(epoch - 1)), Err(ErrorCode::NotOwner));
        assert_eq!(stage(None), if is_kafka { Ok(()) } else { Err(ErrorCode::NotOwner) });
    }
}
