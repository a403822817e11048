//! `/v1/disabled-principals`: users, groups and access tokens that are locked out.

use std::sync::Arc;

use axum::Json;
use axum::body::Body;
use axum::extract::{Path, State};
use carnax_core::time::Timestamp;
use carnax_frontend_base::access::Caller;
use carnax_frontend_services::Services;
use carnax_rpc::acl::{Disabled, ListDisabled};
use http::{HeaderMap, StatusCode};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::backup::{BackupHeader, backup_header};
use crate::body::read_document;
use crate::problem::Failure;

/// A list of disabled principals.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct DisabledPrincipalsResponse {
    /// Sorted by principal.
    principals: Vec<DisabledPrincipal>,
}

/// A principal that cannot log in.
#[derive(Debug, Serialize, ToSchema)]
struct DisabledPrincipal {
    /// `User:NAME` or `Group:NAME`.
    principal: String,
    /// When it was disabled.
    since: Timestamp,
    /// The note of the administrator; may be empty.
    reason: String,
}

/// Why a principal is disabled.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct DisableRequest {
    /// A note for administrators, of at most 256 bytes.
    #[serde(default)]
    reason: String,
}

/// Lists the disabled principals.
#[utoipa::path(
    get, path = "/v1/disabled-principals", operation_id = "list_disabled_principals", tag = "access",
    responses((status = 200, description = "All disabled principals", body = DisabledPrincipalsResponse))
)]
pub(crate) async fn list(
    State(services): State<Arc<Services>>,
) -> Result<Json<DisabledPrincipalsResponse>, Failure> {
    let listed = services.client.query(ListDisabled {}).await?.principals.into_iter();
    let row = |(principal, Disabled { since, reason })| DisabledPrincipal { principal, since, reason };
    Ok(Json(DisabledPrincipalsResponse { principals: listed.map(row).collect() }))
}

/// Locks a principal out, which need not exist.
///
/// All frontends reject it within ten seconds, and end its sessions. Returns 409 if no administrator might remain.
#[utoipa::path(
    put, path = "/v1/disabled-principals/{principal}", operation_id = "disable_principal", tag = "access",
    params(("principal" = String, Path, description = "User:NAME, Group:NAME, or User:ID for an access token")),
    request_body = DisableRequest,
    responses((status = 204, description = "The principal is disabled"))
)]
pub(crate) async fn disable(
    State(services): State<Arc<Services>>,
    Path(principal): Path<String>,
    caller: Caller,
    headers: HeaderMap,
    body: Body,
) -> Result<(BackupHeader, StatusCode), Failure> {
    let DisableRequest { reason } = read_document(&services, body, &headers).await?;
    let backup = services.access.set_disabled(&caller, &principal, Some(reason)).await?;
    Ok((backup_header(backup), StatusCode::NO_CONTENT))
}

/// Lets a principal log in again, with the credentials and permissions that it has.
#[utoipa::path(
    delete, path = "/v1/disabled-principals/{principal}", operation_id = "enable_principal", tag = "access",
    params(("principal" = String, Path, description = "User:NAME, Group:NAME, or User:ID for an access token")),
    responses((status = 204, description = "The principal is not disabled"))
)]
pub(crate) async fn enable(
    State(services): State<Arc<Services>>,
    Path(principal): Path<String>,
    caller: Caller,
) -> Result<(BackupHeader, StatusCode), Failure> {
    let backup = services.access.set_disabled(&caller, &principal, None).await?;
    Ok((backup_header(backup), StatusCode::NO_CONTENT))
}
