//! The requests of transactional producers, and those that describe their transactions.

use super::Message;
use super::group_offsets::{CommitPartition, CommitTopic, OffsetTopic};
use super::membership::GroupMember;
use crate::error_code::KafkaError;
use crate::read::{DecodeError, Reader};

/// The first version of AddPartitionsToTxn that only brokers send.
pub const BROKERS_VERSION: i16 = 4;

requests! {
    /// The sender of a request.
    #[derive(Default)]
    pub struct TransactionalProducer {
        pub transactional_id: String,
        pub producer_id: i64,
        pub producer_epoch: i16,
    }

    /// Adds partitions to a transaction. It is empty from [`BROKERS_VERSION`] on.
    pub struct AddPartitionsToTxnRequest {
        (transactions: Vec<CheckedTransaction> [BROKERS_VERSION..]),
        pub producer: TransactionalProducer [..BROKERS_VERSION],
        /// The topics, with their partitions.
        pub topics: Vec<(String, Vec<i32>)> [..BROKERS_VERSION],
    }

    /// A transaction about which one broker asks another.
    pub struct CheckedTransaction {
        pub producer: TransactionalProducer,
        (verify_only: bool),
        (topics: Vec<(String, Vec<i32>)>),
    }

    /// Adds a group to a transaction.
    pub struct AddOffsetsToTxnRequest {
        pub producer: TransactionalProducer,
        pub group_id: String,
    }

    /// Commits or aborts a transaction.
    pub struct EndTxnRequest {
        pub producer: TransactionalProducer,
        pub committed: bool,
    }

    pub struct DescribeTransactionsRequest {
        pub transactional_ids: Vec<String>,
    }

    /// Lists the transactional ids that pass all filters. An empty filter lets all pass.
    pub struct ListTransactionsRequest {
        pub state_filters: Vec<String>,
        pub producer_id_filters: Vec<i64>,
        /// The age in milliseconds that listed transactions must exceed; negative for all.
        pub duration_filter: i64 [1..] = -1,
        /// A regular expression for the whole id.
        pub transactional_id_pattern: Option<String> [2..],
    }
}

/// Commits offsets of a group if the transaction is committed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TxnOffsetCommitRequest {
    pub producer: TransactionalProducer,
    /// The consumer. Before version 3, it has no member id and generation −1.
    pub member: GroupMember,
    pub topics: Vec<CommitTopic>,
}

responses! {
    pub struct AddPartitionsToTxnResponse {
        (throttle_time_ms: i32 = 0),
        /// The error of a request that only brokers may send.
        pub error: KafkaError [BROKERS_VERSION..],
        /// The topics of the request, with the result for each partition.
        pub topics: Vec<(String, Vec<(i32, KafkaError)>)>,
    }

    #[derive(Copy)]
    pub struct AddOffsetsToTxnResponse {
        (throttle_time_ms: i32 = 0),
        pub error: KafkaError,
    }

    #[derive(Copy)]
    pub struct EndTxnResponse {
        (throttle_time_ms: i32 = 0),
        pub error: KafkaError,
        /// The id for the next transaction; −1 after an error.
        pub producer_id: i64 [5..],
        /// The epoch for the next transaction; −1 after an error.
        pub producer_epoch: i16 [5..],
    }

    pub struct TxnOffsetCommitResponse {
        (throttle_time_ms: i32 = 0),
        /// The topics of the request, with the result for each partition.
        pub topics: Vec<(OffsetTopic, Vec<(i32, KafkaError)>)>,
    }

    pub struct DescribeTransactionsResponse {
        (throttle_time_ms: i32 = 0),
        pub transaction_states: Vec<DescribedTransaction>,
    }

    /// A transactional id and its latest transaction.
    pub struct DescribedTransaction {
        pub error: KafkaError,
        pub transactional_id: String,
        pub transaction_state: &'static str,
        pub transaction_timeout_ms: i32,
        /// −1 if it is unknown.
        pub transaction_start_time_ms: i64,
        pub producer_id: i64,
        pub producer_epoch: i16,
        /// The topics of an open transaction, with their partitions.
        pub topics: Vec<(String, Vec<i32>)>,
    }

    pub struct ListTransactionsResponse {
        (throttle_time_ms: i32 = 0),
        pub error: KafkaError,
        /// The states of the request that Kafka does not have.
        pub unknown_state_filters: Vec<String>,
        pub transaction_states: Vec<ListedTransaction>,
    }

    pub struct ListedTransaction {
        pub transactional_id: String,
        pub producer_id: i64,
        pub transaction_state: &'static str,
    }
}

impl Message for TxnOffsetCommitRequest {
    fn read(reader: &mut Reader) -> Result<Self, DecodeError> {
        let (transactional_id, group_id) = (reader.string()?, reader.string()?);
        let (producer_id, producer_epoch) = (reader.i64()?, reader.i16()?);
        let member = GroupMember {
            group_id,
            generation_id: if reader.version() >= 3 { reader.i32()? } else { -1 },
            member_id: reader.since(3, Reader::string)?,
            group_instance_id: reader.since(3, Reader::nullable_string)?,
        };
        let topics = reader.structs(|reader| {
            let topic = OffsetTopic::Name(reader.string()?);
            Ok(CommitTopic { topic, partitions: reader.structs(committed_partition)? })
        })?;
        let producer = TransactionalProducer { transactional_id, producer_id, producer_epoch };
        Ok(Self { producer, member, topics })
    }
}

/// As in OffsetCommit, but the leader epoch came with another version.
fn committed_partition(reader: &mut Reader) -> Result<CommitPartition, DecodeError> {
    let (partition_index, committed_offset) = (reader.i32()?, reader.i64()?);
    let _leader_epoch = reader.since(2, Reader::i32)?;
    Ok(CommitPartition { partition_index, committed_offset, committed_metadata: reader.nullable_string()? })
}
