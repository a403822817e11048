//! `…/partitions/{p}/fencing-token`: cooperative fencing of the writers of a partition.

use std::sync::Arc;

use axum::Json;
use axum::body::Body;
use axum::extract::{Path, State};
use carnax_core::http::{FencingTokenResponse, SetFencingTokenRequest};
use carnax_frontend_services::Services;
use carnax_rpc::{DescribeFencingToken, PartitionFence, SetFencingToken, TokenNow};
use http::HeaderMap;

use super::topics;
use crate::body::read_document;
use crate::parameters;
use crate::problem::Failure;

/// Sets or removes the fencing token of a partition.
///
/// Appends with a different token are then rejected.
#[utoipa::path(
    put, path = "/v1/topics/{topic}/partitions/{partition}/fencing-token", operation_id = "set_fencing_token", tag = "records",
    params(("topic" = String, Path), ("partition" = u32, Path)), request_body = SetFencingTokenRequest,
    responses((status = 200, description = "The new fencing token", body = FencingTokenResponse))
)]
pub(crate) async fn set(
    State(services): State<Arc<Services>>,
    Path((topic, partition)): Path<(String, String)>,
    headers: HeaderMap,
    body: Body,
) -> Result<Json<FencingTokenResponse>, Failure> {
    let topic = topics::topic_ref(&topic, &headers)?;
    let partition = parameters::partition(&partition)?;
    let SetFencingTokenRequest { token, from } = read_document(&services, body, &headers).await?;
    let from = match from {
        None => TokenNow::Any,
        Some(None) => TokenNow::Nothing,
        Some(Some(token)) => TokenNow::Token(token),
    };
    // Never retried: a late retry could overwrite a token that another writer has set since.
    let command = SetFencingToken { topic, partition, token, from };
    let fence = services.client.command(command).await?;
    Ok(Json(response(fence)))
}

/// Returns the fencing token of a partition.
#[utoipa::path(
    get, path = "/v1/topics/{topic}/partitions/{partition}/fencing-token", operation_id = "describe_fencing_token", tag = "records",
    params(("topic" = String, Path), ("partition" = u32, Path)),
    responses((status = 200, description = "The fencing token", body = FencingTokenResponse))
)]
pub(crate) async fn describe(
    State(services): State<Arc<Services>>,
    Path((topic, partition)): Path<(String, String)>,
    headers: HeaderMap,
) -> Result<Json<FencingTokenResponse>, Failure> {
    let topic = topics::topic_ref(&topic, &headers)?;
    let partition = parameters::partition(&partition)?;
    Ok(Json(response(services.client.query(DescribeFencingToken { topic, partition }).await?)))
}

fn response(fence: PartitionFence) -> FencingTokenResponse {
    FencingTokenResponse { token: fence.token, high_watermark: fence.high_watermark }
}
