//! Snapshots in the bucket: the state in several parts, and an index object.
//!
//! The index is JSON and is written last, after the parts were read back: a snapshot without an index is ignored. The index
//! contains the size and the checksum of each part, so that parts written concurrently by two leaders are never mixed.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::io::{self, Read, Write};

use bytes::{Buf, Bytes};
use carnax_core::id::{ClusterId, Incarnation, LogIndex};
use carnax_core::object_key::SnapshotPartKey;
use carnax_core::time::Timestamp;
use carnax_metadata_raft::{UnreadableSnapshot, read_state};
use carnax_metadata_state::archive::Holdings;
use carnax_metadata_state::snapshot::{Dropped, Tolerance};
use carnax_metadata_state::{State, snapshot};
use carnax_object_store::{GetRange, ObjectStoreError, Payload};
use serde::{Deserialize, Serialize};
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::sync::mpsc;

use super::vault::{Vault, VaultError, get_small};

const FORMAT_VERSION: u32 = 1;
/// The size of a part. At most three parts are in memory.
pub(super) const PART_BYTES: usize = 16 * 1024 * 1024;
/// A single-threaded runtime buffers all parts, because it cannot upload while it encodes. Its states are small.
const BUFFERED_PARTS_MAX: usize = 4_096;
const INDEX_BYTES_MAX: u64 = 16 * 1024 * 1024;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct SnapshotIndex {
    format_version: u32,
    cluster: ClusterId,
    incarnation: Incarnation,
    last_index: LogIndex,
    log_time: Timestamp,
    /// Part of the keys of the parts, as sixteen hexadecimal digits.
    attempt: String,
    parts: Vec<Part>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct Part {
    bytes: u64,
    crc32c: u32,
}

/// A snapshot that was read.
#[derive(Debug)]
pub(crate) struct StoredSnapshot {
    pub(crate) state: State,
    pub(crate) dropped: Vec<Dropped>,
    pub(crate) bytes: u64,
}

impl SnapshotIndex {
    fn bytes(&self) -> u64 {
        self.parts.iter().map(|part| part.bytes).sum()
    }
}

impl Vault {
    /// Writes a snapshot, reads it back, and returns its size.
    pub(crate) async fn put_snapshot(
        &self,
        last: LogIndex,
        state: State,
        attempt: u64,
    ) -> Result<u64, VaultError> {
        self.complete_snapshot(&self.upload_snapshot(PART_BYTES, last, state, attempt).await?).await
    }

    /// Writes the parts of a state whose last entry is `last`. Unless the snapshot is [completed](Self::complete_snapshot), they
    /// are deleted after later snapshots.
    pub(super) async fn upload_snapshot(
        &self,
        part_bytes: usize,
        last: LogIndex,
        state: State,
        attempt: u64,
    ) -> Result<SnapshotIndex, VaultError> {
        let key = self.snapshot_key(last);
        let log_time = state.log_time();
        let buffered = if has_one_thread() { BUFFERED_PARTS_MAX } else { 1 };
        let (sender, mut receiver) = mpsc::channel(buffered);
        let write = move || {
            let mut parts = PartWriter { sender, part: Vec::new(), part_bytes };
            snapshot::write(&state, &mut parts)?;
            parts.send()
        };
        let writing = if has_one_thread() {
            let written = write();
            tokio::spawn(async move { written })
        } else {
            tokio::task::spawn_blocking(write)
        };
        let mut parts = Vec::new();
        while let Some(bytes) = receiver.recv().await {
            let payload = Payload::from(bytes);
            parts.push(Part { bytes: payload.length(), crc32c: payload.crc32c() });
            let part = u32::try_from(parts.len() - 1).unwrap_or(u32::MAX);
            let part = SnapshotPartKey { snapshot: key, attempt, part }.to_string();
            self.store.put_if_absent(&part, payload).await?;
        }
        let written = writing.await.unwrap_or_else(|error| Err(io::Error::other(error)));
        written.map_err(|error| damaged(key, error))?;
        Ok(SnapshotIndex {
            format_version: FORMAT_VERSION,
            cluster: self.cluster,
            incarnation: self.incarnation,
            last_index: last,
            log_time,
            attempt: format!("{attempt:016x}"),
            parts,
        })
    }

    /// Reads uploaded parts back, then writes their index, and returns their size. Deletes them if they are unreadable.
    pub(super) async fn complete_snapshot(&self, index: &SnapshotIndex) -> Result<u64, VaultError> {
        let read = self.read_parts(index, Tolerance::Informative, drop).await;
        if matches!(read, Err(VaultError::Snapshot { .. })) {
            let keys = self.part_keys(index)?.iter().map(ToString::to_string).collect();
            if let Err(error) = self.delete(keys).await {
                tracing::warn!(%error, "failed to delete the parts of an unreadable snapshot");
            }
        }
        read?;
        let bytes = index.bytes();
        let document = serde_json::to_vec(index).expect("the index is plain data");
        let key = self.snapshot_key(index.last_index).to_string();
        match self.store.put_if_absent(&key, Payload::from(Bytes::from(document))).await {
            // Another leader has written the same state.
            Ok(()) | Err(ObjectStoreError::AlreadyExists { .. }) => Ok(bytes),
            Err(unknown @ ObjectStoreError::OutcomeUnknown { .. }) => match self.store.head(&key).await {
                Ok(_) => Ok(bytes),
                Err(_) => Err(unknown.into()),
            },
            Err(error) => Err(error.into()),
        }
    }

    /// Reads a snapshot, without the inconsistent rows that `tolerance` allows.
    pub(crate) async fn snapshot(
        &self,
        last: LogIndex,
        tolerance: Tolerance,
    ) -> Result<StoredSnapshot, VaultError> {
        let index = self.snapshot_index(last).await?;
        let (state, dropped) = self.read_parts(&index, tolerance, |read| read).await?;
        Ok(StoredSnapshot { state, dropped, bytes: index.bytes() })
    }

    /// Reads a complete snapshot back.
    pub(super) async fn check_snapshot(&self, last: LogIndex) -> Result<(), VaultError> {
        self.read_parts(&self.snapshot_index(last).await?, Tolerance::Informative, drop).await
    }

    /// `finish` runs on the thread of the reader, because freeing a large state takes long.
    async fn read_parts<T: Send + 'static>(
        &self,
        index: &SnapshotIndex,
        tolerance: Tolerance,
        finish: fn((State, Vec<Dropped>)) -> T,
    ) -> Result<T, VaultError> {
        let key = self.snapshot_key(index.last_index);
        let buffered = if has_one_thread() { index.parts.len().max(1) } else { 1 };
        let (sender, receiver) = mpsc::channel(buffered);
        let read = move || {
            let mut parts = PartReader { receiver, part: Bytes::new() };
            read_state(&mut parts, tolerance).map(finish)
        };
        let (read, reading) = if has_one_thread() {
            (Some(read), None)
        } else {
            (None, Some(tokio::task::spawn_blocking(read)))
        };
        for (part, expected) in self.part_keys(index)?.into_iter().zip(&index.parts) {
            let bytes = self.part(part, *expected).await?;
            if sender.send(bytes).await.is_err() {
                break;
            }
        }
        drop(sender);
        let read = match (read, reading) {
            (_, Some(reading)) => reading.await.map_err(|error| damaged(key, error))?,
            (Some(read), None) => read(),
            (None, None) => unreachable!("one of them is set above"),
        };
        read.map_err(|reason| VaultError::Snapshot { key: key.to_string(), reason })
    }

    fn part_keys(&self, index: &SnapshotIndex) -> Result<Vec<SnapshotPartKey>, VaultError> {
        let snapshot = self.snapshot_key(index.last_index);
        let attempt = u64::from_str_radix(&index.attempt, 16).map_err(|error| damaged(snapshot, error))?;
        Ok((0..).zip(&index.parts).map(|(part, _)| SnapshotPartKey { snapshot, attempt, part }).collect())
    }

    /// Whether a restore would reach the entry `end`, according to the keys and sizes of the objects. `archive_bytes` were written
    /// after the newest snapshot.
    pub(crate) async fn reaches(&self, end: LogIndex, archive_bytes: u64) -> Result<bool, ObjectStoreError> {
        let inventory = self.inventory().await?;
        let has_archive = inventory.holdings.end() >= end && inventory.archive_bytes >= archive_bytes;
        Ok(has_archive && self.incomplete_snapshot(&inventory.holdings).await?.is_none())
    }

    /// Deletes the index of the newest snapshot if that lacks a part, because a new snapshot may need its key.
    pub(crate) async fn delete_damaged_snapshot(&self) -> Result<(), ObjectStoreError> {
        let damaged = self.incomplete_snapshot(&self.inventory().await?.holdings).await?;
        self.delete(Vec::from_iter(damaged.map(|last| self.snapshot_key(last).to_string()))).await.map(drop)
    }

    /// The newest snapshot, if its index is damaged, or one of its parts is missing or has another size.
    async fn incomplete_snapshot(&self, holdings: &Holdings) -> Result<Option<LogIndex>, ObjectStoreError> {
        let Some(&last) = holdings.snapshots.last() else { return Ok(None) };
        let parts =
            self.snapshot_index(last).await.and_then(|index| Ok((self.part_keys(&index)?, index.parts)));
        let (keys, parts) = match parts {
            Ok(parts) => parts,
            Err(VaultError::ObjectStore(error)) => return Err(error),
            Err(_) => return Ok(Some(last)),
        };
        let listed = self.list(&SnapshotPartKey::folder(self.incarnation)).await?;
        let sizes: BTreeMap<_, _> = listed.into_iter().map(|object| (object.key, object.size)).collect();
        let is_whole =
            keys.iter().zip(parts).all(|(key, part)| sizes.get(&key.to_string()) == Some(&part.bytes));
        Ok((!is_whole).then_some(last))
    }

    /// The log time of a snapshot; none if it is damaged.
    pub(crate) async fn snapshot_time(&self, last: LogIndex) -> Result<Option<Timestamp>, ObjectStoreError> {
        match self.snapshot_index(last).await {
            Err(VaultError::ObjectStore(error)) => Err(error),
            index => Ok(index.ok().map(|index| index.log_time)),
        }
    }

    async fn snapshot_index(&self, last: LogIndex) -> Result<SnapshotIndex, VaultError> {
        let key = self.snapshot_key(last);
        let invalid = |reason: String| damaged(key, reason);
        let document = get_small(&*self.store, &key.to_string(), INDEX_BYTES_MAX).await?;
        let document = document.ok_or_else(|| invalid("the index is missing".to_owned()))?;
        let index: SnapshotIndex =
            serde_json::from_slice(&document).map_err(|error| invalid(error.to_string()))?;
        if index.format_version != FORMAT_VERSION {
            return Err(invalid(format!("unknown format version {}", index.format_version)));
        }
        if (index.cluster, index.incarnation, index.last_index) != (self.cluster, self.incarnation, last) {
            return Err(invalid(format!("the snapshot belongs to cluster {}", index.cluster)));
        }
        Ok(index)
    }

    async fn part(&self, key: SnapshotPartKey, expected: Part) -> Result<Bytes, VaultError> {
        let invalid = |reason: String| damaged(key, reason);
        let found = self.store.get(&key.to_string(), GetRange::WholeUpTo(expected.bytes)).await;
        let (bytes, _) = match found {
            Ok(found) => found,
            Err(error @ (ObjectStoreError::NotFound { .. } | ObjectStoreError::TooLarge { .. })) => {
                return Err(invalid(error.to_string()));
            }
            Err(error) => return Err(error.into()),
        };
        let payload = Payload::from(bytes.clone());
        if (payload.length(), payload.crc32c()) != (expected.bytes, expected.crc32c) {
            return Err(invalid("checksum mismatch in a part".to_owned()));
        }
        Ok(bytes)
    }
}

