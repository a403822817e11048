//! ShareFetch: settles the acknowledgements of a request, then leases records from the partitions of its session.

use std::collections::BTreeMap;
use std::pin::pin;
use std::time::Duration;

use carnax_core::error_code::ErrorCode;
use carnax_core::id::TopicPartition;
use carnax_core::limits;
use carnax_core::problem::Problem;
use carnax_core::record::set_leader_epoch;
use carnax_frontend_base::access::Caller;
use carnax_frontend_base::health::requests::intended_wait;
use carnax_frontend_log::fetch::memory::MemoryPermit;
use carnax_frontend_log::queue::read::DeliveredRange;
use carnax_frontend_log::queue::{ReceiveOptions, Received};
use carnax_kafka::KafkaError;
use carnax_kafka::message::share::records::{
    AcquiredRecords, CLOSE_SESSION, OPEN_SESSION, ShareFetchRequest, ShareFetchResponse,
    ShareFetchedPartition,
};
use carnax_rpc::acl::{Operation, Resource};
use futures::future::{FusedFuture, FutureExt};
use tokio::time::{Instant, timeout_at};

use super::super::consumer::invalid;
use super::acknowledge::{self, Settled};
use super::session::{Member, ShareSession};
use super::topics::{self, PartitionKey, Topics};
use crate::error::Refusal;
use crate::incoming::Incoming;
use crate::server::{KafkaServer, report};

/// Clients do not validate offsets without a leader epoch.
const NO_LEADER_EPOCH: i32 = -1;

/// A valid request.
struct Fetch<'a> {
    server: &'a KafkaServer,
    caller: &'a Caller,
    request: &'a ShareFetchRequest,
    member: Member,
    topics: Topics,
    started: Instant,
}

/// A response in the making.
struct Answer {
    partitions: BTreeMap<PartitionKey, ShareFetchedPartition>,
    lease_ms: i32,
    memory: Option<MemoryPermit>,
}

/// Acknowledgements are applied even if the client has closed the connection. A long poll ends early when `interrupt`
/// completes.
pub(crate) async fn fetch(
    server: &KafkaServer,
    caller: &Caller,
    (session, incoming): (&ShareSession, &Incoming),
    request: &ShareFetchRequest,
    interrupt: impl Future<Output = ()> + Send,
) -> (ShareFetchResponse, Option<MemoryPermit>) {
    let started = Instant::now();
    let (member, wanted) = match enter_session(server, caller, session, request).await {
        Ok(entered) => entered,
        Err(refusal) => {
            // The next request of the client would assume that this one has changed the partitions.
            session.close(server).await;
            if refusal.error == KafkaError::ShareSessionLimitReached {
                let _waiting = intended_wait();
                let _ = timeout_at(started + wait(request), interrupt).await;
            }
            return (refused(refusal), None);
        }
    };
    let all: Vec<PartitionKey> =
        topics::named(&request.topics).map(|(key, _)| key).chain(wanted.clone()).collect();
    let topics = Topics::find(server, caller, &all).await;
    let settled = acknowledge::settle(server, &member, &topics, &request.topics, request.is_renew_ack).await;
    let mut answer = Answer::new(request, settled);
    if request.share_session_epoch == CLOSE_SESSION {
        session.close(server).await;
    } else if !request.is_renew_ack {
        let fetch = Fetch { server, caller, request, member, topics, started };
        let leasing = Box::pin(fetch.lease(&wanted, &mut answer, interrupt));
        if let Some(received) = incoming.unless_closed(leasing).await.flatten() {
            for leased in &received.partitions {
                session.note_lease(topics::key(leased.on));
                // The batches of the response can have records that are not leased.
                server.services.queues.charge(leased, leased.fetched.bytes(), caller);
            }
            answer.deliver(received);
        }
    }
    let response = ShareFetchResponse {
        error: KafkaError::None,
        error_message: None,
        acquisition_lock_timeout_ms: answer.lease_ms,
        responses: topics::by_topic(answer.partitions),
    };
    (response, answer.memory)
}

/// Checks a request and applies it to the session. Returns the partitions of the session.
async fn enter_session(
    server: &KafkaServer,
    caller: &Caller,
    session: &ShareSession,
    request: &ShareFetchRequest,
) -> Result<(Member, Vec<PartitionKey>), Refusal> {
    let member = Member::check(caller, request.group_id.as_deref(), request.member_id.as_deref())?;
    let sizes = [request.max_wait_ms, request.min_bytes, request.max_bytes, request.max_records];
    if request.is_renew_ack && sizes != [0; 4] {
        return Err(invalid("a fetch that renews leases needs 0 as its wait time and its sizes"));
    }
    if request.share_session_epoch == OPEN_SESSION {
        if topics::named(&request.topics).any(|(_, one)| !one.acknowledgement_batches.is_empty()) {
            return Err(invalid("the first fetch of a session cannot acknowledge records"));
        }
        if session.member().is_some_and(|other| other != member) {
            session.close(server).await;
        }
    }
    let partitions = session.advance(&member, request, &server.share_partitions)?;
    Ok((member, partitions))
}

