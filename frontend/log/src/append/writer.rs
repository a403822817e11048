//! Observes the requests of each writer, to tell whether slow responses would lower its throughput.
//!
//! A writer is a Kafka connection or an HTTP caller. It is *blocked* if it sends a request only in place of one that was
//! answered, if its requests would not grow during a longer wait, and if it has been silent during such a wait. A Kafka
//! producer whose records have waited for seconds is blocked in any case.
//!
//! Design: `docs/dev/design/flush-policy.md`.

mod batching;
mod http_callers;
pub(super) mod window;

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::time::Instant;

pub(super) use self::batching::{Batching, Growth};
pub use self::http_callers::{HttpCaller, HttpCallers};
use self::window::Window;

/// The requests of one writer. Clones share them.
#[derive(Debug, Clone, Default)]
pub struct Writer(Arc<Mutex<Window>>);

/// How a writer sends its requests, ordered by the number that it has in flight.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Sending {
    /// It may wait for this response before it sends more.
    #[default]
    Waits,
    /// It has sent this before its earlier responses, but may have only a few requests in flight, and then waits.
    Pipelines,
    /// It has shown that it keeps sending.
    Continues,
}

/// How the requests of a writer depend on its responses, from the weakest to the strongest evidence.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Feedback {
    /// It sends independently of them, or its requests grow while it waits.
    #[default]
    OpenLoop,
    /// Each response is followed by a request at once.
    ClosedLoop,
    /// It is a closed loop, and has also sent nothing during a long wait.
    Blocked,
}

/// A request in flight. It counts as answered when the last clone is dropped. The default belongs to no writer.
#[derive(Debug, Clone, Default)]
pub(crate) struct PendingRequest {
    pub(crate) sending: Sending,
    pub(crate) feedback: Feedback,
    /// Whether the batches of a Kafka request would have been larger after a longer wait.
    pub(crate) can_grow: bool,
    _slots: Vec<Arc<Slot>>,
}

/// The place of a request in the window of a writer.
#[derive(Debug)]
struct Slot(Writer);

impl Writer {
    /// Adds a request of a Kafka connection.
    pub(super) fn begin_request(&self, batching: &Batching, expects_response: bool) -> PendingRequest {
        let now = Instant::now();
        let mut window = self.window();
        window.uses_current_time |= batching.has_current_time;
        window.exceeds_default |= batching.exceeds_default;
        let own_growth = batching.growth(!window.exceeds_default);

        // An application that waits for each record has one request in flight. Behind others, a small request shows only
        // that few records have arrived for its partitions.
        let growth = match own_growth {
            Growth::Unlikely if window.has_requests() => Growth::Possible,
            growth => growth,
        };
        let by_window = window.add(now, growth);
        let sending = window.sending(now, expects_response);

        // Whatever its settings, a producer that has fallen behind must not wait until its records expire.
        let feedback = if !expects_response {
            Feedback::OpenLoop
        } else if window.uses_current_time && batching.is_overdue {
            Feedback::Blocked
        } else {
            by_window
        };
        let can_grow = own_growth == Growth::Possible;
        PendingRequest { sending, feedback, can_grow, _slots: vec![Arc::new(Slot(self.clone()))] }
    }

    fn window(&self) -> MutexGuard<'_, Window> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl PendingRequest {
    pub(crate) fn is_blocked(&self) -> bool {
        self.feedback == Feedback::Blocked
    }

    /// Whether its response will probably be followed by another request at once.
    pub(crate) fn has_successor(&self) -> bool {
        self.feedback >= Feedback::ClosedLoop
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.0.window().answer(Instant::now());
    }
}

#[cfg(test)]
mod tests;
