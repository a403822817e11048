//! Clocks that are wrong together, as with a shared time server. The clock of the bucket stays right, so the checks of retention,
//! deletions and scheduled jobs apply by true time.

use std::time::Duration;

use super::operations::PlannedFault;
use super::pipeline::{SET_UP, millis};
use super::{Fault, NODES, Scenario};
use crate::history::Retention;
use crate::world::SplitMix;

/// From this seed on, the clocks of most nodes may be wrong together.
const WRONG_CLOCK_SEEDS: u64 = 28_000_000;
const ERRORS_SECONDS: [i64; 6] = [30, 20 * 60, 30 * 86_400, 30 * 86_400, -60, -30 * 86_400];

impl Scenario {
    /// Whether the seed has such clocks. It needs records that expire, or scheduled jobs.
    pub(crate) fn has_wrong_clocks(&self) -> bool {
        let depends_on_time = match self.combined {
            Some(features) => features.has_scheduled_jobs,
            None => self.pipeline.is_none() && matches!(self.retention, Retention::Age(_)),
        };
        let has_other_plan =
            self.progress.is_some() || self.outage.is_some() || self.has_clock_steps || self.has_clock_leaps;

        // Levels below the floor can lack the pause of deletions.
        self.seed >= WRONG_CLOCK_SEEDS
            && self.operations.level_below_floor.is_none()
            && depends_on_time
            && !has_other_plan
            && SplitMix(self.seed ^ 0xc10c).chance(500)
    }

    /// Plans their steps with its own random numbers, which leaves the rest of each seed as it was.
    pub(crate) fn with_wrong_clocks(mut self) -> Self {
        if !self.has_wrong_clocks() {
            return self;
        }

        let random = &mut SplitMix(self.seed ^ 0xc10c_57e9);
        let mut at = SET_UP + random.between(Duration::ZERO, self.faults_end / 4);
        while at < self.faults_end {
            let error = ERRORS_SECONDS[random.index(ERRORS_SECONDS.len())] * 1_000;
            let corrected = at + millis(random, 3_500, 8_000);
            // One node keeps the right time in three of four cases.
            let spared = random.index(NODES.len() + 1);

            for node in (0..NODES.len()).filter(|node| *node != spared) {
                self.operations
                    .planned
                    .push(PlannedFault { at, fault: Fault::StepClock { node, millis: error } });
                self.operations
                    .planned
                    .push(PlannedFault { at: corrected, fault: Fault::StepClock { node, millis: 0 } });
            }
            at = corrected + millis(random, 100, 5_000);
        }

        self.operations.planned.sort_by_key(|planned| planned.at);
        self
    }
}
