//! Access tokens: grants and quotas, with the hash of each secret.
//!
//! Log time decides whether a token is valid. Expired tokens are kept until they are revoked, so that requests with
//! them get a specific error.
//!
//! Design: `docs/dev/design/access.md`.

mod account;
mod disabled;
mod logins;
pub(crate) mod principals;

use std::sync::Arc;

use carnax_core::access::scram::ScramKeys;
use carnax_core::access::{Grant, TokenHash, TokenId};
use carnax_core::error_code::ErrorCode;
use carnax_core::limits;
use carnax_core::problem::Problem;
use carnax_core::quota::Quotas;
use carnax_core::time::Timestamp;
use carnax_rpc::acl::{Permissions, USER_PREFIX};
use carnax_rpc::{AlterToken, CreateToken, KnownToken, TokenDescription, Validity};
use imbl::{OrdMap, Vector};

pub(crate) use self::account::Account;
use self::logins::Logins;
use self::principals::Principals;

/// A token without its secret.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Token {
    pub(crate) hash: TokenHash,
    /// Absent if the token was created below feature level 12.
    pub(crate) scram: Option<Arc<ScramKeys>>,
    pub(crate) description: Arc<str>,
    pub(crate) grants: Arc<[Grant]>,
    pub(crate) created: Timestamp,
    pub(crate) expires: Option<Timestamp>,
    pub(crate) last_used: Option<Timestamp>,
    pub(crate) quotas: Quotas,
}

/// All tokens, and the tables for the other principals.
#[derive(Debug, Clone, Default)]
pub(crate) struct Tokens {
    by_id: OrdMap<TokenId, Token>,
    /// The tokens that were ever in the settings of a leader, oldest first. None of them is created again.
    pub(crate) configured: Vector<(TokenId, TokenHash)>,
    /// The last of them, from the promotion of a standby until a leader names its own. It belongs to the former site.
    pub(crate) inherited: Option<TokenHash>,
    pub(crate) principals: Principals,
    pub(crate) logins: Logins,
}

impl Token {
    fn new(request: &CreateToken, scram: Option<&ScramKeys>, now: Timestamp) -> Self {
        Self {
            hash: request.hash,
            scram: scram.cloned().map(Arc::new),
            description: request.description.as_str().into(),
            grants: request.grants.as_slice().into(),
            created: now,
            expires: request.expires,
            last_used: None,
            quotas: request.quotas,
        }
    }

    pub(crate) fn describe(&self, id: &TokenId) -> TokenDescription {
        TokenDescription {
            id: id.clone(),
            description: self.description.to_string(),
            grants: self.grants.to_vec(),
            created: self.created,
            expires: self.expires,
            last_used: self.last_used,
            quotas: self.quotas,
        }
    }

    /// Whether it is a valid administrator token at a time.
    fn is_admin_at(&self, now: Timestamp) -> bool {
        self.expires.is_none_or(|expires| now < expires) && self.grants.iter().any(Grant::is_admin)
    }

    /// Checks the limits, which every stored token respects.
    pub(crate) fn is_valid(&self) -> bool {
        check(&self.description, &self.grants).is_ok()
            && self.scram.as_deref().is_none_or(ScramKeys::is_valid)
            && self.last_used.is_none_or(|used| self.created <= used)
    }
}

impl Tokens {
    /// All tokens, in order of ids.
    pub(crate) fn iter(&self) -> impl DoubleEndedIterator<Item = (&TokenId, &Token)> {
        self.by_id.iter()
    }

    pub(crate) fn after(&self, after: Option<&TokenId>) -> impl Iterator<Item = (&TokenId, &Token)> {
        use std::ops::Bound::{Excluded, Unbounded};
        let from = after.map_or(Unbounded, Excluded);
        self.by_id.range::<_, TokenId>((from, Unbounded))
    }

    pub(crate) fn len(&self) -> usize {
        self.by_id.len()
    }

    pub(crate) fn contains(&self, id: &TokenId) -> bool {
        self.by_id.contains_key(id)
    }

    /// Whether an id belongs to a token, or to a user that has logged in.
    pub(crate) fn has_account(&self, id: &TokenId) -> bool {
        self.contains(id) || self.logins.of_account(id).is_some()
    }

    /// Whether a principal is that of a token.
    pub(crate) fn has_principal(&self, principal: &str) -> bool {
        principal.strip_prefix(USER_PREFIX).is_some_and(|name| self.by_id.contains_key(name))
    }

    /// The permissions of a valid token, or of a user with the groups of its last login.
    pub(crate) fn permissions(&self, account: &TokenId, now: Timestamp) -> Permissions {
        if let Some(token) = self.by_id.get(account)
            && token.expires.is_none_or(|expires| now < expires)
        {
            let rules = self.principals.rules_of(&format!("{USER_PREFIX}{account}"), &[]);
            return Permissions { grants: token.grants.to_vec(), rules };
        }
        let rules = self
            .logins
            .of_account(account)
            .map(|(user, login)| self.principals.rules_of(user, &login.groups));
        Permissions { grants: Vec::new(), rules: rules.unwrap_or_default() }
    }

