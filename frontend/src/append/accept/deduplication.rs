//! Deduplication of append requests.

use carnax_rpc::{IdempotencyStamp, ProducerStamp, UnitCommit};

/// How retries of a request are recognized.
#[derive(Debug, Clone)]
pub(crate) enum Deduplication {
    /// Not at all: a retry is appended again.
    None,
    Producer(ProducerStamp),
    Key(IdempotencyStamp),
}

impl Deduplication {
    /// Whether the request may be a recognizable retry.
    pub(crate) fn is_some(&self) -> bool {
        !matches!(self, Self::None)
    }

    /// A unit commit that contains only the deduplication fields.
    pub(super) fn commit(&self) -> UnitCommit {
        match self.clone() {
            Self::None => UnitCommit::default(),
            Self::Producer(stamp) => UnitCommit { producer: Some(stamp), ..UnitCommit::default() },
            Self::Key(stamp) => UnitCommit { idempotency: Some(stamp), ..UnitCommit::default() },
        }
    }
}
