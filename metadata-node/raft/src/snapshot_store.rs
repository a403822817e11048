//! The snapshots of a node, and the format of a snapshot file.
//!
//! | at | bytes | field |
//! |--|--|--|
//! | 0 | 8 | `CNXSNAP1`: magic and version |
//! | 8 | 4 | length of the metadata |
//! | 12 | 4 | CRC32C of the metadata |
//! | 16 | … | metadata: last log id and membership, as MessagePack |
//! | … | … | the state, in its own format with checksums, to the end of the file |
//!
//! Integers are little-endian. A file gets its final name only after it is complete, fsynced and read back. Older
//! snapshots are deleted afterwards.
//!
//! Design: `docs/dev/design/snapshots.md`.

mod data;
mod frame;
mod incoming;

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use carnax_metadata_state::State;
use carnax_metadata_state::deliberate_bugs::{self, DeliberateBug};
use tokio::sync::{Mutex, OwnedMutexGuard};

pub(crate) use data::{Snapshot, SnapshotData};
use data::{TEMPORARY_SUFFIX, TemporaryFile};
pub(crate) use incoming::Incoming;

use crate::log_store::MemoryDisk;
use crate::read_back::UnreadableSnapshot;
use crate::runtime::blocking;
use crate::types::{REPLACE_DISK, SnapshotMeta, invalid_data};

const SUFFIX: &str = ".snapshot";

/// The snapshots of one node. Clones share them.
#[derive(Debug, Clone)]
pub(crate) enum SnapshotStore {
    /// The lock is held while a snapshot is read, so that the node builds at most one further state at a time.
    Directory(PathBuf, Arc<Mutex<()>>),
    Memory(MemoryDisk),
}

impl SnapshotStore {
    /// Opens a directory of snapshots, creates it if necessary, and removes incomplete files. Blocks.
    pub(crate) fn open(directory: PathBuf) -> io::Result<Self> {
        fs::create_dir_all(&directory)?;
        for (path, name) in files(&directory)? {
            if name.ends_with(TEMPORARY_SUFFIX) {
                fs::remove_file(path)?;
            }
        }
        Ok(Self::Directory(directory, Arc::default()))
    }

    /// Reads the newest snapshot. Blocks.
    pub(crate) fn load(&self) -> io::Result<Option<(SnapshotMeta, State, SnapshotData)>> {
        let data = match self {
            Self::Memory(disk) => disk.snapshot().map(SnapshotData::Memory),
            Self::Directory(directory, _) => newest(directory)?.map(open_file).transpose()?,
        };
        let Some(data) = data else { return Ok(None) };
        let (meta, state) = data.read().map_err(|error| match &data {
            SnapshotData::File { path, .. } => invalid_data(format!(
                "cannot read {}: {error}; unless a newer version wrote it, {}",
                path.display(),
                remedy_at_start(&error)
            )),
            SnapshotData::Memory(_) => invalid_data(error),
        })?;
        Ok(Some((meta, state, data)))
    }

    /// Whether it is certain that there is no snapshot. Blocks.
    pub(crate) fn is_empty(&self) -> bool {
        match self {
            Self::Memory(disk) => disk.snapshot().is_none(),
            Self::Directory(directory, _) => !directory.exists() || matches!(newest(directory), Ok(None)),
        }
    }

    /// Waits until no other snapshot is being read, and prevents that until the result is dropped.
    pub(crate) async fn turn(&self) -> Option<OwnedMutexGuard<()>> {
        match self {
            Self::Memory(_) => None,
            Self::Directory(_, reading) => Some(Arc::clone(reading).lock_owned().await),
        }
    }

