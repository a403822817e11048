//! Erases keys, as a part of the job of key compaction.
//!
//! ```text
//!  plan ─▶ read slices ─┬─ new records of the keys ─────▶ report their number
//!                       ├─ counted records of the keys ─▶ rewrite, upload, replace ─▶ report the offset
//!                       └─ none ────────────────────────▶ report the offset
//! ```
//!
//! Each step ends with one report, and can be repeated. Records are counted before they are removed, so the count is right
//! wherever a worker stops.
//!
//! Design: `docs/dev/design/erasure.md`.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use carnax_core::http::dead_letter_header;
use carnax_core::id::PartitionIndex;
use carnax_core::offset::Offset;
use carnax_core::problem::Problem;
use carnax_core::record::Record;
use carnax_core::rewrite::{Keep, Part, for_each_record, in_slice, rewrite};
use carnax_core::segment::SegmentWriter;
use carnax_core::topic::TopicName;
use carnax_frontend_base::cpu_bound::compute;
use carnax_frontend_base::metadata_client::CommandError;
use carnax_frontend_tables::table::{KeySearch, RowErasure, StoredKey, Tables, Verdict};
use carnax_rpc::{
    ERASURE_RANGES_MAX, ERASURE_TEXT_BYTES_MAX, ErasurePlan, ErasureProgress, ErasureTask, JobLease,
    KeyFindings, MergePart, PlanErasure, ReportErasure, SourceSlice,
};
use carnax_schema::KEY_HEADER;
use tokio::time::Instant;

use super::sources::{Reads, Sources};
use super::upload::{PlanTime, replace, upload};
use super::{JOB_TIME_MAX, Maintenance, MaintenanceError, Outcome, StopCheck};

type Report = (ErasureProgress, KeyFindings);

/// Executes steps until none is due, or the time for a job is over.
pub(super) async fn erase(
    maintenance: &Maintenance,
    job: &JobLease,
    stop: StopCheck<'_>,
) -> Result<Outcome, MaintenanceError> {
    let deadline = Instant::now() + JOB_TIME_MAX;
    let is_late = || stop() || Instant::now() >= deadline;
    while !is_late() {
        let plan = maintenance.client.query(PlanErasure { lease: Some(job.lease) }).await?;
        let Some(plan) = plan else { return Ok(Outcome::Finished) };
        let ErasurePlan { incarnation, id, step, .. } = plan;
        let progress = match &plan.task {
            ErasureTask::Log { part, counted, end, searched } => {
                let searched = searched.unwrap_or(*counted);
                let time = PlanTime::new(plan.log_time);
                LogStep { maintenance, plan: &plan, time, searched, counted: *counted, end: *end }
                    .run(part.clone())
                    .await
            }
            ErasureTask::Table { ends, cursor } => {
                let letters_of = plan.letters_of.as_ref().map(TopicName::as_str);
                let erasure =
                    RowErasure { request: &plan.request, letters_of, ends, cursor: cursor.as_deref() };
                let erasing = erase_rows(&maintenance.tables, erasure, &is_late);
                Box::pin(erasing).await.map_err(MaintenanceError::Table)
            }
        };
        let (mut progress, findings) = progress.unwrap_or_else(|error| {
            (ErasureProgress::Failed { reason: error.to_string() }, KeyFindings::default())
        });
        if let ErasureProgress::Failed { reason } | ErasureProgress::Damaged { reason, .. } = &mut progress {
            tracing::warn!(topic = %plan.request.topic.name, erasure = id.number, reason, "failed to erase keys");
            maintenance.metrics.maintenance.failures.inc();
            reason.truncate(reason.floor_char_boundary(ERASURE_TEXT_BYTES_MAX));
        }
        let findings = plan.request.given.is_some().then_some(findings);
        let report = ReportErasure { incarnation, id, step, progress, findings };
        maintenance.client.idempotent_command(report).await.map_err(CommandError::into_problem)?;
    }
    Ok(Outcome::Interrupted)
}

