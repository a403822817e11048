//! Moves a group or queue between the source of a mirror and this cluster.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::{Path, State};
use carnax_core::name::GroupName;
use carnax_frontend_mirror::Groups;
use carnax_frontend_mirror::Mirrors;
use carnax_frontend_services::Services;
use carnax_rpc::mirror::Place;
use http::{HeaderMap, StatusCode};
use serde::Deserialize;
use utoipa::ToSchema;

use super::{conflict, find};
use crate::body::read_document;
use crate::problem::Failure;

#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct MoveGroupRequest {
    /// A group or queue.
    #[schema(value_type = String)]
    group: GroupName,
    /// Whether to move it without the source, and so without its latest positions.
    #[serde(default)]
    force: bool,
}

/// Copies the positions of a stopped group a last time, and makes it active in this cluster.
#[utoipa::path(
    post, path = "/v1/mirrors/{mirror}/take", operation_id = "take_mirrored_group", tag = "mirrors", params(("mirror" = String, Path)),
    request_body = MoveGroupRequest, responses((status = 204, description = "The group is active in this cluster"))
)]
pub(crate) async fn take(
    State(services): State<Arc<Services>>,
    State(mirrors): State<Arc<Mirrors>>,
    Path(name): Path<String>,
    headers: HeaderMap,
    body: Body,
) -> Result<StatusCode, Failure> {
    Box::pin(move_group(&mirrors, &name, read_document(&services, body, &headers).await?, Place::Here)).await
}

/// Writes the positions of a stopped group to the source, and makes it active there.
#[utoipa::path(
    post, path = "/v1/mirrors/{mirror}/return", operation_id = "return_mirrored_group", tag = "mirrors", params(("mirror" = String, Path)),
    request_body = MoveGroupRequest, responses((status = 204, description = "The group is active at the source"))
)]
pub(crate) async fn give_back(
    State(services): State<Arc<Services>>,
    State(mirrors): State<Arc<Mirrors>>,
    Path(name): Path<String>,
    headers: HeaderMap,
    body: Body,
) -> Result<StatusCode, Failure> {
    Box::pin(move_group(&mirrors, &name, read_document(&services, body, &headers).await?, Place::Source))
        .await
}

async fn move_group(
    mirrors: &Mirrors,
    name: &str,
    MoveGroupRequest { group, force }: MoveGroupRequest,
    to: Place,
) -> Result<StatusCode, Failure> {
    let (status, topics, _) = find(mirrors, name).await?;
    let mirror = status.mirror;
    if !mirror.options.selects_group(group.as_str()) {
        return Err(conflict(format!("group {group} is not among the --groups of mirror {name}")).into());
    }
    if to == Place::Source && topics.iter().all(|topic| topic.stored.phase.is_promoted()) {
        return Err(conflict(format!(
            "mirror {name} has no following topics: go back with the opposite mirror"
        ))
        .into());
    }
    match to {
        _ if force => Groups::force(mirrors, mirror.id, &group, to).await?,
        Place::Here => Groups::open(mirrors, mirror).await?.take(&group).await?,
        _ => Groups::open(mirrors, mirror).await?.give_back(&group).await?,
    }
    Ok(StatusCode::NO_CONTENT)
}
