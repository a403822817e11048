//! Restores the order of a producer's requests that arrive out of order.
//!
//! A producer sends several requests concurrently, each over its own connection. A request that arrives before its
//! predecessor would be rejected with a sequence gap, so it is held for a short time until the predecessor arrives, or is
//! stored by another frontend. The expected sequence of a producer is soft state: it is derived from released requests,
//! corrected by outcomes, and dropped beyond a limit. If it is wrong, a request is held unnecessarily or released too
//! early; in both cases, the state machine decides.
//!
//! ```text
//!   7 ─▶ released    9 ─▶ held    10 ─▶ held    8 ─▶ released, with 9 and 10
//!                    └ released on timeout: the state machine accepts or rejects it
//! ```
//!
//! Invariants: no request is held longer than the limit; requests released together are in order of sequence; each
//! request is released exactly once. Pure: time and outcomes are arguments.

use std::collections::BTreeMap;
use std::time::Duration;

use carnax_core::error_code::{ErrorCode, SideEffects};
use carnax_core::name::ProducerId;
use carnax_core::problem::Problem;
use carnax_rpc::{ProducerStamp, SequenceMode, UnitOutcome};

/// Maximum number of held requests; further ones are released at once.
const HELD_MAX: usize = 4_096;
/// Maximum number of tracked producers; beyond it, the least recently used one is dropped.
const PRODUCERS_MAX: usize = 10_000;
/// Requests that a new producer may have in flight. Those of an unknown producer with a higher sequence are not held.
const FIRST_REQUESTS: u128 = 8;

/// Holds and releases requests of any type by their producer stamps.
#[derive(Debug)]
pub(crate) struct Sequencer<T> {
    hold_max: Duration,
    producers: Producers,
    held: BTreeMap<ProducerEpoch, BTreeMap<HeldKey, T>>,
    /// Deadlines of the held requests, by arrival number and thus also by time.
    deadlines: BTreeMap<u64, Deadline>,
    arrivals: u64,
}

type ProducerEpoch = (ProducerId, u32);

/// Sequence and arrival number, which distinguishes retries of a request.
type HeldKey = (u128, u64);

#[derive(Debug)]
struct Deadline {
    at: Duration,
    producer: ProducerId,
    epoch: u32,
    sequence: u128,
}

#[derive(Debug, Default)]
struct Producers {
    by_id: BTreeMap<ProducerId, Producer>,
    by_use: BTreeMap<u64, ProducerId>,
    uses: u64,
}

#[derive(Debug, Clone, Copy)]
struct Producer {
    epoch: u32,
    /// The sequence after the highest one that was released or accepted.
    next: u128,
    last_use: u64,
}

