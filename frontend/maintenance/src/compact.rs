//! Key compaction: finds the newest record of each key in the new part of a partition, and rewrites the partition
//! without the older ones.
//!
//! ```text
//!  plan ─▶ read new records: newest offset per key ─▶ for each group: read, rewrite, upload, replace ─▶ finish
//! ```
//!
//! Groups are rewritten in order of offsets, each into its own object. A rewritten group lacks only records that are
//! superseded by newer ones in the log. An interrupted round can therefore be repeated from its start. Memory: the map
//! of the keys ([`COMPACT_KEYS_MAX`](limits::COMPACT_KEYS_MAX)) and about twice a group
//! ([`MERGED_BYTES_TARGET`](limits::MERGED_BYTES_TARGET)).
//!
//! Design: `docs/dev/design/key-compaction.md`.

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::ops::Range;

use carnax_core::id::{Incarnation, TopicPartition};
use carnax_core::limits;
use carnax_core::offset::Offset;
use carnax_core::rewrite::{Keep, Part, Rewritten, for_each_record, in_slice, rewrite};
use carnax_core::segment::{SegmentFull, SegmentWriter};
use carnax_core::time::Timestamp;
use carnax_frontend_base::cpu_bound::compute;
use carnax_frontend_base::deliberate_bugs::DeliberateBug;
use carnax_frontend_base::metadata_client::CommandError;
use carnax_frontend_log::fetch::newest::{NewestOffsets, RecordFilter};
use carnax_rpc::{
    CompactionPlan, CompactionRound, FinishCompaction, PlanCompaction, ReplacedPart, SourceSlice,
};

use super::batch_limit::{SOURCE_BATCHES_MAX, fitting};
use super::sources::Sources;
use super::upload::{PlanTime, replace, upload};
use super::{JobTotals, Maintenance, MaintenanceError, Outcome, StopCheck, TimeLimit};

/// Executes rounds until there are none or the time limit is reached. Partitions with damaged or missing slices are
/// skipped. The current round is finished even if the deadline has passed.
pub(super) async fn compact(
    maintenance: &Maintenance,
    limit: &TimeLimit<'_>,
    totals: &mut JobTotals,
) -> Result<Outcome, MaintenanceError> {
    let mut after = None;
    let mut failed = BTreeSet::new();
    let mut first_error = None;
    let mut outcome = Outcome::Interrupted;
    while !limit.is_over(first_error.is_some()) {
        let CompactionPlan { log_time, incarnation, round } =
            maintenance.client.query(PlanCompaction { after }).await?;
        let Some(round) = round.filter(|round| !failed.contains(&round.on)) else {
            outcome = Outcome::Finished;
            break;
        };
        let on = round.on;
        after = Some(on);
        let time = PlanTime::new(log_time);
        let mut compaction = Compaction { maintenance, round, incarnation, time, loaded: None };
        match compaction.run(limit.stop).await {
            Ok(finished) => totals.compacted += u64::from(finished),
            Err(error @ (MaintenanceError::Damaged { .. } | MaintenanceError::Plan(_))) => {
                tracing::error!(topic = %on.topic, partition = %on.partition, %error, "failed to compact partition");
                failed.insert(on);
                first_error = first_error.or(Some(error));
            }
            Err(error) => return Err(error),
        }
    }
    first_error.map_or(Ok(outcome), Err)
}

/// One round of one partition.
struct Compaction<'a> {
    maintenance: &'a Maintenance,
    round: CompactionRound,
    incarnation: Incarnation,
    time: PlanTime,
    /// The last group that was read. A partition with a single group is thus read only once.
    loaded: Option<LoadedGroup>,
}

struct LoadedGroup {
    slices: Range<usize>,
    sources: Sources,
}

