//! Limits the number of concurrent requests over all connections.

use std::sync::Arc;

use carnax_core::error_code::ErrorCode;
use carnax_core::problem::Problem;
use prometheus::IntGauge;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::memory::reserve;

/// Memory of a partition in a fetch from several, until the response is written.
const PARTITION_MEMORY_BYTES: usize = 1024;
/// Total memory for the partitions of all such fetches, and for the receipts of receives.
const PARTITIONS_MEMORY_BYTES: usize = 128 * 1024 * 1024;

#[derive(Debug)]
pub struct RequestLimiter {
    permits: Arc<Semaphore>,
    max: usize,
    in_progress: IntGauge,
    partitions_memory: Arc<Semaphore>,
}

/// Held until the response is complete, for streams until they end.
#[derive(Debug)]
pub struct RequestPermit {
    _permit: OwnedSemaphorePermit,
    in_progress: IntGauge,
}

impl RequestLimiter {
    pub fn new(max: usize, in_progress: IntGauge) -> Self {
        let max = max.min(Semaphore::MAX_PERMITS);
        let partitions_memory = Arc::new(Semaphore::new(PARTITIONS_MEMORY_BYTES));
        Self { permits: Arc::new(Semaphore::new(max)), max, in_progress, partitions_memory }
    }

    /// Reserves memory for a fetch from several partitions, without their records.
    ///
    /// # Errors
    /// `too_many_requests` if the memory is exhausted.
    pub fn reserve_partitions(&self, partitions: usize) -> Result<OwnedSemaphorePermit, Problem> {
        self.reserve_waiting(partitions * PARTITION_MEMORY_BYTES)
    }

    /// Reserves memory that a long poll needs while it waits.
    ///
    /// # Errors
    /// `too_many_requests` if the memory is exhausted.
    pub fn reserve_waiting(&self, bytes: usize) -> Result<OwnedSemaphorePermit, Problem> {
        reserve(&self.partitions_memory, bytes)
    }

    /// # Errors
    /// `unavailable` at the limit: another frontend may have capacity.
    pub fn acquire(&self) -> Result<RequestPermit, Problem> {
        let permit = Arc::clone(&self.permits).try_acquire_owned().map_err(|_| {
            let detail = format!("too many concurrent requests: limit {}; try another frontend", self.max);
            Problem::new(ErrorCode::Unavailable, detail).with(|facts| facts.limit = Some(self.max as u64))
        })?;
        self.in_progress.inc();
        Ok(RequestPermit { _permit: permit, in_progress: self.in_progress.clone() })
    }
}

impl Drop for RequestPermit {
    fn drop(&mut self) {
        self.in_progress.dec();
    }
}
