//! Access tokens: administration and authentication.

use carnax_core::access::scram::ScramKeys;
use carnax_core::access::{Grant, TokenHash};
use carnax_core::name::TokenId;
use carnax_core::quota::Quotas;
use carnax_core::time::Timestamp;
use serde::{Deserialize, Serialize};

use crate::TokenDescription;

/// Creates a token. Only the hash of the secret is sent.
///
/// Idempotent: returns an existing token that is equal and has the same hash; another token with the id is `conflict`.
/// The first token of a cluster must be an admin token, because without one no further token could be created.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CreateToken {
    pub id: TokenId,
    pub hash: TokenHash,
    /// A description of the owner and the purpose.
    #[serde(default)]
    pub description: String,
    pub grants: Vec<Grant>,
    /// Log time at which the token expires; `None` for no expiry.
    #[serde(default)]
    pub expires: Option<Timestamp>,
    #[serde(default)]
    pub quotas: Quotas,
    /// Whether to create the token only if there is no valid admin token; used to create the first token of a cluster.
    #[serde(default)]
    pub only_without_admin: bool,
    /// The keys for SCRAM logins.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keys: Option<ScramKeys>,
}

/// Changes a token. Absent fields and the secret remain unchanged.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AlterToken {
    /// The token id.
    pub id: TokenId,
    /// The new description.
    #[serde(default)]
    pub description: Option<String>,
    /// The new grants.
    #[serde(default)]
    pub grants: Option<Vec<Grant>>,
    /// The new expiry.
    #[serde(default)]
    pub valid: Option<Validity>,
    /// The new quotas; replaces all previous ones.
    #[serde(default)]
    pub quotas: Option<Quotas>,
}

/// The expiry of a token.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Validity {
    /// No expiry.
    Unlimited,
    /// The token expires at this log time.
    Until(Timestamp),
}

/// Revokes and deletes a token. The last valid admin token cannot be revoked.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RevokeToken {
    /// The token id.
    pub id: TokenId,
}

/// The reply to [`RevokeToken`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RevokedToken {
    /// The id of the revoked token.
    pub id: TokenId,
}

/// Records the use of a token, with a precision of [one hour](carnax_core::limits::TOKEN_USE_GRAIN).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TouchToken {
    /// The token id.
    pub id: TokenId,
}

/// The reply to [`TouchToken`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct TokenTouched {
    /// Log time of the last use, rounded to the hour.
    pub last_used: Timestamp,
}

/// Lists tokens in order of their ids (linearizable read).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListTokens {
    /// Returns only ids after this one.
    #[serde(default)]
    pub after: Option<TokenId>,
    /// Page size, 1 to 1,000.
    pub limit: u32,
}

/// A page of tokens.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TokenPage {
    /// Tokens in order of their ids.
    pub tokens: Vec<TokenDescription>,
    /// Whether there are more tokens.
    pub more: bool,
}

/// Returns what is needed to authenticate a token (linearizable read).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FindToken {
    /// `None` returns only the other fields of the reply.
    #[serde(default)]
    pub id: Option<TokenId>,
    /// Always true. Nodes of release 0.7 refuse the call without it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub checks_acls: bool,
}

impl FindToken {
    pub fn new(id: Option<TokenId>) -> Self {
        Self { id, checks_acls: true }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TokenFound {
    /// `None` if it does not exist or was revoked.
    pub token: Option<KnownToken>,
    /// Number of tokens in the cluster. Without tokens, a frontend can accept unauthenticated requests.
    pub count: u64,
    /// Current log time, used to check the expiry.
    pub log_time: Timestamp,
    /// The revision of ACLs and users; `None` if they were never changed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revision: Option<u64>,
}

/// Returns the keys for a SCRAM login (linearizable read).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FindScramKeys {
    /// The token id.
    pub id: TokenId,
}

/// The reply to [`FindScramKeys`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScramKeysFound {
    /// The keys; `None` if the token does not exist or has none.
    pub keys: Option<ScramKeys>,
}

/// A token with the hash of its secret.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KnownToken {
    /// The hash of the secret.
    pub hash: TokenHash,
    /// All other properties.
    pub description: TokenDescription,
}

calls! {
    made by Frontends:
    CreateToken => TokenDescription;
    AlterToken => TokenDescription;
    RevokeToken => RevokedToken;
    TouchToken => TokenTouched;
    ListTokens => TokenPage;
    FindToken => TokenFound;
    FindScramKeys => ScramKeysFound;
}
