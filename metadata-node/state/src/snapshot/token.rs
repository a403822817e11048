//! Access tokens in a snapshot.

use std::sync::Arc;

use carnax_core::access::scram::ScramKeys;
use carnax_core::access::{Grant, TokenHash, TokenId};
use carnax_core::limits;
use carnax_core::quota::Quotas;
use carnax_core::time::Timestamp;
use serde::{Deserialize, Serialize};

use super::check::{Checked, require};
use crate::State;
use crate::share::Holding;
use crate::token::{Token, Tokens};

#[derive(Serialize, Deserialize)]
pub(super) struct TokenRow {
    id: TokenId,
    hash: TokenHash,
    description: String,
    grants: Vec<Grant>,
    created: Timestamp,
    expires: Option<Timestamp>,
    last_used: Option<Timestamp>,
    quotas: Quotas,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    scram: Option<ScramKeys>,
}

pub(super) type OwnerRow = (Holding, TokenId);
pub(super) type ConfiguredRow = (TokenId, TokenHash);

pub(super) fn rows(tokens: &Tokens) -> impl Iterator<Item = TokenRow> {
    tokens.iter().map(|(id, token)| {
        let Token { hash, scram, description, grants, created, expires, last_used, quotas } = token;
        TokenRow {
            id: id.clone(),
            hash: *hash,
            description: description.to_string(),
            grants: grants.to_vec(),
            created: *created,
            expires: *expires,
            last_used: *last_used,
            quotas: *quotas,
            scram: scram.as_deref().cloned(),
        }
    })
}

pub(super) fn add(state: &mut State, row: TokenRow) -> Checked {
    let TokenRow { id, hash, description, grants, created, expires, last_used, quotas, scram } = row;
    let is_past = created <= state.log_time && last_used.is_none_or(|used| used <= state.log_time);
    require(is_past, "an access token from the future")?;
    let token = Token {
        hash,
        scram: scram.map(Arc::new),
        description: description.into(),
        grants: grants.into(),
        created,
        expires,
        last_used,
        quotas,
    };
    require(state.tokens.restore(id, token), "access tokens out of order, invalid, or too many")
}

pub(super) fn add_configured(state: &mut State, row: ConfiguredRow) -> Checked {
    state.tokens.configured.push_back(row);
    require(state.tokens.configured.len() <= limits::TOKENS_MAX, "too many configured tokens")
}

pub(super) fn add_owner(state: &mut State, (holding, owner): OwnerRow) -> Checked {
    let amounts = state.amounts(&holding);
    require(
        !amounts.is_empty() && state.shares.owner(&holding).is_none(),
        "a holding that does not exist or has two owners",
    )?;
    state.shares.set(holding, &owner, amounts);
    Ok(())
}
