//! Logs and counts the groups that are evicted to make room.
//!
//! Every node reports them, so that a change of the leader hides none.
//!
//! Design: `docs/dev/design/group-expiry.md`.

use std::time::Duration;

use carnax_metadata_state::answer::{self, EvictedGroup};
use tokio_util::sync::CancellationToken;

use crate::handle::Handle;

const PERIOD: Duration = Duration::from_secs(2);

/// Runs until `shutdown`.
pub(crate) async fn run(handle: Handle, shutdown: CancellationToken) {
    let current = || answer::group_evictions(&handle.raft().state().state).clone();
    let mut reported = current().total;

    while shutdown.run_until_cancelled(tokio::time::sleep(PERIOD)).await.is_some() {
        let evictions = current();
        let count = evictions.total.saturating_sub(reported);
        handle.metrics().groups_evicted.inc_by(count);

        let named = evictions.after(reported);
        let unnamed = count.saturating_sub(named.len() as u64);
        if unnamed > 0 {
            tracing::warn!(groups = unnamed, "unused groups evicted with their offsets, too many to name");
        }
        for EvictedGroup { group, offsets, last_active, evicted, limit } in named {
            let unused_seconds = evicted.since(*last_active).as_secs();
            tracing::warn!(%group, offsets, unused_seconds, %limit, "unused group evicted with its offsets");
        }
        reported = evictions.total;
    }
}
