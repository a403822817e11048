//! The dry runs of the routes that remove the rows of a table.

use std::sync::Arc;

use axum::extract::State;
use carnax_frontend_tables::table::Tables;

use crate::dry_run::DryRun;
use crate::handlers::topics::PathTopic;
use crate::problem::Failure;

pub(crate) async fn drop(
    State(tables): State<Arc<Tables>>,
    PathTopic(topic): PathTopic,
) -> Result<DryRun, Failure> {
    let plan = tables.plan(&topic).await?;
    let totals = tables.metadata(&plan, plan.table.published).await?.visible_totals();
    Ok(DryRun::removing([("rows", totals.rows), ("bytes", totals.file_bytes)]))
}

pub(crate) async fn rebuild(
    State(tables): State<Arc<Tables>>,
    PathTopic(topic): PathTopic,
) -> Result<DryRun, Failure> {
    let plan = tables.plan(&topic).await?;
    let table = tables.metadata(&plan, plan.table.published).await?;
    let rows = tables.rows_without_records(&plan, &table).await?;
    let note = format!("that is an upper bound; the table has {} rows", table.visible_totals().rows);
    Ok(DryRun::removing([("rows", rows)]).with_note((rows > 0).then_some(note)))
}

pub(crate) async fn skip_damaged(
    State(tables): State<Arc<Tables>>,
    PathTopic(topic): PathTopic,
) -> Result<DryRun, Failure> {
    let plan = tables.plan(&topic).await?;
    let table = tables.metadata(&plan, plan.table.version).await?;
    let stopped =
        table.stop().and_then(|stop| Some((stop.end, plan.partitions.get(stop.partition as usize)?)));
    let records = stopped
        .map_or(0, |(end, partition)| end.saturating_sub(partition.exported.max(partition.log_start).0));
    let note = "these records get no rows; so do those of further damaged batches that the export has not reached yet";
    Ok(DryRun::removing([("records", records)]).with_note(Some(note)))
}
