//! The maintenance workers of a process: one loop for the jobs of the log, for tables and for dead letters.

use std::sync::Arc;
use std::time::Duration;

use carnax_core::error_code::ErrorCode;
use carnax_core::time::{Backoff, jitter};
use carnax_frontend_base::config::memory::EXPORTS_MAX;
use carnax_frontend_base::config::{Role, Settings};
use carnax_sqs::{Queues, RECEIVE_WAIT_MAX, Receive};
use tokio::sync::Notify;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use super::{JobTotals, Maintenance, MaintenanceError, POLL_INTERVAL_MAX};

const POLL_INTERVAL_MIN: Duration = Duration::from_secs(1);
/// It applies to all jobs, so its maximum is short: a damaged partition must not delay the others.
const BACKOFF: Backoff = Backoff { first: Duration::from_secs(5), max: Duration::from_secs(30) };
/// Visibility timeout of a received message: about the duration of a job lease.
const VISIBILITY: Duration = Duration::from_secs(60);

struct Worker {
    maintenance: Maintenance,
    work: Work,
    queues: Arc<dyn Queues>,
}

/// What a worker asks for, and when.
#[derive(PartialEq, Eq)]
enum Work {
    /// Jobs of the log, periodically.
    Jobs,
    /// Jobs of the log, when the queue with this URL announces them.
    AnnouncedJobs(String),
    /// Jobs of the log, when another worker of this process starts a plan. An idle cluster pays nothing for this.
    Merges,
    /// Periodically.
    Tables,
    /// Periodically, and after this frontend has released or rejected messages.
    DeadLetters,
}

/// Runs the workers of a frontend until `stop`, if it has this role.
pub fn run_workers(
    settings: &Settings,
    queues: &Arc<dyn Queues>,
    new: &dyn Fn() -> Maintenance,
    stop: &CancellationToken,
) -> impl Future<Output = ()> + Send + use<> {
    let merging = Arc::new(Notify::new());
    let mut workers = JoinSet::new();
    if settings.roles.contains(&Role::Maintain) {
        let count = settings.merge_workers.unwrap_or(1);
        let exports = settings.memory.background_exports.unwrap_or(count.min(EXPORTS_MAX));
        let tables = if settings.table_worker { exports } else { 0 };
        let mut all = vec![
            settings.maintenance_queue.clone().map_or(Work::Jobs, Work::AnnouncedJobs),
            Work::DeadLetters,
        ];
        all.extend((1..count).map(|_| Work::Merges).chain((0..tables).map(|_| Work::Tables)));
        for work in all {
            let maintenance = Maintenance { merging: Arc::clone(&merging), ..new() };
            workers.spawn(Worker { maintenance, work, queues: Arc::clone(queues) }.run(stop.clone()));
        }
    }
    async move {
        workers.join_all().await;
    }
}

impl Worker {
    /// Runs until `stop`, then cancels and releases the current job.
    async fn run(self, stop: CancellationToken) {
        let mut failures: u32 = 0;
        while !stop.is_cancelled() {
            let result = Box::pin(self.run_due(&stop)).await;
            failures = if result.is_ok() { 0 } else { failures.saturating_add(1) };
            let pause = result.unwrap_or_else(|error| self.pause_after(&error, failures));
            // Separates workers that started at the same time.
            let pause = jitter(self.maintenance.bugs.job_pause(pause), self.maintenance.entropy.next_u64());
            let dead_letters = &self.maintenance.dead_letters.queues.dead_letters;
            tokio::select! {
                () = stop.cancelled() => {}
                () = dead_letters.notified(), if self.work == Work::DeadLetters => {}
                () = tokio::time::sleep(pause) => {}
            }
        }
    }

    /// Runs the work that is due, and returns the pause before the next call.
    async fn run_due(&self, stop: &CancellationToken) -> anyhow::Result<Duration> {
        let maintenance = &self.maintenance;
        let next = match &self.work {
            Work::Jobs => self.run_jobs(stop).await?,
            Work::AnnouncedJobs(url) => return self.run_jobs_on_message(url, stop).await,
            Work::Merges => {
                stop.run_until_cancelled(maintenance.merging.notified()).await;
                self.run_jobs(stop).await?;
                return Ok(Duration::ZERO);
            }
            // Failed jobs are logged with their tables.
            Work::Tables => maintenance
                .run_table_jobs(&|| false, stop, &mut JobTotals::default())
                .await
                .unwrap_or_default(),
            Work::DeadLetters => {
                let copied = stop.run_until_cancelled(maintenance.dead_letters.copy_due(&|| false)).await;
                copied.unwrap_or(Ok(Duration::ZERO)).map_err(MaintenanceError::Metadata)?
            }
        };
        Ok(next.clamp(POLL_INTERVAL_MIN, POLL_INTERVAL_MAX))
    }

    /// Logs a failure, and returns the pause before the next attempt.
    fn pause_after(&self, error: &anyhow::Error, failures: u32) -> Duration {
        // Dead letters that failed have a delay of their own.
        let (work, pause) = match self.work {
            Work::DeadLetters => ("dead letters", POLL_INTERVAL_MIN),
            _ => ("jobs", BACKOFF.delay(failures)),
        };
        match error.downcast_ref() {
            // The health monitor logs this outage once.
            Some(MaintenanceError::Metadata(problem))
                if matches!(
                    problem.code,
                    ErrorCode::NoQuorum | ErrorCode::OutcomeUnknown | ErrorCode::Draining
                ) => {}
            _ => tracing::warn!(work, %error, ?pause, "maintenance failed, retrying"),
        }
        pause
    }

    async fn run_jobs(&self, stop: &CancellationToken) -> Result<Duration, MaintenanceError> {
        match self.maintenance.run_jobs(&|| stop.is_cancelled(), stop, JobTotals::default()).await {
            Ok(totals) => Ok(totals.next_poll_after),
            Err(error @ MaintenanceError::OtherIncarnation { .. }) => {
                tracing::error!(%error, "maintenance stopped until restart");
                stop.cancelled().await;
                Ok(Duration::ZERO)
            }
            Err(error) => Err(error),
        }
    }

    /// Waits for a message, and deletes it after all due jobs are finished.
    async fn run_jobs_on_message(&self, url: &str, stop: &CancellationToken) -> anyhow::Result<Duration> {
        let queue = self.queues.open(url).await?;
        let request = Receive { messages_max: 1, wait: RECEIVE_WAIT_MAX, visibility: VISIBILITY };
        let received = tokio::select! {
            () = stop.cancelled() => return Ok(Duration::ZERO),
            received = queue.receive(request) => received?,
        };
        let Some(message) = received.first() else { return Ok(Duration::ZERO) };
        self.run_jobs(stop).await?;
        queue.delete(std::slice::from_ref(&message.receipt)).await?;
        Ok(Duration::ZERO)
    }
}
