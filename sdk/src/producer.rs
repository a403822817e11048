//! Appends records: collects them in batches, sends the batches, and returns the position of each record.

// send ──▶ memory ──▶ queue of a partition ──▶ request ──▶ Delivery
//          limit        linger, batch size       retries
//
// | file | contents |
// |---|---|
// | `delivery` | the delivery of a record |
// | `queue` | the selection of records for the next request; pure |
// | `encode` | the encoding of records as batches |
// | `request` | requests, and the completion of their deliveries |
// | `sequence` | the sequences of requests, and the recovery after a failure; pure |
// | `epoch` | raising the epoch, which shows what was stored before |
// | `sender` | the task that sends and recovers |
// | `failures` | the failed deliveries that a flush reports |
// | `shared` | the state that the producer and the sender share |

pub(crate) mod builder;
mod delivery;
mod encode;
mod epoch;
mod error;
mod failures;
mod pending;
mod queue;
mod request;
mod sender;
mod sequence;
mod settings;
mod shared;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use tokio_util::task::TaskTracker;

use crate::record::Record;
use shared::Shared;

pub use carnax_core::name::ProducerId;

pub use builder::ProducerBuilder;
pub use delivery::{Delivery, RecordMetadata};
pub use error::ProduceError;

/// A producer for one topic. Clones are cheap; they share the queues, the memory and the order of records.
///
/// **Duplicates.** Each request has the id of the producer, an epoch and a sequence, and the cluster accepts each
/// sequence once. A request with an unknown outcome is repeated with the same sequence, through any frontend, and
/// returns the first result if it was accepted before. Each record is therefore stored exactly once, or its delivery
/// fails. A failed record is not stored, unless [`side_effects`](ProduceError::side_effects) are possible. This is the
/// case only if the cluster was unreachable until long after the delivery timeout. The guarantee covers one call of
/// [`send`](Self::send): after a restart, the application must determine itself which records were stored.
///
/// **Order.** Records of a partition, and therefore of a key, are stored in the order in which their calls of `send`
/// returned. This holds with several requests in flight, after retries and failures, and when the partition count
/// changes (for a key: among the records with the same count). Records after a failed one are still sent, unless the
/// producer [stops at the first failure](crate::producer::ProducerBuilder::stop_at_failure).
///
/// **Epochs.** By default, a producer has a random id. With a [`producer_id`](crate::producer::ProducerBuilder::producer_id), it
/// fences earlier producers with the same id, and later ones fence it: its requests then fail with `fenced`. If a
/// request expires with an unknown outcome, the producer raises its epoch before it sends anything else, which
/// determines the outcome. The cluster forgets a random id a few minutes after its last append, so a process can start any
/// number of producers, and need not close them. Their epochs are times in seconds.
///
/// **Without idempotence** ([`idempotent`](crate::producer::ProducerBuilder::idempotent)), a request with an unknown outcome is
/// repeated and may be stored twice, unless [`retry_unknown_outcomes`](crate::producer::ProducerBuilder::retry_unknown_outcomes)
/// is disabled. The order is kept only with one request in flight per partition.
///
/// **Dropping.** When the last clone is dropped, accepted records are still sent while the runtime exists.
/// [`try_close`](Self::try_close) waits for them.
#[derive(Debug)]
pub struct Producer {
    handle: Arc<Handle>,
    /// The number of failed deliveries at the creation or the last flush of this clone.
    known_failures: AtomicU64,
}

impl Clone for Producer {
    fn clone(&self) -> Self {
        let known_failures = self.handle.shared.failures.get().count.into();
        Self { handle: Arc::clone(&self.handle), known_failures }
    }
}

#[derive(Debug)]
struct Handle {
    shared: Arc<Shared>,
    sender: TaskTracker,
}

impl Drop for Handle {
    fn drop(&mut self) {
        self.shared.close();
    }
}

impl Producer {
    fn start(shared: Shared, epoch: u32) -> Self {
        let shared = Arc::new(shared);
        let sender = TaskTracker::new();
        sender.spawn(sender::run(Arc::clone(&shared), epoch));
        sender.close();
        Self { handle: Arc::new(Handle { shared, sender }), known_failures: AtomicU64::new(0) }
    }

    /// Accepts a record, after waiting for memory if necessary. The returned [`Delivery`] completes when the record is
    /// stored, and can be dropped.
    ///
    /// If the future of `send` is dropped before it completes, the record is not accepted.
    ///
    /// ```no_run
    /// # async fn example(producer: carnax::Producer) -> Result<(), carnax::producer::ProduceError> {
    /// use carnax::Record;
    ///
    /// let first = producer.send(Record::new("a").with_key("k")).await?;
    /// let second = producer.send(Record::new("b").with_key("k")).await?;
    /// assert!(first.await?.offset < second.await?.offset);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// `TooLarge`; `Invalid`; `Closed`; `MemoryFull` after the send timeout; `Request` with `fenced` if another
    /// producer has replaced this one. The record is not accepted then.
    pub async fn send(&self, record: Record) -> Result<Delivery, ProduceError> {
        self.handle.shared.accept(record).await
    }

    /// Sends all accepted records without lingering, and waits until their deliveries are complete. On success, all records
    /// that this clone has accepted since its last flush are stored. If the future is dropped, the records are still sent,
    /// and the next call reports their failures.
    ///
    /// Tasks that flush independently need a clone each, because a clone reports a failure only once.
    ///
    /// # Errors
    /// The latest error of a [`Delivery`] of any clone, since the creation or the last flush of this one. Only the
    /// deliveries show which records have failed. `OffsetUnknown` does not count, because its record is stored.
    pub async fn try_flush(&self) -> Result<(), ProduceError> {
        let known = self.known_failures.load(Ordering::Relaxed);
        self.handle.shared.flush().await;
        let failures = self.handle.shared.failures.get();
        self.known_failures.fetch_max(failures.count, Ordering::Relaxed);
        failures.latest.filter(|_| failures.count > known).map_or(Ok(()), Err)
    }

    /// Returns the id of the producer, or none without idempotence.
    pub fn id(&self) -> Option<&ProducerId> {
        self.handle.shared.producer.as_ref()
    }

    /// Rejects new records from all clones, and waits until all deliveries are complete. If the future is dropped, the
    /// producer stays closed, and accepted records are still sent.
    ///
    /// # Errors
    /// As for [`try_flush`](Self::try_flush).
    pub async fn try_close(&self) -> Result<(), ProduceError> {
        self.handle.shared.close();
        self.handle.sender.wait().await;
        self.try_flush().await
    }
}
