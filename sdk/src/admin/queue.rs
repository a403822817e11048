//! Queues and their settings.

use std::time::Duration;

use carnax_core::http::{ConfigValue, PutQueueRequest, QueueResponse};
use carnax_core::limits;
use carnax_core::name::GroupName;
use http::Method;
use serde::{Deserialize, Serialize};

use super::Admin;
use crate::error::RequestError;
use crate::settings::QueueSettings;
use crate::transport::{ApiRequest, parse, percent_encoded};

/// Enough for the largest record in base64.
pub(crate) const MESSAGES_RESPONSE_BYTES_MAX: usize = 2 * limits::STORED_RECORD_BYTES_MAX;
/// The query that allows a change of settings to discard dead jobs.
pub(crate) const DISCARD_DEAD: &str = "?discard_dead=true";

/// A queue with all that the server reports about it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct QueueDetails {
    /// Its settings, positions and other numbers.
    #[serde(flatten)]
    pub queue: QueueResponse,
    /// The topic to which [`enqueue`](crate::Queue::enqueue) adds jobs, if there is one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub default_topic: Option<String>,
    /// Whether deliveries are [paused](Admin::pause_queue).
    #[serde(default)]
    pub paused: bool,
    /// Messages whose time of delivery has not come.
    #[serde(default)]
    pub scheduled: u64,
    /// Dead messages that can be sent back although they are in no dead-letter topic.
    #[serde(default)]
    pub kept: u64,
    /// Kept messages and dead letters that were removed before a redrive, since the creation of the queue.
    #[serde(default)]
    pub forgotten: u64,
    /// The number of messages in each state.
    pub counts: MessageCounts,
    /// `paused`, `running`, `no_workers` or `unknown`.
    pub status: String,
    /// Cancelled and purged messages, since the creation of the queue.
    #[serde(default)]
    pub cancelled: u64,
    /// Dead messages and dead letters that were discarded, since the creation of the queue.
    #[serde(default)]
    pub discarded: u64,
    /// At most this many messages and dead letters were lost to key compaction or an erasure, since the creation of the queue.
    #[serde(default)]
    pub skipped: u64,
    /// Why dead messages are not copied to the dead-letter topic, if a permission or a credential has ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dead_letters_stopped: Option<String>,
    /// The limit that holds back messages that are due, such as `rate.max`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub limited_by: Option<String>,
    /// A consequence of a purge or a reset that the caller may not expect.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
}

/// The number of messages in each state in which they can be [listed](Admin::list_messages).
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct MessageCounts {
    /// They wait for a worker, or for the end of a delay.
    pub waiting: u64,
    /// Their time of delivery has not come.
    pub scheduled: u64,
    /// Workers have them.
    pub leased: u64,
    /// They can be sent back. This includes dead letters.
    pub dead: u64,
}

#[derive(Deserialize)]
struct QueuePage {
    queues: Vec<QueueDetails>,
    next_after: Option<GroupName>,
}

/// The topics and the configuration of a queue.
///
/// ```no_run
/// # async fn example(client: carnax::Client) -> Result<(), carnax::RequestError> {
/// let settings = carnax::admin::PutQueue::new(["jobs"]).set("deliveries.max", "3").set("dead.letter.topic", "dead");
/// let queue = client.admin().put_queue("work", &settings).await?;
/// println!("{} messages wait for a worker", queue.backlog);
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone)]
pub struct PutQueue {
    topics: Vec<String>,
    /// Without the topics, which are not parsed yet.
    request: PutQueueRequest,
    discard_dead: bool,
}

impl QueueDetails {
    /// Returns [`oldest_age_ms`](QueueResponse::oldest_age_ms) as a duration.
    pub fn oldest_age(&self) -> Option<Duration> {
        self.queue.oldest_age_ms.map(Duration::from_millis)
    }
}

impl PutQueue {
    /// A queue with the default configuration, whose messages are all records of these topics.
    pub fn new<T: Into<String>>(topics: impl IntoIterator<Item = T>) -> Self {
        let topics = topics.into_iter().map(Into::into).collect();
        Self { topics, request: PutQueueRequest::default(), discard_dead: false }
    }

    /// Sets a configuration entry, such as `deliveries.max`, `backoff.ms` or `dead.letter.topic`.
    #[must_use]
    pub fn set(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
        self.request.config.insert(name.into(), ConfigValue(value.into()));
        self
    }

