//! Adds jobs to a queue, so that a program need not name its topic.

use std::fmt;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use carnax_core::error_code::{ErrorCode, SideEffects};
use carnax_core::id::MessageId;
use serde::Serialize;

use super::requests::Queue;
use crate::admin::QueueDetails;
use crate::append::{Appended, AtomicAppend};
use crate::error::RequestError;
use crate::record::Record;

/// A job that is not stored yet.
#[derive(Debug, Clone)]
#[must_use = "the job is stored only by `send`"]
pub struct Enqueue {
    queue: Queue,
    record: Result<Record, RequestError>,
    /// Has the options, but no record.
    append: AtomicAppend,
    has_once: bool,
    topic: Option<String>,
}

/// Jobs that are not stored yet.
#[derive(Debug, Clone)]
#[must_use = "the jobs are stored only by `send`"]
pub struct EnqueueMany {
    queue: Queue,
    records: Vec<Record>,
    ack: Vec<String>,
    topic: Option<String>,
}

/// A stored job. It is displayed as its id, so the calls that take an id also take this.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Enqueued {
    /// Its id.
    pub id: MessageId,
    /// Whether the job with this id held the [once key](Enqueue::once) already. It can be from an attempt of this call whose
    /// response was lost.
    pub duplicate: bool,
}

impl Queue {
    /// Starts a job whose value is stored as JSON.
    ///
    /// ```no_run
    /// # async fn example(client: carnax::Client) -> Result<(), carnax::RequestError> {
    /// let queue = client.queue("mail");
    /// queue.declare_with_topic(&[]).await?;
    /// let job = queue.enqueue("ada").delay(std::time::Duration::from_secs(3_600)).once("welcome-ada").send().await?;
    /// queue.cancel(job).await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn enqueue<T: Serialize + ?Sized>(&self, value: &T) -> Enqueue {
        let record = Record::json(value).map_err(RequestError::invalid);
        Enqueue { queue: self.clone(), record, append: self.client.append(), has_once: false, topic: None }
    }

    /// Starts a batch of jobs, each with its own key, headers and time. All or none are stored, in one request.
    ///
    /// ```no_run
    /// # async fn example(client: carnax::Client) -> anyhow::Result<()> {
    /// use carnax::Record;
    ///
    /// let jobs = [Record::json("ada")?.with_key("acme"), Record::json("bob")?.with_key("initech")];
    /// let stored = client.queue("mail").enqueue_many(jobs).send().await?;
    /// println!("{}", stored[1].id);
    /// # Ok(())
    /// # }
    /// ```
    pub fn enqueue_many(&self, records: impl IntoIterator<Item = Record>) -> EnqueueMany {
        let records = records.into_iter().collect();
        EnqueueMany { queue: self.clone(), records, ack: Vec::new(), topic: None }
    }

    /// Sends an append with these records, by default to the default topic.
    async fn store(
        &self,
        topic: Option<&str>,
        records: &[Record],
        append: &AtomicAppend,
    ) -> Result<Appended, RequestError> {
        if let Some(topic) = topic {
            return self.store_in(topic, records, append).await;
        }

        match self.store_in(&self.default_topic().await?, records, append).await {
            Err(error) if error.is(ErrorCode::TopicNotFound) => {
                self.client.queue_topics().remove(&self.name);
                // After an attempt that may have been stored, another topic could get the job a second time.
                if error.side_effects() == SideEffects::Possible {
                    return Err(error);
                }
                self.store_in(&self.default_topic().await?, records, append).await
            }
            result => result,
        }
    }

    async fn store_in(
        &self,
        topic: &str,
        records: &[Record],
        append: &AtomicAppend,
    ) -> Result<Appended, RequestError> {
        let append = records.iter().fold(append.clone(), |append, record| append.to(topic, record.clone()));
        Box::pin(append.read_by(&self.name).send_with_ids()).await
    }

    async fn default_topic(&self) -> Result<String, RequestError> {
        if let Some(topic) = self.client.queue_topics().get(&self.name) {
            return Ok(topic);
        }

        let QueueDetails { queue, default_topic, .. } = self.client.admin().queue_details(&self.name).await?;
        let Some(topic) = default_topic else {
            return Err(RequestError::invalid(format!(
                "queue {} has {} topics: choose one with `topic`",
                self.name,
                queue.topics.len()
            )));
        };

        self.client.queue_topics().insert(&self.name, &topic);
        Ok(topic)
    }
}

