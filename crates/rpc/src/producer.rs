//! Producers: epochs and accepted requests.

use carnax_core::name::{ProducerId, TokenId};
use carnax_core::time::Timestamp;
use serde::{Deserialize, Serialize};

use crate::AppendedSlice;

/// Increments the epoch of a producer, so that requests of earlier epochs can no longer be accepted, and returns the
/// outcome of the previous epoch.
///
/// A client with an unknown outcome uses the reply to decide which requests to send again, with the new epoch and from
/// sequence 0. An unknown producer is created with epoch 0 if `from` is `None`, otherwise with `from + 1`; nothing of
/// the epoch `from` was accepted within the producer window.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RaiseProducerEpoch {
    pub producer: ProducerId,
    /// The epoch that the client has. If the current epoch is exactly one higher and nothing was accepted in it, the
    /// call is a retry and gets the same reply; if it is higher otherwise, the client is `fenced`. A delayed retry
    /// therefore has no effect. `None` (for a starting producer) accepts any current epoch, and each retry increments
    /// it again.
    #[serde(default)]
    pub from: Option<u32>,
    /// The token of the caller, for its share of the cluster's limits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token: Option<TokenId>,
}

/// The current state of a producer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProducerDescription {
    /// The current epoch; lower epochs are fenced.
    pub epoch: u32,
    /// The last accepted sequence of the epoch; `None` if there is none.
    #[serde(default)]
    pub last_sequence: Option<u128>,
    /// The previous epoch; present until a request is accepted in the current epoch.
    #[serde(default)]
    pub before: Option<FencedEpoch>,
    /// Log time of the last change.
    pub last_seen: Timestamp,
}

/// The accepted requests of a fenced epoch.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FencedEpoch {
    pub epoch: u32,
    /// The last accepted sequence; no later one will be accepted. `None` if there is none.
    pub last_sequence: Option<u128>,
    /// The stored replies to its last requests, by ascending sequence; at most
    /// [`PRODUCER_REPLIES`](carnax_core::limits::PRODUCER_REPLIES).
    #[serde(default)]
    pub replies: Vec<KeptReply>,
}

/// The stored reply to an accepted unit.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeptReply {
    /// The sequence of the unit.
    pub sequence: u128,
    /// The assigned offsets.
    pub slices: Vec<AppendedSlice>,
    /// Log time of the command that accepted the unit.
    pub append_time: Timestamp,
}

/// Returns the state of a producer (linearizable read).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DescribeProducer {
    /// The producer id. An unknown or expired producer is `unknown_producer`.
    pub producer: ProducerId,
}

calls! {
    made by Frontends:
    RaiseProducerEpoch => ProducerDescription;
    DescribeProducer => ProducerDescription;
}
