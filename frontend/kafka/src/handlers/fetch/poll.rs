//! The long poll of one request: reads the due partitions until there is something to report, or the wait ends.
//!
//! Invariant: the results and the idle partitions together show everything that was acknowledged before the request.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use carnax_core::id::TopicPartition;
use carnax_core::limits;
use carnax_core::offset::Offset;
use carnax_core::problem::Problem;
use carnax_frontend_base::access::Caller;
use carnax_frontend_base::health::requests::intended_wait;
use carnax_frontend_base::metadata_client::feed::{CONFIRMATION_DELAY, Mark};
use carnax_frontend_base::metadata_client::topics::Topic;
use carnax_frontend_log::fetch::memory::MemoryPermit;
use carnax_frontend_log::fetch::{self, Fetched, ResponseSize, Visibility};
use carnax_kafka::KafkaError;
use carnax_kafka::message::IsolationLevel;
use carnax_kafka::message::fetch::{FetchPartition, FetchRequest};
use carnax_rpc::FetchFrom;
use carnax_rpc::acl::Operation;
use futures::FutureExt;
use futures::future::{BoxFuture, Shared};
use tokio::sync::Notify;
use tokio::time::Instant;

use super::assignment::{Assignment, DuePartition};
use super::hole::FinalHole;
use super::slot::{Key, Slot};
use crate::handlers::topic_lookup::{existing_partition, find_all};
use crate::server::{KafkaServer, report};
use crate::{error, throttle};

/// The last result of each partition that was read.
///
/// A request can cause 200,000 errors. The box keeps them small, and a hash map is one allocation that goes back to the system,
/// whereas the allocator keeps the nodes of a tree for the thread that has made them.
pub(super) type Results = HashMap<Slot, Result<(Arc<Topic>, Box<Fetched>), KafkaError>>;

/// A request and its client.
#[derive(Clone, Copy)]
pub(super) struct Reader<'a> {
    pub(super) server: &'a KafkaServer,
    pub(super) caller: &'a Caller,
    pub(super) request: &'a FetchRequest,
    pub(super) final_hole: FinalHole,
    pub(super) arrived: Instant,
    /// The arrival, for the commit feed.
    pub(super) mark: Mark,
    /// Whether all topics are looked up before the poll. Otherwise each read looks up its own.
    pub(super) checks_all_topics: bool,
}

pub(super) struct Poll<'a> {
    reader: Reader<'a>,
    assignment: &'a mut Assignment,
    end: Instant,
    /// Ends the wait early.
    stop: Shared<BoxFuture<'a, ()>>,
    results: Results,
    memory: Option<MemoryPermit>,
    /// Whether a result ends the wait.
    has_news: bool,
    /// The partitions that are idle only during this request, because not all of their changes are reported.
    expiring: BTreeSet<Slot>,
}

/// A partition that is given to the fetch engine.
struct Read {
    slot: Slot,
    topic: Arc<Topic>,
    offset: i64,
    reports_all_changes: bool,
}

impl<'a> Poll<'a> {
    pub(super) fn new(reader: Reader<'a>, assignment: &'a mut Assignment, stop: BoxFuture<'a, ()>) -> Self {
        let FetchRequest { min_bytes, max_wait_ms, .. } = *reader.request;
        // No bytes are enough for a minimum of 0.
        let wait_ms = if min_bytes > 0 && !assignment.is_empty() { max_wait_ms } else { 0 };
        let wait = Duration::from_millis(u64::try_from(wait_ms).unwrap_or(0));
        Self {
            reader,
            assignment,
            end: Instant::now() + wait.min(limits::FETCH_WAIT_MAX),
            stop: stop.shared(),
            results: Results::new(),
            memory: None,
            has_news: false,
            expiring: BTreeSet::new(),
        }
    }

    /// Returns the results and the memory of their records.
    pub(super) async fn run(mut self) -> (Results, Option<MemoryPermit>) {
        let Reader { server, arrived, mark, .. } = self.reader;
        self.assignment.take_changes();
        // A read is current by itself. Only what is known from earlier requests needs a confirmation of the feed.
        let mut is_current = !self.assignment.has_idle();

        loop {
            // An idle poll delays its confirmation, because one for another request probably serves it as well.
            if !self.assignment.has_due() {
                let confirmation = arrived + CONFIRMATION_DELAY;
                self.wait_until(if is_current { self.end } else { self.end.min(confirmation) }).await;
            }
            if !is_current {
                server.services.fetch.feed.confirm(mark).await;
                is_current = true;
            }

            let wait = self.remaining_wait();
            self.assignment.take_changes();
            self.read_due(wait).await;
            if self.has_news || wait.is_zero() {
                break;
            }
        }

        for slot in self.expiring {
            self.assignment.mark(slot);
        }
        (self.results, self.memory)
    }

