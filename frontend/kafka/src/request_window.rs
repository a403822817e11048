//! Tells whether a producer waits for its responses, from the Produce requests that it has in flight.
//!
//! Idempotent producers have at most five, as do most others by default. With fast responses, no client shows how many it
//! could have. So a producer counts as waiting until it exceeds five, which the others do as soon as responses are slow.
//!
//! Design: `docs/dev/design/small-appends.md`.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use carnax_core::limits::KAFKA_BATCHES;
use carnax_frontend_log::append::Sending;
use tokio::time::Instant;

/// How long a producer counts as not waiting. One that shares uploads exceeds the window with each of them.
const EXCEEDED_TIME: Duration = Duration::from_secs(10);

/// The Produce requests of one connection.
#[derive(Debug, Default)]
pub(crate) struct RequestWindow {
    /// Each request without a result has a further reference.
    pending: Arc<()>,
    exceeded_at: Mutex<Option<Instant>>,
}

/// Counts as a request in flight until it is dropped, which must be before its response is sent.
#[derive(Debug)]
pub(crate) struct PendingRequest {
    _counted: Arc<()>,
    pub(crate) sending: Sending,
}

impl RequestWindow {
    pub(crate) fn begin_request(&self, expects_response: bool, now: Instant) -> PendingRequest {
        let counted = Arc::clone(&self.pending);
        let in_flight = Arc::strong_count(&self.pending) - 1;

        let mut exceeded_at = self.exceeded_at.lock().unwrap_or_else(PoisonError::into_inner);
        if in_flight > KAFKA_BATCHES || !expects_response {
            *exceeded_at = Some(now);
        }

        let sending = if exceeded_at.is_some_and(|at| now < at + EXCEEDED_TIME) {
            Sending::Continues
        } else if in_flight > 1 {
            Sending::Overlaps
        } else {
            Sending::Waits
        };
        PendingRequest { _counted: counted, sending }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_producer_waits_unless_it_has_recently_had_more_than_five_requests_in_flight() {
        let window = RequestWindow::default();
        let start = Instant::now();
        let send = |requests: usize, after: Duration| {
            let pending: Vec<_> = (0..requests).map(|_| window.begin_request(true, start + after)).collect();
            pending.last().unwrap().sending
        };
        assert_eq!([send(5, Duration::ZERO), send(5, Duration::ZERO)], [Sending::Overlaps; 2]);
        assert_eq!([send(6, Duration::ZERO), send(1, EXCEEDED_TIME / 2)], [Sending::Continues; 2]);
        assert_eq!(send(1, EXCEEDED_TIME), Sending::Waits);
        assert_eq!(window.begin_request(false, start + EXCEEDED_TIME).sending, Sending::Continues, "acks=0");
    }
}
