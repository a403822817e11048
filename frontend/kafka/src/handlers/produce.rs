//! Produce: appends batches to partitions, each independently of the others.

mod forward;
mod rules;

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use carnax_core::error_code::ErrorCode;
use carnax_core::id::PartitionIndex;
use carnax_core::problem::Problem;
use carnax_frontend_base::access::Caller;
use carnax_frontend_base::access::memory::reserve_more;
use carnax_frontend_base::health::fault::EARLIER_FAILURE;
use carnax_frontend_base::metadata_client::topics::{FoundTopic, Topic};
use carnax_frontend_log::append::accept::partitions::{
    AppendedPartition, KafkaSender, PartitionAppend, RefusedAppend, SubmittedAppend,
};
use carnax_frontend_log::append::draining;
use carnax_kafka::message::produce::{
    ProducePartition, ProduceRequest, ProduceResponse, ProduceTopic, ProducedPartition, ProducedTopic,
};
use carnax_kafka::{ApiKey, KafkaError, Uuid};
use carnax_rpc::Predecessor;
use carnax_rpc::acl::Operation;
use tokio::sync::{OwnedRwLockReadGuard, OwnedSemaphorePermit};

use super::producer_id;
use super::topic_lookup::{TopicKey, find_all};
use crate::connection_state::ConnectionState;
use crate::engines::Answer;
use crate::error;
use crate::frame_reader::PRODUCE_OVERHEAD_BYTES;
use crate::predecessors::{Arrival, NotedBatch, Predecessors};
use crate::server::{KafkaServer, report};
use rules::Rules;

/// Bytes of error messages and positions of invalid records in one response. Further errors have only their code.
const DETAIL_BYTES_MAX: usize = 1024 * 1024;
/// The position of an invalid record, in memory and in the response.
const POSITION_BYTES: usize = 10;

/// The partitions of a request whose results are pending.
struct PendingTopic {
    name: String,
    topic_id: Option<Uuid>,
    found: Option<Arc<Topic>>,
    /// The response for each partition that was refused or forwarded instead of submitted.
    partitions: Vec<Result<i32, ProducedPartition>>,
    /// One for each partition.
    noted: Vec<Option<NotedBatch>>,
}

/// The client that has sent a request.
pub(crate) struct Sender {
    pub(crate) connection: Arc<ConnectionState>,
    pub(crate) peer: IpAddr,
}

/// Why the records of a partition were not appended.
#[derive(Debug)]
struct Failure {
    error: KafkaError,
    problem: Problem,
    /// The positions of the invalid records.
    record_errors: Vec<i32>,
}

/// Describes the errors of one request.
struct Failures {
    server: Arc<KafkaServer>,
    version: i16,
    detail_bytes_left: usize,
}

