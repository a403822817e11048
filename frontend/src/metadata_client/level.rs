//! Keeps names away from metadata nodes that cannot read them yet.

use std::sync::atomic::Ordering;

use carnax_core::error_code::ErrorCode;
use carnax_core::metadata::DescribeCluster;
use carnax_core::name::GroupName;
use carnax_core::problem::Problem;

use super::MetadataClient;

/// The feature level with any text as the name of a group, and with classes in topic patterns.
const WIDER_NAMES: u32 = 12;

impl MetadataClient {
    /// # Errors
    /// `feature_level_too_low`, or `no_quorum` while the level is unknown.
    pub(crate) async fn check_group_name(&self, group: &GroupName) -> Result<(), Problem> {
        if group.is_plain() || self.has_wider_names().await? {
            return Ok(());
        }
        let detail = format!(
            "a group name with other characters than A-Z a-z 0-9 . _ : - needs feature level {WIDER_NAMES}: run `carnax cluster upgrade`"
        );
        Err(Problem::new(ErrorCode::FeatureLevelTooLow, detail))
    }

    /// Whether groups and members can have any name, and topic patterns can have classes.
    ///
    /// # Errors
    /// `no_quorum` while the level is unknown.
    pub(crate) async fn has_wider_names(&self) -> Result<bool, Problem> {
        if self.level_seen.load(Ordering::Relaxed) >= WIDER_NAMES {
            return Ok(true);
        }
        let status = self.query(DescribeCluster {}).await?;
        // A node with an empty state does not know the level. Versions without levels report no maximum either.
        let Some(level) = status.feature_level.or(status.feature_level_max.is_none().then_some(0)) else {
            return Err(Problem::new(ErrorCode::NoQuorum, "feature level of the cluster unknown"));
        };
        self.level_seen.fetch_max(level, Ordering::Relaxed);
        Ok(level >= WIDER_NAMES)
    }
}
