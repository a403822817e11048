//! The time for which the producer of an open transaction has waited for frontends.
//!
//! Design: `docs/dev/design/transactions.md`.

use std::ops::Range;
use std::time::Duration;

use carnax_core::time::Timestamp;
use serde::{Deserialize, Serialize};

/// Enough for the waits that a frontend can still report again.
const PERIODS_MAX: usize = 64;

/// The union of the reported waits, as ascending periods of log time.
///
/// Beyond [`PERIODS_MAX`], the second period is moved to the end of the first. That keeps the total, and forgets only when
/// the oldest waits occurred.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct Waits(Vec<Range<Timestamp>>);

impl Waits {
    /// Adds a wait, which may be empty or overlap others.
    pub(crate) fn add(&mut self, wait: Range<Timestamp>) {
        if wait.is_empty() {
            return;
        }

        let periods = &mut self.0;
        let first = periods.partition_point(|period| period.end < wait.start);
        let end = periods.partition_point(|period| period.start <= wait.end);
        let joined = periods
            .drain(first..end)
            .fold(wait, |joined, period| joined.start.min(period.start)..joined.end.max(period.end));
        periods.insert(first, joined);

        if periods.len() > PERIODS_MAX {
            let second = periods.remove(1);
            periods[0].end = periods[0].end.saturating_add(second.end.since(second.start));
        }
    }

    pub(crate) fn total(&self) -> Duration {
        self.0.iter().map(|period| period.end.since(period.start)).sum()
    }

    /// Whether there are periods, and they are separate, in order and within the bounds.
    pub(crate) fn is_valid(&self, began: Timestamp, now: Timestamp) -> bool {
        (1..=PERIODS_MAX).contains(&self.0.len())
            && self.0.is_sorted_by(|earlier, later| earlier.end < later.start)
            && self.0.iter().all(|period| began <= period.start && !period.is_empty() && period.end <= now)
    }
}
