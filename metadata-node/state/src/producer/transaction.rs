//! Transactional ids and their open transactions.
//!
//! The records of an open transaction are in the [open ranges](crate::log::partition::OpenRanges) of its partitions, and
//! its offsets wait with the [groups](crate::group::PendingOffsets). This table has the rest. The producer id of a
//! transactional id changes only while no transaction is open, so it identifies the open one in all three places.
//!
//! An id without an open transaction expires in two steps, before each log entry:
//!
//! ```text
//!  last use ──── recent ────▶ sequence numbers removed ──── idle ────▶ id removed
//!                            (one hour)                      (kafka.transaction.id.window.ms)
//! ```
//!
//! Design: `docs/dev/design/transactions.md`.

mod parts;
mod waits;

use std::collections::BTreeSet;
use std::ops::Bound;
use std::time::Duration;

use carnax_core::id::KafkaProducerId;
use carnax_core::limits;
use carnax_core::name::TransactionalId;
use carnax_core::time::Timestamp;
use carnax_rpc::{ProducerPair, TransactionNumber, TransactionState, TransactionStatus};
use imbl::{OrdMap, OrdSet};

pub(crate) use parts::{Part, Parts};
pub(crate) use waits::Waits;

use crate::budget::Budget;

/// A transactional id with its latest transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Registration {
    pub(crate) pair: ProducerPair,
    /// The pair with which the producer may still repeat the request that raised the epoch, or continue after a timeout.
    /// None once a transaction has begun with the current pair.
    pub(crate) previous: Option<ProducerPair>,
    /// The random number of the request that started the producer.
    pub(crate) attempt: u64,
    pub(crate) timeout_millis: u64,
    /// How much later the open transaction times out, because of its [`Waits`].
    pub(crate) extension_millis: u64,
    /// Log time at which the producer started, or a transaction last began or ended.
    pub(crate) last_used: Timestamp,
    pub(crate) number: TransactionNumber,
    pub(crate) state: TransactionState,
}

impl Registration {
    pub(crate) fn is_open(&self) -> bool {
        self.state == TransactionState::Ongoing
    }

    pub(crate) fn status(&self) -> TransactionStatus {
        TransactionStatus { pair: self.pair, transaction: self.number }
    }

    /// Whether it can be stored, if producer ids were assigned up to `last_id`.
    pub(crate) fn is_valid(&self, last_id: KafkaProducerId) -> bool {
        (!self.is_open() || self.previous.is_none()) && self.pair.producer <= last_id && self.pair.epoch >= 0
    }

    /// Whether the waits belong to its open transaction, and justify its extension.
    pub(crate) fn may_have(&self, waits: &Waits, now: Timestamp) -> bool {
        self.is_open()
            && waits.is_valid(self.last_used, now)
            && Duration::from_millis(self.extension_millis) <= waits.total()
    }

    /// How long it is kept after its last use, if idle ids are kept for `window`.
    pub(crate) fn lifetime(&self, window: Duration) -> Duration {
        if self.is_open() { Duration::MAX } else { window }
    }

    /// When the open transaction times out.
    pub(crate) fn deadline(&self) -> Timestamp {
        let millis = self.timeout_millis.saturating_add(self.extension_millis);
        self.last_used.saturating_add(Duration::from_millis(millis))
    }
}

/// Producers in the order of a time.
type Schedule = OrdSet<(Timestamp, KafkaProducerId)>;

#[derive(Debug, Clone, Default)]
pub(crate) struct Transactions {
    by_id: OrdMap<TransactionalId, Registration>,
    indexes: Indexes,
    pub(crate) parts: Parts,
    /// The waits of the open transactions that have any.
    pub(crate) waits: OrdMap<KafkaProducerId, Waits>,
    /// Number of offsets that aborts have ever turned into holes.
    pub(crate) aborted_offsets: u64,
    /// The ids that the current command has changed.
    pub(crate) changed: BTreeSet<TransactionalId>,
}

/// Follows from the registrations and the number of idle ids.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Indexes {
    by_producer: OrdMap<KafkaProducerId, TransactionalId>,
    /// The ids with an open transaction: in order, by the start of the transaction, and by its deadline.
    open: OrdSet<TransactionalId>,
    starts: Schedule,
    deadlines: Schedule,
    /// All other ids by their last use: those whose sequence numbers are still stored, and the rest.
    recent: Schedule,
    idle: Schedule,
}

impl Transactions {
    pub(crate) fn len(&self) -> usize {
        self.by_id.len()
    }

    pub(crate) fn open_count(&self) -> usize {
        self.indexes.open.len()
    }

    pub(crate) fn get(&self, id: &TransactionalId) -> Option<&Registration> {
        self.by_id.get(id)
    }

    pub(crate) fn of_producer(&self, producer: KafkaProducerId) -> Option<(&TransactionalId, &Registration)> {
        self.by_id.get_key_value(self.indexes.by_producer.get(&producer)?)
    }

    /// The ids from a bound on, in order.
    pub(crate) fn ids_from(
        &self,
        from: Bound<TransactionalId>,
    ) -> impl Iterator<Item = (&TransactionalId, &Registration)> {
        self.by_id.range::<_, TransactionalId>((from, Bound::Unbounded))
    }

