//! Queues: their configuration, and the requests of workers.
//!
//! A *receipt* is a string that identifies one delivery of one message of one queue. Clients do not interpret it.

mod message;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::ConfigValue;
use crate::id::PartitionIndex;
use crate::name::GroupName;
use crate::offset::Offset;
use crate::topic::TopicName;
pub use message::{ReceiveResponse, ReceivedMessage};

/// Names of the record headers that follow the original ones in a dead letter. Their values are text.
pub mod dead_letter_header {
    /// The start of all these names.
    pub const PREFIX: &str = "carnax-dead-";
    /// The queue.
    pub const QUEUE: &str = "carnax-dead-queue";
    /// The topic of the message.
    pub const TOPIC: &str = "carnax-dead-topic";
    /// The partition of the message.
    pub const PARTITION: &str = "carnax-dead-partition";
    /// The offset of the message.
    pub const OFFSET: &str = "carnax-dead-offset";
    /// How often the message was delivered.
    pub const DELIVERIES: &str = "carnax-dead-deliveries";
    /// `rejected`, or how its last allowed delivery ended: `released` or `lease_expired`.
    pub const REASON: &str = "carnax-dead-reason";
    /// Present only if the key, value and headers of the message were not copied: `too_large` or `damaged`.
    pub const OMITTED: &str = "carnax-dead-omitted";
}

/// `PUT /v1/queues/{queue}`: creates a queue, or replaces its topics and its configuration.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct PutQueueRequest {
    /// The topics whose records are the messages; they must exist.
    pub topics: Vec<TopicName>,
    /// Where to start in topics that the queue does not have yet: `earliest` (default) or `latest`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub start: Option<String>,
    /// The settings of the queue, such as `lease.ms` and `deliveries.max`. Absent entries get their defaults.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub config: BTreeMap<String, ConfigValue>,
}

/// A queue, returned by `GET` and `PUT /v1/queues/{queue}`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct QueueResponse {
    /// The queue name.
    pub name: GroupName,
    /// Its topics.
    pub topics: Vec<TopicName>,
    /// All configuration entries with their effective values, including defaults.
    pub config: BTreeMap<String, String>,
    /// Messages that wait for a worker: new, released, or with an expired lease.
    pub backlog: u64,
    /// Messages that workers have at the moment.
    pub leased: u64,
    /// Messages that were released with a delay that has not passed.
    pub waiting: u64,
    /// Dead messages that are not in the dead-letter topic yet.
    pub dead: u64,
    /// Approximate age of the oldest unfinished message in milliseconds; absent if there is none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub oldest_age_ms: Option<u64>,
    /// What has happened to messages since the creation of the queue.
    #[serde(default)]
    pub totals: QueueTotals,
    /// The state in each partition; only from `GET /v1/queues/{queue}`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub partitions: Vec<QueuePartitionResponse>,
}

/// The state of a queue in one partition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct QueuePartitionResponse {
    /// The topic name.
    pub topic: TopicName,
    /// The partition index.
    pub partition: PartitionIndex,
    /// All messages before this offset are finished.
    pub start_offset: Offset,
    /// No message from this offset on was delivered.
    pub next_offset: Offset,
    /// One past the last committed offset.
    pub high_watermark: Offset,
}

/// `GET /v1/queues`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct QueuesResponse {
    /// Queues in order of their names.
    pub queues: Vec<QueueResponse>,
    /// Value of `after` for the next page; absent on the last page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next_after: Option<GroupName>,
}

/// `POST /v1/queues/{queue}/receive`: leases messages.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(default, deny_unknown_fields)]
pub struct ReceiveRequest {
    /// Maximum number of messages, 1 to 1,000; default 1.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max: Option<u32>,
    /// Approximate maximum number of bytes of their record batches; default 1 MiB.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_bytes: Option<u64>,
    /// Maximum time to wait for the first message, up to 30,000; default 0.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub wait_ms: Option<u64>,
    /// Duration of the leases; default: `lease.ms` of the queue.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lease_ms: Option<u64>,
    /// Receipts of up to 1,000 messages, which are acknowledged before the wait.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub ack: Vec<String>,
}

/// `POST /v1/queues/{queue}/settle`: ends or extends leases, with up to 1,000 receipts in all.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(default, deny_unknown_fields)]
pub struct SettleRequest {
    /// Receipts of messages that are finished.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub ack: Vec<String>,
    /// Messages to deliver again.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub release: Vec<ReleasedReceipt>,
    /// Receipts of messages whose leases are renewed.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub renew: Vec<String>,
    /// Receipts of messages that are dead.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub reject: Vec<String>,
    /// Duration of the renewed leases; default: `lease.ms` of the queue.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lease_ms: Option<u64>,
}

/// A message to deliver again.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct ReleasedReceipt {
    /// The receipt of the message.
    pub receipt: String,
    /// Minimum time until the next delivery; default 0.
    #[serde(default)]
    pub delay_ms: u64,
}

/// The result of `POST /v1/queues/{queue}/settle`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct SettleResponse {
    /// One result per receipt, in the order `ack`, `release`, `renew`, `reject`.
    pub results: Vec<ReceiptResult>,
}

/// The result for one receipt.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ReceiptResult {
    /// The receipt, as in the request.
    pub receipt: String,
    /// Whether the message was settled.
    pub result: SettleResult,
}

/// Whether a message was settled.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum SettleResult {
    /// The message was settled, now or before.
    Done,
    /// The receipt is invalid, or its lease has been replaced. Nothing was changed.
    LeaseLost,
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
