//! Reloads the credentials of the environment after a denial.
//!
//! The SDK reads its files once, and caches keys without an expiry for ever. Only its provider and its cache are replaced: the client
//! keeps its endpoint, and what it knows about the clock of the store.

use std::sync::Arc;

use aws_config::SdkConfig;
use aws_sdk_s3::config::{ConfigBag, IdentityCache, RuntimeComponents, SharedHttpClient};
use aws_smithy_runtime_api::client::identity::{
    IdentityFuture, ResolveCachedIdentity, SharedIdentityCache, SharedIdentityResolver,
};

use super::environment::{Overrides, environment};
use crate::remote::attempt::FailedAttempt;
use crate::remote::reloadable::Reloadable;

/// Takes the place of the SDK's cache. Clones share the credentials.
#[derive(Debug, Clone)]
pub(super) struct ReloadingCache {
    http: SharedHttpClient,
    overrides: Overrides,
    source: Arc<Reloadable<Source>>,
}

#[derive(Clone)]
struct Source {
    provider: Option<SharedIdentityResolver>,
    cache: SharedIdentityCache,
}

impl ReloadingCache {
    pub(super) fn new(http: SharedHttpClient, mut overrides: Overrides, loaded: &SdkConfig) -> Self {
        // A search for the region can take seconds.
        overrides.region = loaded.region().cloned();
        Self { http, overrides, source: Arc::new(Reloadable::new(Source::from(loaded))) }
    }

    pub(super) fn note(&self, failed: &FailedAttempt) {
        self.source.note(failed);
    }
}

impl ResolveCachedIdentity for ReloadingCache {
    fn resolve_cached_identity<'a>(
        &'a self,
        first_provider: SharedIdentityResolver,
        components: &'a RuntimeComponents,
        settings: &'a ConfigBag,
    ) -> IdentityFuture<'a> {
        IdentityFuture::new(async move {
            if self.source.take_reload() {
                let loaded = Box::pin(environment(self.http.clone(), self.overrides.clone())).await;
                self.source.set(Source::from(&loaded));
            }

            let Source { provider, cache } = self.source.get();
            cache.resolve_cached_identity(provider.unwrap_or(first_provider), components, settings).await
        })
    }
}

impl From<&SdkConfig> for Source {
    fn from(loaded: &SdkConfig) -> Self {
        Self {
            provider: loaded.credentials_provider().map(SharedIdentityResolver::new),
            cache: loaded.identity_cache().unwrap_or_else(|| IdentityCache::lazy().build()),
        }
    }
}