    pub(crate) fn known(&self, id: &TokenId) -> Option<KnownToken> {
        let token = self.by_id.get(id)?;
        Some(KnownToken { hash: token.hash, description: token.describe(id) })
    }

    pub(crate) fn scram_keys(&self, id: &TokenId) -> Option<&ScramKeys> {
        self.by_id.get(id)?.scram.as_deref()
    }

    /// Adds a token. Idempotent for the same id, hash and grants.
    pub(crate) fn create(
        &mut self,
        request: &CreateToken,
        scram: Option<&ScramKeys>,
        now: Timestamp,
    ) -> Result<TokenDescription, Problem> {
        check(&request.description, &request.grants)?;
        if !scram.is_none_or(ScramKeys::is_valid) {
            return Err(Problem::of(ErrorCode::InvalidValue)
                .with(|facts| facts.expected = Some("SCRAM keys".to_owned())));
        }
        if let Some(known) = self.by_id.get(&request.id) {
            if known.hash == request.hash && *known.grants == *request.grants {
                return Ok(known.describe(&request.id));
            }
            let detail = format_args!("a different token {} already exists", request.id);
            return Err(Problem::new(ErrorCode::Conflict, detail));
        }
        check_expiry(request.expires, now)?;
        let token = Token::new(request, scram, now);
        let has_admin = self.has_admin_at(now);
        if request.only_without_admin && has_admin {
            return Err(Problem::new(ErrorCode::Conflict, "an administrator token already exists"));
        }
        if !has_admin && !token.is_admin_at(now) {
            let detail = "the first token must be an administrator token, which is needed to create others";
            return Err(Problem::new(ErrorCode::InvalidValue, detail));
        }
        if self.by_id.len() >= limits::TOKENS_MAX {
            let detail = format_args!("too many tokens: limit {}", limits::TOKENS_MAX);
            let problem = Problem::new(ErrorCode::InvalidValue, detail);
            return Err(problem.with(|facts| facts.limit = Some(limits::TOKENS_MAX as u64)));
        }
        let description = token.describe(&request.id);
        self.by_id.insert(request.id.clone(), token);
        Ok(description)
    }

    /// Replaces the last configured token by a new one; a token that was configured before changes nothing.
    ///
    /// The first one is only recorded if there is an administrator: it may have been revoked before feature level 13.
    /// A valid token of another site is replaced too, but forgotten, so that it returns with that site.
    pub(crate) fn configure(&mut self, request: &CreateToken, now: Timestamp) -> Result<(), Problem> {
        if self.was_configured(request.hash) {
            self.inherited.take_if(|inherited| *inherited == request.hash);
            return Ok(());
        }
        if self.configured.len() >= limits::TOKENS_MAX {
            return Err(
                Problem::of(ErrorCode::TooLarge).with(|facts| facts.limit = Some(limits::TOKENS_MAX as u64))
            );
        }
        let mut tokens = self.clone();
        if !self.configured.is_empty() || self.enabled_admins(now).next().is_none() {
            if let Some((id, hash)) = self.configured.last()
                && self.by_id.get(id).is_some_and(|former| former.hash == *hash)
            {
                tokens.by_id.remove(id);
                if self.inherited.is_some() {
                    tokens.configured.pop_back();
                }
            }
            // The token of an application keeps its id, and the creation fails.
            let is_replaced =
                |known: &Token| known.hash != request.hash && known.grants.iter().any(Grant::is_admin);
            if self.by_id.get(&request.id).is_some_and(is_replaced) {
                tokens.by_id.remove(&request.id);
            }
            tokens.create(request, request.keys.as_ref(), now)?;
            // A new secret is the way back in after a lock-out.
            tokens.principals.disabled.remove(&format!("{USER_PREFIX}{}", request.id));
        }
        tokens.configured.push_back((request.id.clone(), request.hash));
        tokens.inherited = None;
        *self = tokens;
        Ok(())
    }

    /// Takes everything except the logins from a later state, with no time after `now`.
    pub(crate) fn adopt(&mut self, later: &Self, now: Timestamp) {
        let backdated = |(id, token): (&TokenId, &Token)| {
            let created = token.created.min(now);
            let last_used = token.last_used.map(|used| used.min(now));
            (id.clone(), Token { created, last_used, ..token.clone() })
        };
        let by_id = later.by_id.iter().map(backdated).collect();
        *self = Self { by_id, logins: self.logins.clone(), ..later.clone() };
    }

    pub(crate) fn last_configured(&self) -> Option<TokenHash> {
        self.configured.last().map(|(_, hash)| *hash)
    }

