//! Members that use Kafka's consumer protocol, in one group with others.

use carnax_metadata_state::FeatureLevel;

use super::*;

/// A joining member. A name like `a/1` is that of a static member with an instance id.
fn kafka_join(member: &str) -> JoinGroup {
    let instance = member.split_once('/').map(|(_, instance)| instance.parse().unwrap());
    let kafka = KafkaJoin {
        instance,
        host: "127.0.0.1".to_owned(),
        rebalance_timeout_millis: Some(60_000),
        ..KafkaJoin::default()
    };
    JoinGroup { kafka: Some(kafka), ..join(id(member), &["flights"], &[]) }
}

fn id(member: &str) -> &str {
    member.split('/').next().unwrap()
}

/// Commands with all fields of feature level 9. They need topic 1 with three partitions.
pub(crate) fn commands_of_kafka_members() -> Vec<Command> {
    let (group, on) = (GROUP.parse().unwrap(), |partition| on(topic_id(1), partition));
    let owned = vec![on(0), on(1), on(2)];
    let resubscribe = KafkaJoin { epoch: Some(2), same_topics: true, ..KafkaJoin::default() };
    let resubscribe = JoinGroup { kafka: Some(resubscribe), ..join("one", &[], &["later-*"]) };
    let heartbeat =
        Heartbeat { kafka: Some(KafkaHeartbeat { owned: Some(owned) }), ..kafka_heartbeat("one", 4, None) };
    vec![
        Command::JoinGroup(kafka_join("one/host-1")),
        Command::JoinGroup(resubscribe),
        Command::JoinGroup(kafka_join("two/host-2")),
        Command::ConfirmAssignment(heartbeat),
        Command::LeaveGroup(leave_for_restart("two")),
        Command::JoinGroup(kafka_join("three")),
        Command::ExpireReleases { members: vec![(group, "one".parse().unwrap(), 1)] },
    ]
}

fn leave_for_restart(member: &str) -> LeaveGroup {
    let (group, member) = (GROUP.parse().unwrap(), member.parse().unwrap());
    LeaveGroup { group, member, epoch: None, instance: None, returns: true }
}

fn kafka_heartbeat(member: &str, epoch: u32, owned: Option<&[String]>) -> Heartbeat {
    let partition = |name: &String| on(topic_id(1), name.split_once('/').unwrap().1.parse().unwrap());
    let owned = owned.map(|names| names.iter().map(partition).collect());
    Heartbeat {
        group: GROUP.parse().unwrap(),
        member: member.parse().unwrap(),
        epoch,
        assignment_epoch: epoch.into(),
        kafka: Some(KafkaHeartbeat { owned }),
    }
}

impl Cluster {
    /// Sends the epoch of the last received assignment, and the partitions that the member still owns if they have
    /// changed.
    fn kafka_heartbeat(
        &mut self,
        member: &str,
        received: &MemberAssignment,
        owned: Option<&[String]>,
    ) -> Result<MemberAssignment, Problem> {
        let heartbeat = kafka_heartbeat(member, received.assignment_epoch.try_into().unwrap(), owned);
        if answer::must_confirm(&self.state, &heartbeat) {
            let outcome = self.apply(Command::ConfirmAssignment(heartbeat));
            return self.assignment_of(outcome);
        }
        answer::member_assignment(&self.state, &heartbeat)
    }

    fn kafka_commit(
        &mut self,
        member: &str,
        received: &MemberAssignment,
        partition: u32,
    ) -> Result<bool, ErrorCode> {
        let epoch = received.assignment_epoch.try_into().unwrap();
        let offset = offset_commit(on(topic_id(1), partition), 0);
        self.commit_offsets(commit_request(Some((member, epoch)), vec![offset]))
            .map_err(|problem| problem.code)
    }
}

fn numbers(assignment: &MemberAssignment) -> Vec<u32> {
    assignment.partitions.iter().flat_map(|topic| &topic.partitions).map(|partition| partition.0).collect()
}

