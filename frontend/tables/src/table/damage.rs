//! The export of a partition stops at a damaged batch, because its object can often be restored. Only a request skips it.

use std::ops::ControlFlow::Continue;

use carnax_core::error_code::ErrorCode;
use carnax_core::offset::Offset;
use carnax_core::problem::Problem;
use carnax_rpc::TrimPartition;
use carnax_table::{Change, OffsetRange, Stop, Table, repair_advice};
use tokio::time::Instant;

use super::Tables;
use super::commit::{Outcome, Progress};
use super::plan::Plan;
use super::read::{Damage, LogReader};
use super::upload::Upload;

impl Tables {
    /// Skips the damaged batches at the exported offsets; for a trim, only what it deletes. Returns whether there were any.
    /// `stopped` is the error of the last export.
    pub(super) async fn skip_next_damage(
        &self,
        plan: &Plan,
        stopped: Option<&Problem>,
        trim: Option<&TrimPartition>,
        deadline: Instant,
    ) -> Result<bool, Problem> {
        let limit = |partition: u32| match trim {
            None => plan.partitions[partition as usize].stable.0,
            Some(trim) if trim.partition.0 == partition => trim.before.0,
            Some(_) => 0,
        };
        let probe = |partition: u32, start: u64| {
            (start < limit(partition)).then_some(OffsetRange { partition, start, end: start + 1 })
        };
        let mut probes: Vec<_> =
            plan.backlog().iter().filter_map(|range| probe(range.partition, range.start)).collect();
        let mut progress = Progress::resumed(plan);
        let mut skipped = 0;
        while !probes.is_empty() && Instant::now() < deadline {
            let mut reader = LogReader::new(self, plan, &std::mem::take(&mut probes));
            reader.read(&mut |_, _, _| Ok(Continue(()))).await?;
            for Damage { partition, end, .. } in reader.damage {
                let end = Offset(end.min(limit(partition)));
                skipped += end.since(std::mem::replace(&mut progress.offsets[partition as usize], end));
                probes.extend(probe(partition, end.0));
            }
        }
        // A refused event can be read, so only an export finds it.
        if let Some(Damage { partition, end, .. }) = stopped.and_then(Damage::of)
            && plan.is_cdc
            && progress.offsets[partition as usize].0 + 1 == end
            && end <= limit(partition)
        {
            progress.offsets[partition as usize] = Offset(end);
            skipped += 1;
        }
        let accepts_gap = plan.is_cdc && plan.gap() > 0 && trim.is_none();
        if skipped == 0 && !accepts_gap {
            return Ok(false);
        }
        let table = self.metadata(plan, plan.table.version).await?;
        let change = Change::Append {
            columns: table.columns().clone(),
            runs: Vec::new(),
            skipped: skipped + plan.gap(),
        };
        if self.commit(plan, &table, &change, progress, &mut Upload::new(self)).await? == Outcome::Committed {
            tracing::warn!(topic = %plan.topic.name, offsets = skipped, "skipped damaged records of table on request");
        }
        Ok(true)
    }

    /// Commits a version that differs only in its stop. After a conflict, the next export finds the stop again.
    pub(super) async fn store_stop(
        &self,
        plan: &Plan,
        stored: &Table,
        stop: Option<Stop>,
    ) -> Result<(), Problem> {
        let mut table = stored.clone();
        table.set_stop(stop);
        let progress = Progress::unchanged(plan);
        self.commit(plan, &table, &Change::Progress, progress, &mut Upload::new(self)).await.map(drop)
    }
}

impl Damage {
    pub(super) fn stop(&self) -> Stop {
        let is_refused = self.problem.code != ErrorCode::DamagedBatch;
        let particulars = self.particulars.as_ref().map(|names| format!(": {names}")).unwrap_or_default();
        let message = format!("{}{particulars}", self.problem.detail);
        Stop { partition: self.partition, end: self.end, is_refused, message }
    }
}

/// The error of an export that has reached a damaged batch.
pub(super) fn stopped_at(plan: &Plan, Damage { partition, problem, .. }: Damage) -> Problem {
    let topic = &plan.topic.name;
    let remedy = match problem.code {
        ErrorCode::DamagedBatch => format!("restore the object, or run `carnax table skip-damaged {topic}`"),
        _ => format!(
            "see `carnax table describe {topic}`; to repair the table, {}",
            repair_advice(topic.as_str())
        ),
    };
    let detail = format!("export of {topic}/{partition} stopped: {}; {remedy}", problem.detail);
    problem.with_code(ErrorCode::DamagedBatch).with_detail(detail)
}

/// Checks that change data capture has missed no events, after which rows would be wrong.
pub(super) fn check_gap(plan: &Plan, table: &Table) -> Result<(), Problem> {
    if !plan.is_cdc || plan.gap() == 0 || table.committed_ms().is_none() {
        return Ok(());
    }
    let topic = &plan.topic.name;
    let detail = format!(
        "export of {topic} stopped: {} changes left the topic during a pause; {}",
        plan.gap(),
        repair_advice(topic.as_str())
    );
    Err(Problem::new(ErrorCode::DamagedBatch, detail))
}
