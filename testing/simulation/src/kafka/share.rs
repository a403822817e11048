//! Members of share groups. After any failure, a member closes its connection, and a new one joins.

use std::time::Duration;

use carnax_kafka::KafkaError;
use carnax_kafka::message::consumer_group::TopicIdPartitions;
use carnax_kafka::message::share::group::ShareGroupHeartbeatRequest;
use carnax_kafka::message::share::records::{AcknowledgementBatch, OPEN_SESSION};

use super::brokers::Brokers;
use super::requests::{self, share::ShareMember};
use super::wire::Failure;
use crate::clients::keyed::Decoded;
use crate::history::pipeline::{Action, Lease, Log, Position, Settled, Settlement};
use crate::history::{Recorder, Value};
use crate::hosts::HostResult;
use crate::scenario::Pacing;
use crate::scenario::pipeline::{ENTRIES, QUEUE, TABLE};
use crate::world::{faults_end, now};

const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(1);
const RELEASE: Action = Action::Release(Duration::ZERO);

/// Works on the queue of the pipeline until the faults end, and records its leases as the HTTP workers do.
pub(crate) async fn work(seed: u64, pacing: Pacing, recorder: Recorder) -> HostResult {
    let reads_table = recorder.lock().pipeline.queue.rules.reads_table;
    let mut brokers = Brokers::new(seed, pacing, recorder);
    while now() < faults_end() {
        let log = if reads_table && brokers.random.chance(500) { TABLE } else { ENTRIES[0] };
        let mut session = Session::new(&mut brokers, QUEUE, log.topic);
        while now() < faults_end() && session.work().await.is_ok() {}
    }
    Ok(())
}

/// Rejects the entries in another queue until the faults end.
pub(crate) async fn reject_all(
    queue: &'static str,
    token: Option<String>,
    seed: u64,
    pacing: Pacing,
    recorder: Recorder,
) {
    let mut brokers = Brokers::new(seed, pacing, recorder).restricted_to(token);
    while now() < faults_end() {
        let mut session = Session::new(&mut brokers, queue, ENTRIES[0].topic);
        while now() < faults_end()
            && let Ok(leases) = session.fetch().await
        {
            for lease in leases {
                session.settle(lease.message, Action::Reject).await;
            }
            session.brokers.idle(800).await;
        }
        brokers.idle(800).await;
    }
}

/// Asks for entries with a token that may not read them: as a member or by a fetch.
/// Returns the values that it gets.
pub(crate) async fn ask_for_entries(
    queue: &'static str,
    token: Option<String>,
    seed: u64,
    pacing: Pacing,
    recorder: Recorder,
) -> Vec<Value> {
    let mut brokers = Brokers::new(seed, pacing, recorder).restricted_to(token);
    let topic = ENTRIES[0].topic;
    if brokers.random.chance(500) {
        let leases = Session::new(&mut brokers, queue, topic).fetch().await.unwrap_or_default();
        return leases.iter().map(|lease| lease.record.value).collect();
    }
    let fetched = brokers.ask_any(requests::fetch(topic, 0, 0, 0, Duration::ZERO)).await;
    let records = fetched.map(|fetched| Decoded::new(fetched.batches, 0).keyed()).unwrap_or_default();
    records.iter().map(|(_, record)| record.value).collect()
}

struct Session<'a> {
    brokers: &'a mut Brokers,
    member: ShareMember,
    member_epoch: i32,
    /// The session epoch of the next request.
    epoch: i32,
    assigned: Vec<TopicIdPartitions>,
    /// The last assignment with a topic. The session keeps its partitions, and may deliver from them after an undeletion.
    last_assigned: Vec<TopicIdPartitions>,
    next_heartbeat: Duration,
}

impl<'a> Session<'a> {
    fn new(brokers: &'a mut Brokers, queue: &'static str, topic: &'static str) -> Self {
        brokers.disconnect();
        let member = ShareMember { queue, topic, id: format!("member-{:x}", brokers.random.next()) };
        Self {
            brokers,
            member,
            member_epoch: ShareGroupHeartbeatRequest::JOIN,
            epoch: OPEN_SESSION,
            assigned: Vec::new(),
            last_assigned: Vec::new(),
            next_heartbeat: Duration::ZERO,
        }
    }

