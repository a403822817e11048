//! The creation of a cluster, and how other nodes find it.
//!
//! Exactly one node succeeds in writing `cluster/bootstrap.json` with put-if-absent. Only that node initializes Raft,
//! and only on the disk that the document names. A node that finds an existing document joins its cluster as a learner
//! with a new id, regardless of its flags: flags alone never let an empty disk initialize a cluster or vote.
//!
//! Design: `docs/dev/design/membership.md`.

use std::time::Duration;

use bytes::Bytes;
use carnax_core::cluster_document::{self, FORMAT_VERSION};
use carnax_core::id::{ClusterId, Incarnation, LogIndex};
use carnax_core::object_key;
use carnax_core::time::Timestamp;
use carnax_object_store::{
    ConditionalWriteError, GetRange, ObjectStore, ObjectStoreError, Payload, Version,
    check_conditional_writes,
};
use carnax_platform::entropy::Entropy;
pub(crate) use carnax_rpc::STANDBY_DISK;
use carnax_rpc::standby::BucketRole;
use serde::{Deserialize, Serialize};

use super::bucket_identity::{BucketId, BucketIdentity};

/// `cluster/bootstrap.json`: written once, and replaced only by a restore.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct BootstrapDocument {
    pub(crate) format_version: u32,
    pub(crate) cluster: ClusterId,
    pub(crate) incarnation: Incarnation,
    /// The disk of the node that created the cluster, as text because JSON numbers do not have 128 bits.
    pub(crate) disk: String,
    /// The address of that node.
    pub(crate) address: String,
    /// The nodes that form the cluster. Appends wait until there are this many voters.
    pub(crate) voters: Vec<String>,
    pub(crate) created: Timestamp,
}

/// What a node with an empty disk must do.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Claim {
    /// This disk won: initialize the cluster.
    Won(BootstrapDocument),
    /// Another disk won: join its cluster.
    Taken(BootstrapDocument),
    /// There is no cluster yet, and this node may not create one.
    Absent,
}

/// A failure to read or write the documents of the cluster in the bucket.
#[derive(Debug, thiserror::Error)]
pub enum BootstrapError {
    /// The object store failed.
    #[error("failed to read or write the documents of the cluster in the object store")]
    ObjectStore(#[from] ObjectStoreError),
    /// Two nodes could both create a cluster in this object store.
    #[error("cannot create a cluster in this object store")]
    UnfitObjectStore(#[source] ConditionalWriteError),
    /// The document has an unknown format.
    #[error("cannot read {key}: {reason}")]
    Unreadable {
        /// The key of the document.
        key: &'static str,
        reason: String,
    },
    /// The bucket belongs to another cluster, or the cluster was restored under another incarnation.
    #[error(
        "the bucket belongs to incarnation {found} of cluster {cluster}, this disk to another cluster or \
         incarnation ({own}): first check the URL and the prefix of --object-store; only if they are correct, \
         the cluster was restored: wipe the disk to join"
    )]
    OtherIncarnation {
        /// The cluster in the bucket.
        cluster: ClusterId,
        /// The incarnation in the bucket.
        found: Incarnation,
        /// The incarnation of this disk.
        own: Incarnation,
    },
    /// The bucket follows this cluster.
    #[error(
        "this bucket is a standby of the node's cluster: give the node the --object-store of the primary"
    )]
    Standby,
    /// The leader lacks entries that the backup has.
    #[error(
        "the backup has log entries up to {archived}, this cluster only up to {applied}: its nodes run on older \
         copies of their folders and would assign offsets twice; stop all nodes, and restore from the backup"
    )]
    OlderThanBackup {
        /// The last entry in the backup.
        archived: LogIndex,
        /// The last entry of the cluster.
        applied: LogIndex,
    },
}

impl BootstrapError {
    pub(crate) fn is_unreadable(&self) -> bool {
        matches!(self, Self::Unreadable { .. })
    }
}

