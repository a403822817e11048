//! The leader applies retention: it finds the partitions whose oldest records have expired and proposes new log start
//! offsets.
//!
//! This only moves log start offsets. Workers delete the unreferenced objects later.
//!
//! Design: `docs/dev/design/retention.md`.

use std::time::Duration;

use carnax_core::limits;
use carnax_metadata_state::{Command, Reply};
use carnax_platform::log_repeated;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::handle::Handle;

/// How often a leader looks for expired records.
const PERIOD: Duration = Duration::from_secs(2);

/// Applies retention while this node leads, until `shutdown`.
pub(crate) async fn run(handle: Handle, shutdown: CancellationToken) {
    let mut succeeded: Option<Instant> = None;
    loop {
        let leads = handle.raft().leadership().leads;
        if leads && retain(&handle).await {
            succeeded = Some(Instant::now());
        }
        let age = succeeded.map(|at| i64::try_from(at.elapsed().as_secs()).unwrap_or(i64::MAX));
        handle.metrics().jobs.retention_age.set(age.unwrap_or(-1));
        tokio::select! {
            () = shutdown.cancelled() => return,
            () = tokio::time::sleep(PERIOD) => {}
        }
    }
}

/// Moves log start offsets until none is due; returns false after a failure.
async fn retain(handle: &Handle) -> bool {
    loop {
        let now = handle.log_time();
        let partitions = handle
            .search_agenda(move |agenda, state| {
                agenda.due_retention(state, now, limits::RETAIN_PARTITIONS_MAX)
            })
            .await;
        if partitions.is_empty() {
            return true;
        }
        match handle.propose(Command::Retain { partitions }).await {
            Ok(Reply::Retained { moved, .. }) => {
                tracing::debug!(partitions = moved, "retention: log start offsets moved");
                handle.metrics().jobs.retained.inc_by(moved);
                if moved == 0 {
                    return true;
                }
            }
            Ok(_) => return false,
            Err(problem) => {
                log_repeated!(info, %problem, "failed to apply retention, retrying");
                return false;
            }
        }
    }
}
