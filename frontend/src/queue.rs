//! The queue engine, which HTTP workers and Kafka share groups use: lease → read → deliver.
//!
//! ```text
//! receive ──▶ lease     apply the settlements and lease messages; a long poll waits here, and reads keys ahead
//!         ──▶ read      read their records through the fetch engine
//!         ──▶ deliver   the caller writes its response, charges it, and keeps the leases of what it contains
//! ```
//!
//! Invariants: all leases are in the metadata cluster, so any frontend serves any call. A message that is not in a
//! response is given back without counting a delivery, unless it can never be read. A receive that finds no message
//! causes no commit and no request to the object store.

mod combine;
mod leases;
pub(crate) mod read;
pub(crate) mod receipt;
mod receive;
mod refill;
mod scope;
mod settle;
mod waiters;

use std::sync::Arc;
use std::time::Duration;

use carnax_core::error_code::ErrorCode;
use carnax_core::id::TopicPartition;
use carnax_core::name::{GroupName, MemberId};
use carnax_core::problem::Problem;
use carnax_platform::entropy::Entropy;
use carnax_rpc::{LeaseId, MessageRange, MessagesSettled, Settlement};
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::access::Caller;
use crate::fetch::Fetch;
use crate::fetch::memory::MemoryPermit;
use crate::metadata_client::MetadataClient;
use crate::metadata_client::feed::CommitFeed;
use crate::metadata_client::topics::Topics;
use crate::metrics::Metrics;
use crate::quota::QuotaLimiter;
use combine::Combiner;
pub(crate) use leases::Leases;
use read::LeasedRecords;
use refill::Refills;
use scope::Scopes;
use waiters::Waiters;

#[derive(Debug)]
pub(crate) struct QueueEngine {
    components: QueueComponents,
    combiner: Arc<Combiner>,
    scopes: Scopes,
    waiters: Waiters,
    refills: Refills,
    /// The calls that continue after their client has gone.
    tasks: TaskTracker,
    /// Notified after a settlement that can make messages dead.
    pub(crate) dead_letters: Notify,
}

#[derive(Debug)]
pub(crate) struct QueueComponents {
    pub(crate) client: Arc<MetadataClient>,
    pub(crate) topics: Arc<Topics>,
    pub(crate) feed: Arc<CommitFeed>,
    /// Reads the records.
    pub(crate) fetch: Arc<Fetch>,
    pub(crate) quotas: Arc<QuotaLimiter>,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) entropy: Arc<dyn Entropy>,
    pub(crate) draining: CancellationToken,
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
    pub(crate) fn new(components: QueueComponents) -> Self {
        let tasks = TaskTracker::new();
        Self {
            combiner: Arc::new(Combiner::new(Arc::clone(&components.client), tasks.clone())),
            scopes: Scopes::new(Arc::clone(&components.client), Arc::clone(&components.topics)),
            components,
            waiters: Waiters::default(),
            refills: Refills::default(),
            tasks,
            dead_letters: Notify::new(),
        }
    }

    /// Waits until the messages of all cancelled receives are given back.
    pub(crate) async fn wait_until_idle(&self) {
        // A closed tracker still accepts new tasks.
        self.tasks.close();
        self.tasks.wait().await;
    }

    /// Takes over the messages that a command has leased.
    pub(crate) fn leases(&self, queue: GroupName, id: LeaseId, ranges: Vec<MessageRange>) -> Leases {
        let QueueComponents { client, metrics, .. } = &self.components;
        Leases {
            client: Arc::clone(client),
            metrics: Arc::clone(metrics),
            tasks: self.tasks.clone(),
            queue,
            id,
            ranges,
        }
    }

    /// Counts the messages and bytes of a response for metrics, quotas and usage.
    pub(crate) fn charge(&self, records: &LeasedRecords, bytes: u64, caller: &Caller) {
        self.components.fetch.count_records(records.messages(), bytes, caller.account(), &records.topic);
        self.components.metrics.queues.received.inc_by(records.messages());
    }
}

/// Names the queue in the refusal for a missing one.
pub(crate) fn named(queue: &GroupName, problem: Problem) -> Problem {
    match problem.code {
        ErrorCode::QueueNotFound => Problem { detail: format!("queue {queue} not found"), ..problem },
        _ => problem.described(),
    }
}

/// Adds the remedy if the metadata cluster refuses to connect a topic to a dead-letter topic.
pub(crate) fn with_remedy(mut problem: Problem) -> Problem {
    if problem.code == ErrorCode::Forbidden && problem.facts.topic.is_some() {
        problem.detail += "; name the topic in `carnax queue alter`, with a token that may read it and write the dead-letter topic";
    }
    problem
}
