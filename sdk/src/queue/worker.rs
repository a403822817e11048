//! Calls a handler for each message of a queue.
//!
//! ```text
//! receive ──▶ one task per message ──▶ outcomes ──▶ settle, together with the renewals that are due
//! ```
//!
//! At most one receive and one settlement are in flight, so both carry more messages as the load grows. A message
//! occupies one of the `concurrency` places until its outcome is sent, and a receive asks only for the free places.
//! Acknowledgements travel in a receive that starts anyway, so a worker with a backlog needs one request for each job.
//!
//! Design: `docs/dev/design/sdks.md`.

use std::collections::BTreeMap;
use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use carnax_core::error_code::ErrorCode;
use carnax_core::http::{ReceiptResult, ReceivedMessage, SettleResponse, SettleResult};
use carnax_core::limits;
use carnax_core::metadata::{QueueConfig, QueueOrder};
use carnax_core::time::Backoff;
use futures::FutureExt;
use futures::future::{BoxFuture, OptionFuture};
use tokio::task::{self, JoinError, JoinSet};
use tokio::time::{Instant, MissedTickBehavior};
use tokio_util::sync::CancellationToken;

use super::options::{Settings, WorkOptions};
use super::outcome::{DELAY_MAX, HandlerResult, Outcome};
use super::requests::{Queue, Settle};
use super::running::Running;
use crate::error::RequestError;
use crate::held_lease::HeldLease;

/// Short, because a worker that stops completes its last receive: a cancelled one could lease messages for no handler.
const RECEIVE_WAIT: Duration = Duration::from_secs(2);
/// How long a worker that stops waits for its last receive, which is repeated while no frontend responds.
const LAST_RECEIVE_TIMEOUT: Duration = Duration::from_secs(5);
/// One renewal can fail without an effect.
const RENEWALS_PER_LEASE: u32 = 3;
const LEASE_MIN: Duration = Duration::from_millis(limits::QUEUE_LEASE_MS_MIN as u64);
const LEASE_MAX: Duration = Duration::from_millis(limits::QUEUE_LEASE_MS_MAX as u64);
/// The errors of a server that is too old for a settlement.
const REFUSALS: [ErrorCode; 4] =
    [ErrorCode::TooLarge, ErrorCode::Malformed, ErrorCode::InvalidValue, ErrorCode::FeatureLevelTooLow];

pub(super) type Handler = dyn Fn(ReceivedMessage) -> BoxFuture<'static, HandlerResult> + Send + Sync;
type Request<T> = BoxFuture<'static, Result<T, RequestError>>;

/// The result of a receive.
enum Received {
    Messages(Vec<ReceivedMessage>),
    /// It has failed or was too slow, so a settlement must repeat its acknowledgements.
    Unacknowledged(Vec<String>),
}

