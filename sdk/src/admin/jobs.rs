//! Single jobs by their ids, and purging and resetting a queue.

use std::fmt;

use carnax_core::id::MessageId;
use carnax_core::time::Timestamp;
use http::Method;
use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::{Value, json};

use super::Admin;
use super::queue::{MESSAGES_RESPONSE_BYTES_MAX, QueueDetails, queue_request};
use super::queue_messages::{ListedMessage, Redriven};
use crate::error::RequestError;
use crate::transport::{parse, percent_encoded};

/// The state of a job.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum JobState {
    /// It is in an open transaction.
    Uncommitted,
    /// Its time of delivery has not come.
    Scheduled,
    /// It waits for a worker, or for the end of a delay.
    Waiting,
    /// A worker has it.
    Leased,
    /// It gets no more deliveries, unless it is sent back.
    Dead,
    /// It was acknowledged.
    Done,
    /// It was cancelled in time: no worker had it.
    Cancelled,
    /// It was cancelled while a worker had it. The worker can store no results with it.
    Interrupted,
    /// It was copied to the dead-letter topic. Its id still discards or redrives it.
    DeadLettered,
    /// It was dead, and was discarded or forgotten.
    Discarded,
    /// It will not be delivered, and the reason is no longer known.
    Finished,
    /// A state of a later version.
    #[serde(untagged)]
    Other(String),
}

/// The result of [`Admin::job`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct JobDetails {
    /// Its id.
    pub id: MessageId,
    /// Its state.
    pub state: JobState,
    /// Its record and its history, while the record exists.
    pub message: Option<ListedMessage>,
}

/// The result of a request to change a job.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct JobChange {
    /// The job.
    pub id: MessageId,
    /// Its state after the request.
    pub state: JobState,
    /// Whether the last attempt of the request has changed it. After a retry, only the state shows the success.
    pub changed: bool,
}

/// Where [`Admin::reset_queue`] moves a queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum QueuePosition {
    /// The first record of each partition: all jobs run again.
    Earliest,
    /// The end of each partition.
    Latest,
}

#[derive(Deserialize)]
struct Changes {
    results: Vec<JobChange>,
}

#[derive(Deserialize)]
struct Found {
    messages: Vec<JobDetails>,
}

impl Admin {
    /// Returns the state of a job.
    ///
    /// # Errors
    /// `queue_not_found`; the reasons `foreign_message` and `unknown_message`; any other [`RequestError`].
    pub async fn job(&self, queue: &str, id: &str) -> Result<JobDetails, RequestError> {
        // The other form is `TOPIC/PARTITION/OFFSET`.
        let id = if id.contains('/') { percent_encoded(id) } else { parse::<MessageId>(id)?.to_string() };
        let mut request = queue_request(Method::GET, queue, &format!("/messages/{id}?encoding=base64"))?;
        request.response_bytes_max = MESSAGES_RESPONSE_BYTES_MAX;
        self.send(&request, true).await?.json()
    }

    /// Returns the job that holds a once key, in any topic of a queue or in one of them; none if the key is free.
    ///
    /// # Errors
    /// `queue_not_found`; any other [`RequestError`].
    pub async fn find_job(
        &self,
        queue: &str,
        once: &str,
        topic: Option<&str>,
    ) -> Result<Option<JobDetails>, RequestError> {
        let topic = topic.map(|topic| format!("&topic={}", percent_encoded(topic))).unwrap_or_default();
        let path = format!("/messages?encoding=base64&once={}{topic}", percent_encoded(once));
        let mut request = queue_request(Method::GET, queue, &path)?;
        request.response_bytes_max = MESSAGES_RESPONSE_BYTES_MAX;
        Ok(self.send(&request, true).await?.json::<Found>()?.messages.pop())
    }

    /// Cancels 1 to 1,000 unfinished jobs. A cancellation came in time if the state is [`JobState::Cancelled`].
    ///
    /// # Errors
    /// As [`job`](Self::job), and then no job is changed.
    pub async fn cancel_jobs(&self, queue: &str, ids: &[&str]) -> Result<Vec<JobChange>, RequestError> {
        self.change_jobs(queue, "/cancel", &json!({ "ids": ids })).await
    }

    /// Lets 1 to 1,000 scheduled or waiting jobs run at another time, or now.
    ///
    /// # Errors
    /// As [`cancel_jobs`](Self::cancel_jobs).
    pub async fn reschedule_jobs(
        &self,
        queue: &str,
        ids: &[&str],
        time: Option<Timestamp>,
    ) -> Result<Vec<JobChange>, RequestError> {
        self.change_jobs(queue, "/reschedule", &json!({ "ids": ids, "deliver_at": time })).await
    }

    /// Discards 1 to 1,000 dead jobs or dead letters.
    ///
    /// # Errors
    /// As [`cancel_jobs`](Self::cancel_jobs).
    pub async fn discard_jobs(&self, queue: &str, ids: &[&str]) -> Result<Vec<JobChange>, RequestError> {
        self.change_jobs(queue, "/discard", &json!({ "ids": ids })).await
    }

    /// As [`redrive`](Self::redrive), for up to 1,000 ids of dead jobs or dead letters.
    ///
    /// # Errors
    /// As [`job`](Self::job).
    pub async fn redrive_jobs(&self, queue: &str, ids: &[&str]) -> Result<Redriven, RequestError> {
        if ids.is_empty() {
            return Ok(Redriven::default());
        }
        self.redrive_pages(queue, json!({ "ids": ids })).await
    }

    /// As [`redrive`](Self::redrive) for all dead messages, but ends even if they die again meanwhile. With a topic, sends only
    /// the dead letters, and to that topic.
    ///
    /// # Errors
    /// `queue_not_found`; any other [`RequestError`].
    pub async fn redrive_all(&self, queue: &str, to: Option<&str>) -> Result<Redriven, RequestError> {
        self.redrive_pages(queue, json!({ "all": true, "to": to })).await
    }

    /// Cancels all unfinished jobs, and discards all dead ones. Not repeated if the outcome is unknown.
    ///
    /// # Errors
    /// `queue_not_found`; any other [`RequestError`].
    pub async fn purge_queue(&self, queue: &str) -> Result<QueueDetails, RequestError> {
        self.send(&queue_request(Method::POST, queue, "/purge")?, false).await?.json()
    }

    /// Moves a queue, which forgets all its progress and cancellations. Not repeated if the outcome is unknown.
    ///
    /// # Errors
    /// `queue_not_found`; any other [`RequestError`].
    pub async fn reset_queue(&self, queue: &str, to: QueuePosition) -> Result<QueueDetails, RequestError> {
        self.send(&queue_request(Method::POST, queue, "/reset")?.json(&json!({ "to": to }))?, false)
            .await?
            .json()
    }

    async fn change_jobs(
        &self,
        queue: &str,
        path: &str,
        body: &Value,
    ) -> Result<Vec<JobChange>, RequestError> {
        let request = queue_request(Method::POST, queue, path)?.json(body)?;
        Ok(self.send(&request, true).await?.json::<Changes>()?.results)
    }
}

impl fmt::Display for JobState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(f)
    }
}

impl<'de> Deserialize<'de> for JobDetails {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let fields = Value::deserialize(deserializer)?;
        let id = MessageId::deserialize(&fields["id"]).map_err(D::Error::custom)?;
        let state = JobState::deserialize(&fields["state"]).map_err(D::Error::custom)?;
        let message = fields.get("offset").map(|_| ListedMessage::deserialize(&fields));
        Ok(Self { id, state, message: message.transpose().map_err(D::Error::custom)? })
    }
}
