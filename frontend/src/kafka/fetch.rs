//! Fetch: reads batches from several partitions with one metadata query and one long poll.

mod hole;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use carnax_core::access::{Operation, Resource};
use carnax_core::error_code::ErrorCode;
use carnax_core::id::PartitionIndex;
use carnax_core::limits;
use carnax_core::metadata::FetchFrom;
use carnax_core::offset::Offset;
use carnax_core::problem::Problem;
use carnax_core::topic::TopicName;
use carnax_kafka::KafkaError;
use carnax_kafka::message::Throttled;
use carnax_kafka::message::fetch::{
    FetchPartition, FetchRequest, FetchResponse, FetchTopic, FetchedPartition, FetchedTopic,
};
use tokio::time::Instant;

use super::repeated::NamedPartitions;
use super::server::{KafkaServer, report};
use super::{error, throttle};
use crate::access::{CACHE_TTL, Caller};
use crate::fetch::memory::MemoryPermit;
use crate::fetch::partitions::ResponseSize;
use crate::fetch::{self, Fetched};
use crate::metadata_client::topics::Topic;

/// The epochs of a request that names all of its partitions: with and without the wish for a session.
const FULL_FETCH_EPOCHS: [i32; 2] = [0, -1];

type Topics = BTreeMap<String, Result<Arc<Topic>, KafkaError>>;
type Results = Vec<Result<Fetched, Failure>>;

/// What a client learns about the error of a partition. It is much smaller than a [`Problem`].
#[derive(Debug, Clone, Copy)]
struct Failure {
    error: KafkaError,
    high_watermark: Option<Offset>,
    log_start: Option<Offset>,
}

impl Failure {
    fn reported(server: &KafkaServer, problem: &Problem) -> Self {
        report(server, "Fetch", problem);
        Self {
            error: error::fetch(problem.code),
            high_watermark: problem.facts.high_watermark,
            log_start: problem.facts.log_start_offset,
        }
    }
}

impl From<KafkaError> for Failure {
    fn from(error: KafkaError) -> Self {
        Self { error, high_watermark: None, log_start: None }
    }
}

/// Fetches records. A long poll ends early when `interrupt` completes.
pub(super) async fn fetch(
    server: &KafkaServer,
    caller: &Caller,
    mut request: FetchRequest,
    interrupt: impl Future<Output = ()>,
) -> (Throttled<FetchResponse>, Option<MemoryPermit>) {
    if !FULL_FETCH_EPOCHS.contains(&request.session_epoch) {
        let error = KafkaError::FetchSessionIdNotFound;
        let response = FetchResponse { error, topics: Vec::new() };
        return (Throttled { response, throttle_time_ms: 0 }, None);
    }
    remove_repeated(&mut request.topics);
    let started = Instant::now();
    let topics = find_topics(server, caller, &request).await;
    if let Some(response) = refer_to_zone(server, &request, &topics).await {
        return (Throttled { response, throttle_time_ms: 0 }, None);
    }
    let (results, memory) = fetch_all(server, caller, &request, &topics, interrupt).await;
    // The permissions may have been revoked during a long poll.
    let current = match started.elapsed() >= CACHE_TTL {
        true => server.authenticate_again(Some(caller)).await,
        false => Ok(caller.clone()),
    };
    let still_allowed = |topic: &str| match &current {
        Ok(caller) => caller.check(Operation::Read, Resource::Topic(topic)),
        Err(problem) => Err(problem.clone()),
    };
    let quota = |topic: &Arc<Topic>| server.api.fetch.quotas.fetch_bytes_max(caller.token(), topic).err();
    let exceeded = topics.values().flatten().filter_map(quota);
    let throttle_time_ms = exceeded.map(|problem| throttle::time_ms(&problem)).max().unwrap_or(0);
    let mut results = results.into_iter();
    let topic = |FetchTopic { topic, partitions }| {
        let partition = |partition: &FetchPartition| {
            let result = results.next().unwrap_or(Err(KafkaError::UnknownServerError.into()));
            let result = result.and_then(|fetched| {
                still_allowed(&topic).map(|()| fetched).map_err(|problem| Failure::reported(server, &problem))
            });
            respond(partition.partition, result)
        };
        let partitions = partitions.iter().map(partition).collect();
        FetchedTopic { topic, partitions }
    };
    let topics = request.topics.into_iter().map(topic).collect();
    (Throttled { response: FetchResponse { error: KafkaError::None, topics }, throttle_time_ms }, memory)
}

fn remove_repeated(topics: &mut Vec<FetchTopic>) {
    let mut named = NamedPartitions::default();
    topics.retain_mut(|topic| named.retain_new(&topic.topic, &mut topic.partitions, |one| one.partition));
}

/// Refers a client to the frontends in its zone, if there are any and this is none of them.
async fn refer_to_zone(
    server: &KafkaServer,
    request: &FetchRequest,
    found: &Topics,
) -> Option<FetchResponse> {
    let zone = request.rack_id.as_str();
    let brokers = server.brokers.get().await;
    if zone.is_empty() || server.brokers.zone() == Some(zone) || !brokers.has_zone(zone) {
        return None;
    }
    let mut topics = Vec::with_capacity(request.topics.len());
    for FetchTopic { topic, partitions } in &request.topics {
        // Errors are reported with the response to a usual fetch.
        let id = found[topic].as_ref().ok()?.id;
        let partition = |fetched: &FetchPartition| FetchedPartition {
            partition_index: fetched.partition,
            error: KafkaError::None,
            high_watermark: -1,
            log_start_offset: -1,
            preferred_broker: u32::try_from(fetched.partition)
                .ok()
                .map(|partition| brokers.leader(id, partition, Some(zone))),
            records: Vec::new(),
        };
        let partitions = partitions.iter().map(partition).collect();
        topics.push(FetchedTopic { topic: topic.clone(), partitions });
    }
    Some(FetchResponse { error: KafkaError::None, topics })
}