    pub(crate) fn was_configured(&self, hash: TokenHash) -> bool {
        self.configured.iter().any(|(_, known)| *known == hash)
    }

    /// Changes the fields that the request contains.
    pub(crate) fn alter(
        &mut self,
        request: &AlterToken,
        now: Timestamp,
    ) -> Result<TokenDescription, Problem> {
        let known = self.by_id.get(&request.id).ok_or_else(|| not_found(&request.id))?;
        let mut token = known.clone();
        if let Some(description) = &request.description {
            token.description = description.as_str().into();
        }
        if let Some(grants) = &request.grants {
            token.grants = grants.as_slice().into();
        }
        match request.valid {
            None => {}
            Some(Validity::Unlimited) => token.expires = None,
            Some(Validity::Until(expires)) => {
                check_expiry(Some(expires), now)?;
                token.expires = Some(expires);
            }
        }
        token.quotas = request.quotas.unwrap_or(token.quotas);
        check(&token.description, &token.grants)?;
        if known.is_admin_at(now) && !token.is_admin_at(now) {
            self.check_other_admin(&request.id, now)?;
        }
        let description = token.describe(&request.id);
        self.by_id.insert(request.id.clone(), token);
        Ok(description)
    }

    pub(crate) fn revoke(&mut self, id: &TokenId, now: Timestamp) -> Result<(), Problem> {
        let known = self.by_id.get(id).ok_or_else(|| not_found(id))?;
        if known.is_admin_at(now) {
            self.check_other_admin(id, now)?;
        }
        self.by_id.remove(id);
        Ok(())
    }

    fn has_admin_at(&self, now: Timestamp) -> bool {
        self.by_id.values().any(|token| token.is_admin_at(now))
    }

    /// The valid administrator tokens that are not disabled.
    fn enabled_admins(&self, now: Timestamp) -> impl Iterator<Item = &TokenId> {
        let admins = self.by_id.iter().filter(move |(_, token)| token.is_admin_at(now)).map(|(id, _)| id);
        admins.filter(|id| !self.principals.disabled.contains_key(&format!("{USER_PREFIX}{id}")))
    }

    /// Records the time of use with the precision of [`limits::TOKEN_USE_GRAIN`]; returns the recorded time.
    pub(crate) fn touch(&mut self, id: &TokenId, now: Timestamp) -> Result<Timestamp, Problem> {
        let token = self.by_id.get_mut(id).ok_or_else(|| not_found(id))?;
        match token.last_used {
            Some(used) if now.since(used) < limits::TOKEN_USE_GRAIN => Ok(used),
            _ => {
                token.last_used = Some(now);
                Ok(now)
            }
        }
    }

    /// Adds a token from a snapshot; returns false if it is out of order, invalid or above the limit.
    pub(crate) fn restore(&mut self, id: TokenId, token: Token) -> bool {
        let in_order = self.by_id.get_max().is_none_or(|(last, _)| *last < id);
        let is_accepted = in_order && token.is_valid() && self.by_id.len() < limits::TOKENS_MAX;
        if is_accepted {
            self.by_id.insert(id, token);
        }
        is_accepted
    }

    fn check_other_admin(&self, id: &TokenId, now: Timestamp) -> Result<(), Problem> {
        if self.enabled_admins(now).any(|other| other != id) {
            return Ok(());
        }
        let detail = "the last administrator token cannot be removed: create another one first";
        Err(Problem::new(ErrorCode::Conflict, detail))
    }
}

fn check(description: &str, grants: &[Grant]) -> Result<(), Problem> {
    let invalid = |detail: String, limit: usize| {
        Problem::new(ErrorCode::InvalidValue, detail).with(|facts| facts.limit = Some(limit as u64))
    };
    let max = limits::TOKEN_DESCRIPTION_BYTES_MAX;
    if description.len() > max {
        let detail = format!("token description too long: {} bytes, limit {max}", description.len());
        return Err(invalid(detail, max));
    }
    let max = limits::TOKEN_GRANTS_MAX;
    if grants.is_empty() || grants.len() > max {
        let detail = format!("number of grants out of range: {}, allowed 1 to {max}", grants.len());
        return Err(invalid(detail, max));
    }
    let checked = grants.iter().try_for_each(Grant::check);
    checked.map_err(|error| Problem::new(ErrorCode::InvalidValue, error))
}

fn check_expiry(expires: Option<Timestamp>, now: Timestamp) -> Result<(), Problem> {
    if expires.is_some_and(|expires| expires <= now) {
        return Err(Problem::new(ErrorCode::InvalidValue, "expiry of the token must be in the future"));
    }
    Ok(())
}

fn not_found(id: &TokenId) -> Problem {
    Problem::new(ErrorCode::TokenNotFound, format_args!("token {id} does not exist"))
}