#[test]
fn a_kafka_member_releases_partitions_by_naming_the_others() {
    let mut cluster = Cluster::new();
    cluster.create("flights", 1, 4);
    let first = cluster.join(kafka_join("k")).unwrap();
    let all = partition_names(&first);
    assert_eq!(all.len(), 4);
    let waiting = cluster.join(join("http", &["flights"], &[])).unwrap();
    let reduced = cluster.kafka_heartbeat("k", &first, None).unwrap();
    assert_eq!(partition_names(&reduced).len(), 2);
    assert!(reduced.assignment_epoch > first.assignment_epoch);
    // It has received the assignment, but still uses all partitions.
    assert_eq!(cluster.kafka_heartbeat("k", &reduced, None), Ok(reduced.clone()));
    assert_eq!(cluster.kafka_heartbeat("k", &reduced, Some(&all)), Ok(reduced.clone()));
    // A delayed heartbeat names partitions that it owned with the first assignment.
    assert_eq!(cluster.kafka_heartbeat("k", &first, Some(&[])), Ok(reduced.clone()));
    assert!(cluster.heartbeat("http", &waiting).unwrap().partitions.is_empty());
    let kept = partition_names(&reduced);
    assert_eq!(cluster.kafka_heartbeat("k", &reduced, Some(&kept)), Ok(reduced.clone()));
    assert_eq!(partition_names(&cluster.heartbeat("http", &waiting).unwrap()).len(), 2);

    // An epoch from before the last join is fenced, and the ids are not shared with other clients.
    assert_eq!(cluster.expire_member("k", first.epoch), 1);
    let second = cluster.join(kafka_join("k")).unwrap();
    assert_eq!(code(cluster.kafka_heartbeat("k", &reduced, None)), ErrorCode::Fenced);
    assert_eq!(code(cluster.join(join("k", &["flights"], &[]))), ErrorCode::Conflict);
    assert_eq!(code(cluster.join(kafka_join("http"))), ErrorCode::Conflict);
    // A process that joins again owns nothing, so there is nothing to wait for.
    let owned = cluster.kafka_heartbeat("k", &second, None).unwrap();
    cluster.leave("http", None).unwrap();
    let owned = cluster.kafka_heartbeat("k", &owned, None).unwrap();
    assert_eq!(partition_names(&owned).len(), 4);
    let waiting = cluster.join(join("http", &["flights"], &[])).unwrap();
    assert_eq!(partition_names(&cluster.join(kafka_join("k")).unwrap()).len(), 2);
    assert_eq!(partition_names(&cluster.heartbeat("http", &waiting).unwrap()).len(), 2);
}

#[test]
fn a_commit_is_refused_if_the_partition_belonged_to_another_member_since_its_epoch() {
    commit_after_a_move(FeatureLevel(11), Err(ErrorCode::NotOwner));
    commit_after_a_move(FeatureLevel::CURRENT, Ok(false));
}

fn commit_after_a_move(level: FeatureLevel, with_current_epoch: Result<bool, ErrorCode>) {
    let mut cluster = Cluster::of_level(level);
    cluster.create("flights", 1, 2);
    cluster.create("other", 2, 1);
    let first = cluster.join(kafka_join("a")).unwrap();
    cluster.join(kafka_join("b")).unwrap();
    let reduced = cluster.kafka_heartbeat("a", &first, None).unwrap();
    let kept = numbers(&reduced)[0];
    let moved = 1 - kept;
    assert_eq!(cluster.kafka_commit("a", &first, moved), Ok(false), "not released yet");
    cluster.kafka_heartbeat("a", &reduced, Some(&partition_names(&reduced))).unwrap();
    assert_eq!(cluster.kafka_commit("a", &reduced, moved), with_current_epoch);
    assert_eq!(cluster.kafka_commit("a", &first, moved), Err(ErrorCode::NotOwner));
    assert_eq!(cluster.kafka_commit("a", &first, kept), Ok(false), "owned since the first assignment");
    cluster.leave("b", None).unwrap();
    assert_eq!(cluster.kafka_commit("a", &reduced, moved), Err(ErrorCode::NotOwner), "a delayed commit");
    let restored = cluster.kafka_heartbeat("a", &reduced, None).unwrap();
    cluster.state = read_snapshot(&snapshot_bytes(&cluster.state)).unwrap();
    assert_eq!(cluster.kafka_commit("a", &reduced, moved), Err(ErrorCode::NotOwner));
    assert_eq!(cluster.kafka_commit("a", &restored, moved), Ok(false));
    let elsewhere = vec![offset_commit(on(topic_id(2), 0), 0)];
    let epoch = restored.assignment_epoch.try_into().unwrap();
    assert_eq!(cluster.commit_offsets(commit_request(Some(("a", epoch)), elsewhere.clone())), Ok(false));
    let future = commit_request(Some(("a", epoch + 1)), elsewhere);
    assert_eq!(code(cluster.commit_offsets(future)), ErrorCode::Fenced);
}

