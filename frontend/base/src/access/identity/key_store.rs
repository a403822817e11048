//! Fetches and keeps the keys and the discovery document of an issuer.

use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anyhow::{Context, ensure};
use carnax_core::error_code::ErrorCode;
use carnax_core::problem::Problem;
use carnax_platform::clock::Clock;
use carnax_platform::log_rate::LogRate;
use carnax_platform::outbound::SimpleClient;
use serde::Deserialize;
use serde_json::Value;
use tokio::sync::Semaphore;

use super::jwk::Jwk;
use super::jwt::Jwt;
use super::remote;
use crate::access::unauthenticated;

const REFRESH_INTERVAL: Duration = Duration::from_secs(5 * 60);
/// Without an attempt to fetch the keys for this long, the process was suspended. A login then waits for an attempt, because
/// a key may have been withdrawn.
const ATTEMPT_AGE_MAX: Duration = Duration::from_secs(6 * 60);
/// How long keys are used while their provider does not answer.
const KEYS_AGE_MAX: Duration = Duration::from_secs(24 * 60 * 60);
/// Any client can cause a fetch, with the id of an unknown key.
const FETCH_INTERVAL_MIN: Duration = Duration::from_secs(1);
/// Logins that wait for a fetch.
const KEY_WAITERS_MAX: usize = 256;

/// Where the keys are.
#[derive(PartialEq, Eq)]
pub(super) enum Location {
    /// In the discovery document of this issuer.
    Discovery(String),
    /// At an API server, which requires the frontend's own token.
    Kubernetes { url: String, token_file: PathBuf },
}

pub(super) struct KeyStore {
    pub(super) location: Location,
    pub(super) client: SimpleClient,
    published: Mutex<Option<Arc<Published>>>,
    /// When the last fetch with a result has started.
    attempted: Mutex<Duration>,
    /// Locked during a fetch.
    last_fetch: tokio::sync::Mutex<Option<Fetch>>,
    waiters: Semaphore,
    failures: LogRate<()>,
}

struct Fetch {
    started: Duration,
    /// `None` if the client that has caused the fetch has left during it.
    result: Option<Result<Arc<Published>, Problem>>,
}

pub(super) struct Published {
    keys: Vec<Jwk>,
    pub(super) discovery: Discovery,
    /// The monotonic time before the request.
    fetched: Duration,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Discovery {
    issuer: String,
    jwks_uri: String,
    pub(super) authorization_endpoint: Option<String>,
    pub(super) token_endpoint: Option<String>,
    pub(super) scopes_supported: Vec<String>,
    pub(super) token_endpoint_auth_methods_supported: Option<Vec<String>>,
}

#[derive(Deserialize)]
struct KeySet {
    keys: Vec<Value>,
}

impl KeyStore {
    /// Takes over the keys of a previous store for the location, so that the file can change during an outage.
    pub(super) fn new<'a>(
        location: Location,
        client: SimpleClient,
        mut previous: impl Iterator<Item = &'a Self>,
    ) -> Self {
        let previous = previous.find(|store| store.location == location);
        let published = Mutex::new(previous.and_then(Self::latest));
        let attempted = Mutex::new(previous.map_or(Duration::ZERO, Self::attempted));
        let waiters = Semaphore::new(KEY_WAITERS_MAX);
        Self {
            location,
            client,
            published,
            attempted,
            last_fetch: None.into(),
            waiters,
            failures: LogRate::default(),
        }
    }

    /// Kafka clients give up after a refusal. An unknown key is therefore refused only if the provider does not have it
    /// after the token has arrived.
    pub(super) async fn check_signature(&self, jwt: &Jwt<'_>, clock: &dyn Clock) -> Result<(), Problem> {
        let decide = |Published { keys, .. }: &Published| {
            if keys.iter().any(|key| key.has_signed(jwt)) {
                return Some(Ok(()));
            }
            let is_known = keys.iter().any(|key| key.kid.is_some() && key.kid == jwt.header.kid);
            is_known.then(|| Err(unauthenticated("invalid signature of the JWT")))
        };
        if let Some(decided) = self.checked(clock).as_deref().and_then(decide) {
            return decided;
        }
        let deciding = || self.checked(clock).filter(|published| decide(published).is_some());
        let published = self.refresh(clock, deciding).await.or_else(|problem| {
            self.younger_than(KEYS_AGE_MAX, clock)
                .filter(|published| decide(published).is_some())
                .ok_or(problem)
        })?;
        decide(&published)
            .unwrap_or_else(|| Err(unauthenticated("JWT is not signed with a key of its issuer")))
    }

