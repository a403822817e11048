//! Converts the records of a table again. On request, that drops the rows whose records are gone. After a type conflict, it
//! happens only if no row and no value is lost.

use carnax_core::error_code::ErrorCode;
use carnax_core::problem::Problem;
use carnax_table::{Change, Columns, OffsetRange, Run, StoredRow, Table, Totals};

use super::Tables;
use super::commit::{Outcome, Progress};
use super::convert::{Converter, EXPORT_BYTES_MAX, ExistingRow, Selection};
use super::copy::RowReader;
use super::plan::Plan;
use super::read::LogReader;
use super::upload::{DataFiles, Upload};
use crate::cpu_bound::compute;

impl Tables {
    /// Commits a version without rows, from which exports start again at the log start.
    pub(super) async fn restart(&self, plan: &Plan) -> Result<Outcome, Problem> {
        let table = self.metadata(plan, plan.table.version).await?.restarted(&self.location(plan.table.id));
        let change = Change::Append { columns: table.columns().clone(), runs: Vec::new(), skipped: 0 };
        self.commit(plan, &table, &change, Progress::restart(plan), &mut Upload::new(self)).await
    }

    /// An upper bound of the rows whose records were deleted from the log. It reads only manifests.
    pub(crate) async fn rows_without_records(&self, plan: &Plan, table: &Table) -> Result<u64, Problem> {
        let starts: Vec<u64> = plan.partitions.iter().map(|partition| partition.log_start.0).collect();
        let mut rows = 0;
        for manifest in table.manifests() {
            let runs = self.files.runs(plan.table.id, &[manifest]).await?;
            rows += runs.iter().map(|run| run.rows_below(&starts)).sum::<u64>();
        }
        Ok(starts.into_iter().fold(0, u64::saturating_add).min(rows))
    }

    /// Commits the same rows with one column for each field of `surveyed`, which also holds the values in `ranges`. Returns
    /// false if the log no longer gives these rows.
    pub(super) async fn widen(
        &self,
        plan: &Plan,
        table: &Table,
        converter: &mut Converter<'_>,
        surveyed: &Columns,
        ranges: &[OffsetRange],
    ) -> Result<bool, Problem> {
        if plan.is_rebuilding() && table.totals().rows == 0 {
            // The next export would return to the declared types.
            return Ok(false);
        }
        let (columns, _) = converter.survey(&surveyed.widened(), ranges, None).await?;
        let mut upload = Upload::new(self);
        let runs = match self.convert_again(table, DataFiles::new(plan, &columns, &mut upload)?).await {
            Ok(Some(runs)) => runs,
            Ok(None)
            | Err(Problem { code: ErrorCode::OffsetBelowLogStart | ErrorCode::DamagedBatch, .. }) => {
                return Ok(false);
            }
            Err(problem) => return Err(problem),
        };
        let change = match plan.compacted {
            true => Change::Rewrite { columns, partitions: Vec::new(), runs },
            false => Change::Append { columns, runs, skipped: 0 },
        };
        let empty = table.restarted(table.location()).with_skipped(table.skipped());
        let progress = Progress { restart: true, ..Progress::resumed(plan) };
        if self.commit(plan, &empty, &change, progress, &mut upload).await? == Outcome::Committed {
            tracing::info!(topic = %plan.topic.name, "rebuilt table with wider column types");
        }
        Ok(true)
    }

    /// Converts the record of each row; `None` if one is gone, or now has an error.
    async fn convert_again(
        &self,
        table: &Table,
        mut output: DataFiles<'_, '_>,
    ) -> Result<Option<Vec<Run>>, Problem> {
        let plan = output.plan;
        let rows = self.existing_rows(plan, table).await?;
        let (count, errors) = (rows.len() as u64, rows.iter().filter(|row| row.has_error).count() as u64);
        let ranges = rows.chunk_by(|a, b| a.partition == b.partition).map(|rows| OffsetRange {
            partition: rows[0].partition,
            start: rows[0].offset,
            end: rows[rows.len() - 1].offset.saturating_add(1),
        });
        let ranges: Vec<_> = ranges.collect();
        let mut converter = Converter::new(self, plan).await?;
        converter.selection = Selection::Rows(rows);
        // A file of a compacted table has one partition.
        for ranges in ranges.chunks(if plan.compacted { 1 } else { usize::MAX }) {
            let mut reader = LogReader::new(self, plan, ranges);
            converter.write(&mut reader, EXPORT_BYTES_MAX, &mut output).await?;
        }
        let written: Totals = output.runs.iter().map(Run::totals).sum();
        Ok((written.rows == count && written.errors <= errors).then_some(output.runs))
    }

    async fn existing_rows(&self, plan: &Plan, table: &Table) -> Result<Vec<ExistingRow>, Problem> {
        let runs = self.files.runs(plan.table.id, &table.manifests()).await?;
        let mut reader = RowReader::new(&self.files, plan, &runs);
        let mut rows = Vec::new();
        while let Some(group) = reader.next_group().await? {
            for StoredRow { partition, offset, has_error, .. } in group.rows {
                rows.push(ExistingRow { partition, offset, has_error });
            }
        }
        compute(|| rows.sort_unstable());
        Ok(rows)
    }
}
