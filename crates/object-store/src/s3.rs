//! A store in a bucket of Amazon S3 or a compatible server with conditional writes.

mod bucket;
#[cfg(test)]
mod cause_tests;
mod connect;
mod credentials;
mod environment;
mod errors;
mod lifecycle;
mod put;
mod service;
mod signing;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use crate::error::ObjectStoreError;
use crate::remote::{RemoteStore, RequestLimits};
use crate::requests::RequestCounter;
use crate::verb::Verb;
use crate::version::NoncurrentVersions;
use bucket::Bucket;
pub use connect::S3Settings;
pub(crate) use environment::Overrides;

/// Stores objects in a bucket, with an optional key prefix.
///
/// The CRC32C of each object is stored as S3's full-object checksum: it is sent with each put, verified by the store
/// and returned by [`ObjectStore::head`](crate::ObjectStore::head). Versions are entity tags.
#[derive(Debug)]
pub struct S3Store {
    remote: RemoteStore,
    bucket: Arc<Bucket>,
}

impl S3Store {
    /// Opens a store with region, endpoint and credentials from the standard locations of the AWS SDKs: environment,
    /// shared files, web identity, container and instance roles. Sends no request to the bucket.
    pub async fn open(bucket: &str, prefix: &str, settings: S3Settings) -> Self {
        let requests = Arc::<RequestCounter>::default();
        let bucket = Arc::new(Bucket::new(connect::connect(&settings, &requests).await, bucket, prefix));
        let S3Settings { tries_max, try_time, hedging, .. } = settings;
        let limits = RequestLimits { tries_max, try_time, hedging };
        Self { remote: RemoteStore::new(Arc::<Bucket>::clone(&bucket), limits, requests), bucket }
    }

    /// Reads the versioning and lifecycle settings of the bucket.
    ///
    /// # Errors
    /// `Denied` without the permissions `s3:GetBucketVersioning` and `s3:GetLifecycleConfiguration`; any other error if the
    /// server does not have these settings.
    pub async fn noncurrent_versions(&self) -> Result<NoncurrentVersions, ObjectStoreError> {
        let outcome = self.remote.with_retries(0, || self.bucket.noncurrent_versions()).await;
        outcome.into_result(Verb::Get, &self.bucket.name)
    }

    /// Reads the days for which the default Object Lock of the bucket keeps each object, whatever its lifecycle rules say.
    ///
    /// # Errors
    /// `Denied` without the permission `s3:GetBucketObjectLockConfiguration`; any other error if the server does not have this setting.
    pub async fn lock_days(&self) -> Result<Option<i32>, ObjectStoreError> {
        let outcome = self.remote.with_retries(0, || self.bucket.lock_days()).await;
        outcome.into_result(Verb::Get, &self.bucket.name)
    }

    /// Describes each lifecycle rule that deletes current objects of this store, or moves them where they cannot be read.
    ///
    /// # Errors
    /// `Denied` without the permission `s3:GetLifecycleConfiguration`; any other error if the server does not have this setting.
    pub async fn harmful_rules(&self) -> Result<Vec<String>, ObjectStoreError> {
        let outcome = self.remote.with_retries(0, || self.bucket.read_harmful_rules()).await;
        outcome.into_result(Verb::Get, &self.bucket.name)
    }

    pub(crate) fn remote(&self) -> &RemoteStore {
        &self.remote
    }
}
