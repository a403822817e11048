//! A cache of access tokens.
//!
//! Design: `docs/dev/design/access.md`.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use carnax_core::access::TokenId;
use carnax_core::access::scram::ScramKeys;
use carnax_core::error_code::ErrorCode;
use carnax_core::limits;
use carnax_core::problem::Problem;
use carnax_core::time::Timestamp;
use carnax_platform::cache::Cache;
use carnax_platform::clock::Clock;
use carnax_rpc::{FindScramKeys, FindToken, KnownToken, TokenFound};
use futures::future::BoxFuture;
use tokio::sync::{Mutex as AsyncMutex, OnceCell, Semaphore};

use crate::metadata_client::MetadataClient;
use crate::metrics::Metrics;

/// How long a cached token is used before it is queried again.
pub const CACHE_TTL: Duration = Duration::from_secs(4);
/// How long a cached token is used while no metadata node answers.
const CACHE_TTL_OFFLINE: Duration = Duration::from_secs(8);
/// How long the absence of a token is cached. Short, because the token may be created at any time.
const ABSENT_TTL: Duration = Duration::from_millis(500);
/// Delay after a failed query; until then, lookups of the token fail with the same error.
const FAILURE_TTL: Duration = Duration::from_millis(500);
/// Maximum number of entries, including unknown ids.
const ENTRIES_MAX: usize = limits::TOKENS_MAX * 2;
/// Concurrent queries for ids that are not known to exist.
const UNKNOWN_QUERIES_MAX: usize = 64;
/// Timeout of a query for a cached token, which is used if there is no answer.
const REFRESH_TIMEOUT: Duration = Duration::from_secs(1);
/// How long after its last use a token is still [known](TokenCache::last_known) in an outage: longer than the interval of
/// metric scrapes.
const LAST_KNOWN_TTL: Duration = Duration::from_secs(10 * 60);

// A revoked token is rejected everywhere within ten seconds.
const _: () = assert!(CACHE_TTL.as_secs() < CACHE_TTL_OFFLINE.as_secs() && CACHE_TTL_OFFLINE.as_secs() < 10);

/// The result of a lookup.
#[derive(Debug, Clone)]
pub(super) struct CachedToken {
    pub(super) token: Option<Arc<KnownToken>>,
    /// The number of tokens in the cluster.
    pub(super) count: u64,
    /// The current log time, extrapolated from the last query.
    pub(super) log_time: Timestamp,
    /// The revision of ACLs and users.
    pub(super) revision: u64,
    /// Whether this result comes from a new query, not from the cache.
    is_new: bool,
    /// The time since the query was sent.
    age: Duration,
    scram_keys: LazyScramKeys,
}

/// Queried at the first SCRAM login, and kept as long as the answer for the token.
type LazyScramKeys = Arc<OnceCell<Option<ScramKeys>>>;

/// Queries and caches tokens. Concurrent lookups of a token share one query.
#[derive(Debug)]
pub(super) struct TokenCache {
    client: Arc<MetadataClient>,
    clock: Arc<dyn Clock>,
    metrics: Arc<Metrics>,
    entries: Mutex<Cache<Option<TokenId>, Arc<AsyncMutex<Entry>>>>,
    /// Limits queries for unknown ids, so that clients with invalid tokens cannot overload the metadata nodes.
    unknown_queries: Semaphore,
    /// Apart from the entries, which are locked during a query.
    last_known: Mutex<LastKnown>,
}

#[derive(Debug)]
struct LastKnown {
    /// The number of tokens in the cluster.
    count: u64,
    /// The tokens that existed, with the time of their last use by the monotonic clock.
    tokens: Cache<TokenId, (Answer, Duration)>,
}

#[derive(Debug, Default)]
struct Entry {
    answer: Option<Answer>,
    failure: Option<Failure>,
}

#[derive(Debug, Clone)]
struct Answer {
    /// When the query was sent, by the monotonic clock. The answer may be outdated from then on.
    queried: Duration,
    token: Option<Arc<KnownToken>>,
    count: u64,
    log_time: Timestamp,
    revision: u64,
    /// Whether the answer is about a token that exists, or serves the logins of users.
    is_lasting: bool,
    scram_keys: LazyScramKeys,
}

#[derive(Debug)]
struct Failure {
    at: Duration,
    problem: Problem,
}

impl CachedToken {
    /// Whether to record the use of the token: after a new query, unless it was recorded recently.
    pub(super) fn should_touch(&self, known: &KnownToken) -> bool {
        let last_used = known.description.last_used;
        self.is_new && last_used.is_none_or(|used| self.log_time.since(used) >= limits::TOKEN_USE_GRAIN)
    }
}

impl TokenCache {
    pub(super) fn new(client: Arc<MetadataClient>, clock: Arc<dyn Clock>, metrics: Arc<Metrics>) -> Self {
        let unknown_queries = Semaphore::new(UNKNOWN_QUERIES_MAX);
        Self {
            client,
            clock,
            metrics,
            entries: Mutex::new(Cache::new(ENTRIES_MAX)),
            unknown_queries,
            last_known: Mutex::new(LastKnown { count: 0, tokens: Cache::new(ENTRIES_MAX) }),
        }
    }

