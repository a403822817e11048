//! The maintenance workers of a process. The first one runs jobs periodically, or when a message arrives in a queue. The
//! others ask for a job only while a merge is running, so that an idle cluster pays nothing for them.

use std::sync::Arc;
use std::time::Duration;

use carnax_core::error_code::ErrorCode;
use carnax_core::time::{Backoff, jitter};
use carnax_queue::{Queues, RECEIVE_WAIT_MAX, Receive};
use tokio::sync::Notify;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use super::worker_count::worker_count;
use super::{Maintenance, MaintenanceError};
use crate::config::{Role, Settings};

const POLL_INTERVAL_MIN: Duration = Duration::from_secs(1);
/// Jobs may be due earlier than predicted, for example if another worker releases one or a setting changes.
const POLL_INTERVAL_MAX: Duration = Duration::from_secs(10);
/// It applies to all jobs, so its maximum is short: a damaged partition must not delay the others.
const BACKOFF: Backoff = Backoff { first: Duration::from_secs(5), max: Duration::from_secs(30) };
/// Visibility timeout of a received message: about the duration of a job lease.
const VISIBILITY: Duration = Duration::from_secs(60);
/// Tables have workers of their own, each of which polls the leader.
const TABLE_WORKERS_MAX: u64 = 4;

struct Worker {
    maintenance: Maintenance,
    trigger: Trigger,
    queues: Arc<dyn Queues>,
}

/// When a worker asks for jobs.
enum Trigger {
    Poll,
    /// The URL of the queue that announces jobs.
    Queue(String),
    /// Another worker of this process starts a merge plan.
    Merge,
}

/// Runs the workers of a frontend until `stop`, if it has this role.
pub(crate) fn run_workers(
    settings: &Settings,
    queues: &Arc<dyn Queues>,
    new: &dyn Fn() -> Maintenance,
    stop: &CancellationToken,
) -> impl Future<Output = ()> + Send + use<> {
    let count = if settings.roles.contains(&Role::Maintain) { worker_count(settings) } else { 0 };
    let mut first = Some(settings.maintenance_queue.clone().map_or(Trigger::Poll, Trigger::Queue));
    let merging = Arc::new(Notify::new());
    let mut workers = JoinSet::new();
    for _ in 0..count {
        let maintenance = Maintenance { merging: Arc::clone(&merging), ..new() };
        let trigger = first.take().unwrap_or(Trigger::Merge);
        workers.spawn(Worker { maintenance, trigger, queues: Arc::clone(queues) }.run(stop.clone()));
    }
    if settings.table_worker {
        for _ in 0..count.min(TABLE_WORKERS_MAX) {
            workers.spawn(new().poll_tables(stop.clone()));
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
        loop {
            let result = match &self.trigger {
                Trigger::Poll => self.run_jobs(&stop).await.map_err(Into::into),
                Trigger::Queue(url) => self.run_jobs_on_message(url, &stop).await,
                Trigger::Merge => {
                    stop.run_until_cancelled(self.maintenance.merging.notified()).await;
                    self.run_jobs(&stop).await.map(|_| Duration::ZERO).map_err(Into::into)
                }
            };
            let pause = match result {
                Ok(pause) => {
                    failures = 0;
                    pause
                }
                Err(error) => {
                    failures = failures.saturating_add(1);
                    let pause = BACKOFF.delay(failures);
                    match error.downcast_ref() {
                        // The health monitor logs this outage once.
                        Some(MaintenanceError::Metadata(problem))
                            if matches!(problem.code, ErrorCode::NoQuorum | ErrorCode::OutcomeUnknown) => {}
                        _ => tracing::warn!(%error, ?pause, "maintenance failed, retrying"),
                    }
                    pause
                }
            };
            // Separates workers that started at the same time.
            let pause = jitter(self.maintenance.bugs.job_pause(pause), self.maintenance.entropy.next_u64());
            tokio::select! {
                () = stop.cancelled() => return,
                () = tokio::time::sleep(pause) => {}
            }
        }
    }

    async fn run_jobs(&self, stop: &CancellationToken) -> Result<Duration, MaintenanceError> {
        match self.maintenance.run_due_jobs_until(stop).await {
            Ok(totals) => Ok(totals.next_poll_after.clamp(POLL_INTERVAL_MIN, POLL_INTERVAL_MAX)),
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
