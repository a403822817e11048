//! The table of a compacted topic. A changed partition gets new files: its rows whose keys have no newer record, followed by
//! the newest record of each changed key. So the rows of a partition are in order of their offsets.

use std::cmp::Reverse;
use std::ops::ControlFlow::{Break, Continue};

use carnax_core::limits;
use carnax_core::offset::Offset;
use carnax_core::problem::Problem;
use carnax_core::record::Record;
use carnax_rpc::TablePartition;
use carnax_table::{Change, OffsetRange, Run, StoredRow, Table};

use super::commit::{Outcome, Progress, contended};
use super::convert::{Converter, Selection};
use super::copy::RowReader;
use super::plan::Plan;
use super::read::{Damage, LogReader};
use super::upload::{DataFiles, Upload};
use super::{IsLate, Tables};
use crate::cpu_bound::compute;
use crate::deliberate_bugs::DeliberateBug;
use crate::fetch::newest::NewestOffsets;

/// After an export, workers wait this many times its duration.
const PAUSE_FACTOR: u32 = 10;

impl Tables {
    /// Writes the changed partitions; `None` if it has widened the columns instead.
    pub(super) async fn rewrite(
        &self,
        plan: &Plan,
        table: &Table,
        converter: &mut Converter<'_>,
        upload: &mut Upload<'_>,
        is_late: IsLate<'_>,
    ) -> Result<Option<(Change, Progress)>, Problem> {
        let stored = self.files.runs(plan.table.id, &table.manifests()).await?;
        let mut changed = plan.backlog();
        // If there is no time for all, each partition gets its turn as its backlog grows.
        changed.sort_by_key(|range| Reverse(range.end - range.start));
        let mut progress = Progress::resumed(plan);
        let mut columns = table.columns().clone();
        let (mut partitions, mut runs) = (Vec::new(), Vec::new());
        for backlog @ OffsetRange { partition, .. } in changed {
            if !partitions.is_empty() && is_late() {
                break;
            }
            let old = runs_of(&stored, partition);
            // The keys of the clean part are distinct, so they can only replace existing rows.
            let clean_until =
                if old.is_empty() { plan.partitions[partition as usize].clean_until.0 } else { 0 };
            let keyed = OffsetRange { start: clean_until.clamp(backlog.start, backlog.end), ..backlog };
            let (newest, damage) = self.newest_offsets(plan, keyed, |_| true).await?;
            let range = OffsetRange { end: newest.until().0, ..backlog };
            converter.selection = Selection::Newest(newest);
            let (surveyed, ranges) = converter.survey(&columns, &[range], None).await?;
            converter.damage = converter.damage.take().or(damage);
            if ranges.is_empty() {
                continue;
            }
            let is_first_conflict = table.should_widen(&surveyed) && !table.should_widen(&columns);
            if is_first_conflict && Box::pin(self.widen(plan, table, converter, &surveyed, &ranges)).await? {
                return Ok(None);
            }
            columns = surveyed;

            let mut output = DataFiles::new(plan, &columns, upload)?;
            self.copy_remaining(partition, &old, &converter.selection, &mut output).await?;
            let mut reader = LogReader::new(self, plan, &ranges);
            converter.write(&mut reader, u64::MAX, &mut output).await?;
            // Frees the keys before those of the next partition are read.
            converter.selection = Selection::All;
            progress.advance(&reader);
            partitions.push(partition);
            runs.extend(output.runs);
        }
        let period = plan.now().since(plan.log_time) * (1 + PAUSE_FACTOR);
        let period = plan.compaction_lag.map_or(period, |lag| period.min(lag / 2));
        progress.schedule.not_before = Some(plan.log_time.saturating_add(period));
        Ok(Some((Change::Rewrite { columns, partitions, runs }, progress)))
    }

