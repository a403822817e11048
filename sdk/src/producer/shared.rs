//! The state that a producer and its sender task share.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use carnax_core::error_code::SideEffects;
use carnax_core::id::PartitionIndex;
use carnax_core::limits;
use carnax_core::name::ProducerId;
use carnax_core::topic::TopicName;
use tokio::sync::{Notify, Semaphore, watch};
use tokio::time::Instant;

use super::delivery::Delivery;
use super::encode;
use super::error::ProduceError;
use super::failures::FailureLog;
use super::pending::PendingRecord;
use super::queue::{AcceptedRecord, Queues};
use super::settings::Settings;
use crate::client::Client;
use crate::record::Record;
use crate::route::Route;

pub(super) struct Shared {
    pub(super) client: Client,
    pub(super) topic: TopicName,
    /// None without idempotence.
    pub(super) producer: Option<ProducerId>,
    pub(super) settings: Settings,
    memory: Semaphore,
    queues: Mutex<Queues>,
    /// Wakes the sender task.
    pub(super) wake: Notify,
    /// The number of the oldest record whose delivery is not complete.
    oldest: watch::Sender<Option<u64>>,
    pub(super) failures: FailureLog,
}

impl fmt::Debug for Shared {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Shared").field("topic", &self.topic).finish_non_exhaustive()
    }
}

impl Shared {
    pub(super) fn new(
        client: Client,
        topic: TopicName,
        producer: Option<ProducerId>,
        settings: Settings,
        route: Route,
    ) -> Self {
        Self {
            client,
            topic,
            producer,
            memory: Semaphore::new(settings.memory_bytes as usize),
            queues: Mutex::new(Queues::new(settings.clone(), route)),
            settings,
            wake: Notify::new(),
            oldest: watch::Sender::new(None),
            failures: FailureLog::default(),
        }
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, Queues> {
        self.queues.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Accepts a record, after waiting for memory.
    pub(super) async fn accept(&self, mut record: Record) -> Result<Delivery, ProduceError> {
        record.start_delay(|| self.client.wall_time());
        self.check_size(&record).await?;
        let memory_bytes = self.memory_bytes(&record)?;
        self.reserve_memory(memory_bytes).await?;
        let accepted = AcceptedRecord {
            timestamp: record.timestamp.unwrap_or_else(|| self.client.wall_time()),
            memory_bytes,
            accepted: Instant::now(),
            random: self.client.random(),
            record,
        };
        let result = self.lock().push(accepted);
        match result {
            Ok(queued) => {
                if queued.wakes_sender {
                    self.wake.notify_one();
                }
                Ok(queued.delivery)
            }
            Err(error) => {
                self.release_memory(memory_bytes);
                Err(error)
            }
        }
    }

    /// Rejects a record that does not fit into a batch of the topic. Its limit may have been raised in the meantime.
    async fn check_size(&self, record: &Record) -> Result<(), ProduceError> {
        let batch_bytes_max = self.lock().route().batch_bytes_max;
        let result = encode::check(record, batch_bytes_max);
        if !matches!(result, Err(ProduceError::TooLarge { bytes, .. }) if bytes <= limits::BATCH_BYTES_MAX) {
            return result;
        }
        let Ok(route) = Box::pin(self.client.refresh_route(&self.topic)).await else { return result };
        self.lock().set_batch_bytes_max(route.batch_bytes_max);
        encode::check(record, route.batch_bytes_max)
    }

    fn memory_bytes(&self, record: &Record) -> Result<u32, ProduceError> {
        let bytes = encode::memory_bytes(record);
        let bytes_max = self.settings.memory_bytes;
        let fits = u32::try_from(bytes).ok().filter(|bytes| *bytes <= bytes_max);
        fits.ok_or(ProduceError::TooLarge { bytes, bytes_max: bytes_max as usize })
    }

    async fn reserve_memory(&self, bytes: u32) -> Result<(), ProduceError> {
        if let Ok(permit) = self.memory.try_acquire_many(bytes) {
            permit.forget();
            return Ok(());
        }
        // Ends the linger time of the batches that use the memory.
        let _waiter = MemoryWaiter::new(self);
        let waited = self.settings.send_timeout;
        match tokio::time::timeout(waited, self.memory.acquire_many(bytes)).await {
            Ok(Ok(permit)) => {
                permit.forget();
                Ok(())
            }
            Ok(Err(_)) => Err(ProduceError::Closed),
            Err(_) => Err(ProduceError::MemoryFull { waited }),
        }
    }

    pub(super) fn release_memory(&self, bytes: u32) {
        self.memory.add_permits(bytes as usize);
    }

    /// Sends all accepted records without lingering, and waits until their deliveries are complete.
    pub(super) async fn flush(&self) {
        let mut oldest = self.oldest.subscribe();
        let flushed = self.lock().flush();
        let Some(last) = flushed else { return };
        self.publish_progress();
        self.wake.notify_one();
        // Cannot fail, because the sender of the channel is part of `self`.
        let _ = oldest.wait_for(|oldest| oldest.is_none_or(|oldest| oldest > last)).await;
    }

    /// Rejects new records. Accepted records are still sent.
    pub(super) fn close(&self) {
        self.lock().close();
        self.wake.notify_one();
    }

    /// Ends a request: see [`Queues::end_request`].
    pub(super) fn end_request(
        &self,
        oldest: u64,
        partitions: &[PartitionIndex],
        requeued: BTreeMap<PartitionIndex, Vec<PendingRecord>>,
    ) {
        self.lock().end_request(oldest, partitions, requeued);
        self.publish_progress();
    }

    pub(super) fn fail(&self, record: PendingRecord, error: ProduceError) {
        self.release_memory(record.memory_bytes);
        let error = match &record.possibly_stored {
            Some(earlier) if error.side_effects() == SideEffects::None => {
                ProduceError::Request(Arc::clone(earlier))
            }
            _ => error,
        };
        self.failures.add(&error);
        record.complete(Err(error));
    }

    /// Fails the records whose delivery timeout has passed. Returns their error if there are any.
    pub(super) fn fail_expired(&self) -> Option<ProduceError> {
        // Holds the lock, so that a flush does not see the records gone before they have failed.
        let mut queues = self.lock();
        let expired = queues.take_expired(Instant::now());
        if expired.is_empty() {
            return None;
        }
        let error = ProduceError::Expired { waited: self.settings.delivery_timeout };
        for record in expired {
            self.fail(record, error.clone());
        }
        self.oldest.send_replace(queues.oldest());
        Some(error)
    }

    pub(super) fn fail_queued(&self, error: &ProduceError) {
        let mut queues = self.lock();
        for (_, record) in queues.take_all() {
            self.fail(record, error.clone());
        }
        self.oldest.send_replace(queues.oldest());
    }

    /// Holds the lock, so that an older value cannot replace a newer one.
    fn publish_progress(&self) {
        let queues = self.lock();
        self.oldest.send_replace(queues.oldest());
    }
}

/// Counts a caller that waits for memory.
struct MemoryWaiter<'a>(&'a Shared);

impl<'a> MemoryWaiter<'a> {
    fn new(shared: &'a Shared) -> Self {
        shared.lock().memory_waiters += 1;
        shared.wake.notify_one();
        Self(shared)
    }
}

impl Drop for MemoryWaiter<'_> {
    fn drop(&mut self) {
        self.0.lock().memory_waiters -= 1;
    }
}
