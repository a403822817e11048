//! Measures the free space on this node's disk.
//!
//! ```text
//!  free ≥ minimum + ⅛ ─▶ accepts proposals ─ free < minimum ─▶ refuses proposals, transfers leadership
//! ```
//!
//! A failed write to the log stops its node, because the result of the write is unknown. A node therefore stops
//! proposing before the disk is full. It still votes and accepts entries from a leader with more space, which use the
//! reserve. It recovers without a restart.
//!
//! Design: `docs/dev/design/node-storage.md`.

use std::time::Duration;

use carnax_platform::log_repeated;
use carnax_rpc::DiskUsage;
use tokio_util::sync::CancellationToken;

use crate::handle::Handle;
use crate::metrics;
use crate::startup::identity::Disk;

const PERIOD: Duration = Duration::from_secs(1);

/// Measures the disk of one node.
pub(crate) struct DiskMonitor {
    pub(crate) handle: Handle,
    pub(crate) disk: Disk,
    /// Bytes that must stay free; by default they depend on the size of the disk.
    pub(crate) free_min: Option<u64>,
}

impl DiskMonitor {
    /// Measures once a second until `shutdown`.
    pub(crate) async fn run(self, shutdown: CancellationToken) {
        loop {
            self.measure().await;
            tokio::select! {
                () = shutdown.cancelled() => return,
                () = tokio::time::sleep(PERIOD) => {}
            }
        }
    }

    /// Measures once. If the free space is unknown, the former result stays.
    pub(crate) async fn measure(&self) {
        let space = match self.disk.space().await {
            Ok(Some(space)) => space,
            Ok(None) => return,
            Err(error) => {
                log_repeated!(warn, %error, "failed to read free disk space");
                return;
            }
        };
        let disk_space = self.handle.disk_space();
        if disk_space.update(space, self.free_min) {
            match disk_space.shortage() {
                Some(reason) => tracing::error!(reason, "refusing proposals until the disk has free space"),
                None => tracing::info!(free_bytes = space.free, "disk has free space again"),
            }
        }
        self.handle.raft().set_disk(DiskUsage {
            used_bytes: space.total.saturating_sub(space.free),
            free_bytes: space.free,
            total_bytes: space.total,
        });
        let metrics = self.handle.metrics();
        metrics.disk.free.set(metrics::signed(space.free));
        metrics.disk.size.set(metrics::signed(space.total));
        metrics.disk.full.set(i64::from(disk_space.is_full()));
    }
}
