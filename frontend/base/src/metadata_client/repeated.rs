//! Sends the heartbeats and unchanged offset commits of idle consumers in batches.
//!
//! A batch only saves work. It is not retried, and a call that gets no reply from it in time is sent alone, with its usual
//! retries and errors. Every reply comes from the leader, after the request of the client has arrived.
//!
//! Design: `docs/dev/design/idle-consumers.md`.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::ops::RangeInclusive;
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use carnax_rpc::{REPEATED_CALLS_MAX, RepeatCalls, Repeatable, RepeatedCall, RepeatedReply};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep_until, timeout};

use super::{CommandError, MetadataClient};

/// The time from a batch that is not full to the next one.
const BATCH_INTERVAL: Duration = Duration::from_millis(250);
/// How long a call waits for its reply from a batch, before it is sent alone.
const WAIT_MAX: Duration = Duration::from_millis(500);
/// A client that repeats a call sooner than this wants fast replies, or waits for each one in a loop.
const PERIOD_MIN: Duration = Duration::from_secs(2);
/// Calls that wait for a batch. Further ones are sent alone.
const WAITING_MAX: usize = 16 * REPEATED_CALLS_MAX;
/// Remembered calls. At this number all are forgotten, so each is sent alone once.
const REMEMBERED_MAX: usize = 100_000;

#[derive(Debug, Default)]
pub(super) struct RepeatedCalls {
    /// By the hash of a call that has succeeded: when its repetition may wait for a batch. A collision only delays a call.
    periods: Mutex<BTreeMap<u64, RangeInclusive<Instant>>>,
    /// Set once batches are sent.
    queue: OnceLock<mpsc::Sender<Waiting>>,
}

#[derive(Debug)]
struct Waiting {
    call: RepeatedCall,
    reply: oneshot::Sender<Option<RepeatedReply>>,
}

impl MetadataClient {
    /// Sends a heartbeat as an [idempotent command](Self::idempotent_command), or [in a batch](Self::batch_if_repeated).
    ///
    /// # Errors
    /// See [`CommandError`].
    pub async fn heartbeat<C: Repeatable>(
        &self,
        heartbeat: C,
        interrupt: impl Future<Output = ()>,
    ) -> Result<C::Reply, CommandError> {
        Box::pin(self.batch_if_repeated(heartbeat, interrupt, |call| self.idempotent_command(call))).await
    }

    /// Sends a call with the next batch if it repeats an earlier one, and otherwise with `send_alone`. The wait for the batch
    /// ends early when `interrupt` completes.
    ///
    /// Cancellation: as for `send_alone`.
    ///
    /// # Errors
    /// Those of `send_alone`.
    pub async fn batch_if_repeated<C: Repeatable, F: Future<Output = Result<C::Reply, CommandError>>>(
        &self,
        call: C,
        interrupt: impl Future<Output = ()>,
        send_alone: impl FnOnce(C) -> F,
    ) -> Result<C::Reply, CommandError> {
        let Some(repeated) = call.to_repeated() else { return send_alone(call).await };
        let arrived = Instant::now();
        let hash = hash(&repeated);
        let may_wait = self.repeated.periods().remove(&hash).is_some_and(|period| period.contains(&arrived));

        let batched = if may_wait { self.repeated.wait_for_batch(repeated, interrupt).await } else { None };
        let reply = match batched.and_then(C::from_repeated) {
            Some(reply) => reply,
            None => send_alone(call).await?,
        };

        if let Some(session_timeout) = C::session_timeout(&reply) {
            self.repeated.remember(hash, waiting_period(arrived, session_timeout));
        }
        Ok(reply)
    }

    /// Sends batches until it is dropped. Before and after that, all calls are sent alone. The cluster must have the level
    /// [`REPEAT_CALLS`](carnax_rpc::level::REPEAT_CALLS). Only the first call of this function has an effect.
    pub async fn send_batches(&self) {
        let (sender, mut queue) = mpsc::channel(WAITING_MAX);
        self.repeated.queue.get_or_init(move || sender);

        let mut batch = Vec::new();
        while queue.recv_many(&mut batch, REPEATED_CALLS_MAX).await > 0 {
            let is_full = batch.len() == REPEATED_CALLS_MAX;
            let next = Instant::now() + BATCH_INTERVAL;
            self.send_batch(std::mem::take(&mut batch)).await;
            if !is_full {
                sleep_until(next).await;
            }
        }
    }

    async fn send_batch(&self, batch: Vec<Waiting>) {
        let awaited = batch.into_iter().filter(|waiting| !waiting.reply.is_closed());
        let (calls, senders): (Vec<_>, Vec<_>) = awaited.map(|waiting| (waiting.call, waiting.reply)).unzip();
        if calls.is_empty() {
            return;
        }

        match self.try_command(RepeatCalls { calls }, self.settings.try_timeout).await {
            Ok(repeated) => {
                for (sender, reply) in senders.into_iter().zip(repeated.replies) {
                    // Fails if the call has been sent alone meanwhile.
                    let _ = sender.send(reply);
                }
            }
            Err(error) => tracing::debug!(%error, "batch of repeated calls failed, sending each alone"),
        }
    }
}

impl RepeatedCalls {
    /// Returns `None` if the call must be sent alone.
    async fn wait_for_batch(
        &self,
        call: RepeatedCall,
        interrupt: impl Future<Output = ()>,
    ) -> Option<RepeatedReply> {
        tokio::select! {
            biased;
            () = interrupt => None,
            reply = timeout(WAIT_MAX, self.submit(call)) => reply.ok()?,
        }
    }

    async fn submit(&self, call: RepeatedCall) -> Option<RepeatedReply> {
        let (reply, replied) = oneshot::channel();
        self.queue.get()?.try_send(Waiting { call, reply }).ok()?;
        replied.await.ok()?
    }

    fn remember(&self, hash: u64, period: RangeInclusive<Instant>) {
        let mut periods = self.periods();
        if periods.len() >= REMEMBERED_MAX {
            periods.clear();
        }
        periods.insert(hash, period);
    }

    fn periods(&self) -> MutexGuard<'_, BTreeMap<u64, RangeInclusive<Instant>>> {
        self.periods.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The times at which the repetition of a successful call may wait. After the wait, half of the session remains for retries.
/// The range is empty for a session of less than 5 s.
fn waiting_period(arrived: Instant, session_timeout: Duration) -> RangeInclusive<Instant> {
    arrived + PERIOD_MIN..=arrived + (session_timeout / 2).saturating_sub(WAIT_MAX)
}

fn hash(call: &RepeatedCall) -> u64 {
    let mut hasher = DefaultHasher::new();
    call.hash(&mut hasher);
    hasher.finish()
}
