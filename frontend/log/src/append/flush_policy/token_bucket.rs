//! A token bucket whose tokens are time.

use std::time::Duration;

/// A bucket that gains one second of tokens per second, up to its capacity. At a rate of 4 per second, a unit costs 250 ms.
#[derive(Debug)]
pub(super) struct TokenBucket {
    capacity: Duration,
    /// The time from which the bucket is full.
    full_at: Duration,
}

impl TokenBucket {
    /// Creates a full bucket.
    pub(super) fn new(capacity: Duration) -> Self {
        Self { capacity, full_at: Duration::ZERO }
    }

    /// The time from which the bucket has these tokens; the maximum if it cannot hold them.
    pub(super) fn available_at(&self, price: Duration) -> Duration {
        let Some(spare) = self.capacity.checked_sub(price) else { return Duration::MAX };
        self.full_at.saturating_sub(spare)
    }

    /// Takes tokens, or all that are there.
    pub(super) fn take(&mut self, now: Duration, price: Duration) {
        self.full_at = (self.full_at.max(now) + price).min(now + self.capacity);
    }
}
