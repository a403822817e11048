//! Copies the dead messages of queues to their dead-letter topics.
//!
//! The append of the copies also removes the dead messages, and is refused unless this worker still has their lease. So
//! each copy exists exactly once, whichever step fails.
//!
//! Design: `docs/dev/design/failed-jobs.md`.

mod copy;

use std::sync::Arc;
use std::time::Duration;

use carnax_core::problem::Problem;
use carnax_frontend_base::access::memory::{PARSED_RECORD_BYTES, reserve, reserve_more};
use carnax_frontend_base::cpu_bound::with_records;
use carnax_frontend_base::metadata_client::CommandError;
use carnax_frontend_log::append::HttpCaller;
use carnax_frontend_log::append::accept::atomic::AtomicAppend;
use carnax_frontend_log::append::accept::deduplication::Deduplication;
use carnax_frontend_log::append::accept::{AppendRecords, AppendRequest};
use carnax_frontend_log::append::{Accept, AppendContext};
use carnax_frontend_log::fetch::Fetch;
use carnax_frontend_log::queue::read::read_leased;
use carnax_frontend_log::queue::{Leases, QueueEngine};
use carnax_rpc::{
    DeadLetters, DeadLettersTaken, DeadRange, LeaseId, LeasedRange, MessageRange, SettleAction,
    TakeDeadLetters, UnitSettlement,
};
use tokio::sync::Semaphore;

use copy::Copies;

/// Messages per append. With a partition and a range for each, they fit into a unit.
const MESSAGES_MAX: u32 = 500;
/// The copies of an append end with the one that reaches this size.
const BYTES_MAX: usize = 1024 * 1024;
/// Time until messages that could not be copied are due again.
const RETRY_DELAY_MS: u32 = 5_000;

#[derive(Debug)]
pub(crate) struct DeadLetterWorker {
    pub(crate) queues: Arc<QueueEngine>,
    pub(crate) fetch: Arc<Fetch>,
    pub(crate) accept: Arc<Accept>,
    pub(crate) append_memory: Arc<Semaphore>,
}

impl DeadLetterWorker {
    /// Copies dead messages until none is due or `stop` returns true. Returns the time until more may be due.
    ///
    /// Cancellation: the messages are copied, or are due again.
    ///
    /// # Errors
    /// The first failure. Its messages are due again after a delay, so that those of other queues get their turn.
    pub(super) async fn copy_due(
        &self,
        stop: &(dyn Fn() -> bool + Send + Sync),
    ) -> Result<Duration, Problem> {
        let AppendContext { client, entropy, metrics, .. } = &*self.accept.context;
        while !stop() {
            let lease = LeaseId(entropy.next_u64());
            let take = TakeDeadLetters { lease, max_messages: MESSAGES_MAX, max_bytes: BYTES_MAX as u64 };
            let DeadLettersTaken { letters, ask_again_ms, .. } =
                client.idempotent_command(take).await.map_err(CommandError::into_problem)?;
            let Some(letters) = letters else { return Ok(Duration::from_millis(ask_again_ms)) };
            let ranges: Vec<MessageRange> = letters.ranges.iter().map(|dead| dead.messages.range).collect();
            let leases = self.queues.leases(letters.queue.clone(), lease, ranges.clone());
            let result = Box::pin(self.copy(&letters, &leases)).await;
            if result.is_err() {
                metrics.maintenance.failures.inc();
                leases.settle(&[(SettleAction::Release { delay_ms: RETRY_DELAY_MS }, &ranges)]).await;
            }
            leases.deliver();
            result.map_err(Problem::described)?;
        }
        Ok(Duration::ZERO)
    }

    async fn copy(&self, letters: &DeadLetters, leases: &Leases) -> Result<(), Problem> {
        let Self { fetch, accept, append_memory, .. } = self;
        let AppendContext { metrics, settings, .. } = &*accept.context;
        // An outdated limit must not decide that a record is too large.
        let topic = accept.topics.refresh(&letters.topic).await?;
        let leased =
            |dead: &DeadRange| LeasedRange { messages: dead.messages.clone(), deliveries: dead.deliveries };
        let mut read =
            read_leased(fetch, letters.ranges.iter().map(leased).collect(), BYTES_MAX as u64, None).await?;
        if let (true, Some(problem)) =
            (read.partitions.is_empty() && read.damaged.is_empty(), read.error.take())
        {
            return Err(problem);
        }
        // For the records and for their batches.
        let bytes = 2 * (BYTES_MAX + topic.message_bytes_max) + MESSAGES_MAX as usize * PARSED_RECORD_BYTES;
        let mut memory = reserve(append_memory, 0)?;
        reserve_more(&mut memory, bytes, settings.append_memory_bytes)?;
        let Copies { records, originals, copied, dropped, mut left, omitted, .. } =
            with_records(|budget| Copies::of(letters, &topic, &read, budget));
        left.append(&mut read.unread);
        let holes = std::mem::take(&mut read.holes);
        drop(read);
        if !records.is_empty() {
            let count = records.len() as u64;
            let acknowledged = copied.into_iter().map(|range| (leases.id, range)).collect();
            let settlement = UnitSettlement { queue: letters.queue.clone(), acknowledged };
            let append = AtomicAppend::of_records(records, Vec::new(), None)?.acknowledging(Some(settlement));
            let records = AppendRecords::Atomic(Box::new(append.copying(originals)));
            let memory = Arc::new(memory);
            accept
                .append(AppendRequest {
                    records,
                    deduplication: Deduplication::None,
                    memory,
                    token: None,
                    caller: HttpCaller::default(),
                })
                .await?;
            metrics.queues.dead_letters.inc_by(count);
            metrics.queues.dead_letters_omitted.inc_by(omitted);
        }
        if !dropped.is_empty() {
            tracing::warn!(queue = %letters.queue, topic = %topic.name, "dead messages get no letter: they are damaged, or max.message.bytes is too small for their headers");
        }
        leases
            .settle(&[
                (SettleAction::Skip, &holes),
                (SettleAction::Reject, &dropped),
                (SettleAction::Return, &left),
            ])
            .await;
        Ok(())
    }
}
