//! The sequences of requests, and the recovery after a failure. Pure: works with numbers, not with requests.
//!
//! The server accepts the sequences of an epoch in order, without gaps, and each one once. The stored requests are
//! therefore always the first ones, and a request that fails permanently leaves a gap that blocks all later ones. After
//! such a failure, no request is sent until none is in flight. Then one of three recoveries follows:
//!
//! | known facts | recovery |
//! |---|---|
//! | none of the remaining requests can still be stored | *reuse sequences*: new requests get their sequences |
//! | a request may be stored, or the server does not know the producer | *raise epoch*: shows what is stored |
//! | another producer has raised the epoch | *close* |
//!
//! The records of the remaining requests are then queued again in their original order.
//!
//! A producer without an id only uses the limit on requests in flight.
//!
//! Design: `docs/dev/design/sdks.md`.

use std::collections::BTreeMap;
use std::mem;

/// The final result of the attempts to send a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Outcome {
    /// One of the attempts was accepted.
    Stored,
    /// The server has not accepted the previous sequence.
    OutOfOrder,
    /// The records were routed with an outdated partition count.
    StaleRouting,
    /// The request was rejected or has expired.
    Failed,
    /// The sequence was used by a different request.
    SequenceReused,
    /// Another producer has raised the epoch.
    Fenced,
}

/// What to do with a request after its outcome.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Verdict {
    /// Report its records as stored.
    Stored,
    /// Report its records as failed.
    Failed,
    /// Queue its records again.
    Requeue,
    /// Keep it: it is sent again, or resolved by the recovery.
    Keep,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Recovery {
    ReuseSequences,
    RaiseEpoch,
    Close,
}

/// The result of a request that a recovery resolves.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Resolution {
    Stored,
    /// It is not stored, but can succeed.
    Requeue,
    /// It is not stored and cannot succeed.
    Failed,
    /// It may be stored.
    Unknown,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    /// Waits until the previous requests are sent.
    Ready,
    InFlight {
        /// Whether all previous requests were stored when it was sent.
        first: bool,
    },
    /// Was rejected because of a gap. It is sent again when all previous requests are stored.
    Held,
    StaleRouting,
    Failed,
    SequenceReused,
}

#[derive(Debug, Clone, Copy)]
struct Entry {
    state: State,
    /// Whether an attempt may have been accepted, or may still be.
    may_be_stored: bool,
}

/// The requests of an epoch that are not known to be stored.
#[derive(Debug)]
pub(super) struct Window {
    has_sequences: bool,
    size: u64,
    epoch: u32,
    next_sequence: u64,
    entries: BTreeMap<u64, Entry>,
    in_flight: usize,
    recovering: bool,
    /// Whether the server contradicts the producer, so that only a new epoch can restore agreement.
    needs_epoch: bool,
    fenced: bool,
    closed: bool,
}

impl Window {
    /// For a producer with an id, at the start of an epoch. The open sequences span at most `size` numbers, so that the
    /// server still has the reply to each of them.
    pub(super) fn with_sequences(epoch: u32, size: usize) -> Self {
        Self { has_sequences: true, epoch, ..Self::without_sequences(size) }
    }

    /// For a producer without an id, with at most `size` requests in flight.
    pub(super) fn without_sequences(size: usize) -> Self {
        Self {
            has_sequences: false,
            size: u64::try_from(size).unwrap_or(u64::MAX),
            epoch: 0,
            next_sequence: 0,
            entries: BTreeMap::new(),
            in_flight: 0,
            recovering: false,
            needs_epoch: false,
            fenced: false,
            closed: false,
        }
    }

    pub(super) fn epoch(&self) -> u32 {
        self.epoch
    }

    pub(super) fn is_recovering(&self) -> bool {
        self.recovering
    }