    fn remaining_wait(&self) -> Duration {
        if self.stop.peek().is_some() {
            return Duration::ZERO;
        }
        self.end.saturating_duration_since(Instant::now())
    }

    async fn wait_until(&mut self, end: Instant) {
        if end <= Instant::now() {
            return;
        }
        let _waiting = intended_wait();
        tokio::select! {
            biased;
            () = self.stop.clone() => {}
            () = self.assignment.idle_partition_changes() => {}
            () = tokio::time::sleep_until(end) => {}
        }
    }

    /// Reads the due partitions. They stay due if an idle one changes while the engine waits for `min_bytes`.
    async fn read_due(&mut self, wait: Duration) {
        if !self.assignment.has_due() {
            return;
        }
        if !self.reader.checks_all_topics {
            let topics = self.assignment.due_topics();
            self.reader.look_up(self.assignment, topics).await;
        }
        self.reader.wait_for_quotas(self.assignment.charged_topics()).await;

        let (reads, requests) = self.begin_reads();
        // Only the engine can count bytes without reading them. Errors are reported at once.
        let needs_more = self.reader.request.min_bytes > 1 && !self.has_news && !wait.is_zero();
        let wait = if needs_more { self.remaining_wait() } else { Duration::ZERO };

        match self.call_engine(requests, wait).await {
            Some(Ok((results, memory))) => {
                self.memory = memory;
                for (read, result) in reads.into_iter().zip(results) {
                    self.end_read(read, result);
                }
            }
            Some(Err(problem)) => {
                let error = reported(self.reader.server, &problem);
                for read in reads {
                    self.fail(read.slot, error);
                }
            }
            None => {
                for read in reads {
                    self.assignment.mark(read.slot);
                }
            }
        }
    }

    /// Registers the due partitions with the feed before they are read, so that no later change is missed.
    fn begin_reads(&mut self) -> (Vec<Read>, Vec<fetch::FetchRequest>) {
        let feed = &self.reader.server.services.fetch.feed;
        let mut reads = Vec::new();
        let mut requests = Vec::new();
        for DuePartition { slot, topic, wanted, .. } in self.assignment.take_due() {
            let valid = topic
                .and_then(|topic| Ok((self.reader.partition_request(&slot.topic, &topic, wanted)?, topic)));
            let (mut request, topic) = match valid {
                Ok(valid) => valid,
                Err(error) => {
                    self.assignment.watch(&slot, None);
                    self.fail(slot, error);
                    continue;
                }
            };

            // An earlier read of this poll has found only a hole, for which the client gets no marker.
            if let Some(Ok((_, last))) = self.results.get(&slot)
                && last.next_offset.as_i64() > wanted.fetch_offset
            {
                request.from = FetchFrom::Offset(last.next_offset);
                request.topic_id = Some(last.topic_id);
            }

            let on = TopicPartition { topic: topic.id, partition: request.partition };
            let is_watched = self.assignment.watch(&slot, Some(on));
            // The end of a forwarding mirror is that of its source.
            let reports_all_changes = is_watched && feed.has_tail(on) && !topic.may_lack_forwarded_records();
            reads.push(Read { slot, topic, offset: wanted.fetch_offset, reports_all_changes });
            requests.push(request);
        }
        (reads, requests)
    }

    /// Returns `None` if an idle partition has changed during the wait, because its bytes count as well.
    async fn call_engine(
        &mut self,
        requests: Vec<fetch::FetchRequest>,
        wait: Duration,
    ) -> Option<Result<(Vec<Result<Fetched, Problem>>, Option<MemoryPermit>), Problem>> {
        let Reader { server, request, mark, .. } = self.reader;
        let size = ResponseSize {
            min_bytes: u64::try_from(request.min_bytes).unwrap_or(0),
            max_bytes: bytes_max(request.max_bytes),
            strict_max_bytes: Some(u64::try_from(request.max_bytes).unwrap_or(0)),
            max_records: None,
        };

        // The engine polls its interrupt only while it waits, so the restart abandons no read.
        let restart = Notify::new();
        let stop = self.stop.clone();
        let assignment = &mut *self.assignment;
        let interrupt = async {
            tokio::select! {
                biased;
                () = stop => {}
                () = assignment.idle_partition_changes(), if !wait.is_zero() => {
                    restart.notify_one();
                    std::future::pending::<()>().await;
                }
            }
        };

        let fetching = server.services.fetch.fetch_partitions(requests, size, wait, mark, interrupt.boxed());
        tokio::select! {
            biased;
            () = restart.notified() => None,
            fetched = fetching => Some(fetched.map(|fetched| fetched.into_results())),
        }
    }

