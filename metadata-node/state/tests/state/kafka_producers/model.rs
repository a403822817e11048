//! Random Kafka clients that retry, reorder and raise epochs.
//!
//! - Every batch is stored once, in the order in which the client sent it, unless it was sent again under a new epoch.
//! - A duplicate gets its first offset.
//! - When messages are no longer lost, all batches are acknowledged.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use carnax_core::id::KafkaProducerId;
use carnax_core::limits;
use carnax_rpc::UnitOutcome;
use proptest::prelude::*;

use super::{HOUR, batch};
use crate::support::{delete, read_snapshot, snapshot_bytes, topic_id, undelete};
use crate::writer::{Writer, at, offsets};

const PRODUCERS: usize = 2;
const PARTITIONS: u32 = 2;

#[derive(Debug, Clone)]
enum Step {
    /// A client sends a batch; at most five are not acknowledged.
    Send { producer: usize, partition: u32, records: u32 },
    /// A request in flight reaches the log, not necessarily in order. Its response may get lost.
    Deliver { producer: usize, partition: u32, index: usize, is_lost: bool },
    /// A delayed copy of an earlier request reaches the log.
    Replay { index: usize },
    /// A client gives up waiting for a partition, and sends its batches again under a new epoch.
    RaiseEpoch { producer: usize, partition: u32 },
    /// Idle clients are forgotten.
    Expire,
    /// The topic is deleted and created again after all batches are delivered. They may restart at sequence 0.
    Recreate { restarts: bool },
    /// The previous topic gets its name back after all batches are delivered.
    Replace { restarts: bool },
    /// The node is restored from a snapshot.
    Restart,
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let producer = || 0..PRODUCERS;
    let partition = || 0..PARTITIONS;
    let step = prop_oneof![
            10 => (producer(), partition(), 1..4_u32)
                .prop_map(|(producer, partition, records)| Step::Send { producer, partition, records }),
            14 => (producer(), partition(), prop_oneof![3 => Just(0), 1 => 0..5_usize], prop::bool::weighted(0.3))
                .prop_map(|(producer, partition, index, is_lost)| {
                    Step::Deliver { producer, partition, index, is_lost }
                }),
            2 => (0..100_usize).prop_map(|index| Step::Replay { index }),
            1 => (producer(), partition())
                .prop_map(|(producer, partition)| Step::RaiseEpoch { producer, partition }),
            1 => Just(Step::Expire),
            2 => any::<bool>().prop_map(|restarts| Step::Recreate { restarts }),
    2 => any::<bool>().prop_map(|restarts| Step::Replace { restarts }),
            1 => Just(Step::Restart),
        ];
    prop::collection::vec(step, 1..80)
}

#[derive(Debug, Clone, Copy)]
struct Request {
    producer: KafkaProducerId,
    partition: u32,
    epoch: i16,
    sequence: i32,
    records: u32,
    /// Identifies the content, in the order of sending.
    payload: u64,
}

/// What a client knows about a partition.
#[derive(Default)]
struct Sender {
    epoch: i16,
    next: i32,
    in_flight: VecDeque<Request>,
    acknowledged: Vec<u64>,
    /// Payloads that were sent again under a new epoch.
    sent_again: Vec<u64>,
}

struct Simulation {
    writer: Writer,
    topic: u128,
    /// The topic that had the name before, until it is purged.
    previous: Option<u128>,
    ids: Vec<KafkaProducerId>,
    senders: BTreeMap<(usize, u32), Sender>,
    /// All requests since the clients were last idle for long.
    sent: Vec<Request>,
    payloads: u64,
    /// The stored payloads with their offsets, by partition.
    stored: BTreeMap<u32, Vec<(u64, u64)>>,
    /// Partitions in which the sequence of a producer was forgotten: the next batch is accepted with any sequence, so
    /// it must be the oldest one. Frontends keep the order of a connection.
    forgotten: BTreeSet<(usize, u32)>,
}

impl Simulation {
    fn new() -> Self {
        let mut writer = Writer::new();
        let ids = (0..PRODUCERS).map(|_| writer.open_kafka_producer().unwrap()).collect();
        writer.cluster.create("t", 1, PARTITIONS);
        let keys =
            (0..PRODUCERS).flat_map(|producer| (0..PARTITIONS).map(move |partition| (producer, partition)));
        Self {
            writer,
            topic: 1,
            previous: None,
            ids,
            senders: keys.map(|key| (key, Sender::default())).collect(),
            sent: Vec::new(),
            payloads: 0,
            stored: BTreeMap::new(),
            forgotten: BTreeSet::new(),
        }
    }

