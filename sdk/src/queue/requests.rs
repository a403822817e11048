//! Receives and settlements.

use std::time::Duration;

use carnax_core::http::{ReceiveRequest, ReceiveResponse, SettleResponse};
use carnax_core::limits;
use http::Method;

use super::abandoned::AbandonedCalls;
use super::settlement::{Entry, Rejection, Settlement};
use crate::admin::queue::{MESSAGES_RESPONSE_BYTES_MAX, queue_request};
use crate::client::Client;
use crate::error::RequestError;
use crate::held_lease::OwnSettlement;
use crate::retry::Operation;

/// A queue as its workers use it. Most of them only need [`run`](Self::run). Clones are cheap.
///
/// ```no_run
/// # async fn example(client: carnax::Client) -> Result<(), carnax::RequestError> {
/// use std::time::Duration;
///
/// let queue = client.queue("mail");
/// let received = queue.receive().max(100).wait(Duration::from_secs(20)).send().await?;
/// let mut settle = queue.settle();
/// for message in received.messages {
///     println!("{:?}", message.value);
///     settle = settle.ack(message.receipt);
/// }
/// settle.send().await?;
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone)]
pub struct Queue {
    pub(super) client: Client,
    pub(super) name: String,
    abandoned: AbandonedCalls,
}

/// A request that leases messages.
#[derive(Debug, Clone)]
#[must_use = "messages are leased only by `send`"]
pub struct Receive {
    queue: Queue,
    request: ReceiveRequest,
}

/// A request that ends or extends the leases of up to 1,000 messages.
#[derive(Debug, Clone)]
#[must_use = "messages are settled only by `send`"]
pub struct Settle {
    pub(super) queue: Queue,
    pub(super) request: Settlement,
}

impl Client {
    /// Returns the queue with this name, which [`Queue::declare`] creates.
    pub fn queue(&self, name: impl Into<String>) -> Queue {
        Queue { client: self.clone(), name: name.into(), abandoned: AbandonedCalls::default() }
    }
}

impl Queue {
    /// Starts a request for messages.
    pub fn receive(&self) -> Receive {
        Receive { queue: self.clone(), request: ReceiveRequest::default() }
    }

    /// Starts a request that settles messages by their receipts.
    pub fn settle(&self) -> Settle {
        Settle { queue: self.clone(), request: Settlement::default() }
    }
}

impl Receive {
    /// Sets the maximum number of messages, 1 to 1,000 (default 1).
    pub fn max(mut self, messages: u32) -> Self {
        self.request.max = Some(messages);
        self
    }

    /// Sets the approximate maximum size of the messages (default 1 MiB). The first one may be larger.
    pub fn max_bytes(mut self, bytes: u64) -> Self {
        self.request.max_bytes = Some(bytes);
        self
    }

    /// Sets how long to wait for the first message (default: not at all). More than 30 s count as 30 s.
    pub fn wait(mut self, wait: Duration) -> Self {
        self.request.wait_ms = Some(millis(wait.min(limits::FETCH_WAIT_MAX)));
        self
    }

    /// Sets the duration of the leases, 1 s to 12 hours (default: `lease.ms` of the queue).
    pub fn lease(mut self, lease: Duration) -> Self {
        self.request.lease_ms = Some(millis(lease));
        self
    }

    /// Acknowledges up to 1,000 earlier messages first, which saves a request.
    pub fn ack<T: Into<String>>(mut self, receipts: impl IntoIterator<Item = T>) -> Self {
        self.request.ack.extend(receipts.into_iter().map(Into::into));
        self
    }

