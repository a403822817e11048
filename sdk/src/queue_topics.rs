//! The topics to which a client adds the jobs of its queues.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

/// For how long a client uses the topic that it has found for a queue.
const AGE_MAX: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
pub(crate) struct QueueTopics(Mutex<BTreeMap<String, (String, Instant)>>);

impl QueueTopics {
    /// The last topic that was found, and whether that was recently.
    pub(crate) fn get(&self, queue: &str) -> Option<(String, bool)> {
        let topics = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        topics.get(queue).map(|(topic, found)| (topic.clone(), found.elapsed() < AGE_MAX))
    }

    pub(crate) fn insert(&self, queue: &str, topic: &str) {
        let mut topics = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        topics.insert(queue.to_owned(), (topic.to_owned(), Instant::now()));
    }
}
