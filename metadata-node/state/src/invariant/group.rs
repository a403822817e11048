//! Invariants of groups.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use carnax_core::id::TopicPartition;
use carnax_core::limits;
use carnax_core::name::MemberId;
use carnax_core::offset::Offset;
use carnax_rpc::ClassicPhase;

use super::violated;
use crate::State;
use crate::group::{ClassicMember, Group, Interest, Member};
use crate::log::topic::Topics;

/// Returns the violated invariants of all groups.
pub(super) fn check(state: &State) -> Vec<String> {
    let mut broken = Vec::new();
    for (name, group) in &state.groups.by_name {
        let partitions_exist = |group: &Group| partitions_exist(group, state);
        let targets_are_complete =
            |group: &Group| !state.backlog.topics.is_empty() || targets_are_complete(group, &state.topics);
        let violated = violated!(
            group,
            partitions_have_one_owner,
            promised_partitions_have_owners,
            partitions_have_one_target,
            partitions_are_ordered,
            epochs_were_assigned,
            partitions_exist,
            targets_are_complete,
            classic_members_are_valid,
            protocol_type_is_that_of_the_members,
            kafka_members_are_valid,
        );
        broken.extend(violated.into_iter().map(|what| format!("group {name}: {what}")));
    }
    let violated = violated!(
        state,
        group_counters_match,
        group_indexes_match,
        groups_without_members_are_watched,
        expiry_and_evictions_are_valid
    );
    broken.extend(violated.into_iter().map(str::to_owned));
    broken
}

/// Returns the invariants of groups that a step violates.
pub(super) fn check_step(before: &State, after: &State) -> Vec<String> {
    let mut broken = Vec::new();
    for (name, was) in &before.groups.by_name {
        let Some(now) = after.groups.by_name.get(name) else {
            // New groups continue from the highest epoch of deleted ones.
            if after.groups.retired_epoch < was.epoch {
                broken.push(format!("group {name}: epochs are never reused"));
            }
            continue;
        };
        if now.epoch < was.epoch {
            broken.push(format!("group {name}: epochs never decrease"));
        }
        if !assignments_are_stored_once(was, now) {
            broken.push(format!(
                "group {name}: a classic member got another assignment in the same generation"
            ));
        }
        for (id, member) in &was.members {
            // Within one member epoch, assignment epochs increase with each change of the assignment.
            let same = now.members.get(id).filter(|now| now.epoch == member.epoch);
            let is_unique = same.is_none_or(|now| {
                now.assignment_epoch > member.assignment_epoch
                    || (now.assignment_epoch == member.assignment_epoch && now.kept == member.kept)
            });
            if !is_unique {
                broken.push(format!(
                    "group {name}: assignment changed without a new assignment epoch, member {id}"
                ));
            }
        }
    }
    broken
}

/// An assignment is stored only while the group waits for it, and each rebalance begins a new generation.
fn assignments_are_stored_once(was: &Group, now: &Group) -> bool {
    let stable =
        |group: &Group| group.classic.clone().filter(|classic| classic.phase == ClassicPhase::Stable);
    let (Some(was), Some(now)) = (stable(was), stable(now)) else { return true };
    let is_same = |(id, member): (&MemberId, &Arc<ClassicMember>)| {
        now.members.get(id).is_none_or(|now| now.assignment == member.assignment)
    };
    was.generation != now.generation || was.members.iter().all(is_same)
}

/// A group has members of one kind. Classic members are checked when they join, and the group changes its phase with
/// them.
fn classic_members_are_valid(group: &Group) -> bool {
    group.classic.as_ref().is_none_or(|classic| {
        group.members.is_empty() && classic.generation == group.epoch && classic.is_valid()
    })
}

fn protocol_type_is_that_of_the_members(group: &Group) -> bool {
    group.protocol_type.as_ref().is_none_or(|last| {
        group.members.is_empty()
            && group.classic.as_ref().is_none_or(|classic| classic.protocol_type == *last)
    })
}

/// An instance has one member. A member that is away has nothing to release. A member receives partitions only with an
/// epoch of its assignments.
fn kafka_members_are_valid(group: &Group) -> bool {
    let mut instances = BTreeSet::new();
    group.members.values().all(|member| {
        let Some(kafka) = &member.kafka else { return true };
        let received = |on: &TopicPartition| {
            group.owners.get(on).is_some_and(|owner| {
                owner.since >= member.epoch && u64::from(owner.since) <= member.assignment_epoch
            })
        };
        kafka.instance.as_ref().is_none_or(|instance| instances.insert(instance))
            && (!kafka.is_away || kafka.instance.is_some() && member.releasing.is_empty())
            && (kafka.releasing_since > 0) != member.releasing.is_empty()
            && u64::from(member.epoch) <= member.assignment_epoch
            && member.kept.iter().chain(&member.releasing).all(received)
    })
}

/// A partition is granted only if it is not in `owners`, which records every grant. It is removed from `owners`
/// together with the member's list: by a confirmation, with the member, or with its topic.
fn partitions_have_one_owner(group: &Group) -> bool {
    let mut owners: BTreeMap<TopicPartition, &MemberId> = BTreeMap::new();
    for (id, member) in &group.members {
        for on in member.kept.iter().chain(&member.releasing) {
            if owners.insert(*on, id).is_some() {
                return false;
            }
        }
    }
    owners.iter().map(|(on, id)| (on, *id)).eq(group.owners.iter().map(|(on, owner)| (on, &owner.member)))
}

/// Every change that frees or promises a partition ends by granting all free partitions.
fn promised_partitions_have_owners(group: &Group) -> bool {
    group.members.values().flat_map(|member| &member.promised).all(|on| group.owners.contains_key(on))
}

