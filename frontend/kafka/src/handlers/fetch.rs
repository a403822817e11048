//! Fetch: reads batches from several partitions with one metadata query and one long poll.

mod forwarded;
mod hole;
pub(crate) mod messages;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use carnax_core::limits;
use carnax_core::offset::Offset;
use carnax_core::problem::Problem;
use carnax_frontend_base::access::{CACHE_TTL, Caller};
use carnax_frontend_base::metadata_client::topics::Topic;
use carnax_frontend_log::fetch::idle::IdlePartitions;
use carnax_frontend_log::fetch::memory::MemoryPermit;
use carnax_frontend_log::fetch::{self, Fetched, ResponseSize, Visibility};
use carnax_kafka::KafkaError;
use carnax_kafka::message::fetch::{
    FetchPartition, FetchRequest, FetchResponse, FetchTopic, FetchedPartition, FetchedTopic,
};
use carnax_kafka::message::{IsolationLevel, Throttled};
use carnax_rpc::FetchFrom;
use carnax_rpc::acl::{Operation, Resource};
use futures::FutureExt;
use tokio::time::Instant;

use self::hole::FinalHole;
use super::topic_lookup::{TopicKey, existing_partition, find_all};
use crate::server::{KafkaServer, report};
use crate::{error, throttle};

/// The epochs of a request that names all of its partitions: with and without the wish for a session.
const FULL_FETCH_EPOCHS: [i32; 2] = [0, -1];

type Topics<'a> = BTreeMap<TopicKey<'a>, Result<Arc<Topic>, KafkaError>>;
type Results = Vec<Result<Fetched, KafkaError>>;

/// The partitions of one entry of the request.
struct Wanted<'a> {
    key: TopicKey<'a>,
    entry: &'a FetchTopic,
    partitions: Vec<FetchPartition>,
}

/// The client of a request.
#[derive(Clone, Copy)]
struct Reader<'a> {
    server: &'a KafkaServer,
    caller: &'a Caller,
    idle: &'a IdlePartitions,
    final_hole: FinalHole,
}

/// Fetches records. A long poll ends early when `interrupt` completes.
pub(crate) async fn fetch(
    server: &KafkaServer,
    caller: &Caller,
    idle: &IdlePartitions,
    version: i16,
    request: FetchRequest,
    interrupt: impl Future<Output = ()> + Send,
) -> (Throttled<FetchResponse>, Option<MemoryPermit>) {
    let without_records = |response| (Throttled { response, throttle_time_ms: 0 }, None);
    if !FULL_FETCH_EPOCHS.contains(&request.session_epoch) {
        let error = KafkaError::FetchSessionIdNotFound;
        return without_records(FetchResponse { error, topics: Vec::new() });
    }
    let wanted = without_repeated(&request.topics);
    let redirecting = &server.hand_over.redirecting;
    if redirecting.is_cancelled() {
        return without_records(response(&wanted, |_, index| empty(index, KafkaError::NotLeaderOrFollower)));
    }
    let started = Instant::now();
    let topics = find_topics(server, caller, &wanted).await;
    if let Some(response) = refer_to_zone(server, &request.rack_id, &wanted, &topics).await {
        return without_records(response);
    }
    let interrupt = async {
        redirecting.run_until_cancelled(interrupt).await;
    };
    let final_hole = FinalHole::of(version, &request);
    let reader = Reader { server, caller, idle, final_hole };
    let (mut results, memory) = reader.fetch_all(&request, &wanted, &topics, interrupt).await;
    if topics.values().flatten().any(|topic| topic.may_lack_forwarded_records()) {
        let mut partitions = Vec::with_capacity(results.len());
        for one in &wanted {
            let topic = topics[&one.key].as_deref().ok();
            partitions.extend(one.partitions.iter().map(|partition| (topic, partition.partition)));
        }
        Box::pin(forwarded::raise_ends(server, request.isolation_level, partitions, &mut results)).await;
    }
    // The permissions may have been revoked during a long poll.
    let current = match started.elapsed() >= CACHE_TTL {
        true => server.authenticate_again(Some(caller)).await,
        false => Ok(caller.clone()),
    };
    let still_allowed = |key| {
        let name = topics[&key].as_ref().map_err(|error| *error)?.name.as_str();
        let current = current.as_ref().map_err(|problem| reported(server, problem))?;
        current.check(Operation::Read, Resource::Topic(name)).map_err(|problem| reported(server, &problem))
    };
    let quota =
        |topic: &Arc<Topic>| server.services.fetch.quotas.fetch_bytes_max(caller.account(), topic).err();
    let exceeded = topics.values().flatten().filter_map(quota);
    let throttle_time_ms = exceeded.map(|problem| throttle::time_ms(&problem)).max().unwrap_or(0);
    let mut results = results.into_iter();
    let response = response(&wanted, |key, index| {
        let result = results.next().unwrap_or(Err(KafkaError::UnknownServerError));
        match result.and_then(|fetched| still_allowed(key).map(|()| fetched)) {
            Ok(fetched) => with_records(index, fetched, final_hole),
            Err(error) => empty(index, error),
        }
    });
    (Throttled { response, throttle_time_ms }, memory)
}

