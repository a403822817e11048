//! The topics to which a client adds the jobs of its queues.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

/// For how long a client uses the default topic of a queue without asking again.
const AGE_MAX: Duration = Duration::from_secs(10);

/// The last topic of each queue, and until when it is used without asking.
#[derive(Debug, Default)]
pub(crate) struct QueueTopics(Mutex<BTreeMap<String, (String, Instant)>>);

impl QueueTopics {
    /// The topic, if it can be used without asking. The cluster refuses a job if the topic has left the queue.
    pub(crate) fn get(&self, queue: &str) -> Option<String> {
        self.topics().get(queue).filter(|(_, until)| Instant::now() < *until).map(|(topic, _)| topic.clone())
    }

    pub(crate) fn insert(&self, queue: &str, topic: &str) {
        self.topics().insert(queue.to_owned(), (topic.to_owned(), Instant::now() + AGE_MAX));
    }

    pub(crate) fn remove(&self, queue: &str) {
        self.topics().remove(queue);
    }

    fn topics(&self) -> MutexGuard<'_, BTreeMap<String, (String, Instant)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
