//! Mirrors and their topics. The position of a copy is the end of its partition.

use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

use carnax_core::id::{PartitionIndex, TopicId};
use carnax_core::name::GroupName;
use carnax_core::time::Timestamp;
use carnax_rpc::acl::Acl;
use carnax_rpc::mirror::{
    Mirror, MirrorId, MirroredGroup, MirroredPartition, MirroredTopic, Phase, TopicMirror,
};
use carnax_rpc::{TopicConfig, TopicDescription};
use imbl::{OrdMap, OrdSet};

use crate::feature_level::FeatureLevel;
use crate::log::topic::PartitionRef;

#[derive(Debug, Clone, Default)]
pub(crate) struct Mirrors {
    pub(crate) by_id: OrdMap<MirrorId, Mirror>,
    /// The row of a promoted topic outlives it, so that it is not copied again.
    rows: OrdMap<TopicId, Row>,
    members: OrdMap<MirrorId, Members>,
    /// Absent ones have the defaults.
    pub(crate) groups: OrdMap<MirrorId, OrdMap<GroupName, MirroredGroup>>,
    /// The ACLs that each mirror has added, and so may remove.
    pub(crate) acls: OrdMap<MirrorId, OrdSet<Acl>>,
}

#[derive(Debug, Clone)]
pub(crate) struct Row {
    pub(crate) topic: Arc<MirroredTopic>,
    /// Absent ones have the defaults.
    pub(crate) partitions: OrdMap<PartitionIndex, MirroredPartition>,
}

#[derive(Debug, Clone, Default)]
struct Members {
    topics: OrdSet<TopicId>,
    unpromoted: usize,
}

impl Mirrors {
    pub(crate) fn rows(&self) -> &OrdMap<TopicId, Row> {
        &self.rows
    }

    /// The row of a topic that is not promoted.
    pub(crate) fn following(&self, topic: TopicId) -> Option<&Row> {
        self.rows.get(&topic).filter(|row| !row.topic.phase.is_promoted())
    }

    /// Whether only the source's log start removes the records of a topic: it follows, and has the retention of its source.
    ///
    /// The source may keep records longer than its configuration says, as for an open Kafka segment or a queue. The copy
    /// grows only while the mirror reads the source, which also shows its log start.
    pub(crate) fn leaves_retention_to_source(&self, of: PartitionRef<'_>, level: FeatureLevel) -> bool {
        let limits = |config: &TopicConfig| (config.cleanup_delete, config.retention, config.retention_bytes);
        level >= FeatureLevel::AGE_FROM_APPEND
            && self.following(of.on.topic).is_some_and(|row| {
                limits(&TopicConfig::from_known_entries(&row.topic.source_config)) == limits(&of.topic.typed)
            })
    }

    pub(crate) fn rows_of(&self, mirror: MirrorId) -> impl Iterator<Item = (TopicId, &Row)> {
        self.rows_after(mirror, None)
    }

    pub(crate) fn rows_after(
        &self,
        mirror: MirrorId,
        after: Option<TopicId>,
    ) -> impl Iterator<Item = (TopicId, &Row)> {
        let range = (after.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded);
        let ids = self.members.get(&mirror).into_iter().flat_map(move |members| members.topics.range(range));
        ids.filter_map(|id| Some((*id, self.rows.get(id)?)))
    }

    pub(crate) fn topic_count(&self, mirror: MirrorId) -> usize {
        self.members.get(&mirror).map_or(0, |members| members.topics.len())
    }

    pub(crate) fn unpromoted(&self, mirror: MirrorId) -> usize {
        self.members.get(&mirror).map_or(0, |members| members.unpromoted)
    }

    /// Whether a mirror has following topics, or has yet to find its first.
    pub(crate) fn is_following(&self, mirror: MirrorId) -> bool {
        self.unpromoted(mirror) > 0 || self.topic_count(mirror) == 0
    }

    pub(crate) fn follows(&self, mirror: MirrorId, topic: TopicId) -> bool {
        self.following(topic).is_some_and(|row| row.topic.mirror == mirror)
    }

    pub(crate) fn group(&self, mirror: MirrorId, name: &GroupName) -> MirroredGroup {
        self.groups.get(&mirror).and_then(|groups| groups.get(name)).copied().unwrap_or_default()
    }

    pub(crate) fn put(&mut self, id: TopicId, row: Row) {
        self.remove_topic(id);
        let members = self.members.entry(row.topic.mirror).or_default();
        members.topics.insert(id);
        members.unpromoted += usize::from(!row.topic.phase.is_promoted());
        self.rows.insert(id, row);
    }

    pub(crate) fn remove_topic(&mut self, id: TopicId) {
        let Some(Row { topic, .. }) = self.rows.remove(&id) else { return };
        let members = self.members.entry(topic.mirror).or_default();
        members.topics.remove(&id);
        members.unpromoted -= usize::from(!topic.phase.is_promoted());
    }

    pub(crate) fn remove(&mut self, mirror: MirrorId) {
        self.by_id.remove(&mirror);
        self.groups.remove(&mirror);
        self.acls.remove(&mirror);
        for id in self.members.remove(&mirror).unwrap_or_default().topics {
            self.rows.remove(&id);
        }
    }

    pub(crate) fn partition_mut(
        &mut self,
        topic: TopicId,
        index: PartitionIndex,
    ) -> Option<&mut MirroredPartition> {
        Some(self.rows.get_mut(&topic)?.partition_mut(index))
    }

    pub(crate) fn annotate(&self, description: TopicDescription) -> TopicDescription {
        let mirror = self.rows.get(&description.topic_id).and_then(|Row { topic, .. }| {
            let mirror = self.by_id.get(&topic.mirror)?;
            let forwards = mirror.options.forward && topic.phase == Phase::Following;
            Some(Box::new(TopicMirror { name: mirror.name.clone(), phase: topic.phase, forwards }))
        });
        TopicDescription { mirror, ..description }
    }

    /// Pauses all mirrors, because the lost tail may contain a promotion.
    pub(crate) fn cluster_restored(&mut self, now: Timestamp) {
        for (id, mirror) in self.by_id.clone() {
            let is_closed = mirror.is_closed && self.unpromoted(id) == 0;
            self.by_id.insert(id, Mirror { is_paused: true, is_closed, ..mirror });
        }
        for (id, mut row) in self.rows.clone() {
            if matches!(row.topic.phase, Phase::Draining { .. }) {
                row.enter(Phase::Following, now);
                self.put(id, row);
            }
        }
    }
}

impl Row {
    pub(crate) fn topic_mut(&mut self) -> &mut MirroredTopic {
        Arc::make_mut(&mut self.topic)
    }

    pub(crate) fn partition_mut(&mut self, index: PartitionIndex) -> &mut MirroredPartition {
        self.partitions.entry(index).or_default()
    }

    pub(crate) fn enter(&mut self, phase: Phase, now: Timestamp) {
        let topic = self.topic_mut();
        // The time identifies the phase.
        topic.since = now.max(topic.since.saturating_add(Duration::from_millis(1)));
        (topic.phase, topic.failure) = (phase, None);
    }
}