fn without_repeated(entries: &[FetchTopic]) -> Vec<Wanted<'_>> {
    let mut named = BTreeMap::<TopicKey<'_>, BTreeSet<i32>>::new();
    let mut wanted = Vec::with_capacity(entries.len());
    for entry in entries {
        let key = TopicKey::new(&entry.topic, entry.topic_id);
        let named = named.entry(key).or_default();
        let mut partitions = entry.partitions.clone();
        partitions.retain(|one| named.insert(one.partition));
        if !partitions.is_empty() {
            wanted.push(Wanted { key, entry, partitions });
        }
    }
    wanted
}

/// Refers a client to the frontends in its zone, if there are any and this is none of them.
async fn refer_to_zone(
    server: &KafkaServer,
    zone: &str,
    wanted: &[Wanted<'_>],
    found: &Topics<'_>,
) -> Option<FetchResponse> {
    let brokers = server.brokers.get().await;
    if zone.is_empty() || server.brokers.zone() == Some(zone) || !brokers.has_zone(zone) {
        return None;
    }
    let ids: BTreeMap<_, _> =
        found.iter().filter_map(|(key, topic)| Some((*key, topic.as_ref().ok()?.id))).collect();
    // Errors are reported with the response to a usual fetch.
    (ids.len() == found.len()).then(|| {
        response(wanted, |key, index| FetchedPartition {
            preferred_broker: u32::try_from(index)
                .ok()
                .map(|index| brokers.leader(ids[&key], index, Some(zone))),
            ..empty(index, KafkaError::None)
        })
    })
}

async fn find_topics<'a>(server: &KafkaServer, caller: &Caller, wanted: &[Wanted<'a>]) -> Topics<'a> {
    let mut last_partitions = BTreeMap::<TopicKey<'a>, i32>::new();
    for Wanted { key, partitions, .. } in wanted {
        let last = last_partitions.entry(*key).or_default();
        *last = partitions.iter().map(|partition| partition.partition).fold(*last, i32::max);
    }

    let keys = Vec::from_iter(last_partitions);
    let found = find_all(server, caller, Operation::Read, &keys).await;
    let mut topics = Topics::new();
    for ((key, _), found) in keys.into_iter().zip(found) {
        topics.insert(key, found.map_err(|problem| key.error(problem.code, reported(server, &problem))));
    }
    topics
}

impl Reader<'_> {
    /// The result for each partition, in the order of the request.
    async fn fetch_all(
        self,
        request: &FetchRequest,
        wanted: &[Wanted<'_>],
        topics: &Topics<'_>,
        interrupt: impl Future<Output = ()> + Send,
    ) -> (Results, Option<MemoryPermit>) {
        let Self { server, caller, .. } = self;
        let visibility = match request.isolation_level {
            IsolationLevel::ReadCommitted => Visibility::CommittedAndEnd,
            IsolationLevel::ReadUncommitted => Visibility::Uncommitted,
        };
        let mut requests = Vec::new();
        let mut checked = Vec::new();
        for Wanted { key, partitions, .. } in wanted {
            let found = topics[key].as_ref().map_err(|error| *error);
            for partition in partitions {
                let valid =
                    found.and_then(|topic| partition_request(caller, *key, topic, *partition, visibility));
                checked.push(valid.map(|valid| requests.push(valid)).map(|()| *key));
            }
        }
        let all_fail = |problem: &Problem| -> Results {
            let error = reported(server, problem);
            checked.iter().map(|checked| Err(checked.err().unwrap_or(error))).collect()
        };
        let fetch = &server.services.fetch;
        let charge = || {
            fetch
                .quotas
                .charge_fetch_request(caller.account(), topics.values().flatten().map(|topic| &**topic))
        };
        if let Err(problem) = throttle::wait(Duration::MAX, charge).await {
            return (all_fail(&problem), None);
        }
        let wait = match requests.len() == checked.len() && request.min_bytes > 0 {
            true => Duration::from_millis(u64::try_from(request.max_wait_ms).unwrap_or(0)),
            // Errors are reported at once, and no bytes are enough for a minimum of 0.
            false => Duration::ZERO,
        };
        let size = ResponseSize {
            min_bytes: u64::try_from(request.min_bytes).unwrap_or(0),
            max_bytes: bytes_max(request.max_bytes),
            strict_max_bytes: Some(u64::try_from(request.max_bytes).unwrap_or(0)),
        };
        let wait = wait.min(limits::FETCH_WAIT_MAX);
        match self.poll(requests, size, wait, interrupt).await {
            Ok((results, memory)) => {
                let mut results = results.into_iter();
                let result = |checked: &Result<TopicKey<'_>, KafkaError>| -> Result<Fetched, KafkaError> {
                    let key = (*checked)?;
                    let result = results.next().ok_or(KafkaError::UnknownServerError)?;
                    result.map_err(|problem| key.error(problem.code, reported(server, &problem)))
                };
                (checked.iter().map(result).collect(), memory)
            }
            Err(problem) => (all_fail(&problem), None),
        }
    }

    /// Reads the partitions. A hole at the end of one ends the wait only if the client gets a marker for it.
    async fn poll(
        self,
        mut requests: Vec<fetch::FetchRequest>,
        size: ResponseSize,
        wait: Duration,
        interrupt: impl Future<Output = ()> + Send,
    ) -> Result<(Vec<Result<Fetched, Problem>>, Option<MemoryPermit>), Problem> {
        let (fetch, idle) = (&self.server.services.fetch, Some(self.idle));
        if self.final_hole == FinalHole::Marker {
            return Ok(fetch
                .fetch_partitions(requests, size, wait, idle, Box::pin(interrupt))
                .await?
                .into_results());
        }
        let (end, interrupt) = (Instant::now() + wait, interrupt.shared());
        loop {
            let wait = end.saturating_duration_since(Instant::now());
            let fetched = fetch
                .fetch_partitions(requests.clone(), size, wait, idle, Box::pin(interrupt.clone()))
                .await?;
            let (results, memory) = fetched.into_results();
            if wait.is_zero() || !advance_past_holes(&mut requests, &results) {
                return Ok((results, memory));
            }
        }
    }
}

