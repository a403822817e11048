//! Fetch: reads batches from the partitions of a consumer, and waits if there are none.
//!
//! ```text
//! request ──▶ session   updates the partitions that the connection keeps (`assignment`)
//!         ──▶ poll      gives those that may have changed to the fetch engine, or waits for a change
//!         ──▶ respond   with all partitions, or in a session with those that have changed
//! ```
//!
//! Design: `docs/dev/design/fetch-sessions.md`.

mod assignment;
mod forwarded;
mod hole;
pub(crate) mod messages;
mod poll;
pub(crate) mod session;
mod slot;

use std::collections::HashMap;
use std::time::Duration;

use carnax_frontend_base::access::Caller;
use carnax_frontend_log::fetch::Fetched;
use carnax_frontend_log::fetch::memory::MemoryPermit;
use carnax_kafka::KafkaError;
use carnax_kafka::message::Throttled;
use carnax_kafka::message::fetch::{FetchRequest, FetchResponse, FetchedPartition, NO_SESSION_ID};
use carnax_rpc::acl::{Operation, Resource};
use futures::FutureExt;
use tokio::time::Instant;

use self::assignment::Assignment;
use self::hole::FinalHole;
use self::poll::{Poll, Reader, reported};
use self::session::FetchSession;
use self::slot::Slot;
use crate::server::KafkaServer;
use crate::throttle;

/// What a request has found out. The other partitions have not changed since the last response.
#[derive(Default)]
struct Outcome {
    partitions: HashMap<Slot, FetchedPartition>,
    memory: Option<MemoryPermit>,
    throttle_time_ms: i32,
}

/// Fetches records. A long poll ends early when `interrupt` completes.
///
/// Cancellation: the session ends.
pub(crate) async fn fetch(
    server: &KafkaServer,
    caller: &Caller,
    kept: &FetchSession,
    version: i16,
    request: FetchRequest,
    interrupt: impl Future<Output = ()> + Send,
) -> (Throttled<FetchResponse>, Option<MemoryPermit>) {
    let arrived = Instant::now();
    let mark = server.services.fetch.feed.mark();
    let mut session = match kept.begin(server, version, &request) {
        Ok(session) => session,
        Err(error) => {
            let response = FetchResponse { error, session_id: NO_SESSION_ID, topics: Vec::new() };
            return (Throttled { response, throttle_time_ms: 0 }, None);
        }
    };

    let checks_all_topics = session.begins_check_of_topics(arrived);
    let final_hole = FinalHole::of(version, &request);
    let reader = Reader { server, caller, request: &request, final_hole, arrived, mark, checks_all_topics };
    let Outcome { partitions, memory, throttle_time_ms } =
        Box::pin(read(reader, &mut session.assignment, interrupt)).await;

    let topics = session.assignment.respond(partitions, session.is_full_request);
    let response = FetchResponse { error: KafkaError::None, session_id: session.id, topics };
    kept.end(session);
    (Throttled { response, throttle_time_ms }, memory)
}

async fn read(
    reader: Reader<'_>,
    assignment: &mut Assignment,
    interrupt: impl Future<Output = ()> + Send,
) -> Outcome {
    let Reader { server, caller, request, final_hole, .. } = reader;
    let redirecting = &server.hand_over.redirecting;
    if redirecting.is_cancelled() {
        return without_records(assignment, |slot| empty(slot.index, KafkaError::NotLeaderOrFollower));
    }

    let topics = if reader.checks_all_topics { assignment.all_topics() } else { assignment.due_topics() };
    reader.look_up(assignment, topics).await;
    if let Some(referral) = refer_to_zone(server, &request.rack_id, assignment).await {
        return referral;
    }
    if let Err(error) = charge_request(server, caller, assignment).await {
        let failed = |slot: &Slot| empty(slot.index, assignment.topic(&slot.topic).err().unwrap_or(error));
        let refusal = without_records(assignment, failed);
        return Outcome { throttle_time_ms: throttle_time_ms(server, caller, assignment), ..refusal };
    }

    let stop = async {
        let draining = &server.services.fetch.draining;
        redirecting.run_until_cancelled(draining.run_until_cancelled(interrupt)).await;
    };
    let (mut results, memory) = Poll::new(reader, assignment, stop.boxed()).run().await;
    forwarded::raise_ends(server, request.isolation_level, &mut results).await;

    let mut partitions = HashMap::from_iter(results.into_iter().map(|(slot, result)| {
        let partition = match result {
            Ok((_, fetched)) => with_records(slot.index, *fetched, final_hole),
            Err(error) => empty(slot.index, error),
        };
        (slot, partition)
    }));
    if caller.needs_recheck(reader.arrived.elapsed()) {
        partitions.extend(revoked(server, caller, assignment).await);
    }
    Outcome { partitions, memory, throttle_time_ms: throttle_time_ms(server, caller, assignment) }
}

