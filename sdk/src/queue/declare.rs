//! Declares a queue.

use std::collections::BTreeMap;

use carnax_core::error_code::ErrorCode;
use carnax_core::http::PutQueueRequest;
use http::Method;

use super::requests::Queue;
use crate::admin::queue::{PutQueue, QueueDetails, queue_request};
use crate::declaration::warn_of_differences;
use crate::error::RequestError;

impl Queue {
    /// Creates the queue, or adds the topics that it lacks. Every instance of a program can call this at its start.
    ///
    /// It removes no topic, and the configuration applies only to a new queue: for a setting that differs, it logs a
    /// warning. A queue that has all topics is only read, unless its dead letters have stopped with the token that
    /// configured them.
    ///
    /// If the future is dropped, the change may still be made.
    ///
    /// ```no_run
    /// # async fn example(client: carnax::Client) -> Result<(), carnax::RequestError> {
    /// use carnax::admin::PutQueue;
    ///
    /// client.topic("signups").declare(4, &[]).await?;
    /// client.queue("mail").declare(&PutQueue::new(["signups"]).set("deliveries.max", "8")).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// `Invalid` without topics; `invalid_value` for an unknown setting; those of [`put_queue`](crate::Admin::put_queue).
    pub async fn declare(&self, settings: &PutQueue) -> Result<(), RequestError> {
        let declared = settings.document()?;
        if declared.topics.is_empty() {
            return Err(RequestError::invalid("queue without topics"));
        }
        // A read needs no permission to change the queue.
        let existing = self.find_queue().await?;
        if let Some(details) = &existing {
            self.check_config(&declared, &details.queue.config)?;
        }

        let is_stopped = existing.as_ref().is_some_and(|details| details.dead_letters_stopped.is_some());
        let has_topics = existing
            .is_some_and(|details| declared.topics.iter().all(|topic| details.queue.topics.contains(topic)));
        if has_topics && !is_stopped {
            return Ok(());
        }
        let request = queue_request(Method::POST, &self.name, "/declare")?.json(&declared)?;
        match self.client.execute(&request, self.client.operation(true)).await {
            Err(error) if has_topics && error.is(ErrorCode::Forbidden) => Ok(()),
            result => result.map(drop),
        }
    }

    /// Creates the queue with a topic of the same name, unless it exists. The configuration applies only to a new queue.
    ///
    /// # Errors
    /// Those of [`declare`](Self::declare) and of [`Topic::declare`](crate::Topic::declare).
    pub async fn declare_with_topic(&self, config: &[(&str, &str)]) -> Result<(), RequestError> {
        self.declare_own_topic(None, config).await
    }

    /// Like [`declare_with_topic`](Self::declare_with_topic), and a new topic gets this many partitions. Partitions take
    /// turns, so with tenants as keys, one tenant does not hold up those in other partitions.
    ///
    /// # Errors
    /// Those of `declare_with_topic`.
    pub async fn declare_with_partitions(
        &self,
        partitions: u32,
        config: &[(&str, &str)],
    ) -> Result<(), RequestError> {
        self.declare_own_topic(Some(partitions), config).await
    }

    async fn declare_own_topic(
        &self,
        partitions: Option<u32>,
        config: &[(&str, &str)],
    ) -> Result<(), RequestError> {
        let existing = self.find_queue().await?.into_iter().flat_map(|details| details.queue.topics);
        let mut topics: Vec<String> = existing.map(|topic| topic.to_string()).collect();
        if topics.is_empty() {
            topics.push(self.name.clone());
        }
        if topics.contains(&self.name) {
            self.client.topic(&self.name).declare_with(partitions, &[]).await?;
        }
        let settings =
            config.iter().fold(PutQueue::new(topics), |queue, (name, value)| queue.set(*name, *value));
        self.declare(&settings).await
    }

    /// A description has all settings that the server knows.
    fn check_config(
        &self,
        declared: &PutQueueRequest,
        actual: &BTreeMap<String, String>,
    ) -> Result<(), RequestError> {
        if let Some(unknown) = declared.config.keys().find(|name| !actual.contains_key(*name)) {
            let known = actual.keys().map(String::as_str).collect::<Vec<_>>().join(", ");
            let detail = format!("unknown queue setting {unknown:?}, expected one of {known}");
            return Err(self.client.refusal(ErrorCode::InvalidValue, &detail, |_| ()));
        }

        let config = declared.config.iter().map(|(name, value)| (name.as_str(), value.0.as_str())).collect();
        warn_of_differences(&format!("queue {}", self.name), &config, actual, "`alter`");
        Ok(())
    }

    async fn find_queue(&self) -> Result<Option<QueueDetails>, RequestError> {
        match self.client.admin().queue_details(&self.name).await {
            Err(error) if error.is(ErrorCode::QueueNotFound) => Ok(None),
            details => details.map(Some),
        }
    }
}
