//! `/v1/transactions`: the transactions of Kafka producers, for operators.
//!
//! A transactional id has the permissions of the group with its name.

use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use axum::body::Body;
use axum::extract::{Path, State};
use carnax_core::error_code::ErrorCode;
use carnax_core::http::{
    AbortTransactionRequest, AbortedTransactionResponse, TransactionDetailsResponse,
    TransactionPartitionResponse, TransactionResponse, TransactionsResponse,
};
use carnax_core::limits;
use carnax_core::name::TransactionalId;
use carnax_core::problem::Problem;
use carnax_core::time::Timestamp;
use carnax_frontend_base::access::Caller;
use carnax_frontend_base::metadata_client::MetadataClient;
use carnax_frontend_services::Services;
use carnax_rpc::acl::{Operation, Resource};
use carnax_rpc::{
    AbortTransaction, DescribeTransaction, ListTransactions, TopicRef, TransactionDescription,
    TransactionNumber, TransactionPartition, TransactionState, TransactionSummary,
};
use http::{HeaderMap, Uri};
use serde::Deserialize;

use crate::body::read_document;
use crate::dry_run::DryRun;
use crate::parameters;
use crate::plan::{Mode, Outcome};
use crate::problem::Failure;

/// The status of the cluster reports older transactions. This is the default timeout of most clients.
const NOTICE_AGE: Duration = Duration::from_secs(60);

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct ListQuery {
    prefix: String,
    after: Option<String>,
    limit: Option<u32>,
    open: bool,
    topic: Option<String>,
}

/// Lists transactional ids with their latest transactions, sorted by id.
#[utoipa::path(
    get, path = "/v1/transactions", operation_id = "list_transactions", tag = "transactions",
    params(
        ("prefix" = Option<String>, Query), ("after" = Option<String>, Query), ("limit" = Option<u32>, Query),
        ("open" = Option<bool>, Query, description = "Return only open transactions"),
        ("topic" = Option<String>, Query, description = "Return only open transactions that write to this topic")),
    responses((status = 200, description = "A page of transactional ids", body = TransactionsResponse))
)]
pub(crate) async fn list(
    State(services): State<Arc<Services>>,
    caller: Caller,
    uri: Uri,
) -> Result<Json<TransactionsResponse>, Failure> {
    let ListQuery { prefix, after, limit, open, topic } = parameters::query(&uri)?;
    let limit =
        parameters::limit(limit, limits::TRANSACTIONS_PAGE_MAX, limits::TRANSACTIONS_PAGE_MAX)? as usize;
    let topic = topic.as_deref().map(parameters::topic).transpose()?;
    if let Some(topic) = &topic {
        caller.check(Operation::Describe, Resource::Topic(topic.as_str()))?;
    }
    let query = ListTransactions {
        prefix,
        after: after.as_deref().map(transactional_id).transpose()?,
        limit: limits::TRANSACTIONS_PAGE_MAX,
        states: Vec::from_iter(open.then_some(TransactionState::Ongoing)),
        topic: topic.map(|name| TopicRef { name, id: None }),
        ..ListTransactions::default()
    };
    let mut transactions = visible(&services.client, &caller, query, limit).await?;
    let more = transactions.len() > limit;
    transactions.truncate(limit);
    let next_after = transactions.last().filter(|_| more).map(|last| last.transactional_id.clone());
    Ok(Json(TransactionsResponse { transactions, next_after }))
}

/// The ids that are visible to the caller, at least one more than `limit` if there are more.
///
/// Other ids are not counted, so that the response does not reveal whether any exist.
async fn visible(
    client: &MetadataClient,
    caller: &Caller,
    mut query: ListTransactions,
    limit: usize,
) -> Result<Vec<TransactionResponse>, Problem> {
    let is_visible = |summary: &TransactionSummary| {
        caller.may(Operation::Describe, Resource::TransactionalId(summary.id.as_str()))
    };
    let mut visible = Vec::new();
    loop {
        let page = client.query(query.clone()).await?;
        let summaries = page.transactions.into_iter().filter(is_visible);
        visible.extend(summaries.map(|summary| response(summary, page.now)));
        if page.next.is_none() || visible.len() > limit {
            return Ok(visible);
        }
        query.after = page.next;
    }
}

