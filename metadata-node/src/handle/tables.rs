//! Tables: plans for exports, and jobs for workers.

use carnax_core::problem::Problem;
use carnax_metadata_state::{Command, answer};
use carnax_rpc::{ListTables, PlanTable, TablePage, TablePlan, TableTaken, TakeTable};

use super::jobs::WORKER_SCAN_AGE_MAX;
use super::{Handle, reply};

/// When a worker without a job asks again.
const POLL_MS: u64 = 1_000;
/// The same in a cluster without tables.
const IDLE_POLL_MS: u64 = 10_000;

impl Handle {
    /// Plans the work on a table. Only the leader answers, because a follower's log time does not advance without new entries.
    pub(crate) async fn plan_table(&self, request: PlanTable) -> Result<TablePlan, Problem> {
        self.counted(self.check_leadership())?;
        let now = self.log_time();
        // The state that is read afterwards has all records that were copied by then.
        let copied_until = self.copied_until(&request.topic);

        let view = self.linearizable_at_leader().await?;
        let plan = self.counted(answer::plan_table(&view.state, &request, now))?;
        if request.claims {
            self.0.table_claims.claim(&plan);
        }
        let unsettled_since =
            plan.unsettled_since.map(|since| copied_until.map_or(since, |copied| copied.max(since)));
        Ok(TablePlan { is_claimed: self.0.table_claims.is_claimed(&plan), unsettled_since, ..plan })
    }

    pub(crate) async fn list_tables(&self, request: ListTables) -> Result<TablePage, Problem> {
        let view = self.linearizable().await?;
        self.counted(answer::list_tables(&view.state, &request, self.estimated_log_time()))
    }

    /// The job may come from an outdated state: an export starts with its own plan, and a sweep stays safe.
    pub(crate) async fn take_table(&self, TakeTable { worker }: TakeTable) -> Result<TableTaken, Problem> {
        self.0.job_scan.count_request();
        self.counted(self.check_leadership())?;
        if !answer::has_tables(&self.raft().state().state) {
            return Ok(TableTaken { job: None, ask_again_ms: IDLE_POLL_MS });
        }
        let due = self.due_work(WORKER_SCAN_AGE_MAX).await;
        let Some(job) = due.tables.next_job(&self.raft().state().state, &worker, self.log_time()) else {
            return Ok(TableTaken { job: None, ask_again_ms: POLL_MS });
        };
        let lease = Command::LeaseTable { table: job.table, worker, exports: job.export.is_some() };
        let leased = reply!(self, lease, TableLeased)?;
        Ok(TableTaken { job: leased.then_some(job), ask_again_ms: 0 })
    }
}
