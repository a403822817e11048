//! Tells the operator which writers the PUT budget slows down, in the log and in the status of the cluster.
//!
//! It only observes: no append is handled differently because of it.

mod notice;
mod window;

use std::net::IpAddr;
use std::sync::Mutex;
use std::time::Duration;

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
    /// Whether the client seems to have closed a batch because it was full, so that further records wait in the client.
    pub has_full_batch: bool,
}

#[derive(Debug, Default)]
pub struct SlowWriters {
    pub(super) window: Mutex<Window>,
    pub(super) log_rate: LogRate<Writer>,
}
