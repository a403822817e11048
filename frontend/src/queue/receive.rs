//! Leases messages, and waits for them.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use carnax_core::error_code::ErrorCode;
use carnax_core::limits;
use carnax_core::name::{GroupName, TokenId};
use carnax_core::problem::Problem;
use carnax_rpc::{LeaseId, MessageRange, MessagesReceived, MessagesSettled, ReceiveMessages, SettleAction};
use tokio::time::Instant;

use super::read::{LeasedRead, read_keys, read_leased};
use super::waiters::Waiter;
use super::{Leases, QueueEngine, ReceiveOptions, Received, named};
use crate::metadata_client::CommandError;

/// After this many attempts that only read keys or passed holes, a receive ends if its wait is over. The next one
/// continues there.
const ATTEMPTS_MAX: usize = 8;

impl QueueEngine {
    /// Leases messages and reads their records. Waits for the first one for up to `wait`, or until `interrupt` completes.
    ///
    /// Cancellation: nothing more is leased, and messages that were leased are given back.
    ///
    /// # Errors
    /// `queue_not_found`, `forbidden`, `too_many_requests` at a quota or a limit of the queue, and the errors of a fetch
    /// if no message can be read. The settlements may have been applied.
    pub(crate) async fn receive(
        &self,
        options: ReceiveOptions<'_>,
        interrupt: impl Future<Output = ()>,
    ) -> Result<Received, Problem> {
        let queue = options.queue.clone();
        Box::pin(self.poll(options, interrupt)).await.map_err(|problem| named(&queue, problem))
    }

    /// Takes over the messages that a command has leased.
    pub(crate) fn leases(&self, queue: GroupName, id: LeaseId, ranges: Vec<MessageRange>) -> Leases {
        Leases { fetch: Arc::clone(&self.fetch), tasks: self.tasks.clone(), queue, id, ranges }
    }

    async fn poll(
        &self,
        options: ReceiveOptions<'_>,
        interrupt: impl Future<Output = ()>,
    ) -> Result<Received, Problem> {
        let ReceiveOptions { queue, partitions, caller, max_bytes, wait, .. } = options;
        let mut end = Instant::now() + wait;
        let mut interrupt = pin!(interrupt);
        let mut scope = self.scopes.get(&queue, partitions.as_deref(), caller).await?;
        self.fetch.quotas.charge_fetch_request(caller.token(), scope.topics.iter().map(|topic| &**topic))?;
        let max_messages = options.max_messages.clamp(1, limits::RECEIVE_MESSAGES_MAX);
        let (mut settlements, mut keys) = (options.settlements, Vec::new());
        let mut settled: Option<MessagesSettled> = None;
        let mut waiter: Option<Waiter<'_>> = None;
        let mut attempts = 0;
        loop {
            if waiter.is_none() && Instant::now() < end {
                waiter = Some(self.waiters.join(queue.clone(), partitions.clone()));
            }
            if let Some(waiter) = &mut waiter {
                waiter.watch(&self.fetch.feed, &scope.topics);
            }
            attempts += 1;
            let command = ReceiveMessages {
                queue: queue.clone(),
                scope: scope.partitions.clone(),
                lease: LeaseId(self.entropy.next_u64()),
                holder: options.holder.clone(),
                lease_ms: options.lease_ms,
                max_messages,
                max_bytes,
                settlements: settlements.clone(),
                keys: std::mem::take(&mut keys),
            };
            let (reply, leases) = match self.lease(command).await {
                Err(problem) if problem.code == ErrorCode::StaleRouting && attempts < ATTEMPTS_MAX => {
                    self.scopes.forget(&queue);
                    scope = self.scopes.get(&queue, partitions.as_deref(), caller).await?;
                    continue;
                }
                leased => leased?,
            };
            settlements = Vec::new();
            let settled = settled.get_or_insert(reply.settled);
            let has_leased = !reply.leased.is_empty();
            let mut read = LeasedRead::default();
            if has_leased {
                let count: u64 = leases.ranges.iter().map(MessageRange::count).sum();
                if let Some(waiter) = waiter.take() {
                    waiter.finish(count >= u64::from(max_messages));
                }
                read = read_leased(&self.fetch, reply.leased, max_bytes, caller.token()).await?;
                leases
                    .settle(&[(SettleAction::Skip, &read.holes), (SettleAction::Return, &read.unread)])
                    .await;
                if let (true, Some(problem)) = (read.partitions.is_empty(), read.error.take()) {
                    leases.deliver();
                    return Err(problem);
                }
            }
            let mut is_over = !read.partitions.is_empty() || self.fetch.draining.is_cancelled();
            if has_leased || !reply.read_ahead.is_empty() || reply.due_in_ms == Some(0) {
                is_over |= attempts >= ATTEMPTS_MAX && Instant::now() >= end;
                if !is_over && !reply.read_ahead.is_empty() {
                    keys = read_keys(&self.fetch, reply.read_ahead).await?;
                }
            } else if let Some(refusal) = reply.refusal {
                return Err(refusal);
            } else if let Some(waiter) = &mut waiter {
                attempts = 0;
                tokio::select! {
                    biased;
                    () = &mut interrupt => end = Instant::now(),
                    () = self.fetch.draining.cancelled() => end = Instant::now(),
                    () = tokio::time::sleep_until(end) => {}
                    () = waiter.wait(reply.due_in_ms.map(Duration::from_millis)) => {}
                }
                is_over |= Instant::now() >= end;
            } else {
                is_over = true;
            }
            if is_over {
                self.count(&read, caller.token());
                let LeasedRead { partitions, memory, .. } = read;
                let settled = std::mem::take(settled);
                return Ok(Received { settled, lease_ms: reply.lease_ms, partitions, memory, leases });
            }
            leases.deliver();
        }
    }

    /// Makes one attempt. It runs as a task, which gives the messages back if the client has gone meanwhile.
    async fn lease(&self, command: ReceiveMessages) -> Result<(MessagesReceived, Leases), Problem> {
        let client = Arc::clone(&self.fetch.client);
        let mut leases = self.leases(command.queue.clone(), command.lease, Vec::new());
        let task = self.tasks.spawn(async move {
            let reply = client.idempotent_command(command).await.map_err(CommandError::into_problem)?;
            leases.ranges = reply.leased.iter().map(|leased| leased.messages.range).collect();
            Ok::<_, Problem>((reply, leases))
        });
        task.await.map_err(|error| Problem::new(ErrorCode::Internal, error))?
    }

    /// Counts the messages for metrics, quotas and usage, with their share of the bytes of their batches.
    fn count(&self, read: &LeasedRead, token: Option<&TokenId>) {
        for (records, topic) in read.partitions.iter().zip(&read.topics) {
            let messages: u64 =
                records.ranges.iter().map(|range| range.offsets.end.since(range.offsets.start)).sum();
            let batches = records.fetched.batches.iter();
            let in_batches: u64 = batches.map(|fetched| u64::from(fetched.batch.record_count())).sum();
            let bytes = records.fetched.bytes() * messages / in_batches.max(1);
            self.fetch.count_records(messages, bytes, token, topic);
            self.fetch.metrics.queues.received.inc_by(messages);
        }
    }
}
