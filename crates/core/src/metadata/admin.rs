//! Topic calls.

use serde::{Deserialize, Serialize};

use super::fetch::TopicRef;
use crate::id::{PartitionIndex, TopicId};
use crate::offset::Offset;
use crate::time::Timestamp;
use crate::topic::{ConfigEntries, TopicName};

/// Creates a topic. Idempotent: returns an existing topic with the same configuration; a different one is
/// `topic_exists`.
///
/// Frozen: servers use its successor in `carnax-rpc`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CreateTopic {
    pub name: TopicName,
    /// Number of partitions, at least 1.
    pub partitions: u32,
    /// Entries that differ from the defaults.
    #[serde(default)]
    pub config: ConfigEntries,
}

/// Changes a topic. Absent fields remain unchanged.
///
/// Frozen: servers use its successor in `carnax-rpc`.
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
///
/// Frozen: servers use its successor in `carnax-rpc`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DescribeTopic {
    pub topic: TopicRef,
    /// Whether to return the offsets of all partitions; routing needs only the partition count.
    #[serde(default)]
    pub with_offsets: bool,
}

/// Lists topics in order of their names (linearizable read).
///
/// Frozen: servers use its successor in `carnax-rpc`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListTopics {
    /// Returns only names with this prefix.
    #[serde(default)]
    pub prefix: String,
    /// Returns only names after this one.
    #[serde(default)]
    pub after: Option<TopicName>,
    /// Page size, 1 to 1,000.
    pub limit: u32,
    /// Returns only topics with these ids, if there are any. Ignored by versions before feature level 9.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ids: Vec<TopicId>,
}

/// Frozen: servers use its successor in `carnax-rpc`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicPage {
    /// Topics in order of their names, without offsets.
    pub topics: Vec<TopicDescription>,
    /// Whether there are more topics.
    pub more: bool,
}

/// The current state of a topic.
///
/// Frozen: servers use its successor in `carnax-rpc`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicDescription {
    /// The topic id; never reused.
    pub topic_id: TopicId,
    pub name: TopicName,
    /// Number of partitions.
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
