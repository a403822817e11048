//! The calls of workers: receives and settlements.

use carnax_core::id::TopicPartition;
use carnax_core::name::{GroupName, MemberId};
use carnax_core::offset::Offset;
use carnax_core::problem::Problem;
use carnax_core::time::Timestamp;
use serde::{Deserialize, Serialize};

use crate::schedule::UnreadBlock;
use crate::{
    HeldLeases, JobIds, KeyHashes, LeaseId, LeaseRef, LeasedRange, MessageRange, MessagesSettled,
    ReadableRange, ReceiveScope,
};

/// Bytes of the error text of a message.
pub const QUEUE_ERROR_BYTES_MAX: usize = 1_024;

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

/// Settles messages, each independently of the others. Idempotent, and never refused because a queue is full.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SettleMessages {
    /// The queue; `queue_not_found` if it does not exist.
    pub queue: GroupName,
    /// Applied in this order. At most `SETTLEMENTS_MAX`, which, apart from skips, have
    /// at most `SETTLED_MESSAGES_MAX` offsets.
    pub settlements: Vec<Settlement>,
    /// Leases to release afterwards, with the backoff of the queue.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub release: Option<HeldLeases>,
}

/// Gives back the messages of leases that have reached no worker, without counting their deliveries. Idempotent. Nodes before
/// version 0.6 lack the call.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReturnLeases {
    pub queue: GroupName,
    /// The leases to give back. Those beyond the first [`RETURNED_LEASES_MAX`] are ignored.
    pub leases: Vec<LeaseId>,
}

/// Leases in one [`ReturnLeases`].
pub const RETURNED_LEASES_MAX: usize = 100;

/// An action on a range of messages. It succeeds after the end of the lease too, unless the message was leased again or
/// is dead.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Settlement {
    pub range: MessageRange,
    /// The lease that must have the messages.
    pub lease: LeaseRef,
    pub action: SettleAction,
    /// Why the delivery failed. It replaces an earlier text.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

/// What happens to a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SettleAction {
    /// It is finished.
    Acknowledge,
    /// It is delivered again, or is dead if this was its last allowed delivery.
    Release {
        /// Milliseconds until it is due; at most `QUEUE_DELAY_MS_MAX`.
        delay_ms: u32,
    },
    /// Its lease gets a new end.
    Renew {
        /// Milliseconds from now, in the range of `lease.ms`; `None`: the setting of the queue.
        lease_ms: Option<u32>,
    },
    /// It is dead.
    Reject,
    /// It was not given to a worker: it is due again, and the delivery does not count.
    Return,
    /// The frontend has read the log and found no records at these offsets. They are finished, unless another valid lease
    /// has them. The range may reach beyond the delivered offsets, so that one command passes a hole of any size.
    Skip,
    /// As `Release`, with the backoff of the queue.
    Retry {
        /// The delay if the queue has no backoff.
        default_delay_ms: u32,
    },
    /// It is delivered again after a delay, and the delivery does not count towards `deliveries.max`.
    Postpone { delay_ms: u32 },
}

impl Settlement {
    /// Whether it needs the level [`QUEUE_RETRIES`](crate::level::QUEUE_RETRIES).
    pub fn needs_retry_level(&self) -> bool {
        self.error.is_some()
            || matches!(self.action, SettleAction::Retry { .. } | SettleAction::Postpone { .. })
    }
}

calls! {
    made by Frontends:
    ReceiveMessages => MessagesReceived;
    SettleMessages => MessagesSettled;
    ReturnLeases => MessagesSettled;
}
