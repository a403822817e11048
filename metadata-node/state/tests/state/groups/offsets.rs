//! Committed offsets: ownership, order, conditions, expiry and pages.

use carnax_core::id::LogIndex;
use carnax_core::limits;
use carnax_core::time::Timestamp;
use carnax_metadata_state::{Entry, FeatureLevel, due};
use carnax_rpc::{
    CommittedOffset, GroupOffset, GroupOffsets, ListGroups, SegmentOutcome, UnitCommit, UnitOutcome,
};

use super::*;
use crate::support::{commit, refusal, trim, unit};

/// A cluster with records in two topics, and a group whose members `a` and `b` own one partition of the first topic
/// each.
struct Example {
    cluster: Cluster,
    flights: TopicId,
    other: TopicId,
}

impl Example {
    fn new() -> Self {
        let mut cluster = Cluster::new();
        let flights = cluster.create("flights", 1, 2);
        let other = cluster.create("other", 2, 2);
        for (topic, partition) in [(flights, 0), (flights, 1), (other, 0)] {
            cluster.append(topic, partition, 10);
        }
        let first = cluster.join(join("a", &["flights"], &[])).unwrap();
        cluster.join(join("b", &["flights"], &[])).unwrap();
        let reduced = cluster.heartbeat("a", &first).unwrap();
        assert_eq!(partition_names(&cluster.heartbeat("a", &reduced).unwrap()), ["flights/0"]);
        Self { cluster, flights, other }
    }
}

#[test]
fn only_the_owner_of_a_partition_can_commit_its_offsets() {
    let Example { mut cluster, flights, other } = Example::new();
    let mut attempt = |member, offsets| cluster.commit_offsets(commit_request(member, offsets));
    assert_eq!(attempt(Some(("a", 1)), vec![offset_commit(on(flights, 0), 10)]), Ok(false));
    let offsets = vec![offset_commit(on(flights, 0), 3), offset_commit(on(flights, 1), 3)];
    let refused = attempt(Some(("a", 1)), offsets).unwrap_err();
    assert_eq!((refused.code, refused.facts.actual.as_deref()), (ErrorCode::NotOwner, Some("b")));
    assert_eq!(refused.facts.topic.as_deref(), Some("flights"));
    assert_eq!(refused.facts.partition, Some(PartitionIndex(1)));
    let to_flights = || vec![offset_commit(on(flights, 0), 3)];
    assert_eq!(code(attempt(Some(("a", 1)), vec![offset_commit(on(other, 0), 3)])), ErrorCode::NotOwner);
    assert_eq!(code(attempt(Some(("c", 1)), to_flights())), ErrorCode::UnknownMember);
    assert_eq!(code(attempt(Some(("a", 2)), to_flights())), ErrorCode::Fenced);
    assert_eq!(code(attempt(None, to_flights())), ErrorCode::NotOwner);
    assert_eq!(attempt(None, vec![offset_commit(on(other, 0), 4)]), Ok(false), "the partition has no owner");
    let reset =
        CommitOffsets { only_if_empty: true, ..commit_request(None, vec![offset_commit(on(other, 0), 3)]) };
    assert_eq!(code(cluster.commit_offsets(reset)), ErrorCode::GroupNotEmpty);
    assert_eq!(cluster.committed_offsets("flights"), [Some(10), None]);
    assert_eq!(cluster.committed_offsets("other"), [Some(4), None]);
}

#[test]
fn a_member_can_commit_until_it_has_released_the_partition() {
    let Example { mut cluster, flights, .. } = Example::new();
    cluster.join(join("c", &["other"], &[])).unwrap();
    cluster.join(join("b", &["other"], &[])).unwrap();
    let of_b = |offset| commit_request(Some(("b", 3)), vec![offset_commit(on(flights, 1), offset)]);
    assert_eq!(cluster.commit_offsets(of_b(7)), Ok(false));
    let request = Heartbeat {
        group: GROUP.parse().unwrap(),
        member: "b".parse().unwrap(),
        epoch: 3,
        assignment_epoch: 0,
        kafka: None,
    };
    let assignment = answer::member_assignment(&cluster.state, &request).unwrap();
    cluster.heartbeat("b", &assignment).unwrap();
    assert_eq!(code(cluster.commit_offsets(of_b(8))), ErrorCode::NotOwner);
    assert_eq!(cluster.committed_offsets("flights"), [None, Some(7)]);
}

