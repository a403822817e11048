//! Buffers for request bodies, with limits on their size and on the total memory of all requests.

use std::sync::Arc;

use axum::body::Body;
use bytes::Bytes;
use carnax_core::error_code::ErrorCode;
use carnax_core::problem::Problem;
use carnax_core::request_hash::RequestHasher;
use carnax_frontend_base::access::memory::reserve;
use carnax_object_store::Buffer;
use http_body_util::BodyExt;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Maximum size of a buffer for bytes that have not arrived.
const UNFILLED_BYTES_MAX: usize = 1024 * 1024;

/// Reads a body of at most `bytes_max` bytes and reserves `copies` times its size in `memory` as the data arrives.
///
/// The data is copied into one buffer while it is in the processor's cache. To keep the received buffers instead would take
/// more memory than is reserved, because each has unused space, and the connection would need new ones.
///
/// # Errors
/// `too_large`, `malformed` if the body is incomplete, `too_many_requests` if the memory is exhausted.
pub(crate) async fn collect(
    mut body: Body,
    expected: Option<usize>,
    bytes_max: u64,
    memory: &Arc<Semaphore>,
    copies: u32,
    mut hasher: Option<&mut RequestHasher>,
) -> Result<(Bytes, OwnedSemaphorePermit), Problem> {
    let mut permit = reserve(memory, 0)?;
    let mut joined = Buffer::with_capacity(0);
    while let Some(frame) = body.frame().await {
        let frame = frame.map_err(|error| {
            Problem::new(ErrorCode::Malformed, format!("request body incomplete: {error}"))
        })?;
        let Ok(data) = frame.into_data() else { continue };
        let length = joined.filled() + data.len();
        if length as u64 > bytes_max {
            return Err(too_large(bytes_max));
        }
        permit.merge(reserve(memory, data.len() * copies as usize)?);
        if length > joined.capacity() {
            joined.reallocate(buffer_bytes(length, expected));
        }
        joined.extend_from_slice(&data);
        if let Some(hasher) = &mut hasher {
            hasher.write(&data);
        }
    }
    Ok((joined.freeze(), permit))
}

/// The size of the buffer for a body of which `length` bytes have arrived.
///
/// Most bodies fit into their first buffer. A client that announces a long body and sends little of it gets little memory.
fn buffer_bytes(length: usize, expected: Option<usize>) -> usize {
    let larger = length.saturating_mul(4).max(UNFILLED_BYTES_MAX);
    expected.map_or(length.saturating_mul(2), |expected| expected.min(larger)).max(length)
}

pub(crate) fn too_large(bytes_max: u64) -> Problem {
    Problem::new(ErrorCode::TooLarge, format!("request body too large: limit {bytes_max} bytes"))
        .with(|facts| facts.limit = Some(bytes_max))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The number of buffers for a body that arrives in small parts, and the size of the last one.
    fn buffers(length: usize, expected: Option<usize>) -> (usize, usize) {
        let (mut buffers, mut capacity) = (0, 0);
        for received in (1..=length).step_by(4_000).chain([length]) {
            if received > capacity {
                capacity = buffer_bytes(received, expected);
                buffers += 1;
                assert!(capacity >= received);
                assert!(
                    capacity <= (4 * received).max(UNFILLED_BYTES_MAX),
                    "{capacity} bytes for {received}"
                );
            }
        }
        (buffers, capacity)
    }

    #[test]
    fn a_body_of_known_length_needs_few_buffers_of_bounded_size() {
        const MIB: usize = 1024 * 1024;
        assert_eq!(buffers(10, Some(10)), (1, 10));
        assert_eq!(buffers(MIB, Some(MIB)), (1, MIB));
        assert_eq!(buffers(16 * MIB, Some(16 * MIB)).1, 16 * MIB);
        assert!(buffers(16 * MIB, Some(16 * MIB)).0 <= 4);
        // The rest of an announced body does not arrive.
        assert_eq!(buffers(1, Some(16 * MIB)), (1, MIB));
        assert!(buffers(MIB, None).1 <= 2 * MIB);
    }
}
