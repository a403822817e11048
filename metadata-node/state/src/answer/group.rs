//! Consumer groups: assignments and descriptions.

pub(super) mod classic;
pub(super) mod lag;

use std::ops::Bound;
use std::time::Duration;

use carnax_core::id::TopicPartition;
use carnax_core::name::{GroupName, MemberId};
use carnax_core::problem::Problem;
use carnax_rpc::{
    DescribeGroup, DescribePatterns, GroupDescription, GroupPage, GroupSummary, Heartbeat, ListGroups,
    MemberAssignment, MemberDescription, MemberPatterns,
};

use super::offsets::Readers;
use super::page_limit;
use crate::State;
use crate::group::{
    GroupEvictions, KafkaMember, MEMBER_EPOCH, Member, by_topic, must_confirm as frees_partitions,
};

/// Maximum number of groups on one page of [`list_groups`].
const PAGE_GROUPS_MAX: u32 = 1_000;
/// A page of [`list_groups`] ends after the group that reaches this number of partitions, because their lags are added.
const PAGE_LAG_PARTITIONS: usize = 200_000;

/// The session of a member, which the leader watches.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Session {
    pub group: GroupName,
    pub member: MemberId,
    /// The member's epoch.
    pub epoch: u32,
    /// Time without a heartbeat after which the member expires.
    pub timeout: Duration,
}

/// A member that has to release partitions within a time.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PendingRelease {
    pub group: GroupName,
    pub member: MemberId,
    /// The assignment epoch since which it has to.
    pub since: u32,
    /// The time after which [`Command::ExpireReleases`](crate::Command::ExpireReleases) must be proposed.
    pub timeout: Duration,
}

/// Returns the assignment of a member; the time depends on that assignment only.
///
/// # Errors
/// `group_not_found`, `unknown_member`, `fenced` with both epochs in the facts.
pub fn member_assignment(state: &State, heartbeat: &Heartbeat) -> Result<MemberAssignment, Problem> {
    let group = state.groups.get(&heartbeat.group)?;
    Ok(group.member(&heartbeat.member, heartbeat.epoch)?.assignment(&state.topics))
}

/// Whether a heartbeat names the current assignment of its member, and frees no partitions.
pub fn is_member_current(state: &State, heartbeat: &Heartbeat) -> bool {
    let is_adopted = |assignment: MemberAssignment| assignment.assignment_epoch == heartbeat.assignment_epoch;
    member_assignment(state, heartbeat).is_ok_and(is_adopted) && !must_confirm(state, heartbeat)
}

/// Whether a heartbeat frees partitions, so that [`Command::ConfirmAssignment`](crate::Command::ConfirmAssignment) must
/// be proposed.
pub fn must_confirm(state: &State, heartbeat: &Heartbeat) -> bool {
    let group = state.groups.by_name.get(&heartbeat.group);
    let member = group.and_then(|group| group.members.get(&heartbeat.member));
    member.is_some_and(|member| frees_partitions(member, heartbeat))
}

/// All members of all groups and queues.
pub fn sessions(state: &State) -> impl Iterator<Item = Session> {
    let of_queues = state.groups.queues.by_name.iter().flat_map(|(name, queue)| {
        queue.members.values().map(move |member| Session {
            group: name.clone(),
            member: member.member.clone(),
            epoch: member.epoch,
            timeout: Duration::from_millis(member.session_timeout_millis),
        })
    });
    group_sessions(state).chain(of_queues)
}

fn group_sessions(state: &State) -> impl Iterator<Item = Session> {
    // An idle leader asks several times per second, and may have many groups without members.
    let groups = state.groups.by_name.iter().take_while(|_| state.groups.member_count > 0);
    groups.flat_map(|(name, group)| {
        let session = |id: &MemberId, epoch, timeout| Session {
            group: name.clone(),
            member: id.clone(),
            epoch,
            timeout: Duration::from_millis(timeout),
        };
        let members = group.members.iter();
        let members =
            members.map(move |(id, member)| session(id, member.epoch, member.session_timeout_millis));
        let classic = group.classic.iter().flat_map(|classic| &classic.members);
        members
            .chain(classic.map(move |(id, member)| session(id, MEMBER_EPOCH, member.session_timeout_millis)))
    })
}

