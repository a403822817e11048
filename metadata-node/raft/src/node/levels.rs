//! The feature levels of a node and its peers.
//!
//! Design: `docs/dev/design/feature-levels.md`.

use std::collections::BTreeMap;

use carnax_core::id::NodeId;
use carnax_metadata_state::FeatureLevel;

use super::RaftNode;

impl RaftNode {
    /// The highest level that this node supports.
    pub fn level_max(&self) -> FeatureLevel {
        self.0.connections.settings.level_max
    }

    /// The lowest level at which this node serves.
    pub fn floor(&self) -> FeatureLevel {
        self.0.connections.settings.floor()
    }

    /// Waits until the local state has at least the [floor](Self::floor). Never resolves after a shutdown.
    pub async fn reach_floor(&self) {
        let floor = Some(self.floor());
        let mut view = self.0.watches.view.clone();
        if view.wait_for(|view| view.state.feature_level() >= floor).await.is_err() {
            std::future::pending().await
        }
    }

    /// The running peers whose messages are refused because they do not support the floor, with their highest levels.
    pub fn outdated_peers(&self) -> BTreeMap<NodeId, FeatureLevel> {
        self.0.envelopes.outdated_peers()
    }
}