    fn step(&mut self, step: &Step) {
        match *step {
            Step::Send { producer, partition, records } => {
                let sender = self.senders.get_mut(&(producer, partition)).unwrap();
                if sender.in_flight.len() == limits::KAFKA_BATCHES {
                    return;
                }
                self.payloads += 1;
                let (epoch, sequence, payload) = (sender.epoch, sender.next, self.payloads);
                let request =
                    Request { producer: self.ids[producer], partition, epoch, sequence, records, payload };
                sender.next += i32::try_from(records).unwrap();
                sender.in_flight.push_back(request);
                self.sent.push(request);
            }
            Step::Deliver { producer, partition, index, is_lost } => {
                self.deliver((producer, partition), index, is_lost);
            }
            Step::Replay { index } => {
                let request = self.sent.get(index).copied();
                if let Some(request) = request.filter(|_| self.forgotten.is_empty()) {
                    self.append(request);
                }
            }
            Step::RaiseEpoch { producer, partition } => self.raise_epoch((producer, partition)),
            Step::Expire if self.is_idle() => {
                self.writer.wait(25 * HOUR);
                self.writer.renew_session();
                self.previous = None;
                self.forget_sequences();
            }
            Step::Recreate { restarts } => {
                self.leave_topic(u128::from(self.writer.cluster.index), restarts);
                self.writer.cluster.create("t", self.topic, PARTITIONS);
            }
            Step::Replace { restarts } => {
                self.leave_topic(self.previous.unwrap_or(self.topic), restarts);
                self.writer.cluster.apply(undelete("t", topic_id(self.topic), "t")).unwrap();
            }
            Step::Restart => {
                let state = &mut self.writer.cluster.state;
                *state = read_snapshot(&snapshot_bytes(state)).unwrap();
            }
            Step::Expire => {}
        }
    }

    fn leave_topic(&mut self, next: u128, restarts: bool) {
        self.finish();
        self.writer.cluster.apply(delete("t")).unwrap();
        self.writer.wait(1);
        self.previous = Some(std::mem::replace(&mut self.topic, next));
        self.stored.clear();
        for sender in self.senders.values_mut() {
            sender.acknowledged.clear();
            if restarts {
                sender.next = 0;
            }
        }
        self.forget_sequences();
    }

    fn forget_sequences(&mut self) {
        self.sent.clear();
        self.forgotten = self.senders.keys().copied().collect();
    }

    fn is_idle(&self) -> bool {
        self.senders.values().all(|sender| sender.in_flight.is_empty())
    }

    fn deliver(&mut self, key: (usize, u32), index: usize, is_lost: bool) {
        let Some(sender) = self.senders.get(&key) else { return };
        let Some(request) = sender.in_flight.get(index).copied() else { return };
        let is_first = index == 0;
        if !is_first && self.forgotten.contains(&key) {
            return;
        }
        let is_acknowledged = self.append(request);
        self.forgotten.remove(&key);
        assert!(is_acknowledged || !is_first, "the oldest batch must not be refused: {request:?}");
        if is_acknowledged && !is_lost {
            let sender = self.senders.get_mut(&key).unwrap();
            sender.in_flight.retain(|other| other.payload != request.payload);
            sender.acknowledged.push(request.payload);
        }
    }

    /// Appends a batch; returns whether the client may consider it stored.
    fn append(&mut self, request: Request) -> bool {
        let Request { producer, partition, epoch, sequence, records, payload } = request;
        let mut unit = batch(producer, (topic_id(self.topic), partition), epoch, sequence, records);
        // Applications can set timestamps in any order.
        unit.slices[0].max_timestamp = at((payload * 7_919 % 1_009).cast_signed());
        let stored = self.stored.entry(partition).or_default();
        match self.writer.append(unit) {
            UnitOutcome::Accepted { slices, .. } => {
                stored.push((payload, offsets(&slices)[0]));
                true
            }
            UnitOutcome::Duplicate { slices, .. } => {
                let known: Vec<u64> =
                    stored.iter().filter(|(known, _)| *known == payload).map(|(_, offset)| *offset).collect();
                assert!(!known.is_empty(), "reported as stored, but it is not: {request:?}");
                assert!(slices.is_empty() || known.contains(&offsets(&slices)[0]), "{request:?}");
                true
            }
            UnitOutcome::Refused(_) => false,
        }
    }

    fn raise_epoch(&mut self, key: (usize, u32)) {
        let Some(sender) = self.senders.get_mut(&key) else { return };
        sender.epoch += 1;
        sender.next = 0;
        for request in &mut sender.in_flight {
            request.epoch = sender.epoch;
            request.sequence = sender.next;
            sender.next += i32::try_from(request.records).unwrap();
            sender.sent_again.push(request.payload);
            self.sent.push(*request);
        }
    }

    /// Delivers everything in order, and checks what is stored.
    fn finish(&mut self) {
        for key in self.senders.keys().copied().collect::<Vec<_>>() {
            while !self.senders[&key].in_flight.is_empty() {
                self.deliver(key, 0, false);
            }
        }
        for ((producer, partition), sender) in &self.senders {
            let all = self.stored.get(partition).cloned().unwrap_or_default();
            let count = |payload: &u64| all.iter().filter(|(stored, _)| stored == payload).count();
            for payload in &sender.acknowledged {
                let count = count(payload);
                let may_repeat = sender.sent_again.contains(payload);
                assert!(count == 1 || may_repeat && count > 1, "payload {payload} is stored {count} times");
            }
            let own = all.iter().map(|(payload, _)| *payload).filter(|payload| {
                sender.acknowledged.contains(payload) && !sender.sent_again.contains(payload)
            });
            assert!(own.is_sorted(), "reordered: producer {producer}, partition {partition}");
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    #[test]
    fn every_batch_is_stored_once_and_in_order(steps in steps()) {
        let mut simulation = Simulation::new();
        for step in &steps {
            simulation.step(step);
        }
        simulation.finish();
    }
}
