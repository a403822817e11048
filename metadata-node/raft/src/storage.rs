//! Opens the log and the snapshots of a node, and watches their files while it runs.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use tokio::sync::{Notify, watch};

use crate::log_store::{DiskLog, Flushes, Log, LogFiles, MemoryLog, OpenLogError};
use crate::runtime::blocking;
use crate::settings::{RaftSettings, Storage};
use crate::snapshot_store::SnapshotStore;
use crate::state_machine::{Raft, StateMachine, Watches};
use crate::types::{REPLACE_DISK, invalid_data};

const CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// The reason why a node cannot be opened.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// The log cannot be opened.
    #[error(transparent)]
    Log(#[from] OpenLogError),
    /// The snapshots cannot be read.
    #[error("failed to open the snapshots")]
    Snapshots(#[source] std::io::Error),
    /// The settings are inconsistent.
    #[error("invalid Raft settings: {0}")]
    Settings(#[from] openraft::ConfigError),
    /// openraft cannot start with the stored data.
    #[error("failed to start Raft: {0}")]
    Raft(String),
}

/// The contents of a disk.
pub(crate) struct Opened {
    pub(crate) log: Log,
    pub(crate) store: SnapshotStore,
    pub(crate) machine: StateMachine,
    pub(crate) watches: Watches,
    /// None in memory.
    pub(crate) files: Option<LogFiles>,
}

pub(crate) async fn open(
    storage: Storage,
    settings: RaftSettings,
    flushes: Flushes,
) -> Result<Opened, OpenError> {
    match storage {
        Storage::Directory(directory) => {
            let opened = blocking(move || Ok(open_directory(&directory, &settings, flushes))).await;
            opened.map_err(OpenError::Snapshots)?
        }
        Storage::Memory(disk) => {
            let log = MemoryLog::open(disk.clone(), flushes).map_err(OpenError::Snapshots)?;
            let store = SnapshotStore::Memory(disk);
            let (machine, watches) = load(&store, &settings)?;
            Ok(Opened { log: Log::Memory(log), store, machine, watches, files: None })
        }
    }
}

fn open_directory(directory: &Path, settings: &RaftSettings, flushes: Flushes) -> Result<Opened, OpenError> {
    let log = DiskLog::open(&directory.join("log"), settings.log_file_bytes(), flushes)?;
    let snapshots = directory.join("snapshots");
    let store = SnapshotStore::open(snapshots.clone()).map_err(OpenError::Snapshots)?;
    let (machine, watches) = load(&store, settings)?;
    let applied = watches.view.borrow().applied;
    if let Some(purged) = log.purged().filter(|purged| *purged > applied.0) {
        return Err(OpenError::Snapshots(invalid_data(format!(
            "the snapshot with the entries up to {purged} is missing in {}: {REPLACE_DISK}",
            snapshots.display()
        ))));
    }
    Ok(Opened { files: Some(log.files()), log: Log::Disk(log), store, machine, watches })
}

fn load(store: &SnapshotStore, settings: &RaftSettings) -> Result<(StateMachine, Watches), OpenError> {
    StateMachine::open(store.clone(), settings).map_err(OpenError::Snapshots)
}

/// Stops the node if its log is incomplete. Replaces its snapshot if that is missing, or if a follower has `refused` it.
pub(crate) async fn watch_files(
    raft: Raft,
    log: LogFiles,
    store: SnapshotStore,
    refused: Arc<Notify>,
    fatal: watch::Sender<Option<String>>,
) {
    loop {
        let is_refused = tokio::time::timeout(CHECK_INTERVAL, refused.notified()).await.is_ok();
        let needs_snapshot = raft.metrics().borrow_watched().purged.is_some();
        let (log, store) = (log.clone(), store.clone());
        let checked = blocking(move || Ok((log.find_incomplete(), store.is_empty()))).await;
        let Ok((incomplete, lacks_snapshot)) = checked else { return };
        if let Some(path) = incomplete {
            fatal.send_replace(Some(format!("log file {path} was removed or truncated: {REPLACE_DISK}")));
            return;
        }
        if is_refused || (needs_snapshot && lacks_snapshot) {
            tracing::error!("snapshot damaged or missing, writing a new one; check the disk");
            if raft.trigger().snapshot().await.is_err() {
                return;
            }
        }
    }
}
