//! The commands of transactions. [`carnax_rpc::EndTransaction`] has the rules for epochs.
//!
//! The *previous pair* lets a producer continue after its epoch was raised without its knowledge: by a request whose
//! reply was lost, or by a timeout. It is removed when a transaction begins with the current pair, so the recorded
//! outcome always belongs to the last transaction of the previous pair.
//!
//! Design: `docs/dev/design/transactions.md`.

mod end;
mod extend;
mod unit;

use std::collections::BTreeSet;
use std::time::Duration;

use carnax_core::error_code::ErrorCode;
use carnax_core::id::KafkaProducerId;
use carnax_core::limits;
use carnax_core::name::TransactionalId;
use carnax_core::problem::{Problem, Reason};
use carnax_rpc::{
    AddToTransaction, OpenTransactionalProducer, PartitionNotice, ProducerPair, StageOffsets,
    TransactionNumber, TransactionState, TransactionStatus, TransactionalProducerOpened,
};

pub(super) use unit::TransactionalBatch;

use crate::command::{Apply, Outcome, Reply};
use crate::log::segment::Moment;
use crate::producer::kafka::is_foreign;
use crate::producer::transaction::{Part, Registration};
use crate::state::State;

/// The last epoch of a producer id, as in Kafka.
const EPOCH_MAX: i16 = i16::MAX - 1;

impl Apply for OpenTransactionalProducer {
    fn apply(&self, state: &mut State, at: Moment) -> Outcome {
        let Self { ref id, timeout_millis, pair, attempt, .. } = *self;
        check_timeout(timeout_millis, state.settings.typed.transaction_timeout_max)?;
        let mut released = Vec::new();
        let registration = match state.transactions.get(id).copied() {
            Some(known) if known.attempt == attempt => return Ok(opened(&known, released)),
            Some(known) if pair.is_some() && pair == known.previous => {
                Registration { attempt, timeout_millis, last_used: at.time, ..known }
            }
            Some(known) if pair.is_some_and(|pair| pair != known.pair) => {
                return Err(Problem::of(ErrorCode::Fenced));
            }
            Some(known) => {
                released = state.close_transaction(at, known.pair.producer, false);
                Registration::started(self, state.next_pair(at, known.pair), known.number, at)
            }
            None => Registration::started(self, state.first_pair(at, pair)?, TransactionNumber(0), at),
        };
        state.transactions.put(id, registration);
        Ok(opened(&registration, released))
    }
}

impl Apply for AddToTransaction {
    fn apply(&self, state: &mut State, at: Moment) -> Outcome {
        let known = state.check_pair(&self.id, self.pair)?;
        if self.partitions.len() > limits::TRANSACTION_PARTITIONS_MAX {
            return Err(beyond(ErrorCode::TransactionTooLarge, limits::TRANSACTION_PARTITIONS_MAX as u64));
        }
        for on in &self.partitions {
            state.topics.of_unit(on.topic)?.partition(on.partition)?;
        }
        let partitions = self.partitions.iter().copied().map(Part::Partition);
        let parts: BTreeSet<Part> = partitions.chain(self.group.clone().map(Part::Group)).collect();
        let producer = known.pair.producer;
        let added = parts.iter().filter(|part| !state.transactions.parts.contains(producer, part)).count();
        state.check_room_for_parts(producer, added)?;
        Ok(Reply::TransactionContinued(state.include_parts(at, &self.id, known, parts)))
    }
}

impl Apply for StageOffsets {
    fn apply(&self, state: &mut State, at: Moment) -> Outcome {
        let known = state.check_pair(&self.id, self.pair)?;
        let part = Part::Group(self.group.clone());
        state.check_part(known.pair.producer, &part, self.adds)?;
        state.groups.check_staged(&state.topics, self)?;
        state.groups.stage(at, self);
        Ok(Reply::TransactionContinued(state.include_parts(at, &self.id, known, [part])))
    }
}

impl Registration {
    /// A producer that has not begun a transaction.
    fn started(
        request: &OpenTransactionalProducer,
        pair: ProducerPair,
        number: TransactionNumber,
        at: Moment,
    ) -> Self {
        let OpenTransactionalProducer { pair: previous, attempt, timeout_millis, .. } = *request;
        let state = TransactionState::Empty;
        Self {
            pair,
            previous,
            attempt,
            timeout_millis,
            extension_millis: 0,
            last_used: at.time,
            number,
            state,
        }
    }
}

