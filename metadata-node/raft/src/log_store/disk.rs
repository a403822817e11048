//! A log on disk, in the format of `raft-log`.
//!
//! Design: `docs/dev/design/node-storage.md`.

use std::fs::File;
use std::io;
use std::ops::RangeBounds;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use openraft::OptionalSend;
use openraft::entry::RaftEntry as _;
use openraft::storage::{IOFlushed, LogState};
use raft_log::api::raft_log_writer::RaftLogWriter;
use raft_log::chunked_wal::ChunkedWal;
use raft_log::{RaftLog, RaftWalTypes};
use tokio::sync::oneshot;

use super::end::AcknowledgedEnd;
use super::entries::half_open;
use super::flushes::{Flushes, Listener, PendingWrite};
use super::group_commit::GroupCommit;
use super::record::{WalLogId, WalPayload, WalTypes, WalVote, payload_bytes};
use super::recovery;
use super::rewrite::rewrite_newest;
use crate::types::{LogId, REPLACE_DISK, RaftEntry, Types, Vote, invalid_data};

type Wal = ChunkedWal<RaftWalTypes<WalTypes>>;

const FILE_RECORDS_MAX: usize = 65_536;
const READ_BUFFER_BYTES: usize = 4 * 1024 * 1024;
/// The cache of recent entries.
const CACHE_BYTES_MAX: usize = 64 * 1024 * 1024;
const CACHE_ENTRIES_MAX: usize = 100_000;

/// The reason why a log cannot be opened, with instructions for the operator.
#[derive(Debug, thiserror::Error)]
pub enum OpenLogError {
    /// Another process uses the log.
    #[error(
        "the log in {} is in use by another process: stop that process first, or use another directory for \
         this node",
        directory.display()
    )]
    InUse {
        /// The directory of the log.
        directory: PathBuf,
        /// The error of `raft-log`.
        #[source]
        reason: io::Error,
    },
    /// The damaged data may have been acknowledged.
    #[error(
        "the log in {} is damaged before its end or incomplete, so acknowledged entries may be lost: {}",
 directory.display(), REPLACE_DISK
    )]
    Damaged {
        /// The directory of the log.
        directory: PathBuf,
        /// The error of `raft-log`.
        #[source]
        reason: io::Error,
    },
    /// The file system refuses access.
    #[error("cannot open the log in {}", directory.display())]
    Refused {
        /// The directory of the log.
        directory: PathBuf,
        /// The error of the operating system.
        #[source]
        reason: io::Error,
    },
}

/// A log on disk. Clones share it.
///
/// Reading entries that are no longer cached blocks the calling thread while at most 1 MiB is read.
#[derive(Debug, Clone)]
pub(crate) struct DiskLog {
    log: Arc<Mutex<RaftLog<WalTypes>>>,
    group_commit: Arc<GroupCommit>,
    flushes: Flushes,
    end: Arc<AcknowledgedEnd>,
}

/// Checks the files of a log without keeping it open.
#[derive(Debug, Clone)]
pub(crate) struct LogFiles {
    log: Weak<Mutex<RaftLog<WalTypes>>>,
    end: Arc<AcknowledgedEnd>,
}