async fn erase_rows(
    tables: &Tables,
    erasure: RowErasure<'_>,
    is_late: StopCheck<'_>,
) -> Result<Report, Problem> {
    let found = if erasure.request.dry_run {
        tables.count_rows(erasure, is_late).await?
    } else {
        tables.erase_rows(erasure, is_late).await?
    };
    Ok((ErasureProgress::Rows { rows: found.rows, cursor: found.next }, found.findings))
}

struct LogStep<'a> {
    maintenance: &'a Maintenance,
    plan: &'a ErasurePlan,
    time: PlanTime,
    searched: Offset,
    counted: Offset,
    end: Offset,
}

/// The records in some slices that have an erased key, or may have one.
struct Verdicts(BTreeMap<Offset, Verdict>);

impl LogStep<'_> {
    async fn run(&self, mut part: MergePart) -> Result<Report, MaintenanceError> {
        let (on, partition) = (part.on, part.on.partition);
        let first = *part.slices.first().ok_or_else(|| MaintenanceError::Plan("no slices".to_owned()))?;
        let slices = part.slices.iter().map(|source| (on, source.slice));
        let sources = Sources::read(self.maintenance, slices.collect(), Reads::Wide).await?;
        let damaged = |reason| {
            let reason = format!("partition {partition}, {reason}");
            (ErasureProgress::Damaged { segment: first.segment, reason }, KeyFindings::default())
        };
        let mut search = KeySearch::new(&self.plan.request, &self.maintenance.tables.schemas);
        let mut ids = BTreeSet::new();
        let collect = &mut |_, key: StoredKey<'_>| ids.extend(search.needed_schema(key));
        if let Err(reason) = compute(|| self.for_each_key(&mut part.slices, &sources, collect)) {
            return Ok(damaged(reason));
        }
        search.look_up(&ids).await.map_err(MaintenanceError::Table)?;
        let mut verdicts = Verdicts(BTreeMap::new());
        let judge = &mut |offset, key: StoredKey<'_>| {
            verdicts
                .0
                .extend(Some((offset, search.judge(key))).filter(|(_, verdict)| *verdict != Verdict::Other));
        };
        if let Err(reason) = compute(|| self.for_each_key(&mut part.slices, &sources, judge)) {
            return Ok(damaged(reason));
        }

        let until = part.slices.last().unwrap_or(&first).slice.end_offset;
        let records = verdicts.erased().filter(|(offset, _)| **offset >= self.counted).count() as u64;
        if records > 0 {
            let mut findings = findings(partition, verdicts.erased(), self.counted..until);
            findings.offsets = verdicts.erased_ranges(self.counted);
            return Ok((ErasureProgress::Found { partition, until, records }, findings));
        }
        // Undecodable keys are counted when the search passes them, so that none is missed if a schema is deleted meanwhile.
        let searched = |until| {
            let findings = findings(partition, verdicts.undecodable(), self.searched..until);
            (ErasureProgress::Searched { partition, until }, findings)
        };
        if verdicts.erased().next().is_none() || self.plan.request.dry_run {
            return Ok(searched(until));
        }
        let writer = match compute(|| rewrite_without(&verdicts, &mut part, &sources)) {
            Ok(writer) => writer,
            Err(reason) => return Ok(damaged(reason)),
        };
        let uploaded = upload(self.maintenance, self.plan.incarnation, self.time.now(), writer).await?;
        let new = part.replaced_by(&uploaded.slices[0]);
        let (base, end) = (new.base_offset, new.end_offset);
        // If a merge was faster, the next plan has its slices.
        let is_replaced = replace(self.maintenance, &uploaded, vec![new]).await?.replaced == [true];
        Ok(searched(if is_replaced { end } else { base }))
    }

    /// Other topics may share a dead-letter topic, and their keys mean something else.
    fn covers(&self, record: &Record) -> bool {
        let Some(topic) = &self.plan.letters_of else { return true };
        let mut origins = record.headers.iter().filter(|header| header.key == dead_letter_header::TOPIC);
        origins.any(|header| header.value.as_deref() == Some(topic.as_str().as_bytes()))
    }

    /// Shortens the slices to those before a damaged one, and fails if that is the first.
    fn for_each_key(
        &self,
        slices: &mut Vec<SourceSlice>,
        sources: &Sources,
        visit: &mut (dyn FnMut(Offset, StoredKey<'_>) + Send),
    ) -> Result<(), String> {
        for (index, SourceSlice { slice, .. }) in slices.iter().enumerate() {
            let visit = |offset: Offset, record: &Record| {
                if let Some(bytes) =
                    record.key.as_deref().filter(|_| offset < self.end && self.covers(record))
                {
                    let header = record.headers.iter().rfind(|header| header.key == KEY_HEADER);
                    let header = header.map(|header| header.value.as_deref().unwrap_or_default());
                    visit(offset, StoredKey { bytes, header });
                }
                true
            };
            match sources.slice(slice).and_then(|content| for_each_record(slice, content.bytes, visit)) {
                Ok(()) => {}
                Err(reason) if index == 0 => return Err(in_slice(slice, &reason)),
                Err(_) => {
                    slices.truncate(index);
                    break;
                }
            }
        }
        Ok(())
    }
}

impl Verdicts {
    fn erased(&self) -> impl Iterator<Item = (&Offset, &Verdict)> {
        self.0.iter().filter(|(_, verdict)| matches!(verdict, Verdict::Erased(_)))
    }

    /// Beyond the limit of ranges, the last one also covers other records.
    fn erased_ranges(&self, from: Offset) -> Vec<(Offset, Offset)> {
        let mut ranges: Vec<(Offset, Offset)> = Vec::new();
        for offset in self.erased().map(|(offset, _)| *offset).filter(|offset| *offset >= from) {
            let is_full = ranges.len() == ERASURE_RANGES_MAX;
            match ranges.last_mut() {
                Some((_, end)) if is_full || *end == offset => *end = Offset(offset.0 + 1),
                _ => ranges.push((offset, Offset(offset.0 + 1))),
            }
        }
        ranges
    }

    fn undecodable(&self) -> impl Iterator<Item = (&Offset, &Verdict)> {
        self.0.iter().filter(|(_, verdict)| matches!(verdict, Verdict::Undecodable(_)))
    }
}

fn findings<'a>(
    partition: PartitionIndex,
    verdicts: impl Iterator<Item = (&'a Offset, &'a Verdict)>,
    offsets: Range<Offset>,
) -> KeyFindings {
    let mut findings = KeyFindings::default();
    for (offset, verdict) in verdicts.filter(|(offset, _)| offsets.contains(*offset)) {
        verdict.add_to(&mut findings, partition.0, offset.0);
    }
    findings
}

/// Shortens the part until it can be written, so that only the slice with the cause fails.
fn rewrite_without(
    verdicts: &Verdicts,
    part: &mut MergePart,
    sources: &Sources,
) -> Result<SegmentWriter, String> {
    loop {
        let mut keeps =
            |offset: Offset, _: &Record| !matches!(verdicts.0.get(&offset), Some(Verdict::Erased(_)));
        let slices = Part { on: part.on, stamp: part.stamp, slices: &part.slices };
        let mut writer = SegmentWriter::new();
        let written = rewrite(slices, |source| sources.slice(&source.slice), Keep::Where(&mut keeps))
            .and_then(|rewritten| writer.push_unit(rewritten.unit).map_err(|full| full.to_string()));
        if written.is_ok() || part.slices.len() == 1 {
            return written.map(|_| writer);
        }
        part.slices.truncate(part.slices.len() / 2);
    }
}
