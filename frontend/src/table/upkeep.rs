//! The work on a leased table: an export, the expiry of old files, and merges of small ones.

use carnax_core::error_code::ErrorCode;
use carnax_core::problem::Problem;
use carnax_rpc::TopicRef;
use carnax_table::{Change, Merge, Table};

use super::commit::{Outcome, Progress};
use super::convert::Converter;
use super::plan::Plan;
use super::read::LogReader;
use super::upload::Upload;
use super::{IsLate, Tables};

/// How often a change is committed on the newest version while other frontends export the table.
pub(super) const COMMIT_ATTEMPTS: u32 = 20;

impl Tables {
    /// Does the due work until `is_late`, but one step of each kind in any case, so that none is starved.
    pub(crate) async fn maintain(&self, topic: &TopicRef, is_late: IsLate<'_>) -> Result<(), Problem> {
        let plan = self.plan(topic).await?;
        let exported = self.export_backlog(&plan, is_late).await;
        let expired = self.expire(&plan).await;
        loop {
            let plan = self.plan_again(&plan).await?;
            let table = self.metadata(&plan, plan.table.version).await?;
            let Some(merge) = table.next_merge().filter(|_| !plan.is_paused()) else { break };
            Box::pin(self.merge(&plan, &table, merge)).await?;
            if is_late() {
                break;
            }
        }
        exported.and(expired)
    }

    async fn export_backlog(&self, first: &Plan, is_late: IsLate<'_>) -> Result<(), Problem> {
        let is_early = first.schedule.not_before.is_some_and(|time| time > first.log_time);
        if is_early && !first.is_rebuilding() {
            return Ok(());
        }
        let _turn = self.turns.take(first.table.id).await;
        let plan = self.plan_again(first).await?;
        if plan.is_paused() || plan.covers(first) { Ok(()) } else { self.export(&plan, is_late).await }
    }

    async fn expire(&self, plan: &Plan) -> Result<(), Problem> {
        let before = plan.config.retention.map(|retention| plan.log_time.saturating_sub(retention));
        let Some(before) =
            before.filter(|before| plan.schedule.expires_from.is_some_and(|from| from <= *before))
        else {
            return Ok(());
        };
        self.commit_on_newest(plan, &Change::Expire { before_ms: before.millis() }, Upload::new(self)).await
    }

    async fn merge(&self, plan: &Plan, table: &Table, merge: Merge) -> Result<(), Problem> {
        let mut upload = Upload::new(self);
        let mut reader = LogReader::new(&self.fetch, plan, &merge.ranges);
        let mut converter = Converter::new(self, plan).await?;
        let run = match converter.write_run(table.columns(), &mut reader, |_| false, &mut upload).await {
            Ok(run) => run.filter(|run| merge.matches(run)),
            Err(problem)
                if matches!(problem.code, ErrorCode::OffsetBelowLogStart | ErrorCode::DamagedBatch) =>
            {
                None
            }
            Err(problem) => return Err(problem),
        };
        if run.is_none() {
            tracing::info!(topic = %plan.topic.name, "keeping small table files: the log no longer gives their rows");
            upload = Upload::new(self);
        }
        upload.make_room().await?;
        self.commit_on_newest(plan, &Change::Merge { merge, run }, upload).await
    }

    /// Commits a change that does not depend on later exports. After a conflict, only its metadata is written again.
    async fn commit_on_newest(
        &self,
        first: &Plan,
        change: &Change,
        mut upload: Upload<'_>,
    ) -> Result<(), Problem> {
        let _turn = self.turns.take(first.table.id).await;
        for _ in 0..COMMIT_ATTEMPTS {
            let plan = self.plan_again(first).await?;
            if (plan.table.id, plan.incarnation) != (first.table.id, first.incarnation) {
                return Ok(());
            }
            let table = self.metadata(&plan, plan.table.version).await?;
            let commit = self.commit(&plan, &table, change, Progress::unchanged(&plan), &mut upload);
            if Box::pin(commit).await? != Outcome::Conflict {
                return Ok(());
            }
        }
        Err(contended(first))
    }
}

pub(super) fn contended(plan: &Plan) -> Problem {
    let detail =
        format!("table {} changed during each of {COMMIT_ATTEMPTS} attempts to commit", plan.topic.name);
    Problem::new(ErrorCode::Unavailable, detail)
}
