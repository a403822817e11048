//! The routes that examine a source, and compare it with its copy. They change nothing.

use std::collections::BTreeSet;
use std::sync::Arc;

use axum::Json;
use axum::body::Body;
use axum::extract::{Path, State};
use carnax_core::problem::Problem;
use carnax_core::topic::TopicName;
use carnax_frontend_mirror::Mirrors;
use carnax_frontend_mirror::inspect::{self, ComparedRecords, MirrorFinding, MirrorRange};
use carnax_frontend_services::Services;
use http::HeaderMap;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::PutMirrorRequest;
use crate::body::read_document;
use crate::problem::Failure;

#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct CheckMirrorResponse {
    findings: Vec<MirrorFinding>,
}

#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct VerifyMirrorRequest {
    /// The topics to compare; empty for all.
    #[serde(default)]
    topics: BTreeSet<TopicName>,
}

#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct VerifyMirrorResponse {
    findings: Vec<MirrorFinding>,
    /// The offsets that both clusters hold. Their records are not compared yet.
    ranges: Vec<MirrorRange>,
}

/// Checks the source and these options for problems, without creating a mirror.
#[utoipa::path(
    post, path = "/v1/mirrors/{mirror}/check", operation_id = "check_mirror", tag = "mirrors", params(("mirror" = String, Path)),
    request_body = PutMirrorRequest, responses((status = 200, description = "The findings", body = CheckMirrorResponse))
)]
pub(crate) async fn check(
    State(services): State<Arc<Services>>,
    State(mirrors): State<Arc<Mirrors>>,
    Path(name): Path<String>,
    headers: HeaderMap,
    body: Body,
) -> Result<Json<CheckMirrorResponse>, Failure> {
    let request: PutMirrorRequest = read_document(&services, body, &headers).await?;
    let options = request.checked(&name)?;
    let findings = inspect::check(&mirrors, &services.fetch, &name, &options).await;
    Ok(Json(CheckMirrorResponse { findings }))
}

/// Compares topics, configurations, positions and schemas with those of the source.
#[utoipa::path(
    post, path = "/v1/mirrors/{mirror}/verify", operation_id = "verify_mirror", tag = "mirrors", params(("mirror" = String, Path)),
    request_body = VerifyMirrorRequest, responses((status = 200, description = "The findings", body = VerifyMirrorResponse))
)]
pub(crate) async fn verify(
    State(services): State<Arc<Services>>,
    State(mirrors): State<Arc<Mirrors>>,
    Path(name): Path<String>,
    headers: HeaderMap,
    body: Body,
) -> Result<Json<VerifyMirrorResponse>, Failure> {
    let VerifyMirrorRequest { topics } = read_document(&services, body, &headers).await?;
    let (findings, ranges) = inspect::verify(&mirrors, &name, &topics).await?;
    Ok(Json(VerifyMirrorResponse { findings, ranges }))
}

/// Compares the first records of a range with those of the source.
#[utoipa::path(
    post, path = "/v1/mirrors/{mirror}/verify/records", operation_id = "verify_mirror_records", tag = "mirrors",
    params(("mirror" = String, Path)), request_body = MirrorRange,
    responses((status = 200, description = "The result, and where to continue", body = ComparedRecords))
)]
pub(crate) async fn records(
    State(services): State<Arc<Services>>,
    State(mirrors): State<Arc<Mirrors>>,
    Path(name): Path<String>,
    headers: HeaderMap,
    body: Body,
) -> Result<Json<ComparedRecords>, Failure> {
    let range: MirrorRange = read_document(&services, body, &headers).await?;
    let source = mirrors.sources.get(&name).await.map_err(Problem::from)?;
    Ok(Json(inspect::compare(&source, &services.fetch, &range).await?))
}
