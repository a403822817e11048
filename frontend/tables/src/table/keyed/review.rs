//! Reads data files for a [`Review`]: during an export, or in steps of which each is a version.

use std::slice::from_ref;

use carnax_core::problem::Problem;
use carnax_frontend_base::cpu_bound::compute;
use carnax_table::{Capture, Change, Deletes, KeyHash, Reason, Removal, Review, RowId, Run, Table};
use tokio::time::{Instant, timeout_at};

use super::lookup::Found;
use crate::table::commit::{COMMIT_ATTEMPTS, Outcome, Progress, contended};
use crate::table::copy::RowReader;
use crate::table::files::damaged;
use crate::table::plan::Plan;
use crate::table::upload::Upload;
use crate::table::{IsLate, Tables};

/// A reader may wait for an export, so it leaves a review of more data to the workers.
const EXPORT_REVIEW_BYTES_MAX: u64 = 1024 * 1024;
/// A step ends after the file with which it removes so many rows.
const STEP_ROWS_MAX: usize = 4_000_000;

/// The rows of a version.
#[derive(Clone, Copy)]
pub(super) struct StoredRows<'a, 'b> {
    pub(super) plan: &'b Plan,
    pub(super) table: &'b Table,
    pub(super) runs: &'a [Run],
    pub(super) deletes: &'b Deletes,
}

