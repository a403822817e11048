//! Runs a worker for each invocation of a Lambda function.
//!
//! Design: `docs/dev/design/sdks.md`.

use std::error::Error;
use std::fmt;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use carnax_core::http::ReceivedMessage;
use futures::FutureExt;
use futures::future::{BoxFuture, Shared};
use serde_json::{Value, json};
use tokio::time::Instant;

use super::caller::{Handler, Invocation};
use super::options::{Settings, WorkOptions};
use super::outcome::Outcome;
use super::requests::Queue;
use super::worker::boxed;
use crate::error::RequestError;

/// For the last settlement and the response.
const RESERVE_MAX: Duration = Duration::from_secs(2);

/// The handler of a Lambda function that works on a queue, from [`Queue::handler`].
pub struct LambdaHandler {
    queue: Queue,
    handler: Arc<Handler>,
    settings: Settings,
    stop: Shared<BoxFuture<'static, ()>>,
}

impl Queue {
    /// Returns the handler of a Lambda function, which calls `handler` for each message as [`work`](Self::work) does.
    /// `examples/lambda-worker` is a complete function.
    pub fn handler<H, F, O, E>(&self, handler: H, options: WorkOptions) -> LambdaHandler
    where
        H: Fn(ReceivedMessage) -> F + Send + Sync + 'static,
        F: Future<Output = Result<O, E>> + Send + 'static,
        O: Into<Outcome> + 'static,
        E: Into<Box<dyn Error + Send + Sync>> + 'static,
    {
        let WorkOptions { settings, stop, .. } = options;
        LambdaHandler { queue: self.clone(), handler: boxed(handler), settings, stop: stop.shared() }
    }
}

impl LambdaHandler {
    /// Handles one invocation, whose event can be from SQS or anything else, and returns its response.
    ///
    /// It ends when the queue has nothing to deliver, and takes no messages in the last quarter of its time. Shortly
    /// before the deadline, it cancels the unfinished calls. Those that had half of its time have failed; the others are
    /// given back, and do not count. If messages may remain, the response returns a wake-up to SQS. Dropping the future is like dropping that of
    /// [`Queue::work`].
    ///
    /// # Errors
    /// As for `work`. If the function then fails, SQS delivers its wake-ups again.
    pub async fn invoke(&self, event: Value, deadline: SystemTime) -> Result<Value, RequestError> {
        let time = deadline.duration_since(SystemTime::now()).unwrap_or_default();
        let times =
            Invocation { deadline: Instant::now() + time - (time / 8).min(RESERVE_MAX), ample: time / 2 };
        let stops = [self.stop.clone().boxed(), tokio::time::sleep(time - time / 4).boxed()];
        let stop = futures::future::select_all(stops).map(drop).boxed();
        let options = WorkOptions { settings: self.settings.clone(), stop, ..WorkOptions::default() };
        let is_empty = self.queue.work_with(Arc::clone(&self.handler), options, Some(times)).await?;
        // One wake-up is enough for another invocation. A FIFO queue allows that only for the last one.
        let last = event["Records"].as_array().and_then(|records| records.last()?["messageId"].as_str());
        let failure = last.filter(|_| !is_empty).map(|id| json!({ "itemIdentifier": id }));
        Ok(json!({ "batchItemFailures": failure.as_slice() }))
    }
}

impl fmt::Debug for LambdaHandler {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LambdaHandler").field("queue", &self.queue.name).finish_non_exhaustive()
    }
}