#[test]
fn a_commit_with_an_older_number_is_ignored() {
    let Example { mut cluster, flights, .. } = Example::new();
    let mut attempt = |number, offset| {
        let request = commit_request(Some(("a", 1)), vec![offset_commit(on(flights, 0), offset)]);
        cluster.commit_offsets(CommitOffsets { number: Some(number), ..request })
    };
    assert_eq!(attempt(5, 5), Ok(false));
    assert_eq!(attempt(4, 4), Ok(true));
    assert_eq!(attempt(5, 3), Ok(true));
    assert_eq!(code(attempt(6, 11)), ErrorCode::OffsetAboveHighWatermark);
    assert_eq!(attempt(6, 6), Ok(false), "the number of a refused commit can be used again");
    assert_eq!(cluster.committed_offsets("flights"), [Some(6), None]);
    cluster.state = read_snapshot(&snapshot_bytes(&cluster.state)).unwrap();
    let not_owned = commit_request(Some(("a", 1)), vec![offset_commit(on(flights, 1), 1)]);
    let ignored = CommitOffsets { number: Some(6), ..not_owned };
    assert_eq!(cluster.commit_offsets(ignored), Ok(true), "the number is checked before the ownership");
    let without_number = commit_request(Some(("a", 1)), vec![offset_commit(on(flights, 0), 2)]);
    assert_eq!(cluster.commit_offsets(without_number), Ok(false));
}

#[test]
fn a_commit_can_require_the_current_offset_and_remove_it() {
    let Example { mut cluster, other, .. } = Example::new();
    let change = |from, to: Option<u64>| OffsetCommit {
        from,
        offset: to.map(Offset),
        ..offset_commit(on(other, 0), 0)
    };
    let at = |offset| CommittedNow::Offset(Offset(offset));
    let mut attempt = |offset| cluster.commit_offsets(commit_request(None, vec![offset]));
    let failed = attempt(change(at(3), Some(4))).unwrap_err();
    assert_eq!((failed.code, failed.facts.topic.as_deref()), (ErrorCode::ConditionFailed, Some("other")));
    assert_eq!((failed.facts.expected.as_deref(), failed.facts.actual.as_deref()), (Some("3"), Some("none")));
    assert_eq!(attempt(change(CommittedNow::Nothing, Some(4))), Ok(false));
    assert_eq!(code(attempt(change(CommittedNow::Nothing, Some(5)))), ErrorCode::ConditionFailed);
    assert_eq!(attempt(change(at(4), Some(2))), Ok(false), "an offset can decrease");
    assert_eq!(code(attempt(change(at(4), None))), ErrorCode::ConditionFailed);
    assert_eq!(attempt(change(at(2), None)), Ok(false));
    assert_eq!(attempt(change(CommittedNow::Any, None)), Ok(false), "removing a missing offset is accepted");
    assert_eq!(cluster.committed_offsets("other"), [None, None]);
    assert_eq!(cluster.describe_group().offsets, 0);
}

#[test]
fn invalid_commits_are_refused() {
    let Example { mut cluster, flights, other } = Example::new();
    let too_many: Vec<OffsetCommit> =
        (0..1_001).map(|partition| offset_commit(on(other, partition), 0)).collect();
    let with_metadata =
        |bytes| OffsetCommit { metadata: "x".repeat(bytes), ..offset_commit(on(other, 1), 0) };
    for (offsets, expected) in [
        (vec![], ErrorCode::InvalidValue),
        (vec![offset_commit(on(other, 0), 1), offset_commit(on(other, 0), 1)], ErrorCode::InvalidValue),
        (too_many, ErrorCode::TooLarge),
        (vec![with_metadata(4_097)], ErrorCode::InvalidValue),
        (vec![offset_commit(on(other, 0), 11)], ErrorCode::OffsetAboveHighWatermark),
        (vec![offset_commit(on(other, 2), 0)], ErrorCode::PartitionNotFound),
        (vec![offset_commit(on(topic_id(9), 0), 0)], ErrorCode::TopicNotFound),
    ] {
        assert_eq!(code(cluster.commit_offsets(commit_request(None, offsets))), expected);
    }
    let unknown_group = CommitOffsets {
        group: "unknown".parse().unwrap(),
        ..commit_request(Some(("a", 1)), vec![offset_commit(on(flights, 0), 0)])
    };
    assert_eq!(code(cluster.commit_offsets(unknown_group)), ErrorCode::UnknownMember);

    let commit = |bytes| commit_request(None, vec![with_metadata(bytes)]);
    cluster.commit_offsets(commit(4_096)).unwrap();
    let page = answer::fetch_offsets(&cluster.state, &fetch_request(&[], None, 10)).unwrap();
    let lengths: Vec<usize> = page.offsets.iter().map(|row| row.metadata.len()).collect();
    assert_eq!(lengths, [0, 0, 4_096], "two owned partitions without an offset, and the commit");
    assert!(!page.more);
    cluster.apply(delete("other")).unwrap();
    assert_eq!(code(cluster.commit_offsets(commit(1))), ErrorCode::TopicNotFound);
    cluster.create("other", 3, 2);
    assert_eq!(code(cluster.commit_offsets(commit(1))), ErrorCode::TopicRecreated);
}