    /// Fetches once, and settles the messages in random ways, sometimes after their leases. Or the member vanishes.
    async fn work(&mut self) -> Result<(), Failure> {
        let mut leases = self.fetch().await?;
        let is_slow = !leases.is_empty() && self.brokers.random.chance(150);
        self.brokers.idle(if is_slow { 2_000 } else { 200 }).await;
        let mut is_connected = !self.brokers.random.chance(100);
        for lease in &mut leases {
            self.brokers.recorder.count("deliveries to share groups");
            if is_connected {
                let action = [Action::Acknowledge, RELEASE, Action::Reject][self.brokers.random.index(3)];
                let settlement = self.settle(lease.message, action).await;
                is_connected = settlement.outcome != Settled::Unknown;
                // Unlike over HTTP, a release also succeeds if another worker has finished the message.
                let outcome = if action == RELEASE { Settled::Unknown } else { settlement.outcome };
                lease.settlements.push(Settlement { outcome, ..settlement });
                // A refused message stays in the session, whose end releases it. That has an effect if the lease has
                // returned with a deleted topic.
                if settlement.outcome == Settled::LeaseLost {
                    lease.settlements.push(Settlement {
                        action: RELEASE,
                        outcome: Settled::Unknown,
                        ..settlement
                    });
                }
            }
            // The frontend releases the messages when it loses the connection, which it may notice first.
            if !is_connected {
                let sent = lease.requested;
                lease.settlements.push(Settlement {
                    action: RELEASE,
                    sent,
                    ended: now(),
                    outcome: Settled::Unknown,
                });
            }
        }
        let mut history = self.brokers.recorder.lock();
        let response = history.pipeline.queue.leases.len();
        history.pipeline.queue.leases.extend(leases.into_iter().map(|lease| Lease { response, ..lease }));
        if is_connected { Ok(()) } else { Err(Failure::NoResponse) }
    }

    /// Sends a heartbeat if one is due, and waits for messages.
    async fn fetch(&mut self) -> Result<Vec<Lease>, Failure> {
        if now() >= self.next_heartbeat {
            let assigned = self.brokers.ask_any(self.member.heartbeat(self.member_epoch)).await?;
            self.member_epoch = assigned.epoch;
            self.assigned = assigned.partitions.unwrap_or_default();
            if !self.assigned.is_empty() {
                self.last_assigned.clone_from(&self.assigned);
            }
            self.next_heartbeat = now() + HEARTBEAT_INTERVAL;
        }
        let requested = now();
        let partitions = self.brokers.ask_any(self.member.fetch(self.epoch, &self.assigned)).await?;
        self.epoch += 1;
        let mut leases = Vec::new();
        for acquired in partitions {
            let log = Log { topic: self.member.topic, index: acquired.partition };
            // A batch also contains records that are not leased.
            for (offset, record) in Decoded::new(acquired.batches, 0).keyed() {
                let range = acquired.ranges.iter().find(|(offsets, _)| offsets.contains(&offset));
                leases.extend(range.map(|(_, deliveries)| Lease {
                    message: log.at(offset),
                    record,
                    deliveries: *deliveries,
                    response: 0,
                    requested,
                    received: now(),
                    settlements: Vec::new(),
                }));
            }
        }
        Ok(leases)
    }

    async fn settle(&mut self, message: Position, action: Action) -> Settlement {
        let kind = match action {
            Action::Release(_) => AcknowledgementBatch::RELEASE,
            Action::Reject => AcknowledgementBatch::REJECT,
            _ => AcknowledgementBatch::ACCEPT,
        };
        let (sent, request) =
            (now(), self.member.acknowledge(self.epoch, &self.last_assigned, message, kind));
        self.epoch += 1;
        let outcome = match self.brokers.ask_any(request).await {
            Ok(()) => Settled::Done,
            Err(failure) if failure.is(KafkaError::InvalidRecordState) => Settled::LeaseLost,
            Err(_) => Settled::Unknown,
        };
        Settlement { action, sent, ended: now(), outcome }
    }
}
