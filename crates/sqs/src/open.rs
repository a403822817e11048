//! Opens queues by URL.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex, PoisonError};

use carnax_platform::cache::Cache;
use futures::FutureExt;

use crate::error::{Call, Failure, QueueError};
use crate::memory::MemoryQueue;
use crate::queue::{MessageQueue, QueueFuture};
use crate::sqs::{SqsQueue, SqsSettings};

/// Maximum number of cached queues.
const OPEN_MAX: usize = 1_000;

/// Opens queues on demand.
pub trait Queues: fmt::Debug + Send + Sync {
    /// Returns the queue with this URL. Does not check whether the queue exists and is accessible; the first call fails
    /// if not.
    fn open<'a>(&'a self, url: &'a str) -> QueueFuture<'a, Arc<dyn MessageQueue>>;
}

/// In-memory queues by URL, for tests.
#[derive(Debug, Default)]
pub struct MemoryQueues {
    by_url: BTreeMap<String, Arc<MemoryQueue>>,
}

impl MemoryQueues {
    /// Adds a queue.
    #[must_use]
    pub fn with(mut self, url: &str, queue: Arc<MemoryQueue>) -> Self {
        self.by_url.insert(url.to_owned(), queue);
        self
    }
}

impl Queues for MemoryQueues {
    fn open<'a>(&'a self, url: &'a str) -> QueueFuture<'a, Arc<dyn MessageQueue>> {
        let absent =
            || Failure::Misconfigured { said: "queue does not exist".to_owned() }.on(url, Call::Open);
        let queue = self.by_url.get(url).map(|queue| Arc::clone(queue) as Arc<dyn MessageQueue>);
        std::future::ready(queue.ok_or_else(absent)).boxed()
    }
}

/// Queues of Amazon SQS. Each queue is opened on first use and then shared.
#[derive(Debug)]
pub struct SqsQueues {
    settings: SqsSettings,
    open: Mutex<Cache<String, Arc<SqsQueue>>>,
}

impl SqsQueues {
    pub fn new(settings: SqsSettings) -> Self {
        Self { settings, open: Mutex::new(Cache::new(OPEN_MAX)) }
    }

    async fn opened(&self, url: &str) -> Result<Arc<dyn MessageQueue>, QueueError> {
        if let Some(queue) = self.known().get(url) {
            return Ok(Arc::clone(queue) as _);
        }
        let queue = Arc::new(SqsQueue::open(url, &self.settings).await?);
        // If two tasks opened the queue concurrently, the first one is kept.
        Ok(self.known().get_or_insert_with(url.to_owned(), || queue) as _)
    }

    fn known(&self) -> std::sync::MutexGuard<'_, Cache<String, Arc<SqsQueue>>> {
        self.open.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Default for SqsQueues {
    fn default() -> Self {
        Self::new(SqsSettings::default())
    }
}

impl Queues for SqsQueues {
    fn open<'a>(&'a self, url: &'a str) -> QueueFuture<'a, Arc<dyn MessageQueue>> {
        self.opened(url).boxed()
    }
}
