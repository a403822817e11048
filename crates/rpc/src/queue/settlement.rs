//! Settlements: what a worker does with the messages that it has leased.

use carnax_core::id::TopicPartition;
use carnax_core::name::{GroupName, MemberId};
use carnax_core::offset::Offset;
use serde::{Deserialize, Serialize};

/// Identifies the lease of the messages of one receive. A random number, chosen by the frontend.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct LeaseId(pub u64);

/// The offsets `from .. to` of a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct MessageRange {
    pub on: TopicPartition,
    /// The first offset.
    pub from: Offset,
    /// One past the last offset.
    pub to: Offset,
}

impl MessageRange {
    /// The number of offsets.
    pub fn count(&self) -> u64 {
        self.to.since(self.from)
    }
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

/// The leases of a holder.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HeldLeases {
    pub holder: MemberId,
    /// The partitions to which the leases are restricted; `None` for all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub partitions: Option<Vec<TopicPartition>>,
}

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

impl Settlement {
    /// Whether it has an action or an error text that feature level 13 introduced.
    pub fn needs_retry_level(&self) -> bool {
        self.error.is_some()
            || matches!(self.action, SettleAction::Retry { .. } | SettleAction::Postpone { .. })
    }
}

/// Names a lease.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LeaseRef {
    /// The lease with this id.
    Id(LeaseId),
    /// Any lease of this holder.
    Holder(MemberId),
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

/// The reply to [`SettleMessages`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MessagesSettled {
    /// The messages that were not changed, in order of settlements and offsets.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unsettled: Vec<Unsettled>,
}

impl MessagesSettled {
    /// Why the settlement at an index did not change a message; `None` if it succeeded.
    pub fn reason(&self, settlement: usize, offset: Offset) -> Option<UnsettledReason> {
        let before =
            self.unsettled.partition_point(|part| (part.settlement, part.to) <= (settlement, offset));
        let part = self.unsettled.get(before)?;
        (part.settlement == settlement && part.from <= offset).then_some(part.reason)
    }
}

/// A part of a settlement that had no effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Unsettled {
    /// The index of the settlement in the request.
    pub settlement: usize,
    /// The first offset.
    pub from: Offset,
    /// One past the last offset.
    pub to: Offset,
    pub reason: UnsettledReason,
}

/// Why a settlement had no effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum UnsettledReason {
    /// The message is finished, by this lease or another one. A repeated acknowledgement or rejection gets this.
    Finished,
    /// The lease does not have the message: it was leased again, released, never delivered, or is dead.
    LeaseLost,
}

/// Messages that are acknowledged atomically with an append unit.
///
/// The unit is refused with `lease_lost` unless the leases have all these messages, also if one is finished. The facts
/// name the first such message: `topic_id`, `partition`, and its offset as `actual`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnitSettlement {
    /// The queue; `queue_not_found` if it does not exist.
    pub queue: GroupName,
    /// Ranges with at most [`RECEIVE_MESSAGES_MAX`](carnax_core::limits::RECEIVE_MESSAGES_MAX) offsets together; none is empty.
    pub acknowledged: Vec<(LeaseId, MessageRange)>,
}

/// Bytes of the error text of a message.
pub const QUEUE_ERROR_BYTES_MAX: usize = 1_024;

/// Gives back the messages of leases that have reached no worker, without counting their deliveries. Idempotent.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReturnLeases {
    pub queue: GroupName,
    /// The leases to give back. Those beyond the first [`RETURNED_LEASES_MAX`] are ignored.
    pub leases: Vec<LeaseId>,
}

/// Leases in one [`ReturnLeases`].
pub const RETURNED_LEASES_MAX: usize = 100;

calls! {
    made by Frontends:
    SettleMessages => MessagesSettled;
    ReturnLeases => MessagesSettled;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reason_is_found_by_settlement_and_offset() {
        let part = |settlement, from, to, reason| Unsettled {
            settlement,
            from: Offset(from),
            to: Offset(to),
            reason,
        };
        let finished = UnsettledReason::Finished;
        let lost = UnsettledReason::LeaseLost;
        let unsettled = vec![part(0, 5, 7, finished), part(0, 7, 8, lost), part(2, 1, 2, lost)];
        let settled = MessagesSettled { unsettled };
        let asked = [(0, 4), (0, 5), (0, 6), (0, 7), (0, 8), (1, 1), (2, 1), (2, 2)];
        let reasons = asked.map(|(settlement, offset)| settled.reason(settlement, Offset(offset)));
        assert_eq!(reasons, [None, Some(finished), Some(finished), Some(lost), None, None, Some(lost), None]);
    }
}
