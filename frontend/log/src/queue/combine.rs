//! Lets the receives and settlements that wait at the same time share one call, and so one log entry.
//!
//! There is no timer. One call is in flight, and those that arrive meanwhile form the next one, so a lone worker never
//! waits. Each has its own result, deadline and retries.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use carnax_core::error_code::ErrorCode;
use carnax_core::problem::Problem;
use carnax_frontend_base::metadata_client::MetadataClient;
use carnax_platform::requests::{Cause, Causes};
use carnax_platform::rpc::{CallError, Channel};
use carnax_rpc::{
    COMBINED_CALLS_MAX, Call, CombinedCalls, MessagesReceived, MessagesSettled, NodeProgress,
    ReceiveMessages, ReceiveScope, RepeatedSlices, SettleMessages, StreamCall, WorkerCall, WorkerReply,
};
use futures::StreamExt;
use tokio::sync::oneshot;
use tokio::time::Instant;
use tokio_util::task::TaskTracker;

/// A call with more settlements or partitions is sent alone. It gains little, and would make the shared call too large.
const ITEMS_MAX: usize = 32;

type Outcome = Result<WorkerReply, CallError>;

#[derive(Debug)]
pub(super) struct Combiner {
    client: Arc<MetadataClient>,
    tasks: TaskTracker,
    /// `None` while no task sends calls.
    waiting: Mutex<Option<VecDeque<Attempt>>>,
}

#[derive(Debug)]
struct Attempt {
    call: WorkerCall,
    end: Instant,
    cause: Cause,
    outcome: oneshot::Sender<Outcome>,
}

impl Combiner {
    pub(super) fn new(client: Arc<MetadataClient>, tasks: TaskTracker) -> Self {
        Self { client, tasks, waiting: Mutex::default() }
    }

    /// Cancellation: the outcome is unknown.
    pub(super) async fn receive(
        self: &Arc<Self>,
        call: ReceiveMessages,
    ) -> Result<MessagesReceived, Problem> {
        let listed = if let ReceiveScope::Partitions(listed) = &call.scope { listed.len() } else { 0 };
        if call.settlements.len() + listed > ITEMS_MAX || !call.keys.is_empty() {
            return Ok(Box::pin(self.client.idempotent_command(call)).await?);
        }
        match self.repeat(ReceiveMessages::NAME, WorkerCall::Receive(call)).await? {
            WorkerReply::Received(reply) => Ok(reply),
            WorkerReply::Settled(_) => Err(wrong_reply()),
        }
    }

    /// Cancellation: the outcome is unknown.
    pub(super) async fn settle(self: &Arc<Self>, call: SettleMessages) -> Result<MessagesSettled, Problem> {
        if call.settlements.len() > ITEMS_MAX || call.release.is_some() {
            return Ok(Box::pin(self.client.idempotent_command(call)).await?);
        }
        match self.repeat(SettleMessages::NAME, WorkerCall::Settle(call)).await? {
            WorkerReply::Settled(reply) => Ok(reply),
            WorkerReply::Received(_) => Err(wrong_reply()),
        }
    }

    async fn repeat(self: &Arc<Self>, name: &'static str, call: WorkerCall) -> Result<WorkerReply, Problem> {
        Ok(self.client.repeat(name, |timeout| self.attempt(name, call.clone(), timeout)).await?)
    }

    async fn attempt(self: &Arc<Self>, name: &'static str, call: WorkerCall, timeout: Duration) -> Outcome {
        let (outcome, answered) = oneshot::channel();
        let end = Instant::now() + timeout;
        let is_idle = {
            let mut waiting = self.waiting();
            let is_idle = waiting.is_none();
            waiting.get_or_insert_default().push_back(Attempt {
                call,
                end,
                cause: Cause::current(),
                outcome,
            });
            is_idle
        };
        if is_idle {
            self.tasks.spawn(Arc::clone(self).send_all());
        }
        let outcome = tokio::select! {
            biased;
            outcome = answered => outcome.ok(),
            () = self.client.expiry(end) => None,
        };
        outcome.unwrap_or_else(|| Err(no_answer(name)))
    }

