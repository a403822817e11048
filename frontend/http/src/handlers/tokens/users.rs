//! `/v1/users`: passwords, quotas and usage of the principals that are not access tokens.

use std::sync::Arc;

use axum::Json;
use axum::body::Body;
use axum::extract::{Path, State};
use carnax_core::quota::Quotas;
use carnax_core::time::Timestamp;
use carnax_core::usage::Traffic;
use carnax_frontend_base::access::{Caller, ChangedUsers};
use carnax_frontend_services::Services;
use carnax_rpc::acl::USER_PREFIX;
use carnax_rpc::user::{
    AlterUsers, Mechanism, SCRAM_ITERATIONS, ScramCredential, UserChange, UserDescription, UserRefusal,
};
use http::{HeaderMap, StatusCode};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::backup::{BackupHeader, backup_header};
use crate::body::read_document;
use crate::parameters;
use crate::problem::Failure;

const PASSWORD_BYTES_MAX: usize = 1_024;

/// A list of users.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct UsersResponse {
    /// Sorted by name.
    users: Vec<UserResponse>,
}

/// A user that has a password or quotas, or has logged in.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct UserResponse {
    /// The name, without the prefix `User:`.
    name: String,
    /// The SCRAM mechanisms for which it has a password.
    #[schema(value_type = Vec<String>)]
    mechanisms: Vec<Mechanism>,
    /// The quotas, per second and frontend.
    quotas: Quotas,
    /// The time of the last use, with a precision of one hour.
    #[serde(skip_serializing_if = "Option::is_none")]
    last_used: Option<Timestamp>,
    /// The user's groups at the last login.
    groups: Vec<String>,
    /// Its traffic in this month.
    this_month: Traffic,
    /// Its traffic in the last month.
    last_month: Traffic,
    /// Whether it is disabled, or a group of its last login.
    disabled: bool,
}

/// Omitted fields are unchanged.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct AlterUserRequest {
    /// The password for both SCRAM mechanisms, PLAIN and Basic; 1 to 1,024 bytes.
    password: Option<String>,
    /// Replaces all quotas.
    quotas: Option<Quotas>,
}

/// Lists users with their usage.
#[utoipa::path(
    get, path = "/v1/users", operation_id = "list_users", tag = "access",
    responses((status = 200, description = "All users", body = UsersResponse))
)]
pub(crate) async fn list(State(services): State<Arc<Services>>) -> Result<Json<UsersResponse>, Failure> {
    services.usage.try_report().await;
    let users = services.client.users(false, services.clock.wall()).await?;
    let response =
        |UserDescription { principal, mechanisms, quotas, login, this_month, last_month, is_disabled }| {
            UserResponse {
                name: principal.replacen(USER_PREFIX, "", 1),
                mechanisms: mechanisms.into_iter().map(|(mechanism, _)| mechanism).collect(),
                quotas,
                last_used: login.as_ref().map(|login| login.time),
                groups: login.map_or_else(Vec::new, |login| login.groups),
                this_month,
                last_month,
                disabled: is_disabled,
            }
        };
    Ok(Json(UsersResponse { users: users.into_iter().map(response).collect() }))
}

/// Sets the password or the quotas of a user, which need not exist.
///
/// A new password ends the sessions of the former one within ten seconds.
#[utoipa::path(
    patch, path = "/v1/users/{user}", operation_id = "alter_user", tag = "access",
    params(("user" = String, Path, description = "The name, without User:")), request_body = AlterUserRequest,
    responses((status = 204, description = "The user was changed"))
)]
pub(crate) async fn alter(
    State(services): State<Arc<Services>>,
    Path(user): Path<String>,
    caller: Caller,
    headers: HeaderMap,
    body: Body,
) -> Result<(BackupHeader, StatusCode), Failure> {
    let AlterUserRequest { password, quotas } = read_document(&services, body, &headers).await?;
    let mut changes = Vec::from_iter(quotas.map(UserChange::SetQuotas));
    if let Some(password) = password {
        if !(1..=PASSWORD_BYTES_MAX).contains(&password.len()) {
            return Err(parameters::invalid(&format!(
                "invalid password: expected 1 to {PASSWORD_BYTES_MAX} bytes"
            ))
            .into());
        }
        let salt = format!("{:032x}", services.entropy.next_u128());
        let derive = |mechanism| {
            ScramCredential::of_password(
                mechanism,
                *SCRAM_ITERATIONS.start(),
                salt.as_bytes(),
                password.as_bytes(),
            )
        };
        changes.extend(Mechanism::ALL.map(derive).map(UserChange::SetCredential));
    }
    store(&services, &caller, &user, changes).await
}

/// Deletes the password and the quotas of a user, if it has any. Its ACLs stay.
#[utoipa::path(
    delete, path = "/v1/users/{user}", operation_id = "delete_user", tag = "access",
    params(("user" = String, Path, description = "The name, without User:")),
    responses((status = 204, description = "The user has no password and no quotas"))
)]
pub(crate) async fn delete(
    State(services): State<Arc<Services>>,
    Path(user): Path<String>,
    caller: Caller,
) -> Result<(BackupHeader, StatusCode), Failure> {
    let mut changes = Vec::from(Mechanism::ALL.map(UserChange::DeleteCredential));
    changes.push(UserChange::SetQuotas(Quotas::default()));
    store(&services, &caller, &user, changes).await
}

async fn store(
    services: &Services,
    caller: &Caller,
    user: &str,
    changes: Vec<UserChange>,
) -> Result<(BackupHeader, StatusCode), Failure> {
    let changes = changes.into_iter().map(|change| (format!("{USER_PREFIX}{user}"), change)).collect();
    let ChangedUsers { refusals, backup } =
        services.access.alter_users(caller, AlterUsers { changes }).await?;
    match refusals.into_iter().flatten().find(|refusal| *refusal != UserRefusal::NoCredential) {
        Some(refusal) => Err(parameters::invalid(&refusal.to_string()).into()),
        None => Ok((backup_header(backup), StatusCode::NO_CONTENT)),
    }
}