    /// Sends the request, and repeats it until the operation timeout of the client has passed.
    ///
    /// A retry gives back the messages of a lost response. If the last attempt fails or the future is dropped, the next
    /// receive through this [`Queue`] or a clone does so. If their leases end first, the lost delivery counts.
    ///
    /// # Errors
    /// `queue_not_found`; `too_many_requests` at a limit of the queue; any other [`RequestError`]. The acknowledgements
    /// may have been applied, and can be repeated.
    pub async fn send(self) -> Result<ReceiveResponse, RequestError> {
        let Queue { client, name, .. } = &self.queue;
        let mut request =
            queue_request(Method::POST, name, "/receive?encoding=base64")?.json(&self.request)?;
        request.response_bytes_max = MESSAGES_RESPONSE_BYTES_MAX;
        let open = self.queue.abandoned.continue_or_begin(client);
        request.call.clone_from(&open.call);
        let wait = Duration::from_millis(self.request.wait_ms.unwrap_or(0));
        let mut operation = client.operation(true);
        operation.attempt_timeout += wait;
        operation.deadline += wait;
        // The acknowledgements can apply although the receive is refused.
        OwnSettlement::begin(&self.request.ack);
        let received = client.execute(&request, operation).await?.json()?;
        open.end();
        Ok(received)
    }
}

impl Settle {
    /// Finishes a message.
    pub fn ack(mut self, receipt: impl Into<String>) -> Self {
        self.request.ack.push(receipt.into());
        self
    }

    /// Returns a message to the queue, which delivers it again after a delay of at most 12 hours. After its last
    /// allowed delivery, it is dead instead.
    pub fn release(self, receipt: impl Into<String>, delay: Duration) -> Self {
        self.release_with_error(receipt, Some(delay), "")
    }

    /// Releases a message, and stores the first 1,024 bytes of an error with it. Without a delay, the backoff of the
    /// queue applies.
    pub fn release_with_error(
        mut self,
        receipt: impl Into<String>,
        delay: Option<Duration>,
        error: &str,
    ) -> Self {
        self.request.release.push(Entry { delay_ms: delay.map(millis), ..Entry::new(receipt, error) });
        self
    }

    /// Returns a message to the queue for at most 12 hours. This delivery does not count.
    pub fn postpone(mut self, receipt: impl Into<String>, delay: Duration) -> Self {
        self.request.postpone.push(Entry { delay_ms: Some(millis(delay)), ..Entry::new(receipt, "") });
        self
    }

    /// Starts the lease of a message again. Its receipt stays valid.
    pub fn renew(mut self, receipt: impl Into<String>) -> Self {
        self.request.renew.push(receipt.into());
        self
    }

    /// Makes a message a dead letter without further deliveries.
    pub fn reject(self, receipt: impl Into<String>) -> Self {
        self.reject_with_error(receipt, "")
    }

    /// Rejects a message, and stores the first 1,024 bytes of an error with it.
    pub fn reject_with_error(mut self, receipt: impl Into<String>, error: &str) -> Self {
        self.request.reject.push(match error {
            "" => Rejection::Receipt(receipt.into()),
            _ => Rejection::WithError(Entry::new(receipt, error)),
        });
        self
    }

    /// Sets the duration of the renewed leases, 1 s to 12 hours (default: `lease.ms` of the queue).
    pub fn lease(mut self, lease: Duration) -> Self {
        self.request.lease_ms = Some(millis(lease));
        self
    }

    /// Sends the request, and repeats it until the outcome is known or the operation timeout of the client has passed.
    ///
    /// Each receipt has its own result. A release or a rejection whose request was repeated can have the result
    /// `LeaseLost` although it succeeded. If the future is dropped, the messages may still be settled.
    ///
    /// # Errors
    /// `queue_not_found`; any other [`RequestError`]. A lost lease is not an error.
    pub async fn send(self) -> Result<SettleResponse, RequestError> {
        let settlement = OwnSettlement::begin(self.request.ended());
        settlement.end(self.send_with_attempt_timeout(Duration::MAX).await)
    }

    /// Tries another frontend after at most this time.
    pub(super) async fn send_with_attempt_timeout(
        &self,
        timeout: Duration,
    ) -> Result<SettleResponse, RequestError> {
        let Queue { client, name, .. } = &self.queue;
        let request = queue_request(Method::POST, name, "/settle")?.json(&self.request)?;
        if self.request.is_empty() {
            return Ok(SettleResponse { results: Vec::new() });
        }
        let usual = client.operation(true);
        let operation = Operation { attempt_timeout: usual.attempt_timeout.min(timeout), ..usual };
        client.execute(&request, operation).await?.json()
    }
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
