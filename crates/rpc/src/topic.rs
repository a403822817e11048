//! Topics.

use carnax_core::holes::HoleSpan;
use carnax_core::id::{PartitionIndex, TopicId};
use carnax_core::name::TokenId;
use carnax_core::offset::Offset;
use carnax_core::time::Timestamp;
use carnax_core::topic::{ConfigEntries, TopicName};
use serde::{Deserialize, Serialize};

use crate::TopicRef;
use crate::mirror::TopicMirror;

/// Creates a topic. Idempotent: returns an existing topic with the same configuration; a different one is
/// `topic_exists`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CreateTopic {
    pub name: TopicName,
    /// Number of partitions, at least 1.
    pub partitions: u32,
    /// Entries that differ from the defaults.
    #[serde(default)]
    pub config: ConfigEntries,
    /// The token of the caller, for its share of the cluster's limits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token: Option<TokenId>,
}

/// Changes a topic. Absent fields remain unchanged.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AlterTopic {
    pub topic: TopicRef,
    /// The new number of partitions; it cannot decrease.
    #[serde(default)]
    pub partitions: Option<u32>,
    /// Entries to set, or to reset to their default (`None`).
    #[serde(default)]
    pub config: std::collections::BTreeMap<String, Option<String>>,
}

/// Deletes a topic with all its records. Its id is never reused.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeleteTopic {
    pub topic: TopicRef,
}

/// The reply to [`DeleteTopic`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeletedTopic {
    /// The id of the deleted topic.
    pub topic_id: TopicId,
}

/// Returns a topic (linearizable read).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DescribeTopic {
    pub topic: TopicRef,
    /// Whether to return the offsets of all partitions; routing needs only the partition count.
    #[serde(default)]
    pub with_offsets: bool,
}

/// Lists topics in order of their names (linearizable read).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListTopics {
    /// Returns only names with this prefix.
    #[serde(default)]
    pub prefix: String,
    /// Returns only names after this one.
    #[serde(default)]
    pub after: Option<TopicName>,
    pub limit: u32,
    /// Returns only topics with these ids, if there are any.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ids: Vec<TopicId>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicPage {
    /// Topics in order of their names, without offsets.
    pub topics: Vec<TopicDescription>,
    pub more: bool,
}

/// The current state of a topic.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicDescription {
    pub topic_id: TopicId,
    pub name: TopicName,
    pub partition_count: u32,
    /// Explicitly set entries, without the defaults.
    pub config: ConfigEntries,
    /// Log time of creation.
    pub created: Timestamp,
    /// Offsets of each partition, in order; empty unless requested.
    #[serde(default)]
    pub offsets: Vec<PartitionOffsets>,
    /// Whether the `CreateTopic` created the topic; false if it existed.
    #[serde(default)]
    pub newly_created: bool,
    /// The next offset to be assigned in each partition of `offsets`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ends: Vec<Offset>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mirror: Option<Box<TopicMirror>>,
    /// The known holes of each partition, in order; empty except in the answer to [`DescribeHoles`].
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub holes: Vec<Vec<HoleSpan>>,
}

impl TopicDescription {
    pub fn holes_of(&self, partition: PartitionIndex) -> &[HoleSpan] {
        self.holes.get(partition.0 as usize).map_or(&[], Vec::as_slice)
    }
}

/// The offsets and size of a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionOffsets {
    /// The first readable offset.
    pub log_start: Offset,
    /// One past the last committed offset.
    pub high_watermark: Offset,
    /// Bytes of live slices.
    pub bytes: u64,
    /// Number of live slices.
    pub slices: u64,
    /// The first offset whose record may not be in the object store yet, neither in an object nor in the archive of the log;
    /// `None` if all are.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub archived_until: Option<Offset>,
}

/// Advances the log start of a partition, so that earlier records can no longer be read.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TrimPartition {
    pub topic: TopicRef,
    pub partition: PartitionIndex,
    /// The new first readable offset, at most the high watermark. An offset below the log start has no effect.
    pub before: Offset,
}

/// The reply to [`TrimPartition`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TrimmedPartition {
    /// The new first readable offset.
    pub log_start: Offset,
}

/// Returns a topic with the offsets and the holes of its partitions (linearizable read).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DescribeHoles {
    pub topic: TopicRef,
}

/// Returns for each partition the first offset that a retention would keep at a time (linearizable read).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FindUnexpired {
    pub topic: TopicRef,
    pub retention_ms: u64,
    pub time: Timestamp,
}

/// Lists the deleted topics that can be brought back, in order of their ids (linearizable read).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListDeletedTopics {
    /// Returns only topics that had this name.
    pub name: Option<TopicName>,
    pub after: Option<TopicId>,
    pub limit: u32,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeletedTopicPage {
    pub topics: Vec<DeletedTopicSummary>,
    pub more: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeletedTopicSummary {
    pub topic_id: TopicId,
    pub name: TopicName,
    pub partitions: u32,
    pub bytes: u64,
    pub has_table: bool,
    pub deleted: Timestamp,
    /// When it is purged, unless `topic.undelete.ms` changes.
    pub expires: Timestamp,
}

/// Brings a deleted topic back with its id. Idempotent. The reply has offsets.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct UndeleteTopic {
    pub id: TopicId,
    /// The name that it had, for which the caller was authorized.
    pub name: TopicName,
    pub new_name: TopicName,
}

/// Removes a deleted topic permanently. Idempotent.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PurgeTopic {
    pub id: TopicId,
    /// The name that it had, for which the caller was authorized.
    pub name: TopicName,
}

calls! {
    made by Frontends:
    CreateTopic => TopicDescription;
    AlterTopic => TopicDescription;
    DeleteTopic => DeletedTopic;
    DescribeTopic => TopicDescription;
    ListTopics => TopicPage;
    TrimPartition => TrimmedPartition;
    DescribeHoles => TopicDescription;
    FindUnexpired => Vec<Offset>;
    ListDeletedTopics => DeletedTopicPage;
    UndeleteTopic => TopicDescription;
    PurgeTopic => DeletedTopic;
}
