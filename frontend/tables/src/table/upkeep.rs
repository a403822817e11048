//! The work on a leased table: an export, a rewrite, the expiry of old files, erasure without an export, and merges of small files.

use std::time::Duration;

use carnax_core::error_code::ErrorCode;
use carnax_core::problem::Problem;
use carnax_rpc::TopicRef;
use carnax_table::{Change, Merge, Run, Table};
use futures::future::BoxFuture;

use super::commit::{COMMIT_ATTEMPTS, Outcome, Progress, contended};
use super::copy::{RowReader, rows};
use super::plan::Plan;
use super::upload::{DataFiles, Upload};
use super::{IsLate, Tables};

impl Tables {
    /// Does the due work until `is_late`, but one step of each kind in any case, so that none is starved.
    pub fn maintain<'a>(
        &'a self,
        topic: &'a TopicRef,
        is_late: IsLate<'a>,
    ) -> BoxFuture<'a, Result<(), Problem>> {
        Box::pin(async move {
            let plan = self.plan(topic).await?;
            if plan.is_standalone() && plan.table.version.is_some_and(|version| !version.file.is_uuid()) {
                // If other work is due, it gets the next job.
                return Box::pin(self.renew_metadata(&plan)).await;
            }
            let renewed = Box::pin(self.renew_indexes(&plan, is_late)).await;
            if matches!(renewed, Ok(true)) {
                return Ok(());
            }
            let exported = self.export_backlog(&plan, is_late).await.and(renewed.map(drop));
            let rewritten = Box::pin(self.continue_rewrite(&self.plan_again(&plan).await?, is_late)).await;
            if matches!(rewritten, Ok(true)) {
                // The other work would make it start again.
                return exported;
            }
            let reviewed = Box::pin(self.continue_review(&plan, is_late)).await;
            let exported = exported.and(rewritten.map(drop)).and(reviewed.map(drop));
            let expired = self.expire(&plan).await.and(self.purge(&plan, is_late).await);
            if plan.compacted && (plan.is_paused() || exported.is_err() && is_overdue(&plan)) {
                let plan = self.plan_again(&plan).await?;
                let erased = Box::pin(self.erase(&plan)).await;
                return exported.and(expired).and(erased);
            }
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
        })
    }

    async fn export_backlog(&self, first: &Plan, is_late: IsLate<'_>) -> Result<(), Problem> {
        let is_early = first.schedule.not_before.is_some_and(|time| time > first.log_time);
        if is_early && !first.is_rebuilding() {
            return Ok(());
        }
        let _turn = self.turns.take(first.table.id).await;
        let plan = self.plan_again(first).await?;
        if plan.covers(first) { Ok(()) } else { self.export(plan, is_late).await }
    }

    async fn expire(&self, plan: &Plan) -> Result<(), Problem> {
        let before_ms = plan.expired_before_ms();
        if plan.config.retention.is_none()
            || plan.schedule.expires_from.is_none_or(|from| from.millis() > before_ms)
        {
            return Ok(());
        }
        self.commit_on_newest(plan, &Change::Expire { before_ms }, Upload::new(self)).await.map(drop)
    }

    async fn merge(&self, plan: &Plan, table: &Table, merge: Merge) -> Result<(), Problem> {
        let mut upload = Upload::new(self);
        let partitioning = merge.partitioning(plan.partitioning);
        let output = DataFiles::partitioned(plan, table.columns(), &mut upload, partitioning);
        let runs = match self.copy_sources(&merge, output).await {
            Ok(runs) => runs,
            Err(problem) if problem.code == ErrorCode::DamagedBatch => {
                tracing::warn!(topic = %plan.topic.name, %problem, "failed to merge table files, keeping them");
                None
            }
            Err(problem) => return Err(problem),
        };
        if runs.is_none() {
            upload = Upload::new(self);
        }
        self.commit_on_newest(plan, &Change::Merge { merge, runs }, upload).await.map(drop)
    }

    /// `None` if the copy differs from the sources.
    async fn copy_sources(
        &self,
        merge: &Merge,
        mut output: DataFiles<'_, '_>,
    ) -> Result<Option<Vec<Run>>, Problem> {
        let sources = self.files.runs(output.plan.table.id, &merge.sources).await?;
        let mut reader = RowReader::new(&self.files, output.plan, &sources);
        let mut deleted = 0;
        while let Some(group) = reader.next_group().await? {
            deleted += group.deleted.len() as u64;
            group.copy_to(&mut output)?;
            if output.writer.is_crowded() {
                output.end_file(Vec::new()).await?;
            }
        }
        output.end_file(merge.ranges.clone()).await?;
        // Without keys, files with expired rows stay as they are, so that newer rows do not delay their removal.
        let is_whole = if output.plan.compacted && deleted > 0 {
            rows(&output.runs) + deleted == rows(&sources)
        } else {
            merge.matches(&output.runs)
        };
        Ok(is_whole.then_some(output.runs))
    }

    /// Commits a change that does not depend on later exports. After a conflict, only its metadata is written again.
    pub(super) async fn commit_on_newest(
        &self,
        first: &Plan,
        change: &Change,
        mut upload: Upload<'_>,
    ) -> Result<Outcome, Problem> {
        let _turn = self.turns.take(first.table.id).await;
        let mut undone_repairs = None;
        if first.is_cdc {
            undone_repairs = Some(self.metadata(first, first.table.version).await?.undone_repairs());
        }
        for attempt in 0..COMMIT_ATTEMPTS {
            let plan = self.plan_attempt(first, attempt).await?;
            if (plan.table.id, plan.incarnation) != (first.table.id, first.incarnation) {
                return Ok(Outcome::Obsolete);
            }
            let table = self.metadata(&plan, plan.table.version).await?;
            if undone_repairs.is_some_and(|undone| undone != table.undone_repairs()) {
                return Ok(Outcome::Obsolete);
            }
            let commit = self.commit(&plan, &table, change, Progress::unchanged(&plan), &mut upload);
            let outcome = Box::pin(commit).await?;
            if outcome != Outcome::Conflict {
                return Ok(outcome);
            }
        }
        Err(contended(first))
    }
}

/// Whether key compaction no longer waits for the export.
fn is_overdue(plan: &Plan) -> bool {
    let waited = plan.table.backlog_ms;
    waited >= plan.commit_deadline_ms
        && plan.compaction_lag.is_some_and(|lag| Duration::from_millis(waited) >= lag)
}
