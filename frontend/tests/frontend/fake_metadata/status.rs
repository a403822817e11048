//! The status of the cluster.

use std::sync::atomic::Ordering;

use carnax_core::id::NodeId;
use carnax_core::problem::Problem;
use carnax_metadata_state::{FeatureLevel, answer};
use carnax_rpc::{ClusterStatus, DescribeCluster};

use super::{FakeMetadata, Inner};

impl FakeMetadata {
    /// Tells frontends another feature level than the one at which their commands are applied.
    pub fn report_level(&self, level: u32) {
        self.inner.reported_level.store(level, Ordering::SeqCst);
    }
}

impl Inner {
    pub(super) fn describe_cluster(&self, _: &DescribeCluster) -> Result<ClusterStatus, Problem> {
        let status = answer::status(&self.log().state);
        Ok(ClusterStatus {
            cluster: status.cluster,
            incarnation: status.incarnation,
            answered_by: Some(NodeId(1)),
            leader: self.check_quorum().is_ok().then_some(NodeId(1)),
            term: 1,
            applied: status.applied,
            log_time: status.log_time,
            voters_wanted: status.voters_wanted,
            nodes: Vec::new(),
            topics: status.topics,
            partitions: status.partitions,
            slices: status.slices,
            segments: status.segments,
            disk_full: false,
            feature_level: Some(self.reported_level.load(Ordering::SeqCst)),
            feature_level_max: Some(FeatureLevel::CURRENT.0),
            checksums: None,
            slices_max: None,
            backup_waiting_seconds: None,
            appends_refused: None,
        })
    }
}
