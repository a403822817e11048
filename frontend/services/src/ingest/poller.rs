//! Polls queues and appends their messages.
//!
//! ```text
//!  receive (long poll) ─▶ append ─▶ done: delete from the queue, in one batch
//!                          │   └──▶ failed: return to the queue with a delay
//!                          └─ meanwhile, extend the visibility timeout of the whole batch
//! ```
//!
//! Failed messages are returned with a delay, because each delivery counts towards the redrive limit of the queue:
//! during a short outage of the metadata cluster, valid messages must not be moved to the dead-letter queue. The delay
//! is the same for the whole batch, and SQS delivers no message of a group while another one is in flight, so the order
//! of the group is kept.
//!
//! Invariants: a message is deleted only after [`Ingest::append_batch`] has reported it as done. Only one batch per
//! queue is in flight. An idle queue gets only receive calls.

use std::collections::BTreeSet;
use std::time::Duration;

use carnax_core::time::{Backoff, jitter};
use carnax_sqs::{
    BATCH_ENTRIES_MAX, MessageQueue, QueueError, RECEIVE_WAIT_MAX, Receipt, Receive, ReceivedMessage,
};
use futures::future::BoxFuture;
use tokio::time::{Instant, MissedTickBehavior};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::apply::Ingest;
use super::message::IngestMessage;

const BACKOFF: Backoff = Backoff { first: Duration::from_millis(200), max: Duration::from_secs(30) };

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PollSettings {
    /// Maximum time for which a receive call waits for messages.
    pub wait: Duration,
    /// The visibility timeout of received messages; extended whenever a third of it has passed.
    pub visibility: Duration,
    /// Maximum number of extensions. After the last one has expired, the batch is abandoned and redelivered.
    pub extensions_max: u32,
    /// Delay before a failed message is redelivered.
    pub redelivery_delay: Duration,
}

impl Default for PollSettings {
    fn default() -> Self {
        Self {
            wait: RECEIVE_WAIT_MAX,
            visibility: Duration::from_secs(60),
            extensions_max: 10,
            redelivery_delay: Duration::from_secs(2),
        }
    }
}

impl Ingest {
    /// Polls a queue until `stop`, then completes the current batch. `arn` identifies the queue in the ingest rules.
    ///
    /// Cancellation: the outcome of the current batch is unknown. Its messages are redelivered and recognized.
    pub async fn poll(
        &self,
        arn: &str,
        queue: &dyn MessageQueue,
        settings: PollSettings,
        stop: &CancellationToken,
    ) {
        self.poll_boxed(arn, queue, settings, stop).await;
    }

    /// The body of an `async fn` would be compiled again in each program that awaits it.
    fn poll_boxed<'a>(
        &'a self,
        arn: &'a str,
        queue: &'a dyn MessageQueue,
        settings: PollSettings,
        stop: &'a CancellationToken,
    ) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            let request = Receive {
                messages_max: BATCH_ENTRIES_MAX,
                wait: settings.wait,
                visibility: settings.visibility,
            };
            let mut failures = 0_u32;
            let mut receive_failed = false;
            let mut health = self.services.health.changes();
            loop {
                // The messages belong to the promoted standby, and each receive brings them closer to their dead-letter queue.
                stop.run_until_cancelled(async {
                    health.wait_for(|status| status.fenced.is_none()).await.is_ok()
                })
                .await;
                let received = tokio::select! {
                    biased;
                    () = stop.cancelled() => return,
                    received = queue.receive(request) => received,
                };
                let succeeded = match received {
                    Ok(messages) => {
                        let now = self.services.clock.wall().millis() / 1_000;
                        self.services.metrics.polling.received.with_label_values(&[arn]).set(now);
                        if std::mem::take(&mut receive_failed) {
                            tracing::info!(queue = arn, "resumed receiving messages");
                        }
                        messages.is_empty() || self.process(arn, queue, settings, messages).await
                    }
                    Err(error) => {
                        // Log only the first of several failures.
                        if !std::mem::replace(&mut receive_failed, true) {
                            tracing::warn!(queue = arn, %error, "failed to receive messages, retrying with backoff");
                        }
                        false
                    }
                };
                failures = if succeeded { 0 } else { failures.saturating_add(1) };
                if failures > 0 {
                    tokio::select! {
                        () = stop.cancelled() => return,
                        () = tokio::time::sleep(self.backoff(failures)) => {}
                    }
                }
            }
        })
    }

    fn backoff(&self, failures: u32) -> Duration {
        jitter(BACKOFF.delay(failures), self.services.entropy.next_u64())
    }

    /// Appends a batch, then deletes or returns its messages. Returns whether all of them are done.
    async fn process(
        &self,
        arn: &str,
        queue: &dyn MessageQueue,
        settings: PollSettings,
        received: Vec<ReceivedMessage>,
    ) -> bool {
        let ids: Vec<(String, Receipt)> =
            received.iter().map(|message| (message.id.clone(), message.receipt.clone())).collect();
        let messages = received.into_iter().map(|message| from_received(arn, message)).collect();
        let append = self.append_batch(messages);
        tokio::pin!(append);
        let interval = settings.visibility / 3;
        let mut ticks = tokio::time::interval_at(Instant::now() + interval, interval);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut extensions = 0;
        let failed = loop {
            tokio::select! {
                biased;
                failed = &mut append => break failed,
                _ = ticks.tick() => {}
            }
            if extensions == settings.extensions_max {
                tracing::warn!(queue = arn, "append of messages timed out; they will be redelivered");
                return false;
            }
            extensions += 1;
            // The append continues during the call.
            let all: Vec<_> = ids.iter().map(|(_, receipt)| (receipt.clone(), settings.visibility)).collect();
            tokio::select! {
                biased;
                failed = &mut append => break failed,
                result = queue.extend(&all) => {
                    log_error(arn, "failed to extend visibility timeout; messages may be redelivered", result);
                }
            }
        };
        let failed: BTreeSet<String> = failed.into_iter().map(|failed| failed.id).collect();
        let (failed, done): (Vec<_>, Vec<_>) = ids.into_iter().partition(|(id, _)| failed.contains(id));
        let all_done = failed.is_empty();
        let counters = &self.services.metrics.polling.messages;
        counters.with_label_values(&[arn, "done"]).inc_by(done.len() as u64);
        counters.with_label_values(&[arn, "given_back"]).inc_by(failed.len() as u64);
        let done: Vec<Receipt> = done.into_iter().map(|(_, receipt)| receipt).collect();
        if !done.is_empty() {
            let result = queue.delete(&done).await;
            log_error(arn, "failed to delete messages; they will be redelivered as duplicates", result);
        }
        if !all_done {
            let failed: Vec<_> =
                failed.into_iter().map(|(_, receipt)| (receipt, settings.redelivery_delay)).collect();
            let result = queue.extend(&failed).await;
            log_error(
                arn,
                "failed to return messages; they will be redelivered after the visibility timeout",
                result,
            );
        }
        all_done
    }
}

