//! Membership and the assignment of partitions.

use carnax_core::problem::Reason;

use super::*;
use crate::support::reason;

#[test]
fn a_partition_moves_only_after_its_owner_has_released_it() {
    let mut cluster = Cluster::new();
    cluster.create("flights", 1, 4);
    let first = cluster.join(join("a", &["flights"], &[])).unwrap();
    assert_eq!((first.epoch, first.assignment_epoch), (1, 2));
    assert_eq!((first.heartbeat_interval_millis, first.session_timeout_millis), (3_000, 45_000));
    assert_eq!(partition_names(&first), ["flights/0", "flights/1", "flights/2", "flights/3"]);
    assert_eq!(cluster.join(join("a", &["flights"], &[])), Ok(first.clone()), "joining is idempotent");

    let waiting = cluster.join(join("b", &["flights"], &[])).unwrap();
    assert_eq!((waiting.epoch, waiting.assignment_epoch), (3, 4));
    assert_eq!(partition_names(&waiting).len(), 0);
    assert_eq!(cluster.describe_group().phase, GroupPhase::Rebalancing);
    let reduced = cluster.heartbeat("a", &first).unwrap();
    assert_eq!((reduced.assignment_epoch, partition_names(&reduced).len()), (4, 2));
    let of_b = cluster.heartbeat("b", &waiting).unwrap();
    assert_eq!(partition_names(&of_b).len(), 0, "a heartbeat with the old assignment releases nothing");
    let members = cluster.describe_group().members;
    assert_eq!(members[0].releasing, members[1].awaiting);
    assert_eq!(members[0].assigned, reduced.partitions);

    assert_eq!(
        cluster.heartbeat("a", &reduced).unwrap(),
        reduced,
        "confirming changes nothing for the owner"
    );
    let received = cluster.heartbeat("b", &waiting).unwrap();
    assert_eq!((received.assignment_epoch, partition_names(&received).len()), (5, 2));
    assert!(partition_names(&received).iter().all(|name| !partition_names(&reduced).contains(name)));
    assert_eq!(cluster.describe_group().phase, GroupPhase::Stable);
    assert!(!answer::must_confirm(&cluster.state, &heartbeat("a", &reduced)), "everything is released");

    assert_eq!(cluster.leave("a", Some(1)), Ok(true));
    assert_eq!(cluster.leave("a", Some(1)), Ok(false));
    let of_b = cluster.heartbeat("b", &received).unwrap();
    assert_eq!(partition_names(&of_b).len(), 4, "a member releases its partitions by leaving");
    assert_eq!(code(cluster.heartbeat("a", &reduced)), ErrorCode::UnknownMember);
    let sessions: Vec<_> =
        answer::sessions(&cluster.state).map(|session| (session.member.to_string(), session.epoch)).collect();
    assert_eq!(sessions, [("b".to_owned(), 3)]);
}

#[test]
fn a_partition_stays_if_its_next_owner_leaves_before_the_release() {
    let mut cluster = Cluster::new();
    cluster.create("flights", 1, 4);
    let first = cluster.join(join("a", &["flights"], &[])).unwrap();
    cluster.join(join("b", &["flights"], &[])).unwrap();
    let reduced = cluster.heartbeat("a", &first).unwrap();
    assert_eq!(partition_names(&reduced).len(), 2);
    cluster.leave("b", None).unwrap();
    // The confirmation of the reduced assignment arrives too late.
    let restored = cluster.heartbeat("a", &reduced).unwrap();
    assert_eq!((restored.assignment_epoch, partition_names(&restored)), (5, partition_names(&first)));
    assert_eq!(cluster.describe_group().phase, GroupPhase::Stable);

    // The confirmation of a replaced assignment does not release partitions for the next one.
    cluster.join(join("c", &["flights"], &[])).unwrap();
    let reduced = cluster.heartbeat("a", &restored).unwrap();
    cluster.leave("c", None).unwrap();
    cluster.join(join("d", &["flights"], &[])).unwrap();
    assert_eq!(reduced.assignment_epoch, 7);
    assert_eq!(cluster.heartbeat("a", &reduced).unwrap().assignment_epoch, 10);
    assert!(cluster.describe_group().members[1].assigned.is_empty());
}

