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

use carnax_core::error_code::ErrorCode;
use carnax_core::offset::Offset;
use carnax_core::problem::Problem;
use carnax_core::record::Record;
use carnax_core::rewrite::{Keep, Part, for_each_record, in_slice, rewrite};
use carnax_core::segment::SegmentWriter;
use carnax_frontend_base::cpu_bound::compute;
use carnax_frontend_base::metadata_client::CommandError;
use carnax_frontend_base::metadata_client::schemas::key_digest::is_erased;
use carnax_rpc::{
    ERASURE_TEXT_BYTES_MAX, ErasurePlan, ErasureProgress, ErasureTask, MergePart, PlanErasure, ReportErasure,
    SourceSlice,
};
use carnax_schema::KEY_HEADER;
use carnax_table::StoredRow;
use tokio::time::Instant;

use super::sources::Sources;
use super::upload::{PlanTime, replace, upload};
use super::{JOB_TIME_MAX, Maintenance, MaintenanceError, Outcome, StopCheck};

/// Executes steps until none is due, or the time for a job is over.
pub(super) async fn erase(
    maintenance: &Maintenance,
    stop: StopCheck<'_>,
) -> Result<Outcome, MaintenanceError> {
    let deadline = Instant::now() + JOB_TIME_MAX;
    let is_late = || stop() || Instant::now() >= deadline;
    while !is_late() {
        let plan = match maintenance.client.query(PlanErasure {}).await {
            // Nodes of earlier versions have no erasures.
            Err(problem) if problem.code == ErrorCode::RouteNotFound => None,
            plan => plan?,
        };
        let Some(plan) = plan else { return Ok(Outcome::Finished) };
        let ErasurePlan { incarnation, id, step, .. } = plan;
        let progress = match &plan.task {
            ErasureTask::Log { part, counted, end, .. } => {
                let time = PlanTime::new(plan.log_time);
                LogStep { maintenance, plan: &plan, time, counted: *counted, end: *end }
                    .run(part.clone())
                    .await
            }
            ErasureTask::Table { ends, cursor } => {
                let erasing = erase_rows(maintenance, &plan, ends, cursor.as_deref(), &is_late);
                Box::pin(erasing).await.map_err(MaintenanceError::Table)
            }
        };
        let mut progress =
            progress.unwrap_or_else(|error| ErasureProgress::Failed { reason: error.to_string() });
        if let ErasureProgress::Failed { reason } | ErasureProgress::Damaged { reason, .. } = &mut progress {
            tracing::warn!(topic = %plan.request.topic.name, erasure = id.number, reason, "failed to erase keys");
            maintenance.metrics.maintenance.failures.inc();
            reason.truncate(reason.floor_char_boundary(ERASURE_TEXT_BYTES_MAX));
        }
        let report = ReportErasure { incarnation, id, step, progress, findings: None };
        maintenance.client.idempotent_command(report).await.map_err(CommandError::into_problem)?;
    }
    Ok(Outcome::Interrupted)
}

async fn erase_rows(
    Maintenance { tables, .. }: &Maintenance,
    ErasurePlan { request, .. }: &ErasurePlan,
    ends: &[Offset],
    cursor: Option<&str>,
    is_late: StopCheck<'_>,
) -> Result<ErasureProgress, Problem> {
    let matches = |row: &StoredRow| {
        ends.get(row.partition as usize).is_some_and(|end| row.offset < end.0)
            && is_erased(request, row.key.as_deref(), row.has_key_schema)
    };
    let found = if request.dry_run {
        tables.count_rows(&request.topic, &matches, cursor, is_late).await?
    } else {
        tables.erase_rows(&request.topic, &matches, cursor, is_late).await?
    };
    Ok(ErasureProgress::Rows { rows: found.rows, cursor: found.next })
}

struct LogStep<'a> {
    maintenance: &'a Maintenance,
    plan: &'a ErasurePlan,
    time: PlanTime,
    counted: Offset,
    end: Offset,
}

/// The records of the keys in some slices.
#[derive(Clone, Copy, Default)]
struct Found {
    all: u64,
    uncounted: u64,
}

impl LogStep<'_> {
    async fn run(&self, mut part: MergePart) -> Result<ErasureProgress, MaintenanceError> {
        let (on, partition) = (part.on, part.on.partition);
        let first = *part.slices.first().ok_or_else(|| MaintenanceError::Plan("no slices".to_owned()))?;
        let slices = part.slices.iter().map(|source| (on, source.slice));
        let sources = Sources::read(self.maintenance, slices.collect()).await?;
        let damaged = |reason| ErasureProgress::Damaged {
            segment: first.segment,
            reason: format!("partition {partition}, {reason}"),
        };
        let found = match compute(|| self.search(&mut part.slices, &sources)) {
            Ok(found) => found,
            Err(reason) => return Ok(damaged(reason)),
        };
        let until = part.slices.last().unwrap_or(&first).slice.end_offset;
        if found.uncounted > 0 {
            return Ok(ErasureProgress::Found { partition, until, records: found.uncounted });
        }
        if found.all == 0 || self.plan.request.dry_run {
            return Ok(ErasureProgress::Searched { partition, until });
        }
        let writer = match compute(|| self.rewrite(&mut part, &sources)) {
            Ok(writer) => writer,
            Err(reason) => return Ok(damaged(reason)),
        };
        let uploaded = upload(self.maintenance, self.plan.incarnation, self.time.now(), writer).await?;
        let new = part.replaced_by(&uploaded.slices[0]);
        let (base, end) = (new.base_offset, new.end_offset);
        // If a merge was faster, the next plan has its slices.
        let is_replaced = replace(self.maintenance, &uploaded, vec![new]).await?.replaced == [true];
        Ok(ErasureProgress::Searched { partition, until: if is_replaced { end } else { base } })
    }

    /// Shortens the slices to those before a damaged one, and fails if that is the first.
    fn search(&self, slices: &mut Vec<SourceSlice>, sources: &Sources) -> Result<Found, String> {
        let mut sum = Found::default();
        for (index, SourceSlice { slice, .. }) in slices.iter().enumerate() {
            let mut found = sum;
            let count = |offset: Offset, record: &Record| {
                if self.matches(offset, record) {
                    found.all += 1;
                    found.uncounted += u64::from(offset >= self.counted);
                }
                true
            };
            match sources.slice(slice).and_then(|content| for_each_record(slice, content.bytes, count)) {
                Ok(()) => sum = found,
                Err(reason) if index == 0 => return Err(in_slice(slice, &reason)),
                Err(_) => {
                    slices.truncate(index);
                    break;
                }
            }
        }
        Ok(sum)
    }

    /// Shortens the part until it can be written, so that only the slice with the cause fails.
    fn rewrite(&self, part: &mut MergePart, sources: &Sources) -> Result<SegmentWriter, String> {
        loop {
            let mut keeps = |offset: Offset, record: &Record| !self.matches(offset, record);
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

    fn matches(&self, offset: Offset, record: &Record) -> bool {
        let has_schema = record.headers.iter().any(|header| header.key == KEY_HEADER);
        offset < self.end && is_erased(&self.plan.request, record.key.as_deref(), has_schema)
    }
}
