//! Transactions of Kafka producers. The commands need feature level 12.
//!
//! Records get their offsets when they are produced, and are *open* until one command ends their transaction. A commit
//! makes them readable; an abort removes them and leaves holes. Readers stop at the *stable offset* of a partition: its
//! first open record, or else its end.
//!
//! | refusal | meaning |
//! |---|---|
//! | `fenced` | the epoch is not the current one, or the producer is older than a restore |
//! | `transaction_not_found` | the transactional id is unknown, or has another producer id |
//! | `invalid_transaction_state` | no transaction is open, or the partition or group was not added to it |
//! | `transaction_too_large` | the transaction exceeds a [limit](carnax_core::limits::TRANSACTION_PARTITIONS_MAX); it can still be ended |
//! | `too_many_requests` | a limit for all transactions is reached |
//!
//! Each command can be repeated after an unknown outcome.

pub(crate) mod admin;
pub(crate) mod waits;

use carnax_core::id::{KafkaProducerId, TopicPartition};
use carnax_core::name::{GroupName, InstanceId, MemberId, TokenId, TransactionalId};
use carnax_core::offset::Offset;
use serde::{Deserialize, Serialize};

use crate::PartitionNotice;

/// The producer id and the epoch of a transactional producer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProducerPair {
    pub producer: KafkaProducerId,
    /// Starts at 0. After 32,766, the transactional id gets a new producer id. Each epoch starts at sequence 0.
    pub epoch: i16,
}

/// Counts the transactions of a transactional id: 0 before the first.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(transparent)]
pub struct TransactionNumber(pub u64);

/// A transactional id after a command.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct TransactionStatus {
    /// The current pair.
    pub pair: ProducerPair,
    /// The latest transaction, open or ended.
    pub transaction: TransactionNumber,
}

/// Gives a transactional id to a producer (Kafka's `InitProducerId`): aborts its open transaction and raises its epoch.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OpenTransactionalProducer {
    pub id: TransactionalId,
    /// Milliseconds after which a transaction is aborted; `invalid_value` unless it is 1 to
    /// `kafka.transaction.timeout.max.ms`.
    pub timeout_millis: u64,
    /// The pair of a producer that continues (KIP-360). With the previous pair of the id, the reply has the current
    /// one; any other pair of a known id is `fenced`.
    pub pair: Option<ProducerPair>,
    /// A random number. A repetition with the same number changes nothing.
    pub attempt: u64,
    /// The token of the caller, for its share of the cluster's limits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token: Option<TokenId>,
}

/// The reply to [`OpenTransactionalProducer`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TransactionalProducerOpened {
    pub status: TransactionStatus,
    /// The partitions in which an aborted transaction had records.
    pub released: Vec<PartitionNotice>,
}

/// Adds partitions and a group to the open transaction, or opens one (Kafka's `AddPartitionsToTxn` and
/// `AddOffsetsToTxn`). Adds all or nothing; a missing partition is `topic_not_found`, `stale_routing` or
/// `partition_not_found`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AddToTransaction {
    pub id: TransactionalId,
    pub pair: ProducerPair,
    /// At most [`TRANSACTION_PARTITIONS_MAX`](carnax_core::limits::TRANSACTION_PARTITIONS_MAX).
    pub partitions: Vec<TopicPartition>,
    pub group: Option<GroupName>,
}

/// The transaction of an append unit. The unit must have a [`BatchStamp`](crate::BatchStamp), which contains the pair.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnitTransaction {
    pub id: TransactionalId,
    /// Whether the unit adds its partition to the transaction, and opens one if necessary (`Produce` 12).
    pub adds: bool,
}

/// Stores group offsets that the commit of the open transaction will move (Kafka's `TxnOffsetCommit`). Stores all or
/// none.
///
/// The member is refused with `unknown_member`, `instance_fenced`, or `not_owner`, which includes an old generation or
/// member epoch: `fenced` is always about the producer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StageOffsets {
    pub id: TransactionalId,
    pub pair: ProducerPair,
    /// The group; it is created if it does not exist.
    pub group: GroupName,
    /// The member with its generation or epoch (KIP-447). Without one, the group is not checked.
    pub member: Option<(MemberId, u32)>,
    /// The instance id of a static classic member.
    pub instance: Option<InstanceId>,
    /// Whether the request adds the group to the transaction, and opens one if necessary (version 5).
    pub adds: bool,
    /// 1 to [`TRANSACTION_OFFSETS_MAX`](carnax_core::limits::TRANSACTION_OFFSETS_MAX); each partition at most once.
    pub offsets: Vec<StagedOffset>,
}

/// An offset of [`StageOffsets`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StagedOffset {
    pub on: TopicPartition,
    /// The next offset to read; it may be above the end of the partition.
    pub offset: Offset,
    /// Metadata to store with the offset.
    pub metadata: String,
}

/// Commits or aborts the open transaction (Kafka's `EndTxn`). Never refused for lack of room.
///
/// | the request has | result |
/// |---|---|
/// | the current pair, and a transaction is open | ends it, unless it [must be repeated](TransactionEnded::must_repeat) |
/// | the current pair without `raises_epoch`, or the previous pair; the same outcome as the last transaction | success without a change |
/// | the current pair and `raises_epoch`, an abort without an open transaction | raises the epoch |
/// | the current pair otherwise | `invalid_transaction_state` |
/// | another epoch, or the previous pair otherwise | `fenced` |
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EndTransaction {
    pub id: TransactionalId,
    pub pair: ProducerPair,
    /// Whether to commit; otherwise the transaction is aborted.
    pub commit: bool,
    /// Whether the epoch is raised (version 5), so that a delayed copy cannot end a later transaction.
    pub raises_epoch: bool,
    /// Without `raises_epoch`: the latest transaction that the connection knew when the request arrived.
    pub transaction: Option<TransactionNumber>,
}

/// The reply to [`EndTransaction`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TransactionEnded {
    pub status: TransactionStatus,
    /// Whether **nothing was done**, because the request does not name the open transaction. A client that still waits
    /// must send it again.
    pub must_repeat: bool,
    /// The partitions in which the transaction had records.
    pub released: Vec<PartitionNotice>,
}

calls! {
    made by Frontends:
    OpenTransactionalProducer => TransactionalProducerOpened;
    AddToTransaction => TransactionStatus;
    StageOffsets => TransactionStatus;
    EndTransaction => TransactionEnded;
}