    /// Runs work that reads a snapshot, in its turn. Dropping the future does not stop it once it has begun.
    async fn reading<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let Some(turn) = self.turn().await else { return work() };
        blocking(move || {
            let _turn = turn;
            work()
        })
        .await
    }

    /// Checks a snapshot without installing it.
    pub(crate) async fn check(
        &self,
        meta: SnapshotMeta,
        data: SnapshotData,
    ) -> Result<(), UnreadableSnapshot> {
        self.reading(move || Ok(validate(&meta, &data).map(drop))).await?
    }

    /// Writes a snapshot and reads it back. Only then does it replace the older ones. It is durable when this returns. The
    /// outer error is that of a write.
    pub(crate) async fn save(
        &self,
        meta: SnapshotMeta,
        state: State,
    ) -> io::Result<Result<SnapshotData, UnreadableSnapshot>> {
        let data = self.write(meta.clone(), state).await?;
        if !deliberate_bugs::makes(DeliberateBug::SkipReadBack)
            && let Err(unreadable) = self.check(meta.clone(), data.clone()).await
        {
            return Ok(Err(unreadable));
        }
        self.keep(meta, data).await.map(Ok)
    }

    /// Writes a snapshot that is removed when the result is dropped, unless it is [kept](Self::keep).
    async fn write(&self, meta: SnapshotMeta, state: State) -> io::Result<SnapshotData> {
        let Self::Directory(directory, _) = self else {
            let mut bytes = Vec::new();
            frame::write(&mut bytes, &meta, &state)?;
            return Ok(SnapshotData::Memory(bytes.into()));
        };
        let path = directory.join(format!("building-{}{TEMPORARY_SUFFIX}", index(&meta)));
        blocking(move || {
            let temporary = Arc::new(TemporaryFile(path.clone()));
            let mut file = io::BufWriter::new(File::create(&path)?);
            frame::write(&mut file, &meta, &state)?;
            file.into_inner().map_err(io::IntoInnerError::into_error)?.sync_all()?;
            Ok(SnapshotData::File { file: Arc::new(File::open(&path)?), path, _temporary: Some(temporary) })
        })
        .await
    }

    /// Makes a complete snapshot the newest one.
    async fn keep(&self, meta: SnapshotMeta, data: SnapshotData) -> io::Result<SnapshotData> {
        match (self, &data) {
            (Self::Directory(directory, _), SnapshotData::File { path, .. }) => {
                let (directory, path) = (directory.clone(), path.clone());
                blocking(move || {
                    let _temporary = data;
                    publish(&directory, &path, &meta)
                })
                .await
            }
            (Self::Memory(disk), SnapshotData::Memory(bytes)) => {
                disk.put_snapshot(bytes.clone());
                Ok(data)
            }
            _ => Err(invalid_data("cannot mix snapshots in files and in memory")),
        }
    }

    /// Begins to receive a snapshot in chunks.
    pub(crate) async fn receive(&self) -> io::Result<Incoming> {
        match self {
            Self::Memory(_) => Ok(Incoming::memory()),
            Self::Directory(directory, _) => Incoming::file(directory.clone()).await,
        }
    }

    /// Validates a received snapshot and makes it the newest one. It is durable when this returns.
    pub(crate) async fn install(
        &self,
        meta: SnapshotMeta,
        data: SnapshotData,
    ) -> io::Result<(State, SnapshotData)> {
        let (announced, received) = (meta.clone(), data.clone());
        let state = self.reading(move || validate(&announced, &received).map_err(invalid_data)).await?;
        Ok((state, self.keep(meta, data).await?))
    }
}

fn remedy_at_start(error: &UnreadableSnapshot) -> String {
    if error.damaged {
        return format!("it is damaged: {REPLACE_DISK}");
    }
    "the disk is intact, but the state is inconsistent: keep all folders, and see \
     docs/operate/recovery.md#a-node-cannot-read-its-snapshot"
        .to_owned()
}

fn validate(meta: &SnapshotMeta, data: &SnapshotData) -> Result<State, UnreadableSnapshot> {
    let (found, state) = data.read()?;
    if found != *meta {
        return Err(UnreadableSnapshot::damage(&format!("snapshot contains {found}, expected {meta}")));
    }
    Ok(state)
}

/// Renames a complete, fsynced file to its final name and removes older ones. A snapshot that was built and one from the
/// leader may be published at the same time.
fn publish(directory: &Path, temporary: &Path, meta: &SnapshotMeta) -> io::Result<SnapshotData> {
    let path = directory.join(format!("{:020}{SUFFIX}", index(meta)));
    // As soon as the file has its final name, a newer snapshot may remove it.
    let file = Arc::new(File::open(temporary)?);
    fs::rename(temporary, &path)?;
    File::open(directory)?.sync_all()?;
    for (other, name) in files(directory)? {
        if name.ends_with(SUFFIX) && other < path {
            remove_if_present(&other)?;
        }
    }
    Ok(SnapshotData::File { file, path, _temporary: None })
}

fn remove_if_present(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}

fn open_file(path: PathBuf) -> io::Result<SnapshotData> {
    Ok(SnapshotData::File { file: Arc::new(File::open(&path)?), path, _temporary: None })
}

fn newest(directory: &Path) -> io::Result<Option<PathBuf>> {
    let paths =
        files(directory)?.into_iter().filter(|(_, name)| name.ends_with(SUFFIX)).map(|(path, _)| path);
    Ok(paths.max())
}