fn damaged(key: impl Display, cause: impl Display) -> VaultError {
    VaultError::Snapshot { key: key.to_string(), reason: UnreadableSnapshot::damage(&cause.to_string()) }
}

/// Whether the runtime has a single thread, as in simulations. Then a state is encoded and decoded without other
/// threads, so that the result does not depend on their scheduling.
fn has_one_thread() -> bool {
    Handle::current().runtime_flavor() == RuntimeFlavor::CurrentThread
}

/// Splits a state into parts. Blocks while the previous part is being uploaded.
struct PartWriter {
    sender: mpsc::Sender<Bytes>,
    part: Vec<u8>,
    part_bytes: usize,
}

impl PartWriter {
    fn send(&mut self) -> io::Result<()> {
        let part = Bytes::from(std::mem::take(&mut self.part));
        let cancelled = |_| io::Error::new(io::ErrorKind::BrokenPipe, "the upload was cancelled");
        if has_one_thread() {
            let full = |_| io::Error::other("too many parts for a single-threaded runtime");
            return self.sender.try_send(part).map_err(full);
        }
        self.sender.blocking_send(part).map_err(cancelled)
    }
}

impl Write for PartWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.part.extend_from_slice(bytes);
        if self.part.len() >= self.part_bytes {
            self.send()?;
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Joins the parts of a state.
struct PartReader {
    receiver: mpsc::Receiver<Bytes>,
    part: Bytes,
}

impl Read for PartReader {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        while self.part.is_empty() {
            let next =
                if has_one_thread() { self.receiver.try_recv().ok() } else { self.receiver.blocking_recv() };
            let Some(next) = next else { return Ok(0) };
            self.part = next;
        }
        let length = into.len().min(self.part.len());
        self.part.copy_to_slice(&mut into[..length]);
        Ok(length)
    }
}
