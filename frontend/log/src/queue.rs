//! The queue engine, which HTTP workers and Kafka share groups use: lease → read → deliver.
//!
//! ```text
//! receive ──▶ lease     apply the settlements and lease messages; a long poll waits here, and reads keys ahead
//!         ──▶ read      read their records through the fetch engine, without the others of their batches
//!         ──▶ deliver   the caller writes its response, charges it, and keeps the leases of what it contains
//! ```
//!
//! Invariants: all leases are in the metadata cluster, so any frontend serves any call. A message that is not in a
//! response is given back without counting a delivery, unless it can never be read. A receive that finds no message
//! causes no commit and no request to the object store.
//!
//! Design: `docs/dev/design/queues.md`.

mod attempt;
mod combine;
mod cursors;
mod leases;
mod once;
pub mod page;
mod progress;
pub mod read;
pub mod receipt;
mod receive;
pub mod redrive;
mod refill;
mod scope;
mod settle;
pub mod single;
mod uncancelled;
mod waiters;

use std::sync::Arc;
use std::time::Duration;

use carnax_core::error_code::ErrorCode;
use carnax_core::id::TopicPartition;
use carnax_core::name::{GroupName, MemberId};
use carnax_core::problem::Problem;
use carnax_frontend_base::access::Caller;
use carnax_frontend_base::metadata_client::MetadataClient;
use carnax_frontend_base::metadata_client::feed::CommitFeed;
use carnax_frontend_base::metadata_client::topics::Topics;
use carnax_frontend_base::metrics::Metrics;
use carnax_frontend_base::quota::QuotaLimiter;
use carnax_platform::entropy::Entropy;
use carnax_rpc::{JobIds, LeaseId, MessageRange, MessagesSettled, Settlement};
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::fetch::Fetch;
use crate::fetch::memory::MemoryPermit;
pub use attempt::Attempt;
use combine::Combiner;
use cursors::Cursors;
pub use leases::Leases;
use read::LeasedRecords;
use refill::Refills;
use scope::Scopes;
use waiters::Waiters;

#[derive(Debug)]
pub struct QueueEngine {
    components: QueueComponents,
    combiner: Arc<Combiner>,
    scopes: Scopes,
    waiters: Waiters,
    refills: Refills,
    cursors: Cursors,
    /// The calls that continue after their client has gone.
    tasks: TaskTracker,
    /// Notified after a settlement that can make messages dead.
    pub dead_letters: Notify,
}

#[derive(Debug)]
pub struct QueueComponents {
    pub client: Arc<MetadataClient>,
    pub topics: Arc<Topics>,
    pub feed: Arc<CommitFeed>,
    /// Reads the records.
    pub fetch: Arc<Fetch>,
    pub quotas: Arc<QuotaLimiter>,
    pub metrics: Arc<Metrics>,
    pub entropy: Arc<dyn Entropy>,
    pub draining: CancellationToken,
}

#[derive(Debug)]
pub struct ReceiveOptions<'a> {
    pub queue: GroupName,
    /// A name under which the messages can also be settled.
    pub holder: Option<MemberId>,
    /// `None`: all partitions of the queue.
    pub partitions: Option<Vec<TopicPartition>>,
    /// Limited to what one receive can lease.
    pub max_messages: u32,
    /// About the most bytes of record batches.
    pub max_bytes: u64,
    /// `None`: the setting of the queue.
    pub lease_ms: Option<u32>,
    /// Maximum time to wait for the first message.
    pub wait: Duration,
    /// Applied before the wait.
    pub settlements: Vec<Settlement>,
    /// `None` if the client does not number its attempts.
    pub attempt: Option<Attempt>,
    /// Needs `read` on the topics. Its token counts for quotas and usage.
    pub caller: &'a Caller,
}

/// The result of a receive.
#[derive(Debug)]
pub struct Received {
    /// The outcome of the settlements.
    pub settled: MessagesSettled,
    pub lease_ms: u32,
    /// In order of priority, topic id and partition; empty if there are no messages.
    pub partitions: Vec<LeasedRecords>,
    pub jobs: JobIds,
    /// The reserved memory of all partitions.
    pub memory: Option<MemoryPermit>,
    pub leases: Leases,
}

impl QueueEngine {
    pub fn new(components: QueueComponents) -> Self {
        let tasks = TaskTracker::new();
        Self {
            combiner: Arc::new(Combiner::new(Arc::clone(&components.client), tasks.clone())),
            scopes: Scopes::new(Arc::clone(&components.client), Arc::clone(&components.topics)),
            components,
            waiters: Waiters::default(),
            refills: Refills::default(),
            cursors: Cursors::default(),
            tasks,
            dead_letters: Notify::new(),
        }
    }

    /// Waits until the messages of all cancelled receives are given back.
    pub async fn wait_until_idle(&self) {
        // A closed tracker still accepts new tasks.
        self.tasks.close();
        self.tasks.wait().await;
    }

    /// Takes over the messages that a command has leased.
    pub fn leases(&self, queue: GroupName, id: LeaseId, ranges: Vec<MessageRange>) -> Leases {
        let QueueComponents { client, metrics, .. } = &self.components;
        Leases {
            client: Arc::clone(client),
            metrics: Arc::clone(metrics),
            tasks: self.tasks.clone(),
            queue,
            id,
            ranges,
            on_failure: None,
        }
    }

    /// Counts the messages and bytes of a response for metrics, quotas and usage.
    pub fn charge(&self, records: &LeasedRecords, bytes: u64, caller: &Caller) {
        self.components.fetch.count_records(records.messages(), bytes, caller.account(), &records.topic);
        self.components.metrics.queues.received.inc_by(records.messages());
    }
}

/// Names the queue in the refusal for a missing one.
pub fn named(queue: &GroupName, problem: Problem) -> Problem {
    match problem.code {
        ErrorCode::QueueNotFound => problem.with_detail(format!("queue {queue} not found")),
        _ => problem.described(),
    }
}
