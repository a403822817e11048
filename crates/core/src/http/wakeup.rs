//! Wake-ups of topics.

use serde::{Deserialize, Serialize};

use crate::id::{LogIndex, PartitionIndex, TopicId};
use crate::name::{GroupName, WakeupName};
use crate::offset::Offset;
use crate::time::Timestamp;
use crate::topic::TopicName;

/// `PUT /v1/topics/{topic}/wakeups/{wakeup}`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct PutWakeupRequest {
    /// The URL of the SQS queue that receives events about commits.
    pub queue: String,
    /// Milliseconds over which commits are combined into one event, 0 to 60,000; default 100.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub window_ms: Option<u32>,
}

/// `GET /v1/topics/{topic}/wakeups`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct WakeupsResponse {
    /// Wake-ups in order of their names.
    pub wakeups: Vec<WakeupDescription>,
}

/// `PUT /v1/topics/{topic}/wakeups/{wakeup}`, including `for_queue`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct PutQueueWakeupRequest {
    /// The URL of the SQS queue that receives events about commits.
    pub queue: String,
    /// Milliseconds over which commits are combined into one event, 0 to 60,000; default 100.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub window_ms: Option<u32>,
    /// A Carnax queue with this topic. Events are then also sent for its messages that become due again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub for_queue: Option<GroupName>,
}

/// A wake-up, with the Carnax queue that it names.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct QueueWakeupResponse {
    /// The properties of the wake-up.
    #[serde(flatten)]
    pub wakeup: WakeupDescription,
    /// The Carnax queue whose due messages also cause events.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub for_queue: Option<GroupName>,
}

/// `GET /v1/topics/{topic}/wakeups`, including `for_queue`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct QueueWakeupsResponse {
    /// Wake-ups in order of their names.
    pub wakeups: Vec<QueueWakeupResponse>,
}

/// The properties of a wake-up.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct WakeupDescription {
    /// The name, unique per topic.
    pub name: WakeupName,
    /// The URL of the queue.
    pub queue: String,
    /// Milliseconds over which commits are combined into one event.
    pub window_ms: u32,
    /// Log time of creation.
    pub created: Timestamp,
    /// Number of committed records that were not announced yet.
    pub pending_records: u64,
}

/// The body of the message to the queue: the committed offsets per partition. JSON; fields are only ever added.
///
/// Delivered at least once: ranges can be repeated and can overlap, but no offset is skipped.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CommitEvent {
    /// The topic name.
    pub topic: TopicName,
    /// The topic id; a topic that is created again under the same name has another id.
    pub topic_id: TopicId,
    /// The name of the wake-up.
    pub wakeup: WakeupName,
    /// The Raft log index up to which the event covers commits; increases with each event of a wake-up under the same
    /// leader.
    pub log_index: LogIndex,
    /// The committed ranges in partition order; 1 to [`EVENT_PARTITIONS_MAX`](crate::limits::EVENT_PARTITIONS_MAX).
    pub partitions: Vec<CommittedRange>,
}

/// Committed offsets of one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct CommittedRange {
    /// The partition index.
    pub partition: PartitionIndex,
    /// The first offset.
    pub from: Offset,
    /// One past the last offset.
    pub to: Offset,
}
