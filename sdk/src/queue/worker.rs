//! Calls a handler for each message of a queue.
//!
//! ```text
//! receive ──▶ one task per message ──▶ outcomes ──▶ settle, together with the renewals that are due
//! ```
//!
//! At most one receive and one settlement are in flight, so both carry more messages as the load grows. A message
//! occupies one of the `concurrency` places until its outcome is sent, and a receive asks only for the free places.
//! Acknowledgements travel in a receive that starts anyway, so a worker with a backlog needs one request for each job.
//! Outcomes that could not be sent occupy places again, so an outage does not let them accumulate.
//!
//! A final retry occupies all free places. Jobs that a crash has interrupted together reach it together, and the next crash
//! would make them all dead.
//!
//! Design: `docs/dev/design/sdks.md`.

use std::collections::BTreeMap;
use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use carnax_core::error_code::ErrorCode;
use carnax_core::http::{ReceiptResult, ReceivedMessage};
use carnax_core::limits;
use carnax_core::time::Backoff;
use futures::FutureExt;
use futures::future::{BoxFuture, OptionFuture};
use tokio::task::{self, JoinError, JoinSet};
use tokio::time::{Instant, MissedTickBehavior};
use tokio_util::sync::CancellationToken;

use super::caller::{Caller, Handler, Invocation, Order};
use super::options::{Settings, WorkOptions};
use super::outcome::{DELAY_MAX, HandlerResult, Outcome};
use super::requests::{Queue, Settle};
use super::running::Running;
use super::settlement::Settlement;
use super::settler::{self, warn_of_lost_leases};
use crate::error::RequestError;
use crate::held_lease::HeldLease;

/// Short, because a worker that stops completes its last receive: a cancelled one could lease messages for no handler.
const RECEIVE_WAIT: Duration = Duration::from_secs(2);
/// How long a worker that stops waits for its last receive, which is repeated while no frontend responds.
const LAST_RECEIVE_TIMEOUT: Duration = Duration::from_secs(5);
/// How long an interrupted worker waits for its handlers and its last settlement.
const CLEANUP_TIMEOUT: Duration = Duration::from_secs(10);
/// The pause after a message that the cluster cannot deliver.
const UNDELIVERABLE_PAUSE: Duration = Duration::from_secs(1);
/// One renewal can fail without an effect.
const RENEWALS_PER_LEASE: u32 = 3;
const LEASE_MIN: Duration = Duration::from_millis(limits::QUEUE_LEASE_MS_MIN as u64);
const LEASE_MAX: Duration = Duration::from_millis(limits::QUEUE_LEASE_MS_MAX as u64);

type Request<T> = BoxFuture<'static, Result<T, RequestError>>;

/// The result of a receive.
enum Received {
    Messages(Vec<ReceivedMessage>),
    /// It has failed or was too slow, so a settlement must repeat its acknowledgements, if it had any.
    Unacknowledged(Vec<String>),
}

/// The result of a settlement.
enum Settled {
    Results(Vec<ReceiptResult>),
    /// It has failed, and may succeed later.
    Unsent(Settlement, RequestError),
}

impl Queue {
    /// Like [`work`](Self::work), but also stops at SIGTERM. At Ctrl-C, it cancels the handlers and gives their messages
    /// back. These signals then no longer end the process, so this is for programs that end when it returns.
    ///
    /// # Errors
    /// As for `work`.
    pub async fn run<H, F, O, E>(&self, handler: H, mut options: WorkOptions) -> Result<(), RequestError>
    where
        H: Fn(ReceivedMessage) -> F + Send + Sync + 'static,
        F: Future<Output = Result<O, E>> + Send + 'static,
        O: Into<Outcome> + 'static,
        E: Into<Box<dyn Error + Send + Sync>> + 'static,
    {
        options.stop = futures::future::select(options.stop, sigterm()?).map(drop).boxed();
        options.interrupt = tokio::signal::ctrl_c().map(drop).boxed();
        self.work(handler, options).await
    }