/// Submits all batches to the append pipeline, except those that belong to another lane. The returned future waits for the
/// results. It also returns their wait for the PUT budget, unless the client's batches cannot grow, so that it needs its
/// responses at once to keep up.
pub(crate) async fn submit(
    server: &Arc<KafkaServer>,
    caller: &Caller,
    sender: Sender,
    is_misplaced: &(dyn Fn(&PartitionAppend) -> bool + Sync),
    version: i16,
    mut request: ProduceRequest,
    mut memory: OwnedSemaphorePermit,
) -> impl Future<Output = (ProduceResponse, Duration)> + Send + use<> {
    let mut failures = Failures { server: Arc::clone(server), version, detail_bytes_left: DETAIL_BYTES_MAX };
    let bytes_max = server.services.settings.http.body_bytes_max.saturating_add(PRODUCE_OVERHEAD_BYTES);
    let transactional_id =
        request.transactional_id.as_ref().map(|id| producer_id::transactional_id(caller, id));
    let mut rules = Rules::new(version, request.acks, transactional_id, bytes_max);

    // A client that expects no response would not send the records again.
    let is_redirected = server.hand_over.redirecting.is_cancelled() && request.acks != 0;
    request.topics.retain(|topic| !topic.partitions.is_empty());
    let found = if is_redirected {
        vec![Err(draining()); request.topics.len()]
    } else {
        find_topics(server, caller, &request.topics).await
    };

    let mut pending = Vec::with_capacity(request.topics.len());
    let mut appends = Vec::new();
    let predecessors = &sender.connection.predecessors;
    for (ProduceTopic { name, topic_id, partitions: sent }, found) in request.topics.into_iter().zip(found) {
        let key = TopicKey::new(&name, topic_id);
        let topic = found.as_deref().ok();

        let mut partitions = Vec::with_capacity(sent.len());
        let mut noted = Vec::with_capacity(sent.len());
        for partition in sent {
            let index = partition.index;
            let records = partition.records.as_deref().unwrap_or_default();
            let arrival = Arrival { name: name_of(topic, &name), topic, partition: index, records };
            let batch = predecessors.note(arrival).await;
            noted.push(batch);

            partitions.push(match checked_append(&found, &mut rules, partition, batch) {
                Err(failure) => Err(failures.describe(key, index, failure)),
                Ok(append) if is_misplaced(&append) => {
                    Err(not_produced(index, KafkaError::NotLeaderOrFollower))
                }
                Ok(append) => {
                    appends.push(append);
                    Ok(index)
                }
            });
        }
        pending.push(PendingTopic { name, topic_id, found: found.ok(), partitions, noted });
    }

    let accept = &server.services.accept;
    let throttle = &sender.connection.append_throttle;
    let admitted =
        reserve_more(&mut memory, rules.converted_bytes, server.services.settings.append.append_memory_bytes)
            .and_then(|()| throttle.charge(accept, &appends, caller.account(), request.timeout_ms));

    let mut forwarded = BTreeMap::new();
    let submitted = match admitted {
        Ok(()) => {
            if appends.iter().any(|append| append.topic.mirror.is_some()) {
                forwarded = Box::pin(forward::divert(server, &mut appends)).await;
            }
            let sender = KafkaSender {
                writer: &sender.connection.writer,
                address: sender.peer,
                client: sender.connection.client(),
                expects_response: request.acks != 0,
            };
            accept.submit_partitions(appends, memory, caller.account(), sender).await
        }
        Err(problem) => appends.iter().map(|_| Err(problem.clone().into())).collect(),
    };

    failures.settle_forwarded(&mut pending, forwarded);
    note_contents(predecessors, &pending, &submitted);
    let in_progress = predecessors.begin_request().await;
    results(pending, submitted, failures, sender, in_progress)
}

async fn find_topics(server: &KafkaServer, caller: &Caller, topics: &[ProduceTopic]) -> Vec<FoundTopic> {
    let keys = Vec::from_iter(topics.iter().map(|topic| {
        let last = topic.partitions.iter().map(|partition| partition.index).fold(0, i32::max);
        (TopicKey::new(&topic.name, topic.topic_id), last)
    }));
    find_all(server, caller, Operation::Write, &keys).await
}

/// A request that has the id of a topic lacks its name.
fn name_of<'a>(found: Option<&'a Topic>, requested: &'a str) -> &'a str {
    found.map_or(requested, |topic| topic.name.as_str())
}

/// Why a connection is closed after an append without a response, if it is. Its client learns of an error in no other way.
pub(crate) fn reason_to_close(response: &ProduceResponse) -> Option<String> {
    let mut partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
    let failed = partitions.find(|partition| partition.error != KafkaError::None)?;
    let detail = failed.error_message.clone().unwrap_or_else(|| format!("{:?}", failed.error));
    Some(format!("Produce request with acks=0 failed: {detail}"))
}

