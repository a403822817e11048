//! Wake-ups: notifications of SQS queues about new records.

use std::time::Duration;

use carnax_core::http::{
    PutQueueWakeupRequest, QueueWakeupResponse, QueueWakeupsResponse, WakeupDescription,
};
use carnax_core::name::{GroupName, WakeupName};
use http::Method;

use super::{Admin, topic_request};
use crate::error::RequestError;
use crate::transport::{ApiRequest, parse};

/// Wake-ups of topics.
///
/// ```no_run
/// # async fn example(client: carnax::Client) -> Result<(), carnax::RequestError> {
/// let queue = "https://sqs.eu-west-1.amazonaws.com/123456789012/count";
/// client.admin().put_wakeup("flights", "count", queue, None).await?;
/// for details in client.admin().wakeup_details("flights").await? {
///     println!("{}: {} records pending", details.wakeup.name, details.wakeup.pending_records);
/// }
/// # Ok(())
/// # }
/// ```
impl Admin {
    /// Creates or changes a wake-up. The SQS queue with this URL gets an event for each new commit to the topic, at
    /// least once. Commits within `window` (default 100 ms, at most one minute) are combined into one event. An
    /// existing wake-up keeps its position.
    ///
    /// # Errors
    /// `topic_not_found`; `invalid_value` for an invalid URL, a longer window, or too many wake-ups of the topic; any
    /// other [`RequestError`].
    pub async fn put_wakeup(
        &self,
        topic: &str,
        wakeup: &str,
        queue: &str,
        window: Option<Duration>,
    ) -> Result<WakeupDescription, RequestError> {
        self.send(&put_request(topic, wakeup, queue, window, None)?, true).await?.json()
    }

    /// Like [`put_wakeup`](Self::put_wakeup), for the workers of the Carnax queue `for_queue`. The SQS queue with the URL
    /// `queue` also gets events for messages of the topic that are due again after a release or the end of a lease.
    ///
    /// # Errors
    /// Those of [`put_wakeup`](Self::put_wakeup); `queue_not_found`; `invalid_value` if `for_queue` does not have the topic.
    pub async fn put_queue_wakeup(
        &self,
        topic: &str,
        wakeup: &str,
        queue: &str,
        window: Option<Duration>,
        for_queue: &str,
    ) -> Result<QueueWakeupResponse, RequestError> {
        self.send(&put_request(topic, wakeup, queue, window, Some(parse(for_queue)?))?, true).await?.json()
    }

    /// Lists the wake-ups of a topic in order of their names, with the records that their queues have not been notified
    /// of, and the Carnax queues that they name.
    ///
    /// # Errors
    /// `topic_not_found`; any other [`RequestError`].
    pub async fn wakeup_details(&self, topic: &str) -> Result<Vec<QueueWakeupResponse>, RequestError> {
        let response = self.send(&topic_request(Method::GET, topic, "/wakeups")?, true).await?;
        Ok(response.json::<QueueWakeupsResponse>()?.wakeups)
    }

    /// Deletes a wake-up.
    ///
    /// Not repeated if the outcome is unknown, because the repeated request would fail after a success.
    ///
    /// # Errors
    /// `topic_not_found`, `wakeup_not_found`; any other [`RequestError`].
    pub async fn delete_wakeup(&self, topic: &str, wakeup: &str) -> Result<(), RequestError> {
        self.send(&wakeup_request(Method::DELETE, topic, wakeup)?, false).await.map(drop)
    }
}

fn put_request(
    topic: &str,
    wakeup: &str,
    queue: &str,
    window: Option<Duration>,
    for_queue: Option<GroupName>,
) -> Result<ApiRequest, RequestError> {
    let window_ms = window.map(|window| u32::try_from(window.as_millis()).unwrap_or(u32::MAX));
    let document = PutQueueWakeupRequest { queue: queue.to_owned(), window_ms, for_queue };
    wakeup_request(Method::PUT, topic, wakeup)?.json(&document)
}

fn wakeup_request(method: Method, topic: &str, wakeup: &str) -> Result<ApiRequest, RequestError> {
    let wakeup: WakeupName = parse(wakeup)?;
    topic_request(method, topic, &format!("/wakeups/{wakeup}"))
}
