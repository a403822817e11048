//! Authentication and authorization.
//!
//! Requests contain an access token in the `Authorization` header. The frontend queries the token from the metadata
//! cluster and caches it for [`CACHE_TTL`], or for a few seconds longer while no metadata node answers. A revoked token
//! is therefore rejected everywhere within ten seconds, also by open streams. If a token cannot be verified, the
//! request is rejected, unless it asks for the [metrics or the status](Access::authenticate_for_diagnosis) of an outage.
//!
//! A session keeps what it has logged in with, and [verifies it again](Access::reauthenticate). It therefore ends with its
//! credential, and when its principal is disabled.
//!
//! JWTs and client certificates are verified by [`identity`]. In Lambda, AWS verifies [IAM callers](crate::iam).
//!
//! The route table of the HTTP API contains the permission for each route. Handlers check the permissions
//! for resources in the body with the [`Caller`].
//!
//! Design: `docs/dev/design/access.md`.

pub mod admission;
mod caller;
mod changes;
mod claimed;
mod credentials;
mod evidence;
mod explain;
mod iam_callers;
pub mod identity;
pub mod memory;
mod presented;
mod rights;
mod schema_readers;
mod scram;
mod token_cache;
mod users;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use carnax_core::error_code::ErrorCode;
use carnax_core::problem::Problem;
use carnax_core::quota::Quotas;
use carnax_platform::clock::Clock;
use carnax_rpc::acl::{Permissions, USER_PREFIX};
use carnax_rpc::{KnownToken, TouchToken};
use futures::future::BoxFuture;
use tokio::time::{sleep, timeout};

use crate::config::TokenRequirement;
use crate::health::{Health, Status};
use crate::iam::IamPolicy;
use crate::metadata_client::MetadataClient;
use crate::metrics::Metrics;
use crate::quota::QuotaLimiter;
use caller::{Identity, Known, Principal, Proof};
use claimed::claimed_by;
use credentials::Credentials;
use identity::Providers;
use rights::RightsCache;
use token_cache::{CachedToken, TokenCache};

pub use caller::Caller;
pub use claimed::take_claimed;
pub use credentials::SignedRead;
pub use evidence::Evidence;
pub use explain::Explanation;
pub use presented::Presented;
pub use scram::{ScramClaim, ScramProof};
pub use token_cache::CACHE_TTL;
pub use users::admin::{ChangedUsers, Standing};

/// Timeout for recording that a token was used. A failure has no effect on the request.
const TOUCH_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a request for metrics or the status waits for its token while no metadata leader is reachable.
const DIAGNOSIS_TIMEOUT: Duration = Duration::from_millis(500);
const NO_PROVIDERS: &str = "JWT refused: the frontend has no --identity file";

/// Why credentials are checked. Only a request is recorded as their last use.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Purpose {
    Request,
    Explanation,
}

#[derive(Debug)]
pub struct Access {
    requirement: TokenRequirement,
    pub providers: Option<Arc<Providers>>,
    iam: IamPolicy,
    client: Arc<MetadataClient>,
    clock: Arc<dyn Clock>,
    tokens: TokenCache,
    rights: RightsCache,
    quotas: Arc<QuotaLimiter>,
    metrics: Arc<Metrics>,
}

impl Access {
    pub fn new(
        requirement: TokenRequirement,
        providers: Option<Arc<Providers>>,
        iam: IamPolicy,
        client: Arc<MetadataClient>,
        clock: Arc<dyn Clock>,
        quotas: Arc<QuotaLimiter>,
        metrics: Arc<Metrics>,
    ) -> Self {
        let tokens = TokenCache::new(Arc::clone(&client), Arc::clone(&clock), Arc::clone(&metrics));
        let rights = RightsCache::new(Arc::clone(&client), Arc::clone(&clock));
        Self { requirement, providers, iam, client, clock, tokens, rights, quotas, metrics }
    }

    /// Authenticates a request.
    ///
    /// # Errors
    /// `unauthenticated` if the credentials are invalid, or missing although required; `no_quorum` or `unavailable` if they
    /// cannot be verified.
    pub async fn authenticate(&self, presented: Presented) -> Result<Caller, Problem> {
        self.counted(match presented {
            Presented::Nothing => self.anonymous(self.requirement).await,
            Presented::Invalid(reason) => Err(unauthenticated(reason)),
            Presented::Token(token) => self.verify(Credentials::Token(token)).await,
            Presented::Evidence(evidence) => self.verify_evidence(evidence).await,
            Presented::Iam(caller) => self.admit_iam(caller).await,
            Presented::Password { user, password } => {
                return self.authenticate_password(&user, &password).await;
            }
        })
    }

