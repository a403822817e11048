//! The queue engine, which HTTP workers and Kafka share groups use: lease → read → deliver.
//!
//! ```text
//! receive ──▶ lease     apply the settlements and lease messages; a long poll waits here, and reads keys ahead
//!         ──▶ read      read their records through the fetch engine
//!         ──▶ deliver   the caller writes its response, and keeps the leases of what it contains
//! ```
//!
//! Invariants: all leases are in the metadata cluster, so any frontend serves any call. A message that is not in a
//! response is given back without counting a delivery, unless it can never be read. A receive that finds no message
//! causes no commit and no request to the object store.

mod leases;
pub(crate) mod read;
pub(crate) mod receipt;
mod receive;
mod scope;
mod waiters;

use std::sync::Arc;
use std::time::Duration;

use carnax_core::error_code::ErrorCode;
use carnax_core::id::TopicPartition;
use carnax_core::name::{GroupName, MemberId};
use carnax_core::problem::Problem;
use carnax_platform::entropy::Entropy;
use carnax_rpc::{MessagesSettled, SettleAction, SettleMessages, Settlement};
use tokio::sync::Notify;
use tokio_util::task::TaskTracker;

use crate::access::Caller;
use crate::fetch::Fetch;
use crate::fetch::memory::MemoryPermit;
pub(crate) use leases::Leases;
use read::LeasedRecords;
use scope::Scopes;
use waiters::Waiters;

#[derive(Debug)]
pub(crate) struct QueueEngine {
    fetch: Arc<Fetch>,
    entropy: Arc<dyn Entropy>,
    scopes: Scopes,
    waiters: Waiters,
    /// The calls that continue after their client has gone.
    tasks: TaskTracker,
    /// Notified after a settlement that can make messages dead.
    pub(crate) dead_letters: Notify,
}

#[derive(Debug)]
pub(crate) struct ReceiveOptions<'a> {
    pub(crate) queue: GroupName,
    /// A name under which the messages can also be settled.
    pub(crate) holder: Option<MemberId>,
    /// `None`: all partitions of the queue.
    pub(crate) partitions: Option<Vec<TopicPartition>>,
    /// Limited to what one receive can lease.
    pub(crate) max_messages: u32,
    /// About the most bytes of record batches.
    pub(crate) max_bytes: u64,
    /// `None`: the setting of the queue.
    pub(crate) lease_ms: Option<u32>,
    /// Maximum time to wait for the first message.
    pub(crate) wait: Duration,
    /// Applied before the wait.
    pub(crate) settlements: Vec<Settlement>,
    /// Needs `read` on the topics. Its token counts for quotas and usage.
    pub(crate) caller: &'a Caller,
}

/// The result of a receive.
#[derive(Debug)]
pub(crate) struct Received {
    /// The outcome of the settlements.
    pub(crate) settled: MessagesSettled,
    pub(crate) lease_ms: u32,
    /// In order of topic id and partition; empty if there are no messages.
    pub(crate) partitions: Vec<LeasedRecords>,
    /// The reserved memory of all partitions.
    pub(crate) memory: Option<MemoryPermit>,
    pub(crate) leases: Leases,
}

impl QueueEngine {
    pub(crate) fn new(fetch: Arc<Fetch>, entropy: Arc<dyn Entropy>) -> Self {
        Self {
            scopes: Scopes::new(Arc::clone(&fetch)),
            fetch,
            entropy,
            waiters: Waiters::default(),
            tasks: TaskTracker::new(),
            dead_letters: Notify::new(),
        }
    }

    /// Waits until the messages of all cancelled receives are given back.
    pub(crate) async fn wait_until_idle(&self) {
        // A closed tracker still accepts new tasks.
        self.tasks.close();
        self.tasks.wait().await;
    }

    /// Settles messages. Cancellation: the outcome is unknown.
    ///
    /// # Errors
    /// `queue_not_found`, and the errors of a command. Lost leases are in the reply.
    pub(crate) async fn settle(&self, command: SettleMessages) -> Result<MessagesSettled, Problem> {
        let can_be_dead = |settlement: &Settlement| {
            matches!(settlement.action, SettleAction::Reject | SettleAction::Release { .. })
        };
        let has_dead = command.settlements.iter().any(can_be_dead);
        let queue = command.queue.clone();
        let settled = self.fetch.client.idempotent_command(command).await;
        if has_dead {
            self.dead_letters.notify_one();
        }
        settled.map_err(|error| named(&queue, error.into_problem()))
    }
}

/// Names the queue in the refusal for a missing one.
pub(crate) fn named(queue: &GroupName, problem: Problem) -> Problem {
    match problem.code {
        ErrorCode::QueueNotFound => Problem { detail: format!("queue {queue} not found"), ..problem },
        _ => problem.described(),
    }
}
