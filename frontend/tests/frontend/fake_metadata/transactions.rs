//! Transactions, which time out only on demand, and the queries that show them to readers.

use std::future::Ready;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use carnax_core::error_code::ErrorCode;
use carnax_core::problem::Problem;
use carnax_metadata_state::{Command, Reply, State, answer};
use carnax_platform::rpc::Router;
use carnax_rpc::{
    AbortTransaction, AddToTransaction, EndTransaction, IsolatedPlans, OpenTransactionalProducer,
    PlanIsolatedFetches, StageOffsets,
};

use super::{FakeMetadata, Inner, command, handler, timed_query};

impl FakeMetadata {
    /// Aborts the transactions that have timed out.
    pub fn expire_transactions(&self) {
        self.inner.apply(Command::ExpireTransactions).unwrap();
    }

    /// Responds to readers like a version without transactions.
    pub fn disable_isolation(&self) {
        self.inner.lacks_isolation.store(true, Ordering::SeqCst);
    }
}

pub(super) fn routes(router: Router, inner: &Arc<Inner>) -> Router {
    router
        .unary(command!(inner, OpenTransactionalProducer => TransactionalProducerOpened))
        .unary(command!(inner, AddToTransaction => TransactionContinued))
        .unary(command!(inner, StageOffsets => TransactionContinued))
        .unary(command!(inner, EndTransaction => TransactionEnded))
        .unary(command!(inner, AbortTransaction => TransactionAborted))
        .unary(timed_query(inner, answer::list_transactions))
        .unary(timed_query(inner, answer::describe_transaction))
        .unary(isolated_query(inner, answer::describe_topic_ends))
        .unary(isolated_query(inner, answer::fetch_stable_offsets))
        .unary(handler(inner, plan))
}

fn isolated_query<C: 'static, R: 'static>(
    inner: &Arc<Inner>,
    answer: fn(&State, &C) -> Result<R, Problem>,
) -> impl Fn(C) -> Ready<Result<R, Problem>> + Clone + Send + Sync + 'static + use<C, R> {
    handler(inner, move |inner: &Inner, request: &C| {
        check_isolation(inner)?;
        inner.check_quorum()?;
        answer(&inner.log().state, request)
    })
}

fn plan(inner: &Inner, request: &PlanIsolatedFetches) -> Result<IsolatedPlans, Problem> {
    check_isolation(inner)?;
    inner.plan_count.fetch_add(1, Ordering::SeqCst);
    inner.check_quorum()?;
    Ok(answer::plan_isolated_fetches(&inner.log().state, request))
}

fn check_isolation(inner: &Inner) -> Result<(), Problem> {
    if inner.lacks_isolation.load(Ordering::SeqCst) {
        return Err(Problem::new(ErrorCode::RouteNotFound, "unknown call"));
    }
    Ok(())
}