impl State {
    /// Returns the registration of an id if it has this pair.
    fn check_pair(&self, id: &TransactionalId, pair: ProducerPair) -> Result<Registration, Problem> {
        let has_producer = |known: &&Registration| {
            [Some(known.pair), known.previous].into_iter().flatten().any(|own| own.producer == pair.producer)
        };
        let Some(known) = self.transactions.get(id).filter(has_producer) else {
            self.check_origin_of(pair)?;
            return Err(Problem::of(ErrorCode::TransactionNotFound));
        };
        if known.pair == pair {
            return Ok(*known);
        }
        Err(Problem::of(ErrorCode::Fenced).with(|facts| {
            facts.expected = Some(known.pair.epoch.to_string());
            facts.actual = Some(pair.epoch.to_string());
        }))
    }

    /// Refuses a producer of another cluster or from before a restore: transactions that it has committed may be lost.
    fn check_origin_of(&self, pair: ProducerPair) -> Result<(), Problem> {
        if is_foreign(self.cluster()?, pair.producer) { Err(Problem::of(ErrorCode::Fenced)) } else { Ok(()) }
    }

    /// Checks that a part is in the open transaction of a producer, or can be added to it if the request `adds` it.
    fn check_part(&self, producer: KafkaProducerId, part: &Part, adds: bool) -> Result<(), Problem> {
        if self.transactions.parts.contains(producer, part) {
            return Ok(());
        }
        if adds { self.check_room_for_parts(producer, 1) } else { Err(invalid_state()) }
    }

    fn check_room_for_parts(&self, producer: KafkaProducerId, added: usize) -> Result<(), Problem> {
        let parts = &self.transactions.parts;
        if parts.count(producer) + added > limits::TRANSACTION_PARTITIONS_MAX {
            return Err(beyond(ErrorCode::TransactionTooLarge, limits::TRANSACTION_PARTITIONS_MAX as u64));
        }
        if parts.len() + added > limits::OPEN_PARTITIONS_MAX {
            return Err(beyond(ErrorCode::TooManyRequests, limits::OPEN_PARTITIONS_MAX as u64));
        }
        Ok(())
    }

    /// Adds checked parts to the open transaction of an id; begins one if there is none.
    fn include_parts(
        &mut self,
        at: Moment,
        id: &TransactionalId,
        mut known: Registration,
        parts: impl IntoIterator<Item = Part>,
    ) -> TransactionStatus {
        if !known.is_open() {
            let number = TransactionNumber(known.number.0.saturating_add(1));
            let state = TransactionState::Ongoing;
            known = Registration { previous: None, last_used: at.time, number, state, ..known };
            self.transactions.put(id, known);
        }
        for part in parts {
            self.transactions.parts.add(known.pair.producer, part);
        }
        known.status()
    }

    /// Assigns the pair of a new id. A producer whose id has expired may have `sent` its last pair.
    fn first_pair(&mut self, at: Moment, sent: Option<ProducerPair>) -> Result<ProducerPair, Problem> {
        sent.map_or(Ok(()), |sent| self.check_origin_of(sent))?;
        let max = self.settings.typed.transactional_ids_max;
        if self.transactions.len() as u64 >= max {
            return Err(beyond(ErrorCode::TooManyRequests, max));
        }
        let cluster = self.cluster()?.clone();
        let producer = self.kafka_producers.open(&cluster, &self.settings.typed, at)?;
        Ok(ProducerPair { producer, epoch: 0 })
    }

    /// Returns the pair that follows one, and lets its batches start at sequence 0. Needs no room.
    fn next_pair(&mut self, at: Moment, pair: ProducerPair) -> ProducerPair {
        let exhausted = self.cluster.as_ref().filter(|_| pair.epoch >= EPOCH_MAX);
        let next = match exhausted.and_then(|cluster| self.kafka_producers.assign_id(cluster)) {
            Some(producer) => ProducerPair { producer, epoch: 0 },
            None => ProducerPair { epoch: pair.epoch.saturating_add(1), ..pair },
        };
        self.kafka_producers.remove(pair.producer);
        self.kafka_producers.start(next.producer, &self.settings.typed, at);
        next
    }
}

fn opened(known: &Registration, released: Vec<PartitionNotice>) -> Reply {
    Reply::TransactionalProducerOpened(TransactionalProducerOpened { status: known.status(), released })
}

fn check_timeout(millis: u64, max: Duration) -> Result<(), Problem> {
    let max = u64::try_from(max.as_millis()).unwrap_or(u64::MAX);
    if (1..=max).contains(&millis) { Ok(()) } else { Err(beyond(ErrorCode::InvalidValue, max)) }
}

fn beyond(code: ErrorCode, limit: u64) -> Problem {
    Problem::of(code).with_reason(Reason::LimitReached).with(|facts| facts.limit = Some(limit))
}

fn invalid_state() -> Problem {
    Problem::of(ErrorCode::InvalidTransactionState)
}
