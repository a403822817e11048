//! A producer, as far as the libraries differ.

use carnax_core::offset::Offset;

/// A set of batches has a bit for each number.
pub(super) type Batches = u32;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Library {
    /// It sends new batches to a new leader at once, and retries one batch at a time.
    Java,
    /// It waits for all responses before it retries or changes the leader, and takes a success for that of all earlier batches.
    /// It may restart at 0 without a new epoch, which stands for franz-go too.
    Librdkafka,
    /// It has one batch in flight. If it gives that up, the next one gets the same numbers.
    Kafkajs,
    /// It has one batch in flight. If it gives that up, it raises its epoch.
    Sarama,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Response {
    Success,
    Temporary,
    OutOfOrder,
    /// The producer sees a temporary failure.
    Unconfirmed(Offset),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct Pending {
    pub(super) number: u8,
    pub(super) sequence: u32,
    is_in_flight: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) struct Producer {
    pub(super) library: Library,
    pub(super) epoch: i16,
    pub(super) next_sequence: u32,
    next_number: u8,
    pub(super) batches_left: u8,
    pub(super) pending: Vec<Pending>,
    pub(super) acknowledged: Batches,
    pub(super) given_up: Batches,
    /// It sends nothing until it has all responses.
    is_draining: bool,
    must_renumber: bool,
}

impl Producer {
    pub(super) fn new(library: Library) -> Self {
        Self {
            library,
            epoch: 0,
            next_sequence: 0,
            next_number: 1,
            batches_left: 4,
            pending: Vec::new(),
            acknowledged: 0,
            given_up: 0,
            is_draining: false,
            must_renumber: false,
        }
    }

    pub(super) fn has_one_in_flight(&self) -> bool {
        matches!(self.library, Library::Kafkajs | Library::Sarama)
    }

    pub(super) fn needs_retry(&self) -> bool {
        self.pending.iter().any(|batch| !batch.is_in_flight)
    }

    pub(super) fn can_send(&self) -> bool {
        let pending_max = if self.has_one_in_flight() { 1 } else { 3 };
        match self.pending.iter().position(|batch| !batch.is_in_flight) {
            _ if self.is_draining => false,
            Some(retried) => retried == 0 || self.library != Library::Java,
            None => self.batches_left > 0 && self.pending.len() < pending_max,
        }
    }

    /// Returns the oldest batch that awaits its retry, or else a new one.
    pub(super) fn send(&mut self) -> Pending {
        if let Some(retried) = self.pending.iter_mut().find(|batch| !batch.is_in_flight) {
            retried.is_in_flight = true;
            return *retried;
        }

        let batch = Pending { number: self.next_number, sequence: self.next_sequence, is_in_flight: true };
        self.next_number += 1;
        self.next_sequence += 1;
        self.batches_left -= 1;
        self.pending.push(batch);
        batch
    }

    pub(super) fn receive(&mut self, number: u8, response: Response) {
        let at = self.pending.iter().position(|batch| batch.number == number).unwrap();
        if response == Response::Success {
            let from = if self.library == Library::Librdkafka { 0 } else { at };
            self.acknowledged |=
                self.pending.drain(from..=at).map(|batch| 1 << batch.number).sum::<Batches>();
        } else if response == Response::OutOfOrder && self.has_one_in_flight() {
            self.give_up();
        } else if response == Response::OutOfOrder && self.acknowledged >> number != 0 {
            // Java retries a batch that was overtaken until its delivery times out.
            self.given_up |= 1 << self.pending.remove(at).number;
        } else {
            self.pending[at].is_in_flight = false;
            self.must_renumber |= response == Response::OutOfOrder;
            self.is_draining |= self.must_renumber || self.library != Library::Java;
        }
        self.end_drain();
    }

    pub(super) fn change_leader(&mut self) {
        self.is_draining |= self.library != Library::Java;
        self.end_drain();
    }

    pub(super) fn give_up(&mut self) {
        let batch = self.pending.remove(0);
        self.given_up |= 1 << batch.number;
        if self.library == Library::Kafkajs {
            self.next_sequence = batch.sequence;
        } else {
            self.renumber();
        }
    }

    fn end_drain(&mut self) {
        if self.pending.iter().all(|batch| !batch.is_in_flight) {
            self.is_draining = false;
            if std::mem::take(&mut self.must_renumber) {
                self.renumber();
            }
        }
    }

    fn renumber(&mut self) {
        self.epoch += 1;
        self.next_sequence = 0;
        for batch in &mut self.pending {
            batch.sequence = self.next_sequence;
            self.next_sequence += 1;
        }
    }
}