/// The assignors assign each partition to one member.
fn partitions_have_one_target(group: &Group) -> bool {
    let targets = group.members.values().flat_map(|member| member.kept.iter().chain(&member.promised));
    let mut seen = BTreeSet::new();
    targets.into_iter().all(|on| seen.insert(*on))
}

/// The lists are merged from ordered lists.
fn partitions_are_ordered(group: &Group) -> bool {
    group.members.values().all(|member| {
        [&member.kept, &member.releasing, &member.promised]
            .iter()
            .all(|list| list.is_sorted_by(|one, other| one < other))
    })
}

/// A member gets its epoch from the counter of the group, which is then incremented. The first assignment epoch is 1.
fn epochs_were_assigned(group: &Group) -> bool {
    let epochs: BTreeSet<u32> = group.members.values().map(|member| member.epoch).collect();
    epochs.len() == group.members.len()
        && epochs.last().is_none_or(|last| *last <= group.epoch)
        && group.members.values().all(|member| member.assignment_epoch > 0)
}

/// Deleting a topic removes its partitions from all groups. Partition counts never decrease. Offsets may be above the
/// high watermark, since Kafka clients may commit them.
fn partitions_exist(group: &Group, state: &State) -> bool {
    let lists = |member: &Member| {
        [&member.kept, &member.releasing, &member.promised]
            .into_iter()
            .flatten()
            .all(|on| state.may_refer_to(*on))
    };
    group.members.values().all(|member| lists(member))
        && group.offsets.after(None).all(|(on, committed)| {
            committed.at <= state.log_time && committed.offset <= Offset::MAX && state.may_refer_to(on)
        })
}

/// Every change of members, subscriptions and topics rebalances the affected groups, and assignors assign every
/// partition.
fn targets_are_complete(group: &Group, topics: &Topics) -> bool {
    let mut subscribed = BTreeSet::new();
    for (name, id) in &topics.by_name {
        let is_subscribed = |member: &Member| {
            let subscription = &member.subscription;
            subscription.topics.contains(name)
                || *id != carnax_rpc::audit_topic_id()
                    && subscription.admits(name)
                    && subscription.patterns.iter().any(|pattern| pattern.matches(name.as_str()))
        };
        if group.members.values().any(|member| is_subscribed(member)) {
            subscribed.insert(*id);
        }
    }
    let count = |id| topics.get(id).map_or(0, |topic| u64::from(topic.partition_count()));
    let wanted: u64 = subscribed.iter().map(|id| count(*id)).sum();
    let targets = group.members.values().map(|member| member.kept.len() + member.promised.len());
    let targets = targets.sum::<usize>() as u64;
    targets == wanted || (wanted > limits::GROUP_PARTITIONS_MAX as u64 && targets < wanted)
}

/// Groups are stored by one function, which updates the counters. Offset commits update their counter themselves.
fn group_counters_match(state: &State) -> bool {
    let groups = &state.groups;
    let members: usize = groups.by_name.values().map(|group| group.member_count()).sum();
    let offsets: usize = groups.by_name.values().map(|group| group.offsets.after(None).count()).sum();
    let counted = groups.by_name.values().map(|group| group.offsets.len()).sum::<u64>();
    let bytes = groups.by_name.values().filter_map(|group| group.classic.as_ref());
    let bytes: u64 = bytes.map(|classic| classic.total_bytes()).sum();
    let committed = groups.by_name.values().flat_map(|group| group.offsets.after(None));
    members as u64 == groups.member_count
        && committed.map(|(_, offset)| offset.metadata_bytes()).sum::<u64>() == groups.metadata_bytes
        && bytes == groups.classic_bytes
        && offsets as u64 == groups.offset_count
        && counted == groups.offset_count
        && groups.by_name.len() <= limits::GROUPS_MAX
        && members <= limits::MEMBERS_MAX
        && groups.offset_count <= limits::GROUP_OFFSETS_MAX
        && groups.interest.count <= limits::SUBSCRIBED_TOPICS_MAX
}

/// All indexes are updated with their groups.
fn group_indexes_match(state: &State) -> bool {
    let mut interest = Interest::default();
    let mut with_offsets = BTreeSet::new();
    for (name, group) in &state.groups.by_name {
        group.members.values().for_each(|member| interest.add(name, &member.subscription));
        with_offsets.extend(group.offsets.topics().map(|topic| (topic, name.clone())));
    }
    let moving = state.groups.by_name.iter().filter(|(_, group)| group.is_moving());
    let groups = state.groups.by_name.iter();
    let rebalancing = groups.filter(|(_, group)| group.is_classic_rebalancing());
    rebalancing.map(|(name, _)| name).eq(&state.groups.rebalancing)
        && moving.map(|(name, _)| name).eq(&state.groups.moving)
        && interest == state.groups.interest
        && with_offsets.iter().eq(&state.groups.with_offsets)
}

/// A group is watched while it has no members, and the entry has the time `last_active`.
fn groups_without_members_are_watched(state: &State) -> bool {
    let groups = &state.groups;
    let empty = groups.by_name.iter().filter(|(_, group)| !group.has_members());
    let ordered: BTreeSet<_> = empty.map(|(name, group)| (group.last_active, name.clone())).collect();
    ordered.iter().eq(&groups.empty)
        && groups.by_name.values().all(|group| group.last_active <= state.log_time)
}

/// A round of expiry starts at the time of an entry or earlier, and each eviction is both counted and stored.
fn expiry_and_evictions_are_valid(state: &State) -> bool {
    let groups = &state.groups;
    groups.expiry_round.as_ref().is_none_or(|round| round.started <= state.log_time)
        && groups.evictions.is_valid()
}
