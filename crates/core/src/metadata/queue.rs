//! Queues: groups whose workers lease single messages instead of owning partitions. Feature level 12.
//!
//! A *message* is a record of one of the queue's topics. The records stay in the topics; a queue stores only which
//! offsets are not finished.
//!
//! ```text
//!  new ──receive──▶ leased ──acknowledge──▶ finished ◀──copy to the dead-letter topic──┐
//!                   ▲  │ │                                                             │
//!           receive │  │ └──reject, or the last allowed lease ends──▶ dead ────────────┘
//!                   │  ▼ release, or the lease ends
//!                  waiting
//! ```
//!
//! Queues and consumer groups share one namespace: a call that would create one under the name of the other fails with
//! `conflict`.

mod config;
mod dead_letter;
mod delivery;
mod member;
mod settlement;
mod wakeup;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

pub use self::config::{InvalidQueueConfig, QueueConfig, QueueOrder};
pub use self::dead_letter::{DeadLetters, DeadLettersTaken, DeadRange, DeadReason, TakeDeadLetters};
pub use self::delivery::{
    KeyHashes, LeasedRange, MessagesReceived, ReadableRange, ReceiveMessages, ReceiveScope,
};
pub use self::member::{HeartbeatQueue, JoinQueue, LeaveQueue, QueueMemberDescription};
pub use self::settlement::{
    HeldLeases, LeaseId, LeaseRef, MessageRange, MessagesSettled, SettleAction, SettleMessages, Settlement,
    UnitSettlement, Unsettled, UnsettledReason,
};
pub use self::wakeup::{ListQueueWakeups, PutQueueWakeup, QueueWakeupList};
use crate::id::{TopicId, TopicPartition};
use crate::name::GroupName;
use crate::offset::Offset;
use crate::topic::{ConfigEntries, TopicName};

/// Creates or changes a queue. Idempotent.
///
/// Fails with `topic_not_found` if a new topic or a new dead-letter topic does not exist, and with `conflict` if `order`
/// changes while delivered messages are unfinished.
///
/// Frozen: servers use its successor in `carnax-rpc`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PutQueue {
    pub queue: GroupName,
    /// The topics, besides those that members subscribe to. `None`: unchanged. The messages of other topics are removed
    /// from the queue.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub topics: Option<Vec<TopicName>>,
    /// Where the queue starts in topics that are added by this or a later call. `None`: unchanged, or the default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub start: Option<QueueStart>,
    /// Entries of [`QueueConfig`] to set, or to reset to their default (`None`). Absent entries remain unchanged.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub config: BTreeMap<String, Option<String>>,
}

/// Where a queue starts in the existing partitions of a topic. Partitions that are created later start at offset 0, also
/// those of a topic that is deleted and created again.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum QueueStart {
    /// At the log start.
    Earliest,
    /// At the high watermark.
    #[default]
    Latest,
}

/// Returns the state of a queue (linearizable read).
///
/// Frozen: servers use its successor in `carnax-rpc`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DescribeQueue {
    /// The queue; `queue_not_found` if it does not exist.
    pub queue: GroupName,
    /// Whether to return partitions and members.
    #[serde(default)]
    pub with_details: bool,
}

/// The state of a queue.
///
/// Frozen: servers use its successor in `carnax-rpc`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueueDescription {
    pub queue: GroupName,
    /// Increases when the settings, the topics or their partitions change, and with a reset. Never reused.
    pub version: u64,
    /// Topics in order of their names.
    pub topics: Vec<QueueTopic>,
    pub start: QueueStart,
    /// Explicitly set entries, without the defaults.
    pub config: ConfigEntries,
    pub counts: QueueCounts,
    /// Number of Kafka clients that are members.
    pub member_count: u64,
    /// Whether this call created the queue.
    #[serde(default)]
    pub newly_created: bool,
    /// With details: all partitions, in order of topic id and partition.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub partitions: Vec<QueuePartition>,
    /// With details: members in order of their ids.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub members: Vec<QueueMemberDescription>,
}