fn checked_append(
    topic: &Result<Arc<Topic>, Problem>,
    rules: &mut Rules,
    ProducePartition { index, records }: ProducePartition,
    batch: Option<NotedBatch>,
) -> Result<PartitionAppend, Failure> {
    let topic = topic.clone()?;
    let partition = PartitionIndex(u32::try_from(index).unwrap_or(u32::MAX));
    topic.check_partition(partition)?;
    let (records, transaction) = rules.check(records.unwrap_or_default())?;

    let predecessor =
        batch.map_or(Some(Predecessor::None), |batch| batch.predecessor).ok_or_else(retry_in_order)?;
    let sends_ahead = batch.is_some_and(|batch| batch.sends_ahead);
    Ok(PartitionAppend { topic, partition, records, transaction, predecessor, sends_ahead })
}

async fn results(
    pending: Vec<PendingTopic>,
    submitted: Vec<Result<SubmittedAppend, RefusedAppend>>,
    mut failures: Failures,
    sender: Sender,
    _in_progress: OwnedRwLockReadGuard<()>,
) -> (ProduceResponse, Duration) {
    let can_grow = submitted.iter().flatten().any(|append| append.can_grow);
    let predecessors = &sender.connection.predecessors;

    let mut longest_wait = Duration::ZERO;
    let mut submitted = submitted.into_iter();
    let mut topics = Vec::with_capacity(pending.len());
    for PendingTopic { name, topic_id, found, partitions: pending, noted } in pending {
        let mut partitions = Vec::with_capacity(pending.len());
        for (partition, batch) in pending.into_iter().zip(&noted) {
            let index = match partition {
                Ok(index) => index,
                Err(answered) => {
                    if let Some(batch) = batch {
                        predecessors.note_result(batch, answered.error == KafkaError::None);
                    }
                    partitions.push(answered);
                    continue;
                }
            };

            let result = match submitted.next().unwrap_or_else(|| Err(no_result().into())) {
                Ok(append) => {
                    for_producer(predecessors, batch.as_ref(), append.result().await).map_err(Failure::from)
                }
                Err(refused) => Err(refused.into()),
            };
            if let Some(batch) = batch {
                predecessors.note_result(batch, result.is_ok());
            }
            if let (Err(Failure { error: KafkaError::UnknownTopicOrPartition, .. }), Some(outdated)) =
                (&result, &found)
            {
                failures.server.services.topics.remove(&outdated.name);
            }

            partitions.push(match result {
                Ok(appended) => {
                    longest_wait = longest_wait.max(appended.budget_wait);
                    produced(index, &appended)
                }
                Err(failure) => failures.describe(TopicKey::new(&name, topic_id), index, failure),
            });
        }

        topics.push(ProducedTopic { name, topic_id, partitions });
    }
    (ProduceResponse { topics }, if can_grow { longest_wait } else { Duration::ZERO })
}

/// The next request of the connection may name these batches.
fn note_contents(
    predecessors: &Predecessors,
    pending: &[PendingTopic],
    submitted: &[Result<SubmittedAppend, RefusedAppend>],
) {
    let partitions = pending.iter().flat_map(|topic| topic.partitions.iter().zip(&topic.noted));
    for ((_, noted), submitted) in partitions.filter(|(partition, _)| partition.is_ok()).zip(submitted) {
        if let (Some(batch), Ok(SubmittedAppend { content: Some(content), .. })) = (noted, submitted) {
            predecessors.note_content(batch, *content);
        }
    }
}

/// Turns the decision of the metadata nodes into one that is safe for the producer.
fn for_producer(
    predecessors: &Predecessors,
    batch: Option<&NotedBatch>,
    result: Result<AppendedPartition, Problem>,
) -> Result<AppendedPartition, Problem> {
    let Some(batch) = batch else { return result };

    let gap = result.as_ref().err().filter(|problem| problem.code == ErrorCode::SequenceGap);
    if let Some(end) = gap.and_then(|problem| problem.facts.next_offset) {
        predecessors.note_refused_restart(batch, end);
        let detail = "batch with old sequence numbers after an undeletion or a restore: retry to confirm it";
        return Err(Problem::new(ErrorCode::Unavailable, detail));
    }

    // After a gap, librdkafka would send the predecessor again under a new epoch, although it may be stored.
    let has_predecessor = !batch.predecessor.is_some_and(Predecessor::is_absent);
    result.map_err(|problem| {
        if problem.code == ErrorCode::SequenceGap && has_predecessor { retry_in_order() } else { problem }
    })
}

