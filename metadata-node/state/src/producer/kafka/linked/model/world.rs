//! A producer with its connections and its partition, and the steps that they can take.

use std::num::NonZeroU32;

use carnax_core::offset::Offset;
use carnax_rpc::{BatchLink, Predecessor, SentBatch};

use super::producer::{Batches, Library, Producer, Response};
use crate::producer::kafka::linked::{LinkedBatch, Verdict};
use crate::producer::kafka::sequences::{Sequences, StoredBatch};

/// A part of the rule that is left out.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Flaw {
    NoPredecessors,
    /// A flag takes the place of the predecessor's content.
    UnnamedPredecessors,
    EqualContents,
    /// The first batch on a connection has no predecessor.
    TrustFirstBatches,
    NoOldDuplicates,
    /// A batch goes back at its first attempt.
    UnconfirmedRestarts,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Harm {
    /// No topic has ever stored an acknowledged batch.
    Lost,
    StoredTwice,
    Overtaken,
    /// The producer gets `OUT_OF_ORDER_SEQUENCE_NUMBER` without a reason.
    Refused,
}

/// Steps of a connection have its index.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Step {
    Decide(usize),
    Respond(usize),
    /// A request of a closed connection is decided.
    DecideAbandoned(usize),
    Send,
    /// The frontend refuses the next batch before its submission, as at a quota.
    SendAndRefuse,
    /// An upload fails, or the table of producers is full.
    Fail(usize),
    /// A batch is decided, but its outcome stays unknown.
    TimeOut(usize),
    Disconnect(usize),
    ChangeLeader,
    /// Five further batches are sent one by one.
    SendFive,
    GiveUp,
    Restart,
    Expire,
    /// The topic is deleted and created again.
    Recreate,
    /// The deleted topic takes the place of the current one.
    Undelete,
    /// The cluster is restored without this many batches.
    Restore(usize),
}

