//! The budget for the PUT requests of small segments, which bounds their monthly cost.
//!
//! Time is saved up to a minute and pays for uploads: at 4 requests per second, one costs 250 ms. Each MiB in a segment
//! pays for one request, so segments of at least 1 MiB are free.

use std::time::Duration;

const SAVED_MAX: Duration = Duration::from_secs(60);
/// Segments of at least this size cost nothing.
pub(crate) const FREE_BYTES: u64 = 1 << 20;

/// The budget. Times are those of a monotonic clock that starts at zero.
#[derive(Debug)]
pub(crate) struct PutBudget {
    /// Price of an empty segment; zero if there is no limit.
    price: Duration,
    /// Saved time at `updated`.
    saved: Duration,
    updated: Duration,
}

impl PutBudget {
    /// Creates a full budget.
    pub(crate) fn new(puts_per_second: Option<f64>) -> Self {
        let price = puts_per_second.map_or(Duration::ZERO, |rate| Duration::from_secs_f64(rate.recip()));
        Self { price, saved: SAVED_MAX, updated: Duration::ZERO }
    }

    /// The time until a segment of this size can be uploaded.
    pub(crate) fn time_until(&self, now: Duration, bytes: u64) -> Duration {
        self.price_of(bytes).saturating_sub(self.saved_at(now))
    }

    /// Pays for a segment. A full segment is also uploaded if the budget is not sufficient.
    pub(crate) fn spend(&mut self, now: Duration, bytes: u64) {
        self.saved = self.saved_at(now).saturating_sub(self.price_of(bytes));
        self.updated = now;
    }

    fn saved_at(&self, now: Duration) -> Duration {
        self.saved.saturating_add(now.saturating_sub(self.updated)).min(SAVED_MAX)
    }

    fn price_of(&self, bytes: u64) -> Duration {
        let paid_parts = u32::try_from(FREE_BYTES.saturating_sub(bytes)).unwrap_or(0);
        self.price.mul_f64(f64::from(paid_parts) / 1_048_576.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    /// Uploads as often as the budget allows for an hour, and returns the number of uploads.
    fn uploads_in_an_hour(bytes: u64) -> u32 {
        let mut budget = PutBudget::new(Some(4.0));
        let mut now = Duration::ZERO;
        let mut uploads = 0;
        while now < 3_600 * SECOND {
            match budget.time_until(now, bytes) {
                Duration::ZERO => {
                    budget.spend(now, bytes);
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
        (0..10_000).for_each(|_| budget.spend(Duration::ZERO, FREE_BYTES));
        assert_eq!(budget.time_until(Duration::ZERO, 1), Duration::ZERO);
    }

    #[test]
    fn the_wait_ends_when_the_next_request_is_paid() {
        let mut budget = PutBudget::new(Some(4.0));
        (0..240).for_each(|_| budget.spend(Duration::ZERO, 0));
        assert_eq!(budget.time_until(Duration::ZERO, 0), SECOND / 4);
        assert_eq!(budget.time_until(SECOND / 8, 0), SECOND / 8);
        assert_eq!(budget.time_until(SECOND / 8, FREE_BYTES / 2), Duration::ZERO);
        assert_eq!(PutBudget::new(None).time_until(Duration::ZERO, 0), Duration::ZERO);
    }
}
