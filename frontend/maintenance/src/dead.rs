//! Deletes dead objects: unreferenced objects that no reader can need any more.
//!
//! Design: `docs/dev/design/garbage-collection.md`.

use carnax_core::id::Incarnation;
use carnax_core::limits::FIND_DEAD_MAX;
use carnax_core::manifest_page::ManifestPage;
use carnax_frontend_base::metadata_client::CommandError;
use carnax_object_store::{GetRange, ObjectStoreError};
use carnax_rpc::{DeadObject, DeadPage, FindDead, ForgetDead, JobLease, PlannedSlice};
use futures::future::join_all;

use super::{JobTotals, Maintenance, MaintenanceError, Outcome, TimeLimit, delete_many};

/// Deletes dead objects until there are none or the time limit is reached.
pub(super) async fn collect(
    maintenance: &Maintenance,
    job: &JobLease,
    limit: &TimeLimit<'_>,
    totals: &mut JobTotals,
) -> Result<Outcome, MaintenanceError> {
    while !limit.is_over(false) {
        if !delete_some(maintenance, job.incarnation, totals).await? {
            return Ok(Outcome::Finished);
        }
    }
    Ok(Outcome::Interrupted)
}

/// Queries and deletes some dead objects; returns false if there are none.
async fn delete_some(
    maintenance: &Maintenance,
    incarnation: Incarnation,
    totals: &mut JobTotals,
) -> Result<bool, MaintenanceError> {
    let limit = u32::try_from(FIND_DEAD_MAX).expect("the limit fits 32 bits");
    let found = maintenance.client.query(FindDead { limit }).await?;
    delete(maintenance, incarnation, &found.objects, totals).await?;
    delete_pages(maintenance, incarnation, &found.pages, totals).await?;
    Ok(!found.objects.is_empty() || !found.pages.is_empty())
}

/// Deletes objects and reports this to the metadata cluster. The next query returns the objects that failed.
async fn delete(
    maintenance: &Maintenance,
    incarnation: Incarnation,
    dead: &[DeadObject],
    totals: &mut JobTotals,
) -> Result<(), MaintenanceError> {
    if dead.is_empty() {
        return Ok(());
    }
    let keys: Vec<String> = dead.iter().map(|object| object.key.to_string()).collect();
    let results = delete_many(maintenance, incarnation, &keys).await?;
    let deleted = dead.iter().zip(&results).filter(|(_, result)| result.is_ok());
    let objects: Vec<_> = deleted.map(|(object, _)| (object.died_at, object.number)).collect();
    let counted = count(maintenance, dead.iter().map(|object| object.size), results, totals);
    if !objects.is_empty() {
        forget(maintenance, ForgetDead { objects, pages: Vec::new() }).await?;
    }
    Ok(counted?)
}

/// Deletes the objects in manifest pages, then the pages. An unreadable page stays, and does not stop the others.
async fn delete_pages(
    maintenance: &Maintenance,
    incarnation: Incarnation,
    dead: &[DeadPage],
    totals: &mut JobTotals,
) -> Result<(), MaintenanceError> {
    let read = join_all(dead.iter().map(|page| owned_slices(maintenance, page))).await;
    let mut outcome = Ok(());
    let mut pages = Vec::new();
    let mut slices = Vec::new();
    for (page, read) in dead.iter().zip(read) {
        match read {
            Ok(owned) => {
                pages.push(page);
                slices.extend(owned);
            }
            Err(error) => outcome = Err(error),
        }
    }
    if pages.is_empty() {
        return outcome;
    }
    for slices in slices.chunks(FIND_DEAD_MAX) {
        let keys: Vec<String> = slices.iter().map(|slice| slice.segment.to_string()).collect();
        let results = delete_many(maintenance, incarnation, &keys).await?;
        count(maintenance, slices.iter().map(|slice| slice.segment_size), results, totals)?;
    }
    let keys: Vec<String> = pages.iter().map(|page| page.key.to_string()).collect();
    let results = delete_many(maintenance, incarnation, &keys).await?;
    count(maintenance, pages.iter().map(|page| page.size), results, totals)?;
    let pages = pages.iter().map(|page| (page.died_at, page.key.page)).collect();
    forget(maintenance, ForgetDead { objects: Vec::new(), pages }).await?;
    outcome
}

/// The slices whose objects die with a page. If the page is missing, a worker has deleted it but failed to report this.
async fn owned_slices(
    maintenance: &Maintenance,
    dead: &DeadPage,
) -> Result<Vec<PlannedSlice>, MaintenanceError> {
    let name = dead.key.to_string();
    let read = maintenance.object_store.get(&name, GetRange::WholeUpTo(dead.size));
    match maintenance.throttle.request(read).await {
        Ok((bytes, _)) if dead.owns_slices => match ManifestPage::decode(&bytes) {
            Ok(page) => Ok(page.slices().to_vec()),
            Err(error) => Err(MaintenanceError::Plan(format!("dead page {name}: {error}"))),
        },
        Ok(_) | Err(ObjectStoreError::NotFound { .. }) => Ok(Vec::new()),
        Err(error) => Err(error.into()),
    }
}

/// Counts deleted objects and returns the last error.
fn count(
    maintenance: &Maintenance,
    sizes: impl IntoIterator<Item = u64>,
    results: Vec<Result<(), ObjectStoreError>>,
    totals: &mut JobTotals,
) -> Result<(), ObjectStoreError> {
    let mut outcome = Ok(());
    for (size, result) in sizes.into_iter().zip(results) {
        match result {
            Ok(()) => {
                totals.deleted += 1;
                totals.deleted_bytes += size;
                maintenance.metrics.maintenance.dead_deleted.inc();
                maintenance.metrics.maintenance.dead_bytes_deleted.inc_by(size);
            }
            Err(error) => outcome = Err(error),
        }
    }
    outcome
}

async fn forget(maintenance: &Maintenance, request: ForgetDead) -> Result<(), MaintenanceError> {
    let forgotten =
        maintenance.client.idempotent_command(request).await.map_err(CommandError::into_problem)?;
    tracing::debug!(deleted = forgotten.forgotten, dead = forgotten.dead, "deleted dead objects");
    Ok(())
}