    /// Authenticates a client that cannot omit its token, such as DuckDB: where access is open, a text that is no access
    /// token counts as none.
    ///
    /// # Errors
    /// As [`authenticate`](Self::authenticate).
    pub async fn authenticate_leniently(&self, presented: Presented) -> Result<Caller, Problem> {
        let is_ignored = !matches!(presented, Presented::Token(_) | Presented::Iam(_) | Presented::Nothing)
            && self.anonymous(self.requirement).await.is_ok();
        self.authenticate(if is_ignored { Presented::Nothing } else { presented }).await
    }

    /// Authenticates a request for metrics or the status of the cluster. They are needed most while no metadata leader is
    /// reachable, so the last known state of the tokens applies then.
    ///
    /// # Errors
    /// As [`authenticate`](Self::authenticate).
    pub async fn authenticate_for_diagnosis(
        &self,
        presented: Presented,
        health: &Health,
    ) -> Result<Caller, Problem> {
        let outage = async {
            let problem = health.when(Status::leader_lost).await;
            sleep(DIAGNOSIS_TIMEOUT).await;
            problem
        };
        let problem = tokio::select! {
            biased;
            result = self.authenticate(presented.clone()) => match result {
                Err(problem) if problem.code == ErrorCode::NoQuorum => problem,
                decided => return decided,
            },
            problem = outage => problem,
        };
        match presented {
            Presented::Nothing
                if self.requirement == TokenRequirement::IfAnyExist && !self.tokens.has_seen_tokens() =>
            {
                Ok(Caller::new(Identity::Anonymous))
            }
            Presented::Token(token) if health.get(Status::leader_lost).is_some() => {
                let cached = self.tokens.last_known(token.id()).ok_or(problem)?;
                self.verify_with(Credentials::Token(token), &cached).await
            }
            Presented::Iam(caller) => self.iam_admin(caller).ok_or(problem),
            _ => Err(problem),
        }
    }

    /// Admits a client without credentials to a port with this requirement.
    ///
    /// # Errors
    /// As [`authenticate`](Self::authenticate).
    pub async fn authenticate_anonymous(&self, requirement: TokenRequirement) -> Result<Caller, Problem> {
        self.counted(self.anonymous(requirement).await)
    }

    /// Authenticates a request by its URL.
    ///
    /// # Errors
    /// As [`authenticate`](Self::authenticate), and if the URL has expired.
    pub async fn authenticate_url(&self, read: SignedRead) -> Result<Caller, Problem> {
        self.counted(self.verify(Credentials::Url(read)).await)
    }

    fn counted(&self, authenticated: Result<Caller, Problem>) -> Result<Caller, Problem> {
        self.count(authenticated.as_ref());
        authenticated
    }

    fn count(&self, authenticated: Result<&Caller, &Problem>) {
        let outcome = match authenticated {
            Ok(caller) if caller.is_anonymous() => "anonymous",
            Ok(_) => "token",
            Err(problem) if problem.code == ErrorCode::Unauthenticated => "refused",
            Err(_) => "unavailable",
        };
        self.metrics.access.authentications.with_label_values(&[outcome]).inc();
    }

    /// Authenticates a caller again, with its current permissions.
    ///
    /// # Errors
    /// As [`authenticate`](Self::authenticate).
    pub async fn reauthenticate(&self, caller: &Caller) -> Result<Caller, Problem> {
        let current = match caller.known() {
            Some(Known { proof: Proof::Token(credentials), .. }) => self.verify(credentials.clone()).await,
            Some(Known { proof: Proof::Provider(evidence), .. }) => {
                self.verify_evidence(Arc::clone(evidence)).await
            }
            Some(Known { principal, proof, .. }) => {
                self.admit_user(Arc::clone(principal), proof.clone()).await
            }
            None if self.is_unrestricted(caller) => Ok(caller.clone()),
            None => self.anonymous(self.requirement).await,
        };
        match current {
            Ok(current) => Ok(Caller { witness: caller.witness.clone(), iam: caller.iam.clone(), ..current }),
            Err(problem) if problem.code == ErrorCode::Unauthenticated => Err(caller.ended_by(problem)),
            Err(problem) => Err(problem),
        }
    }

