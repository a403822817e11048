//! Keeps what needs a feature level away from clusters below it.

use std::sync::atomic::Ordering;
use std::time::Duration;

use carnax_core::error_code::ErrorCode;
use carnax_core::name::GroupName;
use carnax_core::problem::Problem;
use carnax_rpc::{ClusterStatus, DescribeCluster, level};
use futures::future::BoxFuture;

use super::MetadataClient;

/// The time between two queries while the level is lower or unknown.
const QUERY_INTERVAL: Duration = Duration::from_secs(10);

impl MetadataClient {
    /// # Errors
    /// `feature_level_too_low`, or `no_quorum` while the level is unknown.
    pub async fn check_group_name(&self, group: &GroupName) -> Result<(), Problem> {
        if group.is_plain() {
            return Ok(());
        }
        self.check_level(level::ANY_GROUP_NAME, "a group name with other characters than A-Z a-z 0-9 . _ : -")
            .await
    }

    /// # Errors
    /// `feature_level_too_low`, or `no_quorum` while the level is unknown.
    pub async fn check_queues(&self) -> Result<(), Problem> {
        if self.has_level(level::QUEUES).await? {
            return Ok(());
        }
        let detail = format!("queues need feature level {}: run `carnax cluster upgrade`", level::QUEUES);
        Err(Problem::new(ErrorCode::FeatureLevelTooLow, detail))
    }

    /// The highest level that [`has_level`](Self::has_level) has seen; 0 before its first answer.
    pub fn level_seen(&self) -> u32 {
        self.level_seen.load(Ordering::Relaxed)
    }

    /// Returns when the cluster is known to have the level, which may be never.
    pub async fn wait_for_level(&self, needed: u32) {
        while !self.has_level(needed).await.unwrap_or(false) {
            tokio::time::sleep(QUERY_INTERVAL).await;
        }
    }

    /// # Errors
    /// `feature_level_too_low`, or `no_quorum` while the level is unknown.
    pub async fn check_level(&self, needed: u32, feature: &str) -> Result<(), Problem> {
        if self.has_level(needed).await? {
            return Ok(());
        }
        let detail = format!("{feature} needs feature level {needed}: run `carnax cluster upgrade`");
        Err(Problem::new(ErrorCode::FeatureLevelTooLow, detail))
    }

    /// # Errors
    /// `no_quorum` while the level is unknown.
    pub async fn has_level(&self, needed: u32) -> Result<bool, Problem> {
        if self.level_seen() >= needed {
            return Ok(true);
        }
        let status = self.describe_cluster().await?;
        // A node with an empty state does not know the level. Versions without levels report no maximum either.
        let Some(level) = status.feature_level.or(status.feature_level_max.is_none().then_some(0)) else {
            return Err(Problem::new(ErrorCode::NoQuorum, "feature level of the cluster unknown"));
        };
        self.level_seen.fetch_max(level, Ordering::Relaxed);
        Ok(level >= needed)
    }

    /// Queries the status of the cluster. This step is boxed separately, so that a known level needs no allocation.
    fn describe_cluster(&self) -> BoxFuture<'_, Result<ClusterStatus, Problem>> {
        Box::pin(self.query(DescribeCluster {}))
    }
}