impl Tables {
    /// Adds the rows of truncated source tables to those that an export replaces, and ends the doubts about the others.
    pub(super) async fn review_export<'a>(
        &self,
        stored: StoredRows<'a, '_>,
        capture: &mut Capture,
        found: &mut Vec<Found<'a>>,
    ) -> Result<(), Problem> {
        for Found { run, rows } in &*found {
            let suspects = Vec::from_iter(rows.iter().filter(|(_, key)| capture.may_be_duplicate(key)));
            if !suspects.is_empty() {
                let deleted = self.files.positions(stored.plan.table.id, stored.deletes, run.path()).await?;
                let live = suspects.into_iter().filter(|(row, _)| !deleted.contains(*row));
                live.for_each(|(_, key)| capture.note_duplicate(key));
            }
        }
        let keys = found.iter().flat_map(|found| &found.rows).map(|(_, key)| *key);
        let due = compute(|| capture.note_replaced(keys));
        if let Some(mut truncation) = capture.truncation() {
            for run in stored.runs {
                let rows = self.review_file(stored, &mut truncation, run, replaced(found, run)).await?;
                match found.iter_mut().find(|found| found.run.path() == run.path()) {
                    Some(found) => {
                        found.rows.extend(rows);
                        compute(|| found.rows.sort_unstable());
                    }
                    None => found.extend((!rows.is_empty()).then_some(Found { run, rows })),
                }
            }
        }

        let Some(mut review) = due else { return Ok(()) };
        let mut needed = Vec::new();
        for run in stored.runs.iter().filter(|run| review.needs(run)) {
            if self.keeps_rows(stored, run, replaced(found, run)).await? {
                needed.push(run);
            }
        }
        if needed.iter().map(|run| run.totals().file_bytes).sum::<u64>() <= EXPORT_REVIEW_BYTES_MAX {
            for run in needed {
                self.review_file(stored, &mut review, run, replaced(found, run)).await?;
            }
            capture.conclude(&review);
        } else {
            capture.delegate(review);
        }
        Ok(())
    }

    /// Counts the rows that a review would remove. From `end` on, it uses the statistics of the files. Those are exact for a
    /// file from before the snapshot, so the newest files are read first.
    pub(in crate::table) async fn count_removal(
        &self,
        plan: &Plan,
        table: &Table,
        review: &Review,
        end: Instant,
    ) -> Result<Removal, Problem> {
        let mut runs = self.files.cached_runs(plan.table.id, table).await?;
        runs.sort_by_cached_key(Run::cursor);
        let deletes = &self.files.deletes(plan.table.id, table).await?;
        let stored = StoredRows { plan, table, runs: &runs, deletes };
        let _permit = timeout_at(end, self.turns.request_exports.acquire()).await;

        let (mut review, mut removal) = (review.clone(), Removal { rows: 0, is_exact: true });
        for run in runs.iter().rev() {
            let live = run.totals().rows.saturating_sub(deletes.rows(run.path()));
            let bound = review.removed_rows_max(run).min(live);
            if bound == 0 {
                continue;
            }
            if Instant::now() < end
                && let Ok(rows) = timeout_at(end, self.review_file(stored, &mut review, run, &[])).await
            {
                removal.rows += rows?.len() as u64;
            } else {
                removal = Removal { rows: removal.rows + bound, is_exact: false };
            }
        }
        Ok(removal)
    }

    /// Takes a step of at least one file, and returns false if there was none to take.
    pub(in crate::table) async fn continue_review(
        &self,
        first: &Plan,
        is_late: IsLate<'_>,
    ) -> Result<bool, Problem> {
        if !first.is_cdc {
            return Ok(false);
        }
        let plan = &self.plan_again(first).await?;
        let table = &*self.metadata(plan, plan.table.version).await?;
        // A removal would make a rewrite start again.
        let Some(before) = table.review().filter(|_| !plan.is_paused() && table.rewrite().is_none()) else {
            return Ok(false);
        };
        let mut runs = self.files.cached_runs(plan.table.id, table).await?;
        runs.retain(|run| run.cursor() > before.cursor);
        runs.sort_by_cached_key(Run::cursor);
        let deletes = &self.files.deletes(plan.table.id, table).await?;
        let stored = StoredRows { plan, table, runs: &runs, deletes };

        let (mut review, mut found, mut removed) = (before.clone(), Vec::new(), 0);
        let mut unread = runs.iter();
        for run in unread.by_ref() {
            let is_read = review.needs(run);
            let rows = self.review_file(stored, &mut review, run, &[]).await?;
            removed += rows.len();
            found.extend((!rows.is_empty()).then_some(Found { run, rows }));
            review.cursor = run.cursor();
            if is_read && (is_late() || removed >= STEP_ROWS_MAX) {
                break;
            }
        }
        let step = Step { before, after: review, found, is_last: unread.len() == 0 };
        Box::pin(self.commit_review(plan, step)).await?;
        Ok(true)
    }

    /// Commits on the newest version, since exports only add rows that are beyond the marks.
    async fn commit_review(&self, first: &Plan, mut step: Step<'_>) -> Result<(), Problem> {
        let (id, _turn) = (first.table.id, self.turns.take(first.table.id).await);
        for attempt in 0..COMMIT_ATTEMPTS {
            let plan = self.plan_attempt(first, attempt).await?;
            let table = self.metadata(&plan, plan.table.version).await?;
            if (plan.table.id, plan.incarnation) != (id, first.incarnation)
                || table.review() != Some(step.before)
            {
                return Ok(());
            }
            // The rows of a file that was copied meanwhile are now after the cursor.
            let (runs, files) = (self.files.cached_runs(id, &table).await?, step.found.len());
            step.found.retain(|found| runs.iter().any(|run| run.path() == found.run.path()));
            step.is_last &= step.found.len() == files;

            let deletes = self.files.deletes(id, &table).await?;
            let deletions = step.found.iter().map(|found| found.deletion(&plan, &deletes)).collect();
            let removed: usize = step.found.iter().map(|found| found.rows.len()).sum();
            let columns = table.columns().clone();
            let change = match removed {
                0 => Change::Progress,
                _ => {
                    Change::Replace { columns, removed: Vec::new(), runs: Vec::new(), reason: Reason::Export }
                }
            };
            let table = table.reviewed(step.after.clone(), removed as u64, step.is_last);
            let (progress, upload) =
                (Progress { deletions, ..Progress::unchanged(&plan) }, &mut Upload::new(self));
            if Box::pin(self.commit(&plan, &table, &change, progress, upload)).await? != Outcome::Conflict {
                return Ok(());
            }
        }
        Err(contended(first))
    }

    /// Returns the rows that the review removes, other than the `replaced` ones, which are sorted.
    async fn review_file(
        &self,
        stored: StoredRows<'_, '_>,
        review: &mut Review,
        run: &Run,
        replaced: &[(RowId, KeyHash)],
    ) -> Result<Vec<(RowId, KeyHash)>, Problem> {
        let mut removed = Vec::new();
        if stored.deletes.rows(run.path()) >= run.totals().rows {
            return Ok(removed);
        }
        let mut reader = RowReader::new(&self.files, stored.plan, from_ref(run));
        while review.needs(run)
            && let Some(mut group) = reader.next_group().await?
        {
            // A file can take longer than a request or a lease, whose timers are in the same task.
            tokio::task::yield_now().await;
            let rows = compute(|| {
                group.rows.retain(|row| replaced.binary_search_by_key(&row.id(), |(id, _)| *id).is_err());
                review.add(group.file, group.index, &group.rows, stored.table.columns())
            });
            let rows = rows.map_err(|error| damaged(group.key, error))?;
            removed.extend(rows.into_iter().map(|row| (row, KeyHash::default())));
        }
        Ok(removed)
    }

    /// Whether a file has rows other than deleted and `replaced` ones.
    async fn keeps_rows(
        &self,
        stored: StoredRows<'_, '_>,
        run: &Run,
        replaced: &[(RowId, KeyHash)],
    ) -> Result<bool, Problem> {
        let rows = run.totals().rows.saturating_sub(stored.deletes.rows(run.path()));
        if rows == 0 || rows > replaced.len() as u64 {
            return Ok(rows > 0);
        }
        let positions = self.files.positions(stored.plan.table.id, stored.deletes, run.path()).await?;
        Ok(rows > compute(|| replaced.iter().filter(|(row, _)| !positions.contains(*row)).count()) as u64)
    }
}

struct Step<'a> {
    before: &'a Review,
    after: Review,
    /// The rows to remove.
    found: Vec<Found<'a>>,
    is_last: bool,
}

fn replaced<'a>(found: &'a [Found<'_>], run: &Run) -> &'a [(RowId, KeyHash)] {
    found.iter().find(|found| found.run.path() == run.path()).map_or(&[], |found| &found.rows)
}
