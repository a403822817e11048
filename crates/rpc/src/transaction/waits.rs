//! Waits that do not count against the timeout of a transaction.
//!
//! Design: `docs/dev/design/transactions.md`.

use std::ops::Range;

use carnax_core::name::TransactionalId;
use serde::{Deserialize, Serialize};

/// Transactions in one [`ExtendTransactions`].
pub const EXTENDED_TRANSACTIONS_MAX: usize = 100;

/// Waits of one transaction in an [`ExtendTransactions`].
pub const REPORTED_WAITS_MAX: usize = 128;

/// Postpones the timeouts of open transactions by the time for which their producers have waited for a frontend, up to
/// `kafka.transaction.timeout.max.ms` after their start. Feature level 16.
///
/// Overlapping waits count once, so the command can be repeated. Ids without an open transaction are ignored, and so is the
/// time before its start.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExtendTransactions {
    /// At most [`EXTENDED_TRANSACTIONS_MAX`].
    pub transactions: Vec<TransactionWaits>,
}

/// The recent waits of a transactional producer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TransactionWaits {
    pub id: TransactionalId,
    /// Each wait in milliseconds before the command, so that the frontend's clock need not agree with log time. `0..500` is the
    /// last half second. At most [`REPORTED_WAITS_MAX`].
    pub ages_millis: Vec<Range<u64>>,
}

/// The reply to [`ExtendTransactions`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TransactionsExtended {
    /// The transactions that now time out later.
    pub count: u64,
}

calls! {
    made by Frontends:
    ExtendTransactions => TransactionsExtended;
}
