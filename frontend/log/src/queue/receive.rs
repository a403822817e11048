//! Leases messages, and waits for them.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use carnax_core::error_code::ErrorCode;
use carnax_core::limits;
use carnax_core::name::GroupName;
use carnax_core::problem::{Problem, Reason};
use carnax_frontend_base::health::requests::{intended_wait, note_failed_attempt};
use carnax_frontend_base::metadata_client::CommandError;
use carnax_rpc::{
    LeaseId, LeasedRange, MessageRange, MessagesReceived, ReceiveMessages, ReturnLeases, SettleAction,
};
use futures::FutureExt;
use futures::future::BoxFuture;
use tokio::time::{Instant, timeout_at};

use super::read::{LeasedRead, READ_TIME_MAX, read_keys, read_within};
use super::{Attempt, Leases, QueueComponents, QueueEngine, ReceiveOptions, Received, named, uncancelled};
use crate::fetch::selected::ReadLimits;

/// After this many attempts that only read keys or passed holes, a receive ends if its wait is over. The next one
/// continues there.
const ATTEMPTS_MAX: usize = 8;
/// For this time, it reads keys beyond these attempts. Blocked keys of many partitions can be ahead of a free message.
const KEYS_TIME_MAX: Duration = Duration::from_secs(5);
/// Reading may take this fraction of a lease. The rest is for the worker.
const READ_FRACTION: u32 = 4;
/// When a long poll asks a full queue again. No notice reports the room that other queues or a setting have made.
const FULL_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// What follows an attempt to lease.
#[derive(Debug)]
enum Next {
    Respond,
    Refuse(Problem),
    /// The attempt has passed holes, needs keys or delivery times, or has just missed a message.
    Retry,
    /// For a commit, or until a message is due.
    Wait(Option<Duration>),
}

impl Next {
    /// The next step if a reply yields no records.
    fn without_records(reply: &MessagesReceived, may_retry: bool) -> Self {
        let has_work = !reply.leased.is_empty()
            || !reply.read_ahead.is_empty()
            || !reply.unread.is_empty()
            || reply.due_in_ms == Some(0);
        let due_in = reply.due_in_ms.map(Duration::from_millis);
        match reply.refusal.clone() {
            _ if has_work && may_retry => Self::Retry,
            _ if has_work => Self::Respond,
            Some(refusal) if refusal.reason() == Some(Reason::QueueFull) => {
                // The worker only waits, so the status of the cluster has to name the limit.
                note_failed_attempt(&refusal);
                Self::Wait(Some(due_in.unwrap_or(Duration::MAX).min(FULL_POLL_INTERVAL)))
            }
            Some(refusal) => Self::Refuse(refusal),
            None => Self::Wait(due_in),
        }
    }
}