    fn end_read(&mut self, read: Read, result: Result<Fetched, Problem>) {
        let Read { slot, topic, offset, reports_all_changes } = read;
        let fetched = match result {
            Ok(fetched) => fetched,
            Err(problem) => {
                let error = slot.topic.borrowed().error(problem.code, reported(self.reader.server, &problem));
                return self.fail(slot, error);
            }
        };

        let has_nothing =
            !self.reader.final_hole.has_batches(&fetched) && fetched.next_offset >= fetched.high_watermark;
        let idle_offset = if has_nothing { offset } else { fetched.high_watermark.as_i64() };
        self.assignment.settle(&slot, idle_offset);

        // If the name now refers to another topic, the next request registers for that one.
        let is_recreated = fetched.topic_id != topic.id;
        self.has_news |= !has_nothing || is_recreated;
        // A reader may be ahead of a mirror's copy, but only until the promotion, which need not change the partition.
        let is_ahead = fetched.start > fetched.end_offset;
        if is_recreated || is_ahead || !reports_all_changes {
            self.expiring.insert(slot.clone());
        }
        self.results.insert(slot, Ok((topic, Box::new(fetched))));
    }

    fn fail(&mut self, slot: Slot, error: KafkaError) {
        self.has_news = true;
        self.assignment.mark(slot.clone());
        self.results.insert(slot, Err(error));
    }
}

impl Reader<'_> {
    /// Finds topics, and checks the permissions on them. Each one comes with its highest partition.
    pub(super) async fn look_up(self, assignment: &mut Assignment, topics: Vec<Slot>) {
        let keys = Vec::from_iter(topics.iter().map(|last| (last.topic.borrowed(), last.index)));
        let found = find_all(self.server, self.caller, Operation::Read, &keys).await;
        for (Slot { topic: key, .. }, found) in topics.iter().zip(found) {
            let error =
                |problem: Problem| key.borrowed().error(problem.code, reported(self.server, &problem));
            assignment.set_topic(key, found.map_err(error));
        }
    }

    /// Other clients may have exceeded a quota during the poll. The engine would refuse the read, but Kafka delays it.
    async fn wait_for_quotas(self, topics: Vec<Arc<Topic>>) {
        let quotas = &self.server.services.fetch.quotas;
        let account = self.caller.account();
        let check = || topics.iter().try_for_each(|topic| quotas.fetch_bytes_max(account, topic).map(drop));
        let _ = throttle::wait(throttle::WAIT_MAX.saturating_sub(self.arrived.elapsed()), check).await;
    }

    fn partition_request(
        self,
        key: &Key,
        topic: &Topic,
        wanted: FetchPartition,
    ) -> Result<fetch::FetchRequest, KafkaError> {
        let partition = existing_partition(topic.partition_count, wanted.partition)?;
        let offset = u64::try_from(wanted.fetch_offset).map_err(|_| KafkaError::OffsetOutOfRange)?;
        let from = FetchFrom::Offset(Offset(offset));
        let topic_id = matches!(key, Key::Id(_)).then_some(topic.id);
        Ok(fetch::FetchRequest {
            visibility: match self.request.isolation_level {
                IsolationLevel::ReadCommitted => Visibility::CommittedAndEnd,
                IsolationLevel::ReadUncommitted => Visibility::Uncommitted,
            },
            max_bytes: bytes_max(wanted.partition_max_bytes),
            max_records: limits::FETCH_RECORDS_MAX,
            skips_holes: true,
            token: self.caller.account().cloned(),
            ..fetch::FetchRequest::new(topic.name.clone(), topic_id, partition, from)
        })
    }
}

pub(super) fn reported(server: &KafkaServer, problem: &Problem) -> KafkaError {
    report(server, "Fetch", problem);
    error::fetch(problem.code)
}

fn bytes_max(requested: i32) -> u64 {
    u64::try_from(requested).unwrap_or(0).clamp(1, limits::FETCH_BYTES_MAX)
}
