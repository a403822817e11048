//! Transactions for operators.

use carnax_core::id::{KafkaProducerId, TopicPartition};
use carnax_core::name::{GroupName, TransactionalId};
use carnax_core::offset::Offset;
use carnax_core::time::Timestamp;
use carnax_core::topic::TopicName;
use serde::{Deserialize, Serialize};

use crate::{PartitionNotice, ProducerPair, TopicRef, TransactionNumber, TransactionState};

/// Lists transactional ids in order (linearizable read). An id must match all filters.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListTransactions {
    /// Returns only ids with this prefix.
    pub prefix: String,
    /// Returns only ids after this one.
    pub after: Option<TransactionalId>,
    /// Page size, 1 to [`TRANSACTIONS_PAGE_MAX`](carnax_core::limits::TRANSACTIONS_PAGE_MAX).
    pub limit: u32,
    /// Returns only ids in one of these states; empty: all.
    pub states: Vec<TransactionState>,
    /// Returns only ids with one of these producer ids; empty: all.
    pub producers: Vec<KafkaProducerId>,
    /// Returns only transactions that have been open for more than this many milliseconds.
    pub open_millis: Option<u64>,
    /// Returns only open transactions with a partition of this topic.
    pub topic: Option<TopicRef>,
}

/// The answer to [`ListTransactions`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TransactionPage {
    /// In order of their ids. With filters, a page can be short or empty although there is a next one.
    pub transactions: Vec<TransactionSummary>,
    /// The `after` of the next page; `None` on the last one.
    pub next: Option<TransactionalId>,
    /// Number of transactional ids in the cluster.
    pub ids: u64,
    /// Number of open transactions in the cluster.
    pub open: u64,
    /// The oldest open transaction of the cluster, regardless of the filters.
    pub oldest: Option<TransactionSummary>,
    /// The time from which ages are counted.
    pub now: Timestamp,
}

/// A transactional id with its latest transaction.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TransactionSummary {
    pub id: TransactionalId,
    pub pair: ProducerPair,
    pub state: TransactionState,
    pub transaction: TransactionNumber,
    /// Milliseconds after which a transaction is aborted.
    pub timeout_millis: u64,
    /// Log time at which the open transaction began; `None` if none is open.
    pub opened: Option<Timestamp>,
    /// Log time at which the producer started, or a transaction last began or ended.
    pub last_used: Timestamp,
    /// Number of partitions in the open transaction.
    pub partitions: u64,
    /// Number of its pending group offsets.
    pub offsets: u64,
}

/// Returns a transactional id (linearizable read); `transaction_not_found` if it is unknown.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DescribeTransaction {
    pub id: TransactionalId,
}

/// The answer to [`DescribeTransaction`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TransactionDescription {
    pub summary: TransactionSummary,
    /// The partitions of the open transaction, in order of topic id and partition.
    pub partitions: Vec<TransactionPartition>,
    /// Its groups, in order.
    pub groups: Vec<GroupName>,
    /// The time from which ages are counted.
    pub now: Timestamp,
}

/// A partition of an open transaction.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TransactionPartition {
    pub topic: TopicName,
    pub on: TopicPartition,
    /// The offset of the first record of the transaction; `None` if it has none here.
    pub first_offset: Option<Offset>,
}

/// Aborts the open transaction of an id and raises its epoch, as its timeout would; `transaction_not_found` if the id is
/// unknown. Feature level 12.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AbortTransaction {
    pub id: TransactionalId,
    /// Aborts only this transaction, so that a repetition cannot abort a later one.
    pub transaction: Option<TransactionNumber>,
}

/// The reply to [`AbortTransaction`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TransactionAborted {
    /// Whether the transaction was open. Otherwise, nothing was done.
    pub aborted: bool,
    /// The partitions in which it had records.
    pub released: Vec<PartitionNotice>,
}

calls! {
    made by Frontends:
    ListTransactions => TransactionPage;
    DescribeTransaction => TransactionDescription;
    AbortTransaction => TransactionAborted;
}
