//! Keeps names away from metadata nodes that cannot read them yet.

use std::sync::atomic::Ordering;

use carnax_core::error_code::ErrorCode;
use carnax_core::metadata::DescribeCluster;
use carnax_core::name::{GroupName, TopicPattern};
use carnax_core::problem::Problem;

use super::MetadataClient;

/// The feature level with any text as the name of a group, and with classes in topic patterns.
const WIDER_NAMES: u32 = 12;

impl MetadataClient {
    /// # Errors
    /// `feature_level_too_low`, or `no_quorum` while the level is unknown.
    pub(crate) async fn check_group_name(&self, group: &GroupName) -> Result<(), Problem> {
        if group.is_plain() {
            return Ok(());
        }
        self.require(WIDER_NAMES, "a group name with other characters than A-Z a-z 0-9 . _ : -").await
    }

    /// # Errors
    /// As [`check_group_name`](Self::check_group_name).
    pub(crate) async fn check_patterns(&self, patterns: &[TopicPattern]) -> Result<(), Problem> {
        if !patterns.iter().any(TopicPattern::has_classes) {
            return Ok(());
        }
        self.require(WIDER_NAMES, "a regular expression with repeated or large character classes").await
    }

    async fn require(&self, needed: u32, feature: &str) -> Result<(), Problem> {
        if self.level_seen.load(Ordering::Relaxed) >= needed {
            return Ok(());
        }
        let status = self.query(DescribeCluster {}).await?;
        // A node with an empty state does not know the level. Versions without levels report no maximum either.
        let Some(level) = status.feature_level.or(status.feature_level_max.is_none().then_some(0)) else {
            return Err(Problem::new(ErrorCode::NoQuorum, "feature level of the cluster unknown"));
        };
        self.level_seen.fetch_max(level, Ordering::Relaxed);
        if level >= needed {
            return Ok(());
        }
        let detail =
            format!("{feature} needs feature level {needed}, actual {level}: run `carnax cluster upgrade`");
        Err(Problem::new(ErrorCode::FeatureLevelTooLow, detail))
    }
}
