//! The identity of a node, stored on its disk.
//!
//! ```text
//! DIR/disk.json        a random number that identifies the disk, written before anything else; once the log
//!                      exists, also a checksum of this number and the identity
//! DIR/node.json        the node's id, written when the cluster has assigned it
//! DIR/server-key.json  a copy of the key that servers without certificates prove
//! DIR/raft/…           log and snapshots
//! DIR/restoring.json   present while a restore is incomplete; the next run deletes the files above
//! DIR/outdated.json    only from version 0.6: the last entry of the log when the node found the backup ahead of it
//! ```
//!
//! Disk and identity belong together permanently: a node whose folder was wiped returns with a new id, so that it
//! cannot vote twice in one term.
//!
//! Design: `docs/dev/design/node-storage.md`.

use std::collections::BTreeMap;
use std::fs::{File, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use carnax_core::checksum::crc32c;
use carnax_core::cluster_document::KeyDocument;
use carnax_core::id::{ClusterId, Incarnation, LogIndex, NodeId};
use carnax_metadata_raft::{MemoryDisk, REPLACE_DISK, Storage};
use carnax_platform::entropy::Entropy;
use carnax_platform::private_folder;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::startup::bootstrap::BootstrapDocument;

const DISK: &str = "disk.json";
const NODE: &str = "node.json";
const SERVER_KEY: &str = "server-key.json";
const RAFT: &str = "raft";
const LOG: &str = "raft/log";
/// Exists on a new file system.
const LOST_AND_FOUND: &str = "lost+found";
const RESTORING: &str = "restoring.json";
const OUTDATED: &str = "outdated.json";

/// The identity of a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Identity {
    /// The cluster that the disk belongs to.
    pub(crate) cluster: ClusterId,
    /// The incarnation in which it joined.
    pub(crate) incarnation: Incarnation,
    /// The id that the cluster has assigned.
    pub(crate) node: NodeId,
    /// The data for the bootstrap command; present only on the node that created the cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) bootstrap: Option<BootstrapDocument>,
}

/// The persistent storage of a node.
#[derive(Debug, Clone)]
pub enum Disk {
    /// A folder that belongs to this node alone.
    Directory(PathBuf),
    /// Memory that survives a restart of the node but not of the process, for simulations.
    Memory(Box<MemoryNodeDisk>),
}

/// The memory of a simulated disk; clones share it.
#[derive(Debug, Clone, Default)]
pub struct MemoryNodeDisk {
    /// Log and snapshots, which distinguish durable data from data without an fsync.
    pub raft: MemoryDisk,
    files: Arc<Mutex<BTreeMap<&'static str, Vec<u8>>>>,
    space: Arc<Mutex<Option<Space>>>,
}

/// The space on a disk, in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Space {
    /// The bytes that this process can still write.
    pub free: u64,
    /// The size of the disk.
    pub total: u64,
}

impl MemoryNodeDisk {
    /// A separate disk with the durable contents of this one.
    pub fn copy(&self) -> Self {
        let files = self.files.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let copy = Self { files: Arc::new(Mutex::new(files)), ..Self::default() };
        copy.raft.copy_from(&self.raft);
        copy
    }

    /// Sets the space that the disk reports. By default it reports none.
    pub fn set_space(&self, space: Space) {
        *self.space.lock().unwrap_or_else(PoisonError::into_inner) = Some(space);
    }
}

/// A failure to read or write the identity of a disk.
#[derive(Debug, thiserror::Error)]
pub enum IdentityError {
    /// A file cannot be read or written.
    #[error("failed to read or write {file} in {dir}")]
    Io {
        /// The name of the file.
        file: &'static str,
        /// Its folder.
        dir: PathBuf,
        /// The error of the operating system.
        source: io::Error,
    },
    /// The Raft log is missing, but the identity is not.
    #[error(
        "{} has node.json and no raft/log: without its log, the node could vote twice; move the whole \
         folder away and start the node with an empty one, so that it joins again",
        dir.display()
    )]
    LogGone {
        /// The folder of the node.
        dir: PathBuf,
    },
    /// The file cannot be parsed, or does not match the other files.
    #[error("{file} is damaged or missing: {}", REPLACE_DISK)]
    Damaged {
        /// The name of the file.
        file: &'static str,
        /// The error of the parser.
        source: serde_json::Error,
    },
}

