//! DescribeTransactions and ListTransactions.

use carnax_core::error_code::ErrorCode;
use carnax_core::id::KafkaProducerId;
use carnax_core::limits;
use carnax_core::problem::Problem;
use carnax_core::time::Timestamp;
use carnax_frontend_base::access::Caller;
use carnax_kafka::message::transaction::{
    DescribeTransactionsRequest, DescribeTransactionsResponse, DescribedTransaction, ListTransactionsRequest,
    ListTransactionsResponse, ListedTransaction,
};
use carnax_kafka::{ApiKey, KafkaError};
use carnax_rpc::acl::{Operation, Resource};
use carnax_rpc::{DescribeTransaction, ListTransactions, TransactionDescription, TransactionState};

use crate::error;
use crate::handlers::groups::response_size::{NO_ROOM, RESPONSE_BYTES_MAX, ResponseSize};
use crate::handlers::groups::topic_regex;
use crate::handlers::repeated;
use crate::server::{KafkaServer, report};

const STATES: [TransactionState; 4] = [
    TransactionState::Empty,
    TransactionState::Ongoing,
    TransactionState::CompleteCommit,
    TransactionState::CompleteAbort,
];
/// The states that only transactions of Kafka have. They are valid in filters.
const OTHER_STATES: [&str; 4] = ["PrepareCommit", "PrepareAbort", "Dead", "PrepareEpochFence"];

pub(crate) async fn describe(
    server: &KafkaServer,
    caller: &Caller,
    mut request: DescribeTransactionsRequest,
) -> DescribeTransactionsResponse {
    repeated::remove(&mut request.transactional_ids, Clone::clone);
    let mut size = ResponseSize::default();
    let mut transaction_states = Vec::new();
    for id in request.transactional_ids {
        let found = match id.as_str() {
            _ if caller.check(Operation::Describe, Resource::TransactionalId(&id)).is_err() => {
                Err(KafkaError::TransactionalIdAuthorizationFailed)
            }
            "" => Err(KafkaError::InvalidRequest),
            _ if size.is_full() => Err(NO_ROOM),
            _ => description(server, &id).await,
        };
        let state = match found {
            Ok(found) => described(caller, id, found),
            Err(error) => refused(id, error),
        };
        state
            .topics
            .iter()
            .for_each(|(name, partitions)| size.add(name.len() + size_of_val(&partitions[..])));
        transaction_states.push(state);
    }
    DescribeTransactionsResponse { transaction_states }
}

pub(crate) async fn list(
    server: &KafkaServer,
    caller: &Caller,
    request: ListTransactionsRequest,
) -> ListTransactionsResponse {
    let (error, transaction_states) = match wanted(server, caller, &request).await {
        Ok(found) => (KafkaError::None, found),
        Err(error) => (error, Vec::new()),
    };
    let mut unknown_state_filters = request.state_filters;
    unknown_state_filters.retain(|state| {
        !OTHER_STATES.contains(&state.as_str()) && !STATES.map(state_name).contains(&state.as_str())
    });
    ListTransactionsResponse { error, unknown_state_filters, transaction_states }
}

async fn description(server: &KafkaServer, id: &str) -> Result<TransactionDescription, KafkaError> {
    let Ok(id) = id.parse() else { return Err(KafkaError::TransactionalIdNotFound) };
    let found = server.services.client.query(DescribeTransaction { id }).await;
    found.map_err(|problem| not_described(server, &problem))
}

fn not_described(server: &KafkaServer, problem: &Problem) -> KafkaError {
    match problem.code {
        ErrorCode::TransactionNotFound => KafkaError::TransactionalIdNotFound,
        _ => failure(server, ApiKey::DescribeTransactions, problem),
    }
}