impl<T> Sequencer<T> {
    /// `hold_max`: the maximum time for which a request is held.
    pub(crate) fn new(hold_max: Duration) -> Self {
        Self {
            hold_max,
            producers: Producers::default(),
            held: BTreeMap::new(),
            deadlines: BTreeMap::new(),
            arrivals: 0,
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.deadlines.is_empty()
    }

    /// When to call [`expire`](Self::expire) next.
    pub(crate) fn next_deadline(&self) -> Option<Duration> {
        self.deadlines.first_key_value().map(|(_, deadline)| deadline.at)
    }

    /// Adds a request and returns the released requests in order; none if the request is held.
    pub(crate) fn arrive(&mut self, stamp: &ProducerStamp, request: T, now: Duration) -> Vec<T> {
        let ProducerStamp { producer, epoch, sequence, mode, .. } = stamp;
        if *mode == SequenceMode::Increasing {
            return vec![request];
        }
        if self.is_in_order(producer, *epoch, *sequence) {
            let mut released = vec![request];
            self.advance(producer, *epoch, *sequence, &mut released);
            return released;
        }
        if self.deadlines.len() >= HELD_MAX {
            return vec![request];
        }
        let arrival = self.arrivals;
        self.arrivals += 1;
        let held = self.held.entry((producer.clone(), *epoch)).or_default();
        held.insert((*sequence, arrival), request);
        let at = now.saturating_add(self.hold_max);
        let deadline = Deadline { at, producer: producer.clone(), epoch: *epoch, sequence: *sequence };
        self.deadlines.insert(arrival, deadline);
        Vec::new()
    }

    /// Releases the requests whose deadline has passed, each with its successors.
    pub(crate) fn expire(&mut self, now: Duration) -> Vec<T> {
        let mut released = Vec::new();
        while self.next_deadline().is_some_and(|deadline| deadline <= now) {
            self.release_oldest(&mut released);
        }
        released
    }

    /// Releases all requests, because no further ones will arrive.
    pub(crate) fn release_all(&mut self) -> Vec<T> {
        let mut released = Vec::new();
        while !self.deadlines.is_empty() {
            self.release_oldest(&mut released);
        }
        released
    }

    /// Updates the expected sequence after a request was stored, and returns the released requests.
    pub(crate) fn stored(&mut self, stamp: &ProducerStamp) -> Vec<T> {
        let mut released = Vec::new();
        self.advance(&stamp.producer, stamp.epoch, stamp.sequence, &mut released);
        released
    }

    /// Updates the expected sequence from the outcome of a request, and returns the released requests.
    pub(crate) fn decided(&mut self, stamp: &ProducerStamp, outcome: &UnitOutcome) -> Vec<T> {
        let ProducerStamp { producer, epoch, sequence, mode, .. } = stamp;
        let mut released = Vec::new();
        if *mode == SequenceMode::Increasing {
            return released;
        }
        match outcome {
            UnitOutcome::Accepted { .. } | UnitOutcome::Duplicate { .. } => {
                self.advance(producer, *epoch, *sequence, &mut released);
            }
            UnitOutcome::Refused(problem) => match (problem.code, expected(problem)) {
                (ErrorCode::SequenceGap, Some(expected)) => {
                    if self.producers.set_next(producer, *epoch, expected) {
                        self.release_successors(producer, *epoch, &mut released);
                    }
                }
                (ErrorCode::SequenceGap | ErrorCode::UnknownProducer | ErrorCode::Fenced, _) => {
                    self.producers.remove(producer, *epoch);
                }
                _ => self.failed(stamp, problem),
            },
        }
        released
    }

    /// After a failure without side effects, expects the sequence of the request again.
    pub(crate) fn failed(&mut self, stamp: &ProducerStamp, problem: &Problem) {
        if problem.code.side_effects() == SideEffects::Possible || stamp.mode == SequenceMode::Increasing {
            return;
        }
        let next = self.producers.next(&stamp.producer, stamp.epoch);
        if next.is_some_and(|next| next > stamp.sequence) {
            self.producers.set_next(&stamp.producer, stamp.epoch, stamp.sequence);
        }
    }

    fn is_in_order(&self, producer: &ProducerId, epoch: u32, sequence: u128) -> bool {
        let next = match self.producers.by_id.get(producer) {
            // The state machine will reject it as fenced.
            Some(known) if epoch < known.epoch => return true,
            Some(known) if epoch == known.epoch => known.next,
            Some(_) => 0,
            None if sequence < FIRST_REQUESTS => 0,
            None if self.held.contains_key(&(producer.clone(), epoch)) => 0,
            None => return true,
        };
        sequence <= next
    }

    /// Advances the expected sequence past `sequence` and releases the successors.
    fn advance(&mut self, producer: &ProducerId, epoch: u32, sequence: u128, released: &mut Vec<T>) {
        let after = sequence.saturating_add(1);
        let next = self.producers.next(producer, epoch).map_or(after, |next| next.max(after));
        if self.producers.set_next(producer, epoch, next) {
            self.release_successors(producer, epoch, released);
        }
    }

    /// Releases held requests as long as they are in order.
    fn release_successors(&mut self, producer: &ProducerId, epoch: u32, released: &mut Vec<T>) {
        let key = (producer.clone(), epoch);
        while let Some(held) = self.held.get_mut(&key) {
            let next = self.producers.next(producer, epoch).unwrap_or(0);
            let Some(first) = held.first_entry().filter(|first| first.key().0 <= next) else { return };
            let ((sequence, arrival), request) = first.remove_entry();
            if held.is_empty() {
                self.held.remove(&key);
            }
            self.deadlines.remove(&arrival);
            released.push(request);
            self.producers.set_next(producer, epoch, next.max(sequence.saturating_add(1)));
        }
    }

    /// Releases the oldest request, after held requests with lower sequences and before its successors.
    fn release_oldest(&mut self, released: &mut Vec<T>) {
        let Some((_, oldest)) = self.deadlines.first_key_value() else { return };
        let producer = oldest.producer.clone();
        let epoch = oldest.epoch;
        if self.producers.set_next(&producer, epoch, oldest.sequence) {
            self.release_successors(&producer, epoch, released);
            return;
        }
        // A later epoch exists: the state machine will reject all requests of this one as fenced.
        for ((_, arrival), request) in self.held.remove(&(producer, epoch)).unwrap_or_default() {
            self.deadlines.remove(&arrival);
            released.push(request);
        }
    }
}

impl Producers {
    fn next(&self, producer: &ProducerId, epoch: u32) -> Option<u128> {
        self.by_id.get(producer).filter(|known| known.epoch == epoch).map(|known| known.next)
    }

    /// Sets the expected sequence. Returns `false` without a change if a later epoch is known.
    fn set_next(&mut self, producer: &ProducerId, epoch: u32, next: u128) -> bool {
        if self.by_id.get(producer).is_some_and(|known| known.epoch > epoch) {
            return false;
        }
        self.uses += 1;
        let updated = Producer { epoch, next, last_use: self.uses };
        if let Some(previous) = self.by_id.insert(producer.clone(), updated) {
            self.by_use.remove(&previous.last_use);
        }
        self.by_use.insert(self.uses, producer.clone());
        if self.by_id.len() > PRODUCERS_MAX
            && let Some((_, least_recent)) = self.by_use.pop_first()
        {
            self.by_id.remove(&least_recent);
        }
        true
    }

    fn remove(&mut self, producer: &ProducerId, epoch: u32) {
        if self.next(producer, epoch).is_some()
            && let Some(removed) = self.by_id.remove(producer)
        {
            self.by_use.remove(&removed.last_use);
        }
    }
}

fn expected(problem: &Problem) -> Option<u128> {
    problem.facts.expected.as_deref()?.parse().ok()
}

#[cfg(test)]
mod tests;