/// Refers a client to the frontends in its zone, if there are any and this is none of them.
async fn refer_to_zone(server: &KafkaServer, zone: &str, assignment: &Assignment) -> Option<Outcome> {
    let brokers = server.brokers.get().await;
    if zone.is_empty() || server.brokers.zone() == Some(zone) || !brokers.has_zone(zone) {
        return None;
    }
    // Errors are reported with the response to a usual fetch.
    if assignment.topics().any(|(_, topic)| topic.is_err()) {
        return None;
    }

    Some(without_records(assignment, |slot| {
        let partition = assignment.topic(&slot.topic).ok().zip(u32::try_from(slot.index).ok());
        let preferred_broker = partition.map(|(topic, index)| brokers.leader(topic.id, index, Some(zone)));
        FetchedPartition { preferred_broker, ..empty(slot.index, KafkaError::None) }
    }))
}

/// Waits until the quotas allow the request, and counts it.
async fn charge_request(
    server: &KafkaServer,
    caller: &Caller,
    assignment: &Assignment,
) -> Result<(), KafkaError> {
    let quotas = &server.services.fetch.quotas;
    let topics = assignment.charged_topics();
    let charge = || quotas.charge_fetch_request(caller.account(), topics.iter().map(|topic| &**topic));
    throttle::wait(Duration::MAX, charge).await.map_err(|problem| reported(server, &problem))
}

fn throttle_time_ms(server: &KafkaServer, caller: &Caller, assignment: &Assignment) -> i32 {
    let quotas = &server.services.fetch.quotas;
    let topics = assignment.charged_topics();
    let exceeded = topics.iter().filter_map(|topic| quotas.fetch_bytes_max(caller.account(), topic).err());
    exceeded.map(|problem| throttle::time_ms(&problem)).max().unwrap_or(0)
}

/// The errors of the partitions for which the permission was revoked during a long poll.
async fn revoked(
    server: &KafkaServer,
    caller: &Caller,
    assignment: &Assignment,
) -> Vec<(Slot, FetchedPartition)> {
    let current = server.authenticate_again(Some(caller)).await;

    let mut refused = Vec::new();
    for (key, topic) in assignment.topics() {
        let Ok(topic) = topic else { continue };
        let allowed = match &current {
            Ok(current) => current.check(Operation::Read, Resource::Topic(topic.name.as_str())),
            Err(problem) => Err(problem.clone()),
        };
        if let Err(problem) = allowed {
            let error = reported(server, &problem);
            refused.extend(assignment.slots_of(key).map(|slot| (slot.clone(), empty(slot.index, error))));
        }
    }
    refused
}

/// Calls `partition` for all of them.
fn without_records(assignment: &Assignment, partition: impl Fn(&Slot) -> FetchedPartition) -> Outcome {
    let partitions = assignment.slots().map(|slot| (slot.clone(), partition(&slot))).collect();
    Outcome { partitions, ..Outcome::default() }
}

fn with_records(partition_index: i32, fetched: Fetched, final_hole: FinalHole) -> FetchedPartition {
    FetchedPartition {
        partition_index,
        error: KafkaError::None,
        high_watermark: fetched.end_offset.as_i64(),
        last_stable_offset: fetched.stable_offset.as_i64(),
        log_start_offset: fetched.log_start.as_i64(),
        preferred_broker: None,
        records: if final_hole.has_batches(&fetched) {
            final_hole.write_batches(fetched)
        } else {
            Vec::new()
        },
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
