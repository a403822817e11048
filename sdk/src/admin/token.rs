//! Access tokens.

use std::time::Duration;

use carnax_core::access::{Grant, TokenId};
use carnax_core::http::{
    AlterTokenRequest, CreateTokenRequest, CreatedTokenResponse, TokenDescription, TokensResponse,
};
use carnax_core::quota::Quotas;
use http::Method;

use super::Admin;
use crate::error::RequestError;
use crate::transport::{ApiRequest, parse};

/// The properties of a new access token. By default, it has no description, no expiry and no quotas.
///
/// ```
/// use carnax::admin::{Grant, NewToken};
///
/// let grant: Grant = "read:topic/orders*".parse()?;
/// let token = NewToken::new([grant]).description("billing").expires_in(std::time::Duration::from_secs(30 * 86_400));
/// # let _ = token;
/// # Ok::<_, carnax::admin::InvalidGrant>(())
/// ```
#[derive(Debug, Clone)]
pub struct NewToken {
    request: CreateTokenRequest,
}

impl NewToken {
    /// Creates a description of a token with these grants. At least one is required.
    pub fn new(grants: impl IntoIterator<Item = Grant>) -> Self {
        let request = CreateTokenRequest {
            description: String::new(),
            grants: grants.into_iter().collect(),
            expires_in_ms: None,
            quotas: Quotas::default(),
        };
        Self { request }
    }

    /// Sets the description, such as the owner and the purpose, at most 256 bytes.
    #[must_use]
    pub fn description(mut self, description: impl Into<String>) -> Self {
        self.request.description = description.into();
        self
    }

    /// Sets the time until the token expires (default: never).
    #[must_use]
    pub fn expires_in(mut self, time: Duration) -> Self {
        self.request.expires_in_ms = Some(millis(time));
        self
    }

    /// Sets the quotas (default: none). Each frontend enforces them separately.
    #[must_use]
    pub fn quotas(mut self, quotas: Quotas) -> Self {
        self.request.quotas = quotas;
        self
    }
}

/// Changes to an access token. The secret and all other properties keep their values.
#[derive(Debug, Clone, Default)]
pub struct AlterToken {
    request: AlterTokenRequest,
}

impl AlterToken {
    /// Replaces the description.
    #[must_use]
    pub fn description(mut self, description: impl Into<String>) -> Self {
        self.request.description = Some(description.into());
        self
    }

    /// Replaces all grants.
    #[must_use]
    pub fn grants(mut self, grants: impl IntoIterator<Item = Grant>) -> Self {
        self.request.grants = Some(grants.into_iter().collect());
        self
    }

    /// Sets the time from now until the token expires, or removes the expiry.
    #[must_use]
    pub fn expires_in(mut self, time: Option<Duration>) -> Self {
        self.request.expires_in_ms = Some(time.map(millis));
        self
    }

    /// Replaces all quotas.
    #[must_use]
    pub fn quotas(mut self, quotas: Quotas) -> Self {
        self.request.quotas = Some(quotas);
        self
    }
}

/// Access tokens. All calls require an administrator's token.
impl Admin {
    /// Creates an access token. The response is the only place where its secret appears.
    ///
    /// Not repeated if the outcome is unknown. In this case, [`tokens`](Self::tokens) may list a token with an unknown
    /// secret.
    ///
    /// # Errors
    /// `invalid_value` for invalid grants, or if the first token of the cluster is not an administrator's; any other
    /// [`RequestError`].
    pub async fn create_token(&self, token: &NewToken) -> Result<CreatedTokenResponse, RequestError> {
        let request = ApiRequest::new(Method::POST, "/v1/tokens").json(&token.request)?;
        self.send(&request, false).await?.json()
    }

    /// Lists all tokens in order of their ids, without their secrets.
    ///
    /// # Errors
    /// Any [`RequestError`].
    pub async fn tokens(&self) -> Result<Vec<TokenDescription>, RequestError> {
        let mut tokens = Vec::new();
        let mut path = "/v1/tokens".to_owned();
        loop {
            let page: TokensResponse = self.send(&ApiRequest::new(Method::GET, &path), true).await?.json()?;
            tokens.extend(page.tokens);
            match page.next_after {
                Some(after) => path = format!("/v1/tokens?after={after}"),
                None => return Ok(tokens),
            }
        }
    }

    /// Changes a token. All frontends apply the change within 10 seconds.
    ///
    /// # Errors
    /// `token_not_found`; `conflict` for the last administrator's token; any other [`RequestError`].
    pub async fn alter_token(&self, id: &str, change: &AlterToken) -> Result<TokenDescription, RequestError> {
        let request = token_request(Method::PATCH, id)?.json(&change.request)?;
        self.send(&request, true).await?.json()
    }

    /// Revokes a token. All frontends reject it within 10 seconds.
    ///
    /// Not repeated if the outcome is unknown, because the repeated request would fail after a success.
    ///
    /// # Errors
    /// `token_not_found`; `conflict` for the last administrator's token; any other [`RequestError`].
    pub async fn revoke_token(&self, id: &str) -> Result<(), RequestError> {
        self.send(&token_request(Method::DELETE, id)?, false).await.map(drop)
    }
}

fn token_request(method: Method, id: &str) -> Result<ApiRequest, RequestError> {
    let id: TokenId = parse(id)?;
    Ok(ApiRequest::new(method, format!("/v1/tokens/{id}")))
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}