/// A disk id as text: JSON numbers do not hold 128 bits.
#[derive(Debug, Serialize, Deserialize)]
struct DiskDocument {
    disk: String,
    /// Absent until the log was opened, and in folders of versions before 0.4.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    checksum: Option<u32>,
}

impl Disk {
    /// The storage of the Raft log and snapshots.
    pub(crate) fn raft(&self) -> Storage {
        match self {
            Self::Directory(dir) => Storage::Directory(dir.join(RAFT)),
            Self::Memory(memory) => Storage::Memory(memory.raft.clone()),
        }
    }

    /// The id of this disk; generated and made durable at the first start.
    pub(crate) fn id(&self, entropy: &dyn Entropy) -> Result<u128, IdentityError> {
        if let Some(DiskDocument { disk, .. }) = self.read(DISK)? {
            return disk.parse().map_err(|error| damaged(DISK, &format!("{error}: {disk:?}")));
        }
        if self.read::<Identity>(NODE)?.is_some() {
            return Err(damaged(DISK, "not found, although node.json exists"));
        }
        let disk = entropy.next_u128();
        self.write(DISK, &DiskDocument { disk: disk.to_string(), checksum: None })?;
        Ok(disk)
    }

    pub(crate) fn has_id(&self, id: &str) -> bool {
        matches!(self.read(DISK), Ok(Some(DiskDocument { disk, .. })) if disk == id)
    }

    /// The free space; none if the disk does not report it.
    pub(crate) async fn space(&self) -> io::Result<Option<Space>> {
        match self {
            Self::Memory(memory) => Ok(*memory.space.lock().unwrap_or_else(PoisonError::into_inner)),
            Self::Directory(dir) => {
                let dir = dir.clone();
                // A disk that hangs must not block other tasks.
                let stat = tokio::task::spawn_blocking(move || rustix::fs::statvfs(&dir));
                let stat = stat.await.map_err(io::Error::other)??;
                let bytes = |blocks: u64| blocks.saturating_mul(stat.f_frsize);
                Ok(Some(Space { free: bytes(stat.f_bavail), total: bytes(stat.f_blocks) }))
            }
        }
    }

    /// The identity of this disk; none before the node has joined a cluster.
    ///
    /// # Errors
    /// `LogGone` if the log is missing: the node could vote a second time in the same term.
    /// `Damaged` if the identity is missing or has changed: the node could vote in the name of another one.
    pub(crate) fn identity(&self) -> Result<Option<Identity>, IdentityError> {
        let identity: Option<Identity> = self.read(NODE)?;
        let Self::Directory(dir) = self else { return Ok(identity) };
        let sealed = self.read::<DiskDocument>(DISK)?.filter(|document| document.checksum.is_some());
        let has_log =
            has_log_files(dir).map_err(|source| IdentityError::Io { file: LOG, dir: dir.clone(), source })?;
        let Some(identity) = identity else {
            let has_joined = sealed.is_some() || has_log;
            return if has_joined {
                Err(damaged(NODE, "not found, although the node has joined"))
            } else {
                Ok(None)
            };
        };
        if !dir.join(LOG).is_dir() || (sealed.is_some() && !has_log) {
            return Err(IdentityError::LogGone { dir: dir.clone() });
        }
        if sealed.is_some_and(|sealed| sealed.checksum != Some(checksum(&sealed.disk, &identity))) {
            return Err(damaged("disk.json or node.json", "checksum mismatch"));
        }
        Ok(Some(identity))
    }

    /// Records that this disk has an identity and a log, so that the loss of either is not mistaken for a first start.
    pub(crate) fn seal(&self, identity: &Identity) -> Result<(), IdentityError> {
        let Some(DiskDocument { disk, checksum: None }) = self.read(DISK)? else { return Ok(()) };
        self.write(DISK, &DiskDocument { checksum: Some(checksum(&disk, identity)), disk })
    }