    /// Removes rows without an export: those of deleted keys, and with `max.compaction.lag.ms` also replaced ones. It needs no
    /// schemas, and passes damaged batches.
    pub(super) async fn erase(&self, plan: &Plan) -> Result<(), Problem> {
        let table = self.metadata(plan, plan.table.version).await?;
        let stored = self.files.runs(plan.table.id, &table.manifests()).await?;
        let erases = |record: &Record| record.value.is_none() || plan.compaction_lag.is_some();
        let mut upload = Upload::new(self);
        let (mut partitions, mut runs) = (Vec::new(), Vec::new());
        for mut rest in plan.backlog() {
            let old = runs_of(&stored, rest.partition);
            let mut own = old.clone();
            while rest.start < rest.end && !own.is_empty() {
                let (newest, damage) = self.newest_offsets(plan, rest, erases).await?;
                rest.start = damage.map_or(newest.until().0, |damage| damage.end);
                let selection = Selection::Newest(newest);
                if self.replaces_any(plan, &own, &selection).await? {
                    let mut output = DataFiles::new(plan, table.columns(), &mut upload)?;
                    self.copy_remaining(rest.partition, &own, &selection, &mut output).await?;
                    output.end_file(Vec::new()).await?;
                    own = output.runs;
                    upload.flush().await?;
                }
            }
            if own != old {
                partitions.push(rest.partition);
                runs.extend(own);
            }
        }
        // A paused table stays due until it has a version that is newer than the last key compaction.
        if partitions.is_empty() && !plan.is_paused() {
            return Ok(());
        }
        let change = Change::Rewrite { columns: table.columns().clone(), partitions, runs };
        let outcome = self.commit(plan, &table, &change, Progress::unchanged(plan), &mut upload).await?;
        if outcome == Outcome::Committed { Ok(()) } else { Err(contended(plan)) }
    }

    /// The keys of the `wanted` records in a range, as far as they fit into memory and precede a damaged batch.
    async fn newest_offsets(
        &self,
        plan: &Plan,
        range: OffsetRange,
        wanted: impl Fn(&Record) -> bool + Send + Sync,
    ) -> Result<(NewestOffsets, Option<Damage>), Problem> {
        let offsets = Offset(range.start)..Offset(range.end);
        let mut newest = NewestOffsets::new(self.entropy.next_u64(), offsets, limits::COMPACT_KEYS_MAX);
        let mut reader = LogReader::new(self, plan, &[range]);
        reader
            .read(&mut |_, offset, record| {
                Ok(if !wanted(record) || newest.add(offset, record) { Continue(()) } else { Break(()) })
            })
            .await?;
        reader.positions().for_each(|(_, next)| newest.advance(next));
        Ok((newest, reader.damage.pop()))
    }

    async fn replaces_any(&self, plan: &Plan, runs: &[Run], selection: &Selection) -> Result<bool, Problem> {
        let mut reader = RowReader::new(&self.files, plan, runs);
        while let Some(group) = reader.next_group().await? {
            if compute(|| group.rows.iter().any(|row| selection.replaces(row))) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Copies the rows of a partition that no record replaces.
    async fn copy_remaining(
        &self,
        partition: u32,
        runs: &[Run],
        selection: &Selection,
        output: &mut DataFiles<'_, '_>,
    ) -> Result<(), Problem> {
        let plan = output.plan;
        let TablePartition { log_start, exported, clean_until, .. } = plan.partitions[partition as usize];
        let first = if self.bugs.makes(DeliberateBug::RebuildFromExpiredRecords) { log_start.0 } else { 0 };
        let mut reader = RowReader::new(&self.files, plan, runs);
        while let Some(mut group) = reader.next_group().await? {
            compute(|| group.rows.retain(|row| row.offset >= first && !selection.replaces(row)));
            if clean_until > exported && !plan.is_paused() {
                self.remove_compacted(plan, partition, &mut group.rows).await?;
            }
            group.copy_to(output)?;
            if output.writer.is_full() {
                output.end_file(Vec::new()).await?;
            }
        }
        Ok(())
    }

    /// Removes the rows whose records key compaction has removed. Version 0.3 also removed their tombstones during a pause.
    async fn remove_compacted(
        &self,
        plan: &Plan,
        partition: u32,
        rows: &mut Vec<StoredRow>,
    ) -> Result<(), Problem> {
        let (Some(first), Some(last)) = (rows.first(), rows.last()) else { return Ok(()) };
        let start = first.offset.max(plan.partitions[partition as usize].log_start.0);
        let range = OffsetRange { partition, start, end: last.offset.saturating_add(1) };
        let mut reader = LogReader::new(self, plan, &[range]);
        let mut found = Vec::new();
        reader
            .read(&mut |_, Offset(offset), _| {
                found.extend(rows.binary_search_by_key(&offset, |row| row.offset).is_ok().then_some(offset));
                Ok(Continue(()))
            })
            .await?;
        for OffsetRange { start, end, .. } in reader.take_ranges() {
            rows.retain(|row| {
                !(start..end).contains(&row.offset) || found.binary_search(&row.offset).is_ok()
            });
        }
        Ok(())
    }
}

fn runs_of(runs: &[Run], partition: u32) -> Vec<Run> {
    runs.iter().filter(|run| run.may_have(partition)).cloned().collect()
}
