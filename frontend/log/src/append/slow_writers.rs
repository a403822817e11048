//! Finds the writers that are held back, because they cannot send more records until they get a response.
//!
//! The savings of the PUT budget pay for their segments. When the savings have ended, the log and the status of the
//! cluster name these writers.
//!
//! Design: `docs/dev/design/put-budget.md`.

mod notice;
mod window;

use std::net::IpAddr;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use carnax_core::id::TopicId;
use carnax_core::name::TokenId;
use carnax_platform::log_rate::LogRate;
use tokio::time::Instant;

pub(super) use self::notice::Writer;
use carnax_frontend_base::metadata_client::topics::Topic;

use self::window::Window;

/// An answered append, and how long it waited for the PUT budget.
#[derive(Debug, Clone, Copy)]
pub struct BudgetWait<'a> {
    pub address: Option<IpAddr>,
    /// The `client.id` or the user agent; any text.
    pub client: &'a str,
    pub token: Option<&'a TokenId>,
    pub topic: &'a Topic,
    pub arrived: Instant,
    pub wait: Duration,
    pub batching: Batching,
}

/// What an append shows of how its client collects records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Batching {
    /// A Kafka client seems to have closed a batch because it was full, so that further records wait in the client.
    Full,
    /// A Kafka client had room in its batches, which grow if it has to wait longer.
    Growing,
    /// The records of a growing batch were written over some time, so the application did not wait for a response meanwhile.
    Collected,
    /// An HTTP request can come from any kind of program.
    Unknown,
}

#[derive(Debug, Default)]
pub struct SlowWriters {
    window: Mutex<Window>,
    pub(super) log_rate: LogRate<Writer>,
}

impl SlowWriters {
    /// Whether one of these topics has a writer that is held back.
    pub(super) fn holds_back_any(&self, mut topics: impl Iterator<Item = TopicId>, now: Instant) -> bool {
        let window = self.window();
        window.has_held_topics() && topics.any(|topic| window.holds_back(topic, now))
    }

    pub(super) fn window(&self) -> MutexGuard<'_, Window> {
        self.window.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
