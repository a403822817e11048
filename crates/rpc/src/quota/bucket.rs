//! A token bucket that may be overdrawn. Its state is the time at which it is full again.

use std::time::Duration;

/// The capacity, as the time in which it is refilled.
const BURST: Duration = Duration::from_secs(1);
/// The maximum wait time in an error, also for a quota of 0.
const WAIT_MAX: Duration = Duration::from_secs(3_600);
/// The maximum time until the bucket is full again. Otherwise, it could take years with a very small quota.
const REFILL_MAX: Duration = Duration::from_secs(24 * 3_600);

/// The state of one quota. A new bucket is full.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Bucket {
    /// When the bucket is full again, by the monotonic clock.
    full_at: Duration,
    per_second: u64,
}

impl Bucket {
    /// Changes the rate. The used amount stays the same and is refilled at the new rate.
    pub fn set_rate(&mut self, per_second: u64, now: Duration) {
        if self.per_second == per_second {
            return;
        }
        let used = self.full_at.saturating_sub(now).as_nanos() * u128::from(self.per_second);
        let refill = used.checked_div(u128::from(per_second)).unwrap_or(0);
        *self = Self { full_at: now.saturating_add(nanos(refill).min(REFILL_MAX)), per_second };
    }

    /// The time until one unit is available; zero if one is available now.
    pub fn wait(&self, now: Duration) -> Duration {
        if self.per_second == 0 {
            return WAIT_MAX;
        }
        let refill = self.full_at.saturating_sub(now);
        let one = nanos(1_000_000_000 / u128::from(self.per_second));
        (refill + one).saturating_sub(BURST).min(WAIT_MAX)
    }

    /// Uses an amount, which may exceed the available one.
    pub fn charge(&mut self, amount: u64, now: Duration) {
        let Some(time) = (u128::from(amount) * 1_000_000_000).checked_div(u128::from(self.per_second)) else {
            return;
        };
        let full_at = self.full_at.max(now).saturating_add(nanos(time));
        self.full_at = full_at.min(now.saturating_add(REFILL_MAX));
    }

    /// The time until the bucket is full again.
    pub fn refill(&self, now: Duration) -> Duration {
        self.full_at.saturating_sub(now)
    }

    /// Takes over the [`refill`](Self::refill) of another bucket with this rate, if that is longer.
    pub fn adopt(&mut self, refill: Duration, now: Duration) {
        self.full_at = self.full_at.max(now.saturating_add(refill.min(REFILL_MAX)));
    }

    /// Whether the bucket is full and thus equivalent to a new one.
    pub fn is_full(&self, now: Duration) -> bool {
        self.full_at <= now
    }
}

fn nanos(nanos: u128) -> Duration {
    Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX))
}