impl DiskLog {
    /// Opens the log in a directory and creates it if necessary. A torn write at its end is moved to a
    /// separate file. The contents of the opened log are durable. Purging frees disk space in units of files
    /// of `file_bytes`. Blocks; takes about three seconds per million entries.
    pub(crate) fn open(directory: &Path, file_bytes: usize, flushes: Flushes) -> Result<Self, OpenLogError> {
        let refused = |reason| OpenLogError::Refused { directory: directory.to_owned(), reason };
        std::fs::create_dir_all(directory).map_err(refused)?;
        let mut config = raft_log::Config::new(directory.display());
        // `GroupCommit` collects the writes.
        config.wal.flush_batch_wait = Some(Duration::ZERO);
        config.wal.read_buffer_size = Some(READ_BUFFER_BYTES);
        config.wal.chunk_max_size = Some(file_bytes);
        config.wal.chunk_max_records = Some(FILE_RECORDS_MAX);
        config.log_cache_capacity = Some(CACHE_BYTES_MAX);
        config.log_cache_max_items = Some(CACHE_ENTRIES_MAX);
        let failed = |reason| explain(directory, reason);
        let lock = Wal::acquire_lock(&config.wal).map_err(failed)?;
        let files = Wal::load_chunk_ids(&config.wal, &lock).map_err(failed)?;
        recovery::recover(&config.wal, &files).map_err(failed)?;
        // This node will report the contents of the log to its peers, so a power failure must not remove them.
        rewrite_newest(directory).map_err(refused)?;
        drop(lock);
        let config = Arc::new(config);
        let log = RaftLog::<WalTypes>::open(Arc::clone(&config)).map_err(|reason| match failed(reason) {
            // The operator needs the file and the position.
            error @ OpenLogError::Damaged { .. } => {
                recovery::check_closed(&config.wal, &files).err().map_or(error, failed)
            }
            error => error,
        })?;
        check_start(&log).map_err(failed)?;
        fsync_all(directory).map_err(refused)?;
        let end = AcknowledgedEnd::create(directory, log.stat().open_chunk.global_end).map_err(refused)?;
        let (log, end) = (Arc::new(Mutex::new(log)), Arc::new(end));
        let group_commit = GroupCommit::start(Arc::clone(&log), Arc::clone(&end)).map_err(refused)?;
        Ok(Self { log, group_commit: Arc::new(group_commit), flushes, end })
    }

    /// The last entry that only a snapshot contains.
    pub(crate) fn purged(&self) -> Option<u64> {
        self.lock().log_state().purged().map(|id| LogId::from(*id).index)
    }

    pub(crate) fn files(&self) -> LogFiles {
        LogFiles { log: self.downgrade(), end: Arc::clone(&self.end) }
    }

    pub(super) fn downgrade(&self) -> Weak<Mutex<RaftLog<WalTypes>>> {
        Arc::downgrade(&self.log)
    }

    fn lock(&self) -> MutexGuard<'_, RaftLog<WalTypes>> {
        self.log.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn read(&self, range: &impl RangeBounds<u64>, bytes_max: usize) -> io::Result<Vec<RaftEntry>> {
        let (start, end) = half_open(range);
        let log = self.lock();
        let mut entries = Vec::new();
        let mut bytes = 0;
        for record in log.read(start, end) {
            let (id, payload) = record?;
            bytes += payload_bytes(&payload.0);
            entries.push(RaftEntry::new(id.into(), payload.0));
            if bytes >= bytes_max {
                break;
            }
        }
        Ok(entries)
    }

    /// Writes, then waits until all previous writes are durable.
    async fn flush(&self, write: impl FnOnce(&mut RaftLog<WalTypes>) -> io::Result<()>) -> io::Result<()> {
        let (done, flushed) = oneshot::channel();
        {
            let mut log = self.lock();
            write(&mut log)?;
            self.begin_flush(&mut log, Listener::Task(done))?;
        }
        flushed.await.unwrap_or_else(|_| Err(io::Error::other("the log writer has stopped")))
    }

    fn begin_flush(&self, log: &mut RaftLog<WalTypes>, listener: Listener) -> io::Result<()> {
        self.group_commit.add(log, PendingWrite { listener, ticket: self.flushes.begin() })
    }
}

impl LogFiles {
    /// The path of a file that was removed or truncated. Writes to such a file still succeed. Blocks.
    pub(crate) fn find_incomplete(&self) -> Option<String> {
        let is_incomplete = |(path, bytes): &(String, u64)| match std::fs::metadata(path) {
            Ok(file) => file.len() < *bytes,
            Err(error) => error.kind() == io::ErrorKind::NotFound,
        };
        let (path, _) = self.expected()?.into_iter().find(is_incomplete)?;
        // It may have been purged meanwhile.
        self.expected()?.iter().any(|(other, _)| *other == path).then_some(path)
    }

    /// The path and the acknowledged bytes of each file; none after the log was closed.
    fn expected(&self) -> Option<Vec<(String, u64)>> {
        let log = self.log.upgrade()?;
        let log = log.lock().unwrap_or_else(PoisonError::into_inner);
        let stat = log.stat();
        let files = stat.closed_chunks.iter().chain([&stat.open_chunk]).map(|file| {
            let bytes = self.end.get().min(file.global_end).saturating_sub(file.global_start);
            (log.config().wal.chunk_path(file.chunk_id), bytes)
        });
        Some(files.collect())
    }
}

