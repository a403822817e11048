//! Exports a compacted topic: each changed partition is written again, with the newest record of each key.

use std::cmp::Reverse;
use std::ops::ControlFlow::{Break, Continue};

use carnax_core::error_code::ErrorCode;
use carnax_core::limits;
use carnax_core::problem::Problem;
use carnax_rpc::TablePartition;
use carnax_table::{Change, Columns, OffsetRange, Table};

use super::commit::Progress;
use super::convert::Converter;
use super::plan::Plan;
use super::read::LogReader;
use super::upload::Upload;
use super::{IsLate, Tables};
use crate::fetch::newest::NewestOffsets;

/// After an export, workers wait this many times its duration.
const PAUSE_FACTOR: u32 = 10;

impl Tables {
    pub(super) async fn rewrite(
        &self,
        plan: &Plan,
        table: &Table,
        converter: &mut Converter<'_>,
        is_late: IsLate<'_>,
    ) -> Result<(), Problem> {
        let mut wider = self.try_rewrite(plan, table, None, converter, is_late).await?;
        // Each round widens a type, so there are few.
        while wider.is_some() {
            tracing::info!(topic = %plan.topic.name, "rebuilding table with wider column types");
            wider =
                self.try_rewrite(plan, &table.restarted(table.location()), wider, converter, is_late).await?;
        }
        Ok(())
    }

    /// Commits the changed partitions, or all with `wider` columns. On a type conflict, returns such columns instead.
    async fn try_rewrite(
        &self,
        plan: &Plan,
        table: &Table,
        wider: Option<Columns>,
        converter: &mut Converter<'_>,
        is_late: IsLate<'_>,
    ) -> Result<Option<Columns>, Problem> {
        let (mut progress, mut changed) = match wider {
            None => {
                (Progress::unchanged(plan), plan.ranges(|partition| partition.exported..partition.stable))
            }
            Some(_) => {
                (Progress::restart(plan), plan.ranges(|partition| partition.log_start..partition.stable))
            }
        };
        // If there is no time for all, each partition gets its turn as its backlog grows.
        changed.sort_by_key(|range| Reverse(range.end - range.start));
        progress.schedule.needs_compaction = false;
        let mut upload = Upload::new(self);
        let mut columns = wider.unwrap_or_else(|| table.columns().clone());
        let (mut partitions, mut runs) = (Vec::new(), Vec::new());
        for OffsetRange { partition, start: exported, .. } in changed {
            if !partitions.is_empty() && is_late() {
                break;
            }
            let TablePartition { log_start, stable, .. } = plan.partitions[partition as usize];
            let newest = self.newest_offsets(plan, partition).await?;
            let end = newest.until();
            progress.schedule.needs_compaction |= end < stable;
            if end.0 <= exported {
                continue;
            }
            let ranges = [OffsetRange { partition, start: log_start.0, end: end.0 }];
            converter.newest = Some(newest);
            (columns, _) = converter.survey(&columns, &ranges, None).await?;
            if table.should_widen(&columns) {
                return Ok(Some(columns.widened()));
            }
            let mut reader = LogReader::new(&self.fetch, plan, &ranges);
            runs.extend(converter.write(&columns, &mut reader, u64::MAX, &mut upload).await?);
            converter.newest = None;
            partitions.push(partition);
            progress.offsets[partition as usize] = end;
        }
        if partitions.is_empty() && progress.schedule.needs_compaction && plan.schedule.needs_compaction {
            let detail = format!(
                "table {} waits for key compaction: more than {} keys of a partition have changed",
                plan.topic.name,
                limits::COMPACT_KEYS_MAX
            );
            return Err(Problem::new(ErrorCode::Unavailable, detail));
        }
        let now = plan.now();
        progress.schedule.not_before = Some(now.saturating_add(now.since(plan.log_time) * PAUSE_FACTOR));
        let change = Change::Rewrite { columns, partitions, runs };
        self.commit(plan, table, &change, progress, &mut upload).await.map(|_| None)
    }

    /// The keys that have changed since the last key compaction, as far as they fit into memory.
    async fn newest_offsets(&self, plan: &Plan, partition: u32) -> Result<NewestOffsets, Problem> {
        let TablePartition { log_start, stable, clean_until, .. } = plan.partitions[partition as usize];
        let start = clean_until.max(log_start).min(stable);
        let mut newest = NewestOffsets::new(self.entropy.next_u64(), start..stable, limits::COMPACT_KEYS_MAX);
        let mut reader =
            LogReader::new(&self.fetch, plan, &[OffsetRange { partition, start: start.0, end: stable.0 }]);
        reader
            .read(&mut |_, offset, record| {
                Ok(if newest.add(offset, record) { Continue(()) } else { Break(()) })
            })
            .await?;
        if reader.is_finished() {
            newest.advance(stable);
        }
        Ok(newest)
    }
}