/// The members that have to release partitions within a time, in order of group and member.
pub fn pending_releases(state: &State) -> impl Iterator<Item = PendingRelease> {
    let groups = state.groups.moving.iter();
    let groups = groups.filter_map(|name| Some((name, state.groups.by_name.get(name)?)));
    groups.flat_map(|(name, group)| {
        let releasing = group.members.iter().filter_map(|(id, member)| Some((id, member.kafka.as_ref()?)));
        releasing.filter(|(_, kafka)| kafka.releasing_since > 0).map(|(id, kafka)| PendingRelease {
            group: name.clone(),
            member: id.clone(),
            since: kafka.releasing_since,
            timeout: Duration::from_millis(kafka.rebalance_timeout_millis),
        })
    })
}

/// The patterns of a member; none if it does not exist.
pub fn describe_patterns(state: &State, request: &DescribePatterns) -> MemberPatterns {
    let member =
        state.groups.by_name.get(&request.group).and_then(|group| group.members.get(&request.member));
    member.map_or_else(MemberPatterns::default, |member| MemberPatterns {
        patterns: member.subscription.patterns.clone(),
        filter: member.subscription.filter.clone(),
    })
}

/// Returns the groups that were evicted to make room.
pub fn group_evictions(state: &State) -> &GroupEvictions {
    &state.groups.evictions
}

/// Describes a group.
///
/// # Errors
/// `group_not_found`.
pub fn describe_group(state: &State, request: &DescribeGroup) -> Result<GroupDescription, Problem> {
    let group = state.groups.get(&request.group)?;
    let partitions = |partitions: &[TopicPartition]| by_topic(&state.topics, partitions);
    let describe = |id: &MemberId, member: &Member| MemberDescription {
        member: id.clone(),
        epoch: member.epoch,
        assignment_epoch: member.assignment_epoch,
        client: member.client.to_string(),
        topics: member.subscription.topics.clone(),
        patterns: member.subscription.patterns.clone(),
        session_timeout_millis: member.session_timeout_millis,
        assigned: partitions(&member.kept),
        releasing: partitions(&member.releasing),
        awaiting: partitions(&member.promised),
        kafka: member.kafka.as_ref().map(KafkaMember::describe),
    };
    Ok(GroupDescription {
        group: request.group.clone(),
        assignor: group.assignor,
        epoch: group.epoch,
        phase: group.phase(),
        members: group.members.iter().map(|(id, member)| describe(id, member)).collect(),
        offsets: group.offsets.live_count(&state.topics),
        last_active: group.last_active,
        classic: group.classic.as_ref().map(|classic| classic.describe()),
    })
}

/// Lists groups in order of names. Without a topic, the time depends on the page only.
///
/// # Errors
/// `invalid_value` for a limit outside 1 to 1,000; `topic_not_found`, `topic_recreated`.
pub fn list_groups(state: &State, request: &ListGroups) -> Result<GroupPage, Problem> {
    let limit = page_limit(request.limit, PAGE_GROUPS_MAX)?;
    let topic = request.topic.as_ref().map(|topic| state.topics.resolve(topic)).transpose()?;
    let readers = topic.map(|(id, topic)| state.groups.readers(id, &topic.name));
    let topic = topic.map(|(id, _)| id);
    let prefix = request.prefix.as_str();
    let from = match &request.after {
        Some(after) if after.as_str() >= prefix => Bound::Excluded(after.as_str()),
        _ => Bound::Included(prefix),
    };
    let groups = state.groups.by_name.range::<_, str>((from, Bound::Unbounded));
    let groups = groups.take_while(|(name, _)| name.as_str().starts_with(prefix));
    let mut groups = groups.filter(|(name, group)| {
        readers.as_ref().is_none_or(|readers| readers.contains(*name))
            || topic.is_some_and(|topic| Readers::of(state, group).has_classic_reader(topic))
    });
    let mut listed = Vec::new();
    let mut partitions = 0;
    while listed.len() < limit && partitions < PAGE_LAG_PARTITIONS {
        let Some((name, group)) = groups.next() else {
            return Ok(GroupPage { groups: listed, more: false });
        };
        let lag = lag::sum(state, group, topic);
        partitions += lag.partitions;
        let current = group.classic.as_ref().map(|classic| &classic.protocol_type);
        listed.push(GroupSummary {
            group: name.clone(),
            phase: group.phase(),
            members: group.member_count() as u64,
            offsets: group.offsets.live_count(&state.topics),
            protocol_type: current.or(group.protocol_type.as_ref()).map(ToString::to_string),
            lag: Some(lag.records),
        });
    }
    Ok(GroupPage { groups: listed, more: groups.next().is_some() })
}