fn retry_in_order() -> Problem {
    Problem::new(
        ErrorCode::Unavailable,
        format!("{EARLIER_FAILURE} or may be in flight: retry the oldest batch"),
    )
}

fn produced(index: i32, appended: &AppendedPartition) -> ProducedPartition {
    ProducedPartition {
        index,
        error: match appended.base_offset {
            None if appended.is_duplicate => KafkaError::DuplicateSequenceNumber,
            _ => KafkaError::None,
        },
        base_offset: appended.base_offset.map_or(-1, |offset| offset.as_i64()),
        log_append_time_ms: appended.log_append_time.map_or(-1, |time| time.millis()),
        log_start_offset: -1,
        record_errors: Vec::new(),
        error_message: None,
    }
}

fn not_produced(index: i32, error: KafkaError) -> ProducedPartition {
    ProducedPartition {
        index,
        error,
        base_offset: -1,
        log_append_time_ms: -1,
        log_start_offset: -1,
        record_errors: Vec::new(),
        error_message: None,
    }
}

impl From<Problem> for Failure {
    fn from(problem: Problem) -> Self {
        Self { error: error::produce(problem.code), problem, record_errors: Vec::new() }
    }
}

impl From<RefusedAppend> for Failure {
    fn from(refused: RefusedAppend) -> Self {
        let error = match refused.has_invalid_timestamp {
            true => KafkaError::InvalidTimestamp,
            false => error::produce(refused.problem.code),
        };
        Self { error, problem: refused.problem, record_errors: refused.invalid_records }
    }
}

impl Failures {
    /// The answers are numbered like the appends.
    fn settle_forwarded(&mut self, pending: &mut [PendingTopic], mut answers: BTreeMap<usize, Answer>) {
        let mut positions = 0..;
        for PendingTopic { name, topic_id, partitions, .. } in pending {
            for partition in partitions {
                let Ok(index) = *partition else { continue };
                *partition = Err(match positions.next().and_then(|at| answers.remove(&at)) {
                    None => continue,
                    Some(Err(problem)) => {
                        self.describe(TopicKey::new(name, *topic_id), index, problem.into())
                    }
                    Some(Ok(answer)) => ProducedPartition {
                        index,
                        error: answer.error.known().unwrap_or(KafkaError::UnknownServerError),
                        base_offset: answer.base_offset,
                        log_append_time_ms: answer.log_append_time_ms,
                        log_start_offset: answer.log_start_offset,
                        record_errors: answer.record_errors.into_iter().map(|(at, _)| at).collect(),
                        error_message: answer.error_message,
                    },
                });
            }
        }
    }

    fn describe(&mut self, topic: TopicKey<'_>, index: i32, failure: Failure) -> ProducedPartition {
        let Failure { error, problem, mut record_errors } = failure;
        report(&self.server, "Produce", &problem);
        let has_room = self.detail_bytes_left > 0;
        record_errors.truncate(self.detail_bytes_left / POSITION_BYTES);
        let detail_bytes = problem.detail.len() + record_errors.len() * POSITION_BYTES;
        self.detail_bytes_left = self.detail_bytes_left.saturating_sub(detail_bytes);
        let error = match problem.code {
            ErrorCode::TransactionNotFound
            | ErrorCode::InvalidTransactionState
            | ErrorCode::TransactionTooLarge => {
                error::transaction(problem.code, ApiKey::Produce, self.version)
            }
            code => topic.error(code, error),
        };
        ProducedPartition {
            record_errors,
            error_message: has_room.then_some(problem.detail),
            ..not_produced(index, error)
        }
    }
}

fn no_result() -> Problem {
    Problem::new(ErrorCode::Internal, "no result for a submitted batch")
}