impl Queue {
    /// Like [`work`](Self::work), but also stops at SIGTERM and Ctrl-C. These signals then no longer end the process, so
    /// this is for programs that end when it returns.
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
        let stops = [options.stop, sigterm()?, tokio::signal::ctrl_c().map(drop).boxed()];
        options.stop = futures::future::select_all(stops).map(drop).boxed();
        self.work(handler, options).await
    }

    /// Calls `handler` for each message, in a task of its own, until the worker is [stopped](WorkOptions::until).
    ///
    /// | the handler | the message |
    /// |---|---|
    /// | returns `Ok(())` | is acknowledged |
    /// | returns `Ok` with an [`Outcome`] | is acknowledged, released, postponed or rejected |
    /// | returns the error [`Reject`](crate::Reject) | is dead, with this reason |
    /// | returns another error, or panics | is released with the error, its causes and a [growing delay](WorkOptions::retry), and a warning is logged |
    /// | still runs | keeps its lease |
    /// | still runs when its job is [cancelled](Self::cancel) | is not delivered again. The handler is cancelled at the next renewal |
    /// | loses its lease, and has not settled the message itself | may go to another worker. The handler is cancelled, and a warning is logged |
    ///
    /// The worker leases only messages that it starts at once. With `order=partition` or `order=key`, a message starts
    /// after the previous one of its partition or key is finished. The settings of the queue are read once, at the start.
    ///
    /// A message can be handled more than once, and at the same time if its worker cannot reach the cluster for a whole
    /// lease. Results that the handler stores with [`AtomicAppend::ack`](crate::AtomicAppend::ack) exist exactly once.
    ///
    /// A worker that is stopped waits for its handlers and settles their messages. If the future is dropped instead, the
    /// handlers are cancelled, and their messages are delivered again when their leases end.
    ///
    /// # Errors
    /// `Invalid` for invalid options; any [`RequestError`] at the start and while the worker stops. In between, only
    /// errors that are not [retryable](RequestError::retryable), such as `queue_not_found`: they stop the worker.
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

    /// With a deadline, the worker does not wait for messages, and postpones those that are unfinished at that time.
    /// Returns whether it has ended because the queue had nothing to deliver.
    pub(super) async fn work_with(
        &self,
        handler: Arc<Handler>,
        options: WorkOptions,
        deadline: Option<Instant>,
    ) -> Result<bool, RequestError> {
        let WorkOptions { settings: Settings { concurrency, lease, time_limit, retry }, mut stop } = options;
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
        let admin = self.client.admin();
        let config = tokio::select! {
            biased;
            () = &mut stop => return Ok(false),
            described = Box::pin(admin.queue_details(&self.name)) => described?.queue.config,
        };
        let lease_ms = config.get(QueueConfig::LEASE_MS).and_then(|millis| millis.parse().ok());
        let lease_ms: u32 = lease_ms.unwrap_or(limits::QUEUE_LEASE_MS_DEFAULT);
        let order = config.get(QueueConfig::ORDER).map(String::as_str);
        let worker = Worker {
            queue: self.clone(),
            handler,
            concurrency,
            // A larger lease would contain messages that must wait for its first one.
            receive_max: if order == Some(QueueOrder::Partition.as_str()) { 1 } else { concurrency },
            lease: lease.unwrap_or(Duration::from_millis(lease_ms.into()).max(LEASE_MIN)),
            time_limit: time_limit.unwrap_or(Duration::MAX),
            backoff: retry
                .map(|retry| Backoff { first: retry.backoff_min, max: retry.backoff_max.min(DELAY_MAX) }),
            deadline,
            seems_empty: false,
            tasks: JoinSet::new(),
            running: BTreeMap::new(),
            outcomes: Vec::new(),
            unacknowledged: Vec::new(),
            is_renewal_due: false,
            stopping: CancellationToken::new(),
            error: None,
        };
        worker.run(stop).await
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
    handler: Arc<Handler>,
    concurrency: u32,
    receive_max: u32,
    lease: Duration,
    time_limit: Duration,
    backoff: Option<Backoff>,
    deadline: Option<Instant>,
    /// Whether the latest receive has found nothing so far, and no settlement has ended since its start.
    seems_empty: bool,
    tasks: JoinSet<HandlerResult>,
    running: BTreeMap<task::Id, Running>,
    /// The results of handlers that are not sent yet.
    outcomes: Vec<(ReceivedMessage, HandlerResult)>,
    /// The receipts of a [failed receive](Received::Unacknowledged).
    unacknowledged: Vec<String>,
    is_renewal_due: bool,
    stopping: CancellationToken,
    /// The result of the worker.
    error: Option<RequestError>,
}

