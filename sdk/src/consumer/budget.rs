//! The memory and the connections that the fetchers of a reader share.

use std::sync::atomic::{AtomicUsize, Ordering};

use carnax_core::limits;
use tokio::sync::{Semaphore, SemaphorePermit};

use super::shared_poll::SharedPolls;

/// The size of a fetch if many partitions share the prefetch memory.
const FETCH_BYTES_MIN: u64 = 64 * 1024;
/// Each request needs a connection.
const SHORT_FETCHES_MAX: usize = 64;

#[derive(Debug)]
pub(crate) struct Budget {
    prefetch_bytes: u64,
    partitions: AtomicUsize,
    long_poll: Semaphore,
    short_fetches: Semaphore,
    pub(super) shared_polls: SharedPolls,
}

impl Budget {
    pub(super) fn new(prefetch_bytes: u64) -> Self {
        Self {
            prefetch_bytes,
            partitions: AtomicUsize::new(0),
            long_poll: Semaphore::new(1),
            short_fetches: Semaphore::new(SHORT_FETCHES_MAX),
            shared_polls: SharedPolls::default(),
        }
    }

    pub(super) fn set_partitions(&self, count: usize) {
        self.partitions.store(count, Ordering::Relaxed);
    }

    pub(super) fn fetch_bytes(&self) -> u64 {
        let partitions = self.partitions.load(Ordering::Relaxed).max(1) as u64;
        (self.prefetch_bytes / (2 * partitions)).clamp(FETCH_BYTES_MIN, limits::FETCH_BYTES_MAX)
    }

    /// Permits a fetch that waits for records, if the reader has only one partition.
    pub(super) fn long_poll(&self) -> Option<SemaphorePermit<'_>> {
        if self.partitions.load(Ordering::Relaxed) > 1 {
            return None;
        }
        self.long_poll.try_acquire().ok()
    }

    /// Permits a fetch that does not wait for records.
    pub(super) async fn short_fetch(&self) -> SemaphorePermit<'_> {
        self.short_fetches.acquire().await.expect("the semaphore is never closed")
    }
}