    /// Makes the folder of the log durable, then the identity.
    pub(crate) fn assign(&self, identity: &Identity) -> Result<(), IdentityError> {
        if let Self::Directory(dir) = self {
            let made = std::fs::create_dir_all(dir.join(LOG));
            // The folder of the node may be a volume that all users can enter.
            let made =
                made.and_then(|()| std::fs::set_permissions(dir.join(RAFT), Permissions::from_mode(0o700)));
            let made = made.and_then(|()| File::open(dir.join(RAFT))?.sync_all());
            made.map_err(|source| IdentityError::Io { file: LOG, dir: dir.clone(), source })?;
        }
        self.write(NODE, identity)
    }

    pub(crate) fn server_key(&self) -> Result<Option<KeyDocument>, IdentityError> {
        self.read(SERVER_KEY)
    }

    pub(crate) fn save_server_key(&self, document: &KeyDocument) -> Result<(), IdentityError> {
        self.write(SERVER_KEY, document)
    }

    /// Whether the disk is empty, or contains an incomplete restore.
    pub(crate) fn can_restore(&self) -> Result<bool, IdentityError> {
        if matches!(self, Self::Directory(dir) if !dir.exists()) || self.is_half_restored()? {
            return Ok(true);
        }
        let Self::Directory(dir) = self else { return Ok(self.identity()?.is_none()) };
        let io = |source| IdentityError::Io { file: RESTORING, dir: dir.clone(), source };
        let mut entries = std::fs::read_dir(dir).map_err(io)?;
        // A node that was started with an empty folder has written only the id of its disk.
        let has_no_state = |name| name == LOST_AND_FOUND || name == DISK;
        Ok(entries.all(|entry| entry.is_ok_and(|entry| has_no_state(entry.file_name()))))
    }

    /// Marks the beginning of a restore and deletes the files of an incomplete one. Returns false if the folder is in
    /// use.
    pub(crate) fn begin_restore(&self) -> Result<bool, IdentityError> {
        if !self.can_restore()? {
            return Ok(false);
        }
        self.write(RESTORING, &serde_json::json!({}))?;
        if let Self::Directory(dir) = self
            && dir.join(RAFT).exists()
        {
            let removed = std::fs::remove_dir_all(dir.join(RAFT));
            removed.map_err(|source| IdentityError::Io { file: RAFT, dir: dir.clone(), source })?;
        }
        if let Self::Memory(memory) = self {
            memory.raft.copy_from(&MemoryDisk::new());
        }
        self.remove(NODE)?;
        self.remove(DISK)?;
        Ok(true)
    }

    /// Whether a restore into this disk is incomplete.
    pub(crate) fn is_half_restored(&self) -> Result<bool, IdentityError> {
        Ok(self.read::<serde_json::Value>(RESTORING)?.is_some())
    }

    /// Makes the id of the disk and the identity durable.
    pub(crate) fn finish_restore(&self, disk: u128, identity: &Identity) -> Result<(), IdentityError> {
        self.write(DISK, &DiskDocument { disk: disk.to_string(), checksum: None })?;
        self.assign(identity)
    }

    /// Marks the end of the restore, so that a node can start.
    pub(crate) fn end_restore(&self) -> Result<(), IdentityError> {
        self.remove(RESTORING)
    }

    /// The last applied entry at the time when version 0.6 found the backup ahead of its log.
    pub(crate) fn outdated_at(&self) -> Result<Option<LogIndex>, IdentityError> {
        self.read(OUTDATED)
    }

    pub(crate) fn clear_outdated(&self) -> Result<(), IdentityError> {
        self.remove(OUTDATED)
    }

    fn remove(&self, file: &'static str) -> Result<(), IdentityError> {
        match self {
            Self::Directory(dir) => {
                let removed = std::fs::remove_file(dir.join(file)).and_then(|()| File::open(dir)?.sync_all());
                match removed {
                    Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
                    removed => removed.map_err(|source| IdentityError::Io { file, dir: dir.clone(), source }),
                }
            }
            Self::Memory(memory) => {
                memory.files.lock().unwrap_or_else(PoisonError::into_inner).remove(file);
                Ok(())
            }
        }
    }

