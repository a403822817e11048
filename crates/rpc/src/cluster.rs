//! The metadata cluster: status, membership, leadership and feature level.

use carnax_core::error_code::ErrorCode;
use carnax_core::id::{ClusterId, LogIndex, NodeId};
use carnax_core::problem::Problem;
use serde::{Deserialize, Serialize};

use crate::{ClusterStatus, ClusterUpgraded, MembershipChanged};

/// Marks the refusal of an empty node. Frontends do not try another node after a new code or a reason.
const EMPTY_FOLDER: &str = "empty folder";

/// The answer to every call at a node that has an empty folder, and cannot join its cluster.
pub fn empty_node(detail: &str) -> Problem {
    Problem::new(ErrorCode::Unavailable, detail).with(|facts| facts.actual = Some(EMPTY_FOLDER.to_owned()))
}

/// Whether a refusal is that of an [`empty_node`].
pub fn is_empty_node(problem: &Problem) -> bool {
    problem.code == ErrorCode::Unavailable && problem.facts.actual.as_deref() == Some(EMPTY_FOLDER)
}

/// The name by which a call is addressed to one node. Its address is not enough: another node may listen there by now.
pub fn node_name(cluster: ClusterId, node: NodeId) -> String {
    format!("node {node} of cluster {cluster}")
}

/// Appends a log entry without commands. Each node that applies it computes a checksum of its state at that entry and
/// reports it in its [`ClusterStatus`](crate::ClusterStatus).
///
/// Served by the leader. The state does not change, so the call can be retried.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CheckpointState {}

/// The reply to [`CheckpointState`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StateCheckpoint {
    /// The index of the log entry.
    pub applied: LogIndex,
}

/// Returns the status of the cluster as seen by the called node; needs no quorum.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DescribeCluster {}

/// Adds a running, empty node to the cluster: first as a learner, then as a voter when its log is up to date.
///
/// Sent by the joining node itself, or, without `disk`, by an operator to promote a learner. Idempotent.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AddNode {
    /// The RPC address of the node.
    pub address: String,
    /// A random number that is stored with the node's log and identifies its disk; a node with a new disk is a new
    /// node. `None`: the existing node at the address.
    #[serde(default)]
    pub disk: Option<u128>,
    /// Whether the node becomes a voter when its log is up to date. Nodes of the bootstrap list, and a node that
    /// returns to its address with another disk, are always promoted.
    #[serde(default)]
    pub promote: bool,
    /// The highest feature level that the joining node supports.
    #[serde(default)]
    pub level_max: Option<u32>,
}

/// Raises the feature level of the cluster. Rejected if a node does not support the new level.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct UpgradeCluster {
    /// The new level; `None`: the highest level that the leader supports.
    #[serde(default)]
    pub to: Option<u32>,
    /// Whether to report the result without changing the level.
    #[serde(default)]
    pub dry_run: bool,
}

/// Removes a node from the cluster. Its id is never reused.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoveNode {
    /// The node id.
    pub node: NodeId,
}

/// Transfers leadership.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TransferLeadership {
    /// The new leader; `None`: any voter whose log is up to date.
    #[serde(default)]
    pub to: Option<NodeId>,
}

calls! {
    made by Frontends:
    CheckpointState => StateCheckpoint;
    UpgradeCluster => ClusterUpgraded;
    RemoveNode => MembershipChanged;
    TransferLeadership => MembershipChanged;
}

calls! {
    made by All:
    DescribeCluster => ClusterStatus;
    AddNode => MembershipChanged;
}
