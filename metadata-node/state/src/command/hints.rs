//! Fields that a cluster at the [floor](FeatureLevel::FLOOR) works without.
//!
//! Design: `docs/dev/design/feature-levels.md`.

use carnax_rpc::ReportErasure;

use super::Command;
use crate::feature_level::FeatureLevel;

impl Command {
    /// Removes optional fields that an entry of this level may not contain. Frontends always send them, since they do
    /// not know the level of the cluster.
    pub fn drop_newer_hints(&mut self, level: FeatureLevel) {
        if let Self::ReportErasure(ReportErasure { findings: Some(findings), .. }) = self
            && level < FeatureLevel::ERASURE_OF_LETTERS
        {
            findings.offsets.clear();
        }
    }
}