/// Has only the topics that the caller may see.
fn described(
    caller: &Caller,
    transactional_id: String,
    found: TransactionDescription,
) -> DescribedTransaction {
    let TransactionDescription { summary, partitions, .. } = found;
    let topics = partitions.chunk_by(|a, b| a.topic == b.topic).filter_map(|of_topic| {
        let name = of_topic.first()?.topic.as_str();
        let indexes = of_topic.iter().filter_map(|one| i32::try_from(one.on.partition.0).ok());
        caller.may(Operation::Describe, Resource::Topic(name)).then(|| (name.to_owned(), indexes.collect()))
    });
    DescribedTransaction {
        error: KafkaError::None,
        transactional_id,
        transaction_state: state_name(summary.state),
        transaction_timeout_ms: i32::try_from(summary.timeout_millis).unwrap_or(i32::MAX),
        transaction_start_time_ms: summary.opened.map_or(-1, Timestamp::millis),
        producer_id: summary.pair.producer.0,
        producer_epoch: summary.pair.epoch,
        topics: topics.collect(),
    }
}

fn refused(transactional_id: String, error: KafkaError) -> DescribedTransaction {
    DescribedTransaction {
        error,
        transactional_id,
        transaction_state: "",
        transaction_timeout_ms: 0,
        transaction_start_time_ms: 0,
        producer_id: 0,
        producer_epoch: 0,
        topics: Vec::new(),
    }
}

/// Clients ask all brokers, and add up the lists. So each id is listed by its coordinator only.
async fn wanted(
    server: &KafkaServer,
    caller: &Caller,
    request: &ListTransactionsRequest,
) -> Result<Vec<ListedTransaction>, KafkaError> {
    let failed = |problem: Problem| failure(server, ApiKey::ListTransactions, &problem);
    let is_wanted =
        |state: &TransactionState| request.state_filters.iter().any(|name| name == state_name(*state));
    let states: Vec<_> = STATES.into_iter().filter(is_wanted).collect();
    if states.is_empty() && !request.state_filters.is_empty() {
        return Ok(Vec::new());
    }
    let regex = request.transactional_id_pattern.as_deref().filter(|regex| !regex.is_empty());
    let patterns = regex.map(topic_regex::patterns).transpose();
    let patterns = patterns.map_err(|_| KafkaError::InvalidRegularExpression)?;
    let brokers = server.brokers.get().await;
    let is_listed = |id: &str| {
        brokers.coordinator(id, None).node_id == server.brokers.node_id()
            && caller.may(Operation::Describe, Resource::TransactionalId(id))
            && patterns.as_ref().is_none_or(|patterns| patterns.iter().any(|pattern| pattern.matches(id)))
    };
    let mut query = ListTransactions {
        limit: limits::TRANSACTIONS_PAGE_MAX,
        states,
        producers: request.producer_id_filters.iter().copied().map(KafkaProducerId).collect(),
        open_millis: u64::try_from(request.duration_filter).ok(),
        ..ListTransactions::default()
    };
    let mut size = ResponseSize::default();
    let mut listed = Vec::new();
    loop {
        let page = server.services.client.query(query.clone()).await.map_err(failed)?;
        for found in page.transactions.iter().filter(|found| is_listed(found.id.as_str())) {
            size.add(found.id.as_str().len());
            listed.push(ListedTransaction {
                transactional_id: found.id.to_string(),
                producer_id: found.pair.producer.0,
                transaction_state: state_name(found.state),
            });
        }
        if size.is_full() {
            let detail =
                format!("too many transactional ids: limit {RESPONSE_BYTES_MAX} bytes; use a filter");
            return Err(failed(Problem::new(ErrorCode::TooLarge, detail)));
        }
        query.after = page.next;
        if query.after.is_none() {
            return Ok(listed);
        }
    }
}

fn state_name(state: TransactionState) -> &'static str {
    match state {
        TransactionState::Empty => "Empty",
        TransactionState::Ongoing => "Ongoing",
        TransactionState::CompleteCommit => "CompleteCommit",
        TransactionState::CompleteAbort => "CompleteAbort",
    }
}

fn failure(server: &KafkaServer, api: ApiKey, problem: &Problem) -> KafkaError {
    report(server, api.name(), problem);
    error::transaction(problem.code, api, api.last_version())
}