fn files(directory: &Path) -> io::Result<Vec<(PathBuf, String)>> {
    let entry = |entry: io::Result<fs::DirEntry>| {
        entry.map(|entry| (entry.path(), entry.file_name().to_string_lossy().into_owned()))
    };
    fs::read_dir(directory)?.map(entry).collect()
}

fn index(meta: &SnapshotMeta) -> u64 {
    meta.last_log_id.map_or(0, |id| id.index)
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::types::{LeaderId, LogId, StoredMembership};

    fn meta(index: u64) -> SnapshotMeta {
        let id = LogId::new(LeaderId { term: 1, node_id: 1 }, index);
        SnapshotMeta { last_log_id: Some(id), last_membership: StoredMembership::default() }
    }

    #[test]
    fn damage_at_any_position_is_detected() {
        let mut complete = Vec::new();
        frame::write(&mut complete, &meta(7), &State::default()).unwrap();
        assert_eq!(frame::read(&complete[..]).unwrap().0, meta(7));
        for at in 0..complete.len() {
            assert!(frame::read(&complete[..at]).unwrap_err().damaged, "cut after {at}");
            let mut flipped = complete.clone();
            flipped[at] ^= 0x10;
            assert!(frame::read(&flipped[..]).unwrap_err().damaged, "flipped at {at}");
        }
    }

    #[tokio::test]
    async fn the_newest_complete_snapshot_is_kept_and_incomplete_ones_are_removed() {
        let directory = tempfile::tempdir().unwrap();
        let store = SnapshotStore::open(directory.path().to_owned()).unwrap();
        assert!(store.load().unwrap().is_none());
        let first = store.save(meta(5), State::default()).await.unwrap().unwrap();
        store.save(meta(9), State::default()).await.unwrap().unwrap();
        let mut chunk = first.chunk(0, 8).await.unwrap();
        assert_eq!(chunk.split_to(8), "CNXSNAP1", "a replaced snapshot stays readable while it is sent");

        let mut complete = Vec::new();
        frame::write(&mut complete, &meta(10), &State::default()).unwrap();
        let mut incoming = store.receive().await.unwrap();
        incoming.write(Bytes::from(complete)).await.unwrap();
        let data = incoming.finish().await.unwrap();
        drop(incoming);
        store
            .install(meta(10), data)
            .await
            .expect("installed although the connection to the leader was closed");

        let mut incoming = store.receive().await.unwrap();
        incoming.write(Bytes::from_static(b"half")).await.unwrap();
        let half = incoming.finish().await.unwrap();
        assert!(store.install(meta(12), half).await.is_err());
        std::mem::forget(incoming);

        let store = SnapshotStore::open(directory.path().to_owned()).unwrap();
        assert_eq!(store.load().unwrap().unwrap().0, meta(10));
        assert_eq!(files(directory.path()).unwrap().len(), 1);
    }

    #[tokio::test]
    async fn a_snapshot_that_is_damaged_before_its_read_back_replaces_nothing() {
        let directory = tempfile::tempdir().unwrap();
        let store = SnapshotStore::open(directory.path().to_owned()).unwrap();
        store.save(meta(5), State::default()).await.unwrap().unwrap();
        let mut complete = Vec::new();
        frame::write(&mut complete, &meta(9), &State::default()).unwrap();
        let turn = store.turn().await;
        let damage = async {
            let path = directory.path().join("building-9.partial");
            while fs::read(&path).ok().as_ref() != Some(&complete) {
                tokio::time::sleep(std::time::Duration::from_millis(5)).await;
            }
            fs::write(&path, &complete[..complete.len() - 1]).unwrap();
            drop(turn);
        };
        let (saved, ()) = tokio::join!(store.save(meta(9), State::default()), damage);
        assert!(saved.unwrap().unwrap_err().damaged);
        assert_eq!(store.load().unwrap().unwrap().0, meta(5));
        assert_eq!(files(directory.path()).unwrap().len(), 1);
    }

    #[tokio::test]
    async fn two_snapshots_can_be_published_at_the_same_time() {
        let directory = tempfile::tempdir().unwrap();
        let store = SnapshotStore::open(directory.path().to_owned()).unwrap();
        for round in 1..=20 {
            let older = store.save(meta(round * 10), State::default());
            let newer = store.save(meta(round * 10 + 1), State::default());
            let (older, newer) = tokio::join!(older, newer);
            for snapshot in [older.unwrap().unwrap(), newer.unwrap().unwrap()] {
                assert_eq!(snapshot.chunk(0, 8).await.unwrap(), "CNXSNAP1");
            }
        }
        assert_eq!(store.load().unwrap().unwrap().0, meta(201));
    }
}
