//! `/healthz`, `/readyz`, `/metrics`.

use std::sync::Arc;

use axum::Json;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use carnax_core::error_code::ErrorCode;
use carnax_core::problem::{Problem, Reason};
use carnax_frontend_base::health::Status;
use carnax_frontend_base::metadata_client::floor_refusal;
use carnax_frontend_log::append::draining;
use carnax_frontend_services::Services;
use carnax_object_store::FailureCause;
use serde::Serialize;
use utoipa::ToSchema;

use super::cluster;
use crate::problem::Failure;

#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct Health {
    status: &'static str,
    /// Why the object store fails, if that is known, such as `full`.
    #[serde(skip_serializing_if = "Option::is_none")]
    cause: Option<&'static str>,
}

/// Reports that the process is running.
#[utoipa::path(get, path = "/healthz", operation_id = "health", tag = "operations", responses((status = 200, description = "The process is running", body = Health)))]
pub(crate) async fn health() -> Json<Health> {
    alive()
}

pub(crate) fn alive() -> Json<Health> {
    Json(Health { status: "alive", cause: None })
}

/// Reports whether the frontend can serve requests, or the reason why not.
///
/// A frontend that cannot reach the object store is not ready. If no other one can either, it stays ready with the status `degraded`.
#[utoipa::path(
    get, path = "/readyz", operation_id = "readiness", tag = "operations",
    responses((status = 200, description = "The frontend is ready", body = Health), (status = 503, description = "The reason why the frontend is not ready", body = carnax_core::problem::ProblemDocument))
)]
pub(crate) async fn readiness(State(services): State<Arc<Services>>) -> Result<Json<Health>, Failure> {
    if services.draining.is_cancelled() {
        return Err(draining().into());
    }
    // The object store is not asked: readiness probes must not cause S3 requests.
    if let Some(problem) = services.health.get(Status::unready) {
        return Err(Failure(problem));
    }
    let view = cluster::view::view(&services.client).await?;
    if view.metadata.cluster.is_none() {
        let detail = "metadata cluster not initialized";
        return Err(Failure(Problem::new(ErrorCode::Unavailable, detail)));
    }
    if view.metadata.leader.is_none() {
        return Err(Failure(Problem::new(ErrorCode::NoQuorum, view.findings.join("; "))));
    }
    // The first node leads before it has applied its first entry. A node without levels reports no maximum either.
    if view.metadata.feature_level.is_none() && view.metadata.feature_level_max.is_some() {
        return Err(Failure(Problem::new(ErrorCode::Unavailable, "metadata cluster is starting")));
    }
    if let Some(problem) = floor_refusal(&view.metadata) {
        return Err(Failure(problem));
    }
    if let Some(problem) = services.health.get(Status::leader_lost) {
        return Err(Failure(problem));
    }
    // A Lambda function has no monitor that would have noticed it.
    if cluster::health::is_fenced(&services.client).await {
        return Err(Failure(Problem::because(Reason::ClusterFenced).described()));
    }

    let outage = services.health.get(Status::store_lost);
    let status = if outage.is_some() { "degraded" } else { "ready" };
    let cause = outage.and_then(|problem| FailureCause::find_in(&problem.detail));
    Ok(Json(Health { status, cause: cause.map(FailureCause::as_str) }))
}

/// Returns metrics in the Prometheus text format.
#[utoipa::path(get, path = "/metrics", operation_id = "metrics", tag = "operations", responses((status = 200, description = "Metrics in the Prometheus text format", body = String, content_type = "text/plain")))]
pub(crate) async fn metrics(State(services): State<Arc<Services>>) -> Response {
    services.usage.update_metrics();
    let headers = [(http::header::CONTENT_TYPE, "text/plain; version=0.0.4; charset=utf-8")];
    (headers, services.metrics.render()).into_response()
}
