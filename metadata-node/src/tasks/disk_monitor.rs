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

use std::sync::Arc;
use std::time::Duration;

use carnax_metadata_raft::Member;
use carnax_platform::log_repeated;
use carnax_platform::network::Network;
use carnax_platform::rpc::{Channel, ChannelSettings};
use carnax_rpc::{DescribeCluster, DiskUsage};
use tokio_util::sync::CancellationToken;

use crate::handle::Handle;
use crate::metrics;
use crate::startup::identity::Disk;

const PERIOD: Duration = Duration::from_secs(1);
/// The timeout for asking another node whether its disk is full.
const QUERY_TIMEOUT: Duration = Duration::from_secs(1);
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(3);

/// Measures the disk of one node.
pub(crate) struct DiskMonitor {
    pub(crate) handle: Handle,
    pub(crate) disk: Disk,
    /// Bytes that must stay free; by default they depend on the size of the disk.
    pub(crate) free_min: Option<u64>,
    pub(crate) network: Arc<dyn Network>,
}

impl DiskMonitor {
    /// Measures once a second until `shutdown`.
    pub(crate) async fn run(self, shutdown: CancellationToken) {
        loop {
            self.measure().await;
            let leads = self.handle.raft().leadership().leads;
            if leads && self.handle.disk_space().is_full() {
                self.transfer_leadership().await;
            }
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

    /// Hands leadership to the voter with the longest log whose disk is not full. Without such a voter, this node keeps
    /// leading and refuses proposals.
    async fn transfer_leadership(&self) {
        let status = self.handle.raft().status();
        let others = status.members.into_iter().filter(|member| member.voter && member.node != status.node);
        let mut others: Vec<Member> = others.collect();
        others.sort_by_key(|member| std::cmp::Reverse(member.matched));
        for member in others {
            if !self.has_space(&member).await {
                continue;
            }
            match self.handle.raft().transfer_leadership(Some(member.node), TRANSFER_TIMEOUT).await {
                Ok(successor) => {
                    tracing::warn!(%successor, "leadership transferred because the disk is nearly full");
                    return;
                }
                Err(problem) => {
                    log_repeated!(info, %problem, node = %member.node, "failed to transfer leadership");
                }
            }
        }
    }

    async fn has_space(&self, member: &Member) -> bool {
        let settings = ChannelSettings::default();
        let Ok(channel) = Channel::new(Arc::clone(&self.network), &member.address, &settings) else {
            return false;
        };
        channel.call(DescribeCluster {}, QUERY_TIMEOUT).await.is_ok_and(|status| !status.disk_full)
    }
}
