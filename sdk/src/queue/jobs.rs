//! Single jobs, by their ids and once keys.
//!
//! Design: `docs/dev/design/job-ids.md`.

use std::fmt::Display;
use std::time::SystemTime;

use carnax_core::error_code::SideEffects;
use carnax_core::time::Timestamp;

use super::requests::Queue;
use crate::admin::jobs::{JobDetails, JobState, QueuePosition};
use crate::admin::queue::QueueDetails;
use crate::admin::queue_messages::Redriven;
use crate::error::RequestError;
use crate::time::TimestampExt;

const REQUEST_IDS_MAX: usize = 1_000;

/// An id is a [`MessageId`](super::MessageId) or its text. If the future of a change is dropped, the change may still be made.
impl Queue {
    /// Returns the state of a job, and its record while that exists.
    ///
    /// # Errors
    /// The reasons `foreign_message` and `unknown_message` if the queue has no such job; any other [`RequestError`].
    pub async fn job(&self, id: impl Display) -> Result<JobDetails, RequestError> {
        let id = id.to_string();
        self.client.admin().job(&self.name, &id).await
    }

    /// Returns the job that holds a [once key](super::Enqueue::once) in a topic of the queue, or none if the key is free.
    ///
    /// # Errors
    /// Those of [`Admin::find_job`](crate::Admin::find_job).
    pub async fn find(&self, once: &str) -> Result<Option<JobDetails>, RequestError> {
        self.client.admin().find_job(&self.name, once, None).await
    }

    /// Cancels a job, and returns whether that came in time: no worker has it, and none will get it.
    ///
    /// A job that a worker has is not delivered again either. Its handler is cancelled, and can store no result with
    /// [`ack`](crate::append::AtomicAppend::ack).
    ///
    /// ```no_run
    /// # async fn example(client: carnax::Client) -> Result<(), carnax::RequestError> {
    /// let reminder = carnax::Record::new("ada").deliver_after(std::time::Duration::from_secs(3_600));
    /// let id = client.topic("reminders").append([reminder]).await?.ids[0];
    /// assert!(client.queue("mail").cancel(id).await?);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// Those of [`job`](Self::job).
    pub async fn cancel(&self, id: impl Display) -> Result<bool, RequestError> {
        Ok(self.cancel_many([id]).await? == [true])
    }

    /// Like [`cancel`](Self::cancel), with one request for 1,000 jobs.
    ///
    /// # Errors
    /// Those of [`job`](Self::job). The call can then be repeated.
    pub async fn cancel_many(
        &self,
        ids: impl IntoIterator<Item: Display>,
    ) -> Result<Vec<bool>, RequestError> {
        let (ids, mut results) = (texts(ids), Vec::new());
        for ids in borrowed(&ids).chunks(REQUEST_IDS_MAX) {
            match self.client.admin().cancel_jobs(&self.name, ids).await {
                Ok(changes) => {
                    results.extend(changes.iter().map(|change| change.state == JobState::Cancelled))
                }
                Err(error) if results.is_empty() => return Err(error),
                Err(error) => return Err(error.with_side_effects(SideEffects::Possible)),
            }
        }
        Ok(results)
    }

    /// Ends the delay of a job. Returns false if it is leased, dead or finished.
    ///
    /// # Errors
    /// Those of [`job`](Self::job).
    pub async fn run_now(&self, id: impl Display) -> Result<bool, RequestError> {
        self.move_to(id.to_string(), None).await
    }

    /// Moves a job to another time, at most a year ahead. Returns false if it is leased, dead or finished.
    ///
    /// # Errors
    /// Those of [`job`](Self::job).
    pub async fn reschedule(&self, id: impl Display, time: SystemTime) -> Result<bool, RequestError> {
        self.move_to(id.to_string(), Some(Timestamp::from_system_time(time))).await
    }

    /// Removes a job from the dead ones. Returns false if it is not dead.
    ///
    /// # Errors
    /// Those of [`job`](Self::job).
    pub async fn discard(&self, id: impl Display) -> Result<bool, RequestError> {
        let id = id.to_string();
        let changes = self.client.admin().discard_jobs(&self.name, &[&id]).await?;
        Ok(changes.iter().any(|change| change.state == JobState::Discarded))
    }

    /// Sends up to 1,000 dead jobs back. [`Admin::redrive`](crate::Admin::redrive) sends all.
    ///
    /// # Errors
    /// Those of [`job`](Self::job).
    pub async fn redrive(&self, ids: impl IntoIterator<Item: Display>) -> Result<Redriven, RequestError> {
        let ids = texts(ids);
        self.client.admin().redrive_jobs(&self.name, &borrowed(&ids)).await
    }

    /// Cancels all unfinished jobs, and discards all dead ones. Their records stay in the topics.
    ///
    /// # Errors
    /// Any [`RequestError`]. The request is not repeated if its outcome is unknown.
    pub async fn purge(&self) -> Result<(), RequestError> {
        self.cleared("purge", self.client.admin().purge_queue(&self.name).await)
    }

    /// Forgets all progress and cancellations, and continues at this position.
    ///
    /// # Errors
    /// As for [`purge`](Self::purge).
    pub async fn reset(&self, to: QueuePosition) -> Result<(), RequestError> {
        self.cleared("reset", self.client.admin().reset_queue(&self.name, to).await)
    }

    fn cleared(&self, action: &str, result: Result<QueueDetails, RequestError>) -> Result<(), RequestError> {
        if let Some(warning) = result?.warning {
            tracing::warn!("{action} of queue {}: {warning}", self.name);
        }
        Ok(())
    }

    async fn move_to(&self, id: String, time: Option<Timestamp>) -> Result<bool, RequestError> {
        let changes = self.client.admin().reschedule_jobs(&self.name, &[&id], time).await?;
        Ok(changes.iter().any(|change| matches!(change.state, JobState::Scheduled | JobState::Waiting)))
    }
}

fn texts(ids: impl IntoIterator<Item: Display>) -> Vec<String> {
    ids.into_iter().map(|id| id.to_string()).collect()
}

fn borrowed(ids: &[String]) -> Vec<&str> {
    ids.iter().map(String::as_str).collect()
}
