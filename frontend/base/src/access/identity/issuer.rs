//! A provider of JWTs.

use std::time::Duration;

use carnax_core::problem::Problem;
use carnax_platform::clock::Clock;

use super::jwt::Jwt;
use super::key_store::KeyStore;
use super::names::Names;
use crate::access::caller::Principal;
use crate::access::unauthenticated;

pub(super) struct Issuer {
    /// The claim `iss` of its tokens.
    pub(super) name: String,
    pub(super) audiences: Vec<String>,
    pub(super) clock_skew: Duration,
    pub(super) claims: Claims,
    pub(super) names: Names,
    pub(super) keys: KeyStore,
}

/// Where tokens name the user and its groups.
pub(super) enum Claims {
    Named { user: String, groups: String },
    ServiceAccount,
}

impl Issuer {
    /// Verifies a token that names this issuer. The principal may have expired.
    pub(super) async fn verify(&self, jwt: &Jwt<'_>, clock: &dyn Clock) -> Result<Principal, Problem> {
        jwt.check_audience(&self.audiences)?;
        let expires = jwt.time("exp")?.saturating_add(self.clock_skew);
        if jwt.claim("nbf").is_some() && jwt.time("nbf")? > clock.wall().saturating_add(self.clock_skew) {
            return Err(unauthenticated("JWT is not valid yet"));
        }
        self.keys.check_signature(jwt, clock).await?;
        let (user, groups) = self.claims.user_and_groups(jwt)?;
        self.names.principal(user, &groups, &self.name, expires)
    }
}

impl Claims {
    fn user_and_groups<'a>(&self, jwt: &'a Jwt<'_>) -> Result<(&'a str, Vec<&'a str>), Problem> {
        let Self::Named { user, groups } = self else {
            let account = jwt.text("sub")?.strip_prefix("system:serviceaccount:").unwrap_or_default();
            let (namespace, _) = account
                .split_once(':')
                .ok_or_else(|| unauthenticated("subject of the JWT is not a service account"))?;
            return Ok((account, vec![namespace]));
        };
        if user == "email"
            && jwt.claim("email_verified").is_some_and(|verified| verified != true && verified != "true")
        {
            return Err(unauthenticated("email address in the JWT is not verified"));
        }
        // Without the groups, their denies would not apply.
        if jwt.claim("_claim_names").is_some_and(|omitted| omitted.get(groups).is_some()) {
            return Err(unauthenticated(
                "JWT has only a reference to its groups: let the provider send fewer groups",
            ));
        }
        Ok((jwt.text(user)?, jwt.texts(groups)?))
    }
}
