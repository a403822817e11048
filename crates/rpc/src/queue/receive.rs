//! Receives: the call that leases messages.

use carnax_core::id::TopicPartition;
use carnax_core::name::{GroupName, MemberId};
use carnax_core::offset::Offset;
use carnax_core::problem::Problem;
use carnax_core::record::key_hash;
use carnax_core::time::Timestamp;
use carnax_core::topic::TopicName;
use serde::{Deserialize, Serialize};

use crate::schedule::UnreadBlock;
use crate::{FetchPlan, JobIds, LeaseId, MessageRange, MessagesSettled, Settlement};

/// Applies settlements, adds key hashes, and leases messages. Those that are due again and new ones take turns, as do the
/// partitions. Served by the leader.
///
/// A message that was delivered before is alone in its last allowed lease, so that no other message dies with one that
/// stops its workers.
///
/// Idempotent: while the lease has messages, a call with its id renews and returns these, and leases no others. An id that
/// got no messages can be used again.
///
/// **A call that has nothing to settle, add or lease is a linearizable read** and writes nothing to the log. So a long
/// poll registers for the commits of the partitions, makes this call, and repeats it after a notice or after
/// [`due_in_ms`](MessagesReceived::due_in_ms). The commit feed also reports partitions in which messages have become due
/// earlier than before; such a notice has an unchanged high watermark.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReceiveMessages {
    /// The queue; `queue_not_found` if it does not exist.
    pub queue: GroupName,
    pub scope: ReceiveScope,
    /// The id of the new lease.
    pub lease: LeaseId,
    /// A name under which the messages can also be settled and released. It need not be a member.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub holder: Option<MemberId>,
    /// Milliseconds until the lease ends, in the range of `lease.ms`; `None`: the setting of the queue.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lease_ms: Option<u32>,
    /// Maximum number of messages, 1 to `RECEIVE_MESSAGES_MAX`.
    pub max_messages: u32,
    /// The lease ends with the message that reaches this size, estimated from the stored bytes of its slice.
    pub max_bytes: u64,
    /// As in `SettleMessages`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub settlements: Vec<Settlement>,
    /// The keys of ranges in [`read_ahead`](MessagesReceived::read_ahead); at most
    /// `READ_AHEAD_MAX` ranges, and as many records in all.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub keys: Vec<KeyHashes>,
    /// The delivery times among the records of `keys`, ascending. Feature level 13.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub times: Vec<(TopicPartition, Offset, Timestamp)>,
}

/// The partitions from which a caller may get messages.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ReceiveScope {
    /// All partitions. If the queue has another [`version`](crate::QueueDescription::version), the call fails with
    /// `stale_routing` and has no effect.
    Queue {
        /// The version whose topics the caller has checked.
        version: u64,
    },
    /// These partitions, in any order; those that the queue does not have are ignored. At most
    /// [`QUEUE_REQUEST_PARTITIONS_MAX`](carnax_core::limits::QUEUE_REQUEST_PARTITIONS_MAX).
    Partitions(Vec<TopicPartition>),
}

/// The keys of the records in a range, for a queue with `order=key`. Such a queue delivers only messages whose keys it
/// knows. Keys that it already has are ignored, and so is a range that starts after the first unknown one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyHashes {
    /// The offsets that were read. It may end before or after the range that was asked for.
    pub range: MessageRange,
    /// All records of the range in offset order, with the [`hash`](Self::hash) of their key if they have one.
    pub records: Vec<(Offset, Option<u64>)>,
}

impl KeyHashes {
    /// The hash of a key. It is stored, so it never changes. Keys with the same hash are ordered like one key.
    pub fn hash(key: &[u8]) -> u64 {
        u64::try_from(key_hash(0, key) >> 64).unwrap_or_default()
    }
}

/// The reply to [`ReceiveMessages`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MessagesReceived {
    /// The outcome of the settlements.
    pub settled: MessagesSettled,
    /// The leased messages, in order of priorities, partitions and offsets.
    pub leased: Vec<LeasedRange>,
    /// The jobs of the leased messages that were sent back from dead letters.
    #[serde(default, skip_serializing_if = "JobIds::is_empty")]
    pub jobs: JobIds,
    /// Milliseconds for which they are leased.
    pub lease_ms: u32,
    /// With `order=key`, if fewer messages were leased than requested: the records whose keys the queue needs next. Send
    /// them in [`keys`](ReceiveMessages::keys).
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub read_ahead: Vec<ReadableRange>,
    /// If nothing was leased: milliseconds until a lease or a delay ends; 0 if a message has become due meanwhile.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub due_in_ms: Option<u64>,
    /// If nothing was leased although there are new messages: `too_many_requests`, with the limit on unfinished messages
    /// that is reached. The settlements were applied.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub refusal: Option<Problem>,
    /// The blocks of scheduled messages for which the queue needs a [`RefillSchedule`](crate::RefillSchedule).
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unread: Vec<UnreadBlock>,
}

/// Leased messages with the same number of deliveries.
///
/// Key compaction and merges leave offsets without records inside slices. The frontend settles those with
/// [`Skip`](crate::SettleAction::Skip).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeasedRange {
    pub messages: ReadableRange,
    /// Number of deliveries, including this one.
    pub deliveries: u32,
}

/// A range of messages with the location of their records.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReadableRange {
    /// The name of the topic.
    pub topic: TopicName,
    pub range: MessageRange,
    /// A plan from the start of the range, with inline bytes and without slices after the range. It can end early, or
    /// name a manifest page, like any plan. `None` if the reply is full, the records were deleted, or the plan of an earlier range of
    /// the reply has them: use that one, or plan a fetch.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub plan: Option<FetchPlan>,
}

calls! {
    made by Frontends:
    ReceiveMessages => MessagesReceived;
}
