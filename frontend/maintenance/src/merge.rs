//! Merge: writes the slices of a plan into new objects, which then replace them in the manifests.
//!
//! ```text
//!  plan ─▶ read each source once ─▶ rewrite ─▶ upload ─▶ replace
//!                                              rewrite ─▶ upload ─▶ replace
//!                                                         …
//! ```
//!
//! Each object has its own replacement, so a partly executed plan is valid. A failure before a replacement leaves an
//! orphan, which is collected later. The sources of an object are freed once it is rewritten, so a worker needs memory for
//! its plan and one more object.
//!
//! Design: `docs/dev/design/merges.md`.

mod damage;
mod object;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use carnax_frontend_base::cpu_bound::compute;
use carnax_rpc::{JobLease, MergePart, MergePlan, PlanMerge, SourceSlice};
use futures::future::ready;
use futures::{StreamExt, stream};
use tokio_util::task::AbortOnDropHandle;

use self::damage::Damage;
use self::object::MergedObject;
use super::batch_limit::{SOURCE_BATCHES_MAX, divide};
use super::byte_budget::ByteBudget;
use super::sources::Sources;
use super::upload::PlanTime;
use super::{JobTotals, Maintenance, MaintenanceError, Outcome, TimeLimit};

/// Limits of the concurrent uploads of a worker.
const UPLOADS_MAX: usize = 8;
const UPLOAD_BYTES_MAX: u32 = 256 * 1024 * 1024;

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
    let slices = plan.parts.iter().flat_map(|part| part.slices.iter().map(|source| (part.on, source.slice)));
    let mut sources = Sources::read(maintenance, slices.collect()).await?;
    if let Some(damage) = maintenance.bugs.source_damage().filter(|_| plan.object_bytes_max.is_some()) {
        sources.bytes_mut().for_each(damage);
    }
    let objects = compute(|| take_objects(&mut plan, &sources, damage));

    let plan = &Arc::new(plan);
    let budget = &ByteBudget::new(UPLOAD_BYTES_MAX);
    let has_failed = AtomicBool::new(false);
    let mut written = stream::iter(objects)
        .take_while(|_| ready(!has_failed.load(Ordering::Relaxed)))
        .then(|parts| rewrite(Arc::clone(plan), sources.take(&parts), parts))
        .filter_map(|mut object| {
            for (part, reason) in object.damaged.drain(..) {
                damage.add(part.on, &part.slices, reason);
            }
            ready((!object.parts.is_empty()).then_some(object))
        })
        .then(|object| async move { (budget.reserve(object.size()).await, object) })
        .map(|(reserved, object)| async move {
            let _reserved = reserved;
            object.write(maintenance, plan, time).await
        })
        .buffer_unordered(UPLOADS_MAX)
        .boxed();
    // After a failure, the uploads in progress are completed. Their objects would otherwise become orphans.
    let mut outcome = Ok(());
    while let Some(result) = written.next().await {
        totals.merged += u64::from(result.is_ok());
        outcome = outcome.and(result);
        has_failed.store(outcome.is_err(), Ordering::Relaxed);
    }
    outcome
}

/// Removes the parts from the plan, and returns those of each new object.
fn take_objects(plan: &mut MergePlan, sources: &Sources, damage: &mut Damage) -> Vec<Vec<MergePart>> {
    // Other plans may come from a cluster that accepts only one part per partition.
    if plan.object_bytes_max.is_some() {
        plan.parts = plan.parts.iter().flat_map(|part| damage.intact_parts(part, sources)).collect();
    }
    let batches = |source: &SourceSlice| sources.batches(&source.slice);
    plan.take_objects().into_iter().flat_map(|parts| divide(parts, SOURCE_BATCHES_MAX, batches)).collect()
}

/// Rewrites an object in a task of its own, so that uploads and renewals of the lease continue.
async fn rewrite(plan: Arc<MergePlan>, sources: Sources, parts: Vec<MergePart>) -> MergedObject {
    let task = tokio::spawn(async move { compute(move || MergedObject::rewrite(&plan, &sources, parts)) });
    match AbortOnDropHandle::new(task).await {
        Ok(object) => object,
        Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
        // The runtime is shutting down, and drops this task too.
        Err(_) => std::future::pending().await,
    }
}
