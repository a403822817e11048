//! A message whose handler runs, and the state of its lease.

use std::time::Duration;

use carnax_core::http::{ReceivedMessage, SettleResult};
use tokio::task::AbortHandle;
use tokio::time::Instant;

use crate::held_lease::HeldLease;

const ADVICE: &str = "move blocking calls to spawn_blocking, or use a longer lease";

pub(super) struct Running {
    /// Without its contents.
    message: ReceivedMessage,
    task: AbortHandle,
    lease: HeldLease,
    renewed: Instant,
    is_lost: bool,
}

impl Running {
    pub(super) fn new(message: ReceivedMessage, lease: HeldLease, task: AbortHandle) -> Self {
        Self { message, task, lease, renewed: Instant::now(), is_lost: false }
    }

    /// The receipt to renew; none after the loss of the lease.
    pub(super) fn receipt(&self) -> Option<&str> {
        (!self.is_lost).then_some(&self.message.receipt)
    }

    pub(super) fn deliveries(&self) -> u32 {
        self.message.deliveries
    }

    pub(super) fn cancel(&self) {
        self.task.abort();
    }

    /// Cancels the handler if the renewal shows that its lease is lost.
    pub(super) fn renewed(&mut self, queue: &str, lease: Duration, result: SettleResult) {
        if result == SettleResult::Done {
            self.renewed = Instant::now();
        } else if !self.lease.may_be_settled() {
            if self.renewed.elapsed() > lease {
                self.warn(queue, "lease lost, cancelling the handler", Some(ADVICE));
            } else {
                self.warn(queue, "job cancelled or settled by another process, cancelling the handler", None);
            }
            self.is_lost = true;
            self.task.abort();
        }
    }

    /// Returns the message of a handler that has ended, unless its outcome can no longer apply.
    pub(super) fn finish(self, queue: &str, lease: Duration) -> Option<ReceivedMessage> {
        if self.is_lost {
            return None;
        }
        if self.renewed.elapsed() > lease && !self.lease.may_be_settled() {
            self.warn(queue, "lease not renewed in time, the message may be repeated", Some(ADVICE));
        }
        Some(self.message)
    }

    /// Like [`finish`](Self::finish), for a handler that is cancelled and may not end.
    pub(super) fn abandon(self, queue: &str, lease: Duration) -> Option<ReceivedMessage> {
        self.task.abort();
        self.warn(queue, "handler unfinished at the stop timeout, giving its message back", None);
        self.finish(queue, lease)
    }

    fn warn(&self, queue: &str, text: &str, advice: Option<&str>) {
        let ReceivedMessage { topic, partition, offset, deliveries, .. } = &self.message;
        tracing::warn!(queue, %topic, %partition, %offset, deliveries, advice, "{text}");
    }
}
