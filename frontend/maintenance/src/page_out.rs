//! Moves the manifests of old slices from the metadata cluster into an object, a manifest page.
//!
//! Design: `docs/dev/design/manifest-pages.md`.

use carnax_core::id::PageId;
use carnax_core::manifest_page::ManifestPage;
use carnax_core::object_key::PageKey;
use carnax_frontend_base::metadata_client::CommandError;
use carnax_rpc::{PagePart, PlanPage, ReplaceByPage};

use super::{JobTotals, Maintenance, MaintenanceError, Outcome, TimeLimit};

/// Executes plans until there are none or the time limit is reached.
pub(super) async fn page_out(
    maintenance: &Maintenance,
    limit: &TimeLimit<'_>,
    totals: &mut JobTotals,
) -> Result<Outcome, MaintenanceError> {
    let mut after = None;
    while !limit.is_over(false) {
        let plan = maintenance.client.query(PlanPage { after }).await?;
        let Some(part) = plan.part else { return Ok(Outcome::Finished) };
        after = Some(part.on);
        let page = PageId::from_parts(plan.log_time, maintenance.entropy.next_u128());
        write(maintenance, PageKey { incarnation: plan.incarnation, on: part.on, page }, part).await?;
        totals.paged += 1;
    }
    Ok(Outcome::Interrupted)
}

async fn write(maintenance: &Maintenance, key: PageKey, part: PagePart) -> Result<(), MaintenanceError> {
    let PagePart { on, slices } = part;
    let sources = slices.iter().map(|source| source.segment).collect();
    let planned = slices.into_iter().map(|source| source.slice).collect();
    let page =
        ManifestPage::with_holes(on, planned).map_err(|error| MaintenanceError::Plan(error.to_string()))?;
    let bytes = page.encode();
    let size = bytes.len() as u64;
    let request = ReplaceByPage {
        incarnation: key.incarnation,
        page: key.page,
        size,
        on,
        base_offset: page.slices()[0].base_offset,
        end_offset: page.slices()[page.slices().len() - 1].end_offset,
        sources,
    };
    let name = key.to_string();
    maintenance.bucket.confirm(key.incarnation).await?;
    let put = maintenance.object_store.put_if_absent(&name, bytes::Bytes::from(bytes).into());
    maintenance.throttle.request(put).await?;
    let replaced = maintenance.client.command(request).await.map_err(CommandError::into_problem)?.replaced;
    maintenance.metrics.maintenance.pages.inc();
    tracing::debug!(%key, slices = page.slices().len(), replaced, "paged out slices");
    Ok(())
}
