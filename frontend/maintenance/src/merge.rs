//! Merge: reads each source of a plan once, and writes its slices into [new objects](super::new_objects).
//!
//! Design: `docs/dev/design/merges.md`.

mod damage;

use std::collections::BTreeMap;
use std::sync::Arc;

use carnax_frontend_base::cpu_bound::compute;
use carnax_rpc::{JobLease, MergePart, MergePlan, PlanMerge};

use self::damage::Damage;
use super::new_objects::{Rewrite, WrittenObject, write_objects};
use super::sources::{Reads, Sources};
use super::upload::PlanTime;
use super::{JobTotals, Maintenance, MaintenanceError, Outcome, TimeLimit};

/// Executes plans until there are none or the time limit is reached. Damaged and missing slices are skipped. While appends
/// saturate the frontend, merges that can wait are postponed.
pub(super) async fn merge(
    maintenance: &Maintenance,
    job: &JobLease,
    limit: &TimeLimit<'_>,
    totals: &mut JobTotals,
) -> Result<Outcome, MaintenanceError> {
    let mut after = None;
    let mut damage = Damage::default();
    let mut outcome = Outcome::Interrupted;
    while !limit.is_over(damage.error.is_some()) {
        let request =
            PlanMerge { after, lease: Some(job.lease), bytes_max: Some(maintenance.merge_plan_bytes) };
        let mut plan = maintenance.client.query(request).await?;
        plan.parts.retain(|part| !damage.affects(part));
        let Some(last) = plan.parts.last() else {
            outcome = Outcome::Finished;
            break;
        };
        // A measurement before each plan would take a quarter of the worker's time.
        if plan.can_wait && maintenance.appends.is_saturated(after.is_none()).await {
            maintenance.metrics.maintenance.merges_postponed.inc();
            outcome = Outcome::Postponed;
            break;
        }
        after = Some(last.on);
        maintenance.merging.notify_waiters();
        execute(maintenance, plan, &mut damage, totals).await?;
    }
    damage.error.map_or(Ok(outcome), Err)
}

async fn execute(
    maintenance: &Maintenance,
    mut plan: MergePlan,
    damage: &mut Damage,
    totals: &mut JobTotals,
) -> Result<(), MaintenanceError> {
    let time = PlanTime::new(plan.log_time);
    let mut parts = std::mem::take(&mut plan.parts);
    let slices = parts.iter().flat_map(|part| part.slices.iter().map(|source| (part.on, source.slice)));
    let mut sources = Sources::read(maintenance, slices.collect(), Reads::Wide).await?;

    // Other plans would name the same slices again, and each job would rewrite the intact ones.
    if plan.object_bytes_max.is_some() {
        if let Some(damage) = maintenance.bugs.source_damage() {
            sources.bytes_mut().for_each(damage);
        }
        parts = compute(|| parts.iter().flat_map(|part| damage.intact_parts(part, &sources)).collect());
    }

    let rewrite = Arc::new(Rewrite { plan, time, removals: BTreeMap::new() });
    let on_damage = &mut |part: MergePart, reason| damage.add(part.on, &part.slices, reason);
    let on_written = &mut |object| count(maintenance, object, totals);
    write_objects(maintenance, &rewrite, parts, sources, on_damage, on_written).await
}

fn count(maintenance: &Maintenance, object: WrittenObject, totals: &mut JobTotals) {
    let metrics = &maintenance.metrics.maintenance;
    totals.merged += 1;
    metrics.merges.inc();
    metrics.merged_bytes.inc_by(object.size);
    for (MergePart { on, slices, .. }, is_replaced) in object.parts {
        if is_replaced {
            metrics.merged_slices.inc_by(slices.len() as u64);
        } else {
            metrics.merges_lost.inc();
            tracing::debug!(topic = %on.topic, partition = %on.partition, "discarded merge: the slices have changed");
        }
    }
}