#[test]
fn a_static_member_gets_its_partitions_back_after_a_restart() {
    let mut cluster = Cluster::new();
    cluster.create("flights", 1, 4);
    let first = cluster.join(kafka_join("a/x")).unwrap();
    let other = cluster.join(kafka_join("b")).unwrap();
    let first = cluster.kafka_heartbeat("a", &first, None).unwrap();
    let first = cluster.kafka_heartbeat("a", &first, Some(&partition_names(&first))).unwrap();
    let other = cluster.kafka_heartbeat("b", &other, None).unwrap();
    assert_eq!(code(cluster.join(kafka_join("c/x"))), ErrorCode::InstanceFenced, "it has not left");
    cluster.apply(Command::LeaveGroup(leave_for_restart("a"))).unwrap();
    assert_eq!(code(cluster.kafka_heartbeat("a", &first, None)), ErrorCode::UnknownMember);
    assert_eq!(cluster.kafka_commit("a", &first, numbers(&first)[0]), Err(ErrorCode::UnknownMember));
    assert_eq!(cluster.kafka_heartbeat("b", &other, None), Ok(other.clone()), "no rebalance");
    cluster.state = read_snapshot(&snapshot_bytes(&cluster.state)).unwrap();
    let restarted = cluster.join(kafka_join("c/x")).unwrap();
    assert_eq!(restarted.partitions, first.partitions);
    assert!(restarted.epoch > first.epoch && restarted.assignment_epoch > first.assignment_epoch);
    assert_eq!(cluster.kafka_heartbeat("b", &other, None), Ok(other));
    assert_eq!(code(cluster.kafka_heartbeat("a", &first, None)), ErrorCode::UnknownMember);
    assert_eq!(cluster.expire_member("a", first.epoch), 0, "the session of the first process");

    // Other members leave for good.
    cluster.apply(Command::LeaveGroup(leave_for_restart("b"))).unwrap();
    assert_eq!(cluster.describe_group().members.len(), 1);
    // Partitions of a member that is away are given to others without its confirmation.
    let restarted = cluster.kafka_heartbeat("c", &restarted, None).unwrap();
    assert_eq!(partition_names(&restarted).len(), 4);
    cluster.apply(Command::LeaveGroup(leave_for_restart("c"))).unwrap();
    assert_eq!(partition_names(&cluster.join(kafka_join("d")).unwrap()).len(), 2);
    assert_eq!(cluster.expire_member("c", restarted.epoch), 1, "it did not return");
}

