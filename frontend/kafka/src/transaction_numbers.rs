//! Keeps a delayed EndTxn from ending a later transaction.
//!
//! Before version 5, EndTxn names only a producer and its epoch, which many transactions share. A client that gives up one
//! sends it again elsewhere and continues, and the first copy may still arrive. So EndTxn is passed on with the number of
//! the latest transaction that its connection knew. If another one is open, the connection learns its number and the client
//! is told to ask again, which only a client that still waits will do. kafkajs never does, so its connection learns the number
//! from the FindCoordinator that precedes each of its requests.
//!
//! Design: `docs/dev/design/transactions.md`.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use carnax_core::id::KafkaProducerId;
use carnax_rpc::{TransactionNumber, TransactionStatus};

/// Producers that a connection remembers. The one whose latest transaction was learned first is forgotten first.
const PRODUCERS_MAX: usize = 1_000;

/// The latest transaction of each producer that has used a connection.
#[derive(Debug, Default)]
pub(crate) struct TransactionNumbers(Mutex<Numbers>);

#[derive(Debug, Default)]
struct Numbers {
    /// The requests that were read.
    received: u64,
    /// The requests that were handled, including the current one.
    handled: u64,
    latest: BTreeMap<KafkaProducerId, Latest>,
}

#[derive(Debug, Clone, Copy)]
struct Latest {
    number: TransactionNumber,
    /// The requests that had been read when it was learned. They were sent without knowing of it.
    received: u64,
}

impl TransactionNumbers {
    pub(crate) fn note_received(&self) {
        self.numbers().received += 1;
    }

    /// Must be called before each request is handled.
    pub(crate) fn note_handled(&self) {
        self.numbers().handled += 1;
    }

    /// Notes a reply of the metadata nodes.
    pub(crate) fn learn(&self, status: TransactionStatus) {
        let Numbers { received, latest, .. } = &mut *self.numbers();
        let (producer, number) = (status.pair.producer, status.transaction);
        if latest.get(&producer).is_none_or(|known| known.number != number) {
            latest.insert(producer, Latest { number, received: *received });
        }
        if latest.len() > PRODUCERS_MAX
            && let Some((&oldest, _)) = latest.iter().min_by_key(|(_, known)| known.received)
        {
            latest.remove(&oldest);
        }
    }

    /// The latest transaction of a producer, if it was known when the current request arrived.
    pub(crate) fn known(&self, producer: KafkaProducerId) -> Option<TransactionNumber> {
        let numbers = self.numbers();
        let known = numbers.latest.get(&producer)?;
        (known.received < numbers.handled).then_some(known.number)
    }

    fn numbers(&self) -> MutexGuard<'_, Numbers> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use carnax_rpc::ProducerPair;

    use super::*;

    fn status(producer: i64, number: u64) -> TransactionStatus {
        let pair = ProducerPair { producer: KafkaProducerId(producer), epoch: 0 };
        TransactionStatus { pair, transaction: TransactionNumber(number) }
    }

    fn next_request(numbers: &TransactionNumbers) {
        numbers.note_received();
        numbers.note_handled();
    }

    #[test]
    fn a_request_does_not_know_what_was_learned_while_it_waited() {
        let numbers = TransactionNumbers::default();
        next_request(&numbers);
        numbers.note_received();
        numbers.learn(status(7, 2));
        numbers.note_handled();
        assert_eq!(numbers.known(KafkaProducerId(7)), None);

        numbers.note_received();
        numbers.learn(status(7, 2));
        numbers.note_handled();
        assert_eq!(numbers.known(KafkaProducerId(7)), Some(TransactionNumber(2)), "it was known before");
    }

    #[test]
    fn the_oldest_transaction_is_forgotten() {
        let numbers = TransactionNumbers::default();
        for producer in (0..=i64::try_from(PRODUCERS_MAX).unwrap()).rev() {
            next_request(&numbers);
            numbers.learn(status(producer, 1));
        }
        next_request(&numbers);
        let known = |producer| numbers.known(KafkaProducerId(producer)).is_some();
        assert_eq!([0, 999, 1_000].map(known), [true, true, false]);
    }
}
