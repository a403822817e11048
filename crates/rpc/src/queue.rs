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

pub(crate) mod combined;
pub(crate) mod config;
pub(crate) mod dead_letter;
pub(crate) mod member;
pub(crate) mod messages;
pub(crate) mod receive;
pub(crate) mod settlement;
pub(crate) mod single;

use std::collections::BTreeMap;

use carnax_core::id::{TopicId, TopicPartition};
use carnax_core::name::{GroupName, TokenId};
use carnax_core::offset::Offset;
use carnax_core::topic::{ConfigEntries, TopicName};
use serde::{Deserialize, Serialize};

use crate::{QueueMemberDescription, QueueStart, QueueTotals};

/// Creates or changes a queue. Idempotent. From level 17 on, a request with neither `topics` nor `start` creates none, and
/// fails with `queue_not_found` instead.
///
/// Fails with `topic_not_found` if a new topic or a new dead-letter topic does not exist, and with `conflict` if `order`
/// changes while delivered messages are unfinished.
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
    /// Entries of `QueueConfig` to set, or to reset to their default (`None`). Absent entries remain unchanged.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub config: BTreeMap<String, Option<String>>,
    /// The access token of the caller.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token: Option<TokenId>,
}

/// Returns the state of a queue (linearizable read).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DescribeQueue {
    /// The queue; `queue_not_found` if it does not exist.
    pub queue: GroupName,
    /// Whether to return partitions and members.
    #[serde(default)]
    pub with_details: bool,
}

/// The state of a queue.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueueDescription {
    pub queue: GroupName,
    /// Increases when the settings, the topics or their partitions change, and with a reset. Never reused.
    pub version: u64,
    /// Topics in order of their names.
    pub topics: Vec<QueueTopic>,
    /// The topic for new jobs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub default_topic: Option<TopicName>,
    pub start: QueueStart,
    /// Explicitly set entries, without the defaults.
    pub config: ConfigEntries,
    pub counts: QueueCounts,
    #[serde(default)]
    pub paused: bool,
    /// Dead messages without a dead letter that can be sent back.
    #[serde(default)]
    pub kept: u64,
    /// Kept messages and dead letters that were removed before a redrive, since the creation of the queue.
    #[serde(default)]
    pub forgotten: u64,
    /// Its records in the dead-letter topic that were neither sent back nor discarded.
    #[serde(default)]
    pub dead_letters: u64,
    /// Cancelled and purged messages, since the creation of the queue.
    #[serde(default)]
    pub cancelled: u64,
    /// Dead messages and dead letters that were discarded, since the creation of the queue.
    #[serde(default)]
    pub discarded: u64,
    /// An upper bound for the messages and dead letters whose records were gone when the queue reached them, since its
    /// creation.
    #[serde(default)]
    pub skipped: u64,
    /// Messages whose delivery time has not come. They are not in `counts`.
    #[serde(default)]
    pub scheduled: u64,
    /// How long records have been kept beyond `retention.ms` because their partitions have scheduled messages.
    #[serde(default)]
    pub retention_overdue_ms: u64,
    /// Why the principal that has set the dead-letter topic gets no dead letters.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dead_letters_stopped: Option<String>,
    /// The name of a setting that holds back messages that are due.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub limited_by: Option<String>,
    /// Number of Kafka clients that are members.
    pub member_count: u64,
    /// Whether this call created the queue.
    #[serde(default)]
    pub newly_created: bool,
    /// With details: whether a message with a delivery time waits for its first delivery. It may be due.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_scheduled: bool,
    /// With details: all partitions, in order of topic id and partition.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub partitions: Vec<QueuePartition>,
    /// With details: members in order of their ids.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub members: Vec<QueueMemberDescription>,
}

/// A topic of a queue.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueueTopic {
    pub name: TopicName,
    /// `None` while no topic has the name.
    pub id: Option<TopicId>,
    /// Number of partitions; 0 without an id.
    pub partitions: u32,
    /// Whether a Kafka client has added it, and no [`PutQueue`] names it.
    #[serde(default)]
    pub implicit: bool,
}

/// Numbers of messages of a queue. Offsets without a record count as messages until a receive has passed them.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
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
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueuePage {
    /// Queues in order of their names, without details.
    pub queues: Vec<QueueDescription>,
    /// Whether there are more queues.
    pub more: bool,
}

/// Moves the position of a queue. In the affected partitions, all leases, delivery counts, cancellations and dead messages
/// are removed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ResetQueue {
    /// The queue; `queue_not_found` if it does not exist.
    pub queue: GroupName,
    pub to: QueueReset,
    /// Whether to fail with `group_not_empty` if the queue has members.
    #[serde(default)]
    pub only_if_empty: bool,
    /// The access token of the caller.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token: Option<TokenId>,
}

/// The new position of a queue.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum QueueReset {
    /// The same position in all partitions.
    All(QueueStart),
    /// The next offset to deliver in some partitions, limited to their log start and high watermark. Topics that the
    /// queue does not have are added. At most [`QUEUE_REQUEST_PARTITIONS_MAX`](carnax_core::limits::QUEUE_REQUEST_PARTITIONS_MAX).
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

/// Creates a queue, or adds the topics that it lacks. Idempotent, and fails like [`PutQueue`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeclareQueue {
    /// For an existing queue, `config` is ignored, and `start` applies only to the added topics.
    pub definition: PutQueue,
}

/// As [`PutQueue`], but discards the dead letters where that fails with the reason `dead_jobs`. Feature level 16.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForcePutQueue {
    pub definition: PutQueue,
}

/// Cancels the unfinished messages of a queue below the stable offsets, and discards its dead ones.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PurgeQueue {
    pub queue: GroupName,
}

/// Selects the queues whose workers have recently called the leader. Served by the leader, without a log entry.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FindWorkers {
    pub queues: Vec<GroupName>,
}

/// The reply to [`FindWorkers`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct WorkersFound {
    pub queues: Vec<GroupName>,
}

/// Stops or resumes the deliveries of a queue. Idempotent.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PauseQueue {
    pub queue: GroupName,
    pub paused: bool,
}

calls! {
    made by Frontends:
    PutQueue => QueueDescription;
    DescribeQueue => QueueDescription;
    ListQueues => QueuePage;
    ResetQueue => QueueDescription;
    DeleteQueue => DeletedQueue;
    DeclareQueue => QueueDescription;
    ForcePutQueue => QueueDescription;
    PurgeQueue => QueueDescription;
    FindWorkers => WorkersFound;
    PauseQueue => QueueDescription;
}
