//! A cache of the ACLs, passwords and quotas of principals.
//!
//! Each lookup of a token returns the revision of all of them. An entry is valid until that grows, so it is as current as a
//! cached token, and costs no queries while nothing changes.

use std::iter;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use carnax_core::problem::Problem;
use carnax_core::quota::Quotas;
use carnax_platform::cache::Cache;
use carnax_platform::clock::Clock;
use carnax_rpc::acl::{ACLS_MAX, ALL_USERS, FindRights, Permission, Rights, RightsFound, Rules};
use carnax_rpc::user::{Login, ScramCredential};
use tokio::sync::Semaphore;

use super::caller::Principal;
use super::claimed::claimed_by;
use super::token_cache::CACHE_TTL;
use super::unauthenticated;
use crate::metadata_client::MetadataClient;

/// Maximum weight of the cache, of which an ACL has 1. Outdated entries stay until they are evicted, because the
/// [last known tokens](super::token_cache::TokenCache::last_known) need them in an outage.
const WEIGHT_MAX: usize = 3 * ACLS_MAX;
const ENTRY_WEIGHT: usize = 4;
const QUERIES_MAX: usize = 8;
const LOGINS_MAX: usize = 4;

#[derive(Debug)]
pub(super) struct RightsCache {
    client: Arc<MetadataClient>,
    clock: Arc<dyn Clock>,
    state: Mutex<State>,
    queries: Semaphore,
    /// Apart from the other queries, because any client can cause these.
    logins: Semaphore,
    /// Limits the processors that wrong passwords can take.
    pub(super) derivations: Semaphore,
}

#[derive(Debug)]
struct State {
    entries: Cache<String, Arc<CachedRights>>,
    /// The newest revision that is known from another source than tokens, and its time by the monotonic clock.
    announced: Option<(u64, Duration)>,
}

#[derive(Debug)]
pub(super) struct CachedRights {
    revision: u64,
    pub(super) rules: Arc<Rules>,
    pub(super) is_token: bool,
    /// The name of the principal, if it is disabled.
    disabled: Option<String>,
    pub(super) credentials: Vec<Arc<ScramCredential>>,
    pub(super) quotas: Quotas,
    /// The last login that was recorded.
    pub(super) login: Mutex<Option<Login>>,
    /// A salted hash of the password once it was verified, which is too slow for each request.
    pub(super) password: OnceLock<[u8; 32]>,
}

impl RightsCache {
    pub(super) fn new(client: Arc<MetadataClient>, clock: Arc<dyn Clock>) -> Self {
        Self {
            client,
            clock,
            state: Mutex::new(State { entries: Cache::new(WEIGHT_MAX), announced: None }),
            queries: Semaphore::new(QUERIES_MAX),
            logins: Semaphore::new(LOGINS_MAX),
            derivations: Semaphore::new(1),
        }
    }

    /// Makes a change apply at once, before the cached tokens know its revision.
    pub(super) fn note_change(&self, revision: u64) {
        let mut state = self.lock();
        if self.current(&state, revision) == revision {
            state.announced = Some((revision, self.clock.monotonic()));
        }
    }

    /// The ACLs that apply to a principal whose credential is verified.
    ///
    /// # Errors
    /// `unauthenticated` if it or one of its groups is disabled; no metadata node answered.
    pub(super) async fn admit(
        &self,
        principal: &Principal,
        revision: u64,
    ) -> Result<Vec<Arc<Rules>>, Problem> {
        let (mut rules, mut disabled) = self.rules(&principal.name, &principal.groups, revision).await?;
        if !principal.foreign_groups.is_empty() {
            let foreign =
                self.get_all(principal.foreign_groups.iter().map(String::as_str).collect(), revision).await?;
            rules.extend(denies(&foreign));
            disabled = disabled.or_else(|| foreign.iter().find_map(|group| group.disabled.clone()));
        }
        match disabled {
            None => Ok(rules),
            Some(name) => Err(claimed_by(&principal.name, unauthenticated(&format!("{name} is disabled")))),
        }
    }

    /// Whether a principal was disabled when it was last looked up.
    pub(super) fn was_disabled(&self, principal: &str) -> bool {
        self.lock().entries.get(principal).is_some_and(|cached| cached.disabled.is_some())
    }