    /// Whether `push` may be called.
    pub(super) fn has_capacity(&self) -> bool {
        let used = match self.entries.keys().next() {
            Some(first) if self.has_sequences => self.next_sequence - first,
            _ => self.entries.len() as u64,
        };
        let any_held = self.entries.values().any(|entry| entry.state == State::Held);
        !self.recovering && used < self.size && !any_held
    }

    /// Moves to a higher epoch if all requests are resolved. The first request of the new epoch fences their delayed attempts.
    pub(super) fn renew_epoch(&mut self, epoch: u32) {
        if self.entries.is_empty() {
            self.epoch = epoch;
            self.next_sequence = 0;
        }
    }

    /// Assigns the next sequence to a new request. Without an id, the number only identifies the request.
    pub(super) fn push(&mut self) -> u64 {
        let sequence = self.next_sequence;
        self.next_sequence += 1;
        self.entries.insert(sequence, Entry { state: State::Ready, may_be_stored: false });
        sequence
    }

    /// Returns the next request to send, which then counts as in flight.
    pub(super) fn next_to_send(&mut self) -> Option<u64> {
        if self.recovering {
            return None;
        }
        let first = *self.entries.keys().next()?;
        let is_waiting = |entry: &Entry| matches!(entry.state, State::Ready | State::Held);
        let (sequence, entry) = self.entries.iter_mut().find(|(_, entry)| is_waiting(entry))?;
        if entry.state == State::Held {
            return None;
        }
        entry.state = State::InFlight { first: *sequence == first };
        self.in_flight += 1;
        Some(*sequence)
    }

    /// Records the outcome of a request in flight. `may_be_stored`: an attempt may have been accepted, or may still be.
    pub(super) fn complete(&mut self, sequence: u64, outcome: Outcome, may_be_stored: bool) -> Verdict {
        let Some(entry) = self.entries.get_mut(&sequence) else { return Verdict::Keep };
        let State::InFlight { first } = entry.state else { return Verdict::Keep };
        self.in_flight -= 1;
        entry.may_be_stored |= may_be_stored;
        if !self.has_sequences {
            self.entries.remove(&sequence);
            return match outcome {
                Outcome::Stored => Verdict::Stored,
                Outcome::StaleRouting => Verdict::Requeue,
                Outcome::OutOfOrder | Outcome::Failed | Outcome::SequenceReused | Outcome::Fenced => {
                    Verdict::Failed
                }
            };
        }
        match outcome {
            Outcome::Stored => return self.stored(sequence),
            // It arrived before a previous request.
            Outcome::OutOfOrder if !first => {
                entry.state = State::Held;
                self.release_held();
                return Verdict::Keep;
            }
            // All previous requests are stored, but the server does not know them.
            Outcome::OutOfOrder => {
                entry.state = State::Held;
                self.needs_epoch = true;
            }
            Outcome::SequenceReused => {
                entry.state = State::SequenceReused;
                self.needs_epoch = true;
            }
            Outcome::Fenced => {
                entry.state = State::Failed;
                self.fenced = true;
            }
            Outcome::StaleRouting => entry.state = State::StaleRouting,
            Outcome::Failed => entry.state = State::Failed,
        }
        self.recovering = true;
        let is_final = matches!(outcome, Outcome::Failed | Outcome::SequenceReused);
        if is_final && !self.entries[&sequence].may_be_stored { Verdict::Failed } else { Verdict::Keep }
    }

    fn stored(&mut self, sequence: u64) -> Verdict {
        self.entries.remove(&sequence);
        // The server accepts sequences in order, so all previous requests are stored, whatever their responses were.
        for (_, entry) in self.entries.range_mut(..sequence) {
            entry.may_be_stored = true;
        }
        self.release_held();
        Verdict::Stored
    }

    /// Makes the held requests ready if all requests before them are stored.
    fn release_held(&mut self) {
        if self.entries.values().next().is_some_and(|first| first.state == State::Held) {
            for entry in self.entries.values_mut().filter(|entry| entry.state == State::Held) {
                entry.state = State::Ready;
            }
        }
    }

