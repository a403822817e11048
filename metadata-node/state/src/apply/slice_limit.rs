//! The limit of slices in memory (`slices.max`): if merges fall behind, appends are refused before the nodes run out of
//! memory.
//!
//! A cluster that exceeds the limit when it is enabled or lowered keeps accepting appends: its ceiling is set to a
//! quarter above the current number of slices and follows that number down until the limit applies.
//!
//! Design: `docs/dev/design/state-limits.md`.

use carnax_core::problem::{Problem, Reason};
use carnax_rpc::UnitCommit;

use super::State;
use crate::feature_level::FeatureLevel;
use crate::limit_share;
use crate::log::segment::Moment;
use crate::producer::remembered::full;

impl State {
    /// The number of slices above which appends are refused.
    pub(crate) fn slices_allowed(&self) -> u64 {
        self.settings.typed.slices_max.max(self.topics.slice_ceiling)
    }

    /// Whether less than half of the allowed slices exist. Then merges may wait, because memory is not scarce.
    pub(crate) fn merges_can_wait(&self) -> bool {
        self.topics.slice_count < self.slices_allowed() / 2
    }

    /// Checks that there is room for the slices of one more unit.
    pub(super) fn check_slice_room(&self, at: Moment, unit: &UnitCommit) -> Result<(), Problem> {
        if self.has_reserved_slices(unit) {
            return Ok(());
        }
        let used = self.topics.slice_count.saturating_add(unit.slices.len() as u64);
        let allowed = self.slices_allowed();
        if at.level < FeatureLevel::SLICE_LIMIT || used <= allowed {
            let has_shares = at.level >= FeatureLevel::LIMIT_SHARES && self.topics.slice_ceiling == 0;
            return if has_shares { self.check_slice_share(unit, used, allowed) } else { Ok(()) };
        }
        let detail = "too many unmerged slices in the metadata nodes: appends wait until merges have caught up (slices.max)";
        Err(full(detail, allowed, Some(std::time::Duration::from_secs(10))))
    }

    /// Slices have no token, so topics share them, and each partition has an equal part of the share of its topic.
    /// Transactions leave the last 5% to other appends, because their slices may not be mergeable until they end.
    fn check_slice_share(&self, unit: &UnitCommit, used: u64, allowed: u64) -> Result<(), Problem> {
        // One topic gets 94% instead of 80%, at which operators are warned.
        let has_room = |own: u64| limit_share::fits(own.min(used) / 4, used, allowed);
        if has_room(used) {
            return Ok(());
        }
        let mut fits = unit.transaction.is_none() || used <= allowed - allowed / 20;
        for slice in &unit.slices {
            let topic = self.topics.of_unit(slice.topic)?;
            let own = topic.partition(slice.partition)?.slices.summary().slices;
            fits &= has_room(own.saturating_mul(topic.partition_count().into()));
        }
        if fits { Ok(()) } else { Err(limit_share::refusal(Reason::ShareUsedUp, "slices.max", allowed)) }
    }

    /// Sets the ceiling when the limit is enabled or changed.
    pub(super) fn begin_slice_limit(&mut self, level: FeatureLevel) {
        if level >= FeatureLevel::SLICE_LIMIT {
            self.topics.slice_ceiling = self.ceiling_now();
        }
    }

    /// Lowers the ceiling after slices were removed.
    pub(super) fn lower_slice_ceiling(&mut self) {
        if self.topics.slice_ceiling > 0 {
            self.topics.slice_ceiling = self.topics.slice_ceiling.min(self.ceiling_now());
        }
    }

    /// 0 if the limit applies.
    fn ceiling_now(&self) -> u64 {
        let kept = self.topics.slice_count;
        if kept > self.settings.typed.slices_max { kept.saturating_add(kept / 4) } else { 0 }
    }
}