    /// Calls `handler` for each message, in a task of its own, until the worker is [stopped](WorkOptions::until).
    ///
    /// | the handler | the message |
    /// |---|---|
    /// | returns `Ok(())` | is acknowledged |
    /// | returns `Ok` with an [`Outcome`] | is acknowledged, released, postponed or rejected |
    /// | returns the error [`Reject`](crate::queue::Reject) | is dead, with this reason |
    /// | returns another error, or panics | is released with the error, its causes and a [growing delay](WorkOptions::retry), and a warning is logged |
    /// | still runs | keeps its lease |
    /// | still runs when its job is [cancelled](Self::cancel) | is not delivered again. The handler is cancelled at the next renewal |
    /// | loses its lease, and has not settled the message itself | may go to another worker. The handler is cancelled, and a warning is logged |
    ///
    /// The worker leases only messages that it starts at once. With `order=partition` or `order=key`, a message starts
    /// after the previous one of its partition or key is finished. No message starts while a final retry runs. The settings of
    /// the queue are read once, at the start.
    ///
    /// A message can be handled more than once, and at the same time if its worker cannot reach the cluster for a whole
    /// lease. Results that the handler stores with [`AtomicAppend::ack`](crate::append::AtomicAppend::ack) exist exactly once.
    ///
    /// A worker that is stopped waits for its handlers, up to its [timeout](WorkOptions::stop_timeout), and settles their
    /// messages. If the future is dropped instead, the handlers are cancelled, and their messages are delivered again when
    /// their leases end.
    ///
    /// # Errors
    /// `Invalid` for invalid options; errors that are not [retryable](RequestError::retryable), such as `queue_not_found`.
    /// Other errors only if no server has ever responded, or if a stopped worker cannot settle its messages within their leases.
    ///
    /// ```no_run
    /// # async fn send_mail(_: &[u8]) -> std::io::Result<()> { Ok(()) }
    /// # async fn example(client: carnax::Client) -> Result<(), carnax::RequestError> {
    /// use carnax::queue::{ReceivedMessage, WorkOptions};
    ///
    /// let handler = |message: ReceivedMessage| async move { send_mail(&message.value.unwrap_or_default()).await };
    /// let options = WorkOptions::default().concurrency(8).until(tokio::signal::ctrl_c());
    /// client.queue("mail").work(handler, options).await?;
    /// # Ok(())
    /// # }
    /// ```
    pub async fn work<H, F, O, E>(&self, handler: H, options: WorkOptions) -> Result<(), RequestError>
    where
        H: Fn(ReceivedMessage) -> F + Send + Sync + 'static,
        F: Future<Output = Result<O, E>> + Send + 'static,
        O: Into<Outcome> + 'static,
        E: Into<Box<dyn Error + Send + Sync>> + 'static,
    {
        self.work_with(boxed(handler), options, None).await.map(drop)
    }

    /// In an invocation, the worker does not wait for messages. Returns whether it has ended because the queue had nothing to deliver.
    pub(super) async fn work_with(
        &self,
        handler: Arc<Handler>,
        options: WorkOptions,
        invocation: Option<Invocation>,
    ) -> Result<bool, RequestError> {
        let WorkOptions {
            settings: Settings { concurrency, lease, time_limit, retry },
            mut stop,
            stop_timeout,
            mut interrupt,
        } = options;
        if !(1..=limits::RECEIVE_MESSAGES_MAX).contains(&concurrency) {
            let max = limits::RECEIVE_MESSAGES_MAX;
            return Err(RequestError::invalid(format_args!(
                "concurrency {concurrency}, expected 1 to {max}"
            )));
        }
        if let Some(lease) = lease.filter(|lease| !(LEASE_MIN..=LEASE_MAX).contains(lease)) {
            return Err(RequestError::invalid(format_args!("lease of {lease:?}, expected 1 s to 12 hours")));
        }
        if time_limit == Some(Duration::ZERO) {
            return Err(RequestError::invalid("time limit of 0 s"));
        }
        if let Some(retry) = retry.as_ref().filter(|retry| retry.backoff_min > DELAY_MAX) {
            return Err(RequestError::invalid(format_args!(
                "delay of {:?}, limit 12 hours",
                retry.backoff_min
            )));
        }
        let config = tokio::select! {
            biased;
            () = &mut stop => return Ok(false),
            () = &mut interrupt => return Ok(false),
            config = Box::pin(self.config()) => config?,
        };
        let lease_ms = config.get("lease.ms").and_then(|millis| millis.parse().ok());
        let lease_ms: u32 = lease_ms.unwrap_or(limits::QUEUE_LEASE_MS_DEFAULT);
        let deliveries_max = config.get("deliveries.max").and_then(|count| count.parse().ok());
        let order = match config.get("order").map(String::as_str) {
            Some("partition") => Some(Order::Partition),
            Some("key") => Some(Order::Key),
            _ => None,
        };
        let time_limit = time_limit.unwrap_or(Duration::MAX);
        let worker = Worker {
            queue: self.clone(),
            caller: Caller { handler, time_limit, invocation, order, locks: BTreeMap::new() },
            concurrency,
            // A larger lease would contain messages that must wait for its first one.
            receive_max: if order == Some(Order::Partition) { 1 } else { concurrency },
            final_retry: deliveries_max.unwrap_or(limits::QUEUE_DELIVERIES_DEFAULT).max(2),
            lease: lease.unwrap_or(Duration::from_millis(lease_ms.into()).max(LEASE_MIN)),
            backoff: retry
                .map(|retry| Backoff { first: retry.backoff_min, max: retry.backoff_max.min(DELAY_MAX) }),
            seems_empty: false,
            tasks: JoinSet::new(),
            running: BTreeMap::new(),
            outcomes: Vec::new(),
            unsent: Settlement::default(),
            leased_until: Instant::now(),
            abandon_at: None,
            is_overdue: false,
            is_renewal_due: false,
            stopping: CancellationToken::new(),
            error: None,
        };
        worker.run(stop, stop_timeout, interrupt).await
    }