impl Step {
    pub(super) fn is_fault(self) -> bool {
        !matches!(self, Self::Decide(_) | Self::Respond(_) | Self::DecideAbandoned(_) | Self::Send)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
struct Request {
    number: u8,
    sent: SentBatch,
    /// A batch that the frontend has refused has none.
    link: Option<BatchLink>,
    /// The id of the topic.
    topic: u8,
    response: Option<Response>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
struct Connection {
    last: Option<SentBatch>,
    refused_restart: Option<Offset>,
    requests: Vec<Request>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
struct Partition {
    topic: u8,
    known: Option<Sequences>,
    may_have_others: bool,
    /// The number of each batch, with the sequences before it.
    batches: Vec<(u8, Option<Sequences>)>,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) struct World {
    flaw: Option<Flaw>,
    faults_left: u8,
    producer: Producer,
    connections: [Connection; 2],
    leader: usize,
    abandoned: Vec<Request>,
    partition: Partition,
    deleted: Option<Partition>,
    /// The batches that any topic has stored, also in a lost tail.
    ever_stored: Batches,
    was_refused: bool,
    /// Whether the producer has restarted its sequence, or the partition lacks a batch between two others.
    may_be_refused: bool,
}

impl World {
    pub(super) fn new(library: Library, flaw: Option<Flaw>, faults: u8) -> Self {
        Self {
            flaw,
            faults_left: faults,
            producer: Producer::new(library),
            connections: Default::default(),
            leader: 0,
            abandoned: Vec::new(),
            partition: Partition::default(),
            deleted: None,
            ever_stored: 0,
            was_refused: false,
            may_be_refused: false,
        }
    }

    pub(super) fn has(&self, harm: Harm) -> bool {
        let numbers = self.partition.batches.iter().map(|(number, _)| *number);
        match harm {
            Harm::Lost => self.producer.acknowledged & !self.ever_stored != 0,
            Harm::StoredTwice => {
                let distinct = numbers.clone().fold(0, |set: Batches, number| set | 1 << number);
                distinct.count_ones() as usize != numbers.len()
            }
            Harm::Overtaken => {
                !numbers.filter(|number| self.producer.given_up & (1 << number) == 0).is_sorted()
            }
            Harm::Refused => self.was_refused && !self.may_be_refused,
        }
    }

    pub(super) fn is_finished(&self) -> bool {
        self.producer.pending.is_empty() && self.producer.batches_left == 0
    }

    /// The possible steps, with those that finish requests first.
    pub(super) fn steps(&self) -> Vec<Step> {
        let producer = &self.producer;
        let mut steps = Vec::from_iter((0..self.abandoned.len()).map(Step::DecideAbandoned));
        for (index, Connection { last, requests, .. }) in self.connections.iter().enumerate() {
            if requests.iter().any(|request| request.response.is_none()) {
                steps.extend([Step::Decide(index), Step::Fail(index), Step::TimeOut(index)]);
            }
            let has_response = requests.first().is_some_and(|request| request.response.is_some());
            steps.extend(has_response.then_some(Step::Respond(index)));
            steps.extend(last.map(|_| Step::Disconnect(index)));
        }

        if producer.can_send() {
            steps.extend([Step::Send, Step::SendAndRefuse]);
        }
        let is_free = self.connections[self.leader].requests.is_empty() && !producer.needs_retry();
        let may_restart = producer.library == Library::Librdkafka
            && producer.pending.is_empty()
            && self.abandoned.is_empty();
        // A producer expires long after its last stored batch, and so after the retries of that batch.
        let may_expire = self.abandoned.is_empty() && self.unacknowledged() & self.ever_stored == 0;
        let faults = [
            (Step::ChangeLeader, true),
            (Step::SendFive, is_free && producer.can_send()),
            (Step::GiveUp, producer.has_one_in_flight() && producer.needs_retry()),
            (Step::Restart, may_restart),
            (Step::Expire, may_expire),
            (Step::Recreate, true),
            (Step::Undelete, self.deleted.is_some()),
        ];
        steps.extend(faults.into_iter().filter_map(|(step, is_possible)| is_possible.then_some(step)));
        steps.extend((0..=self.partition.batches.len().min(2)).map(Step::Restore));

        steps.retain(|step| self.faults_left > 0 || !step.is_fault());
        steps
    }

    pub(super) fn take(&mut self, step: Step) {
        self.faults_left -= u8::from(step.is_fault());
        match step {
            Step::Decide(index) | Step::Fail(index) | Step::TimeOut(index) => self.decide_next(index, step),
            Step::Respond(index) => self.respond(index),
            Step::DecideAbandoned(index) => {
                let request = self.abandoned.remove(index);
                self.decide(&request);
            }
            Step::Send => self.send(true),
            Step::SendAndRefuse => self.send(false),
            Step::Disconnect(index) => self.disconnect(index),
            Step::ChangeLeader => {
                self.leader = 1 - self.leader;
                self.producer.change_leader();
            }
            Step::SendFive => self.send_five(),
            Step::GiveUp => self.producer.give_up(),
            Step::Restart => {
                self.producer.next_sequence = 0;
                self.may_be_refused |= !self.partition.may_have_others;
            }
            Step::Expire => {
                self.partition.known = None;
                self.partition.may_have_others = true;
            }
            Step::Recreate => {
                let deleted =
                    self.replace_partition(Partition { topic: self.faults_left + 1, ..Partition::default() });
                self.deleted = Some(deleted);
            }
            Step::Undelete => {
                let undeleted = self.deleted.take().unwrap();
                self.deleted = Some(self.replace_partition(undeleted));
            }
            Step::Restore(lost) => self.restore(lost),
        }
    }

    fn unacknowledged(&self) -> Batches {
        self.producer.pending.iter().map(|batch| 1 << batch.number).sum()
    }

    fn send(&mut self, is_submitted: bool) {
        let batch = self.producer.send();
        let is_java = self.producer.library == Library::Java;
        let connection = &mut self.connections[self.leader];
        let epoch = self.producer.epoch;
        let mut sent =
            SentBatch { epoch, first: batch.sequence, records: 1, content: None, is_acknowledged: false };

        let may_overtake = is_java && self.flaw != Some(Flaw::TrustFirstBatches);
        let predecessor = match self.flaw {
            Some(Flaw::NoPredecessors) => Some(Predecessor::None),
            _ => sent.predecessor(connection.last.as_ref(), may_overtake),
        };
        let predecessor =
            predecessor.map(|predecessor| predecessor.confirming(&mut connection.refused_restart));
        let content = if self.flaw == Some(Flaw::EqualContents) { 1 } else { batch.number };
        let link = predecessor.filter(|_| is_submitted).map(|predecessor| BatchLink {
            content: NonZeroU32::new(content.into()).unwrap(),
            predecessor,
            sends_ahead: is_java && self.flaw != Some(Flaw::NoOldDuplicates),
        });

        sent.content = link.map(|link| link.content);
        connection.last = Some(sent);
        let response = link.is_none().then_some(Response::Temporary);
        connection.requests.push(Request {
            number: batch.number,
            sent,
            link,
            topic: self.partition.topic,
            response,
        });
    }

    fn send_five(&mut self) {
        for _ in 0..5 {
            if !self.producer.can_send() || self.producer.needs_retry() {
                return;
            }
            self.producer.batches_left += 1;
            self.send(true);
            self.decide_next(self.leader, Step::Decide(self.leader));
            self.respond(self.leader);
        }
    }

    fn decide_next(&mut self, index: usize, step: Step) {
        let requests = &self.connections[index].requests;
        let Some(at) = requests.iter().position(|request| request.response.is_none()) else { return };
        let request = requests[at];

        let decided = (step != Step::Fail(index)).then(|| self.decide(&request));
        let response = decided.filter(|_| step != Step::TimeOut(index)).unwrap_or(Response::Temporary);
        self.connections[index].requests[at].response = Some(response);
    }

    fn decide(&mut self, request: &Request) -> Response {
        let partition = &mut self.partition;
        let SentBatch { epoch, first, records, content, .. } = request.sent;
        let mut link = request.link.unwrap();
        if request.topic != partition.topic || partition.known.is_some_and(|known| known.epoch > epoch) {
            return Response::Temporary;
        }

        if self.flaw == Some(Flaw::UnnamedPredecessors)
            && let Predecessor::Named(named) = &mut link.predecessor
            && let Some((_, Some(newest))) = partition.known.and_then(|known| known.recent().next())
        {
            *named = newest;
        }

        let known = partition.known.as_ref();
        let may_have_others = partition.may_have_others;
        let batch =
            LinkedBatch { epoch, first, records, link, known, may_have_others, matches_unhashed: false };
        match batch.verdict() {
            Verdict::Duplicate(_) => Response::Success,
            Verdict::Gap if link.predecessor.is_absent() => Response::OutOfOrder,
            Verdict::Gap => Response::Temporary,
            Verdict::Unconfirmed(end) if self.flaw != Some(Flaw::UnconfirmedRestarts) => {
                Response::Unconfirmed(end)
            }
            Verdict::Store | Verdict::Unconfirmed(_) => {
                let base_offset = partition.batches.len() as u64;
                partition.store(
                    request.number,
                    epoch,
                    StoredBatch { first, records, base_offset, fingerprint: content },
                );
                self.ever_stored |= 1 << request.number;
                Response::Success
            }
        }
    }

    fn respond(&mut self, index: usize) {
        let connection = &mut self.connections[index];
        let request = connection.requests.remove(0);
        let response = request.response.unwrap();
        if let Some(last) = connection.last.as_mut().filter(|last| **last == request.sent) {
            last.is_acknowledged = response == Response::Success;
        }

        if let Response::Unconfirmed(end) = response {
            connection.refused_restart = Some(end);
        }

        self.was_refused |= response == Response::OutOfOrder;
        self.producer.receive(request.number, response);
    }

    fn disconnect(&mut self, index: usize) {
        for request in std::mem::take(&mut self.connections[index]).requests {
            self.abandoned.extend(request.response.is_none().then_some(request));
            self.producer.receive(request.number, Response::Temporary);
        }
    }

    fn restore(&mut self, lost: usize) {
        self.disconnect(0);
        self.disconnect(1);

        let mut restored = self.partition.clone();
        let lost_tail = restored.batches.split_off(restored.batches.len() - lost);
        restored.known = lost_tail.first().map_or(restored.known, |(_, before)| *before);
        self.replace_partition(restored);
    }

    /// Returns the former one.
    fn replace_partition(&mut self, partition: Partition) -> Partition {
        // Java can retry a batch after later ones were acknowledged, and this partition may lack those.
        let oldest = self.producer.pending.first().filter(|_| self.producer.library == Library::Java);
        self.may_be_refused |= oldest.is_some_and(|batch| self.ever_stored >> (batch.number + 1) != 0);

        let has = |request: &Request| partition.batches.iter().any(|(number, _)| *number == request.number);
        self.abandoned.retain(|request| request.topic != partition.topic || has(request));

        std::mem::replace(&mut self.partition, Partition { may_have_others: true, ..partition })
    }
}

impl Partition {
    fn store(&mut self, number: u8, epoch: i16, batch: StoredBatch) {
        self.batches.push((number, self.known));
        match &mut self.known {
            Some(known) => known.add(epoch, batch, true),
            None => self.known = Some(Sequences::new(epoch, batch, true)),
        }
        self.may_have_others = false;
        assert!(self.known.is_some_and(|known| known.is_valid()));
    }
}