    async fn send_all(self: Arc<Self>) {
        while let Some(attempts) = self.next_attempts() {
            let causes = Causes::of(attempts.iter().map(|attempt| &attempt.cause));
            let span = tracing::info_span!(parent: causes.parent(), "queue_calls", calls = attempts.len());
            causes.work(span, Box::pin(self.send(attempts))).await;
        }
    }

    /// The next attempts whose callers still wait; at least one. Otherwise, the sending task must end.
    fn next_attempts(&self) -> Option<Vec<Attempt>> {
        let mut waiting = self.waiting();
        let oldest = std::iter::from_fn(|| waiting.as_mut()?.pop_front());
        let attempts: Vec<Attempt> =
            oldest.filter(|attempt| !attempt.outcome.is_closed()).take(COMBINED_CALLS_MAX).collect();
        if attempts.is_empty() {
            *waiting = None;
            return None;
        }
        Some(attempts)
    }

    async fn send(&self, attempts: Vec<Attempt>) {
        let end = attempts.iter().map(|attempt| attempt.end).max().unwrap_or_else(Instant::now);
        let (calls, mut outcomes): (Vec<_>, Vec<_>) =
            attempts.into_iter().map(|attempt| (attempt.call, Some(attempt.outcome))).unzip();

        match <[WorkerCall; 1]>::try_from(calls) {
            Ok([call]) => {
                let result = self.send_alone(call, end.duration_since(Instant::now())).await;
                answer(&mut outcomes[0], result);
            }
            Err(calls) => {
                let combined = CombinedCalls { calls, restores_slices: true };
                let sent = self
                    .client
                    .try_at_leader(|node| exchange(&self.client, node, combined, &mut outcomes, end));
                if let Err(error) = sent.await {
                    outcomes.iter_mut().for_each(|outcome| answer(outcome, Err(error.clone())));
                }
            }
        }
    }

    async fn send_alone(&self, call: WorkerCall, timeout: Duration) -> Outcome {
        match call {
            WorkerCall::Receive(call) => {
                self.client.try_command(call, timeout).await.map(WorkerReply::Received)
            }
            WorkerCall::Settle(call) => {
                self.client.try_command(call, timeout).await.map(WorkerReply::Settled)
            }
        }
    }

    fn waiting(&self) -> MutexGuard<'_, Option<VecDeque<Attempt>>> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Passes each reply to its caller when it arrives.
async fn exchange(
    client: &MetadataClient,
    node: Channel,
    calls: CombinedCalls,
    outcomes: &mut [Option<oneshot::Sender<Outcome>>],
    end: Instant,
) -> Result<(), CallError> {
    let timeout = end.duration_since(Instant::now());
    let replies = async {
        let mut replies = node.stream(calls, timeout + NodeProgress::SLOW_WAIT_MAX).await?;
        let mut repeated = RepeatedSlices::default();
        while let Some(reply) = replies.next().await {
            let (position, result) = reply?;
            let result = result.map(|reply| repeated.restore(reply));
            if let Some(outcome) = outcomes.get_mut(position) {
                answer(outcome, result.map_err(|problem| problem.described().into()));
            }
        }
        Ok(())
    };
    client.wait_for_attempt(&node, CombinedCalls::NAME, timeout, replies).await
}

fn answer(outcome: &mut Option<oneshot::Sender<Outcome>>, result: Outcome) {
    if let Some(outcome) = outcome.take() {
        // Fails if the attempt has timed out.
        let _ = outcome.send(result);
    }
}

fn no_answer(call: &'static str) -> CallError {
    CallError::NoAnswer { address: "the metadata leader".to_owned(), call, reason: "timeout".to_owned() }
}

fn wrong_reply() -> Problem {
    Problem::new(ErrorCode::Internal, "reply to another kind of call")
}
