//! The budget for the PUT requests of small segments, which bounds their monthly cost.
//!
//! Time pays for uploads: at 4 requests per second, one costs 250 ms. Each MiB in a segment pays for one request, so
//! segments of at least 1 MiB are free.
//!
//! ```text
//!  time ─▶ recent: up to a minute, for all segments ─overflow─▶ savings: up to a day, for writers that are held back
//! ```
//!
//! Design: `docs/dev/design/put-budget.md`.

use std::time::Duration;

const RECENT_MAX: Duration = Duration::from_secs(60);
const SAVINGS_MAX: Duration = Duration::from_hours(24);
/// The savings that a new frontend can claim.
const ALLOWANCE: Duration = Duration::from_hours(1);
/// Segments of at least this size cost nothing.
pub(crate) const FREE_BYTES: u64 = 1 << 20;

/// The budget. Times are those of a monotonic clock that starts at zero.
#[derive(Debug, Clone, Copy)]
pub(crate) struct PutBudget {
    /// Price of an empty segment; zero if there is no limit.
    price: Duration,
    recent: Duration,
    savings: Duration,
    /// The time at which `recent` and `savings` had these values.
    updated: Duration,
}

/// The parts of the budget that may pay for a segment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Funds {
    Recent,
    WithSavings,
}

impl PutBudget {
    /// Creates a budget with a full minute and no savings.
    pub(crate) fn new(puts_per_second: Option<f64>) -> Self {
        let price = puts_per_second.map_or(Duration::ZERO, |rate| Duration::from_secs_f64(rate.recip()));
        Self { price, recent: RECENT_MAX, savings: Duration::ZERO, updated: Duration::ZERO }
    }

    /// The time until a segment of this size can be uploaded.
    pub(crate) fn time_until(&self, now: Duration, bytes: u64, funds: Funds) -> Duration {
        self.price_of(bytes).saturating_sub(self.at(now).balance(funds))
    }

    /// Pays for a segment. A full segment is also uploaded if the budget is not sufficient.
    pub(crate) fn spend(&mut self, now: Duration, bytes: u64, funds: Funds) {
        *self = self.at(now);
        let price = self.price_of(bytes);
        if funds == Funds::WithSavings {
            self.savings = self.savings.saturating_sub(price.saturating_sub(self.recent));
        }
        self.recent = self.recent.saturating_sub(price);
    }

    /// Whether even writers that may use the savings will soon have to wait.
    pub(crate) fn is_low(&self, now: Duration) -> bool {
        self.at(now).balance(Funds::WithSavings) < RECENT_MAX / 2
    }

    pub(crate) fn add_allowance(&mut self) {
        self.savings += ALLOWANCE;
    }

    /// The number of small segments that the savings can pay for, as of the last segment.
    pub(crate) fn saved_puts(&self) -> i64 {
        let puts = self.savings.as_nanos().checked_div(self.price.as_nanos()).unwrap_or(0);
        i64::try_from(puts).unwrap_or(i64::MAX)
    }

    fn at(&self, now: Duration) -> Self {
        let recent = self.recent + now.saturating_sub(self.updated);
        let savings = self.savings + recent.saturating_sub(RECENT_MAX);
        Self { recent: recent.min(RECENT_MAX), savings: savings.min(SAVINGS_MAX), updated: now, ..*self }
    }

    fn balance(&self, funds: Funds) -> Duration {
        match funds {
            Funds::Recent => self.recent,
            Funds::WithSavings => self.recent + self.savings,
        }
    }

    fn price_of(&self, bytes: u64) -> Duration {
        let paid_parts = u32::try_from(FREE_BYTES.saturating_sub(bytes)).unwrap_or(0);
        self.price.mul_f64(f64::from(paid_parts) / 1_048_576.0)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::Funds::{Recent, WithSavings};
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    /// Uploads as often as the budget allows for an hour, and returns the number of uploads.
    fn uploads_in_an_hour(bytes: u64) -> u32 {
        let mut budget = PutBudget::new(Some(4.0));
        let mut now = Duration::ZERO;
        let mut uploads = 0;
        while now < 3_600 * SECOND {
            match budget.time_until(now, bytes, Recent) {
                Duration::ZERO => {
                    budget.spend(now, bytes, Recent);
                    uploads += 1;
                    now += Duration::from_micros(100);
                }
                wait => now += wait,
            }
        }
        uploads
    }

    #[test]
    fn small_segments_are_limited_to_the_rate_and_a_saved_minute() {
        let uploads = uploads_in_an_hour(100);
        assert!((4 * 3_600..=4 * 3_600 + 241).contains(&uploads), "{uploads}");
    }

    #[test]
    fn each_mebibyte_pays_for_one_request() {
        let uploads = uploads_in_an_hour(FREE_BYTES / 2);
        assert!((8 * 3_600 - 1..=8 * 3_600 + 481).contains(&uploads), "{uploads}");
        let mut budget = PutBudget::new(Some(4.0));
        (0..10_000).for_each(|_| budget.spend(Duration::ZERO, FREE_BYTES, Recent));
        assert_eq!(budget.time_until(Duration::ZERO, 1, Recent), Duration::ZERO);
    }

    #[test]
    fn the_wait_ends_when_the_next_request_is_paid() {
        let mut budget = PutBudget::new(Some(4.0));
        (0..240).for_each(|_| budget.spend(Duration::ZERO, 0, Recent));
        assert_eq!(budget.time_until(Duration::ZERO, 0, Recent), SECOND / 4);
        assert_eq!(budget.time_until(SECOND / 8, 0, Recent), SECOND / 8);
        assert_eq!(budget.time_until(SECOND / 8, FREE_BYTES / 2, Recent), Duration::ZERO);
        assert_eq!(PutBudget::new(None).time_until(Duration::ZERO, 0, Recent), Duration::ZERO);
    }

    /// Uploads empty segments until one has to wait, and returns their number.
    fn burst(budget: &mut PutBudget, now: Duration, funds: Funds) -> u64 {
        let mut uploads = 0;
        while budget.time_until(now, 0, funds).is_zero() {
            budget.spend(now, 0, funds);
            uploads += 1;
        }
        uploads
    }

    #[test]
    fn a_day_is_saved_for_writers_that_are_held_back() {
        let (mut budget, week) = (PutBudget::new(Some(0.5)), 7 * 86_400 * SECOND);
        assert_eq!(burst(&mut budget, week, Recent), 30);
        assert!(!budget.is_low(week));
        assert_eq!(burst(&mut budget, week, WithSavings), 43_200);
        assert!(budget.is_low(week));
        budget.add_allowance();
        assert_eq!(burst(&mut budget, week, Recent), 0);
        assert_eq!(burst(&mut budget, week, WithSavings), 1_800);
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: prop::test_runner::RngSeed::Fixed(1), cases: 32, ..ProptestConfig::default() })]

        #[test]
        fn the_uploads_since_the_start_never_exceed_the_rate_and_a_minute(
            bursts in prop::collection::vec((0..200_u64, any::<bool>()), 1..20),
        ) {
            let (mut budget, mut seconds, mut uploads) = (PutBudget::new(Some(4.0)), 0, 0);
            for (pause, is_held_back) in bursts {
                seconds += pause;
                let funds = if is_held_back { WithSavings } else { Recent };
                uploads += burst(&mut budget, Duration::from_secs(seconds), funds);
                prop_assert!(uploads <= 4 * (seconds + 60));
                prop_assert!(!is_held_back || uploads == 4 * (seconds + 60));
            }
        }
    }
}