#[test]
fn a_member_that_does_not_release_its_partitions_in_time_is_removed() {
    let mut cluster = Cluster::new();
    cluster.create("flights", 1, 2);
    let first = cluster.join(kafka_join("a")).unwrap();
    assert_eq!(answer::pending_releases(&cluster.state).count(), 0);
    cluster.join(join("http", &["flights"], &[])).unwrap();
    let pending = |cluster: &Cluster| answer::pending_releases(&cluster.state).next();
    let release = pending(&cluster).unwrap();
    assert_eq!((release.member.as_str(), release.timeout.as_secs()), ("a", 60));
    // Its time does not start anew with the next rebalance.
    cluster.create("other", 2, 1);
    cluster.join(join("http", &["flights", "other"], &[])).unwrap();
    assert_eq!(pending(&cluster).unwrap(), release);
    let mut expire = |since| {
        let members = vec![(release.group.clone(), release.member.clone(), since)];
        cluster.apply(Command::ExpireReleases { members }).unwrap()
    };
    assert_eq!(expire(release.since + 1), Reply::ReleasesExpired { count: 0 }, "it had released them before");
    assert_eq!(expire(release.since), Reply::ReleasesExpired { count: 1 });
    assert_eq!(code(cluster.kafka_heartbeat("a", &first, None)), ErrorCode::UnknownMember);
    assert_eq!(cluster.describe_group().phase, GroupPhase::Stable);
}

#[test]
fn a_kafka_member_sends_only_what_has_changed() {
    let mut cluster = Cluster::new();
    cluster.create("flights", 1, 1);
    cluster.create("orders-eu", 2, 1);
    let first = cluster.join(kafka_join("a/x")).unwrap();
    let epoch = Some(first.assignment_epoch.try_into().unwrap());
    let change = KafkaJoin { epoch, same_topics: true, ..KafkaJoin::default() };
    let change = JoinGroup { kafka: Some(change), ..join("a", &[], &["orders-*"]) };
    let both = cluster.join(change.clone()).unwrap();
    assert_eq!(partition_names(&both), ["flights/0", "orders-eu/0"]);
    let described = cluster.describe_group().members[0].kafka.clone().unwrap();
    assert_eq!((described.instance.unwrap().as_str(), described.rebalance_timeout_millis), ("x", 60_000));
    cluster.leave("a", None).unwrap();
    assert_eq!(code(cluster.join(change)), ErrorCode::UnknownMember, "a change does not join");
}

#[test]
fn from_level_12_on_a_kafka_member_subscribes_to_no_topic_or_to_thousands() {
    let topics = |count: usize| (0..count).map(|number| format!("t{number}").parse().unwrap()).collect();
    for (level, is_accepted) in [(11, false), (12, true)] {
        let mut cluster = Cluster::of_level(FeatureLevel(level));
        cluster.create("t2499", 1, 2);
        for (count, partitions) in [(0, 0), (2_500, 2), (0, 0)] {
            let joined = cluster.join(JoinGroup { topics: topics(count), ..kafka_join("a") });
            assert_eq!(joined.ok().map(|joined| numbers(&joined).len()), is_accepted.then_some(partitions));
        }
        assert_eq!(
            code(cluster.join(JoinGroup { topics: topics(10_001), ..kafka_join("a") })),
            ErrorCode::InvalidValue
        );
        assert_eq!(code(cluster.join(join("http", &[], &[]))), ErrorCode::InvalidValue);
    }
}

#[test]
fn names_that_older_versions_cannot_read_need_level_12() {
    let group: carnax_core::name::GroupName = "$my sink".parse().unwrap();
    let offsets = vec![offset_commit(on(topic_id(1), 0), 0)];
    let commands = [
        Command::CommitOffsets(CommitOffsets { group: group.clone(), ..commit_request(None, offsets) }),
        Command::JoinGroup(JoinGroup { group: group.clone(), ..kafka_join("a") }),
        Command::LeaveGroup(LeaveGroup { group: group.clone(), ..leave_for_restart("a") }),
        Command::JoinGroup(JoinGroup { patterns: vec!["t[0-9]+".parse().unwrap()], ..kafka_join("a") }),
    ];
    let mut cluster = Cluster::new();
    cluster.create("flights", 1, 1);
    for command in commands {
        assert_eq!(command.level(), FeatureLevel::V0_3, "{command:?}");
        cluster.apply(command).unwrap();
    }
    cluster.state = read_snapshot(&snapshot_bytes(&cluster.state)).unwrap();
    cluster.apply(delete("flights")).unwrap();
    assert_eq!(answer::describe_group(&cluster.state, &DescribeGroup { group }).unwrap().offsets, 0);
}
