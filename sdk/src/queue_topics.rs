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
    /// The last topic that was found, and whether it can be used without asking.
    pub(crate) fn get(&self, queue: &str) -> Option<(String, bool)> {
        self.topics().get(queue).map(|(topic, until)| (topic.clone(), Instant::now() < *until))
    }

    /// `is_checked`: whether the cluster refuses a job when the topic has left the queue.
    pub(crate) fn insert(&self, queue: &str, topic: &str, is_checked: bool) {
        let until = Instant::now() + if is_checked { AGE_MAX } else { Duration::ZERO };
        self.topics().insert(queue.to_owned(), (topic.to_owned(), until));
    }

    pub(crate) fn remove(&self, queue: &str) {
        self.topics().remove(queue);
    }

    fn topics(&self) -> MutexGuard<'_, BTreeMap<String, (String, Instant)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
