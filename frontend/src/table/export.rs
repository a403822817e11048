//! Appends new records to a table, and rebuilds a small table whose columns need wider types.

use carnax_core::offset::Offset;
use carnax_core::problem::Problem;
use carnax_table::{Change, Columns, Run, Table, Totals};

use super::commit::{Outcome, Progress};
use super::convert::Converter;
use super::plan::Plan;
use super::read::LogReader;
use super::upload::Upload;
use super::{IsLate, Tables};

/// Limits the time of an export whose small records become rows with many columns.
const EXPORT_BYTES_MAX: u64 = 1024 * 1024 * 1024;

impl Tables {
    /// Exports the next records, as one version. The next plan shows the result: another export may have come first.
    pub(super) async fn export(&self, plan: &Plan, is_late: IsLate<'_>) -> Result<(), Problem> {
        let mut table = self.metadata(plan, plan.table.version).await?;
        if plan.is_rebuilding() && table.totals().rows == 0 {
            // No reader has seen its columns, so they can still take other types.
            table = table.restarted(table.location()).into();
        }
        let mut converter = Converter::new(self, plan).await?;
        if plan.compacted {
            Box::pin(self.rewrite(plan, &table, &mut converter, is_late)).await
        } else {
            Box::pin(self.append(plan, &table, &mut converter, is_late)).await
        }
    }

    /// Commits a version without rows, from which exports start again at the log start.
    pub(super) async fn restart(&self, plan: &Plan) -> Result<Outcome, Problem> {
        let table = self.metadata(plan, plan.table.version).await?.restarted(&self.location(plan.table.id));
        let change = Change::Append { columns: table.columns().clone(), runs: Vec::new(), skipped: 0 };
        self.commit(plan, &table, &change, Progress::restart(plan), &mut Upload::new(self)).await
    }

    async fn append(
        &self,
        plan: &Plan,
        table: &Table,
        converter: &mut Converter<'_>,
        is_late: IsLate<'_>,
    ) -> Result<(), Problem> {
        let backlog = plan.ranges(|partition| partition.exported.max(partition.log_start)..partition.stable);
        let (mut columns, ranges) = converter.survey(table.columns(), &backlog, Some(is_late)).await?;
        let gap: u64 =
            plan.partitions.iter().map(|partition| partition.log_start.since(partition.exported)).sum();

        let mut upload = Upload::new(self);
        let mut runs = Vec::new();
        let mut restarted = None;
        if table.should_widen(&columns) {
            let (wider, _) = converter.survey(&columns.widened(), &ranges, None).await?;
            if let Some(again) = self.convert_again(plan, table, converter, &wider).await? {
                (runs, upload) = again;
                columns = wider;
                restarted = Some(table.restarted(table.location()));
            }
        }
        let mut reader = LogReader::new(&self.fetch, plan, &ranges);
        runs.extend(converter.write(&columns, &mut reader, EXPORT_BYTES_MAX, &mut upload).await?);
        let mut offsets = plan.offsets(|partition| partition.exported.max(partition.log_start));
        for (partition, next) in reader.positions() {
            offsets[partition as usize] = next;
        }

        let restart = restarted.is_some();
        let skipped = if restart { gap + table.skipped() } else { gap };
        let change = Change::Append { columns, runs, skipped };
        let progress = Progress { offsets, restart, schedule: plan.schedule };
        let base = restarted.as_ref().unwrap_or(table);
        if self.commit(plan, base, &change, progress, &mut upload).await? == Outcome::Committed {
            if restart {
                tracing::info!(topic = %plan.topic.name, "rebuilt table with wider column types");
            }
            if gap > 0 {
                tracing::warn!(topic = %plan.topic.name, offsets = gap, "resumed table without the records that were deleted while it was paused");
            }
        }
        Ok(())
    }

    /// Writes the rows of a table with other columns; `None` if the log no longer gives the same rows.
    async fn convert_again(
        &self,
        plan: &Plan,
        table: &Table,
        converter: &mut Converter<'_>,
        columns: &Columns,
    ) -> Result<Option<(Vec<Run>, Upload<'_>)>, Problem> {
        // Otherwise expired rows could make up for the number of deleted records.
        if plan.config.retention.is_some()
            && plan.partitions.iter().any(|partition| partition.log_start > Offset::ZERO)
        {
            return Ok(None);
        }
        let exported = plan.ranges(|partition| partition.log_start..partition.exported);
        let mut reader = LogReader::new(&self.fetch, plan, &exported);
        let mut upload = Upload::new(self);
        let runs = converter.write(columns, &mut reader, EXPORT_BYTES_MAX, &mut upload).await?;
        let (written, expected): (Totals, _) = (runs.iter().map(Run::totals).sum(), table.totals());
        let is_same =
            reader.is_finished() && written.rows == expected.rows && written.errors <= expected.errors;
        Ok(is_same.then_some((runs, upload)))
    }
}