impl Fetch<'_> {
    /// Leases records, and adds the errors of partitions to the answer.
    async fn lease(
        &self,
        wanted: &[PartitionKey],
        answer: &mut Answer,
        interrupt: impl Future<Output = ()> + Send,
    ) -> Option<Received> {
        let redirecting = &self.server.hand_over.redirecting;
        let mut partitions = Vec::new();
        for key in wanted {
            match self.topics.partition(*key) {
                Ok(_) if redirecting.is_cancelled() => answer.fail(*key, KafkaError::NotLeaderOrFollower),
                Ok(on) => partitions.push(on),
                Err(error) => answer.fail(*key, error),
            }
        }
        if partitions.is_empty() || self.request.max_records <= 0 {
            return None;
        }
        // Errors are reported at once.
        let wait = if partitions.len() == wanted.len() { wait(self.request) } else { Duration::ZERO };
        let interrupt = async {
            redirecting.run_until_cancelled(interrupt).await;
        };
        match self.receive(partitions.clone(), wait, interrupt).await {
            Ok(received) => received,
            Err(problem) => {
                let error = topics::reported(self.server, &problem);
                for on in partitions {
                    answer.fail(topics::key(on), error);
                }
                None
            }
        }
    }

    async fn receive(
        &self,
        partitions: Vec<TopicPartition>,
        wait: Duration,
        interrupt: impl Future<Output = ()> + Send,
    ) -> Result<Option<Received>, Problem> {
        let options = ReceiveOptions {
            attempt: None,
            queue: self.member.queue.clone(),
            holder: Some(self.member.id.clone()),
            partitions: Some(partitions),
            max_messages: self.request.max_records.unsigned_abs(),
            max_bytes: u64::try_from(self.request.max_bytes).unwrap_or(0).clamp(1, limits::FETCH_BYTES_MAX),
            lease_ms: None,
            wait,
            settlements: Vec::new(),
            caller: self.caller,
        };
        let mut interrupt = pin!(interrupt.fuse());
        match self.server.services.queues.receive(options, Box::pin(&mut interrupt)).await {
            Ok(received) => Ok(self.is_still_allowed().await.then_some(received)),
            // The protocol has no error for a quota or a full queue. Clients ask again as soon as they have a response.
            Err(problem) if problem.code == ErrorCode::TooManyRequests => {
                report(self.server, "ShareFetch", &problem);
                if !interrupt.is_terminated() {
                    let _waiting = intended_wait();
                    let _ = timeout_at(self.started + wait, interrupt).await;
                }
                Ok(None)
            }
            Err(problem) => Err(problem),
        }
    }

    /// The permissions may have been revoked during a long poll. The next request then gets the error.
    async fn is_still_allowed(&self) -> bool {
        !self.caller.needs_recheck(self.started.elapsed())
            || self.server.authenticate_again(Some(self.caller)).await.is_ok_and(|caller| {
                caller.may(Operation::Read, Resource::Group(self.member.queue.as_str()))
                    && self.topics.are_readable(&caller)
            })
    }
}

impl Answer {
    /// Clients expect all partitions of their request.
    fn new(request: &ShareFetchRequest, mut settled: Settled) -> Self {
        let mut partitions = BTreeMap::new();
        for (key, _) in topics::named(&request.topics) {
            partitions.entry(key).or_insert_with(|| {
                let (acknowledge_error, acknowledge_error_message) = settled.take(key);
                ShareFetchedPartition { acknowledge_error, acknowledge_error_message, ..empty(key) }
            });
        }
        Self { partitions, lease_ms: settled.lease_ms, memory: None }
    }

    fn partition(&mut self, key: PartitionKey) -> &mut ShareFetchedPartition {
        self.partitions.entry(key).or_insert_with(|| empty(key))
    }

    fn fail(&mut self, key: PartitionKey, error: KafkaError) {
        self.partition(key).error = error;
    }

    fn deliver(&mut self, received: Received) {
        for leased in &received.partitions {
            let partition = self.partition(topics::key(leased.on));
            partition.records =
                leased.fetched.write_batches_with(|header| set_leader_epoch(header, NO_LEADER_EPOCH));
            partition.acquired_records = leased.ranges.iter().map(acquired).collect();
        }
        self.lease_ms = i32::try_from(received.lease_ms).unwrap_or(i32::MAX);
        self.memory = received.memory;
        received.leases.deliver();
    }
}

/// No bytes are enough for a minimum of 0.
fn wait(request: &ShareFetchRequest) -> Duration {
    let millis = if request.min_bytes > 0 { u64::try_from(request.max_wait_ms).unwrap_or(0) } else { 0 };
    Duration::from_millis(millis).min(limits::FETCH_WAIT_MAX)
}

fn acquired(range: &DeliveredRange) -> AcquiredRecords {
    AcquiredRecords {
        first_offset: range.offsets.start.as_i64(),
        last_offset: range.offsets.end.as_i64() - 1,
        delivery_count: i16::try_from(range.deliveries).unwrap_or(i16::MAX),
    }
}

fn empty((_, partition_index): PartitionKey) -> ShareFetchedPartition {
    ShareFetchedPartition { partition_index, ..Default::default() }
}

fn refused(refusal: Refusal) -> ShareFetchResponse {
    let (error, error_message) = refusal.into_fields();
    ShareFetchResponse { error, error_message, acquisition_lock_timeout_ms: 0, responses: Vec::new() }
}