#[test]
fn a_member_that_joins_again_has_a_higher_epoch_which_fences_the_previous_one() {
    let mut cluster = Cluster::new();
    let topic = cluster.create("flights", 1, 2);
    let first = cluster.join(join("a", &["flights"], &[])).unwrap();
    cluster.join(join("b", &["flights"], &[])).unwrap();
    assert_eq!(cluster.expire_member("a", 7), 0, "wrong epoch");
    assert_eq!(cluster.expire_member("a", 1), 1);
    assert_eq!(cluster.expire_member("a", 1), 0);
    let remaining = cluster.describe_group().members[0].clone();
    assert_eq!(
        remaining.assigned[0].partitions.len(),
        2,
        "an expired member releases its partitions at once"
    );
    let second = cluster.join(join("a", &["flights"], &[])).unwrap();
    assert_eq!((second.epoch, partition_names(&second).len()), (6, 0));
    assert_eq!(cluster.expire_member("a", 1), 0, "the member has a new epoch");

    let fenced = cluster.heartbeat("a", &first).unwrap_err();
    assert_eq!(fenced.code, ErrorCode::Fenced);
    assert_eq!((fenced.facts.expected.as_deref(), fenced.facts.actual.as_deref()), (Some("6"), Some("1")));
    assert_eq!(code(cluster.apply(Command::ConfirmAssignment(heartbeat("a", &first)))), ErrorCode::Fenced);
    let commit = commit_request(Some(("a", 1)), vec![offset_commit(on(topic, 0), 0)]);
    assert_eq!(code(cluster.commit_offsets(commit)), ErrorCode::Fenced);
    assert_eq!(code(cluster.leave("a", Some(1))), ErrorCode::Fenced);
    assert_eq!(cluster.leave("a", None), Ok(true), "operators need no epoch");

    // Epochs also increase if the group is deleted in between.
    cluster.leave("b", None).unwrap();
    cluster.apply(Command::DeleteGroup(DeleteGroup { group: GROUP.parse().unwrap() })).unwrap();
    assert_eq!(cluster.join(join("a", &["flights"], &[])).unwrap().epoch, 9);
    cluster.state = read_snapshot(&snapshot_bytes(&cluster.state)).unwrap();
    assert_eq!(code(cluster.heartbeat("a", &second)), ErrorCode::Fenced);
}

#[test]
fn assignments_follow_created_altered_and_deleted_topics() {
    let mut cluster = Cluster::new();
    let empty = cluster.join(join("a", &["later", "later"], &["orders-*"])).unwrap();
    assert_eq!((empty.assignment_epoch, partition_names(&empty).len()), (2, 0));
    cluster.create("other", 1, 5);
    assert_eq!(cluster.heartbeat("a", &empty), Ok(empty.clone()), "the topic does not match");
    cluster.create("later", 2, 1);
    cluster.create("orders-eu", 3, 2);
    let assignment = cluster.heartbeat("a", &empty).unwrap();
    assert_eq!(assignment.assignment_epoch, 4);
    assert_eq!(partition_names(&assignment), ["later/0", "orders-eu/0", "orders-eu/1"]);
    cluster.add_partitions("orders-eu", 3);
    assert_eq!(partition_names(&cluster.heartbeat("a", &assignment).unwrap()).len(), 4);

    // A topic that is created again has a new id and no committed offsets.
    cluster.append(topic_id(3), 0, 5);
    let commit = commit_request(Some(("a", 1)), vec![offset_commit(on(topic_id(3), 0), 5)]);
    cluster.commit_offsets(commit).unwrap();
    cluster.apply(delete("orders-eu")).unwrap();
    let assignment = cluster.heartbeat("a", &assignment).unwrap();
    assert_eq!(partition_names(&assignment), ["later/0"]);
    cluster.create("orders-eu", 4, 1);
    let assignment = cluster.heartbeat("a", &assignment).unwrap();
    assert_eq!(partition_names(&assignment), ["later/0", "orders-eu/0"]);
    assert_eq!(assignment.partitions[1].topic_id, topic_id(4));
    assert_eq!(cluster.committed_offsets("orders-eu"), [None]);
    assert_eq!(cluster.describe_group().offsets, 0);
}

#[test]
fn a_member_that_changes_its_topics_keeps_its_epoch_and_releases_the_others() {
    let mut cluster = Cluster::new();
    cluster.create("first", 1, 1);
    cluster.create("second", 2, 1);
    cluster.create("other", 3, 5);
    cluster.join(join("a", &["first", "second"], &[])).unwrap();
    let changed = cluster.join(join("a", &["other"], &[])).unwrap();
    assert_eq!((changed.epoch, partition_names(&changed).len()), (1, 5));
    assert_eq!(cluster.describe_group().members[0].releasing.len(), 2);
    cluster.join(join("b", &["first"], &[])).unwrap();
    assert!(cluster.describe_group().members[1].assigned.is_empty());
    cluster.heartbeat("a", &changed).unwrap();
    assert_eq!(cluster.describe_group().members[1].assigned.len(), 1);

    // A topic can be deleted before its partitions are released.
    cluster.join(join("a", &["first"], &[])).unwrap();
    assert_eq!(cluster.describe_group().members[0].releasing.len(), 1);
    cluster.apply(delete("other")).unwrap();
    assert_eq!(cluster.describe_group().phase, GroupPhase::Stable);
}