impl QueueEngine {
    /// Leases messages and reads their records. Waits for the first one for up to `wait`, or until `interrupt` completes.
    ///
    /// Cancellation: nothing more is leased, and messages that were leased are given back.
    ///
    /// # Errors
    /// `queue_not_found`, `forbidden`, `too_many_requests` at a quota, and the errors of a fetch if no message can be read. The
    /// settlements may have been applied.
    pub fn receive<'a>(
        &'a self,
        options: ReceiveOptions<'a>,
        interrupt: BoxFuture<'a, ()>,
    ) -> BoxFuture<'a, Result<Received, Problem>> {
        Box::pin(async move {
            let queue = options.queue.clone();
            self.poll(options, interrupt).await.map_err(|problem| named(&queue, problem))
        })
    }

    async fn poll(
        &self,
        options: ReceiveOptions<'_>,
        interrupt: BoxFuture<'_, ()>,
    ) -> Result<Received, Problem> {
        let QueueComponents { feed, quotas, entropy, draining, .. } = &self.components;
        let ReceiveOptions { queue, partitions, caller, max_bytes, attempt, .. } = options;
        let end = Instant::now() + options.wait;
        let end_of_keys = end.max(Instant::now() + KEYS_TIME_MAX);
        let mut stop = pin!(timeout_at(end, draining.run_until_cancelled(interrupt)));
        let mut scope = self.scopes.get(&queue, partitions.as_deref(), caller).await?;
        quotas.charge_fetch_request(caller.account(), scope.topics.iter().map(|topic| &**topic))?;
        self.return_earlier_leases(&queue, attempt.as_ref()).await?;

        let next_lease = || attempt.as_ref().map_or_else(|| LeaseId(entropy.next_u64()), Attempt::lease);
        let mut command = ReceiveMessages {
            queue: queue.clone(),
            scope: scope.partitions.clone(),
            lease: next_lease(),
            holder: options.holder,
            lease_ms: options.lease_ms,
            max_messages: options.max_messages.clamp(1, limits::RECEIVE_MESSAGES_MAX),
            max_bytes,
            settlements: options.settlements,
            keys: Vec::new(),
            times: Vec::new(),
        };
        let (mut settled, mut waiter, mut attempts) = (None, None, 0);

        loop {
            // Watching begins before the attempt. A message then either is in the reply, becomes due at the
            // time that the reply names, or causes a notice.
            if Instant::now() < end {
                waiter
                    .get_or_insert_with(|| self.waiters.join(queue.clone(), scope.listed()))
                    .watch(feed, &scope.topics);
            } else {
                waiter = None;
            }

            // Permissions were checked for the cached topics of the queue. The leader refuses an outdated
            // version before it changes anything, so the same command can be sent again after a new check.
            attempts += 1;
            let (reply, mut leases) = match self.lease(command.clone()).await {
                Err(problem) if problem.code == ErrorCode::StaleRouting && attempts < ATTEMPTS_MAX => {
                    self.scopes.forget(&queue);
                    scope = self.scopes.get(&queue, None, caller).await?;
                    (command.scope, waiter) = (scope.partitions.clone(), None);
                    continue;
                }
                leased => leased?,
            };
            // The next numbered attempt gives back what is still leased, so a damaged message would fail each one.
            leases.on_failure = attempt.as_ref().map(|_| SettleAction::Release { delay_ms: reply.lease_ms });

            // The settlements and keys are applied now, and must not be sent again. The next attempt also
            // needs its own lease id: the leader takes a known id for a retry, and would return the messages
            // that it still has instead of leasing others. A numbered attempt keeps its id, under which a
            // failed settlement then gets another try.
            command = ReceiveMessages {
                lease: next_lease(),
                settlements: Vec::new(),
                keys: Vec::new(),
                times: Vec::new(),
                ..command
            };

            // Another poll takes over the watch before this one reads, which can be slow.
            let count: u64 = leases.ranges.iter().map(MessageRange::count).sum();
            if let Some(waiter) = waiter.take_if(|_| count > 0) {
                waiter.finish(count >= u64::from(command.max_messages));
            }

            let last = if reply.read_ahead.is_empty() { end } else { end_of_keys };
            let may_retry = !draining.is_cancelled() && (attempts < ATTEMPTS_MAX || Instant::now() < last);
            let next = Next::without_records(&reply, may_retry);
            let refill = self.refill(&queue, reply.unread);
            let settled = settled.get_or_insert(reply.settled);
            let time = READ_TIME_MAX.min(Duration::from_millis(reply.lease_ms.into()) / READ_FRACTION);
            let limits = ReadLimits { max_bytes, time, token: caller.account(), obeys_quotas: true };
            let (LeasedRead { partitions, memory, .. }, leases) =
                self.read(reply.leased, leases, limits).await?;

            // A lease can yield no record, because its offsets were holes, or because the queue first needs
            // keys or delivery times. Such an attempt is progress, and is repeated without waiting.
            let continues = match (next, &mut waiter) {
                _ if !partitions.is_empty() => false,
                (Next::Respond, _) | (Next::Wait(_), None) => false,
                (Next::Refuse(problem), _) => return Err(problem),
                (Next::Retry, _) => {
                    (command.keys, command.times) =
                        read_keys(&self.components.fetch, reply.read_ahead).await?;
                    if command.keys.is_empty() {
                        refill.await?;
                    }
                    true
                }
                (Next::Wait(due_in), Some(waiter)) => {
                    attempts = 0;
                    let _waiting = intended_wait();
                    tokio::select! {
                        biased;
                        _ = &mut stop => false,
                        () = waiter.wait(due_in) => true,
                    }
                }
            };
            if !continues {
                let settled = std::mem::take(settled);
                return Ok(Received {
                    settled,
                    lease_ms: reply.lease_ms,
                    jobs: reply.jobs,
                    partitions,
                    memory,
                    leases,
                });
            }

            // The read has finished or returned all offsets of this lease, so there is nothing to give back.
            leases.deliver();
        }
    }

    /// The client has given up on its earlier attempts, so no worker has their messages.
    async fn return_earlier_leases(
        &self,
        queue: &GroupName,
        attempt: Option<&Attempt>,
    ) -> Result<(), Problem> {
        let Some(leases) = attempt.map(Attempt::earlier_leases).filter(|leases| !leases.is_empty()) else {
            return Ok(());
        };
        let call = self.components.client.idempotent_command(ReturnLeases { queue: queue.clone(), leases });
        Box::pin(call).await.map(drop).map_err(CommandError::into_problem)
    }

    /// Makes one attempt. It always ends, and gives the messages back if the client has gone meanwhile.
    async fn lease(&self, command: ReceiveMessages) -> Result<(MessagesReceived, Leases), Problem> {
        let combiner = Arc::clone(&self.combiner);
        let mut leases = self.leases(command.queue.clone(), command.lease, Vec::new());
        let attempt = Box::pin(async move {
            let reply = combiner.receive(command).await?;
            leases.ranges = reply.leased.iter().map(|leased| leased.messages.range).collect();
            Ok::<_, Problem>((reply, leases))
        });
        uncancelled::run(&self.tasks, attempt).await
    }

    /// Reads leased messages, finishes the holes among them, and gives back those that do not fit.
    async fn read(
        &self,
        leased: Vec<LeasedRange>,
        leases: Leases,
        limits: ReadLimits<'_>,
    ) -> Result<(LeasedRead, Leases), Problem> {
        if leased.is_empty() {
            return Ok((LeasedRead::default(), leases));
        }
        let (fetch, queue) = (&self.components.fetch, &leases.queue);
        let read = read_within(fetch, leased, limits, |on, ranges| self.cursors.advance(queue, on, ranges));
        let mut read = read.boxed().await?;
        leases.settle(&[(SettleAction::Skip, &read.holes), (SettleAction::Return, &read.unread)]).await;
        if let Some(problem) = read.error.take().filter(|_| read.partitions.is_empty()) {
            leases.fail(&read.damaged).await;
            return Err(problem);
        }
        Ok((read, leases))
    }
}