    async fn config(&self) -> Result<BTreeMap<String, String>, RequestError> {
        loop {
            match self.client.admin().queue_details(&self.name).await {
                Ok(details) => return Ok(details.queue.config),
                Err(error) => self.client.outlast(error).await?,
            }
        }
    }
}

pub(super) fn boxed<H, F, O, E>(handler: H) -> Arc<Handler>
where
    H: Fn(ReceivedMessage) -> F + Send + Sync + 'static,
    F: Future<Output = Result<O, E>> + Send + 'static,
    O: Into<Outcome> + 'static,
    E: Into<Box<dyn Error + Send + Sync>> + 'static,
{
    Arc::new(move |message| handler(message).map(|result| result.map(O::into).map_err(E::into)).boxed())
}

struct Worker {
    queue: Queue,
    caller: Caller,
    concurrency: u32,
    receive_max: u32,
    /// The number of the delivery that is the final retry.
    final_retry: u32,
    lease: Duration,
    backoff: Option<Backoff>,
    /// Whether the latest receive has found nothing so far, and no settlement has ended since its start.
    seems_empty: bool,
    tasks: JoinSet<HandlerResult>,
    running: BTreeMap<task::Id, Running>,
    /// The results of handlers that are not sent yet.
    outcomes: Vec<(ReceivedMessage, HandlerResult)>,
    /// The outcomes of requests that have failed.
    unsent: Settlement,
    /// When the last lease ends, as far as the worker knows.
    leased_until: Instant,
    /// When an interrupted worker ends at the latest.
    abandon_at: Option<Instant>,
    /// Whether the stop timeout has passed.
    is_overdue: bool,
    is_renewal_due: bool,
    stopping: CancellationToken,
    /// The result of the worker.
    error: Option<RequestError>,
}

impl Worker {
    async fn run(
        mut self,
        mut stop: BoxFuture<'static, ()>,
        stop_timeout: Duration,
        mut interrupt: BoxFuture<'static, ()>,
    ) -> Result<bool, RequestError> {
        let mut renewals = tokio::time::interval(self.lease / RENEWALS_PER_LEASE);
        renewals.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut overdue =
            self.stopping.clone().cancelled_owned().then(move |()| tokio::time::sleep(stop_timeout)).boxed();
        let (mut receiving, mut settling) = (None, None);
        loop {
            receiving = receiving.or_else(|| self.next_receive_with_acks());
            settling = settling.or_else(|| self.next_settlement());
            receiving = receiving.or_else(|| self.next_receive());
            // Only a worker that stops, or ends at an empty queue, leaves its places free.
            if receiving.is_none() && settling.is_none() && self.tasks.is_empty() {
                return self.error.map_or(Ok(!self.stopping.is_cancelled()), Err);
            }
            tokio::select! {
                biased;
                () = &mut stop, if !self.stopping.is_cancelled() => self.stopping.cancel(),
                () = &mut interrupt, if self.abandon_at.is_none() => {
                    self.abandon_at = Some(Instant::now() + CLEANUP_TIMEOUT);
                    self.stopping.cancel();
                    self.running.values().for_each(Running::cancel);
                }
                Some(()) = OptionFuture::from(self.abandon_at.map(tokio::time::sleep_until)) => {
                    tracing::warn!(queue = self.queue.name, "interrupted worker leaves messages leased");
                    return Ok(false);
                }
                () = &mut overdue, if !self.is_overdue => self.give_back(),
                _ = renewals.tick() => self.is_renewal_due = !self.running.is_empty(),
                Some(joined) = self.tasks.join_next_with_id() => {
                    self.finish(joined);
                    self.finish_ended();
                }
                Some(result) = OptionFuture::from(settling.as_mut()) => {
                    settling = None;
                    // An outcome can make a message deliverable.
                    self.seems_empty = false;
                    match result {
                        Ok(Settled::Results(results)) => self.apply_renewals(results),
                        Ok(Settled::Unsent(settlement, error)) => self.keep(settlement, error),
                        Err(error) => self.fail(error),
                    }
                }
                Some(result) = OptionFuture::from(receiving.as_mut()) => {
                    receiving = None;
                    self.seems_empty &= matches!(&result, Ok(Received::Messages(messages)) if messages.is_empty());
                    match result {
                        Ok(Received::Messages(messages)) => messages.into_iter().for_each(|message| self.start(message)),
                        Ok(Received::Unacknowledged(receipts)) => self.unsent.ack.extend(receipts),
                        Err(error) => self.fail(error),
                    }
                }
            }
        }
    }