    /// The ids with an open transaction from a bound on, in order.
    pub(crate) fn open_from(
        &self,
        from: Bound<TransactionalId>,
    ) -> impl Iterator<Item = (&TransactionalId, &Registration)> {
        let ids = self.indexes.open.range::<_, TransactionalId>((from, Bound::Unbounded));
        ids.filter_map(|id| self.by_id.get_key_value(id))
    }

    /// The id whose open transaction began first.
    pub(crate) fn oldest_open(&self) -> Option<(&TransactionalId, &Registration)> {
        self.of_producer(self.indexes.starts.get_min()?.1)
    }

    /// The ids whose transactions have timed out, in the order of their deadlines.
    pub(crate) fn overdue(&self, now: Timestamp) -> impl Iterator<Item = (&TransactionalId, &Registration)> {
        let passed = self.indexes.deadlines.iter().take_while(move |(deadline, _)| *deadline <= now);
        passed.filter_map(|(_, producer)| self.of_producer(*producer))
    }

    /// Adds or replaces a registration, which is then open or recent.
    pub(crate) fn put(&mut self, id: &TransactionalId, registration: Registration) {
        // All tables share the text of the stored id.
        let id = self.remove(id).unwrap_or_else(|| id.clone());
        self.indexes.add(&id, &registration);
        self.changed.insert(id.clone());
        self.by_id.insert(id, registration);
    }

    /// Removes expired ids. Calls `forget` for each producer whose sequence numbers are no longer needed, which returns
    /// the number of removed rows.
    pub(crate) fn expire(
        &mut self,
        window: Duration,
        now: Timestamp,
        mut budget: Budget,
        mut forget: impl FnMut(KafkaProducerId) -> usize,
    ) {
        while let Some((_, producer)) = first_older(&self.indexes.recent, recent_time(window), now)
            && budget.spend(1)
        {
            self.indexes.set_idle(1);
            budget.spend(forget(producer));
        }
        while let Some(entry) = first_older(&self.indexes.idle, window, now)
            && budget.spend(1)
        {
            self.indexes.idle.remove(&entry);
            if let Some(id) = self.indexes.by_producer.remove(&entry.1) {
                self.by_id.remove(&id);
                self.changed.insert(id);
            }
        }
    }

    /// Whether [`expire`](Self::expire) has something to do.
    pub(crate) fn due(&self, window: Duration, now: Timestamp) -> bool {
        let Indexes { recent, idle, .. } = &self.indexes;
        first_older(recent, recent_time(window), now).or_else(|| first_older(idle, window, now)).is_some()
    }

    /// Removes all ids after a restore, when no transaction is open. The lost tail may have raised their epochs.
    pub(crate) fn cluster_restored(&mut self) {
        *self = Self { aborted_offsets: self.aborted_offsets, ..Self::default() };
    }

    pub(crate) fn idle_count(&self) -> usize {
        self.indexes.idle.len()
    }

    /// Marks the oldest ids of a snapshot as idle; returns whether there are that many.
    pub(crate) fn restore_idle(&mut self, count: usize) -> bool {
        self.indexes.set_idle(count);
        self.idle_count() == count
    }

    /// Whether the indexes match the registrations.
    pub(crate) fn is_indexed(&self) -> bool {
        let mut expected = Indexes::default();
        for (id, registration) in &self.by_id {
            expected.add(id, registration);
        }
        expected.set_idle(self.idle_count());
        expected == self.indexes && self.by_id.len() == self.indexes.by_producer.len()
    }

    /// Returns the stored id.
    fn remove(&mut self, id: &TransactionalId) -> Option<TransactionalId> {
        let (id, known) = self.by_id.remove_with_key(id)?;
        let Indexes { by_producer, open, starts, deadlines, recent, idle } = &mut self.indexes;
        let producer = known.pair.producer;
        by_producer.remove(&producer);
        if known.is_open() {
            open.remove(&id);
            starts.remove(&(known.last_used, producer));
            deadlines.remove(&(known.deadline(), producer));
        } else if recent.remove(&(known.last_used, producer)).is_none() {
            idle.remove(&(known.last_used, producer));
        }
        Some(id)
    }
}

impl Indexes {
    fn add(&mut self, id: &TransactionalId, registration: &Registration) {
        let Registration { pair: ProducerPair { producer, .. }, last_used, .. } = *registration;
        self.by_producer.insert(producer, id.clone());
        if registration.is_open() {
            self.open.insert(id.clone());
            self.starts.insert((last_used, producer));
            self.deadlines.insert((registration.deadline(), producer));
        } else {
            self.recent.insert((last_used, producer));
        }
    }

    /// Moves the oldest recent ids to the idle ones.
    fn set_idle(&mut self, count: usize) {
        for entry in std::iter::from_fn(|| self.recent.remove_min()).take(count) {
            self.idle.insert(entry);
        }
    }
}

/// How long an id stays recent.
fn recent_time(window: Duration) -> Duration {
    window.min(limits::TRANSACTION_SEQUENCES_EXPIRY)
}

/// The first entry, if it has reached an age.
fn first_older(schedule: &Schedule, age: Duration, now: Timestamp) -> Option<(Timestamp, KafkaProducerId)> {
    schedule.get_min().copied().filter(|(time, _)| now.since(*time) >= age)
}
