//! The metadata nodes and frontends of a cluster.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::StateChecksum;
use crate::id::{ClusterId, Incarnation, LogIndex, NodeId};
use crate::time::Timestamp;

/// The status of the cluster as seen by one node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ClusterStatus {
    /// The cluster id, once the cluster is bootstrapped.
    pub cluster: Option<ClusterId>,
    /// The incarnation of the responding node.
    pub incarnation: Option<Incarnation>,
    /// The responding node, once it has an id.
    pub answered_by: Option<NodeId>,
    /// The leader. `None` if the node has not received a message from a leader for [`SILENCE_MAX`](Self::SILENCE_MAX),
    /// or is the leader itself and has not received messages from most voters.
    pub leader: Option<NodeId>,
    /// The Raft term.
    pub term: u64,
    /// The last log entry applied by the node.
    pub applied: LogIndex,
    /// Log time at that entry.
    pub log_time: Timestamp,
    /// Number of voters in the bootstrap list. With fewer voters, appends are rejected.
    pub voters_wanted: u32,
    /// All nodes, in order of their ids.
    pub nodes: Vec<NodeStatus>,
    /// Number of topics.
    pub topics: u64,
    /// Number of partitions.
    pub partitions: u64,
    /// Number of slices.
    pub slices: u64,
    /// Number of segments.
    pub segments: u64,
    /// Whether the disk of the node is nearly full, so that it proposes no commands.
    #[serde(default)]
    pub disk_full: bool,
    /// The feature level of the cluster, supported by all nodes. Absent while the state of the node is empty.
    #[serde(default)]
    pub feature_level: Option<u32>,
    /// The highest level that the node supports.
    #[serde(default)]
    pub feature_level_max: Option<u32>,
    /// The latest checksums of the node's state, by log entry.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub checksums: Option<Vec<StateChecksum>>,
    /// Maximum number of slices; beyond it, appends are rejected.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub slices_max: Option<u64>,
    /// How long log entries have waited for the backup, in seconds; only known to a leader with a backup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup_waiting_seconds: Option<u64>,
    /// Number of append units that the node has refused since its start because a limit of the cluster was reached.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub appends_refused: Option<u64>,
}

impl ClusterStatus {
    /// Time without messages after which a node is considered down. Raft sends several messages per second.
    pub const SILENCE_MAX: Duration = Duration::from_secs(5);
}

/// A node of the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct NodeStatus {
    /// The node id.
    pub node: NodeId,
    /// The RPC address.
    pub address: String,
    /// The role in the Raft membership.
    pub role: NodeRole,
    /// The last log entry known to be on the disk of the node; only known to the leader.
    #[serde(default)]
    pub matched: Option<LogIndex>,
    /// Milliseconds since the last message from the node to the leader, or since the leader was elected; only known to
    /// the leader.
    #[serde(default)]
    pub last_heard_millis: Option<u64>,
    /// The highest feature level that the node supports, as far as the responding node knows.
    #[serde(default)]
    pub feature_level_max: Option<u32>,
    /// The disk of the node, as far as the responding node knows.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub disk: Option<DiskUsage>,
}

/// The disk that contains the data folder of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct DiskUsage {
    /// Bytes that are in use by any program, or reserved by the file system.
    pub used_bytes: u64,
    /// Bytes that the node can still write.
    pub free_bytes: u64,
    /// The size of the file system.
    pub total_bytes: u64,
}

/// The role of a node in the Raft membership.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum NodeRole {
    /// Votes and counts towards the quorum.
    Voter,
    /// A node that receives the log, but does not vote.
    Learner,
}

/// The result of a feature level upgrade.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ClusterUpgraded {
    /// The previous level.
    pub from: u32,
    /// The requested level.
    pub to: u32,
    /// The reasons that prevent the upgrade, one per node; empty if there are none.
    pub lacking: Vec<String>,
    /// Whether the level was raised; always false for a dry run.
    pub raised: bool,
    /// All nodes, in order of their ids.
    pub nodes: Vec<NodeStatus>,
}

/// The membership after a change.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct MembershipChanged {
    /// The added, removed or newly elected node.
    pub node: NodeId,
    /// The cluster id, used by a joining node.
    pub cluster: ClusterId,
    /// All nodes, in order of their ids.
    pub nodes: Vec<NodeStatus>,
}

/// The frontends that serve Kafka clients.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct FrontendList {
    /// One entry per process, in order of their addresses.
    pub frontends: Vec<ListedFrontend>,
}

/// A process that serves Kafka clients.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ListedFrontend {
    /// The address that Kafka clients connect to.
    pub address: String,
    pub zone: Option<String>,
    /// The load. At 100, the zone needs another frontend.
    pub load_percent: Option<u64>,
}
