//! The bound on work that grows with the state.
//!
//! Design: `docs/dev/design/state-limits.md`.

use crate::deliberate_bugs::Threshold;
use crate::feature_level::FeatureLevel;

/// The rows of one kind that an entry may still remove or change. Its size decides what `apply` does, so it changes only with a
/// feature level.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Budget(usize);

impl Budget {
    pub(crate) const UNLIMITED: Self = Self(usize::MAX);

    pub(crate) fn of(level: FeatureLevel) -> Self {
        if level >= FeatureLevel::BOUNDED_ENTRIES {
            Self(Threshold::StepRows.of(2_000))
        } else {
            Self::UNLIMITED
        }
    }

    pub(crate) fn halved(self) -> Self {
        Self(self.0 / 2)
    }

    pub(crate) fn left(self) -> usize {
        self.0
    }

    /// Returns whether any rows were left. The last step may take more than that, so that each entry makes progress.
    pub(crate) fn spend(&mut self, rows: usize) -> bool {
        let had_rows = self.0 > 0;
        self.0 = self.0.saturating_sub(rows);
        had_rows
    }
}
