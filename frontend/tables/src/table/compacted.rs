//! Removes the rows of a compacted table whose records key compaction has removed ahead of the export.
//!
//! Design: `docs/dev/design/keyed-tables.md`.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow::{Break, Continue};

use carnax_core::limits;
use carnax_core::offset::Offset;
use carnax_core::problem::Problem;
use carnax_core::record::Record;
use carnax_frontend_base::deliberate_bugs::DeliberateBug;
use carnax_rpc::TablePartition;
use carnax_table::{Change, KeyHash, KeyKind, OffsetRange, Reason, RecordId, Run, StoredRow};

use super::Tables;
use super::commit::{Outcome, Progress, contended};
use super::plan::Plan;
use super::read::LogReader;
use super::upload::{DataFiles, Upload};

impl Tables {
    /// Removes rows without an export: those of deleted keys, and with `max.compaction.lag.ms` also replaced ones. It needs no
    /// schemas, and passes damaged batches.
    pub(super) async fn erase(&self, plan: &Plan) -> Result<(), Problem> {
        let table = self.metadata(plan, plan.table.version).await?;
        let stored = self.files.runs(plan.table.id, &table.manifests()).await?;
        let erases = |record: &Record| record.value.is_none() || plan.compaction_lag.is_some();
        let mut upload = Upload::new(self);
        let mut output = DataFiles::new(plan, table.columns(), &mut upload);
        let mut current = stored.clone();
        let mut rest = plan.backlog();
        while !rest.is_empty() && !current.is_empty() {
            let keys = self.next_keys(plan, &mut rest, erases).await?;
            let matches =
                |row: &StoredRow| row.key_hash(KeyKind::Bytes).is_some_and(|key| keys.contains(&key));
            for run in current {
                if !keys.is_empty() && self.has_match(plan, &run, &matches).await? {
                    self.copy_without(&run, &matches, &mut output).await?;
                } else {
                    output.runs.push(run);
                }
            }
            current = std::mem::take(&mut output.runs);
            output.upload.flush(output.plan).await?;
        }
        let (removed, runs) = (without(&stored, &current), without(&current, &stored));
        // A paused table stays due until it has a version that is newer than the last key compaction.
        if removed.is_empty() && !plan.is_paused() {
            return Ok(());
        }
        let change =
            Change::Replace { columns: table.columns().clone(), removed, runs, reason: Reason::Erasure };
        let outcome = if plan.is_paused() {
            self.commit(plan, &table, &change, Progress::unchanged(plan), &mut upload).await?
        } else {
            // Readers still export the partitions without damage. The version's time says which tombstones it reflects.
            upload.latest = plan.log_time;
            self.commit_on_newest(plan, &change, upload).await?
        };
        if outcome == Outcome::Committed { Ok(()) } else { Err(contended(plan)) }
    }

    /// Takes the keys of the `wanted` records from the start of ranges, as many as fit into memory.
    async fn next_keys(
        &self,
        plan: &Plan,
        ranges: &mut Vec<OffsetRange>,
        wanted: impl Fn(&Record) -> bool + Send + Sync,
    ) -> Result<BTreeSet<KeyHash>, Problem> {
        let mut keys = BTreeSet::new();
        while !ranges.is_empty() && keys.len() < limits::COMPACT_KEYS_MAX {
            let mut reader = LogReader::new(self, plan, ranges);
            reader
                .read(&mut |partition, _, record| {
                    let key = record.key.as_ref().filter(|_| wanted(record));
                    keys.extend(key.map(|key| KeyHash::in_partition(partition.0, key)));
                    Ok(if keys.len() < limits::COMPACT_KEYS_MAX { Continue(()) } else { Break(()) })
                })
                .await?;
            for (range, (partition, next)) in ranges.iter_mut().zip(reader.positions()) {
                let damage = reader.damage.iter().find(|damage| damage.partition == partition);
                range.start = damage.map_or(next.0, |damage| damage.end);
            }
            ranges.retain(|range| range.start < range.end);
        }
        Ok(keys)
    }

    /// The records of rows that key compaction has removed ahead of the export. A log of version 0.3 can also
    /// lack their tombstones, after a pause.
    pub(super) async fn compacted_records(
        &self,
        plan: &Plan,
        rows: &[StoredRow],
    ) -> Result<BTreeSet<RecordId>, Problem> {
        let mut gone = BTreeSet::new();
        let mut ranges = BTreeMap::new();
        for &StoredRow { partition, offset, .. } in rows {
            let Some(&TablePartition { log_start, exported, clean_until, .. }) =
                plan.partitions.get(partition as usize)
            else {
                continue;
            };
            if offset < log_start.0 && self.bugs.makes(DeliberateBug::RebuildFromExpiredRecords) {
                gone.insert((partition, offset));
            } else if clean_until > exported && (log_start.0..exported.0).contains(&offset) {
                gone.insert((partition, offset));
                let range =
                    ranges.entry(partition).or_insert(OffsetRange { partition, start: offset, end: 0 });
                (range.start, range.end) = (range.start.min(offset), range.end.max(offset + 1));
            }
        }
        let mut reader = LogReader::new(self, plan, &Vec::from_iter(ranges.into_values()));
        reader
            .read(&mut |partition, Offset(offset), _| {
                gone.remove(&(partition.0, offset));
                Ok(Continue(()))
            })
            .await?;
        // A damaged batch ends its range early.
        let ends: BTreeMap<_, _> = reader.positions().collect();
        gone.retain(|(partition, offset)| ends.get(partition).is_none_or(|end| *offset < end.0));
        Ok(gone)
    }
}

fn without(runs: &[Run], others: &[Run]) -> Vec<Run> {
    let others: BTreeSet<_> = others.iter().map(Run::path).collect();
    runs.iter().filter(|run| !others.contains(run.path())).cloned().collect()
}