    fn free_places(&self, unsent: usize) -> u32 {
        let occupied = u32::try_from(self.running.len() + unsent).unwrap_or(u32::MAX);
        let runs_final_retry = self.running.values().any(|running| running.deliveries() >= self.final_retry);
        if self.stopping.is_cancelled() || runs_final_retry {
            0
        } else {
            self.concurrency.saturating_sub(occupied).min(self.receive_max)
        }
    }

    /// A frontend that hangs must not use up the leases.
    fn settlement_timeout(&self) -> Duration {
        (self.lease / RENEWALS_PER_LEASE).max(LEASE_MIN)
    }

    /// A receive that replaces a settlement, if all outcomes are acknowledgements. It does not wait for messages, so that a
    /// failure shows in time.
    fn next_receive_with_acks(&mut self) -> Option<Request<Received>> {
        let max = self.free_places(0);
        let are_acks = self.outcomes.iter().all(|(_, result)| matches!(result, Ok(Outcome::Ack)));
        if max == 0 || self.outcomes.is_empty() || !are_acks || !self.unsent.is_empty() {
            return None;
        }
        self.seems_empty = true;
        let receipts: Vec<String> = self.outcomes.drain(..).map(|(message, _)| message.receipt).collect();
        let receive = self.queue.receive().max(max).lease(self.lease).ack(&receipts);
        let (queue, timeout) = (self.queue.name.clone(), self.settlement_timeout().min(LAST_RECEIVE_TIMEOUT));
        Some(Box::pin(async move {
            let Ok(Ok(received)) = tokio::time::timeout(timeout, receive.send()).await else {
                return Ok(Received::Unacknowledged(receipts));
            };
            warn_of_lost_leases(&queue, &received.results);
            Ok(Received::Messages(received.messages))
        }))
    }

    fn next_receive(&mut self) -> Option<Request<Received>> {
        let max = self.free_places(self.outcomes.len() + self.unsent.len());
        let is_invocation = self.caller.invocation.is_some();
        if max == 0 || (is_invocation && self.seems_empty) {
            return None;
        }
        self.seems_empty = true;
        let wait = if is_invocation { Duration::ZERO } else { RECEIVE_WAIT };
        let receive = self.queue.receive().max(max).wait(wait).lease(self.lease);
        let (client, stopping) = (self.queue.client.clone(), self.stopping.clone());
        Some(Box::pin(async move {
            let abandoned = async {
                stopping.cancelled().await;
                tokio::time::sleep(LAST_RECEIVE_TIMEOUT).await;
            };
            tokio::select! {
                received = receive.send() => match received {
                    Ok(received) => Ok(Received::Messages(received.messages)),
                    // This concerns one message, whose delivery counts, so it is finally dead.
                    Err(error) if error.is(ErrorCode::DamagedBatch) || error.is(ErrorCode::TooLarge) => {
                        tracing::warn!(error = &error as &dyn Error, "request failed, continuing");
                        tokio::time::sleep(UNDELIVERABLE_PAUSE).await;
                        Ok(Received::Unacknowledged(Vec::new()))
                    }
                    Err(error) => {
                        stopping.run_until_cancelled(client.outlast(error.clone())).await;
                        if error.retryable() { Ok(Received::Unacknowledged(Vec::new())) } else { Err(error) }
                    }
                },
                () = abandoned => Ok(Received::Messages(Vec::new())),
            }
        }))
    }

