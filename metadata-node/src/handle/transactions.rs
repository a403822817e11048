//! Transactions for operators.

use carnax_core::problem::Problem;
use carnax_metadata_state::answer;
use carnax_rpc::{DescribeTransaction, ListTransactions, TransactionDescription, TransactionPage};

use super::Handle;

impl Handle {
    pub(crate) async fn list_transactions(
        &self,
        request: ListTransactions,
    ) -> Result<TransactionPage, Problem> {
        let view = self.linearizable().await?;
        self.counted(answer::list_transactions(&view.state, &request, self.estimated_log_time()))
    }

    pub(crate) async fn describe_transaction(
        &self,
        request: DescribeTransaction,
    ) -> Result<TransactionDescription, Problem> {
        let view = self.linearizable().await?;
        self.counted(answer::describe_transaction(&view.state, &request, self.estimated_log_time()))
    }
}
