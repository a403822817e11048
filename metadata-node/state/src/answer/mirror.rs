//! Mirrors, without what only the leader knows.

mod uncopied;

use std::ops::Bound;

use carnax_core::id::TopicId;
use carnax_core::limits;
use carnax_core::name::GroupName;
use carnax_rpc::TopicRef;
use carnax_rpc::acl::{AclPage, REQUEST_ACLS_MAX};
use carnax_rpc::mirror::{
    DescribeMirroredGroup, GroupStatus, ListAwaitedGroups, ListCopiedAcls, ListMirroredTopics, Mirror,
    MirroredTopicPage, PartitionStatus, Position, TopicStatus, WAIT,
};

pub use self::uncopied::count_uncopied;
use super::PAGE_TOPICS_MAX;
use crate::State;
use crate::log::topic::PartitionRef;

/// All mirrors, in order of their creation.
pub fn mirrors(state: &State) -> Vec<Mirror> {
    state.mirrors.by_id.values().cloned().collect()
}

/// The id of a topic, and the mirror that still copies it.
pub fn following_mirror<'a>(state: &'a State, topic: &TopicRef) -> Option<(TopicId, &'a Mirror)> {
    let (id, _) = state.topics.resolve(topic).ok()?;
    Some((id, state.mirrors.by_id.get(&state.mirrors.following(id)?.topic.mirror)?))
}

/// A page of the topics of a mirror; empty if it does not exist.
pub fn list_mirrored_topics(state: &State, request: &ListMirroredTopics) -> MirroredTopicPage {
    let (mut topics, mut count) = (Vec::new(), 0);
    for (id, row) in state.mirrors.rows_after(request.mirror, request.after) {
        if topics.len() >= PAGE_TOPICS_MAX as usize || count >= limits::TOPIC_PARTITIONS_MAX as usize {
            return MirroredTopicPage { topics, more: true };
        }
        let status = |PartitionRef { on, partition, .. }: PartitionRef<'_>| PartitionStatus {
            log_start: partition.log_start,
            end: partition.end,
            stored: row.partitions.get(&on.partition).cloned().unwrap_or_default(),
        };
        let partitions: Vec<_> =
            state.topics.of_unit(id).iter().flat_map(|topic| topic.partition_refs(id)).map(status).collect();
        count += partitions.len();
        topics.push(TopicStatus {
            id,
            stored: (*row.topic).clone(),
            complete_at: row.topic.complete_at,
            partitions,
        });
    }
    MirroredTopicPage { topics, more: false }
}

/// The groups of a mirror that have recently refused a client.
pub fn list_awaited_groups(state: &State, request: &ListAwaitedGroups) -> Vec<GroupName> {
    let groups = state.mirrors.groups.get(&request.mirror).into_iter().flatten();
    let awaited =
        groups.filter(|(_, group)| group.client_waited.is_some_and(|at| request.now.since(at) < WAIT));
    awaited.map(|(name, _)| name.clone()).collect()
}

/// Where a group or queue is active, and its positions here.
pub fn describe_mirrored_group(state: &State, request: &DescribeMirroredGroup) -> GroupStatus {
    let (group, queue) =
        (state.groups.by_name.get(&request.group), state.groups.queues.by_name.get(&request.group));
    let committed = group.into_iter().flat_map(|group| group.offsets.after(None)).map(|(on, one)| Position {
        on,
        offset: one.offset,
        metadata: one.metadata.as_deref().unwrap_or_default().to_owned(),
    });
    let unfinished = queue.into_iter().flat_map(|queue| {
        queue.positions.iter().map(|(on, one)| Position {
            on: *on,
            offset: queue.first_unfinished(*on).unwrap_or(one.next),
            metadata: String::new(),
        })
    });
    let positions =
        committed.chain(unfinished).filter(|one| state.mirrors.follows(request.mirror, one.on.topic));
    GroupStatus {
        stored: state.mirrors.group(request.mirror, &request.group),
        is_queue: queue.is_some(),
        has_members: group.is_some_and(|group| group.has_members())
            || queue.is_some_and(|queue| !queue.members.is_empty()),
        positions: positions.collect(),
    }
}

/// A page of the ACLs that a mirror has added.
pub fn list_copied_acls(state: &State, request: &ListCopiedAcls) -> AclPage {
    let range = (request.after.clone().map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded);
    let copied = state.mirrors.acls.get(&request.mirror).cloned().unwrap_or_default();
    let acls = Vec::from_iter(copied.range(range).take(REQUEST_ACLS_MAX).cloned());
    AclPage { more: acls.len() == REQUEST_ACLS_MAX, acls }
}
