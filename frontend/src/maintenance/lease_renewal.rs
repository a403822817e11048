//! Renews the lease of a job while it runs, independently of the duration of its steps.

use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use carnax_core::error_code::ErrorCode;
use carnax_core::problem::Problem;
use carnax_rpc::{AfterReport, JobLease, JobTask};

use super::Maintenance;

/// The lease and the progress of a job.
pub(super) struct LeaseRenewal<'a> {
    maintenance: &'a Maintenance,
    job: &'a JobLease,
    folders_done: AtomicU32,
}

impl<'a> LeaseRenewal<'a> {
    pub(super) fn new(maintenance: &'a Maintenance, job: &'a JobLease) -> Self {
        let folders_done = match job.task {
            JobTask::CollectOrphans { folders_done, .. } => folders_done,
            JobTask::CollectDead | JobTask::PageOut | JobTask::Merge | JobTask::CompactKeys => 0,
        };
        Self { maintenance, job, folders_done: AtomicU32::new(folders_done) }
    }

    /// The finished folders of an orphan search; 0 for other jobs.
    pub(super) fn folders_done(&self) -> u32 {
        self.folders_done.load(Ordering::Relaxed)
    }

    pub(super) fn finish_folder(&self) {
        self.folders_done.fetch_add(1, Ordering::Relaxed);
    }

    /// Renews the lease three times per lease duration. Returns only on `lease_lost`: another worker has the job. After
    /// other errors, the job continues, because it is safe even if another worker runs it too.
    pub(super) async fn renew(&self) -> Problem {
        loop {
            tokio::time::sleep(Duration::from_millis(self.job.expires_in_ms) / 3).await;
            match self.maintenance.report(self.job, self.folders_done(), AfterReport::GoOn).await {
                Err(problem) if problem.code == ErrorCode::LeaseLost => return problem,
                Err(problem) => {
                    tracing::debug!(%problem, lease = %self.job.lease, "failed to renew job lease, retrying")
                }
                Ok(()) => {}
            }
        }
    }
}
