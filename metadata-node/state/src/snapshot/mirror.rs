//! Mirrors in a snapshot.

use std::sync::Arc;

use carnax_core::id::{PartitionIndex, TopicId};
use carnax_core::name::GroupName;
use carnax_rpc::acl::Acl;
use carnax_rpc::mirror::{MIRRORS_MAX, Mirror, MirrorId, MirroredGroup, MirroredPartition, MirroredTopic};
use serde::{Deserialize, Serialize};

use super::check::{Checked, require};
use crate::State;
use crate::mirror::Row;

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum MirrorRow {
    Mirror(Mirror),
    Topic(TopicId, Arc<MirroredTopic>),
    Partition(TopicId, PartitionIndex, MirroredPartition),
    Group(MirrorId, GroupName, MirroredGroup),
    Acl(MirrorId, Acl),
}

pub(super) fn rows(state: &State) -> impl Iterator<Item = MirrorRow> {
    let topics = state.mirrors.rows().iter().flat_map(|(id, row)| {
        let partitions =
            row.partitions.iter().map(|(index, known)| MirrorRow::Partition(*id, *index, known.clone()));
        std::iter::once(MirrorRow::Topic(*id, Arc::clone(&row.topic))).chain(partitions)
    });
    let groups = state.mirrors.groups.iter().flat_map(|(id, groups)| {
        groups.iter().map(|(name, group)| MirrorRow::Group(*id, name.clone(), *group))
    });
    let acls = state
        .mirrors
        .acls
        .iter()
        .flat_map(|(id, acls)| acls.iter().map(|acl| MirrorRow::Acl(*id, acl.clone())));
    state.mirrors.by_id.values().cloned().map(MirrorRow::Mirror).chain(topics).chain(groups).chain(acls)
}

/// Requires that the topics were read before.
pub(super) fn add(state: &mut State, row: MirrorRow) -> Checked {
    let mirrors = &mut state.mirrors;
    match row {
        MirrorRow::Mirror(mirror) => {
            require(
                mirrors.by_id.len() < MIRRORS_MAX && mirror.options.check().is_ok(),
                "an invalid mirror",
            )?;
            mirrors.by_id.insert(mirror.id, mirror);
        }
        MirrorRow::Topic(id, topic) => {
            require(mirrors.by_id.contains_key(&topic.mirror), "a topic of an unknown mirror")?;
            let exists = state.topics.by_name.get(&topic.name) == Some(&id);
            require(exists || topic.phase.is_promoted(), "an unknown topic in a mirror")?;
            mirrors.put(id, Row { topic, partitions: Default::default() });
        }
        MirrorRow::Group(id, name, group) => {
            require(mirrors.by_id.contains_key(&id), "a group of an unknown mirror")?;
            mirrors.groups.entry(id).or_default().insert(name, group);
        }
        MirrorRow::Acl(id, acl) => {
            require(mirrors.by_id.contains_key(&id), "an ACL of an unknown mirror")?;
            mirrors.acls.entry(id).or_default().insert(acl);
        }
        MirrorRow::Partition(id, index, known) => {
            *mirrors.partition_mut(id, index).ok_or("a mirrored partition before its topic")? = known;
        }
    }
    Ok(())
}
