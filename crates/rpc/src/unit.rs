//! Append units, and what decides whether they are accepted.

use carnax_core::id::{MessageId, TopicId, TopicPartition};
use carnax_core::name::{FencingToken, GroupName, IdempotencyKey, MemberId, ProducerId, TokenId};
use carnax_core::offset::Offset;
use carnax_core::time::Timestamp;
use serde::{Deserialize, Serialize};

use crate::keys::KeyModulus;
use crate::mirror::UnitCopy;
use crate::schedule::ScheduleBlock;
use crate::{BatchLink, BatchStamp, CommittedNow, OnceKey, UnitSettlement, UnitSlice, UnitTransaction};

/// An append unit, which is accepted or rejected as a whole.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnitCommit {
    /// The slices of the unit, sorted by (topic, partition); at least one, and at most one per partition.
    pub slices: Vec<UnitSlice>,
    /// The partition counts used to route keyed records; empty if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub routing: Vec<Routing>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub producer: Option<ProducerStamp>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub idempotency: Option<IdempotencyStamp>,
    /// Deduplication by the sequence numbers of an idempotent Kafka producer. Feature level 8.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub batch: Option<BatchStamp>,
    /// The content and the predecessor of that batch.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub link: Option<BatchLink>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub conditions: Vec<Condition>,
    /// Group offsets to commit atomically with the unit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub group: Option<GroupOffsets>,
    /// Without one, the batch of a transactional producer is refused with `invalid_transaction_state`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub transaction: Option<UnitTransaction>,
    /// Messages of a queue that the unit acknowledges. Not together with a transaction.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub settlement: Option<UnitSettlement>,
    /// The token of the caller, for its share of the cluster's limits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token: Option<TokenId>,
    /// The records with a delivery time, ascending. Their offsets count from the start of their slice. Feature level 13.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub scheduled: Vec<(TopicPartition, ScheduleBlock)>,
    /// Whether a frontend has written the records itself, which the audit log requires. Feature level 13.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub audit: bool,
    /// Set if a mirror has copied the records. Feature level 13.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub copy: Option<Box<UnitCopy>>,
    /// Feature level 14.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub once: Option<OnceKey>,
    /// If the records are dead letters, or are sent back from them: for each record of the slices, the message that has died.
    /// Feature level 15.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub originals: Vec<Option<MessageId>>,
    /// Records that the frontend has not found in the log. A job that waits in them does not hold the once key. Feature level 15.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub lost: Vec<MessageId>,
    /// A queue that must read the topics of all slices. Feature level 15.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub queue: Option<GroupName>,
    /// For each topic of the slices, the modulus of the keys that have a value; unknown if it is absent.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub key_moduli: Vec<KeyModulus>,
}

/// The partition count used to route keyed records of a topic. The unit is rejected if the topic has another count.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Routing {
    pub topic: TopicId,
    /// The partition count at the time of routing.
    pub partition_count: u32,
}

/// Deduplication by producer, as in Kafka, but with one sequence per request instead of one per partition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProducerStamp {
    /// The producer id, chosen by the client.
    pub producer: ProducerId,
    /// The producer epoch; a higher epoch fences lower ones.
    pub epoch: u32,
    /// 0, 1, 2 … in `contiguous` mode, any larger number in `increasing` mode.
    pub sequence: u128,
    /// The rule for the next sequence.
    pub mode: SequenceMode,
    /// Hash of the request, to distinguish a retry from another request with the same sequence.
    #[serde(with = "serde_bytes_16")]
    pub body_hash: [u8; 16],
}

/// The rule for the next sequence of a producer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SequenceMode {
    /// Exactly the last sequence plus one.
    Contiguous,
    /// Any larger sequence, for sources with gaps such as SQS FIFO queues.
    Increasing,
}

/// Deduplication by an idempotency key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct IdempotencyStamp {
    /// The authenticated principal; keys of different principals are independent. Empty without access control.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub principal: String,
    /// The key, chosen by the client.
    pub key: IdempotencyKey,
    /// Hash of the request.
    #[serde(with = "serde_bytes_16")]
    pub body_hash: [u8; 16],
    /// Log time at which the frontend received the request. A request older than the retention of idempotency keys is
    /// rejected, because an earlier attempt may have been accepted and its key removed. Feature level 7.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub arrived: Option<Timestamp>,
}

/// A condition for the acceptance of a unit.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Condition {
    pub on: TopicPartition,
    /// The expected value.
    pub kind: ConditionKind,
}

/// The expected value of a condition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ConditionKind {
    /// The next offset of the partition.
    ExpectedNextOffset(Offset),
    /// The fencing token of the partition.
    FencingToken(FencingToken),
}

/// Group offsets that are committed atomically with an append.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupOffsets {
    pub group: GroupName,
    /// The member that must own the partitions, with its epoch; `None` if the caller is not a member.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub member: Option<(MemberId, u32)>,
    /// The changes.
    pub offsets: Vec<GroupOffset>,
}

/// A change of a committed offset.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupOffset {
    pub on: TopicPartition,
    /// The expected committed offset; `None` if there must be none.
    pub from: Option<Offset>,
    /// The new committed offset.
    pub to: Offset,
}

impl GroupOffset {
    /// The expected committed offset in the form of a plain offset commit.
    pub fn must_be(&self) -> CommittedNow {
        self.from.map_or(CommittedNow::Nothing, CommittedNow::Offset)
    }
}

/// Serializes hashes as bytes instead of a sequence of numbers.
mod serde_bytes_16 {
    use serde::{Deserialize, Deserializer, Serializer};

    pub(super) fn serialize<S: Serializer>(bytes: &[u8; 16], serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(bytes)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<[u8; 16], D::Error> {
        let bytes = bytes::Bytes::deserialize(deserializer)?;
        bytes.as_ref().try_into().map_err(|_| serde::de::Error::invalid_length(bytes.len(), &"16 bytes"))
    }
}
