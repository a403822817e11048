//! The documents with which a restore fences the former cluster off and lets nodes join the new one.

use bytes::Bytes;
use carnax_core::cluster_document::{self, FORMAT_VERSION, Former, IncarnationDocument};
use carnax_core::id::{ClusterId, Incarnation};
use carnax_core::object_key;
use carnax_object_store::{GetRange, ObjectStore, ObjectStoreError, Version};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::error::RestoreError;
use crate::startup::bootstrap::{BootstrapDocument, BootstrapError, STANDBY_DISK, parse_document};

/// Returns the document of the next incarnation, which lists all former ones, newest first, and the version that it replaces.
pub(super) async fn next_incarnation(
    store: &dyn ObjectStore,
    cluster: ClusterId,
) -> Result<(IncarnationDocument, Version), RestoreError> {
    let found = read::<IncarnationDocument>(store, object_key::INCARNATION).await?;
    let (found, version) = found.ok_or(RestoreError::NoCluster)?;
    let mut former = vec![Former { cluster: found.cluster, incarnation: found.incarnation }];
    former.extend(found.former);
    let incarnation = Incarnation(found.incarnation.0.saturating_add(1));
    let wanted = IncarnationDocument { format_version: FORMAT_VERSION, cluster, incarnation, former };
    Ok((wanted, version))
}

/// The leader of the former cluster stops at its next write to the archive after this.
pub(super) async fn take_incarnation(
    store: &dyn ObjectStore,
    wanted: &IncarnationDocument,
    replaced: Version,
) -> Result<(), RestoreError> {
    swap(store, object_key::INCARNATION, Some(replaced), wanted).await.map(drop)
}

/// The addresses with which the current cluster was created.
pub(super) async fn first_addresses(store: &dyn ObjectStore) -> Result<Vec<String>, RestoreError> {
    let found = read::<BootstrapDocument>(store, object_key::BOOTSTRAP).await?;
    Ok(found.map(|(document, _)| document.voters).unwrap_or_default())
}

/// Fails if another restore has taken a newer incarnation.
pub(super) async fn check_incarnation(
    store: &dyn ObjectStore,
    own: &IncarnationDocument,
) -> Result<(), RestoreError> {
    match read::<IncarnationDocument>(store, object_key::INCARNATION).await? {
        Some((found, _)) if found == *own => Ok(()),
        _ => Err(RestoreError::Overtaken),
    }
}

/// Lets nodes with empty folders find the new cluster.
pub(super) async fn replace_bootstrap(
    store: &dyn ObjectStore,
    wanted: &BootstrapDocument,
) -> Result<(), RestoreError> {
    let version = read::<BootstrapDocument>(store, object_key::BOOTSTRAP).await?.map(|(_, version)| version);
    swap(store, object_key::BOOTSTRAP, version, wanted).await.map(drop)
}

/// Whether the bucket belongs to a standby whose promotion is not complete.
pub(super) async fn is_standby(store: &dyn ObjectStore) -> Result<bool, RestoreError> {
    let found = read::<BootstrapDocument>(store, object_key::BOOTSTRAP).await?;
    Ok(found.is_some_and(|(document, _)| document.disk == STANDBY_DISK))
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
    match store.get(key, GetRange::WholeUpTo(cluster_document::BYTES_MAX)).await {
        Ok((bytes, version)) => Ok(Some((parse_document(key, &bytes)?, version))),
        Err(ObjectStoreError::NotFound { .. }) => Ok(None),
        Err(error) => Err(BootstrapError::ObjectStore(error).into()),
    }
}
