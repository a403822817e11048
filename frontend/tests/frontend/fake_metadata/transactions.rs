//! Transactions, which time out only on demand, and the queries that show them to readers.

use std::sync::Arc;

use carnax_metadata_state::{Command, Reply, answer};
use carnax_platform::rpc::Router;
use carnax_rpc::{
    AbortTransaction, AddToTransaction, EndTransaction, ExtendTransactions, OpenTransactionalProducer,
    StageOffsets,
};

use super::{FakeMetadata, Inner, command, query, timed_query};

impl FakeMetadata {
    /// Aborts the transactions that have timed out.
    pub fn expire_transactions(&self) {
        self.inner.apply(Command::ExpireTransactions).unwrap();
    }
}

pub(super) fn routes(router: Router, inner: &Arc<Inner>) -> Router {
    router
        .unary(command!(inner, OpenTransactionalProducer => TransactionalProducerOpened))
        .unary(command!(inner, AddToTransaction => TransactionContinued))
        .unary(command!(inner, StageOffsets => TransactionContinued))
        .unary(command!(inner, EndTransaction => TransactionEnded))
        .unary(command!(inner, ExtendTransactions => TransactionsExtended))
        .unary(command!(inner, AbortTransaction => TransactionAborted))
        .unary(timed_query(inner, answer::list_transactions))
        .unary(timed_query(inner, answer::describe_transaction))
        .unary(query(inner, answer::fetch_offsets))
}