    /// The ACLs that apply to a user, and a disabled principal that locks it out.
    ///
    /// # Errors
    /// No metadata node answered.
    pub(super) async fn rules(
        &self,
        user: &str,
        groups: &[String],
        revision: u64,
    ) -> Result<(Vec<Arc<Rules>>, Option<String>), Problem> {
        if self.current(&self.lock(), revision) == 0 {
            return Ok((Vec::new(), None));
        }
        let principals = iter::once(user).chain(groups.iter().map(String::as_str)).chain([ALL_USERS]);
        let found = self.get_all(principals.collect(), revision).await?;
        let rules =
            found.iter().filter(|found| !found.rules.is_empty()).map(|found| Arc::clone(&found.rules));
        Ok((rules.collect(), found.iter().find_map(|found| found.disabled.clone())))
    }

    /// # Errors
    /// No metadata node answered.
    pub(super) async fn get(&self, principal: &str, revision: u64) -> Result<Arc<CachedRights>, Problem> {
        let found = self.get_all(vec![principal], revision).await?.pop();
        Ok(found.expect("there is an entry for each principal"))
    }

    /// The credentials of a user as of now. Clients give up after a refused login, so a new password must work at once.
    ///
    /// # Errors
    /// No metadata node answered.
    pub(super) async fn current_credentials(
        &self,
        principal: &str,
    ) -> Result<Vec<Arc<ScramCredential>>, Problem> {
        let _permit = self.logins.acquire().await;
        let revision = self.query(&[]).await?.revision;
        self.note_change(revision);
        Ok(self.get(principal, revision).await?.credentials.clone())
    }

    /// In any order.
    async fn get_all(
        &self,
        mut missing: Vec<&str>,
        revision: u64,
    ) -> Result<Vec<Arc<CachedRights>>, Problem> {
        let mut found = self.take_cached(&mut missing, revision);
        if missing.is_empty() {
            return Ok(found);
        }
        let _permit = self.queries.acquire().await;
        // Another request may have loaded them in the meantime.
        found.extend(self.take_cached(&mut missing, revision));
        while !missing.is_empty() {
            let loaded = Box::pin(self.load(&missing)).await?;
            missing.drain(..loaded.len());
            found.extend(loaded);
        }
        Ok(found)
    }

    fn take_cached(&self, missing: &mut Vec<&str>, revision: u64) -> Vec<Arc<CachedRights>> {
        let mut state = self.lock();
        let revision = self.current(&state, revision);
        let mut found = Vec::with_capacity(missing.len());
        missing.retain(|principal| {
            let cached = state.entries.get(*principal).filter(|cached| cached.revision >= revision);
            found.extend(cached.cloned());
            cached.is_none()
        });
        found
    }

    /// Returns the entries of the first principals.
    async fn load(&self, principals: &[&str]) -> Result<Vec<Arc<CachedRights>>, Problem> {
        let RightsFound { revision, rights } = self.query(principals).await?;
        let entry =
            |(Rights { acls, is_token, credentials, quotas, login, is_disabled }, name): (Rights, &&str)| {
                let (rules, login) = (Arc::new(Rules::new(acls)), Mutex::new(login));
                Arc::new(CachedRights {
                    revision,
                    rules,
                    is_token,
                    disabled: is_disabled.then(|| (*name).to_owned()),
                    credentials: credentials.into_iter().map(Arc::new).collect(),
                    quotas,
                    login,
                    password: OnceLock::new(),
                })
            };
        let loaded: Vec<_> = rights.into_iter().zip(principals).map(entry).collect();
        let mut state = self.lock();
        for (name, entry) in principals.iter().zip(&loaded) {
            state.entries.insert((*name).to_owned(), Arc::clone(entry), ENTRY_WEIGHT + entry.rules.len());
        }
        Ok(loaded)
    }

    async fn query(&self, principals: &[&str]) -> Result<RightsFound, Problem> {
        let principals = principals.iter().map(|name| (*name).to_owned()).collect();
        self.client.query(FindRights { principals }).await
    }

    fn current(&self, state: &State, revision: u64) -> u64 {
        let recent = state.announced.filter(|(_, time)| self.clock.monotonic() < *time + 2 * CACHE_TTL);
        recent.map_or(revision, |(own, _)| own.max(revision))
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The denies of some principals; `None` if they have none.
fn denies(found: &[Arc<CachedRights>]) -> Option<Arc<Rules>> {
    let acls = found.iter().filter(|found| found.rules.has_denies()).flat_map(|found| found.rules.iter());
    let denies = Rules::new(acls.filter(|acl| acl.permission == Permission::Deny).cloned());
    (!denies.is_empty()).then(|| Arc::new(denies))
}