    /// Returns the required recovery when no request is in flight.
    pub(super) fn recovery(&self) -> Option<Recovery> {
        if !self.recovering || self.closed || self.in_flight > 0 {
            return None;
        }
        if self.fenced {
            Some(Recovery::Close)
        } else if self.needs_epoch || self.entries.values().any(|entry| entry.may_be_stored) {
            Some(Recovery::RaiseEpoch)
        } else {
            Some(Recovery::ReuseSequences)
        }
    }

    /// Makes the sequences of the remaining requests available again. Returns the resolution of each request, in order.
    pub(super) fn reuse_sequences(&mut self) -> Vec<(u64, Resolution)> {
        self.next_sequence = self.entries.keys().next().copied().unwrap_or(self.next_sequence);
        self.resolve(|_, entry| match entry.state {
            State::Failed => Resolution::Failed,
            _ => Resolution::Requeue,
        })
    }

    /// Starts a new epoch. `last` is the last stored sequence of the previous one. Returns the resolution of each
    /// request, in order.
    pub(super) fn epoch_raised(&mut self, epoch: u32, last: Option<u128>) -> Vec<(u64, Resolution)> {
        let first = self.entries.keys().next().copied().unwrap_or(0);

        // All requests before the first remaining one are stored. If the server does not know them, it has
        // lost its state, and `last` proves nothing about the requests with an unknown outcome.
        let state_lost = last.map_or(0, |last| last.saturating_add(1)) < u128::from(first);
        self.start_epoch(epoch, last, state_lost)
    }

    /// Starts a new epoch after the server has forgotten the previous one, which it refuses from now on.
    pub(super) fn epoch_expired(&mut self, epoch: u32) -> Vec<(u64, Resolution)> {
        self.start_epoch(epoch, None, true)
    }

    fn start_epoch(&mut self, epoch: u32, last: Option<u128>, state_lost: bool) -> Vec<(u64, Resolution)> {
        self.epoch = epoch;
        self.next_sequence = 0;

        // The new epoch fences every delayed attempt, and the server accepts sequences in order. So the
        // requests up to `last` are stored, and the others never will be, which makes it safe to send their
        // records again. The first two arms are exceptions: these requests were certainly refused, so a
        // stored request with their sequence is a different one.
        self.resolve(|sequence, entry| match entry.state {
            State::SequenceReused => Resolution::Failed,
            State::Failed if !entry.may_be_stored => Resolution::Failed,
            _ if state_lost && entry.may_be_stored => Resolution::Unknown,
            _ if last.is_some_and(|last| u128::from(sequence) <= last) => Resolution::Stored,
            State::Failed => Resolution::Failed,
            State::Ready | State::InFlight { .. } | State::Held | State::StaleRouting => Resolution::Requeue,
        })
    }

    /// Stops permanently. Returns the resolution of each request, in order.
    pub(super) fn close(&mut self) -> Vec<(u64, Resolution)> {
        let resolutions = self.resolve(|_, entry| match entry.may_be_stored {
            true => Resolution::Unknown,
            false => Resolution::Failed,
        });
        self.recovering = true;
        self.closed = true;
        resolutions
    }

    pub(super) fn may_be_stored(&self, sequence: u64) -> bool {
        self.entries.get(&sequence).is_some_and(|entry| entry.may_be_stored)
    }

    fn resolve(&mut self, resolution: impl Fn(u64, &Entry) -> Resolution) -> Vec<(u64, Resolution)> {
        assert!(self.in_flight == 0, "requests in flight cannot be resolved");
        self.recovering = false;
        self.needs_epoch = false;
        let entries = mem::take(&mut self.entries);
        entries.into_iter().map(|(sequence, entry)| (sequence, resolution(sequence, &entry))).collect()
    }
}

#[cfg(test)]
mod tests;
