//! Observes the requests of each writer, to tell whether slow responses would lower its throughput.
//!
//! A writer is a Kafka connection or an HTTP caller. It is *blocked* if it sends a request only in place of one that was
//! answered, and if its requests would not grow during a longer wait.
//!
//! Design: `docs/dev/design/flush-policy.md`.

mod batching;
mod http_callers;
pub(super) mod window;

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::time::Instant;

pub(super) use self::batching::Batching;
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

/// A request in flight. It counts as answered when the last clone is dropped. The default belongs to no writer.
#[derive(Debug, Clone, Default)]
pub(crate) struct PendingRequest {
    pub(crate) sending: Sending,
    pub(crate) is_blocked: bool,
    _slots: Vec<Arc<Slot>>,
}

/// The place of a request in the window of a writer.
#[derive(Debug)]
struct Slot(Writer);

impl Writer {
    /// Adds a request of a Kafka connection.
    pub(super) fn begin_request(&self, can_grow: bool, expects_response: bool) -> PendingRequest {
        let now = Instant::now();
        let mut window = self.window();
        let is_blocked = window.add(now, can_grow) && expects_response;
        let sending = window.sending(now, expects_response);

        PendingRequest { sending, is_blocked, _slots: vec![Arc::new(Slot(self.clone()))] }
    }

    fn window(&self) -> MutexGuard<'_, Window> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.0.window().answer(Instant::now());
    }
}
