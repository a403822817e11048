//! The tables whose exports wait for another commit, which has lost against one.
//!
//! Design: `docs/dev/design/tables.md`.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use carnax_core::id::TableId;
use carnax_core::time::Timestamp;
use carnax_rpc::TablePlan;

/// How long exports wait for a commit that never comes. A current read has 10 s.
const CLAIM_DURATION: Duration = Duration::from_secs(3);

#[derive(Debug, Default)]
pub(crate) struct TableClaims(Mutex<BTreeMap<TableId, Position>>);

/// How far a table was in a plan.
#[derive(Debug, Clone, Copy)]
struct Position {
    time: Timestamp,
    version: u64,
    /// The sum of the exported offsets.
    exported: u128,
}

impl TableClaims {
    pub(crate) fn claim(&self, plan: &TablePlan) {
        let mut claims = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        claims.retain(|_, claim| !claim.has_expired(plan.log_time));
        claims.insert(plan.table.id, Position::of(plan));
    }

    pub(crate) fn is_claimed(&self, plan: &TablePlan) -> bool {
        let claims = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        claims.get(&plan.table.id).is_some_and(|claim| claim.holds_at(Position::of(plan)))
    }
}

impl Position {
    fn of(plan: &TablePlan) -> Self {
        Self {
            time: plan.log_time,
            version: plan.table.version.map_or(0, |version| version.number),
            exported: plan.partitions.iter().map(|partition| u128::from(partition.exported.0)).sum(),
        }
    }

    fn has_expired(self, now: Timestamp) -> bool {
        now >= self.time.saturating_add(CLAIM_DURATION)
    }

    /// A claim ends with the next version, unless that is from an export that was already running.
    fn holds_at(self, now: Self) -> bool {
        let exports = u64::from(now.exported > self.exported);
        now.version <= self.version + exports && !self.has_expired(now.time)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(millis: i64, version: u64, exported: u128) -> Position {
        Position { time: Timestamp::from_millis(millis), version, exported }
    }

    #[test]
    fn a_claim_outlasts_a_running_export_and_ends_with_another_commit() {
        let claim = at(0, 5, 100);
        assert!(claim.holds_at(at(10, 5, 100)));
        assert!(claim.holds_at(at(10, 6, 101)), "an export");
        assert!(!claim.holds_at(at(10, 6, 100)), "a merge");
        assert!(!claim.holds_at(at(10, 6, 0)), "a rebuild");
        assert!(!claim.holds_at(at(10, 7, 101)), "an export and a merge");
    }

    #[test]
    fn a_claim_without_a_commit_expires() {
        assert!(at(0, 5, 100).holds_at(at(2_999, 5, 100)));
        assert!(!at(0, 5, 100).holds_at(at(3_000, 5, 100)));
    }
}
