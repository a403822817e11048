//! Limits the memory of fetch responses, from the first byte read to the last byte sent.
//!
//! The bytes of a response own their permit, which is released when they are dropped: after the connection has written
//! them or has closed. It cannot be released when the body ends, because the HTTP server (HTTP/2 in particular) takes
//! the bytes from the body long before it sends them.
//!
//! Design: `docs/dev/design/frontend-memory.md`.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use carnax_core::error_code::ErrorCode;
use carnax_core::problem::Problem;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};

/// Maximum time for which a fetch waits for memory.
const RESERVE_TIMEOUT: Duration = Duration::from_secs(5);
/// Once half of the memory is in use, a response gets this fraction of the rest.
const FREE_MEMORY_DIVISOR: u64 = 16;

/// The memory for all fetches. Clones share it.
#[derive(Debug, Clone)]
pub struct FetchMemory {
    free: Arc<Semaphore>,
    total: u64,
    pub demand: Demand,
}

/// Tells those who hold memory for a long time that requests wait for it. Clones share it.
#[derive(Debug, Clone, Default)]
pub struct Demand {
    waiting: watch::Sender<usize>,
}

struct Waiting<'a>(&'a Demand);

/// Reserved memory; released when dropped.
pub type MemoryPermit = OwnedSemaphorePermit;

struct BytesWithPermit {
    bytes: Bytes,
    /// Shared by all buffers of a response.
    _permit: Arc<MemoryPermit>,
}

impl AsRef<[u8]> for BytesWithPermit {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Demand {
    /// Reports demand for as long as `reserving` has to wait.
    pub async fn during<T>(&self, reserving: impl Future<Output = T>) -> T {
        let report = async {
            self.waiting.send_modify(|waiting| *waiting += 1);
            let _waiting = Waiting(self);
            std::future::pending::<T>().await
        };
        tokio::select! {
            biased;
            // The runtime must not interrupt it, which would look like waiting.
            reserved = tokio::task::coop::unconstrained(reserving) => reserved,
            never = report => never,
        }
    }

    /// Returns as soon as a request waits.
    pub async fn arises(&self) {
        let _ = self.waiting.subscribe().wait_for(|waiting| *waiting > 0).await;
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.waiting.send_modify(|waiting| *waiting -= 1);
    }
}

impl FetchMemory {
    pub fn new(bytes: u64) -> Self {
        let permits = usize::try_from(bytes).unwrap_or(usize::MAX).min(Semaphore::MAX_PERMITS);
        Self { free: Arc::new(Semaphore::new(permits)), total: bytes, demand: Demand::default() }
    }

    /// The most bytes that the next response should have. Responses get smaller as the memory fills up, so that clients
    /// that are slow to read them leave some for the others.
    pub(crate) fn response_bytes_max(&self) -> u64 {
        let free = self.free.available_permits() as u64;
        if free > self.total / 2 { u64::MAX } else { (free / FREE_MEMORY_DIVISOR).max(1) }
    }

    /// Reserves memory, waiting for it if necessary. A request for more than the total reserves all of it.
    ///
    /// # Errors
    /// `too_many_requests` if no memory is available in time.
    pub async fn reserve(&self, bytes: u64) -> Result<MemoryPermit, Problem> {
        let permit = Arc::clone(&self.free).acquire_many_owned(self.permits(bytes));
        match tokio::time::timeout(RESERVE_TIMEOUT, self.demand.during(permit)).await {
            Ok(Ok(permit)) => Ok(permit),
            Ok(Err(_)) | Err(_) => Err(exhausted()),
        }
    }

    /// Attaches a permit to a response body until it is sent. The permit is adjusted to the size of the body: records
    /// can be many times larger in JSON than in their batch.
    ///
    /// # Errors
    /// `too_many_requests` if the body is larger than the reserved memory and no more is available.
    pub fn hold(&self, body: Bytes, reserved: Option<MemoryPermit>) -> Result<Bytes, Problem> {
        let held = self.hold_all(vec![body], reserved)?;
        Ok(held.into_iter().next().expect("one buffer for each"))
    }

    /// Same as [`hold`](Self::hold), for a body in several buffers. The memory is released with the last one.
    pub fn hold_all(&self, body: Vec<Bytes>, reserved: Option<MemoryPermit>) -> Result<Vec<Bytes>, Problem> {
        let needed = self.permits(body.iter().map(|buffer| buffer.len() as u64).sum());
        let available = reserved.as_ref().map_or(0, MemoryPermit::num_permits);
        let missing = needed.saturating_sub(u32::try_from(available).unwrap_or(u32::MAX));
        let mut permit = Arc::clone(&self.free).try_acquire_many_owned(missing).map_err(|_| exhausted())?;
        if let Some(mut reserved) = reserved {
            let excess = available.saturating_sub(needed as usize);
            drop(reserved.split(excess));
            permit.merge(reserved);
        }
        let permit = Arc::new(permit);
        let hold = |bytes| Bytes::from_owner(BytesWithPermit { bytes, _permit: Arc::clone(&permit) });
        Ok(body.into_iter().map(hold).collect())
    }

    fn permits(&self, bytes: u64) -> u32 {
        u32::try_from(bytes.min(self.total)).unwrap_or(u32::MAX)
    }
}

fn exhausted() -> Problem {
    Problem::new(ErrorCode::TooManyRequests, "fetch memory exhausted; retry after a delay")
        .with(|facts| facts.retry_after_seconds = Some(1))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_body_holds_memory_of_its_size_until_its_last_byte_is_dropped() {
        let memory = FetchMemory::new(100);
        let reserved = memory.reserve(60).await.unwrap();
        let mut short = memory.hold(Bytes::from(vec![1; 10]), Some(reserved)).unwrap();
        assert_eq!(memory.free.available_permits(), 90, "the excess is released");
        let tail = short.split_off(9);
        drop(short);
        assert_eq!(memory.free.available_permits(), 90, "one byte is not sent yet");
        drop(tail);
        assert_eq!(memory.free.available_permits(), 100);

        let reserved = memory.reserve(10).await.unwrap();
        let long = memory.hold(Bytes::from(vec![2; 80]), Some(reserved)).unwrap();
        assert_eq!(memory.free.available_permits(), 20);
        assert_eq!(long.len(), 80);
        let error = memory.hold(Bytes::from(vec![3; 21]), None).unwrap_err();
        assert_eq!(error.code, ErrorCode::TooManyRequests);
        assert_eq!(memory.reserve(21).await.unwrap_err().code, ErrorCode::TooManyRequests);
        assert_eq!(memory.free.available_permits(), 20, "failed calls reserve nothing");
        drop(long);
        let all = memory.hold(Bytes::from(vec![4; 1_000]), None).unwrap();
        assert_eq!(memory.free.available_permits(), 0, "at most the total is reserved");
        assert_eq!(all.len(), 1_000);
    }
}
