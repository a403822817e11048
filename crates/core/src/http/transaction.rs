//! Transactions of Kafka producers, and the offsets that they hold back.

use serde::{Deserialize, Serialize};

use super::PartitionResponse;
use crate::id::{PartitionIndex, TopicId};
use crate::name::{GroupName, TransactionalId};
use crate::offset::Offset;
use crate::time::Timestamp;
use crate::topic::{ConfigEntries, TopicName};

/// `GET /v1/transactions`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct TransactionsResponse {
    /// In order of their transactional ids.
    pub transactions: Vec<TransactionResponse>,
    /// Value of `after` for the next page; absent on the last page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next_after: Option<TransactionalId>,
}

/// A transactional id with its latest transaction.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct TransactionResponse {
    /// The `transactional.id` of the producer.
    pub transactional_id: TransactionalId,
    /// The state of the latest transaction.
    pub state: TransactionState,
    /// The number of the latest transaction; 0 before the first.
    pub number: u64,
    /// The Kafka producer id.
    pub producer_id: i64,
    /// The epoch of the producer.
    pub epoch: i16,
    /// Milliseconds after which an open transaction is aborted.
    pub timeout_ms: u64,
    /// When the producer started, or a transaction last began or ended.
    pub last_used: Timestamp,
    /// When the open transaction began; absent if none is open.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub started: Option<Timestamp>,
    /// Milliseconds since `started`, by the clock of the cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub open_ms: Option<u64>,
}

/// `GET /v1/transactions/{transaction}`. Topics and groups that the caller may not describe are left out.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct TransactionDetailsResponse {
    /// The transactional id and its state.
    #[serde(flatten)]
    pub summary: TransactionResponse,
    /// The partitions of the open transaction, in order of topic name and partition.
    pub partitions: Vec<TransactionPartitionResponse>,
    /// The groups whose offsets it commits, in order.
    pub groups: Vec<GroupName>,
}

/// A partition of an open transaction.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct TransactionPartitionResponse {
    /// The topic name.
    pub topic: TopicName,
    /// The partition index.
    pub partition: PartitionIndex,
    /// The first record of the transaction, before which readers stop; absent if it has none here yet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub first_offset: Option<Offset>,
}

/// `POST /v1/transactions/{transaction}/abort`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(default, deny_unknown_fields)]
pub struct AbortTransactionRequest {
    /// Abort only the transaction with this number, and not a later one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub number: Option<u64>,
}

/// The result of an [`AbortTransactionRequest`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct AbortedTransactionResponse {
    /// Whether the transaction was still open.
    pub aborted: bool,
}

/// `GET /v1/topics/{topic}`: a topic with the ends of its partitions.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct TopicDetailsResponse {
    /// The topic name.
    pub name: TopicName,
    /// The topic id; never reused.
    pub topic_id: TopicId,
    /// Number of partitions.
    pub partitions: u32,
    /// All configuration entries with their effective values, including defaults.
    #[cfg_attr(feature = "openapi", schema(value_type = std::collections::BTreeMap<String, String>))]
    pub config: ConfigEntries,
    /// Time of creation.
    pub created: Timestamp,
    /// Offsets of each partition, in order.
    pub partition_offsets: Vec<PartitionDetailsResponse>,
}

/// The offsets and size of a partition, with its end.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct PartitionDetailsResponse {
    /// The offsets and size that readers see.
    #[serde(flatten)]
    pub bounds: PartitionResponse,
    /// The offset that the next record gets. It is above `high_watermark` while a transaction has records here. Absent if
    /// the server does not report it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub end_offset: Option<Offset>,
}

/// The state of the latest transaction of a transactional id, with Kafka's names.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum TransactionState {
    /// The producer has not begun a transaction.
    Empty,
    /// A transaction is open.
    Ongoing,
    /// The last transaction was committed.
    CompleteCommit,
    /// The last transaction was aborted.
    CompleteAbort,
}
