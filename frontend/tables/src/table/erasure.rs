//! Erases rows by copying the files that have one.
//!
//! Files are checked in the order of their addition, so a row that a merge or a rewrite moves is met again.

use std::slice::from_ref;

use carnax_core::problem::Problem;
use carnax_frontend_base::cpu_bound::compute;
use carnax_rpc::TopicRef;
use carnax_table::{Change, Reason, Run, StoredRow};
use futures::future::BoxFuture;

use super::commit::Outcome;
use super::copy::RowReader;
use super::plan::Plan;
use super::upload::{DataFiles, Upload};
use super::{IsLate, Tables};

type Matches<'a> = &'a (dyn Fn(&StoredRow) -> bool + Sync);

/// The result of a step.
#[derive(Debug)]
pub struct ErasedRows {
    pub rows: u64,
    /// `after` for the next step; `None` if no snapshot has a matching row.
    pub next: Option<String>,
}

impl Tables {
    /// Takes one step, which can be repeated. The log must no longer have unexported records of matching rows.
    pub fn erase_rows<'a>(
        &'a self,
        topic: &'a TopicRef,
        matches: Matches<'a>,
        after: Option<&'a str>,
        is_late: IsLate<'a>,
    ) -> BoxFuture<'a, Result<ErasedRows, Problem>> {
        Box::pin(async move {
            let mut plan = self.plan(topic).await?;
            let mut upload = Upload::new(self);
            if plan.compacted && plan.is_paused() {
                // The time of its version says that all earlier tombstones were applied.
                upload.latest = plan.log_time;
                Box::pin(self.erase(&plan)).await?;
                plan = self.plan_again(&plan).await?;
            }
            let table = self.metadata(&plan, plan.table.version).await?;
            let mut stored = self.files.runs(plan.table.id, &table.manifests()).await?;
            // The first step only commits a version, so that no export of records that were read earlier can follow.
            stored.retain(|run| after.is_some_and(|after| *run.cursor() > *after));
            stored.sort_by_cached_key(Run::cursor);

            let mut cursor = after.unwrap_or_default().to_owned();
            let mut output = DataFiles::new(&plan, table.columns(), &mut upload);
            let (mut removed, mut rows) = (Vec::new(), 0);
            let mut unchecked = stored.into_iter();
            for run in unchecked.by_ref() {
                cursor = run.cursor();
                if self.has_match(&plan, &run, matches).await? {
                    rows += self.copy_without(&run, matches, &mut output).await?;
                    removed.push(run);
                }
                if is_late() {
                    break;
                }
            }
            // Until a rebuild ends, readers get other files.
            let is_done = after.is_some() && unchecked.len() == 0 && !plan.is_rebuilding();
            if after.is_some() && removed.is_empty() && !is_done {
                return Ok(ErasedRows { rows, next: Some(cursor) });
            }
            let columns = table.columns().clone();
            let change = Change::Replace { columns, removed, runs: output.runs, reason: Reason::Erasure };
            match self.commit_on_newest(&plan, &change, upload).await? {
                Outcome::Committed => Ok(ErasedRows { rows, next: (!is_done).then_some(cursor) }),
                _ => Ok(ErasedRows { rows: 0, next: Some(after.unwrap_or_default().to_owned()) }),
            }
        })
    }

    /// Takes a step that only counts. A row is counted again if a merge moves it between two steps.
    pub fn count_rows<'a>(
        &'a self,
        topic: &'a TopicRef,
        matches: Matches<'a>,
        after: Option<&'a str>,
        is_late: IsLate<'a>,
    ) -> BoxFuture<'a, Result<ErasedRows, Problem>> {
        Box::pin(async move {
            let plan = self.plan(topic).await?;
            let table = self.metadata(&plan, plan.table.published).await?;
            let mut stored = self.files.runs(plan.table.id, &table.manifests()).await?;
            stored.retain(|run| after.is_none_or(|after| *run.cursor() > *after));
            stored.sort_by_cached_key(Run::cursor);
            let mut rows = 0;
            for run in &stored {
                let mut reader = RowReader::new(&self.files, &plan, from_ref(run));
                reader.version = plan.table.published;
                while let Some(group) = reader.next_group().await? {
                    rows += compute(|| group.rows.iter().filter(|row| matches(row)).count()) as u64;
                }
                if is_late() {
                    return Ok(ErasedRows { rows, next: Some(run.cursor()) });
                }
            }
            Ok(ErasedRows { rows, next: None })
        })
    }

    pub(super) async fn has_match(
        &self,
        plan: &Plan,
        run: &Run,
        matches: Matches<'_>,
    ) -> Result<bool, Problem> {
        let mut reader = RowReader::new(&self.files, plan, from_ref(run));
        while let Some(group) = reader.next_group().await? {
            if compute(|| group.rows.iter().chain(&group.deleted).any(matches)) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns the number of matching rows.
    pub(super) async fn copy_without(
        &self,
        run: &Run,
        matches: Matches<'_>,
        output: &mut DataFiles<'_, '_>,
    ) -> Result<u64, Problem> {
        let mut erased = 0;
        let mut reader = RowReader::new(&self.files, output.plan, from_ref(run));
        while let Some(mut group) = reader.next_group().await? {
            // The lease is renewed in the same task.
            tokio::task::yield_now().await;
            erased += compute(|| group.rows.extract_if(.., |row| matches(row)).count()) as u64;
            group.copy_to(output)?;
            if output.writer.is_crowded() {
                output.end_file(Vec::new()).await?;
            }
        }
        output.end_file(Vec::new()).await?;
        Ok(erased)
    }
}
