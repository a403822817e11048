//! Reads that no request waits for.

use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

/// Runs reads in tasks of their own. The default runs none, for a process that can be suspended between requests.
#[derive(Debug, Clone, Default)]
pub struct Background {
    tasks: Option<TaskTracker>,
    stop: CancellationToken,
}

impl Background {
    /// The reads are dropped when `stop` is cancelled.
    pub fn new(tasks: TaskTracker, stop: CancellationToken) -> Self {
        Self { tasks: Some(tasks), stop }
    }

    pub(crate) fn is_enabled(&self) -> bool {
        self.tasks.is_some()
    }

    /// Starts a read, if reads run in the background. The task has no result if it was stopped.
    pub(crate) fn spawn<T: Send + 'static>(
        &self,
        read: impl Future<Output = T> + Send + 'static,
    ) -> Option<JoinHandle<Option<T>>> {
        let stop = self.stop.clone();
        Some(self.tasks.as_ref()?.spawn(async move { stop.run_until_cancelled(read).await }))
    }
}
