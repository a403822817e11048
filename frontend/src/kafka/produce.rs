//! Produce: appends batches to partitions, each independently of the others.

use std::sync::Arc;

use carnax_core::access::{Operation, Resource};
use carnax_core::error_code::ErrorCode;
use carnax_core::id::PartitionIndex;
use carnax_core::problem::Problem;
use carnax_core::topic::TopicName;
use carnax_kafka::KafkaError;
use carnax_kafka::message::produce::{
    ProducePartition, ProduceRequest, ProduceResponse, ProduceTopic, ProducedPartition, ProducedTopic,
};
use tokio::sync::OwnedSemaphorePermit;

use super::error;
use super::frame_reader::PRODUCE_OVERHEAD_BYTES;
use super::server::{KafkaServer, report};
use super::throttle::AppendThrottle;
use crate::access::Caller;
use crate::append::accept::partitions::{PartitionAppend, RefusedAppend, SubmittedAppend};
use crate::metadata_client::topics::Topic;

/// Bytes of error messages and positions of invalid records in one response. Further errors have only their code.
const DETAIL_BYTES_MAX: usize = 1024 * 1024;
/// The position of an invalid record, in memory and in the response.
const POSITION_BYTES: usize = 10;

/// The partitions of a request whose results are pending.
struct PendingTopic {
    name: String,
    /// The error of each partition that was refused before its append was submitted.
    partitions: Vec<Result<i32, ProducedPartition>>,
}

/// Describes the errors of one request.
struct Failures {
    server: Arc<KafkaServer>,
    detail_bytes_left: usize,
}

/// Submits all batches to the append pipeline. The returned future waits for the results.
pub(super) async fn submit(
    server: &Arc<KafkaServer>,
    caller: &Caller,
    throttle: &AppendThrottle,
    request: ProduceRequest,
    memory: OwnedSemaphorePermit,
) -> impl Future<Output = ProduceResponse> + Send + use<> {
    let mut failures = Failures { server: Arc::clone(server), detail_bytes_left: DETAIL_BYTES_MAX };
    let mut pending = Vec::with_capacity(request.topics.len());
    let mut appends = Vec::new();
    let size = check_size(server, memory.num_permits() as u64);
    for topic in request.topics {
        let found = find_topic(server, caller, &topic).await.and_then(|topic| size.clone().map(|()| topic));
        let ProduceTopic { name, partitions } = topic;
        let check = |ProducePartition { index, records }| -> Result<i32, ProducedPartition> {
            let mut refuse = |problem: &Problem| failures.describe(&name, index, problem, Vec::new());
            let topic = Arc::clone(found.as_ref().map_err(&mut refuse)?);
            let partition = PartitionIndex(u32::try_from(index).unwrap_or(u32::MAX));
            topic.check_partition(partition).map_err(|problem| refuse(&problem))?;
            appends.push(PartitionAppend { topic, partition, records: records.unwrap_or_default() });
            Ok(index)
        };
        let partitions = partitions.into_iter().map(check).collect();
        pending.push(PendingTopic { name, partitions });
    }
    let accept = &server.api.accept;
    let submitted = match throttle.charge(accept, &appends, caller.token(), request.timeout_ms) {
        Ok(()) => {
            let producers = server.cluster().await.check_producers();
            accept.submit_partitions(appends, &producers, memory, caller.token()).await
        }
        Err(problem) => appends.iter().map(|_| Err(problem.clone().into())).collect(),
    };
    results(pending, submitted, failures)
}

async fn results(
    pending: Vec<PendingTopic>,
    submitted: Vec<Result<SubmittedAppend, RefusedAppend>>,
    mut failures: Failures,
) -> ProduceResponse {
    let mut submitted = submitted.into_iter();
    let mut topics = Vec::with_capacity(pending.len());
    for PendingTopic { name, partitions: pending } in pending {
        let mut partitions = Vec::with_capacity(pending.len());
        for partition in pending {
            let index = match partition {
                Ok(index) => index,
                Err(refused) => {
                    partitions.push(refused);
                    continue;
                }
            };
            let result = match submitted.next().unwrap_or_else(|| Err(no_result().into())) {
                Ok(append) => append.result().await.map_err(RefusedAppend::from),
                Err(refused) => Err(refused),
            };
            partitions.push(match result {
                Ok(appended) => ProducedPartition {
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
                },
                Err(RefusedAppend { problem, records_without_key }) => {
                    failures.describe(&name, index, &problem, records_without_key)
                }
            });
        }
        topics.push(ProducedTopic { name, partitions });
    }
    ProduceResponse { topics }
}

impl Failures {
    fn describe(
        &mut self,
        topic: &str,
        index: i32,
        problem: &Problem,
        mut record_errors: Vec<i32>,
    ) -> ProducedPartition {
        report(&self.server, "Produce", problem);
        let error = error::produce(problem.code);
        if error == KafkaError::UnknownTopicOrPartition
            && let Ok(topic) = topic.parse()
        {
            // The cached metadata may be outdated.
            self.server.api.topics.remove(&topic);
        }
        let error_message = (self.detail_bytes_left > 0).then(|| problem.detail.clone());
        record_errors.truncate(self.detail_bytes_left / POSITION_BYTES);
        let detail_bytes = problem.detail.len() + record_errors.len() * POSITION_BYTES;
        self.detail_bytes_left = self.detail_bytes_left.saturating_sub(detail_bytes);
        ProducedPartition {
            index,
            error,
            base_offset: -1,
            log_append_time_ms: -1,
            log_start_offset: -1,
            record_errors,
            error_message,
        }
    }
}

fn check_size(server: &KafkaServer, request_bytes: u64) -> Result<(), Problem> {
    let bytes_max = server.api.settings.http.body_bytes_max;
    if request_bytes <= bytes_max.saturating_add(PRODUCE_OVERHEAD_BYTES) {
        return Ok(());
    }
    let detail = format!("request too large: {request_bytes} bytes, limit {bytes_max} (--body-bytes-max)");
    Err(Problem::new(ErrorCode::TooLarge, detail))
}

async fn find_topic(
    server: &KafkaServer,
    caller: &Caller,
    wanted: &ProduceTopic,
) -> Result<Arc<Topic>, Problem> {
    let name: TopicName =
        wanted.name.parse().map_err(|error| Problem::new(ErrorCode::TopicNotFound, error))?;
    caller.check(Operation::Write, Resource::Topic(name.as_str()))?;
    let topic = server.api.topics.get(&name).await?;
    // A partition may have been added since the topic was cached.
    if wanted.partitions.iter().any(|partition| partition.index.unsigned_abs() >= topic.partition_count) {
        return server.api.topics.refresh(&name).await;
    }
    Ok(topic)
}

fn no_result() -> Problem {
    Problem::new(ErrorCode::Internal, "no result for a submitted batch")
}