    pub(super) async fn published(&self, clock: &dyn Clock) -> Result<Arc<Published>, Problem> {
        match self.younger_than(KEYS_AGE_MAX, clock) {
            Some(published) => Ok(published),
            None => self.refresh(clock, || self.younger_than(KEYS_AGE_MAX, clock)).await,
        }
    }

    pub(super) async fn refresh_if_old(&self, clock: &dyn Clock) -> Result<(), Problem> {
        if self.younger_than(REFRESH_INTERVAL, clock).is_none() {
            self.refresh(clock, || self.younger_than(REFRESH_INTERVAL, clock)).await?;
        }
        Ok(())
    }

    /// Logs why a request to the provider has failed. Clients, which are not authenticated, do not learn it.
    pub(super) fn report(&self, error: &anyhow::Error) -> Problem {
        if let Some(suppressed) = self.failures.admit(()) {
            tracing::warn!(error = format!("{error:#}"), suppressed, "request to identity provider failed");
        }
        unavailable()
    }

    /// The result of a fetch that starts after this call. Concurrent calls share one. If a fetch is in progress, `sufficient`
    /// can accept the keys that are known after it.
    async fn refresh(
        &self,
        clock: &dyn Clock,
        sufficient: impl FnOnce() -> Option<Arc<Published>>,
    ) -> Result<Arc<Published>, Problem> {
        let called = clock.monotonic();
        let _waiting = self.waiters.try_acquire().map_err(|_| unavailable())?;
        let mut last_fetch = self.last_fetch.lock().await;
        if let Some(published) = sufficient() {
            return Ok(published);
        }
        if let Some(last) = &*last_fetch {
            if let Some(result) = last.result.clone().filter(|_| last.started > called) {
                return result;
            }
            tokio::time::sleep((last.started + FETCH_INTERVAL_MIN).saturating_sub(clock.monotonic())).await;
        }
        let fetch = last_fetch.insert(Fetch { started: clock.monotonic(), result: None });
        let result = self.fetch(fetch.started).await.map(Arc::new).map_err(|error| self.report(&error));
        if let Ok(published) = &result {
            *self.published.lock().unwrap_or_else(PoisonError::into_inner) = Some(Arc::clone(published));
        }
        *self.attempted.lock().unwrap_or_else(PoisonError::into_inner) = fetch.started;
        fetch.result.insert(result).clone()
    }

    async fn fetch(&self, fetched: Duration) -> anyhow::Result<Published> {
        let (KeySet { keys }, discovery) = match &self.location {
            Location::Discovery(issuer) => {
                let url = format!("{}/.well-known/openid-configuration", issuer.trim_end_matches('/'));
                let discovery: Discovery = remote::get(&self.client, &url, None).await?;
                ensure!(
                    discovery.issuer == *issuer,
                    "{url} names the issuer {:?}, expected {issuer:?}",
                    discovery.issuer
                );
                (remote::get(&self.client, &discovery.jwks_uri, None).await?, discovery)
            }
            Location::Kubernetes { url, token_file } => {
                let token = tokio::fs::read_to_string(token_file).await;
                let token = token.with_context(|| format!("failed to read {}", token_file.display()))?;
                (remote::get(&self.client, url, Some(&token)).await?, Discovery::default())
            }
        };
        // Keys of other types are ignored (RFC 7517, section 5).
        let keys = keys.into_iter().filter_map(|key| serde_json::from_value(key).ok()).collect();
        Ok(Published { keys, discovery, fetched })
    }

    /// The keys, if they may be used without an attempt to fetch them.
    fn checked(&self, clock: &dyn Clock) -> Option<Arc<Published>> {
        self.younger_than(KEYS_AGE_MAX, clock)
            .filter(|_| clock.monotonic() < self.attempted() + ATTEMPT_AGE_MAX)
    }

    fn attempted(&self) -> Duration {
        *self.attempted.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn younger_than(&self, age: Duration, clock: &dyn Clock) -> Option<Arc<Published>> {
        self.latest().filter(|latest| clock.monotonic() < latest.fetched + age)
    }

    fn latest(&self) -> Option<Arc<Published>> {
        self.published.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

fn unavailable() -> Problem {
    Problem::new(ErrorCode::Unavailable, "identity provider unavailable: see the log of the frontend")
}
