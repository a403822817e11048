//! The documents with which a restore fences the former cluster off and lets nodes join the new one.

use bytes::Bytes;
use carnax_core::cluster_document::BYTES_MAX;
use carnax_core::id::ClusterId;
use carnax_core::object_key;
use carnax_object_store::{GetRange, ObjectStore, ObjectStoreError, Version};
use carnax_rpc::standby::FENCE;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::error::RestoreError;
use crate::startup::bootstrap::{self, BootstrapDocument};
use crate::startup::bucket_identity::{BucketIdentity, Origin};
use crate::tasks::backup::heartbeat::FenceRequest;

/// None if the bucket never had a cluster.
pub(super) async fn identity(store: &dyn ObjectStore) -> Result<Option<BucketIdentity>, RestoreError> {
    Ok(bootstrap::read_identity(store).await?.map(|stored| stored.identity))
}

/// Returns the identity with the next incarnation, and the version that it replaces, unless that identity is lost.
pub(super) async fn next_incarnation(
    store: &dyn ObjectStore,
    cluster: ClusterId,
) -> Result<(BucketIdentity, Option<Version>), RestoreError> {
    let (identity, version) = bootstrap::find_identity(store).await?.ok_or(RestoreError::NoCluster)?;
    Ok((identity.next(cluster), version))
}

/// The leader of the former cluster stops at its next write to the archive after this.
pub(super) async fn take_incarnation(
    store: &dyn ObjectStore,
    wanted: &BucketIdentity,
    replaced: Option<Version>,
) -> Result<(), RestoreError> {
    swap(store, object_key::INCARNATION, replaced, wanted).await.map(drop)
}

/// The addresses with which the current cluster was created.
pub(super) async fn first_addresses(store: &dyn ObjectStore) -> Result<Vec<String>, RestoreError> {
    let found = read::<BootstrapDocument>(store, object_key::BOOTSTRAP).await?;
    Ok(found.map(|(document, _)| document.voters).unwrap_or_default())
}

/// Fails if another restore has taken a newer incarnation. Returns the version of the identity.
pub(super) async fn check_incarnation(
    store: &dyn ObjectStore,
    own: &BucketIdentity,
) -> Result<Version, RestoreError> {
    match read::<BucketIdentity>(store, object_key::INCARNATION).await? {
        Some((found, version)) if found == *own => Ok(version),
        _ => Err(RestoreError::Overtaken),
    }
}

/// Records where the new cluster comes from, and lets its servers write to the bucket.
pub(super) async fn complete_identity(
    store: &dyn ObjectStore,
    own: &BucketIdentity,
    origin: Origin,
    replaced: Version,
) -> Result<(), RestoreError> {
    swap(store, object_key::INCARNATION, Some(replaced), &own.completed(origin)).await.map(drop)
}

/// Lets nodes with empty folders find the new cluster.
pub(super) async fn replace_bootstrap(
    store: &dyn ObjectStore,
    wanted: &BootstrapDocument,
) -> Result<(), RestoreError> {
    swap(store, object_key::BOOTSTRAP, version_of(store, object_key::BOOTSTRAP).await?, wanted)
        .await
        .map(drop)
}

/// The last request to fence a cluster, and the version of the document, which may be about an earlier cluster.
pub(super) async fn requested_fence(
    store: &dyn ObjectStore,
    cluster: ClusterId,
) -> Result<(Option<FenceRequest>, Option<Version>), RestoreError> {
    let (request, version) = read::<FenceRequest>(store, FENCE).await?.unzip();
    Ok((request.filter(|request| request.cluster == cluster), version))
}

/// The version of a document that is replaced whatever it contains.
pub(super) async fn version_of(store: &dyn ObjectStore, key: &str) -> Result<Option<Version>, RestoreError> {
    match store.head(key).await {
        Err(ObjectStoreError::NotFound { .. }) => Ok(None),
        head => Ok(Some(head?.version)),
    }
}

/// Fails unless this role may replace a document. It sends a write whose condition does not hold, so nothing changes: stores
/// check the permission first. The version of another object has the format that the store expects.
pub(super) async fn check_writable(store: &dyn ObjectStore, key: &str) -> Result<(), RestoreError> {
    let (bytes, expected) = match store.get(key, GetRange::WholeUpTo(BYTES_MAX)).await {
        // Ceph 16 with versioning ignores the condition that no object exists.
        Ok((bytes, _)) => {
            let other =
                if key == object_key::INCARNATION { object_key::BOOTSTRAP } else { object_key::INCARNATION };
            (bytes, version_of(store, other).await?)
        }
        Err(ObjectStoreError::NotFound { .. }) => {
            (Bytes::from_static(b"{}"), Some(store.head(object_key::INCARNATION).await?.version))
        }
        Err(error) => return Err(error.into()),
    };
    match store.compare_and_swap(key, expected, bytes).await {
        Ok(_) | Err(ObjectStoreError::VersionMismatch { .. } | ObjectStoreError::OutcomeUnknown { .. }) => {
            Ok(())
        }
        Err(error) => Err(error.into()),
    }
}

pub(super) async fn swap<T: Serialize + DeserializeOwned + PartialEq>(
    store: &dyn ObjectStore,
    key: &'static str,
    expected: Option<Version>,
    wanted: &T,
) -> Result<Version, RestoreError> {
    let bytes = Bytes::from(serde_json::to_vec(wanted).expect("the document is plain data"));
    match store.compare_and_swap(key, expected, bytes).await {
        Ok(version) => Ok(version),
        Err(ObjectStoreError::VersionMismatch { .. }) => Err(RestoreError::Overtaken),
        Err(unknown @ ObjectStoreError::OutcomeUnknown { .. }) => match read::<T>(store, key).await? {
            Some((found, version)) if found == *wanted => Ok(version),
            _ => Err(unknown.into()),
        },
        Err(error) => Err(error.into()),
    }
}

pub(super) async fn read<T: DeserializeOwned>(
    store: &dyn ObjectStore,
    key: &'static str,
) -> Result<Option<(T, Version)>, RestoreError> {
    Ok(bootstrap::read_versioned(store, key).await?)
}
