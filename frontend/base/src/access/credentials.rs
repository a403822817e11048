//! What a caller proves its identity with: an access token, a SCRAM login with one, or a URL that was signed with one.

use carnax_core::access::{self, Grant, Names, ReadSignature, ReadUrl, Token, TokenHash};
use carnax_core::limits;
use carnax_core::name::TokenId;
use carnax_core::problem::Problem;
use carnax_core::time::Timestamp;
use carnax_rpc::acl::{Operation, Permissions, Resource};

use super::unauthenticated;

#[derive(Debug, Clone)]
pub(super) enum Credentials {
    Token(Token),
    /// The caller has proved that it knows the secret with this hash.
    Proven {
        id: TokenId,
        hash: TokenHash,
    },
    Url(SignedRead),
}

/// A signed URL whose signature is not verified yet.
#[derive(Debug, Clone)]
pub struct SignedRead {
    pub url: ReadUrl,
    pub signature: ReadSignature,
}

impl Credentials {
    pub(super) fn token(&self) -> &TokenId {
        match self {
            Self::Token(token) => token.id(),
            Self::Proven { id, .. } => id,
            Self::Url(read) => read.signature.token(),
        }
    }

    /// Whether the secret, or the signature, belongs to the token with this hash.
    pub(super) fn match_hash(&self, hash: &TokenHash) -> bool {
        match self {
            Self::Token(token) => hash.is_of(token),
            Self::Proven { hash: proven, .. } => proven == hash,
            Self::Url(SignedRead { url, signature }) => url.is_signed_by(signature, hash),
        }
    }

    /// The error for an unknown token, and for credentials that do not match it.
    pub(super) fn refusal(&self) -> Problem {
        unauthenticated(match self {
            Self::Token(_) | Self::Proven { .. } => "access token unknown or revoked",
            Self::Url(_) => "invalid signature of the URL, or its access token is unknown or revoked",
        })
    }

    /// # Errors
    /// `unauthenticated` if a URL has expired, or is valid for too long.
    pub(super) fn check_expiry(&self, now: Timestamp) -> Result<(), Problem> {
        let Self::Url(SignedRead { url, .. }) = self else { return Ok(()) };
        if url.expires <= now {
            return Err(unauthenticated("signed URL has expired"));
        }
        if url.expires > now.saturating_add(limits::READ_URL_EXPIRY_MAX) {
            let days = limits::READ_URL_EXPIRY_MAX.as_secs() / (24 * 60 * 60);
            return Err(unauthenticated(&format!(
                "signed URL expires too late: at most {days} days from now"
            )));
        }
        Ok(())
    }

    /// The permissions of the caller. A URL permits only reading its topic, if the token may read it.
    pub(super) fn permissions(&self, of_token: Permissions) -> Permissions {
        let Self::Url(SignedRead { url, .. }) = self else { return of_token };
        let topic = url.topic.as_str();
        if !of_token.decide(Operation::Read, Resource::Topic(topic)).is_allowed() {
            return Permissions::default();
        }
        let topics = Some(Names::Name(topic.to_owned()));
        let grant =
            Grant { operations: [access::Operation::Read].into(), topics, groups: None, cluster: false };
        Permissions { grants: vec![grant], rules: Vec::new() }
    }
}
