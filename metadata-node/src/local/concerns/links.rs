//! Finds blocked connections between running nodes. Those between followers would show only at the next election.

use std::collections::{BTreeMap, BTreeSet};

use carnax_core::id::NodeId;
use carnax_rpc::concern::{Concern, Kind, NodeHealth};
use carnax_rpc::{ClusterStatus, NodeStatus};

/// The connections that were blocked at the last check, from a node to another.
#[derive(Debug, Default)]
pub(crate) struct Links(BTreeSet<(NodeId, NodeId)>);

impl Links {
    /// The concerns about connections that were blocked at two checks in a row, although both ends have answered the leader.
    pub(crate) fn check(
        &mut self,
        status: &ClusterStatus,
        followers: &BTreeMap<NodeId, NodeHealth>,
    ) -> Vec<Concern> {
        let before = std::mem::take(&mut self.0);
        let mut concerns = Vec::new();
        for NodeStatus { node: to, address, .. } in &status.nodes {
            let runs = status.answered_by == Some(*to) || followers.contains_key(to);
            for (from, _) in followers.iter().filter(|(_, health)| runs && health.unreached.contains(to)) {
                self.0.insert((*from, *to));
                if before.contains(&(*from, *to)) {
                    let problem = format!("metadata node {from} cannot reach node {to} at {address}");
                    concerns.push(Concern::new(
                        Kind::Network,
                        problem,
                        "check the firewalls between them, and with TLS their certificates",
                    ));
                }
            }
        }
        concerns
    }
}
