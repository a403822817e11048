//! The memory of a request beyond its body.

use std::sync::Arc;

use carnax_core::error_code::ErrorCode;
use carnax_core::problem::Problem;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Memory of a parsed record besides its key, value and headers: its fields, and the overhead of its allocations.
pub const PARSED_RECORD_BYTES: usize = 320;

/// # Errors
/// `too_many_requests` if the memory is exhausted.
pub fn reserve(memory: &Arc<Semaphore>, bytes: usize) -> Result<OwnedSemaphorePermit, Problem> {
    Arc::clone(memory).try_acquire_many_owned(u32::try_from(bytes).unwrap_or(u32::MAX)).map_err(|_| {
        let detail = "request memory exhausted; retry after a delay";
        Problem::new(ErrorCode::TooManyRequests, detail).with(|facts| facts.retry_after_seconds = Some(1))
    })
}

/// Adds to the memory of a request, up to the `total` of all requests, so that each can succeed when it is the only one.
///
/// # Errors
/// `too_many_requests` if the memory is exhausted.
pub fn reserve_more(permit: &mut OwnedSemaphorePermit, bytes: usize, total: u64) -> Result<(), Problem> {
    let room = usize::try_from(total).unwrap_or(usize::MAX).saturating_sub(permit.num_permits());
    let more = reserve(permit.semaphore(), bytes.min(room))?;
    permit.merge(more);
    Ok(())
}
