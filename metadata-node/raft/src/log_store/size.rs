//! The size of a log, and its files.

use std::io;
use std::sync::{Mutex, PoisonError, Weak};

use raft_log::api::raft_log_writer::RaftLogWriter;
use raft_log::{RaftLog, Types as _};

use super::disk::DiskLog;
use super::entries::LogPart;
use super::memory::{MemoryDisk, MemoryLog};
use super::record::WalTypes;

/// Records that are written at a time to fill a file. Appends wait for them.
const FILLING_RECORDS: usize = 256;

/// Measures a log without keeping it open. Clones measure the same log.
#[derive(Debug, Clone)]
pub(crate) struct LogSize(Source);

#[derive(Debug, Clone)]
enum Source {
    Disk(Weak<Mutex<RaftLog<WalTypes>>>),
    Memory(MemoryDisk),
}

impl From<&DiskLog> for LogSize {
    fn from(log: &DiskLog) -> Self {
        Self(Source::Disk(log.downgrade()))
    }
}

impl From<&MemoryLog> for LogSize {
    fn from(log: &MemoryLog) -> Self {
        Self(Source::Memory(log.disk().clone()))
    }
}

impl LogSize {
    /// The size of the log; 0 after it was closed.
    pub(crate) fn bytes(&self) -> u64 {
        match &self.0 {
            Source::Disk(log) => log
                .upgrade()
                .map_or(0, |log| log.lock().unwrap_or_else(PoisonError::into_inner).on_disk_size()),
            Source::Memory(disk) => disk.log_bytes(),
        }
    }

    /// Makes the log continue in a new file. Returns an index up to which a purge deletes all earlier files.
    ///
    /// `raft-log` closes only full files, so the current vote is repeated until the file has its maximum number of records.
    pub(crate) async fn close_file(&self) -> io::Result<u64> {
        let Source::Disk(log) = &self.0 else { return Ok(0) };
        let mut first = None;
        loop {
            tokio::task::yield_now().await;
            let log = log.upgrade().ok_or_else(|| io::Error::other("the log is closed"))?;
            let mut log = log.lock().unwrap_or_else(PoisonError::into_inner);
            let open = log.stat().open_chunk.global_start;
            if *first.get_or_insert(open) != open {
                // Deletes the file if it is purged already.
                log.flush(true, None)?;
                return Ok(log.log_state().last().map_or(0, WalTypes::log_index));
            }
            let vote = *log.log_state().vote().ok_or_else(|| io::Error::other("the log has no vote"))?;
            for _ in 0..FILLING_RECORDS {
                log.save_vote(vote)?;
            }
        }
    }

    /// The parts of the log, oldest first; none after it was closed.
    pub(crate) fn parts(&self) -> Vec<LogPart> {
        let log = match &self.0 {
            Source::Disk(log) => log.upgrade(),
            Source::Memory(disk) => return disk.log_parts(),
        };
        let Some(log) = log else { return Vec::new() };
        let files = log.lock().unwrap_or_else(PoisonError::into_inner).stat();
        let files = files.closed_chunks.iter().chain([&files.open_chunk]);
        files
            .map(|file| LogPart {
                last: file.log_state.last().map_or(0, WalTypes::log_index),
                bytes: file.size,
            })
            .collect()
    }
}
