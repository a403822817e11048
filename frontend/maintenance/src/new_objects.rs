//! Writes the parts of a merge or of a key compaction into new objects, which then replace them in the manifests.
//!
//! ```text
//!  rewrite ─▶ upload ─▶ replace
//!             rewrite ─▶ upload ─▶ replace
//!                        …
//! ```
//!
//! Each object has its own replacement, so a partly executed plan is valid. A failure before a replacement leaves an
//! orphan, which is collected later. The sources of an object are freed once it is rewritten, so a worker needs memory for
//! its plan and one more object.
//!
//! Design: `docs/dev/design/merges.md`.

mod object;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use carnax_core::id::TopicPartition;
use carnax_frontend_base::cpu_bound::compute;
use carnax_rpc::{MergePart, MergePlan, SourceSlice};
use futures::future::ready;
use futures::{StreamExt, stream};
use tokio_util::task::AbortOnDropHandle;

use self::object::NewObject;
use super::batch_limit::{SOURCE_BATCHES_MAX, divide};
use super::byte_budget::ByteBudget;
use super::removals::Removals;
use super::sources::Sources;
use super::upload::PlanTime;
use super::{Maintenance, MaintenanceError};

/// Limits of the concurrent uploads of a worker.
const UPLOADS_MAX: usize = 8;
const UPLOAD_BYTES_MAX: u32 = 256 * 1024 * 1024;

/// How parts are rewritten.
pub(super) struct Rewrite {
    /// Without its parts.
    pub(super) plan: MergePlan,
    pub(super) time: PlanTime,
    /// Empty for a merge.
    pub(super) removals: BTreeMap<TopicPartition, Removals>,
}

/// An object whose replacement is decided.
pub(super) struct WrittenObject {
    pub(super) size: u64,
    /// Each part, and whether it was replaced. Otherwise its slices have changed since the plan.
    pub(super) parts: Vec<(MergePart, bool)>,
}

/// Writes parts, which are in order of partitions and offsets. One that cannot be rewritten is passed to `on_damage` with the
/// reason, and stops no other.
///
/// Cancellation: may leave orphans.
pub(super) async fn write_objects(
    maintenance: &Maintenance,
    rewrite: &Arc<Rewrite>,
    parts: Vec<MergePart>,
    mut sources: Sources,
    on_damage: &mut (dyn FnMut(MergePart, String) + Send),
    on_written: &mut (dyn FnMut(WrittenObject) + Send),
) -> Result<(), MaintenanceError> {
    let objects = compute(|| assign(MergePlan { parts, ..rewrite.plan.clone() }, &sources));
    let budget = &ByteBudget::new(UPLOAD_BYTES_MAX);
    let has_failed = AtomicBool::new(false);
    let mut written = stream::iter(objects)
        .take_while(|_| ready(!has_failed.load(Ordering::Relaxed)))
        .then(|parts| rewrite_in_task(Arc::clone(rewrite), sources.take(&parts), parts))
        .filter_map(|mut object| {
            for (part, reason) in object.damaged.drain(..) {
                on_damage(part, reason);
            }
            ready((!object.parts.is_empty()).then_some(object))
        })
        .then(|object| async move { (budget.reserve(object.size()).await, object) })
        .map(|(reserved, object)| async move {
            let _reserved = reserved;
            object.write(maintenance, rewrite).await
        })
        .buffer_unordered(UPLOADS_MAX)
        .boxed();

    // After a failure, the uploads in progress are completed. Their objects would otherwise become orphans.
    let mut outcome = Ok(());
    while let Some(result) = written.next().await {
        outcome = outcome.and(result.map(&mut *on_written));
        has_failed.store(outcome.is_err(), Ordering::Relaxed);
    }
    outcome
}

/// Returns the parts of each new object.
fn assign(mut plan: MergePlan, sources: &Sources) -> Vec<Vec<MergePart>> {
    let batches = |source: &SourceSlice| sources.batches(&source.slice);
    plan.take_objects().into_iter().flat_map(|parts| divide(parts, SOURCE_BATCHES_MAX, batches)).collect()
}

/// Rewrites an object in a task of its own, so that uploads and renewals of the lease continue.
async fn rewrite_in_task(rewrite: Arc<Rewrite>, sources: Sources, parts: Vec<MergePart>) -> NewObject {
    let task = tokio::spawn(async move { compute(move || NewObject::rewrite(&rewrite, &sources, parts)) });
    match AbortOnDropHandle::new(task).await {
        Ok(object) => object,
        Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
        // The runtime is shutting down, and drops this task too.
        Err(_) => std::future::pending().await,
    }
}
