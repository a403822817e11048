//! Writes the delete files of a version.

use carnax_core::problem::Problem;
use carnax_frontend_base::cpu_bound::compute;
use carnax_table::{Change, Deletes, Deletion, FailedRows, Run, Table};
use futures::future::try_join_all;

use super::lookup::{CONCURRENT_FILES, Found};
use crate::table::Tables;
use crate::table::plan::Plan;
use crate::table::upload::{Upload, internal};

/// A data file is purged at once if it has so many deleted rows, and they are this fraction of all.
const GARBAGE_ROWS: u64 = 1_000;
const GARBAGE_DIVISOR: u64 = 3;

impl Found<'_> {
    pub(super) fn deletion(&self, plan: &Plan, deletes: &Deletes) -> Deletion {
        let garbage = deletes.rows(self.run.path()) + self.rows.len() as u64;
        let is_wasteful = garbage >= GARBAGE_ROWS.max(self.run.totals().rows / GARBAGE_DIVISOR);
        Deletion {
            path: self.run.path().to_owned(),
            rows: self.rows.iter().map(|(row, _)| *row).collect(),
            since_ms: if is_wasteful { 0 } else { plan.behind_since().millis() },
        }
    }
}

impl Tables {
    /// Returns the delete files after a change. A row that was deleted while it was copied is also deleted in its new file, so
    /// merges and purges never have to start again.
    pub(in crate::table) async fn write_deletes(
        &self,
        plan: &Plan,
        table: &Table,
        change: &Change,
        mut deletions: Vec<Deletion>,
        upload: &mut Upload<'_>,
    ) -> Result<Deletes, Problem> {
        let id = plan.table.id;
        let mut deletes = self.files.deletes(id, table).await?;

        // A merge or purge has copied its rows from an older version, and exports may have deleted some of
        // them since. Their delete files leave the table with the source files, which would revive these
        // rows. So each copied row whose old position is deleted in `table` is also deleted at its new
        // position. The commit succeeds only directly after `table`, so no deletion can come in between:
        // after a conflict, this step runs again.
        for (path, copies) in change.copies() {
            // The copy began with a version that had these rows, so their deletions are not older than its
            // backlog. The deadline of their purge counts from then.
            let mut moved =
                Deletion { path: path.to_owned(), rows: Vec::new(), since_ms: upload.behind_since.millis() };
            for copied in copies {
                let positions = self.files.positions(id, &deletes, &copied.source).await?;
                let deleted = copied.rows.iter().filter(|(old, _)| positions.contains(*old));
                compute(|| moved.rows.extend(deleted.map(|(_, new)| *new)));
            }
            deletions.extend((!moved.rows.is_empty()).then_some(moved));
        }

        // A delete file subtracts the failed values of its rows from the counts of the table. Finding them
        // costs further reads, which only rows with an error need.
        let has_errors = |deletion: &Deletion| deletion.rows.iter().any(|row| row.has_error());
        let stored = match deletions.iter().any(has_errors) {
            true => self.files.cached_runs(id, table).await?,
            false => Vec::new(),
        };

        // A new delete file can absorb earlier ones of its data file, so it needs their positions.
        while !deletions.is_empty() {
            let next = deletions.split_off(deletions.len().saturating_sub(CONCURRENT_FILES));
            let former =
                try_join_all(next.iter().map(|deletion| self.files.positions(id, &deletes, &deletion.path)))
                    .await?;
            let failed = next.iter().map(|deletion| {
                let run =
                    stored.iter().find(|run| run.path() == deletion.path).filter(|_| has_errors(deletion));
                self.failed_rows(plan, run, FailedRows::of_new_file(change, &deletion.path))
            });
            let failed = try_join_all(Vec::from_iter(failed)).await?;

            for ((deletion, former), failed) in next.into_iter().zip(former).zip(failed) {
                let name = upload.new_id(plan).to_string();
                if let Some((path, bytes)) =
                    compute(|| deletes.add(deletion, former, &failed, &name)).map_err(internal)?
                {
                    self.files.keep(id, &path, &bytes);
                    upload.add(plan, &path, bytes);
                }
            }
        }
        Ok(deletes)
    }

    async fn failed_rows(
        &self,
        plan: &Plan,
        stored: Option<&Run>,
        new: Option<FailedRows>,
    ) -> Result<FailedRows, Problem> {
        let Some(run) = stored else { return Ok(new.unwrap_or_default()) };
        let positions = match FailedRows::range(run) {
            Some(range) => Some(self.files.get_part(plan.table.id, run.path(), range).await?),
            None => None,
        };
        Ok(FailedRows::new(run, positions))
    }
}