/// Describes a transactional id, with the partitions and groups of its open transaction.
#[utoipa::path(
    get, path = "/v1/transactions/{transaction}", operation_id = "describe_transaction", tag = "transactions",
    params(("transaction" = String, Path, description = "The transactional id")),
    responses((status = 200, description = "The transactional id", body = TransactionDetailsResponse))
)]
pub(crate) async fn describe(
    State(services): State<Arc<Services>>,
    Path(id): Path<String>,
    caller: Caller,
) -> Result<Json<TransactionDetailsResponse>, Failure> {
    let id = transactional_id(&id)?;
    let described = services.client.query(DescribeTransaction { id: id.clone() }).await;
    let TransactionDescription { summary, mut partitions, mut groups, now } =
        described.map_err(|problem| not_found(problem, &id))?;
    groups.retain(|group| caller.may(Operation::Describe, Resource::Group(group.as_str())));
    partitions.retain(|partition| caller.may(Operation::Describe, Resource::Topic(partition.topic.as_str())));
    partitions.sort_by(|a, b| a.topic.cmp(&b.topic));
    let partitions = partitions.into_iter().map(|TransactionPartition { topic, on, first_offset }| {
        TransactionPartitionResponse { topic, partition: on.partition, first_offset }
    });
    let summary = response(summary, now);
    Ok(Json(TransactionDetailsResponse { summary, partitions: partitions.collect(), groups }))
}

/// Aborts the open transaction of a transactional id, as its timeout would.
///
/// Its records are removed, and its producer can no longer commit it.
#[utoipa::path(
    post, path = "/v1/transactions/{transaction}/abort", operation_id = "abort_transaction", tag = "transactions",
    params(("transaction" = String, Path, description = "The transactional id")), request_body = AbortTransactionRequest,
    responses((status = 200, description = "Whether a transaction was aborted", body = AbortedTransactionResponse))
)]
pub(crate) async fn abort(
    mode: Mode,
    State(services): State<Arc<Services>>,
    Path(id): Path<String>,
    headers: HeaderMap,
    body: Body,
) -> Result<Outcome, Failure> {
    let id = transactional_id(&id)?;
    let AbortTransactionRequest { number } = read_document(&services, body, &headers).await?;
    let command = AbortTransaction { id: id.clone(), transaction: number.map(TransactionNumber) };

    let counts = async {
        let summary = services.client.query(DescribeTransaction { id: id.clone() }).await?.summary;
        let is_open = summary.opened.is_some() && number.is_none_or(|number| number == summary.transaction.0);
        let open =
            [("partitions_with_its_records", summary.partitions), ("pending_offsets", summary.offsets)];
        Ok(DryRun::removing(open.map(|(name, count)| (name, if is_open { count } else { 0 }))))
    };
    let execute = |command: AbortTransaction| async {
        // Not retried: a retry would report that nothing was aborted, or abort the next transaction.
        let reply = services.client.command(command).await?;
        Ok(Json(AbortedTransactionResponse { aborted: reply.aborted }))
    };
    Ok(mode.run_command(command, counts, execute).await.map_err(|problem| not_found(problem, &id))?)
}

/// The notice for the status of the cluster if readers have long been waiting for a transaction. It has no id, because
/// the caller may lack the permission for it.
pub(super) async fn notice(client: &MetadataClient) -> Option<String> {
    let query =
        ListTransactions { limit: 1, states: vec![TransactionState::Ongoing], ..ListTransactions::default() };
    let page = client.query(query).await.ok()?;
    let age = page.now.since(page.oldest?.opened?);
    (age > NOTICE_AGE).then(|| {
        format!(
            "a Kafka transaction has been open for {} s, and readers of its partitions wait for it: run `carnax \
             transaction list`",
            age.as_secs()
        )
    })
}

fn transactional_id(text: &str) -> Result<TransactionalId, Problem> {
    text.parse().map_err(|error| Problem::new(ErrorCode::InvalidValue, error))
}

fn not_found(problem: Problem, id: &TransactionalId) -> Problem {
    match problem.code {
        ErrorCode::TransactionNotFound => {
            Problem::new(ErrorCode::TransactionNotFound, format!("transactional id not found: {id}"))
        }
        _ => problem,
    }
}

fn response(summary: TransactionSummary, now: Timestamp) -> TransactionResponse {
    let millis_since = |opened| u64::try_from(now.since(opened).as_millis()).unwrap_or(u64::MAX);
    TransactionResponse {
        transactional_id: summary.id,
        state: summary.state,
        number: summary.transaction.0,
        producer_id: summary.pair.producer.0,
        epoch: summary.pair.epoch,
        timeout_ms: summary.timeout_millis,
        last_used: summary.last_used,
        started: summary.opened,
        open_ms: summary.opened.map(millis_since),
    }
}