/// Tries to create the cluster. May be repeated, also after a crash.
///
/// `wanted` is the document to write; without one, the node only reads. Before it writes, it checks that the store
/// supports conditional writes.
pub(crate) async fn claim(
    store: &dyn ObjectStore,
    entropy: &dyn Entropy,
    wanted: Option<BootstrapDocument>,
    disk: u128,
) -> Result<Claim, BootstrapError> {
    if let Some(found) = read_document::<BootstrapDocument>(store, object_key::BOOTSTRAP).await? {
        return Ok(claim_of(found, disk));
    }
    let Some(wanted) = wanted else { return Ok(Claim::Absent) };
    match check_conditional_writes(store, entropy.next_u128()).await {
        Ok(()) => {}
        Err(ConditionalWriteError::ObjectStore(error)) => return Err(error.into()),
        Err(error) => return Err(BootstrapError::UnfitObjectStore(error)),
    }
    let bytes = Bytes::from(serde_json::to_vec(&wanted).expect("the document is plain data"));
    match store.put_if_absent(object_key::BOOTSTRAP, Payload::from(bytes)).await {
        // In each of these cases, the existing document decides.
        Ok(()) | Err(ObjectStoreError::AlreadyExists { .. } | ObjectStoreError::OutcomeUnknown { .. }) => {}
        Err(error) => return Err(error.into()),
    }
    match read_document(store, object_key::BOOTSTRAP).await? {
        Some(found) => Ok(claim_of(found, disk)),
        None => Ok(Claim::Absent),
    }
}

/// Makes sure that `cluster/incarnation` exists before the first segment is written.
pub(crate) async fn write_incarnation(
    store: &dyn ObjectStore,
    bootstrap: &BootstrapDocument,
) -> Result<(), BootstrapError> {
    let cluster = bootstrap.cluster;
    let incarnation = bootstrap.incarnation;
    let document = BucketIdentity::new(cluster, incarnation);
    let bytes = Bytes::from(serde_json::to_vec(&document).expect("the document is plain data"));
    match store.compare_and_swap(object_key::INCARNATION, None, bytes).await {
        Ok(_) => Ok(()),
        Err(ObjectStoreError::VersionMismatch { .. } | ObjectStoreError::OutcomeUnknown { .. }) => {
            check_incarnation(store, cluster, incarnation).await
        }
        Err(error) => Err(error.into()),
    }
}

/// Fails unless the bucket is the primary one of this incarnation. Stores its identity if an earlier version has not.
pub(crate) async fn check_incarnation(
    store: &dyn ObjectStore,
    cluster: ClusterId,
    own: Incarnation,
) -> Result<(), BootstrapError> {
    let Some(StoredIdentity { identity, version, is_implied }) = read_identity(store).await? else {
        return Err(BootstrapError::Unreadable {
            key: object_key::INCARNATION,
            reason: "the document is missing although the cluster exists".to_owned(),
        });
    };
    if (identity.cluster, identity.incarnation) != (cluster, own) {
        return Err(BootstrapError::OtherIncarnation {
            cluster: identity.cluster,
            found: identity.incarnation,
            own,
        });
    }
    if identity.is_standby() {
        return Err(BootstrapError::Standby);
    }
    if is_implied {
        let bytes = Bytes::from(serde_json::to_vec(&identity).expect("the document is plain data"));
        if let Err(error) = store.compare_and_swap(object_key::INCARNATION, Some(version), bytes).await {
            tracing::debug!(%error, "failed to store the identity of the bucket, retrying at the next check");
        }
    }
    Ok(())
}

/// The identity of a bucket, with the version of its document.
pub(crate) struct StoredIdentity {
    pub(crate) identity: BucketIdentity,
    pub(crate) version: Version,
    /// Whether an earlier version has written the document, so that the id and the role are not stored yet.
    pub(crate) is_implied: bool,
}

/// None if the bucket never had a cluster.
pub(crate) async fn read_identity(store: &dyn ObjectStore) -> Result<Option<StoredIdentity>, BootstrapError> {
    let Some((mut identity, version)) =
        read_versioned::<BucketIdentity>(store, object_key::INCARNATION).await?
    else {
        return Ok(None);
    };
    let is_implied = identity.id.is_none();
    if is_implied {
        let bootstrap = read_document::<BootstrapDocument>(store, object_key::BOOTSTRAP).await?;
        if bootstrap.is_some_and(|document| document.disk == STANDBY_DISK) {
            // Its follower draws the id.
            identity.role = BucketRole::Standby;
        } else {
            identity.id = Some(BucketId(identity.cluster));
        }
    }
    Ok(Some(StoredIdentity { identity, version, is_implied }))
}

