//! Finds the unacknowledged predecessor of each batch of an idempotent producer, from the batches of its connection.
//!
//! The metadata nodes store a batch only directly after its predecessor. The source of a mirror does not check that, so
//! the connection then waits for the result of the predecessor itself.
//!
//! Design: `docs/dev/design/kafka-producers.md`.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::num::NonZeroU32;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use carnax_core::hash::mix;
use carnax_core::offset::Offset;
use carnax_core::record::BatchHeader;
use carnax_frontend_base::metadata_client::topics::Topic;
use carnax_rpc::{Predecessor, SentBatch};
use tokio::sync::{OwnedRwLockReadGuard, RwLock};

/// Pairs of a producer and a partition that a connection remembers.
const PARTITIONS_MAX: usize = 10_000;
/// The libraries that send batches to a new leader while earlier ones are in flight to the former one.
const SENDING_AHEAD: [&str; 2] = ["apache-kafka-java", "kafka-python"];

/// The last batch of each producer and partition on one connection.
#[derive(Debug, Default)]
pub(crate) struct Predecessors {
    table: Mutex<Table>,
    /// Shared by the requests whose results are pending.
    pending: Arc<RwLock<()>>,
}

/// A batch that has arrived.
pub(crate) struct Arrival<'a> {
    /// Empty if the request has the id of a topic that was not found.
    pub(crate) name: &'a str,
    pub(crate) topic: Option<&'a Topic>,
    pub(crate) partition: i32,
    pub(crate) records: &'a [u8],
}

/// A batch of an idempotent producer whose result is pending.
#[derive(Debug, Clone, Copy)]
pub(crate) struct NotedBatch {
    key: u64,
    number: u64,
    /// Empty if the batch must be refused, because its predecessor has failed.
    pub(crate) predecessor: Option<Predecessor>,
    pub(crate) sends_ahead: bool,
}

#[derive(Debug, Default)]
struct Table {
    /// By a hash of the topic's name, the partition and the producer.
    last: BTreeMap<u64, LastBatch>,
    batches: u64,
    sends_ahead: bool,
    /// Whether a batch was removed from `last`, or is not there under the name of its topic.
    is_incomplete: bool,
}

#[derive(Debug)]
struct LastBatch {
    sent: SentBatch,
    number: u64,
    /// The offset with which the next retry confirms that the producer goes back.
    refused_restart: Option<Offset>,
}

impl Predecessors {
    /// Notes the name of the client's library.
    pub(crate) fn note_software(&self, name: &str) {
        self.table().sends_ahead = SENDING_AHEAD.contains(&name);
    }

    /// Notes a batch, if its producer is idempotent. Must be called for the batches of a connection in their order.
    pub(crate) async fn note(&self, batch: Arrival<'_>) -> Option<NotedBatch> {
        let (header, _) =
            BatchHeader::peek(batch.records).ok().filter(|(header, _)| header.producer_id >= 0)?;
        let sent = SentBatch {
            epoch: header.producer_epoch,
            first: header.base_sequence.try_into().ok()?,
            records: header.record_count.try_into().ok()?,
            content: None,
            is_acknowledged: false,
        };
        let mut hasher = DefaultHasher::new();
        (batch.name, batch.partition, header.producer_id).hash(&mut hasher);
        let key = hasher.finish();

        let must_wait = batch.topic.is_some_and(|topic| self.table().must_wait(key, &sent, topic));
        if must_wait {
            drop(self.pending.write().await);
        }

        let mut table = self.table();
        table.is_incomplete |= batch.name.is_empty();
        Some(table.add(key, sent, must_wait))
    }

    /// A request holds the result from its submission until it has noted its results.
    pub(crate) async fn begin_request(&self) -> OwnedRwLockReadGuard<()> {
        Arc::clone(&self.pending).read_owned().await
    }

    /// Must be called before the next request of the connection is handled.
    pub(crate) fn note_content(&self, batch: &NotedBatch, content: NonZeroU32) {
        if let Some(last) = self.table().last.get_mut(&batch.key).filter(|last| last.number == batch.number) {
            last.sent.content = Some(content);
        }
    }

    pub(crate) fn note_result(&self, batch: &NotedBatch, is_acknowledged: bool) {
        if let Some(last) = self.table().last.get_mut(&batch.key) {
            last.sent.is_acknowledged |= is_acknowledged && last.number == batch.number;
        }
    }

    /// Notes that the nodes store a batch only if the producer sends it again.
    pub(crate) fn note_refused_restart(&self, batch: &NotedBatch, end: Offset) {
        if let Some(last) = self.table().last.get_mut(&batch.key) {
            last.refused_restart = Some(end);
        }
    }

    fn table(&self) -> MutexGuard<'_, Table> {
        self.table.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Table {
    /// Whether a batch could be stored although an earlier one of this connection fails.
    fn must_wait(&self, key: u64, sent: &SentBatch, topic: &Topic) -> bool {
        let is_forwarded = topic.mirror.as_ref().is_some_and(|mirror| !mirror.phase.is_promoted());
        if !is_forwarded {
            return false;
        }

        self.last.get(&key).is_some_and(|last| sent.is_after(&last.sent) && !last.sent.is_acknowledged)
    }

    fn add(&mut self, key: u64, sent: SentBatch, has_waited: bool) -> NotedBatch {
        self.batches += 1;
        let last = self.last.get(&key);
        let has_failed = has_waited && last.is_some_and(|last| !last.sent.is_acknowledged);
        let may_overtake = self.sends_ahead || self.is_incomplete;
        let predecessor = sent.predecessor(last.map(|last| &last.sent), may_overtake).filter(|_| !has_failed);

        let mut refused_restart = last.and_then(|last| last.refused_restart);
        let predecessor = predecessor.map(|predecessor| predecessor.confirming(&mut refused_restart));

        if last.is_none() {
            self.make_room();
        }
        self.last.insert(key, LastBatch { sent, number: self.batches, refused_restart });
        NotedBatch { key, number: self.batches, predecessor, sends_ahead: self.sends_ahead }
    }

    /// Removes an arbitrary batch from a full table. With a fixed order, the retries of some partitions would never be seen.
    fn make_room(&mut self) {
        if self.last.len() < PARTITIONS_MAX {
            return;
        }
        let chosen = self.last.range(mix(self.batches)..).chain(&self.last).next().map(|(key, _)| *key);
        self.is_incomplete |= chosen.and_then(|key| self.last.remove(&key)).is_some();
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn a_full_table_doubts_first_batches_and_still_sees_the_retry_of_each() {
        let sent = SentBatch { epoch: 0, first: 5, records: 1, content: None, is_acknowledged: false };
        let mut table = Table::default();
        let mut waiting = BTreeSet::from_iter((0..2 * PARTITIONS_MAX as u64).map(mix));

        for round in 0..20 {
            waiting.retain(|key| table.add(*key, sent, false).predecessor != Some(Predecessor::None));
            assert!(round > 0 || waiting.len() == PARTITIONS_MAX - 1, "{} are in doubt", waiting.len());
            assert_eq!(table.last.len(), PARTITIONS_MAX);
        }
        assert_eq!(waiting.len(), 0);
    }
}