#[test]
fn all_members_of_a_group_use_the_same_assignor() {
    let mut cluster = Cluster::new();
    cluster.create("one", 1, 3);
    cluster.create("two", 2, 3);
    let with = |member, assignor| JoinGroup { assignor, ..join(member, &["one", "two"], &[]) };
    let first = cluster.join(with("a", Some(Assignor::Range))).unwrap();
    let conflict = cluster.join(with("b", Some(Assignor::Sticky))).unwrap_err();
    assert_eq!((conflict.code, conflict.facts.actual.as_deref()), (ErrorCode::Conflict, Some("range")));
    assert_eq!(cluster.describe_group().members.len(), 1);
    let second = cluster.join(with("b", None)).unwrap();
    let reduced = cluster.heartbeat("a", &first).unwrap();
    assert_eq!(partition_names(&reduced), ["one/0", "one/1", "two/0", "two/1"]);
    cluster.heartbeat("a", &reduced).unwrap();
    assert_eq!(partition_names(&cluster.heartbeat("b", &second).unwrap()), ["one/2", "two/2"]);
    cluster.leave("a", None).unwrap();
    cluster.join(with("b", Some(Assignor::Sticky))).unwrap();
    assert_eq!(
        cluster.describe_group().assignor,
        Assignor::Sticky,
        "the only member can change the assignor"
    );
}

#[test]
fn invalid_requests_do_not_create_a_group() {
    let mut cluster = Cluster::new();
    let before = snapshot_bytes(&cluster.state);
    let valid = || join("a", &["flights"], &[]);
    let too_many: Vec<String> = (0..1_001).map(|number| format!("t{number}")).collect();
    let too_many: Vec<&str> = too_many.iter().map(String::as_str).collect();
    for invalid in [
        join("a", &[], &[]),
        join("a", &too_many, &[]),
        JoinGroup { session_timeout_millis: 999, ..valid() },
        JoinGroup { session_timeout_millis: 1_800_001, ..valid() },
        JoinGroup { client: "x".repeat(513), ..valid() },
    ] {
        let problem = cluster.join(invalid).unwrap_err();
        assert!(problem.code == ErrorCode::InvalidValue && problem.facts.limit.is_some(), "{problem}");
    }
    let unknown_heartbeat = Heartbeat {
        group: GROUP.parse().unwrap(),
        member: "a".parse().unwrap(),
        epoch: 1,
        assignment_epoch: 1,
        kafka: None,
    };
    for command in [
        Command::ConfirmAssignment(unknown_heartbeat),
        Command::DeleteGroup(DeleteGroup { group: GROUP.parse().unwrap() }),
    ] {
        assert_eq!(code(cluster.apply(command)), ErrorCode::GroupNotFound);
    }
    assert_eq!(cluster.leave("a", Some(1)), Ok(false));
    assert_eq!(snapshot_bytes(&cluster.state).len(), before.len(), "only the applied index has changed");
    assert!(answer::sessions(&cluster.state).next().is_none());
}

#[test]
#[ignore = "heavy"]
fn heavy_the_partitions_and_patterns_of_a_group_are_limited() {
    let mut cluster = Cluster::new();
    for id in 0..10 {
        cluster.create(&format!("large-{id}"), id, 10_000);
    }
    cluster.create("one-more", 10, 1);
    cluster.join(join("a", &[], &["large-*"])).unwrap();
    let refused = cluster.join(join("b", &["one-more"], &[])).unwrap_err();
    assert_eq!((refused.code, refused.facts.limit), (ErrorCode::TooManyRequests, Some(100_000)));
    assert!(refused.facts.retry_after_seconds.is_some());
    assert_eq!(cluster.describe_group().members.len(), 1);
    let patterns: Vec<String> = (0..100).map(|number| format!("none-{number}")).collect();
    let patterns: Vec<&str> = patterns.iter().map(String::as_str).collect();
    assert_eq!(code(cluster.join(join("b", &[], &patterns))), ErrorCode::TooManyRequests);
    cluster.join(join("b", &[], &patterns[1..])).unwrap();
    // A new topic is not refused because of a group. Its partitions above the limit are not assigned.
    cluster.create("large-11", 11, 1);
    assert_eq!(cluster.describe_group().members[0].assigned.len(), 10);
}

#[test]
#[ignore = "heavy"]
fn heavy_a_full_group_has_its_own_reason() {
    let mut cluster = Cluster::new();
    let mut joins = (0..=1_000).map(|number| Command::JoinGroup(join(&format!("m{number}"), &["t"], &[])));
    let refused = joins.find_map(|command| cluster.apply_unchecked(command).err());
    assert_eq!(refused.map(reason), Some(Reason::GroupFull));
}