/// The document of a new cluster.
pub(crate) fn new_document(
    cluster: ClusterId,
    disk: u128,
    address: &str,
    voters: &[String],
    created: Timestamp,
) -> BootstrapDocument {
    BootstrapDocument {
        format_version: FORMAT_VERSION,
        cluster,
        incarnation: Incarnation(1),
        disk: disk.to_string(),
        address: address.to_owned(),
        voters: voters.to_vec(),
        created,
    }
}

/// The document of a restored cluster. No disk may initialize it.
pub(crate) fn restored_document(
    cluster: ClusterId,
    incarnation: Incarnation,
    address: &str,
    created: Timestamp,
) -> BootstrapDocument {
    BootstrapDocument {
        format_version: FORMAT_VERSION,
        cluster,
        incarnation,
        disk: "restored".to_owned(),
        address: address.to_owned(),
        voters: vec![address.to_owned()],
        created,
    }
}

/// The pause before the bucket is read again.
pub(crate) const RETRY: Duration = Duration::from_secs(1);

fn claim_of(found: BootstrapDocument, disk: u128) -> Claim {
    if found.disk == disk.to_string() { Claim::Won(found) } else { Claim::Taken(found) }
}

pub(crate) async fn read_document<T: serde::de::DeserializeOwned>(
    store: &dyn ObjectStore,
    key: &'static str,
) -> Result<Option<T>, BootstrapError> {
    Ok(read_versioned(store, key).await?.map(|(document, _)| document))
}

pub(crate) async fn read_versioned<T: serde::de::DeserializeOwned>(
    store: &dyn ObjectStore,
    key: &'static str,
) -> Result<Option<(T, Version)>, BootstrapError> {
    let (bytes, version) = match store.get(key, GetRange::WholeUpTo(cluster_document::BYTES_MAX)).await {
        Err(ObjectStoreError::NotFound { .. }) => return Ok(None),
        read => read?,
    };
    match cluster_document::parse(&bytes) {
        Ok(document) => Ok(Some((document, version))),
        Err(error) => Err(BootstrapError::Unreadable { key, reason: error.to_string() }),
    }
}

#[cfg(test)]
mod tests {
    //! Goal: exactly one disk creates the cluster, with any number of concurrent nodes and unknown write outcomes.
    use std::sync::Arc;

    use carnax_core::usage::StoreRequests;
    use carnax_object_store::{FaultStore, ListPage, MemoryStore, ObjectHead, StoreFuture, Verb};
    use carnax_platform::entropy::SystemEntropy;
    use futures::future::BoxFuture;

    use super::*;

    /// A store that ignores the condition and reports success to every writer.
    #[derive(Debug, Default)]
    struct Unconditional(MemoryStore);

