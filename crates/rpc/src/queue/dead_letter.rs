//! Dead letters: copies of dead messages in another topic.
//!
//! A maintenance worker leases dead messages and appends their copies in a unit that
//! [acknowledges](crate::UnitSettlement) them, so each copy exists exactly once. It can also
//! [settle](crate::SettleMessages) them: `Release` for a later attempt, `Return` for those that did not fit, `Reject` to
//! drop one that the topic can never accept, and `Skip` for offsets without a record.

use carnax_core::name::GroupName;
use carnax_core::topic::TopicName;
use serde::{Deserialize, Serialize};

use crate::{ErrorTexts, LeaseId, ReadableRange};

/// Leases dead messages of one queue whose dead-letter topic exists, for
/// `DEAD_LETTER_LEASE_MS`. Served by the leader, which writes nothing to the log if
/// there are none. Safe to repeat.
///
/// Workers that are woken by a [`JobAnnouncement`](crate::JobAnnouncement) must make this call too: dead
/// letters are announced as `collect_dead`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TakeDeadLetters {
    /// The id of the new lease.
    pub lease: LeaseId,
    /// As in `ReceiveMessages`.
    pub max_messages: u32,
    /// As in `ReceiveMessages`.
    pub max_bytes: u64,
}

/// The reply to [`TakeDeadLetters`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeadLettersTaken {
    /// `None` if no dead message is due.
    pub letters: Option<DeadLetters>,
    /// Milliseconds to wait before the next request; 0 if there may be more.
    pub ask_again_ms: u64,
}

/// Dead messages of a queue.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeadLetters {
    pub queue: GroupName,
    /// The dead-letter topic.
    pub topic: TopicName,
    /// In order of partitions and offsets; at least one.
    pub ranges: Vec<DeadRange>,
    #[serde(default)]
    pub errors: ErrorTexts,
}

/// Dead messages with the same history.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeadRange {
    pub messages: ReadableRange,
    /// Number of deliveries.
    pub deliveries: u32,
    pub reason: DeadReason,
}

/// Why a message is dead.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DeadReason {
    /// A worker rejected it.
    Rejected,
    /// A worker released it after its last allowed delivery.
    Released,
    /// Its last allowed lease expired.
    LeaseExpired,
}

impl DeadReason {
    /// The name in the header of a dead letter.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Rejected => "rejected",
            Self::Released => "released",
            Self::LeaseExpired => "lease_expired",
        }
    }
}

calls! {
    made by Frontends:
    TakeDeadLetters => DeadLettersTaken;
}
