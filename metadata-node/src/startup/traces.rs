//! What the objects of a bucket tell about its cluster, for a bucket that has lost its identity.
//!
//! Design: `docs/dev/design/bucket-identity.md`.

use carnax_core::cluster_document::Former;
use carnax_core::id::{ClusterId, Incarnation};
use carnax_core::object_key::{ArchiveKey, SnapshotKey};
use carnax_core::offset::ByteRange;
use carnax_metadata_state::archive::{HEADER_BYTES, Header};
use carnax_object_store::{GetRange, ObjectStore, ObjectStoreError};

/// The folders within that of an incarnation.
pub(crate) const FOLDERS: [&str; 6] =
    ["archive", "manifests", "merged", "segments", "snapshot-parts", "snapshots"];
/// The most folders that are searched. Each costs a request, and a shared bucket can have many.
const FOLDERS_MAX: usize = 1_000;
/// The objects of each kind that are tried, in case some are damaged.
const OBJECTS_TRIED: usize = 8;
const SNAPSHOT_INDEX_BYTES_MAX: u64 = 16 * 1024 * 1024;

#[derive(Debug, Clone, Copy)]
pub(super) struct Traces {
    /// The newest incarnation with objects.
    pub(super) newest: Option<Incarnation>,
    /// The newest one with a backup, which names its cluster.
    pub(super) backup: Option<Former>,
}

impl Traces {
    pub(super) async fn find(store: &dyn ObjectStore) -> Result<Self, ObjectStoreError> {
        let incarnations = incarnations(store).await?;
        let newest = incarnations.last().copied();
        for incarnation in incarnations.into_iter().rev() {
            if let Some(cluster) = cluster_of_backup(store, incarnation).await? {
                return Ok(Self { newest, backup: Some(Former { cluster, incarnation }) });
            }
        }
        Ok(Self { newest, backup: None })
    }
}

/// Lists the first object of each folder whose name begins with a digit, and returns the incarnations in ascending order.
async fn incarnations(store: &dyn ObjectStore) -> Result<Vec<Incarnation>, ObjectStoreError> {
    let mut found = Vec::new();
    let mut after = "0".to_owned();
    for _ in 0..FOLDERS_MAX {
        let first = store.list("", &after, 1).await?.objects.pop();
        let Some(object) =
            first.filter(|object| object.key.starts_with(|first: char| first.is_ascii_digit()))
        else {
            break;
        };

        let mut names = object.key.split('/');
        let folder = names.next().unwrap_or_default();
        if names.next().is_some_and(|name| FOLDERS.contains(&name)) {
            found.extend(folder.parse().ok().map(Incarnation));
        }
        // The character `0` directly follows the slash.
        after = format!("{folder}0");
    }

    found.sort_unstable();
    Ok(found)
}

async fn cluster_of_backup(
    store: &dyn ObjectStore,
    incarnation: Incarnation,
) -> Result<Option<ClusterId>, ObjectStoreError> {
    let header = GetRange::Bytes(ByteRange { start: 0, length: HEADER_BYTES as u64 });
    let of_archive = |bytes: &[u8]| Some(Header::decode(bytes).ok()?.cluster);
    if let Some(cluster) = search(store, &ArchiveKey::folder(incarnation), header, of_archive).await? {
        return Ok(Some(cluster));
    }

    let index = GetRange::WholeUpTo(SNAPSHOT_INDEX_BYTES_MAX);
    let of_snapshot = |bytes: &[u8]| Some(serde_json::from_slice::<Former>(bytes).ok()?.cluster);
    search(store, &SnapshotKey::folder(incarnation), index, of_snapshot).await
}

async fn search(
    store: &dyn ObjectStore,
    folder: &str,
    range: GetRange,
    decode: fn(&[u8]) -> Option<ClusterId>,
) -> Result<Option<ClusterId>, ObjectStoreError> {
    for object in store.list(folder, "", OBJECTS_TRIED).await?.objects {
        let cluster = match store.get(&object.key, range).await {
            Ok((bytes, _)) => decode(&bytes),
            Err(
                ObjectStoreError::NotFound { .. }
                | ObjectStoreError::ShortRead { .. }
                | ObjectStoreError::TooLarge { .. },
            ) => None,
            Err(error) => return Err(error),
        };
        if cluster.is_some() {
            return Ok(cluster);
        }
    }
    Ok(None)
}