impl Worker {
    async fn run(mut self, mut stop: BoxFuture<'static, ()>) -> Result<bool, RequestError> {
        let mut renewals = tokio::time::interval(self.lease / RENEWALS_PER_LEASE);
        renewals.set_missed_tick_behavior(MissedTickBehavior::Delay);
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
                _ = renewals.tick() => self.is_renewal_due = !self.running.is_empty(),
                Some(joined) = self.tasks.join_next_with_id() => {
                    self.finish(joined);
                    while let Some(joined) = self.tasks.try_join_next_with_id() {
                        self.finish(joined);
                    }
                }
                Some(result) = OptionFuture::from(settling.as_mut()) => {
                    settling = None;
                    // An outcome can make a message deliverable.
                    self.seems_empty = false;
                    match result {
                        Ok(results) => self.apply_renewals(results),
                        Err(error) => self.fail("settle", error),
                    }
                }
                Some(result) = OptionFuture::from(receiving.as_mut()) => {
                    receiving = None;
                    self.seems_empty &= matches!(&result, Ok(Received::Messages(messages)) if messages.is_empty());
                    match result {
                        Ok(Received::Messages(messages)) => messages.into_iter().for_each(|message| self.start(message)),
                        Ok(Received::Unacknowledged(receipts)) => self.unacknowledged = receipts,
                        Err(error) => self.fail("receive", error),
                    }
                }
            }
        }
    }

    fn free_places(&self, unsent: usize) -> u32 {
        let occupied = u32::try_from(self.running.len() + unsent).unwrap_or(u32::MAX);
        if self.stopping.is_cancelled() {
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
        if max == 0 || self.outcomes.is_empty() || !are_acks || !self.unacknowledged.is_empty() {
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
        let max = self.free_places(self.outcomes.len() + self.unacknowledged.len());
        if max == 0 || (self.deadline.is_some() && self.seems_empty) {
            return None;
        }
        self.seems_empty = true;
        let wait = if self.deadline.is_some() { Duration::ZERO } else { RECEIVE_WAIT };
        let receive = self.queue.receive().max(max).wait(wait).lease(self.lease);
        let stopping = self.stopping.clone();
        Some(Box::pin(async move {
            let abandoned = async {
                stopping.cancelled().await;
                tokio::time::sleep(LAST_RECEIVE_TIMEOUT).await;
            };
            tokio::select! {
                received = receive.send() => match received {
                    Ok(received) => Ok(Received::Messages(received.messages)),
                    Err(error) => {
                        // The client does not wait after its last attempt, which can be the only one.
                        if error.retryable() {
                            let pause = tokio::time::timeout(RECEIVE_WAIT, stopping.cancelled());
                            pause.await.ok();
                        }
                        Err(error)
                    }
                },
                () = abandoned => Ok(Received::Messages(Vec::new())),
            }
        }))
    }

    fn start(&mut self, message: ReceivedMessage) {
        let position = ReceivedMessage { key: None, value: None, headers: Vec::new(), ..message.clone() };
        let (handler, limit) = (Arc::clone(&self.handler), self.time_limit);
        let deadline =
            self.deadline.filter(|deadline| deadline.saturating_duration_since(Instant::now()) < limit);
        let lease = HeldLease::new(message.receipt.clone());
        // The call is part of the task, because a handler can also panic before it returns its future.
        let task = self.tasks.spawn(async move {
            if let Some(deadline) = deadline {
                return call_until(deadline, &*handler, message).await;
            }
            let result = tokio::time::timeout(limit, handler(message)).await;
            result.unwrap_or_else(|_| Err(format!("handler exceeded its time limit of {limit:?}").into()))
        });
        self.running.insert(task.id(), Running::new(position, lease, task));
    }

    fn finish(&mut self, joined: Result<(task::Id, HandlerResult), JoinError>) {
        let (id, result) = joined.unwrap_or_else(|error| (error.id(), Err(error.to_string().into())));
        let running = self.running.remove(&id).expect("each task has a message");
        if let Some(message) = running.finish(&self.queue.name, self.lease) {
            self.outcomes.push((message, result));
        }
    }

    /// The results for handlers that still run are those of renewals.
    fn apply_renewals(&mut self, results: Vec<ReceiptResult>) {
        let results: BTreeMap<_, _> =
            results.into_iter().map(|entry| (entry.receipt, entry.result)).collect();
        for running in self.running.values_mut() {
            if let Some(result) = running.receipt().and_then(|receipt| results.get(receipt)) {
                running.renewed(&self.queue.name, self.lease, *result);
            }
        }
    }

    fn next_settlement(&mut self) -> Option<Request<Vec<ReceiptResult>>> {
        let mut settle =
            self.unacknowledged.drain(..).fold(self.queue.settle().lease(self.lease), Settle::ack);
        for (message, result) in self.outcomes.drain(..) {
            settle = settle.result(message, result, self.backoff);
        }
        if std::mem::take(&mut self.is_renewal_due) {
            settle = self.running.values().filter_map(Running::receipt).fold(settle, Settle::renew);
        }
        if settle.request.is_empty() {
            return None;
        }
        let (queue, timeout) = (self.queue.name.clone(), self.settlement_timeout());
        let acknowledged = settle.request.ack.len();
        Some(Box::pin(async move {
            let results = send_to_any_version(settle, timeout).await?.results;
            warn_of_lost_leases(&queue, results.get(..acknowledged).unwrap_or_default());
            Ok(results)
        }))
    }

    /// Stops the worker unless the failure is temporary. Messages that were not settled are delivered again.
    fn fail(&mut self, request: &str, error: RequestError) {
        if error.retryable() && !self.stopping.is_cancelled() {
            let (queue, error) = (self.queue.name.as_str(), &error as &dyn Error);
            tracing::warn!(queue, request, error, "request failed, continuing");
        } else {
            self.error.get_or_insert(error);
            self.stopping.cancel();
        }
    }
}

/// Postpones the message unless its handler ends before the deadline.
async fn call_until(deadline: Instant, handler: &Handler, message: ReceivedMessage) -> HandlerResult {
    let (topic, partition, offset) = (message.topic.clone(), message.partition, message.offset);
    if Instant::now() < deadline {
        if let Ok(result) = tokio::time::timeout_at(deadline, handler(message)).await {
            return result;
        }
        let advice = "if this repeats, raise the timeout of the function or set a time limit";
        tracing::warn!(%topic, %partition, %offset, advice, "handler unfinished, giving its message back");
    }
    Ok(Outcome::Postpone(Duration::ZERO))
}

fn warn_of_lost_leases(queue: &str, acks: &[ReceiptResult]) {
    let messages = acks.iter().filter(|ack| ack.result == SettleResult::LeaseLost).count();
    if messages > 0 {
        tracing::warn!(queue, messages, "leases ended before the acknowledgement, messages may be repeated");
    }
}

async fn send_to_any_version(mut settle: Settle, timeout: Duration) -> Result<SettleResponse, RequestError> {
    match settle.send_with_attempt_timeout(timeout).await {
        Err(error) if REFUSALS.iter().any(|code| error.is(*code)) => {}
        result => return result,
    }
    if !settle.request.postpone.is_empty() {
        let queue = settle.queue.name.as_str();
        tracing::warn!(
            queue,
            "the cluster cannot postpone messages before its upgrade, so their deliveries count"
        );
    }
    settle.request.reduce_to_version_0_3();
    settle.send_with_attempt_timeout(timeout).await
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
