//! Changes some settings of a queue.

use std::collections::BTreeMap;

use http::Method;
use serde_json::json;

use super::requests::Queue;
use crate::admin::queue::{DISCARD_DEAD, QueueDetails, queue_request};
use crate::error::RequestError;
use crate::settings::QueueSettings;

/// Changes to the settings of a queue. Its topics and all other settings stay.
#[derive(Debug, Clone, Default)]
#[must_use]
pub struct AlterQueue {
    config: BTreeMap<String, Option<String>>,
    discard_dead: bool,
}

impl AlterQueue {
    /// Sets a configuration entry.
    pub fn set(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
        self.config.insert(name.into(), Some(value.into()));
        self
    }

    /// Sets all entries of these settings.
    pub fn settings(self, settings: &QueueSettings) -> Self {
        settings.entries().into_iter().fold(self, |change, (name, value)| change.set(name, value))
    }

    /// Resets a configuration entry to its default.
    pub fn reset(mut self, name: impl Into<String>) -> Self {
        self.config.insert(name.into(), None);
        self
    }

    /// Allows a change of the dead-letter topic that discards dead jobs.
    pub fn discard_dead(self) -> Self {
        Self { discard_dead: true, ..self }
    }
}

impl Queue {
    /// Changes some settings atomically, and describes the queue. If the future is dropped, the change may still be made.
    ///
    /// ```no_run
    /// # async fn example(client: carnax::Client) -> Result<(), carnax::RequestError> {
    /// use carnax::queue::AlterQueue;
    ///
    /// client.queue("mail").alter(&AlterQueue::default().set("rate.max", "20").reset("lease.ms")).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// `queue_not_found`; `invalid_value` for an unknown setting or an invalid value; `conflict` if the change would
    /// [discard dead jobs](AlterQueue::discard_dead); `Invalid` without a change; any other [`RequestError`].
    pub async fn alter(&self, change: &AlterQueue) -> Result<QueueDetails, RequestError> {
        if change.config.is_empty() {
            return Err(RequestError::invalid("no settings to change"));
        }

        let query = if change.discard_dead { DISCARD_DEAD } else { "" };
        let request =
            queue_request(Method::PATCH, &self.name, query)?.json(&json!({ "config": change.config }))?;
        self.client.execute(&request, self.client.operation(true)).await?.json()
    }
}