impl Compaction<'_> {
    /// Returns false if the round was stopped, or if its slices have changed before any new records were compacted.
    async fn run(&mut self, stop: StopCheck<'_>) -> Result<bool, MaintenanceError> {
        let seed = self.maintenance.entropy.next_u64();
        let mut newest =
            NewestOffsets::new(seed, self.round.clean_until..self.round.until, limits::COMPACT_KEYS_MAX);
        let groups = groups(&self.round.slices);
        for group in &groups {
            if stop() {
                return Ok(false);
            }
            let is_new = self.round.slices[group.end - 1].slice.end_offset > self.round.clean_until;
            if is_new && !self.collect_keys(group, &mut newest).await? {
                break;
            }
        }
        let tombstones_until = self.round.tombstones_until;
        let mut filter = RecordFilter { newest: &newest, tombstones_until, tombstones_left: false };
        let mut clean_until = newest.until();
        for group in groups {
            let base = self.round.slices[group.start].slice.base_offset;
            if base >= clean_until {
                break;
            }
            if stop() {
                return Ok(false);
            }
            if !self.rewrite(group, &mut filter).await? {
                if base <= self.round.clean_until {
                    return Ok(false);
                }
                // A merge has changed these slices. Everything before them is clean, so the next round starts here.
                clean_until = base;
                break;
            }
        }
        let tombstones_left = filter.tombstones_left;
        self.finish(clean_until, tombstones_left).await
    }

    /// Adds the keys of a group; returns false when the map is full.
    async fn collect_keys(
        &mut self,
        group: &Range<usize>,
        newest: &mut NewestOffsets,
    ) -> Result<bool, MaintenanceError> {
        self.load(group).await?;
        compute(|| self.collect_loaded_keys(group, newest))
    }

    fn collect_loaded_keys(
        &self,
        group: &Range<usize>,
        newest: &mut NewestOffsets,
    ) -> Result<bool, MaintenanceError> {
        let on = self.round.on;
        for source in &self.round.slices[group.clone()] {
            let slice = &source.slice;
            if slice.end_offset <= self.round.clean_until {
                continue;
            }
            let mut has_room = true;
            let found = self.sources().slice(slice);
            let read = found.and_then(|found| {
                for_each_record(slice, found.bytes, |offset, record| {
                    has_room = newest.add(offset, record);
                    has_room
                })
            });
            read.map_err(|reason| MaintenanceError::Damaged { on, reason: in_slice(slice, &reason) })?;
            if !has_room {
                return Ok(false);
            }
            newest.advance(slice.end_offset);
        }
        Ok(true)
    }

    /// Whether the round ends before the new records, because these have another timestamp type than the old slices.
    /// Slices that are rewritten together have the same type, but a slice that was rewritten before matches any type.
    fn is_stuck(&self) -> bool {
        let CompactionRound { clean_until, until, tombstones_until, .. } = self.round;
        until <= clean_until && tombstones_until == Offset::ZERO
    }

    /// Replaces a group by its remaining records, in several objects if it has too many batches for one. Returns false
    /// if the slices of the group have changed.
    async fn rewrite(
        &mut self,
        mut group: Range<usize>,
        filter: &mut RecordFilter<'_>,
    ) -> Result<bool, MaintenanceError> {
        while !group.is_empty() {
            self.load(&group).await?;
            let slices = self.round.slices[group.clone()].iter();
            let batches = slices.map(|source| self.sources().batches(&source.slice));
            let end = group.start + fitting(batches, SOURCE_BATCHES_MAX);
            if !self.rewrite_loaded(group.start..end, filter).await? {
                return Ok(false);
            }
            group.start = end;
        }
        Ok(true)
    }

    /// Replaces slices by one with their remaining records, unless all remain. Returns false if the slices have changed.
    async fn rewrite_loaded(
        &mut self,
        slices: Range<usize>,
        filter: &mut RecordFilter<'_>,
    ) -> Result<bool, MaintenanceError> {
        let on = self.round.on;
        let slices = &self.round.slices[slices];
        let part = Part { on, stamp: self.round.stamp, slices };
        let loses_newest = self.maintenance.bugs.makes(DeliberateBug::CompactionLosesNewest);
        let mut keeps =
            |offset: Offset, record: &_| filter.keeps(offset, record) && !(loses_newest && offset.0 % 7 == 3);
        let found = self.sources();
        let read = |source: &SourceSlice| found.slice(&source.slice);
        let rewritten = compute(|| rewrite(part, read, Keep::Where(&mut keeps)))
            .map_err(|reason| MaintenanceError::Damaged { on, reason })?;
        let Rewritten { unit, dropped, max_timestamp } = rewritten;
        let must_rewrite = self.is_stuck() && slices.iter().any(|source| !source.slice.rewritten);
        if dropped == 0 && !must_rewrite {
            return Ok(true);
        }
        let sources: Vec<_> = slices.iter().map(|source| source.segment).collect();
        let base_offset = slices[0].slice.base_offset;
        let end_offset = slices[slices.len() - 1].slice.end_offset;
        // Retention uses the timestamp: an empty slice keeps that of its sources.
        let before = slices.iter().map(|source| source.slice.max_timestamp).max();
        let max_timestamp =
            if max_timestamp < Timestamp::EPOCH { before.unwrap_or(max_timestamp) } else { max_timestamp };
        self.loaded = None;
        let mut writer = SegmentWriter::new();
        writer.push_unit(unit).map_err(|full: SegmentFull| MaintenanceError::Plan(full.to_string()))?;
        let uploaded = upload(self.maintenance, self.incarnation, self.time.now(), writer).await?;
        let bytes = uploaded.slices[0].bytes;
        let part = ReplacedPart { on, base_offset, end_offset, sources, bytes, max_timestamp };
        let replaced = replace(self.maintenance, &uploaded, vec![part]).await?.replaced == [true];
        self.maintenance.metrics.maintenance.compacted_bytes.inc_by(uploaded.size);
        if replaced {
            self.maintenance.metrics.maintenance.compacted_records.inc_by(dropped);
        } else {
            self.count_conflict();
        }
        Ok(replaced)
    }

    async fn finish(&self, clean_until: Offset, tombstones_left: bool) -> Result<bool, MaintenanceError> {
        let CompactionRound { on, follows, tombstones_until, .. } = self.round;
        let incarnation = self.incarnation;
        let request =
            FinishCompaction { incarnation, on, follows, clean_until, tombstones_until, tombstones_left };
        let reply = self.maintenance.client.command(request).await.map_err(CommandError::into_problem)?;
        if reply.finished {
            self.maintenance.metrics.maintenance.compactions.inc();
            tracing::debug!(topic = %on.topic, partition = %on.partition, %clean_until, "compacted partition");
        } else {
            self.count_conflict();
        }
        Ok(reply.finished)
    }

    fn count_conflict(&self) {
        let TopicPartition { topic, partition } = self.round.on;
        self.maintenance.metrics.maintenance.compactions_lost.inc();
        tracing::debug!(%topic, %partition, "discarded key compaction: the slices have changed");
    }

    async fn load(&mut self, group: &Range<usize>) -> Result<(), MaintenanceError> {
        // The rest of a group may still be loaded.
        if self.loaded.as_ref().is_none_or(|loaded| loaded.slices.end != group.end) {
            // Free the previous group first, so that only one is in memory.
            self.loaded = None;
            let slices = self.round.slices[group.clone()].iter().map(|source| (self.round.on, source.slice));
            let sources = Sources::read(self.maintenance, slices.collect()).await?;
            self.loaded = Some(LoadedGroup { slices: group.clone(), sources });
        }
        Ok(())
    }

    fn sources(&self) -> &Sources {
        &self.loaded.as_ref().expect("the caller has loaded the group").sources
    }
}

/// Divides neighbouring slices into groups that become one slice each, of at most the target size of a merged slice. It
/// also covers the holes between them.
fn groups(slices: &[SourceSlice]) -> Vec<Range<usize>> {
    let mut groups: Vec<Range<usize>> = Vec::new();
    let mut bytes: u64 = 0;
    let mut base = Offset::ZERO;
    for (index, SourceSlice { slice, .. }) in slices.iter().enumerate() {
        bytes += slice.bytes.length;
        let fits =
            bytes <= limits::MERGED_BYTES_TARGET && slice.end_offset.since(base) <= u64::from(u32::MAX);
        match groups.last_mut().filter(|group| fits && group.len() < limits::MERGE_PART_SLICES_MAX) {
            Some(group) => group.end = index + 1,
            None => {
                groups.push(index..index + 1);
                bytes = slice.bytes.length;
                base = slice.base_offset;
            }
        }
    }
    groups
}