    impl ObjectStore for Unconditional {
        fn put_if_absent<'a>(&'a self, key: &'a str, payload: Payload) -> StoreFuture<'a, ()> {
            Box::pin(async move { self.0.put_if_absent(key, payload).await.or(Ok(())) })
        }
        fn compare_and_swap<'a>(
            &'a self,
            key: &'a str,
            expected: Option<Version>,
            bytes: Bytes,
        ) -> StoreFuture<'a, Version> {
            self.0.compare_and_swap(key, expected, bytes)
        }
        fn get<'a>(&'a self, key: &'a str, range: GetRange) -> StoreFuture<'a, (Bytes, Version)> {
            self.0.get(key, range)
        }
        fn head<'a>(&'a self, key: &'a str) -> StoreFuture<'a, ObjectHead> {
            self.0.head(key)
        }
        fn list<'a>(&'a self, prefix: &'a str, after: &'a str, limit: usize) -> StoreFuture<'a, ListPage> {
            self.0.list(prefix, after, limit)
        }
        fn delete_many<'a>(&'a self, keys: &'a [String]) -> BoxFuture<'a, Vec<Result<(), ObjectStoreError>>> {
            self.0.delete_many(keys)
        }
        fn take_requests(&self) -> StoreRequests {
            self.0.take_requests()
        }
    }

    fn document(disk: u128) -> BootstrapDocument {
        let voters = ["a:1".to_owned(), "b:1".to_owned()];
        new_document(ClusterId::from_bytes([1; 16]), disk, "a:1", &voters, Timestamp::EPOCH)
    }

    #[tokio::test]
    async fn one_disk_wins_and_keeps_winning() {
        let store = Arc::new(MemoryStore::new());
        assert_eq!(
            claim(&*store, &SystemEntropy, None, 9).await.unwrap(),
            Claim::Absent,
            "a node that may not create a cluster only reads"
        );
        let claims = (0..16).map(|disk| {
            let store = Arc::clone(&store);
            tokio::spawn(
                async move { claim(&*store, &SystemEntropy, Some(document(disk)), disk).await.unwrap() },
            )
        });
        let claims = futures::future::join_all(claims).await;
        let won: Vec<_> = claims.iter().filter(|claim| matches!(claim, Ok(Claim::Won(_)))).collect();
        assert_eq!(won.len(), 1, "{claims:?}");
        let Ok(Claim::Won(winner)) = won[0] else { unreachable!("filtered") };
        let disk: u128 = winner.disk.parse().unwrap();
        assert_eq!(
            claim(&*store, &SystemEntropy, None, disk).await.unwrap(),
            Claim::Won(winner.clone()),
            "also after a restart"
        );
        assert_eq!(
            claim(&*store, &SystemEntropy, Some(document(99)), 99).await.unwrap(),
            Claim::Taken(winner.clone())
        );
    }

    #[tokio::test]
    async fn no_cluster_is_created_in_a_store_that_ignores_conditions() {
        let store = Unconditional::default();
        let error = claim(&store, &SystemEntropy, Some(document(1)), 1).await.unwrap_err();
        assert!(matches!(error, BootstrapError::UnfitObjectStore(_)), "{error}");
        assert_eq!(store.0.list("", "", 1).await.unwrap(), ListPage::default(), "the store must be empty");
    }

    #[tokio::test]
    async fn only_a_node_that_is_about_to_create_a_cluster_checks_the_store() {
        let store = FaultStore::new(MemoryStore::new());
        assert_eq!(claim(&store, &SystemEntropy, None, 1).await.unwrap(), Claim::Absent);
        assert_eq!(store.calls_total(), 1, "a node that may not create a cluster only reads");
        assert!(matches!(claim(&store, &SystemEntropy, Some(document(1)), 1).await, Ok(Claim::Won(_))));
        let puts = store.calls(Verb::PutIfAbsent);
        let calls = store.calls_total();
        assert!(puts > 1, "the check comes before the write");
        for disk in [1, 2] {
            claim(&store, &SystemEntropy, Some(document(disk)), disk).await.unwrap();
        }
        assert_eq!(
            store.calls_total(),
            calls + 2,
            "neither a restart nor a joining node checks the store again"
        );
    }

    #[tokio::test]
    async fn a_former_incarnation_is_rejected_after_a_restore() {
        let store = MemoryStore::new();
        let bootstrap = document(1);
        write_incarnation(&store, &bootstrap).await.unwrap();
        write_incarnation(&store, &bootstrap).await.unwrap();
        let other = check_incarnation(&store, bootstrap.cluster, Incarnation(2)).await.unwrap_err();
        assert!(matches!(other, BootstrapError::OtherIncarnation { .. }), "{other}");
    }

    #[tokio::test]
    async fn a_bucket_of_an_earlier_version_gets_its_identity_unless_it_is_a_standby() {
        for disk in ["1", STANDBY_DISK] {
            let store = MemoryStore::new();
            let bootstrap = BootstrapDocument { disk: disk.to_owned(), ..document(1) };
            let released =
                format!(r#"{{"format_version":1,"cluster":"{}","incarnation":1}}"#, bootstrap.cluster);
            for (key, text) in [
                (object_key::INCARNATION, released),
                (object_key::BOOTSTRAP, serde_json::to_string(&bootstrap).unwrap()),
            ] {
                store.put_if_absent(key, Bytes::from(text).into()).await.unwrap();
            }
            let checked = check_incarnation(&store, bootstrap.cluster, Incarnation(1)).await;
            let stored = read_identity(&store).await.unwrap().unwrap();
            let is_standby = disk == STANDBY_DISK;
            assert_eq!(matches!(checked, Err(BootstrapError::Standby)), is_standby, "{checked:?}");
            assert_eq!((stored.is_implied, stored.identity.is_standby()), (is_standby, is_standby));
        }
    }
}