    /// Checks that a caller is as it was, before a request that has taken long to arrive is handled.
    ///
    /// # Errors
    /// As [`reauthenticate_after_poll`](Self::reauthenticate_after_poll); `unavailable` if its permissions have changed.
    pub async fn confirm(&self, caller: &Caller) -> Result<(), Problem> {
        let current = self.reauthenticate_after_poll(caller).await?;
        if current.grants() == caller.grants()
            && current.acls().collect::<BTreeSet<_>>() == caller.acls().collect()
        {
            return Ok(());
        }
        Err(Problem::new(ErrorCode::Unavailable, "permissions changed while the request was sent; retry"))
    }

    /// Authenticates the caller of a long poll again. If its JWT has expired since, the client can retry with the next one.
    ///
    /// # Errors
    /// As [`authenticate`](Self::authenticate).
    pub async fn reauthenticate_after_poll(&self, caller: &Caller) -> Result<Caller, Problem> {
        self.reauthenticate(caller).await.map_err(|problem| match caller.known() {
            Some(Known { proof: Proof::Provider(_), .. }) if problem.code == ErrorCode::Unauthenticated => {
                Problem::new(
                    ErrorCode::Unavailable,
                    format!("login ended during the request: {}", problem.detail),
                )
            }
            _ => problem,
        })
    }

    async fn anonymous(&self, requirement: TokenRequirement) -> Result<Caller, Problem> {
        let is_open = match requirement {
            TokenRequirement::Always => false,
            TokenRequirement::IfAnyExist => self.tokens.is_empty().await?,
            TokenRequirement::Never => true,
        };
        if is_open {
            return Ok(Caller::new(Identity::Anonymous));
        }
        Err(unauthenticated(match self.iam {
            IamPolicy::Unrestricted | IamPolicy::Principal(_) => {
                "IAM caller or access token required: sign the request for an endpoint with IAM authorization, or send \
                 `Authorization: Bearer carnax_<id>_<secret>`"
            }
            IamPolicy::Ignored => "access token required: send `Authorization: Bearer carnax_<id>_<secret>`",
        }))
    }

    fn verify_evidence(&self, evidence: Arc<Evidence>) -> BoxFuture<'_, Result<Caller, Problem>> {
        Box::pin(async move {
            let providers = self.providers.as_ref().ok_or_else(|| unauthenticated(NO_PROVIDERS))?;
            let principal = providers.verify(&evidence).await?;
            self.admit_user(principal, Proof::Provider(evidence)).await
        })
    }

    fn verify(&self, credentials: Credentials) -> BoxFuture<'_, Result<Caller, Problem>> {
        Box::pin(async move {
            let cached = self.tokens.get(Some(credentials.token())).await?;
            self.verify_with(credentials, &cached).await
        })
    }

    async fn verify_with(&self, credentials: Credentials, cached: &CachedToken) -> Result<Caller, Problem> {
        self.verify_for(Purpose::Request, credentials, cached).await
    }

    async fn verify_for(
        &self,
        purpose: Purpose,
        credentials: Credentials,
        cached: &CachedToken,
    ) -> Result<Caller, Problem> {
        let id = credentials.token();
        if cached.token.is_none() {
            self.quotas.set_token_quotas(id, &Quotas::default());
        }
        // The error must be the same for a wrong secret and an unknown id.
        let known = cached.token.as_ref().filter(|known| credentials.match_hash(&known.hash));
        let refused = |problem| claimed_by(&format!("{USER_PREFIX}{id}"), problem);
        let known = known.ok_or_else(|| refused(credentials.refusal()))?;
        if known.description.expires.is_some_and(|expires| expires <= cached.log_time) {
            return Err(refused(unauthenticated(&format!("access token {id} has expired"))));
        }
        credentials.check_expiry(cached.log_time).map_err(refused)?;
        let principal = Principal::of_token(&credentials, known.description.expires);
        let rules = self.rights.admit(&principal, cached.revision).await?;
        self.quotas.set_token_quotas(id, &known.description.quotas);
        if purpose == Purpose::Request {
            self.touch(cached, known).await;
        }
        let permissions =
            credentials.permissions(Permissions { grants: known.description.grants.clone(), rules });
        Ok(Caller::of(Arc::new(principal), Proof::Token(credentials), permissions))
    }

    /// Records that a token is in use, unless this was done recently.
    async fn touch(&self, cached: &CachedToken, known: &KnownToken) {
        if !cached.should_touch(known) {
            return;
        }
        let id = known.description.id.clone();
        let touched = timeout(TOUCH_TIMEOUT, self.client.command(TouchToken { id })).await;
        if let Ok(Err(error)) = touched {
            tracing::debug!(problem = %error.into_problem(), "failed to record token use");
        }
    }
}

fn unauthenticated(detail: &str) -> Problem {
    Problem::new(ErrorCode::Unauthenticated, detail)
}