#[test]
fn removing_a_missing_offset_does_not_create_a_group() {
    let Example { mut cluster, flights, .. } = Example::new();
    let removal = OffsetCommit { offset: None, ..offset_commit(on(flights, 0), 0) };
    let request = CommitOffsets { group: "unknown".parse().unwrap(), ..commit_request(None, vec![removal]) };
    cluster.commit_offsets(request).unwrap();
    let request = ListGroups { prefix: String::new(), after: None, limit: 9, topic: None };
    assert_eq!(answer::list_groups(&cluster.state, &request).unwrap().groups.len(), 1);
}

/// Commits a unit with one output record and the consumed offsets.
fn append_with_offsets(
    cluster: &mut Cluster,
    output: TopicId,
    member: Option<(&str, u32)>,
    offsets: &[(TopicPartition, Option<u64>, u64)],
) -> UnitOutcome {
    let offset = |(on, from, to): &(TopicPartition, Option<u64>, u64)| GroupOffset {
        on: *on,
        from: from.map(Offset),
        to: Offset(*to),
    };
    let group = GroupOffsets {
        group: GROUP.parse().unwrap(),
        member: member.map(|(member, epoch)| (member.parse().unwrap(), epoch)),
        offsets: offsets.iter().map(offset).collect(),
    };
    let session = cluster.open_session();
    let mut appended = segment(cluster.segment(1_000 + u128::from(cluster.index)), vec![]);
    appended.units.push(UnitCommit { group: Some(group), ..unit(vec![slice(output, 1, 0, 10, 1, 0)]) });
    let outcome = cluster.apply(commit(session, 1, vec![appended]));
    let Ok(Reply::SegmentsCommitted(reply)) = outcome else { panic!("{outcome:?}") };
    match &reply.outcomes[0] {
        SegmentOutcome::Decided(units) => units[0].clone(),
        SegmentOutcome::Refused(problem) => panic!("{problem}"),
    }
}

#[test]
fn output_records_and_consumed_offsets_are_committed_atomically() {
    let Example { mut cluster, flights, other } = Example::new();
    let owned = on(flights, 0);
    let not_owned = on(flights, 1);
    let is_accepted = |outcome: UnitOutcome| matches!(outcome, UnitOutcome::Accepted { .. });
    let member = Some(("a", 1));
    assert!(is_accepted(append_with_offsets(&mut cluster, other, member, &[(owned, None, 4)])));
    for (member, offsets, expected) in [
        (member, vec![(owned, None, 8)], ErrorCode::ConditionFailed),
        (member, vec![(owned, Some(3), 8)], ErrorCode::ConditionFailed),
        (member, vec![(owned, Some(4), 8), (not_owned, None, 8)], ErrorCode::NotOwner),
        (Some(("a", 2)), vec![(owned, Some(4), 8)], ErrorCode::Fenced),
        (Some(("z", 2)), vec![(owned, Some(4), 8)], ErrorCode::UnknownMember),
        (None, vec![(owned, Some(4), 8)], ErrorCode::NotOwner),
        (member, vec![(owned, Some(4), 11)], ErrorCode::OffsetAboveHighWatermark),
        (member, vec![(owned, Some(4), 8), (owned, Some(4), 8)], ErrorCode::InvalidValue),
        (member, vec![], ErrorCode::InvalidValue),
        (member, vec![(on(flights, 2), None, 0)], ErrorCode::PartitionNotFound),
    ] {
        let outcome = append_with_offsets(&mut cluster, other, member, &offsets);
        assert_eq!(refusal(&outcome), expected, "{member:?} {offsets:?}");
    }
    assert!(is_accepted(append_with_offsets(&mut cluster, other, member, &[(owned, Some(4), 8)])));
    let unowned = [(on(other, 0), None, 10)];
    assert!(is_accepted(append_with_offsets(&mut cluster, other, None, &unowned)), "no member is necessary");
    assert_eq!(cluster.committed_offsets("flights"), [Some(8), None]);
    assert_eq!(cluster.committed_offsets("other"), [Some(10), None]);
    let page = answer::fetch_offsets(&cluster.state, &fetch_request(&["other"], None, 10)).unwrap();
    assert_eq!(page.offsets[1].high_watermark, Offset(3), "one output record per accepted unit");

    cluster.apply(delete("flights")).unwrap();
    let outcome = append_with_offsets(&mut cluster, other, None, &[(owned, None, 0)]);
    assert_eq!(refusal(&outcome), ErrorCode::TopicNotFound);
    cluster.create("flights", 5, 1);
    let outcome = append_with_offsets(&mut cluster, other, None, &[(owned, None, 0)]);
    assert_eq!(refusal(&outcome), ErrorCode::StaleRouting, "the name belongs to another topic");
}

