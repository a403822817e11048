//! Removes the log and the snapshots before a [cut](carnax_metadata_state::LogCut) from the disk, because they contain the
//! records of small appends. Likewise removes a skipped entry, so that no node meets it again.
//!
//! ```text
//!  close the newest log file ─▶ write a snapshot that covers it ─▶ purge, which deletes the file
//! ```
//!
//! Design: `docs/dev/design/erasure.md`.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io};

use openraft::async_runtime::WatchReceiver;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use crate::log_store::LogSize;
use crate::network::PurgeFloor;
use crate::panics::Skips;
use crate::runtime::blocking;
use crate::state_machine::{Raft, StateView};
use crate::types::LogId;

/// The time between two steps. It also lets followers receive the entries before the leader purges them.
const PERIOD: Duration = Duration::from_secs(1);
const RETRY_PAUSE: Duration = Duration::from_secs(30);

#[derive(Debug)]
pub(crate) struct LogErasure {
    pub(crate) raft: Raft,
    pub(crate) log: LogSize,
    pub(crate) purge_floor: PurgeFloor,
    pub(crate) view: watch::Receiver<Arc<StateView>>,
    pub(crate) skips: Skips,
    /// A file with the index of the last finished cut. Without it, the work is repeated after a restart.
    pub(crate) marker: Option<PathBuf>,
    /// Since when a cut is unfinished.
    pub(crate) unfinished: watch::Sender<Option<Instant>>,
}

impl LogErasure {
    /// Runs until the future is dropped.
    pub(crate) async fn run(self) {
        let mut finished = self.read_marker().await;
        loop {
            sleep(PERIOD).await;
            let skipped = self.skips.last_passed(self.view.borrow().applied);
            let cut = self.view.borrow().state.log_cut().map(|cut| cut.index).max(skipped).map(|cut| cut.0);
            let Some(index) = cut.filter(|_| cut > finished) else { continue };
            self.unfinished.send_replace(Some(Instant::now()));
            while let Err(error) = self.erase(index).await {
                tracing::warn!(%error, "failed to erase records from the log, retrying");
                sleep(RETRY_PAUSE).await;
            }
            self.unfinished.send_replace(None);
            finished = cut;
            if let Some(entry) = skipped {
                tracing::info!(%entry, "removed the entry from the log, --skip-entry is no longer needed for it");
            }
        }
    }

    async fn read_marker(&self) -> Option<u64> {
        let marker = self.marker.clone()?;
        blocking(move || fs::read_to_string(marker)).await.ok()?.parse().ok()
    }

    async fn erase(&self, cut: u64) -> io::Result<()> {
        let closed = self.log.close_file().await?;
        loop {
            let metrics = self.raft.metrics().borrow_watched().clone();
            // A new leader may have truncated the end of the file.
            let end = closed.min(metrics.last_log_index.unwrap_or(0)).max(cut);
            let reaches = |id: Option<LogId>| id.is_some_and(|id| id.index >= end);
            if reaches(metrics.purged) {
                break;
            } else if reaches(metrics.snapshot) {
                self.raft.trigger().purge_log(end).await.map_err(io::Error::other)?;
                self.purge_floor.raise(end + 1);
            } else if reaches(metrics.last_applied) {
                // Ignored while a snapshot is being written.
                self.raft.trigger().snapshot().await.map_err(io::Error::other)?;
            }
            sleep(PERIOD).await;
        }
        let Some(marker) = self.marker.clone() else { return Ok(()) };
        blocking(move || fs::write(marker, cut.to_string())).await
    }
}