    /// Looks up a token, or without an id, only the number of tokens and the revision.
    ///
    /// # Errors
    /// No metadata node answered, and there is no valid entry.
    pub(super) async fn get(&self, id: Option<&TokenId>) -> Result<CachedToken, Problem> {
        let entry = self.entry(id);
        let mut entry = entry.lock().await;
        let now = self.clock.monotonic();
        if let Some(answer) = &entry.answer {
            let age = now.saturating_sub(answer.queried);
            if age < answer.ttl() {
                return Ok(answer.at_age(age, false));
            }
        }
        if let Some(failure) = &entry.failure
            && now.saturating_sub(failure.at) < FAILURE_TTL
        {
            return entry.offline(now).ok_or_else(|| failure.problem.clone());
        }
        let is_known = entry.answer.as_ref().is_some_and(|answer| answer.is_lasting);
        let found = self.query(id, is_known).await;
        let answered = self.clock.monotonic();
        match found {
            Ok(found) => {
                let answer = Answer::new(now, id, found);
                let cached = answer.at_age(answered.saturating_sub(now), true);
                self.remember(id, &answer);
                *entry = Entry { answer: Some(answer), failure: None };
                Ok(cached)
            }
            Err(problem) => {
                tracing::debug!(%problem, "failed to look up access token");
                entry.failure = Some(Failure { at: answered, problem: problem.clone() });
                entry.offline(answered).ok_or(problem)
            }
        }
    }

    /// Whether the cluster has no token. This is wrong for at most [`CACHE_TTL`], even in an outage.
    ///
    /// # Errors
    /// No metadata node answered, and there is no valid entry.
    pub(super) async fn is_empty(&self) -> Result<bool, Problem> {
        let cached = self.get(None).await?;
        if cached.count == 0 && !cached.is_new && cached.age >= CACHE_TTL {
            return Err(Problem::new(
                ErrorCode::NoQuorum,
                "no metadata node answered the lookup of access tokens",
            ));
        }
        Ok(cached.count == 0)
    }

    /// The keys of a token that exists; `None` if it was created without them.
    ///
    /// # Errors
    /// No metadata node answered.
    pub(super) async fn scram_keys(
        &self,
        id: &TokenId,
        cached: &CachedToken,
    ) -> Result<Option<ScramKeys>, Problem> {
        let query = || async { Ok(self.client.query(FindScramKeys { id: id.clone() }).await?.keys) };
        cached.scram_keys.get_or_try_init(query).await.cloned()
    }

    /// Whether the last answer said that the cluster has tokens.
    pub(super) fn has_seen_tokens(&self) -> bool {
        self.lock_last_known().count > 0
    }

    /// The last answer for a token that is in use, however old it is.
    pub(super) fn last_known(&self, id: &TokenId) -> Option<CachedToken> {
        let now = self.clock.monotonic();
        let mut known = self.lock_last_known();
        let (answer, used) = known.tokens.get_mut(id)?;
        if now.saturating_sub(*used) >= LAST_KNOWN_TTL {
            return None;
        }
        *used = now;
        Some(answer.at_age(now.saturating_sub(answer.queried), false))
    }

    fn remember(&self, id: Option<&TokenId>, answer: &Answer) {
        let mut known = self.lock_last_known();
        known.count = answer.count;
        let Some(id) = id else { return };
        if answer.token.is_some() {
            known.tokens.insert(id.clone(), (answer.clone(), answer.queried), 1);
        } else {
            known.tokens.remove(id);
        }
    }

    fn lock_last_known(&self) -> MutexGuard<'_, LastKnown> {
        self.last_known.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn query<'a>(
        &'a self,
        id: Option<&'a TokenId>,
        is_known: bool,
    ) -> BoxFuture<'a, Result<TokenFound, Problem>> {
        Box::pin(async move {
            let permit = if is_known {
                None
            } else {
                Some(self.unknown_queries.try_acquire().map_err(|_| too_many_unknown_tokens())?)
            };
            self.metrics.access.token_lookups.inc();
            let query = self.client.query(FindToken::new(id.cloned()));
            if permit.is_some() {
                return query.await;
            }
            tokio::time::timeout(REFRESH_TIMEOUT, query).await.unwrap_or_else(|_| {
                let detail = format!("access token lookup timed out after {REFRESH_TIMEOUT:?}");
                Err(Problem::new(ErrorCode::NoQuorum, detail))
            })
        })
    }

    fn entry(&self, id: Option<&TokenId>) -> Arc<AsyncMutex<Entry>> {
        let mut entries = self.entries.lock().unwrap_or_else(PoisonError::into_inner);
        entries.get_or_insert_with(id.cloned(), Arc::default)
    }
}

fn too_many_unknown_tokens() -> Problem {
    let detail = format!("{}; retry after a delay", crate::health::fault::UNKNOWN_TOKENS);
    Problem::new(ErrorCode::TooManyRequests, detail).with(|facts| facts.retry_after_seconds = Some(1))
}

impl Entry {
    /// The cached token while no metadata node answers.
    fn offline(&self, now: Duration) -> Option<CachedToken> {
        let answer = self.answer.as_ref()?;
        let age = now.saturating_sub(answer.queried);
        (answer.is_lasting && age < CACHE_TTL_OFFLINE).then(|| answer.at_age(age, false))
    }
}

impl Answer {
    fn new(queried: Duration, id: Option<&TokenId>, found: TokenFound) -> Self {
        let TokenFound { token, count, log_time, revision } = found;
        let is_lasting = token.is_some() || (id.is_none() && revision.is_some());
        Self {
            queried,
            token: token.map(Arc::new),
            count,
            log_time,
            revision: revision.unwrap_or(0),
            is_lasting,
            scram_keys: LazyScramKeys::default(),
        }
    }

    fn ttl(&self) -> Duration {
        // A cluster without any tokens is cached as long as a token.
        if self.is_lasting || self.count == 0 { CACHE_TTL } else { ABSENT_TTL }
    }

    fn at_age(&self, age: Duration, is_new: bool) -> CachedToken {
        CachedToken {
            token: self.token.clone(),
            count: self.count,
            log_time: self.log_time.saturating_add(age),
            revision: self.revision,
            is_new,
            age,
            scram_keys: Arc::clone(&self.scram_keys),
        }
    }
}