/// Returns whether the results have nothing but holes, and at least one. The requests then start after them.
fn advance_past_holes(requests: &mut [fetch::FetchRequest], results: &[Result<Fetched, Problem>]) -> bool {
    let mut has_advanced = false;
    for (request, result) in requests.iter_mut().zip(results) {
        let Some(fetched) = result.as_ref().ok().filter(|fetched| fetched.batches.is_empty()) else {
            return false;
        };
        let next = FetchFrom::Offset(fetched.next_offset);
        has_advanced |= request.from != next;
        (request.from, request.topic_id) = (next, Some(fetched.topic_id));
    }
    has_advanced
}

fn partition_request(
    caller: &Caller,
    key: TopicKey<'_>,
    topic: &Topic,
    partition: FetchPartition,
    visibility: Visibility,
) -> Result<fetch::FetchRequest, KafkaError> {
    let FetchPartition { partition, fetch_offset, partition_max_bytes } = partition;
    let partition = existing_partition(topic.partition_count, partition)?;
    let offset = u64::try_from(fetch_offset).map_err(|_| KafkaError::OffsetOutOfRange)?;
    let topic_id = matches!(key, TopicKey::Id(_)).then_some(topic.id);
    Ok(fetch::FetchRequest {
        visibility,
        max_bytes: bytes_max(partition_max_bytes),
        max_records: limits::FETCH_RECORDS_MAX,
        skips_holes: true,
        token: caller.account().cloned(),
        ..fetch::FetchRequest::new(topic.name.clone(), topic_id, partition, FetchFrom::Offset(Offset(offset)))
    })
}

fn bytes_max(requested: i32) -> u64 {
    u64::try_from(requested).unwrap_or(0).clamp(1, limits::FETCH_BYTES_MAX)
}

fn reported(server: &KafkaServer, problem: &Problem) -> KafkaError {
    report(server, "Fetch", problem);
    error::fetch(problem.code)
}

/// Calls `partition` for each one that is wanted, in order.
fn response<'a>(
    wanted: &[Wanted<'a>],
    mut partition: impl FnMut(TopicKey<'a>, i32) -> FetchedPartition,
) -> FetchResponse {
    let topics = wanted.iter().map(|Wanted { key, entry, partitions }| FetchedTopic {
        topic: entry.topic.clone(),
        topic_id: entry.topic_id,
        partitions: partitions.iter().map(|one| partition(*key, one.partition)).collect(),
    });
    FetchResponse { error: KafkaError::None, topics: topics.collect() }
}

fn with_records(partition_index: i32, fetched: Fetched, final_hole: FinalHole) -> FetchedPartition {
    FetchedPartition {
        partition_index,
        error: KafkaError::None,
        high_watermark: fetched.end_offset.as_i64(),
        last_stable_offset: fetched.stable_offset.as_i64(),
        log_start_offset: fetched.log_start.as_i64(),
        preferred_broker: None,
        records: final_hole.write_batches(fetched),
    }
}

fn empty(partition_index: i32, error: KafkaError) -> FetchedPartition {
    FetchedPartition {
        partition_index,
        error,
        high_watermark: -1,
        last_stable_offset: -1,
        log_start_offset: -1,
        preferred_broker: None,
        records: Vec::new(),
    }
}