async fn find_topics(server: &KafkaServer, caller: &Caller, request: &FetchRequest) -> Topics {
    let mut last_partitions = BTreeMap::<String, i32>::new();
    for FetchTopic { topic, partitions } in &request.topics {
        let last = last_partitions.entry(topic.clone()).or_default();
        *last = partitions.iter().map(|partition| partition.partition).fold(*last, i32::max);
    }
    let mut topics = Topics::new();
    for (name, last) in last_partitions {
        let found = find_topic(server, caller, &name, last).await;
        topics.insert(name, found.map_err(|problem| Failure::reported(server, &problem).error));
    }
    topics
}

async fn find_topic(
    server: &KafkaServer,
    caller: &Caller,
    name: &str,
    last_partition: i32,
) -> Result<Arc<Topic>, Problem> {
    caller.check(Operation::Read, Resource::Topic(name))?;
    let name: TopicName = name.parse().map_err(|error| Problem::new(ErrorCode::TopicNotFound, error))?;
    let topic = server.api.topics.get(&name).await?;
    // The partition may have been added since the topic was cached.
    if last_partition.unsigned_abs() >= topic.partition_count {
        return server.api.topics.refresh(&name).await;
    }
    Ok(topic)
}

/// The result for each partition, in the order of the request.
async fn fetch_all(
    server: &KafkaServer,
    caller: &Caller,
    request: &FetchRequest,
    topics: &Topics,
    interrupt: impl Future<Output = ()>,
) -> (Results, Option<MemoryPermit>) {
    let mut requests = Vec::new();
    let mut checked = Vec::new();
    for FetchTopic { topic, partitions } in &request.topics {
        let found = topics[topic].as_ref().map_err(|error| *error);
        for partition in partitions {
            let valid = found.and_then(|topic| partition_request(caller, topic, *partition));
            checked.push(valid.map(|valid| requests.push(valid)));
        }
    }
    let all_fail = |problem: &Problem| -> Results {
        let failure = Failure::reported(server, problem);
        checked.iter().map(|_| Err(failure)).collect()
    };
    let fetch = &server.api.fetch;
    let charge =
        || fetch.quotas.charge_fetch_request(caller.token(), topics.values().flatten().map(|topic| &**topic));
    if let Err(problem) = throttle::wait(Duration::MAX, charge).await {
        return (all_fail(&problem), None);
    }
    let wait = match requests.len() == checked.len() {
        true => Duration::from_millis(u64::try_from(request.max_wait_ms).unwrap_or(0)),
        // Errors are reported at once.
        false => Duration::ZERO,
    };
    let size = ResponseSize {
        min_bytes: u64::try_from(request.min_bytes).unwrap_or(0),
        max_bytes: bytes_max(request.max_bytes),
        strict_max_bytes: Some(u64::try_from(request.max_bytes).unwrap_or(0)),
    };
    let wait = wait.min(limits::FETCH_WAIT_MAX);
    match fetch.fetch_partitions(requests, size, wait, interrupt).await {
        Ok(fetched) => {
            let (results, memory) = fetched.into_results();
            let mut results = results.into_iter();
            let result = |checked: &Result<(), KafkaError>| -> Result<Fetched, Failure> {
                (*checked)?;
                let result = results.next().ok_or(KafkaError::UnknownServerError)?;
                result.map_err(|problem| Failure::reported(server, &problem))
            };
            (checked.iter().map(result).collect(), memory)
        }
        Err(problem) => (all_fail(&problem), None),
    }
}

fn partition_request(
    caller: &Caller,
    topic: &Topic,
    partition: FetchPartition,
) -> Result<fetch::FetchRequest, KafkaError> {
    let FetchPartition { partition, fetch_offset, partition_max_bytes } = partition;
    let partition = u32::try_from(partition).ok().filter(|index| *index < topic.partition_count);
    let partition = partition.ok_or(KafkaError::UnknownTopicOrPartition)?;
    let offset = u64::try_from(fetch_offset).map_err(|_| KafkaError::OffsetOutOfRange)?;
    Ok(fetch::FetchRequest {
        topic: topic.name.clone(),
        topic_id: None,
        partition: PartitionIndex(partition),
        key: None,
        from: FetchFrom::Offset(Offset(offset)),
        max_bytes: bytes_max(partition_max_bytes),
        max_records: limits::FETCH_RECORDS_MAX,
        wait: Duration::ZERO,
        token: caller.token().cloned(),
    })
}

fn bytes_max(requested: i32) -> u64 {
    u64::try_from(requested).unwrap_or(0).clamp(1, limits::FETCH_BYTES_MAX)
}

fn respond(partition: i32, result: Result<Fetched, Failure>) -> FetchedPartition {
    match result {
        Ok(fetched) => FetchedPartition {
            partition_index: partition,
            error: KafkaError::None,
            high_watermark: fetched.high_watermark.as_i64(),
            log_start_offset: fetched.log_start.as_i64(),
            preferred_broker: None,
            records: hole::batches_with_marker(fetched),
        },
        Err(Failure { error, high_watermark, log_start }) => FetchedPartition {
            partition_index: partition,
            error,
            high_watermark: high_watermark.map_or(-1, Offset::as_i64),
            log_start_offset: log_start.map_or(-1, Offset::as_i64),
            preferred_broker: None,
            records: Vec::new(),
        },
    }
}