    /// Sets all entries of these settings.
    #[must_use]
    pub fn settings(self, settings: &QueueSettings) -> Self {
        settings.entries().into_iter().fold(self, |queue, (name, value)| queue.set(name, value))
    }

    /// Leaves out the existing records of topics that the queue does not have yet.
    #[must_use]
    pub fn start_at_latest(mut self) -> Self {
        self.request.start = Some("latest".to_owned());
        self
    }

    /// Lets [`Admin::put_queue`] change the dead-letter topic although that discards dead jobs.
    #[must_use]
    pub fn discard_dead(self) -> Self {
        Self { discard_dead: true, ..self }
    }

    pub(crate) fn document(&self) -> Result<PutQueueRequest, RequestError> {
        let topics = self.topics.iter().map(|topic| parse(topic)).collect::<Result<_, _>>()?;
        Ok(PutQueueRequest { topics, ..self.request.clone() })
    }
}

impl Admin {
    /// Creates a queue, or replaces its topics and its whole configuration. It keeps its position in the topics that
    /// remain. To change some settings, use [`Queue::alter`](crate::Queue::alter).
    ///
    /// # Errors
    /// `topic_not_found`, also for the dead-letter topic; `invalid_value` for an invalid configuration; `conflict` if a
    /// consumer group has this name, if `order` changes while delivered messages are unfinished, or if the change would
    /// [discard dead jobs](PutQueue::discard_dead); any other [`RequestError`].
    pub async fn put_queue(&self, queue: &str, settings: &PutQueue) -> Result<QueueResponse, RequestError> {
        let document = settings.document()?;
        let query = if settings.discard_dead { DISCARD_DEAD } else { "" };
        self.send(&queue_request(Method::PUT, queue, query)?.json(&document)?, true).await?.json()
    }

    /// Describes a queue, with its numbers of messages and its position in each partition.
    ///
    /// # Errors
    /// `queue_not_found`; any other [`RequestError`].
    pub async fn queue_details(&self, queue: &str) -> Result<QueueDetails, RequestError> {
        self.send(&queue_request(Method::GET, queue, "")?, true).await?.json()
    }

    /// Stops the deliveries of a queue. Workers can still settle the messages that they have.
    ///
    /// # Errors
    /// `queue_not_found`; any other [`RequestError`].
    pub async fn pause_queue(&self, queue: &str) -> Result<QueueDetails, RequestError> {
        self.send(&queue_request(Method::POST, queue, "/pause")?, true).await?.json()
    }

    /// Continues the deliveries of a paused queue.
    ///
    /// # Errors
    /// `queue_not_found`; any other [`RequestError`].
    pub async fn resume_queue(&self, queue: &str) -> Result<QueueDetails, RequestError> {
        self.send(&queue_request(Method::POST, queue, "/resume")?, true).await?.json()
    }

    /// Lists the queues whose names start with `prefix`, in order of their names, without their partitions.
    ///
    /// # Errors
    /// Any [`RequestError`].
    pub async fn list_queue_details(&self, prefix: &str) -> Result<Vec<QueueDetails>, RequestError> {
        if !prefix.is_empty() {
            parse::<GroupName>(prefix)?;
        }
        let mut queues = Vec::new();
        let mut after = String::new();
        loop {
            let path = format!("/v1/queues?prefix={}{after}", percent_encoded(prefix));
            let page: QueuePage = self.send(&ApiRequest::new(Method::GET, path), true).await?.json()?;
            queues.extend(page.queues);
            match page.next_after {
                Some(next) => after = format!("&after={}", percent_encoded(next.as_str())),
                None => return Ok(queues),
            }
        }
    }

    /// Deletes a queue with its leases. Its topics keep their records.
    ///
    /// Not repeated if the outcome is unknown, because a new queue with the same name could be deleted.
    ///
    /// # Errors
    /// `queue_not_found`; `group_not_empty` while Kafka clients are members; any other [`RequestError`].
    pub async fn delete_queue(&self, queue: &str) -> Result<(), RequestError> {
        self.send(&queue_request(Method::DELETE, queue, "")?, false).await.map(drop)
    }
}

/// A request for a queue, or for a resource below it.
pub(crate) fn queue_request(method: Method, queue: &str, subpath: &str) -> Result<ApiRequest, RequestError> {
    let queue: GroupName = parse(queue)?;
    Ok(ApiRequest::new(method, format!("/v1/queues/{}{subpath}", percent_encoded(queue.as_str()))))
}
