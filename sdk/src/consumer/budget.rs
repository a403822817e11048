//! The memory and the connections that the fetchers of a reader share.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicUsize, Ordering};

use carnax_core::limits;
use tokio::sync::{Semaphore, SemaphorePermit};

use super::idle::IdlePartitions;
use crate::client::Client;

/// The size of a fetch if many partitions share the prefetch memory.
const FETCH_BYTES_MIN: u64 = 64 * 1024;
/// Each request needs a connection. With the shared polls, these limits stay below the usual 1,024 files of a process.
const LONG_POLLS_MAX: usize = 512;
const SHORT_FETCHES_MAX: usize = 64;

#[derive(Debug)]
pub(crate) struct Budget {
    prefetch_bytes: u64,
    partitions: AtomicUsize,
    long_polls: Semaphore,
    short_fetches: Semaphore,
    idle: OnceLock<IdlePartitions>,
}

impl Budget {
    pub(super) fn new(prefetch_bytes: u64) -> Self {
        Self {
            prefetch_bytes,
            partitions: AtomicUsize::new(0),
            long_polls: Semaphore::new(LONG_POLLS_MAX),
            short_fetches: Semaphore::new(SHORT_FETCHES_MAX),
            idle: OnceLock::new(),
        }
    }

    pub(super) fn set_partitions(&self, count: usize) {
        self.partitions.store(count, Ordering::Relaxed);
    }

    pub(super) fn fetch_bytes(&self) -> u64 {
        let partitions = self.partitions.load(Ordering::Relaxed).max(1) as u64;
        (self.prefetch_bytes / (2 * partitions)).clamp(FETCH_BYTES_MIN, limits::FETCH_BYTES_MAX)
    }

    /// Permits a fetch that waits for records. If not all partitions can have one, idle partitions leave them to the others.
    pub(super) fn long_poll(&self, is_idle: bool) -> Option<SemaphorePermit<'_>> {
        if is_idle && self.partitions.load(Ordering::Relaxed) > LONG_POLLS_MAX {
            return None;
        }
        self.long_polls.try_acquire().ok()
    }

    /// Permits a fetch that does not wait for records.
    pub(super) async fn short_fetch(&self) -> SemaphorePermit<'_> {
        self.short_fetches.acquire().await.expect("the semaphore is never closed")
    }

    pub(super) fn idle_partitions(&self, client: &Client) -> &IdlePartitions {
        self.idle.get_or_init(|| IdlePartitions::start(client.clone()))
    }
}