/// `raft-log` detects a missing file only between two others.
fn check_start(log: &RaftLog<WalTypes>) -> io::Result<()> {
    let state = log.log_state();
    let first = state.purged().map_or(0, |id| LogId::from(*id).index + 1);
    if state.last() > state.purged() && log.read(first, first + 1).next().is_none() {
        return Err(invalid_data(format!("the file with entry {first} is missing")));
    }
    Ok(())
}

/// Makes the changes durable that opening the log has made: a removed tail, or a new file.
fn fsync_all(directory: &Path) -> io::Result<()> {
    for entry in std::fs::read_dir(directory)? {
        let path = entry?.path();
        if path.is_file() {
            File::open(path)?.sync_data()?;
        }
    }
    File::open(directory)?.sync_all()
}

fn explain(directory: &Path, reason: io::Error) -> OpenLogError {
    let directory = directory.to_owned();
    match reason.kind() {
        io::ErrorKind::WouldBlock => OpenLogError::InUse { directory, reason },
        io::ErrorKind::PermissionDenied | io::ErrorKind::StorageFull | io::ErrorKind::NotFound => {
            OpenLogError::Refused { directory, reason }
        }
        _ if reason.raw_os_error().is_some() => OpenLogError::Refused { directory, reason },
        _ => OpenLogError::Damaged { directory, reason },
    }
}

impl DiskLog {
    pub(super) fn read_vote(&self) -> io::Result<Option<Vote>> {
        Ok(self.lock().log_state().vote().copied().map(Vote::from))
    }

    pub(super) fn get_log_state(&self) -> io::Result<LogState<Types>> {
        let log = self.lock();
        let state = log.log_state();
        let last_purged_log_id = state.purged().copied().map(LogId::from);
        let last_log_id = state.last().copied().map(LogId::from);
        Ok(LogState { last_purged_log_id, last_log_id })
    }

    pub(super) async fn save_vote(&self, vote: &Vote) -> io::Result<()> {
        self.flush(|log| log.save_vote(WalVote::from(vote)).map(drop)).await
    }

    /// Written with the next entries: if a crash restores an older committed id, the next leader corrects it.
    pub(super) fn save_committed(&self, committed: Option<LogId>) -> io::Result<()> {
        let Some(committed) = committed.as_ref().map(WalLogId::from) else { return Ok(()) };
        let mut log = self.lock();
        // A snapshot may be committed beyond the end of the log. `raft-log` only accepts ids within the log.
        let is_valid = log.log_state().last().is_some_and(|last| committed <= *last)
            && log.log_state().committed().is_none_or(|before| *before < committed);
        if is_valid {
            log.commit(committed)?;
        }
        Ok(())
    }

    pub(super) fn read_committed(&self) -> io::Result<Option<LogId>> {
        Ok(self.lock().log_state().committed().copied().map(LogId::from))
    }

    pub(super) fn append<I>(&self, entries: I, callback: IOFlushed<Types>) -> io::Result<()>
    where
        I: IntoIterator<Item = RaftEntry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let records =
            entries.into_iter().map(|entry| (WalLogId::from(&entry.log_id), WalPayload(entry.payload)));
        let mut log = self.lock();
        log.append(records)?;
        self.begin_flush(&mut log, Listener::Append(callback))
    }

    pub(super) async fn truncate_after(&self, last_log_id: Option<LogId>) -> io::Result<()> {
        let keep = last_log_id.as_ref().map(WalLogId::from);
        if self.lock().log_state().last() <= keep.as_ref() {
            return Ok(());
        }
        let index = last_log_id.map_or(0, |id| id.index + 1);
        self.flush(|log| log.truncate(index).map(drop)).await
    }

    pub(super) async fn purge(&self, upto: LogId) -> io::Result<()> {
        self.flush(|log| log.purge(WalLogId::from(&upto)).map(drop)).await?;
        let (directory, start) = {
            let log = self.lock();
            let stat = log.stat();
            (
                PathBuf::from(&log.config().wal.dir),
                stat.closed_chunks.first().unwrap_or(&stat.open_chunk).global_start,
            )
        };
        if let Err(error) = recovery::remove_copies(&directory, start) {
            tracing::warn!(%error, "failed to remove the copy of a torn write, retrying at the next purge");
        }
        Ok(())
    }
}
