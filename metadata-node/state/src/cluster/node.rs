//! The cluster and its metadata nodes.
//!
//! Raft's membership decides which nodes vote. This is a copy for commands and descriptions.

use carnax_core::error_code::ErrorCode;
use carnax_core::id::{ClusterId, Incarnation, LogIndex, NodeId};
use carnax_core::limits;
use carnax_core::problem::Problem;
use imbl::OrdMap;
use serde::{Deserialize, Serialize};

use super::fence::Fence;
use crate::feature_level::FeatureLevel;

/// A bootstrapped cluster.
#[derive(Debug, Clone)]
pub(crate) struct Cluster {
    pub(crate) id: ClusterId,
    pub(crate) incarnation: Incarnation,
    /// The feature level that every node supports.
    pub(crate) level: FeatureLevel,
    pub(crate) voters_wanted: u32,
    /// Whether `voters_wanted` nodes have voted at least once. Stays true if nodes are removed later.
    pub(crate) appends_open: bool,
    pub(crate) nodes: OrdMap<NodeId, Node>,
    /// The highest id that was ever assigned.
    pub(crate) last_node: NodeId,
    pub(crate) fence: Fence,
}

/// A registered metadata node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Node {
    /// RPC address.
    pub address: String,
    /// Random number stored with its log.
    pub disk: u128,
    /// Whether it votes.
    pub voter: bool,
}

impl Cluster {
    /// The id of the bootstrapping node.
    pub(crate) const FIRST_NODE: NodeId = NodeId(1);

    pub(crate) fn new(
        id: ClusterId,
        incarnation: Incarnation,
        level: FeatureLevel,
        voters_wanted: u32,
        first: Node,
    ) -> Result<Self, Problem> {
        check_address(&first.address)?;
        if voters_wanted == 0 || usize::try_from(voters_wanted).is_ok_and(|wanted| wanted > limits::NODES_MAX)
        {
            let detail = format_args!(
                "number of voters out of range: {voters_wanted}, allowed 1 to {}",
                limits::NODES_MAX
            );
            return Err(Problem::new(ErrorCode::InvalidValue, detail));
        }
        Ok(Self {
            id,
            incarnation,
            level,
            voters_wanted,
            appends_open: voters_wanted <= 1,
            nodes: OrdMap::unit(Self::FIRST_NODE, first),
            last_node: Self::FIRST_NODE,
            fence: Fence::default(),
        })
    }

    pub(crate) fn node_of_disk(&self, disk: u128) -> Option<NodeId> {
        self.nodes.iter().find(|(_, node)| node.disk == disk).map(|(id, _)| *id)
    }

    /// Assigns an id to a disk: the log index, or one more than the last id if an entry registers several nodes.
    pub(crate) fn register(&mut self, address: &str, disk: u128, index: LogIndex) -> Result<NodeId, Problem> {
        check_address(address)?;
        if let Some(known) = self.node_of_disk(disk) {
            if let Some(node) = self.nodes.get_mut(&known) {
                address.clone_into(&mut node.address);
            }
            return Ok(known);
        }
        if self.nodes.len() >= limits::NODES_MAX {
            let detail = format_args!("too many nodes: limit {}", limits::NODES_MAX);
            let problem = Problem::new(ErrorCode::Conflict, detail);
            return Err(problem.with(|facts| facts.limit = Some(limits::NODES_MAX as u64)));
        }
        let id = NodeId(self.last_node.0.saturating_add(1).max(index.0));
        self.nodes.insert(id, Node { address: address.to_owned(), disk, voter: false });
        self.last_node = id;
        Ok(id)
    }

    pub(crate) fn deregister(&mut self, node: NodeId) -> Result<(), Problem> {
        self.nodes.remove(&node).map(drop).ok_or_else(|| not_found(node))
    }

    /// Returns whether appends are accepted.
    pub(crate) fn set_voters(&mut self, voters: &[NodeId]) -> Result<bool, Problem> {
        if let Some(unknown) = voters.iter().find(|node| !self.nodes.contains_key(*node)) {
            return Err(not_found(*unknown));
        }
        let ids: Vec<NodeId> = self.nodes.keys().copied().collect();
        let mut count = 0;
        for id in ids {
            if let Some(node) = self.nodes.get_mut(&id) {
                node.voter = voters.contains(&id);
                count += u32::from(node.voter);
            }
        }
        self.appends_open |= count >= self.voters_wanted;
        Ok(self.appends_open)
    }
}

fn not_found(node: NodeId) -> Problem {
    Problem::new(ErrorCode::NodeNotFound, format_args!("node {node} does not exist"))
}

fn check_address(address: &str) -> Result<(), Problem> {
    if address.is_empty() || address.len() > limits::ADDRESS_BYTES_MAX {
        let detail = format_args!(
            "length of node address out of range: {} bytes, allowed 1 to {}",
            address.len(),
            limits::ADDRESS_BYTES_MAX
        );
        return Err(Problem::new(ErrorCode::InvalidValue, detail));
    }
    Ok(())
}