#[test]
fn a_group_without_members_expires_after_its_retention_if_its_offsets_are_below_the_log_start() {
    const DAY: i64 = 24 * 60 * 60 * 1_000;
    let Example { mut cluster, flights, other } = Example::new();
    let exists = |cluster: &Cluster| {
        answer::describe_group(&cluster.state, &DescribeGroup { group: GROUP.parse().unwrap() }).is_ok()
    };
    let now = |cluster: &Cluster| Timestamp::from_millis(cluster.now);
    let offsets = vec![offset_commit(on(flights, 0), 1)];
    cluster.commit_offsets(commit_request(Some(("a", 1)), offsets.clone())).unwrap();
    cluster.now += 30 * DAY;
    cluster.apply(Command::ExpireSessions).unwrap();
    assert!(exists(&cluster), "the group has members");
    let delete_group = || Command::DeleteGroup(DeleteGroup { group: GROUP.parse().unwrap() });
    assert_eq!(code(cluster.apply(delete_group())), ErrorCode::GroupNotEmpty);
    for member in ["a", "b"] {
        cluster.leave(member, None).unwrap();
    }
    assert_eq!(cluster.describe_group().phase, GroupPhase::Empty);
    cluster.now += 6 * DAY;
    let reset =
        CommitOffsets { only_if_empty: true, ..commit_request(None, vec![offset_commit(on(other, 0), 2)]) };
    cluster.commit_offsets(reset).unwrap();
    cluster.apply(trim("flights", 0, 2)).unwrap();
    cluster.apply(trim("other", 0, 3)).unwrap();
    cluster.now += 6 * DAY;
    cluster.apply(Command::ExpireSessions).unwrap();
    assert!(exists(&cluster) && !due(&cluster.state, now(&cluster)));
    let restored = read_snapshot(&snapshot_bytes(&cluster.state)).unwrap();
    cluster.now += DAY;
    assert!(due(&restored, now(&cluster)) && due(&cluster.state, now(&cluster)));
    let paused_at = (cluster.now - DAY).to_string();
    for pause in [Some(paused_at.as_str()), None] {
        cluster.apply(crate::writer::alter_settings(&[("delete.paused.at.ms", pause)])).unwrap();
        cluster.apply(Command::ExpireSessions).unwrap();
        assert_eq!(exists(&cluster), pause.is_some());
    }
    assert_eq!(cluster.committed_offsets("flights"), [None, None]);

    cluster.commit_offsets(commit_request(None, offsets)).unwrap();
    let Ok(Reply::GroupDeleted(deleted)) = cluster.apply(delete_group()) else { panic!("not deleted") };
    assert_eq!(deleted.offsets, 1);
    assert!(!exists(&cluster));
}

