//! Scans for due maintenance jobs, once for all workers that ask. While it leads, a node scans every two seconds,
//! exports the progress of the jobs as metrics, and wakes workers through a queue if one is configured.
//!
//! A message only says that there is work. The worker and the work are decided when a worker [takes the
//! job](carnax_rpc::TakeJob), so lost, duplicated and late messages do no harm: the leader sends another one
//! while a job is due and needs a worker, at the times that [`schedule`] decides.

mod schedule;

use std::sync::Arc;
use std::time::Duration;

use carnax_metadata_state::answer::{self, DueJob, DueWork};
use carnax_platform::log_repeated;
use carnax_rpc::JobAnnouncement;
use carnax_sqs::{OutgoingMessage, Queues, send_one};
use prometheus::IntGaugeVec;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::handle::Handle;
use crate::metrics;
use schedule::{Moment, Schedule};

const SEND_TIMEOUT: Duration = Duration::from_secs(10);

/// Scans and announces jobs while this node leads, until `shutdown`.
pub(crate) async fn run(
    handle: Handle,
    queues: Arc<dyn Queues>,
    queue: Option<String>,
    shutdown: CancellationToken,
) {
    let mut schedule = Schedule::default();
    loop {
        let due = if handle.raft().leadership().leads {
            scan(&handle).await
        } else {
            // The last values of a former leader would keep alerts firing.
            let metrics = &handle.metrics().jobs;
            [&metrics.age, &metrics.due, &metrics.backlog].into_iter().for_each(IntGaugeVec::reset);
            handle.clear_agenda().await;
            Vec::new()
        };
        if let Some(url) = &queue {
            let requests = handle.work_requests();
            for job in schedule.select(due, Moment { time: Instant::now(), requests }) {
                let is_accepted = announce(&handle, &*queues, url, job).await;
                schedule.record(job, Moment { time: Instant::now(), requests }, is_accepted);
            }
        }
        tokio::select! {
            () = shutdown.cancelled() => return,
            () = tokio::time::sleep(DueWork::PERIOD) => {}
        }
    }
}

async fn scan(handle: &Handle) -> Vec<DueJob> {
    let due = handle.due_work(Duration::ZERO).await;
    let view = handle.raft().state();
    let now = handle.log_time();
    let metrics = &handle.metrics().jobs;
    for job in answer::describe_maintenance(&view.state, &due, now).jobs {
        let name = [job.job.as_str()];
        let seconds = |since| i64::try_from(now.since(since).as_secs()).unwrap_or(i64::MAX);
        metrics.age.with_label_values(&name).set(job.last_success.map_or(-1, seconds));
        metrics.due.with_label_values(&name).set(job.due_since.map_or(0, seconds));
        metrics.backlog.with_label_values(&name).set(metrics::signed(job.backlog));
    }
    answer::due_jobs(&view.state, &due, now)
}

/// Sends a message to the queue and returns whether it was accepted.
async fn announce(handle: &Handle, queues: &dyn Queues, url: &str, job: DueJob) -> bool {
    let sending = async {
        let queue = queues.open(url).await.map_err(|error| error.to_string())?;
        let body = serde_json::to_string(&JobAnnouncement { job: job.kind, due_since: job.since })
            .map_err(|error| error.to_string())?;
        let fifo = url.ends_with(".fifo");
        let message = OutgoingMessage {
            id: "job".to_owned(),
            body,
            group: fifo.then(|| job.kind.as_str().to_owned()),
            deduplication: fifo.then(|| format!("{}-{}", job.kind.as_str(), handle.log_time())),
            ..OutgoingMessage::default()
        };
        send_one(&*queue, &message).await.map_err(|error| error.to_string())
    };
    let sent = tokio::time::timeout(SEND_TIMEOUT, sending).await;
    let sent = sent.unwrap_or_else(|_| Err(format!("timeout after {SEND_TIMEOUT:?}")));
    let result = if sent.is_ok() { "sent" } else { "failed" };
    handle.metrics().jobs.announcements.with_label_values(&[result]).inc();
    let Err(error) = sent else { return true };
    log_repeated!(warn, error, queue = url, job = job.kind.as_str(), "failed to announce job, retrying");
    false
}