/// A topic of a queue.
///
/// Frozen: servers use its successor in `carnax-rpc`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueueTopic {
    pub name: TopicName,
    /// `None` while no topic has the name.
    pub id: Option<TopicId>,
    /// Number of partitions; 0 without an id.
    pub partitions: u32,
}

/// Numbers of messages of a queue. Offsets without a record count as messages until a receive has passed them.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct QueueCounts {
    /// Messages that wait for a worker: new, released, or with an expired lease.
    pub backlog: u64,
    /// The part of the backlog that was released with a delay that has not passed.
    pub delayed: u64,
    /// Messages with a lease that has not expired.
    pub leased: u64,
    /// Dead messages that are not in the dead-letter topic yet.
    pub dead: u64,
    /// Milliseconds since the oldest unfinished message was appended; 0 if there is none. After a merge of its object, the
    /// time counts from the merge, or from when the message became the oldest if that is earlier.
    pub oldest_age_ms: u64,
    /// Totals since the creation of the queue.
    pub totals: QueueTotals,
}

/// What has happened to the messages of a queue since its creation.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct QueueTotals {
    /// Deliveries, including repeated ones.
    pub delivered: u64,
    /// Acknowledged messages.
    pub acknowledged: u64,
    /// Dead messages that were copied to the dead-letter topic.
    pub dead_lettered: u64,
    /// Dead messages that were not copied, because the queue has no dead-letter topic or it rejected them.
    pub dropped: u64,
    /// Unfinished messages that retention or a trim removed.
    pub expired: u64,
}

/// The position of a queue in a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueuePartition {
    pub on: TopicPartition,
    /// The first unfinished offset (Kafka's share-partition start offset).
    pub start: Offset,
    /// The first offset that was neither delivered nor read ahead.
    pub next: Offset,
    /// One past the last committed offset.
    pub high_watermark: Offset,
    /// Number of unfinished messages, including those from `next` on.
    pub lag: u64,
}

/// Lists queues in order of their names (linearizable read).
///
/// Frozen: servers use its successor in `carnax-rpc`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListQueues {
    /// Returns only names with this prefix.
    #[serde(default)]
    pub prefix: String,
    /// Returns only names after this one.
    #[serde(default)]
    pub after: Option<GroupName>,
    /// Page size, 1 to 1,000. A page of large queues ends earlier.
    pub limit: u32,
}

/// A page of queues.
///
/// Frozen: servers use its successor in `carnax-rpc`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueuePage {
    /// Queues in order of their names, without details.
    pub queues: Vec<QueueDescription>,
    /// Whether there are more queues.
    pub more: bool,
}

/// Moves the position of a queue. In the affected partitions, all leases, delivery counts and dead messages are removed.
///
/// Frozen: servers use its successor in `carnax-rpc`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ResetQueue {
    /// The queue; `queue_not_found` if it does not exist.
    pub queue: GroupName,
    pub to: QueueReset,
    /// Whether to fail with `group_not_empty` if the queue has members.
    #[serde(default)]
    pub only_if_empty: bool,
}

/// The new position of a queue.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum QueueReset {
    /// The same position in all partitions.
    All(QueueStart),
    /// The next offset to deliver in some partitions, limited to their log start and high watermark. Topics that the
    /// queue does not have are added. At most [`QUEUE_REQUEST_PARTITIONS_MAX`](crate::limits::QUEUE_REQUEST_PARTITIONS_MAX).
    Offsets(Vec<(TopicPartition, Offset)>),
    /// Removes these topics from the queue; `group_not_empty` if a member subscribes to one. Other names are ignored.
    WithoutTopics(Vec<TopicName>),
}

/// Deletes a queue, but not its topics; `group_not_empty` if it has members.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeleteQueue {
    /// The queue; `queue_not_found` if it does not exist.
    pub queue: GroupName,
}

/// The reply to [`DeleteQueue`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeletedQueue {}
