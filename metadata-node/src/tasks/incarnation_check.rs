//! Checks on a node that answers reads whether the bucket still belongs to its cluster.
//!
//! After a restore elsewhere, the nodes of the former cluster keep running as long as they reach each other. Their
//! leader notices the restore when it writes to the archive, but a cluster that is only read writes nothing. Each node
//! therefore checks by itself: once per interval while it plans fetches of records, and rarely while clients only wait
//! for records, because waiting must cost next to nothing. An idle node does not check.

use std::sync::Arc;
use std::time::Duration;

use carnax_core::id::{ClusterId, Incarnation};
use carnax_object_store::ObjectStore;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::handle::Handle;
use crate::startup::bootstrap::{self, BootstrapError};

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Checks the incarnation in the bucket while this node answers reads.
pub(crate) struct IncarnationCheck {
    pub(crate) handle: Handle,
    pub(crate) store: Arc<dyn ObjectStore>,
    pub(crate) cluster: ClusterId,
    pub(crate) incarnation: Incarnation,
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
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            let activity = self.handle.read_activity();
            if !activity.is_check_due(last.elapsed(), self.interval) {
                continue;
            }
            last = Instant::now();
            activity.reset();
            match bootstrap::check_incarnation(&*self.store, self.cluster, self.incarnation).await {
                Ok(()) => last_succeeded = true,
                Err(superseded @ (BootstrapError::OtherIncarnation { .. } | BootstrapError::Standby)) => {
                    return superseded;
                }
                Err(error) => {
                    // The answers since the last check may be stale: check again without waiting for another fetch.
                    activity.record_fetch();
                    if last_succeeded {
                        tracing::warn!(%error, "failed to check incarnation, retrying");
                    }
                    last_succeeded = false;
                }
            }
        }
    }
}
