//! Transactions of Kafka producers.

use carnax_core::http::{
    AbortTransactionRequest, AbortedTransactionResponse, TransactionDetailsResponse, TransactionResponse,
    TransactionsResponse,
};
use carnax_core::name::TransactionalId;
use carnax_core::topic::TopicName;
use http::Method;

use super::Admin;
use crate::error::RequestError;
use crate::transport::{ApiRequest, parse, percent_encoded};

/// Transactions of Kafka producers. While one is open, readers of its partitions stop before its first record.
///
/// ```no_run
/// # async fn example(client: carnax::Client) -> Result<(), carnax::RequestError> {
/// let admin = client.admin();
/// for open in admin.open_transactions("", Some("orders")).await? {
///     if open.open_ms > Some(600_000) {
///         admin.abort_transaction(open.transactional_id.as_str(), open.number).await?;
///     }
/// }
/// # Ok(())
/// # }
/// ```
impl Admin {
    /// Lists the transactional ids that start with `prefix`, in order, each with its latest transaction.
    ///
    /// # Errors
    /// Any [`RequestError`].
    pub async fn list_transactions(&self, prefix: &str) -> Result<Vec<TransactionResponse>, RequestError> {
        self.transactions(prefix, "").await
    }

    /// Like [`list_transactions`](Self::list_transactions), but only open transactions; with a topic, only those that
    /// write to it.
    ///
    /// # Errors
    /// `topic_not_found`; any other [`RequestError`].
    pub async fn open_transactions(
        &self,
        prefix: &str,
        topic: Option<&str>,
    ) -> Result<Vec<TransactionResponse>, RequestError> {
        let filter = match topic {
            Some(topic) => format!("&topic={}", parse::<TopicName>(topic)?),
            None => "&open=true".to_owned(),
        };
        self.transactions(prefix, &filter).await
    }

    /// Describes a transactional id, with the partitions and groups of its open transaction.
    ///
    /// # Errors
    /// `transaction_not_found`; any other [`RequestError`].
    pub async fn describe_transaction(&self, id: &str) -> Result<TransactionDetailsResponse, RequestError> {
        self.send(&transaction_request(Method::GET, id, "")?, true).await?.json()
    }

    /// Aborts the transaction with this [number](TransactionResponse::number), as its timeout would: its records are
    /// removed, and its producer can no longer commit it. Returns whether it was still open.
    ///
    /// Not repeated if the outcome is unknown, because the result would be false after a success.
    ///
    /// # Errors
    /// `transaction_not_found`; any other [`RequestError`].
    pub async fn abort_transaction(&self, id: &str, number: u64) -> Result<bool, RequestError> {
        let document = AbortTransactionRequest { number: Some(number) };
        let request = transaction_request(Method::POST, id, "/abort")?.json(&document)?;
        Ok(self.send(&request, false).await?.json::<AbortedTransactionResponse>()?.aborted)
    }

    async fn transactions(
        &self,
        prefix: &str,
        filter: &str,
    ) -> Result<Vec<TransactionResponse>, RequestError> {
        let mut transactions = Vec::new();
        let mut after = String::new();
        loop {
            let path = format!("/v1/transactions?prefix={}{filter}{after}", percent_encoded(prefix));
            let page: TransactionsResponse =
                self.send(&ApiRequest::new(Method::GET, path), true).await?.json()?;
            transactions.extend(page.transactions);
            match page.next_after {
                Some(next) => after = format!("&after={}", percent_encoded(next.as_str())),
                None => return Ok(transactions),
            }
        }
    }
}

pub(super) fn transaction_request(
    method: Method,
    id: &str,
    subpath: &str,
) -> Result<ApiRequest, RequestError> {
    let id: TransactionalId = parse(id)?;
    Ok(ApiRequest::new(method, format!("/v1/transactions/{}{subpath}", percent_encoded(id.as_str()))))
}
