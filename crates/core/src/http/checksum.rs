//! Checksums of the replicated state. Nodes that applied the same log entries must have identical states.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::id::{LogIndex, NodeId};

/// The checksum of one node's state.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct StateChecksum {
    /// The last log entry included in the state.
    pub applied: LogIndex,
    /// CRC32C of the snapshot of the state, in hexadecimal.
    pub checksum: String,
    /// Version and highest feature level of the node. Other builds can encode the same state differently.
    pub build: String,
}

/// A comparison of the states of all nodes at one log entry.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct StateComparison {
    /// The index of the log entry.
    pub applied: LogIndex,
    /// Whether nodes of the same build have different states.
    pub differ: bool,
    /// All nodes, in order of their ids.
    pub nodes: Vec<NodeChecksum>,
}

/// The checksum reported by a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct NodeChecksum {
    /// The node id.
    pub node: NodeId,
    /// Absent if the node is not reachable, or did not apply the entry in time.
    pub state: Option<StateChecksum>,
}

impl StateComparison {
    /// Compares the reported checksums.
    pub fn new(applied: LogIndex, nodes: Vec<NodeChecksum>) -> Self {
        let mut of_build: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
        for state in nodes.iter().filter_map(|node| node.state.as_ref()) {
            of_build.entry(&state.build).or_default().insert(&state.checksum);
        }
        let differ = of_build.values().any(|checksums| checksums.len() > 1);
        Self { applied, differ, nodes }
    }

    /// A message for operators if the states differ.
    pub fn concern(&self) -> Option<String> {
        self.differ.then(|| {
            let states = self.nodes.iter().filter_map(|node| Some((node.node, node.state.as_ref()?)));
            let states: Vec<String> =
                states.map(|(node, state)| format!("{} on node {node}", state.checksum)).collect();
            format!(
                "metadata nodes have different states at log entry {}: {}",
                self.applied,
                states.join(", ")
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reported(node: u64, state: Option<(&str, &str)>) -> NodeChecksum {
        let state = state.map(|(checksum, build)| StateChecksum {
            applied: LogIndex(7),
            checksum: checksum.to_owned(),
            build: build.to_owned(),
        });
        NodeChecksum { node: NodeId(node), state }
    }

    #[test]
    fn only_nodes_of_the_same_build_are_compared() {
        let compare = |nodes: Vec<NodeChecksum>| StateComparison::new(LogIndex(7), nodes);
        let equal =
            compare(vec![reported(1, Some(("aa", "1"))), reported(2, Some(("aa", "1"))), reported(3, None)]);
        assert!(!equal.differ && equal.concern().is_none());
        assert!(!compare(vec![reported(1, Some(("aa", "1"))), reported(2, Some(("bb", "2")))]).differ);
        let different =
            compare(vec![reported(1, Some(("aa", "1"))), reported(2, Some(("bb", "1"))), reported(3, None)]);
        assert!(different.concern().unwrap().ends_with("at log entry 7: aa on node 1, bb on node 2"));
    }
}
