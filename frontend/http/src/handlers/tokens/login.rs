//! `/v1/login` and `/v1/whoami`: signing in at an identity provider, and the result of any login.

use std::sync::Arc;

use axum::Json;
use axum::extract::{Request, State};
use axum::response::{IntoResponse, Response};
use carnax_core::access::Grant;
use carnax_core::http::content_type;
use carnax_frontend_base::access::identity::sign_in::{LoginRequest, LoginResponse, SignIn, SignInAttempt};
use carnax_frontend_base::access::{Caller, Evidence, Presented};
use carnax_frontend_base::iam;
use carnax_frontend_services::Services;
use http::Uri;
use http::header::CACHE_CONTROL;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::body::read_document_of;
use crate::problem::Failure;
use crate::{actions, parameters};

const LOGIN_BYTES_MAX: u64 = 32 * 1024;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct BeginQuery {
    redirect_uri: String,
}

#[derive(Serialize, ToSchema)]
struct SignInResponse {
    /// Absent if no provider offers a sign-in.
    #[serde(skip_serializing_if = "Option::is_none")]
    sign_in: Option<SignInAttempt>,
}

#[derive(Serialize, ToSchema)]
pub(crate) struct WhoamiResponse {
    /// `User:NAME`; absent if the caller is anonymous, and may do everything.
    #[serde(skip_serializing_if = "Option::is_none")]
    principal: Option<String>,
    groups: Vec<String>,
    /// The source of the identity: `token`, `password`, `certificate`, `iam`, or the issuer of a JWT.
    #[serde(skip_serializing_if = "Option::is_none")]
    provider: Option<String>,
    /// The end of the login, in milliseconds since 1970.
    #[serde(skip_serializing_if = "Option::is_none")]
    expires: Option<i64>,
    grants: Vec<Grant>,
    /// The ACLs of the user, its groups and `User:*`, as text.
    acls: Vec<String>,
}

impl WhoamiResponse {
    pub(super) fn of(caller: &Caller) -> Self {
        let principal = caller.principal();
        Self {
            principal: principal.map(|principal| principal.name.clone()),
            groups: principal.map(|principal| principal.groups.clone()).unwrap_or_default(),
            provider: principal
                .map(|principal| principal.provider.clone())
                .or_else(|| caller.iam().map(|_| iam::PROVIDER.to_owned())),
            expires: principal.and_then(|principal| Some(principal.expires?.millis())),
            grants: caller.grants().to_vec(),
            acls: caller.acls().map(ToString::to_string).collect(),
        }
    }
}

/// Begins a sign-in at the identity provider.
#[utoipa::path(
    get, path = "/v1/login", operation_id = "begin_login", tag = "access",
    params(("redirect_uri" = String, Query, description = "The URL to which the browser returns; it must be registered with the provider")),
    responses((status = 200, description = "The page to open, and the values to keep", body = SignInResponse))
)]
pub(crate) async fn begin(State(services): State<Arc<Services>>, uri: Uri) -> Result<Response, Failure> {
    let BeginQuery { redirect_uri } = parameters::query(&uri)?;
    let sign_in = match sign_in(&services) {
        Some(sign_in) => Some(sign_in.begin(&redirect_uri, &*services.entropy, &*services.clock).await?),
        None => None,
    };
    Ok(never_stored(SignInResponse { sign_in }))
}

/// Completes a sign-in, or renews its token.
#[utoipa::path(
    post, path = "/v1/login", operation_id = "complete_login", tag = "access", request_body = LoginRequest,
    responses((status = 200, description = "The token", body = LoginResponse))
)]
pub(crate) async fn complete(
    State(services): State<Arc<Services>>,
    request: Request,
) -> Result<Response, Failure> {
    let sign_in =
        sign_in(&services).ok_or_else(|| parameters::invalid("no provider in --identity has `sign_in`"))?;
    let _permit = sign_in.admit()?;
    let origin = actions::origin(&services, &request);
    let (head, body) = request.into_parts();
    let (request, _memory) =
        read_document_of(&services, body, &head.headers, LOGIN_BYTES_MAX, &[content_type::JSON]).await?;
    let login = sign_in.complete(&request, &*services.clock).await;
    let caller = match &login {
        Ok(login) => services.access.authenticate(Presented::Evidence(Evidence::of_jwt(&login.token))).await,
        Err(problem) => Err(problem.clone()),
    };
    match services.witness(origin, caller).await {
        // The code or refresh token is used up, so an outage must not discard the result. Each request verifies it anyway.
        Err(problem) if !problem.code.retryable() => Err(Failure(problem)),
        _ => Ok(never_stored(login?)),
    }
}

/// Describes the caller and its permissions.
#[utoipa::path(
    get, path = "/v1/whoami", operation_id = "whoami", tag = "access",
    responses((status = 200, description = "The caller", body = WhoamiResponse))
)]
pub(crate) async fn whoami(caller: Caller) -> Json<WhoamiResponse> {
    Json(WhoamiResponse::of(&caller))
}

fn sign_in(services: &Services) -> Option<Arc<SignIn>> {
    services.access.providers.as_ref()?.sign_in()
}

pub(super) fn never_stored(body: impl Serialize) -> Response {
    ([(CACHE_CONTROL, "no-store")], Json(body)).into_response()
}
