//! Access tokens.

pub(super) mod principals;

use carnax_core::access::TokenHash;
use carnax_core::limits;
use carnax_core::problem::Problem;
use carnax_rpc::{FindScramKeys, FindToken, ListTokens, ScramKeysFound, TokenFound, TokenPage};

use super::page_limit;
use crate::State;

/// Lists tokens in order of ids.
///
/// # Errors
/// `invalid_value` for a limit outside `1..=TOKENS_PAGE_MAX`.
pub fn list_tokens(state: &State, request: &ListTokens) -> Result<TokenPage, Problem> {
    let limit = page_limit(request.limit, limits::TOKENS_PAGE_MAX)?;
    let mut tokens = state.tokens.after(request.after.as_ref());
    let page = tokens.by_ref().take(limit).map(|(id, token)| token.describe(id)).collect();
    Ok(TokenPage { tokens: page, more: tokens.next().is_some() })
}

/// Whether the state already knows that a token is, or was, in the settings of a leader at this site.
pub fn was_configured(state: &State, hash: TokenHash) -> bool {
    state.tokens.was_configured(hash) && state.tokens.inherited != Some(hash)
}

/// Returns what is needed to verify a SCRAM login with a token.
pub fn find_scram_keys(state: &State, request: &FindScramKeys) -> ScramKeysFound {
    ScramKeysFound { keys: state.tokens.scram_keys(&request.id).cloned() }
}

/// Returns what is needed to authenticate a request with a token.
pub fn find_token(state: &State, request: &FindToken) -> TokenFound {
    TokenFound {
        token: request.id.as_ref().and_then(|id| state.tokens.known(id)),
        count: state.tokens.len() as u64,
        log_time: state.log_time,
        revision: Some(state.tokens.principals.revision).filter(|revision| *revision > 0),
    }
}
