//! Compares the states of all metadata nodes.

use std::time::Duration;

use carnax_core::id::LogIndex;
use carnax_core::problem::Problem;
use carnax_frontend_base::metadata_client::{CommandError, MetadataClient};
use carnax_rpc::{
    CheckpointState, ClusterStatus, NodeChecksum, NodeStatus, StateCheckpoint, StateChecksum, StateComparison,
};
use futures::future::join_all;
use tokio::time::Instant;

/// Time for the nodes to reach the log entry and compute their checksums; shorter than the timeout of clients.
const TIMEOUT: Duration = Duration::from_secs(20);
/// The shorter time for a node that lacks the entry and has no leader to get it from.
const LEADERLESS_TIMEOUT: Duration = Duration::from_secs(8);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Collects the checksums that all nodes compute for their state at the same log entry.
pub(super) async fn compare(
    client: &MetadataClient,
    status: &ClusterStatus,
) -> Result<StateComparison, Problem> {
    let StateCheckpoint { applied } =
        client.idempotent_command(CheckpointState {}).await.map_err(CommandError::into_problem)?;
    let deadline = Instant::now() + TIMEOUT;
    let checksums = status.nodes.iter().map(async |node| NodeChecksum {
        node: node.node,
        state: checksum(client, status, node, applied, deadline).await,
    });
    Ok(StateComparison::new(applied, join_all(checksums).await))
}

/// Polls one node until its checksum is available. Returns `None` at once if the node fails.
async fn checksum(
    client: &MetadataClient,
    known: &ClusterStatus,
    node: &NodeStatus,
    applied: LogIndex,
    deadline: Instant,
) -> Option<StateChecksum> {
    let began = Instant::now();
    loop {
        let status = client.status_of(known, node).await.ok()?;
        if let Some(state) = status.checksums?.into_iter().find(|state| state.applied == applied) {
            return Some(state);
        }
        let is_cut_off =
            status.leader.is_none() && status.applied < applied && began.elapsed() >= LEADERLESS_TIMEOUT;
        if is_cut_off || Instant::now() + POLL_INTERVAL >= deadline {
            return None;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
