//! A deleted topic gives up its name, and keeps its id and its records until it is purged.
//!
//! Design: `docs/dev/design/topics.md`.

use std::sync::Arc;
use std::time::Duration;

use carnax_core::error_code::ErrorCode;
use carnax_core::id::{TableId, TopicId};
use carnax_core::problem::Problem;
use carnax_core::time::{Timestamp, Utc};
use carnax_core::topic::TopicName;
use serde::{Deserialize, Serialize};

use super::{Topic, Topics};
use crate::feature_level::FeatureLevel;
use crate::log::segment::Moment;

/// For how long after a deletion a frontend may still put the id that it has cached for the name into a segment.
const CACHED_MAX: Duration = Duration::from_secs(60);
/// An undeletion looks for up to [`NAMESAKES_MAX`] namesakes among this many of the last deleted topics.
const SEARCHED_MAX: usize = 10_000;
pub(crate) const NAMESAKES_MAX: usize = 8;

/// The names of the fields are part of the snapshot format.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Deletion {
    pub(crate) time: Timestamp,
    /// Other tables are found by the name of their topic.
    pub(crate) table: Option<TableId>,
}

impl Topics {
    /// Finds a topic that is not deleted.
    pub(crate) fn live(&self, id: TopicId) -> Option<&Topic> {
        self.get(id).filter(|topic| topic.deletion.is_none())
    }

    pub(crate) fn resolve_deleted(&self, id: TopicId, name: &TopicName) -> Result<&Topic, Problem> {
        self.get(id).filter(|topic| topic.deletion.is_some() && topic.name == *name).ok_or_else(|| {
            Problem::of(ErrorCode::TopicNotFound).with(|facts| facts.topic = Some(name.to_string()))
        })
    }

    /// The deleted and purged topics with a name, from the highest id down.
    pub(crate) fn ended_with_name(&self, name: &TopicName) -> impl Iterator<Item = TopicId> {
        let [first, last] = [0, u8::MAX].map(|byte| (name.clone(), TopicId::from_bytes([byte; 16])));
        self.ended.range(first..=last).rev().map(|(_, id)| *id)
    }

    /// The live topic with a name, and the last deleted ones.
    pub(crate) fn with_name(&self, name: &TopicName) -> impl Iterator<Item = (TopicId, &Topic)> {
        let ended = self.ended_with_name(name).take(NAMESAKES_MAX);
        let ids = self.by_name.get(name).copied().into_iter().chain(ended);
        ids.filter_map(|id| Some((id, self.get(id)?)))
    }

    /// The last other topics that had the name of a live one. An id can occur twice.
    pub(crate) fn namesakes(&self, topic: &Topic) -> impl Iterator<Item = TopicId> {
        self.ended_with_name(&topic.name).take(NAMESAKES_MAX).chain(topic.namesakes.iter().copied())
    }

    /// The oldest deleted topic, if its period is over.
    pub(crate) fn expired(&self, period: Duration, now: Timestamp) -> Option<TopicId> {
        self.deleted.get_min().filter(|(time, _)| now.since(*time) >= period).map(|(_, id)| *id)
    }

    pub(crate) fn delete(&mut self, id: TopicId, deletion: Deletion) {
        let topic = Arc::unwrap_or_clone(self.take(id));
        self.insert(id, Topic { deletion: Some(deletion), ..topic });
    }

    /// The name must be free.
    pub(crate) fn undelete(&mut self, id: TopicId, name: &TopicName, at: Moment) {
        let mut topic = Arc::unwrap_or_clone(self.take(id));
        let is_renamed = topic.name != *name;
        if is_renamed {
            topic.closed_before = topic.deletion.map(|deletion| deletion.time.saturating_add(CACHED_MAX));
        }
        let recent = self.deleted.iter().rev().take(SEARCHED_MAX).map(|(_, other)| *other);
        topic.namesakes =
            recent.filter(|other| self.by_id[other].name == *name).take(NAMESAKES_MAX).collect();
        if at.level >= FeatureLevel::SEQUENCES_FOLLOW_NAMES {
            topic.note_undeletion(at, is_renamed);
        }
        self.insert(id, Topic { name: name.clone(), deletion: None, ..topic });
    }

    /// Removes a topic, deleted or not, and stores its id as a former one.
    pub(crate) fn remove(&mut self, id: TopicId) -> Arc<Topic> {
        let topic = self.take(id);
        self.remember(id, topic.name.clone());
        topic
    }

    /// The end of a refusal at a limit.
    pub(super) fn purge_hint(&self) -> &'static str {
        if self.deleted.is_empty() { "" } else { "; deleted topics count until they are purged" }
    }

    /// Reverses [`insert`](Self::insert).
    fn take(&mut self, id: TopicId) -> Arc<Topic> {
        let topic = self.by_id.remove(&id).expect("the caller has found the topic");
        let partitions = u64::from(topic.partition_count());
        if let Some(deletion) = topic.deletion {
            self.deleted.remove(&(deletion.time, id));
            self.ended.remove(&(topic.name.clone(), id));
            self.deleted_partitions = self.deleted_partitions.saturating_sub(partitions);
        } else {
            self.by_name.remove(&topic.name);
        }
        self.partition_count = self.partition_count.saturating_sub(partitions);
        self.quorum_count = self.quorum_count.saturating_sub(topic.quorum_count());
        topic
    }
}

impl Topic {
    /// Refuses a segment that may have been routed by a former name, so that the frontend resolves the name again.
    pub(crate) fn check_open(&self, segment_time: Timestamp) -> Result<(), Problem> {
        let Some(open) = self.closed_before.filter(|open| segment_time < *open) else { return Ok(()) };
        let detail = format_args!(
            "the topic was undeleted under another name, and accepts appends from {} on",
            Utc(open)
        );
        Err(Problem::new(ErrorCode::StaleRouting, detail))
    }
}