fn from_received(arn: &str, message: ReceivedMessage) -> IngestMessage {
    let ReceivedMessage { id, body, attributes, trace_header, group, sequence, sent, .. } = message;
    IngestMessage { id, queue: arn.to_owned(), body, attributes, trace_header, group, sequence, sent }
}

/// Logs the first error of a batch call.
fn log_error(arn: &str, message: &str, result: Result<Vec<Result<(), QueueError>>, QueueError>) {
    let error = result.map_or_else(Some, |entries| entries.into_iter().find_map(Result::err));
    if let Some(error) = error {
        tracing::warn!(queue = arn, %error, "{message}");
    }
}

/// The pollers of a frontend, one per queue.
#[derive(Debug)]
pub struct Pollers {
    tasks: TaskTracker,
    stop: CancellationToken,
}

impl Pollers {
    /// Starts a task for each queue in the ingest rules.
    pub fn start(ingest: Option<&Ingest>) -> Self {
        let tasks = TaskTracker::new();
        let stop = CancellationToken::new();
        if let Some(ingest) = ingest {
            for arn in ingest.rules.queues() {
                let ingest = ingest.clone();
                let arn = arn.to_owned();
                let stop = stop.clone();
                tasks.spawn(async move { poll_one(&ingest, &arn, &stop).await });
            }
        }
        Self { tasks, stop }
    }

    /// Stops receiving and waits until the current batches are complete. Messages in flight after `timeout` are
    /// redelivered.
    pub async fn finish(self, timeout: Duration) {
        self.stop.cancel();
        self.tasks.close();
        if tokio::time::timeout(timeout, self.tasks.wait()).await.is_err() {
            tracing::warn!(
                batches = self.tasks.len(),
                "messages still in flight after the drain timeout; they will be redelivered"
            );
        }
    }
}

/// Opens one queue, with retries, and polls it.
async fn poll_one(ingest: &Ingest, arn: &str, stop: &CancellationToken) {
    // The ARN was validated at startup.
    let Ok(url) = queue_url(arn) else { return };
    let mut failures = 0;
    loop {
        let opened = tokio::select! {
            () = stop.cancelled() => return,
            opened = ingest.queues.open(&url) => opened,
        };
        let error = match opened {
            Ok(queue) => {
                tracing::info!(queue = arn, url, "polling queue");
                return ingest.poll(arn, &*queue, PollSettings::default(), stop).await;
            }
            Err(error) => error,
        };
        failures += 1;
        let delay = ingest.backoff(failures);
        tracing::warn!(queue = arn, %error, ?delay, "failed to open queue, retrying");
        tokio::select! {
            () = stop.cancelled() => return,
            () = tokio::time::sleep(delay) => {}
        }
    }
}

/// The URL of the queue with an ARN (`arn:PARTITION:sqs:REGION:ACCOUNT:NAME`).
///
/// # Errors
/// If the ARN is not one of an SQS queue.
pub fn queue_url(arn: &str) -> Result<String, &'static str> {
    let parts: Vec<&str> = arn.split(':').collect();
    let ["arn", partition, "sqs", region, account, name] = parts[..] else {
        return Err("expected the ARN of an SQS queue");
    };
    let suffix = if partition == "aws-cn" { ".cn" } else { "" };
    Ok(format!("https://sqs.{region}.amazonaws.com{suffix}/{account}/{name}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_url_of_a_queue_is_derived_from_its_arn() {
        let url = queue_url("arn:aws:sqs:eu-west-1:123456789012:orders.fifo");
        assert_eq!(url, Ok("https://sqs.eu-west-1.amazonaws.com/123456789012/orders.fifo".to_owned()));
        let url = queue_url("arn:aws-cn:sqs:cn-north-1:1:a");
        assert_eq!(url, Ok("https://sqs.cn-north-1.amazonaws.com.cn/1/a".to_owned()));
        for invalid in ["", "orders", "arn:aws:sns:eu-west-1:1:a", "arn:aws:sqs:eu-west-1:1:a:b"] {
            assert!(queue_url(invalid).is_err(), "{invalid}");
        }
    }
}
