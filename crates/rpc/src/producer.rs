//! Epochs of producers.

use carnax_core::name::{ProducerId, TokenId, TransactionalId};
use serde::{Deserialize, Serialize};

use crate::{ProducerDescription, ProducerPair, TransactionalProducerOpened};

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
    /// The token of the caller, for its share of the cluster's limits. Removed below feature level 13.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token: Option<TokenId>,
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
    /// The token of the caller, for its share of the cluster's limits. Removed below feature level 13.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token: Option<TokenId>,
}

calls! {
    made by Frontends:
    RaiseProducerEpoch => ProducerDescription;
    OpenTransactionalProducer => TransactionalProducerOpened;
}
