//! Compares the states of all metadata nodes.

use std::time::Duration;

use carnax_core::error_code::ErrorCode;
use carnax_core::id::LogIndex;
use carnax_core::problem::Problem;
use carnax_frontend_base::metadata_client::{CommandError, MetadataClient};
use carnax_rpc::{
    CheckpointState, ClusterStatus, DescribeCluster, NodeChecksum, NodeStatus, StateCheckpoint,
    StateChecksum, StateComparison, level,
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
    check_versions(status)?;
    let checkpoint = client.idempotent_command(CheckpointState {}).await.map_err(CommandError::into_problem);
    let StateCheckpoint { applied } = checkpoint.map_err(|problem| match problem.code {
        ErrorCode::RouteNotFound => {
            let detail = "state checksums not supported by the version of the metadata leader";
            Problem::new(ErrorCode::Conflict, detail)
        }
        _ => problem,
    })?;
    let deadline = Instant::now() + TIMEOUT;
    let checksums = status.nodes.iter().map(async |node| NodeChecksum {
        node: node.node,
        state: checksum(client, node, applied, deadline).await,
    });
    Ok(StateComparison::new(applied, join_all(checksums).await))
}

/// The checkpoint of a leader of version 0.4 can lose jobs, and any node may lead by the time the call arrives.
fn check_versions(status: &ClusterStatus) -> Result<(), Problem> {
    if let Some(old) = status.nodes.iter().find(|node| node.feature_level_max == Some(level::V0_4)) {
        let detail = format!(
            "state checksums can lose jobs while metadata node {} runs version 0.4: upgrade it first",
            old.node
        );
        return Err(Problem::new(ErrorCode::Conflict, detail));
    }
    // Only the leader hears from all nodes.
    if status.feature_level <= Some(level::V0_4) && status.answered_by != status.leader {
        return Err(Problem::new(
            ErrorCode::NoQuorum,
            "state checksums need the metadata leader, which has not answered",
        ));
    }
    Ok(())
}

/// Polls one node until its checksum is available. Returns `None` at once if the node fails or does not support
/// checksums.
async fn checksum(
    client: &MetadataClient,
    node: &NodeStatus,
    applied: LogIndex,
    deadline: Instant,
) -> Option<StateChecksum> {
    let began = Instant::now();
    loop {
        let status = client.query_node(&node.address, DescribeCluster {}).await.ok()?;
        // Another node may have the same address by now.
        let checksums = status.checksums.filter(|_| status.answered_by == Some(node.node))?;
        if let Some(state) = checksums.into_iter().find(|state| state.applied == applied) {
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
