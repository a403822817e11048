//! `/v1/tables/{topic}/rewrite`.

use std::sync::Arc;

use axum::extract::State;
use axum::{Extension, Json};
use carnax_core::problem::Problem;
use carnax_frontend_services::Deadline;
use carnax_frontend_tables::table::{Plan, Tables};
use serde::Serialize;

use crate::handlers::topics::PathTopic;
use crate::problem::Failure;

/// A table and the progress of its rewrite.
#[derive(Debug, Serialize, utoipa::ToSchema)]
pub(crate) struct TableRewrite {
    /// Whether a rewrite has started and not ended. It makes no progress while the table is paused.
    running: bool,
    /// The data files that it has copied; 0 if none is running.
    copied_files: u64,
    /// The data files of the table.
    files: u64,
    /// The rows of the table.
    rows: u64,
    /// The rows with `_error`.
    errors: u64,
}

/// Rewrites a table from its own files. This applies `table.types` and `table.partition`, and drops empty inferred columns.
///
/// The topic's records are not needed. After about 10 s, workers take over. Readers get the old files until it is complete.
#[utoipa::path(
    post, path = "/v1/tables/{topic}/rewrite", operation_id = "rewrite_table", tag = "tables",
    params(("topic" = String, Path)),
    responses((status = 200, description = "The progress", body = TableRewrite))
)]
pub(crate) async fn start(
    State(tables): State<Arc<Tables>>,
    PathTopic(topic): PathTopic,
    deadline: Option<Extension<Deadline>>,
) -> Result<Json<TableRewrite>, Failure> {
    let deadline = deadline.map(|Extension(Deadline(at))| at);
    let plan = tables.request_rewrite(&topic, deadline).await?;
    Ok(Json(progress(&tables, &plan).await?))
}

/// Shows the progress of a rewrite, whether it was requested or caused by a new column type.
#[utoipa::path(
    get, path = "/v1/tables/{topic}/rewrite", operation_id = "describe_table_rewrite", tag = "tables",
    params(("topic" = String, Path)),
    responses((status = 200, description = "The progress", body = TableRewrite))
)]
pub(crate) async fn describe(
    State(tables): State<Arc<Tables>>,
    PathTopic(topic): PathTopic,
) -> Result<Json<TableRewrite>, Failure> {
    let plan = tables.plan(&topic).await?;
    Ok(Json(progress(&tables, &plan).await?))
}

async fn progress(tables: &Tables, plan: &Plan) -> Result<TableRewrite, Problem> {
    let table = tables.metadata(plan, plan.table.version).await?;
    let totals = table.visible_totals();
    Ok(TableRewrite {
        running: table.rewrite().is_some(),
        copied_files: table.rewrite().map_or(0, |rewrite| rewrite.files as u64),
        files: table.totals().files,
        rows: totals.rows,
        errors: totals.errors,
    })
}
