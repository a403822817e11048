//! `/v1/tokens`: access tokens.

pub(crate) mod disabled;
pub(crate) mod users;

pub(crate) mod explain;
pub(crate) mod login;

use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use axum::body::Body;
use axum::extract::{Path, State};
use axum::response::{IntoResponse, Response};
use carnax_core::access::scram::ScramKeys;
use carnax_core::access::{Token, TokenId};
use carnax_core::http::{
    AlterTokenRequest, CreateTokenRequest, CreatedTokenResponse, RevokedTokenResponse, TokensResponse,
};
use carnax_core::limits;
use carnax_core::problem::Problem;
use carnax_core::time::Timestamp;
use carnax_frontend_base::access::Caller;
use carnax_frontend_base::audit::Change;
use carnax_frontend_services::Services;
use carnax_rpc::{AlterToken, CreateToken, FindToken, ListTokens, RevokeToken, TokenDescription, Validity};
use http::header::CACHE_CONTROL;
use http::{HeaderMap, HeaderValue, StatusCode, Uri};
use serde::Deserialize;

use crate::backup::{BackupHeader, backup_header};
use crate::body::read_document;
use crate::parameters;
use crate::problem::Failure;

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct ListQuery {
    after: Option<String>,
    limit: Option<u32>,
}

/// Lists access tokens, sorted by id, without their secrets.
#[utoipa::path(
    get, path = "/v1/tokens", operation_id = "list_tokens", tag = "access",
    params(("after" = Option<String>, Query), ("limit" = Option<u32>, Query)),
    responses((status = 200, description = "A page of tokens", body = TokensResponse))
)]
pub(crate) async fn list(
    State(services): State<Arc<Services>>,
    uri: Uri,
) -> Result<Json<TokensResponse>, Failure> {
    let ListQuery { after, limit } = parameters::query(&uri)?;
    let after = after.as_deref().map(token_id).transpose()?;
    let limit = parameters::limit(limit, limits::TOKENS_PAGE_MAX, limits::TOKENS_PAGE_MAX)?;
    let page = services.client.query(ListTokens { after, limit }).await?;
    let next_after = page.tokens.last().filter(|_| page.more).map(|token| token.id.clone());
    Ok(Json(TokensResponse { tokens: page.tokens, next_after }))
}

/// Creates an access token.
///
/// The secret is returned only in this response. The first token must grant `admin` on the cluster. Its response takes
/// four seconds, after which no frontend accepts requests without credentials. If the response is lost, the token may exist:
/// list the tokens and revoke it.
#[utoipa::path(
    post, path = "/v1/tokens", operation_id = "create_token", tag = "access", request_body = CreateTokenRequest,
    responses((status = 201, description = "The token with its secret", body = CreatedTokenResponse))
)]
pub(crate) async fn create(
    State(services): State<Arc<Services>>,
    caller: Caller,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, Failure> {
    let request: CreateTokenRequest = read_document(&services, body, &headers).await?;
    let random = || services.entropy.next_u128();
    let token = Token::from_random(random(), [random(), random()]);
    let change = Change::new("token.create", format_args!("token/{}", token.id())).with(&request);
    let expires = match request.expires_in_ms {
        Some(millis) => Some(in_future(&services, millis).await?),
        None => None,
    };
    let command = CreateToken {
        id: token.id().clone(),
        hash: token.hash(),
        description: request.description,
        grants: request.grants,
        expires,
        quotas: request.quotas,
        only_without_admin: false,
        keys: Some(ScramKeys::of(&token)),
    };
    let create = Box::pin(services.access.create_token(&caller, command));
    let (description, backup) = services.change(&caller, change, create).await?;
    let created = CreatedTokenResponse { token: token.reveal(), description };
    let never_stored = [(CACHE_CONTROL, HeaderValue::from_static("no-store"))];
    Ok((StatusCode::CREATED, never_stored, backup_header(backup), Json(created)).into_response())
}

/// Changes an access token.
///
/// Omitted fields and the secret are unchanged.
#[utoipa::path(
    patch, path = "/v1/tokens/{token}", operation_id = "alter_token", tag = "access", params(("token" = String, Path, description = "Token id")),
    request_body = AlterTokenRequest,
    responses((status = 200, description = "The changed token", body = TokenDescription))
)]
pub(crate) async fn alter(
    State(services): State<Arc<Services>>,
    Path(token): Path<String>,
    caller: Caller,
    headers: HeaderMap,
    body: Body,
) -> Result<(BackupHeader, Json<TokenDescription>), Failure> {
    let id = token_id(&token)?;
    let request: AlterTokenRequest = read_document(&services, body, &headers).await?;
    services.access.check_enforced(&caller)?;
    let valid = match request.expires_in_ms {
        None => None,
        Some(None) => Some(Validity::Unlimited),
        Some(Some(millis)) => Some(Validity::Until(in_future(&services, millis).await?)),
    };
    let AlterTokenRequest { description, grants, quotas, .. } = request;
    let command = AlterToken { id, description, grants, valid, quotas };
    let altered = services.client.idempotent_command(command).await?;
    Ok((backup_header(services.client.wait_for_backup().await), Json(altered)))
}

/// Revokes an access token.
///
/// All frontends reject it within ten seconds. A restore keeps the revocation, unless the response has the header
/// `Carnax-Backup: pending`.
#[utoipa::path(
    delete, path = "/v1/tokens/{token}", operation_id = "revoke_token", tag = "access", params(("token" = String, Path, description = "Token id")),
    responses((status = 200, description = "The revoked token", body = RevokedTokenResponse))
)]
pub(crate) async fn revoke(
    State(services): State<Arc<Services>>,
    Path(token): Path<String>,
    caller: Caller,
) -> Result<(BackupHeader, Json<RevokedTokenResponse>), Failure> {
    services.access.check_enforced(&caller)?;
    let id = token_id(&token)?;
    let revoked = services.client.command(RevokeToken { id }).await?;
    Ok((
        backup_header(services.client.wait_for_backup().await),
        Json(RevokedTokenResponse { id: revoked.id }),
    ))
}

/// Parses a token id. A whole token is rejected, because its secret would appear in the logs of proxies.
fn token_id(text: &str) -> Result<TokenId, Problem> {
    text.parse().map_err(|_| {
        parameters::invalid("invalid token id: expected the part of the token between the two underscores")
    })
}

/// The log time after a duration from now.
async fn in_future(services: &Services, millis: u64) -> Result<Timestamp, Problem> {
    let now = services.client.query(FindToken::new(None)).await?.log_time;
    Ok(now.saturating_add(Duration::from_millis(millis)))
}