    fn read<T: DeserializeOwned>(&self, file: &'static str) -> Result<Option<T>, IdentityError> {
        let bytes = match self {
            Self::Directory(dir) => match std::fs::read(dir.join(file)) {
                Ok(bytes) => Some(bytes),
                Err(error) if error.kind() == io::ErrorKind::NotFound => None,
                Err(source) => return Err(IdentityError::Io { file, dir: dir.clone(), source }),
            },
            Self::Memory(memory) => {
                memory.files.lock().unwrap_or_else(PoisonError::into_inner).get(file).cloned()
            }
        };
        let parsed = bytes.map(|bytes| serde_json::from_slice(&bytes)).transpose();
        parsed.map_err(|source| IdentityError::Damaged { file, source })
    }

    fn write<T: Serialize>(&self, file: &'static str, value: &T) -> Result<(), IdentityError> {
        let bytes = serde_json::to_vec(value).map_err(|source| IdentityError::Damaged { file, source })?;
        match self {
            Self::Directory(dir) => write_durably(dir, file, &bytes).map_err(|source| IdentityError::Io {
                file,
                dir: dir.clone(),
                source,
            }),
            Self::Memory(memory) => {
                memory.files.lock().unwrap_or_else(PoisonError::into_inner).insert(file, bytes);
                Ok(())
            }
        }
    }
}

fn checksum(disk: &str, identity: &Identity) -> u32 {
    let Identity { cluster, incarnation, node, .. } = identity;
    crc32c(format!("{disk} {cluster} {incarnation} {node}").as_bytes())
}

fn damaged(file: &'static str, reason: &str) -> IdentityError {
    IdentityError::Damaged { file, source: serde::de::Error::custom(reason) }
}

fn has_log_files(dir: &Path) -> io::Result<bool> {
    let entries = match std::fs::read_dir(dir.join(LOG)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(false),
        entries => entries?.collect::<io::Result<Vec<_>>>()?,
    };
    Ok(entries.iter().any(|entry| entry.path().extension().is_some_and(|extension| extension == "wal")))
}

/// Writes a temporary file and renames it, with an fsync of both file and folder: after a crash, the file is complete
/// or absent.
fn write_durably(dir: &Path, file: &str, bytes: &[u8]) -> io::Result<()> {
    private_folder::create(dir)?;
    let temporary = dir.join(format!("{file}.tmp"));
    let mut written = File::options().write(true).create(true).truncate(true).mode(0o600).open(&temporary)?;
    written.write_all(bytes)?;
    written.sync_all()?;
    std::fs::rename(&temporary, dir.join(file))?;
    File::open(dir)?.sync_all()
}

#[cfg(test)]
mod tests {
    use carnax_platform::entropy::SystemEntropy;

    use super::*;

    #[test]
    fn a_disk_keeps_its_identity_and_damage_is_reported() {
        let dir = tempfile::tempdir().unwrap();
        for disk in [Disk::Directory(dir.path().to_owned()), Disk::Memory(Box::default())] {
            let id = disk.id(&SystemEntropy).unwrap();
            assert_eq!(disk.id(&SystemEntropy).unwrap(), id);
            assert_eq!(disk.identity().unwrap(), None);
            assert!(disk.can_restore().unwrap(), "the node has only waited for a cluster");
            let cluster = ClusterId::from_bytes([7; 16]);
            let identity =
                Identity { cluster, incarnation: Incarnation(1), node: NodeId(3), bootstrap: None };
            disk.assign(&identity).unwrap();
            assert_eq!(disk.identity().unwrap(), Some(identity));
            assert!(!disk.can_restore().unwrap());
        }
        let disk = Disk::Directory(dir.path().to_owned());
        std::fs::remove_dir_all(dir.path().join(LOG)).unwrap();
        let error = disk.identity().unwrap_err();
        assert!(matches!(error, IdentityError::LogGone { .. }), "{error}");
        std::fs::write(dir.path().join(NODE), b"{").unwrap();
        assert!(disk.identity().unwrap_err().to_string().contains("node.json is damaged"));
        std::fs::write(dir.path().join(DISK), br#"{"disk":"x"}"#).unwrap();
        assert!(matches!(disk.id(&SystemEntropy), Err(IdentityError::Damaged { file: DISK, .. })));
    }
}