#[test]
fn committed_offsets_are_listed_by_page() {
    let Example { mut cluster, flights, other } = Example::new();
    let commit = commit_request(Some(("b", 3)), vec![offset_commit(on(flights, 1), 9)]);
    cluster.commit_offsets(commit).unwrap();
    let offsets = vec![offset_commit(on(other, 0), 1), offset_commit(on(other, 1), 0)];
    cluster.commit_offsets(commit_request(None, offsets)).unwrap();
    let list = |topics: &[&str], after, limit| {
        let page = answer::fetch_offsets(&cluster.state, &fetch_request(topics, after, limit)).unwrap();
        let row = |row: &CommittedOffset| {
            (row.topic.to_string(), row.on.partition.0, row.offset.map(|offset| offset.0))
        };
        (page.offsets.iter().map(row).collect::<Vec<_>>(), page.more)
    };
    let row = |topic: &str, partition, offset| (topic.to_owned(), partition, offset);
    // The first partition has an owner, but no committed offset.
    let all = vec![
        row("flights", 0, None),
        row("flights", 1, Some(9)),
        row("other", 0, Some(1)),
        row("other", 1, Some(0)),
    ];
    assert_eq!(list(&[], None, 4), (all.clone(), false));
    assert_eq!(list(&[], None, 1), (all[..1].to_vec(), true));
    assert_eq!(list(&[], Some(on(flights, 0)), 2), (all[1..3].to_vec(), true));
    assert_eq!(list(&[], Some(on(other, 0)), 2), (all[3..].to_vec(), false));
    assert_eq!(list(&["other", "flights"], None, 2), (all[..2].to_vec(), true));
    assert_eq!(list(&["other", "flights"], Some(on(flights, 1)), 9), (all[2..].to_vec(), false));
    let page = answer::fetch_offsets(&cluster.state, &fetch_request(&["flights"], None, 9)).unwrap();
    let owners: Vec<_> = page.offsets.iter().map(|row| row.owner.as_ref().map(ToString::to_string)).collect();
    assert_eq!(owners, [Some("a".to_owned()), Some("b".to_owned())]);
    assert_eq!(page.offsets[1].high_watermark, Offset(10));
    assert_eq!(page.offsets[1].committed, Some(Timestamp::from_millis(cluster.now)));
    let unknown_topic = fetch_request(&["none"], None, 9);
    assert_eq!(code(answer::fetch_offsets(&cluster.state, &unknown_topic)), ErrorCode::TopicNotFound);
    for limit in [0, 10_001] {
        let request = fetch_request(&[], None, limit);
        assert_eq!(code(answer::fetch_offsets(&cluster.state, &request)), ErrorCode::InvalidValue);
    }
}

#[test]
fn groups_are_listed_by_page_and_prefix() {
    let Example { mut cluster, other, .. } = Example::new();
    for name in ["reader", "readers-2", "sinks"] {
        let commit = commit_request(None, vec![offset_commit(on(other, 0), 1)]);
        cluster.commit_offsets(CommitOffsets { group: name.parse().unwrap(), ..commit }).unwrap();
    }
    let list = |prefix: &str, after: Option<&str>, limit| {
        let after = after.map(|after| after.parse().unwrap());
        let request = ListGroups { prefix: prefix.to_owned(), after, limit, topic: None };
        let page = answer::list_groups(&cluster.state, &request)?;
        let groups = page.groups.iter().map(|group| (group.group.to_string(), group.members, group.offsets));
        Ok::<_, Problem>((groups.collect::<Vec<_>>(), page.more))
    };
    let group = |name: &str, members, offsets| (name.to_owned(), members, offsets);
    assert_eq!(list("readers", None, 1), Ok((vec![group("readers", 2, 0)], true)));
    assert_eq!(list("readers", Some("readers"), 9), Ok((vec![group("readers-2", 0, 1)], false)));
    assert_eq!(list("", Some("readers-2"), 9), Ok((vec![group("sinks", 0, 1)], false)));
    assert_eq!(list("é", None, 9), Ok((vec![], false)));
    assert_eq!(code(list("", None, 1_001)), ErrorCode::InvalidValue);
}

#[test]
#[ignore = "heavy"]
fn heavy_the_number_of_groups_is_limited() {
    let mut cluster = Cluster::new();
    let topic = cluster.create("flights", 1, 1);
    let commit_to = |number: usize| {
        let group = format!("g{number}").parse().unwrap();
        let request = commit_request(None, vec![offset_commit(on(topic, 0), 0)]);
        Command::CommitOffsets(CommitOffsets { group, ..request })
    };
    // Applied directly, because checking the invariants would take too long.
    let commands = (0..limits::GROUPS_MAX).map(commit_to).collect();
    let entry = Entry { level: FeatureLevel::CURRENT, log_time: cluster.state.log_time(), commands };
    cluster.index += 1;
    let outcomes = cluster.state.apply(LogIndex(cluster.index), &entry);
    assert!(outcomes.iter().all(Result::is_ok));
    let refused = cluster.apply(commit_to(limits::GROUPS_MAX)).unwrap_err();
    assert_eq!(refused.code, ErrorCode::TooManyRequests);
    assert_eq!(refused.facts.limit, Some(limits::GROUPS_MAX as u64));
    let joining = JoinGroup { group: "one-more".parse().unwrap(), ..join("ada", &["flights"], &[]) };
    assert_eq!(code(cluster.apply(Command::JoinGroup(joining))), ErrorCode::TooManyRequests);
    cluster.apply(commit_to(7)).unwrap();
    cluster.apply(Command::DeleteGroup(DeleteGroup { group: "g7".parse().unwrap() })).unwrap();
    cluster.apply(commit_to(limits::GROUPS_MAX)).unwrap();
}
