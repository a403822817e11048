//! What the lifecycle rules of a bucket do with current and with deleted objects.

use aws_sdk_s3::types::{ExpirationStatus, LifecycleRule, TransitionStorageClass};

use super::bucket::Bucket;
use crate::contract;
use crate::remote::attempt::{Cause, FailedAttempt};
use crate::version::NoncurrentVersions;

/// The objects that a rule selects.
struct Selection<'a> {
    prefix: &'a str,
    /// Carnax sets no tags.
    needs_tags: bool,
    needs_size: bool,
}

impl Bucket {
    pub(super) async fn noncurrent_versions(&self) -> Result<NoncurrentVersions, FailedAttempt> {
        // A bucket with suspended versioning keeps the versions that it has.
        if self.client.get_bucket_versioning().bucket(&self.name).send().await?.status.is_none() {
            return Ok(NoncurrentVersions::None);
        }

        let rules = self.enabled_rules().await?;
        let days = rules.iter().filter_map(|rule| expiry_days(rule, &self.prefix.join(""))).min();
        Ok(days.map_or(NoncurrentVersions::KeptForever, NoncurrentVersions::ExpireAfterDays))
    }

    pub(super) async fn lock_days(&self) -> Result<Option<i32>, FailedAttempt> {
        let lock = self.client.get_object_lock_configuration().bucket(&self.name).send().await;
        let lock = match lock.map_err(FailedAttempt::from) {
            Ok(lock) => lock.object_lock_configuration,
            Err(failed) if matches!(failed.cause, Cause::NotFound) => None,
            Err(failed) => return Err(failed),
        };

        let Some(retention) = lock.and_then(|lock| lock.rule?.default_retention) else { return Ok(None) };
        Ok(retention.days().max(retention.years().map(|years| years.saturating_mul(365))))
    }

    pub(super) async fn read_harmful_rules(&self) -> Result<Vec<String>, FailedAttempt> {
        let rules = self.enabled_rules().await?;
        let prefix = self.prefix.join("");

        let described =
            rules.iter().filter(|rule| Selection::of(rule).has_some(&prefix)).filter_map(|rule| {
                let harm = harm(rule)?;
                Some(format!("rule {:?} {harm}", rule.id().unwrap_or_default()))
            });
        Ok(described.collect())
    }

    async fn enabled_rules(&self) -> Result<Vec<LifecycleRule>, FailedAttempt> {
        let lifecycle = self.client.get_bucket_lifecycle_configuration().bucket(&self.name).send().await;
        let mut rules = match lifecycle.map_err(FailedAttempt::from) {
            Ok(lifecycle) => lifecycle.rules.unwrap_or_default(),
            Err(failed) if matches!(failed.cause, Cause::NotFound) => Vec::new(),
            Err(failed) => return Err(failed),
        };
        rules.retain(|rule| *rule.status() == ExpirationStatus::Enabled);
        Ok(rules)
    }
}

impl<'a> Selection<'a> {
    fn of(rule: &'a LifecycleRule) -> Self {
        let Some(filter) = rule.filter() else {
            #[expect(deprecated, reason = "older rules have a prefix instead of a filter")]
            let prefix = rule.prefix().unwrap_or_default();
            return Self { prefix, needs_tags: false, needs_size: false };
        };

        match filter.and() {
            Some(all) => Self {
                prefix: all.prefix().unwrap_or_default(),
                needs_tags: !all.tags().is_empty(),
                needs_size: all.object_size_less_than().max(all.object_size_greater_than()) > Some(0),
            },
            None => Self {
                prefix: filter.prefix().unwrap_or_default(),
                needs_tags: filter.tag().is_some(),
                needs_size: filter.object_size_less_than().max(filter.object_size_greater_than()) > Some(0),
            },
        }
    }

    /// Whether it has all objects of the store with this prefix.
    fn has_all(&self, prefix: &str) -> bool {
        prefix.starts_with(self.prefix) && !self.needs_tags && !self.needs_size
    }

    /// Whether it can have an object that the store with this prefix needs.
    fn has_some(&self, prefix: &str) -> bool {
        let is_within =
            self.prefix.strip_prefix(prefix).is_some_and(|rest| !rest.starts_with(contract::CHECK_FOLDER));
        (prefix.starts_with(self.prefix) || is_within) && !self.needs_tags
    }
}

/// The days after which a rule deletes noncurrent versions, if it does so for all objects with a prefix.
fn expiry_days(rule: &LifecycleRule, prefix: &str) -> Option<i32> {
    let expiry = rule.noncurrent_version_expiration()?;
    // Most objects have only one version, which would be among the newest ones for ever.
    let keeps_newest = expiry.newer_noncurrent_versions().is_some_and(|versions| versions > 0);
    expiry.noncurrent_days().filter(|_| Selection::of(rule).has_all(prefix) && !keeps_newest)
}

/// How a rule makes current objects unreadable.
fn harm(rule: &LifecycleRule) -> Option<String> {
    if let Some(expiration) = rule.expiration() {
        if let Some(days) = expiration.days().filter(|days| *days > 0) {
            return Some(format!("deletes objects at the age of {days} days"));
        }
        if expiration.date().is_some() {
            return Some("deletes all objects from a date on".to_owned());
        }
    }

    let mut classes = rule.transitions().iter().filter_map(|transition| transition.storage_class());
    let archive = classes.find(|class| {
        matches!(class, TransitionStorageClass::Glacier | TransitionStorageClass::DeepArchive)
    })?;
    Some(format!("moves objects to {}, where they cannot be read", archive.as_str()))
}