    fn start(&mut self, message: ReceivedMessage) {
        let position = ReceivedMessage { key: None, value: None, headers: Vec::new(), ..message.clone() };
        if self.abandon_at.is_some() || self.is_overdue {
            return self.outcomes.push((position, Ok(Outcome::Postpone(Duration::ZERO))));
        }
        self.leased_until = Instant::now() + self.lease;
        let lease = HeldLease::new(message.receipt.clone());
        let task = self.tasks.spawn(self.caller.call(message));
        self.running.insert(task.id(), Running::new(position, lease, task));
    }

    fn finish(&mut self, joined: Result<(task::Id, HandlerResult), JoinError>) {
        let (id, result) = match joined {
            Ok(joined) => joined,
            Err(error) if error.is_cancelled() => (error.id(), Ok(Outcome::Postpone(Duration::ZERO))),
            Err(error) => (error.id(), Err(error.to_string().into())),
        };
        let running = self.running.remove(&id).expect("each task has a message");
        if let Some(message) = running.finish(&self.queue.name, self.lease) {
            self.outcomes.push((message, result));
        }
    }

    fn finish_ended(&mut self) {
        while let Some(joined) = self.tasks.try_join_next_with_id() {
            self.finish(joined);
        }
    }

    /// Does not wait for the handlers: one that blocks its thread would cost its message an attempt.
    fn give_back(&mut self) {
        self.is_overdue = true;
        self.finish_ended();

        self.tasks.detach_all();
        for running in std::mem::take(&mut self.running).into_values() {
            if let Some(message) = running.abandon(&self.queue.name, self.lease) {
                self.outcomes.push((message, Ok(Outcome::Postpone(Duration::ZERO))));
            }
        }
    }

    /// The results for handlers that still run are those of renewals.
    fn apply_renewals(&mut self, results: Vec<ReceiptResult>) {
        let results: BTreeMap<_, _> =
            results.into_iter().map(|entry| (entry.receipt, entry.result)).collect();
        for running in self.running.values_mut() {
            if let Some(result) = running.receipt().and_then(|receipt| results.get(receipt)) {
                running.renewed(&self.queue.name, self.lease, *result);
                self.leased_until = Instant::now() + self.lease;
            }
        }
    }

    fn next_settlement(&mut self) -> Option<Request<Settled>> {
        let request = std::mem::take(&mut self.unsent);
        let mut settle = Settle { queue: self.queue.clone(), request }.lease(self.lease);
        for (message, result) in self.outcomes.drain(..) {
            settle = settle.result(message, result, self.backoff);
        }
        if std::mem::take(&mut self.is_renewal_due) {
            settle = self.running.values().filter_map(Running::receipt).fold(settle, Settle::renew);
        }
        if settle.request.is_empty() {
            return None;
        }
        let timeout = self.settlement_timeout();
        Some(Box::pin(async move {
            match settler::send(settle.clone(), timeout).await {
                Ok(results) => Ok(Settled::Results(results)),
                Err(error) => {
                    settle.queue.client.outlast(error.clone()).await?;
                    Ok(Settled::Unsent(settle.request, error))
                }
            }
        }))
    }

    /// Prepares the repeat of a settlement. An outcome also applies after its lease, unless another worker has the message.
    fn keep(&mut self, settlement: Settlement, error: RequestError) {
        if self.stopping.is_cancelled() && Instant::now() > self.leased_until {
            return self.fail(error);
        }
        self.is_renewal_due |= !settlement.renew.is_empty();
        self.unsent.add_outcomes(settlement);
    }

    /// Stops the worker. Messages that were not settled are delivered again.
    fn fail(&mut self, error: RequestError) {
        self.error.get_or_insert(error);
        self.stopping.cancel();
    }
}

#[cfg(unix)]
fn sigterm() -> Result<BoxFuture<'static, ()>, RequestError> {
    use tokio::signal::unix::{SignalKind, signal};

    let mut signal = signal(SignalKind::terminate()).map_err(RequestError::invalid)?;
    Ok(async move { signal.recv().await }.map(drop).boxed())
}

#[cfg(not(unix))]
fn sigterm() -> Result<BoxFuture<'static, ()>, RequestError> {
    Ok(std::future::pending().boxed())
}
