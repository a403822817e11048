//! Checks on a node that answers reads whether the bucket still belongs to its cluster.
//!
//! After a restore elsewhere, the nodes of the former cluster keep running as long as they reach each other. Their
//! leader notices the restore when it writes to the archive, but a cluster that is only read writes nothing. Each node
//! therefore checks by itself: once per interval while it plans fetches of records, and rarely while clients only wait
//! for records, because waiting must cost next to nothing. An idle node does not check.
//!
//! While the log grows, the leader also looks for lost documents, and writes them again.

use std::time::Duration;

use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::handle::Handle;
use crate::startup::bootstrap::BootstrapError;

const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// The shortest time between two searches for lost documents.
const DOCUMENTS_INTERVAL: Duration = Duration::from_secs(60);

/// Checks the incarnation in the bucket while this node answers reads.
pub(crate) struct IncarnationCheck {
    pub(crate) handle: Handle,
    /// The shortest time between two checks.
    pub(crate) interval: Duration,
}

impl IncarnationCheck {
    /// Runs until `shutdown`, or until a restore has replaced the cluster, which it returns.
    pub(crate) async fn run(self, shutdown: CancellationToken) -> Option<BootstrapError> {
        tokio::select! {
            () = shutdown.cancelled() => None,
            superseded = self.watch() => Some(superseded),
        }
    }

    async fn watch(&self) -> BootstrapError {
        // The node has checked the incarnation at its start.
        let mut last = Instant::now();
        let mut last_succeeded = true;
        let mut last_search = last;
        let mut last_entry = None;
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            let raft = self.handle.raft();
            let entry = raft.watch_archivable().borrow().worth;
            let has_grown = last_entry.replace(entry) != Some(entry);
            let is_search_due =
                has_grown && raft.leadership().leads && last_search.elapsed() >= DOCUMENTS_INTERVAL;

            // The concern ends with the first check after the repair.
            let is_lost = self.handle.findings().lost_identity.is_some() && last.elapsed() >= self.interval;
            let activity = self.handle.read_activity();
            if !is_search_due && !is_lost && !activity.is_check_due(last.elapsed(), self.interval) {
                continue;
            }

            last = Instant::now();
            activity.reset();
            let checked = if is_search_due {
                last_search = last;
                self.handle.check_documents().await
            } else {
                self.handle.check_identity().await
            };
            match checked {
                Ok(()) => last_succeeded = true,
                Err(superseded @ (BootstrapError::OtherIncarnation { .. } | BootstrapError::Standby)) => {
                    return superseded;
                }
                Err(error) => {
                    // The answers since the last check may be stale: check again without waiting for another fetch.
                    activity.record_fetch();
                    self.handle.doubt_bucket();
                    if last_succeeded {
                        tracing::warn!(%error, "failed to check incarnation, retrying");
                    }
                    last_succeeded = false;
                }
            }
        }
    }
}
