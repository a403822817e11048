//! Access tokens (`/v1/tokens`).

use serde::{Deserialize, Serialize};

use super::atomic::some;
use crate::access::{Grant, TokenId};
use crate::quota::Quotas;
use crate::time::Timestamp;

/// `POST /v1/tokens`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct CreateTokenRequest {
    /// A description of the owner and the purpose.
    #[serde(default)]
    pub description: String,
    /// The granted operations; at least one grant.
    pub grants: Vec<Grant>,
    /// Milliseconds until the token expires; absent: no expiry.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_in_ms: Option<u64>,
    /// Quotas of the token; default: no limits.
    #[serde(default)]
    pub quotas: Quotas,
}

/// `PATCH /v1/tokens/{id}`. Absent fields remain unchanged.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(default, deny_unknown_fields)]
pub struct AlterTokenRequest {
    /// The new description.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub description: Option<String>,
    /// The new grants.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub grants: Option<Vec<Grant>>,
    /// Milliseconds until the token expires; `null`: no expiry.
    #[serde(skip_serializing_if = "Option::is_none", deserialize_with = "some")]
    #[cfg_attr(feature = "openapi", schema(value_type = Option<u64>))]
    pub expires_in_ms: Option<Option<u64>>,
    /// The new quotas; replaces all previous ones.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub quotas: Option<Quotas>,
}

/// The response to `POST /v1/tokens`, the only one that contains the secret. `Debug` hides it.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct CreatedTokenResponse {
    /// The whole token, including the secret.
    pub token: String,
    /// The properties of the token.
    #[serde(flatten)]
    pub description: TokenDescription,
}

impl std::fmt::Debug for CreatedTokenResponse {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("CreatedTokenResponse").field("description", &self.description).finish_non_exhaustive()
    }
}

/// `GET /v1/tokens`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct TokensResponse {
    /// Tokens in order of their ids.
    pub tokens: Vec<TokenDescription>,
    /// Value of `after` for the next page; absent on the last page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next_after: Option<TokenId>,
}

/// `DELETE /v1/tokens/{id}`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct RevokedTokenResponse {
    /// The id of the revoked token.
    pub id: TokenId,
}

/// The properties of a token, without its secret.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct TokenDescription {
    /// The public id.
    pub id: TokenId,
    /// A description of the owner and the purpose.
    pub description: String,
    /// The granted operations.
    pub grants: Vec<Grant>,
    /// Log time of creation.
    pub created: Timestamp,
    /// Log time at which the token expires.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires: Option<Timestamp>,
    /// Log time of the last use, rounded to the hour; absent if never used.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_used: Option<Timestamp>,
    /// The quotas of the token.
    #[serde(default)]
    pub quotas: Quotas,
}