impl Enqueue {
    /// Lets no worker have the job before a delay of at most a year has passed. This replaces [`deliver_at`](Self::deliver_at).
    pub fn delay(self, delay: Duration) -> Self {
        Self { record: self.record.map(|record| record.deliver_after(delay)), ..self }
    }

    /// Lets no worker have the job before this time. This replaces [`delay`](Self::delay).
    pub fn deliver_at(self, time: SystemTime) -> Self {
        Self { record: self.record.map(|record| record.deliver_at_time(time)), ..self }
    }

    /// The same as [`delay`](Self::delay), under the name that a [`Record`] has for it.
    pub fn deliver_after(self, delay: Duration) -> Self {
        self.delay(delay)
    }

    /// The same as [`deliver_at`](Self::deliver_at), under the name that a [`Record`] has for it.
    pub fn deliver_at_time(self, time: SystemTime) -> Self {
        self.deliver_at(time)
    }

    /// Sets the key of its record. With `order=key`, jobs with the same key run in order.
    pub fn key(self, key: impl Into<Bytes>) -> Self {
        Self { record: self.record.map(|record| record.with_key(key)), ..self }
    }

    /// Adds a header to its record. Names can repeat.
    pub fn header(self, name: impl Into<Bytes>, value: impl Into<Bytes>) -> Self {
        Self { record: self.record.map(|record| record.with_header(name, value)), ..self }
    }

    /// Acknowledges messages of one queue in the same commit, so that a job has exactly one successor. This cannot be
    /// combined with [`once`](Self::once). If a lease is lost, nothing is stored, and the error is `lease_lost`.
    pub fn ack<T: Into<String>>(self, receipts: impl IntoIterator<Item = T>) -> Self {
        Self { append: self.append.ack(receipts), ..self }
    }

    /// Stores nothing while another job holds this key. A job holds it while it is pending or dead.
    pub fn once(self, key: impl Into<String>) -> Self {
        let key: String = key.into();
        Self { append: self.append.once(key), has_once: true, ..self }
    }

    /// Sets how long a job that succeeds holds its once key after it was due (default: 24 hours). With zero, the key ends with
    /// the job.
    pub fn once_for(self, duration: Duration) -> Self {
        Self { append: self.append.once_for(duration), ..self }
    }

    /// Ends the once key when its job starts, so that a run always begins after this call. This cannot be combined with
    /// [`once_for`](Self::once_for).
    pub fn once_until_start(self) -> Self {
        Self { append: self.append.once_until_start(), ..self }
    }

    /// Sets its topic (default: the only topic of the queue, or else the one with its name; added topics do not change it).
    pub fn topic(self, topic: impl Into<String>) -> Self {
        Self { topic: Some(topic.into()), ..self }
    }

    /// Stores the job, and only once although the request is repeated. If the future is dropped, it may still be stored.
    ///
    /// # Errors
    /// `queue_not_found`; `topic_not_found` if the queue does not read the topic; `Invalid` if the value is not JSON or the
    /// queue has no default topic; those of an [append](crate::append::AtomicAppend::send).
    pub async fn send(self) -> Result<Enqueued, RequestError> {
        let records = [self.record?];
        let appended = Box::pin(self.queue.store(self.topic.as_deref(), &records, &self.append)).await?;
        Ok(Enqueued { id: appended.ids[0], duplicate: self.has_once && appended.duplicate })
    }
}

impl EnqueueMany {
    /// Like [`Enqueue::ack`].
    pub fn ack<T: Into<String>>(mut self, receipts: impl IntoIterator<Item = T>) -> Self {
        self.ack.extend(receipts.into_iter().map(Into::into));
        self
    }

    /// Like [`Enqueue::topic`].
    pub fn topic(self, topic: impl Into<String>) -> Self {
        Self { topic: Some(topic.into()), ..self }
    }

    /// Stores the jobs, and only once although the request is repeated. The result has their order. If the future is
    /// dropped, they may still be stored.
    ///
    /// # Errors
    /// Those of [`Enqueue::send`].
    pub async fn send(self) -> Result<Vec<Enqueued>, RequestError> {
        let append = self.queue.client.append().ack(&self.ack);
        if self.records.is_empty() {
            if !self.ack.is_empty() {
                Box::pin(append.send()).await?;
            }
            return Ok(Vec::new());
        }

        let appended = Box::pin(self.queue.store(self.topic.as_deref(), &self.records, &append)).await?;
        Ok(appended.ids.into_iter().map(|id| Enqueued { id, duplicate: false }).collect())
    }
}

impl fmt::Display for Enqueued {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.id.fmt(f)
    }
}
