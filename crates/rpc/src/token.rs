//! Access tokens.

use carnax_core::access::scram::ScramKeys;
use carnax_core::access::{Grant, TokenHash, TokenId};
use carnax_core::quota::Quotas;
use carnax_core::time::Timestamp;
use serde::{Deserialize, Serialize};

use crate::{KnownToken, TokenDescription};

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
    /// The keys for SCRAM logins. Below feature level 12, they are dropped.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keys: Option<ScramKeys>,
}

/// Returns what is needed to authenticate a token (linearizable read).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FindToken {
    /// `None` returns only the other fields of the reply.
    #[serde(default)]
    pub id: Option<TokenId>,
    /// False for frontends before version 0.4, which nodes recognize by it.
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

calls! {
    made by Frontends:
    CreateToken => TokenDescription;
    FindToken => TokenFound;
}
