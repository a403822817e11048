//! Limits the records that are sent to the metadata nodes instead of the object store.
//!
//! Each byte of them is copied between the metadata nodes, usually between zones, which has a price. The budget also pays
//! for uploads of segments that are too large for the metadata nodes, because these are cheaper per byte.
//!
//! The default budget applies only to writers that keep sending. A writer that waits would need an upload for each few
//! requests, which costs more than their traffic.

use std::time::Duration;

use carnax_core::time::Backoff;

/// The default rate. Above it, shared uploads within the default PUT budget soon cost less.
pub(crate) const BYTES_PER_SECOND: u64 = 256 * 1024;
/// Even the lowest rate saves enough for a segment of this size.
const SAVED_BYTES_MIN: u64 = 16 * 1024;
/// Bytes that are saved while fewer are sent, unless those of one second are more.
const SAVED_BYTES_MAX: u64 = 2 * 1024 * 1024;
/// The time in which an empty budget becomes full, unless that would be more than the maximum.
const REFILL_SECONDS: u64 = 8;
/// The time without further attempts after the metadata nodes have refused a segment.
const PAUSES: Backoff = Backoff { first: Duration::from_secs(1), max: Duration::from_secs(32) };

/// The budget. Times are those of a monotonic clock that starts at zero.
#[derive(Debug)]
pub(crate) struct InlineBudget {
    bytes_per_second: u64,
    saved_max: u64,
    /// Saved bytes at `updated`.
    saved: u64,
    updated: Duration,
    /// Pauses since the last accepted segment.
    pauses: u32,
    paused_until: Duration,
}

impl InlineBudget {
    /// Creates a full budget.
    pub(crate) fn new(bytes_per_second: u64) -> Self {
        let saved_max = bytes_per_second
            .saturating_mul(REFILL_SECONDS)
            .clamp(SAVED_BYTES_MIN, SAVED_BYTES_MAX)
            .max(bytes_per_second);
        Self {
            bytes_per_second,
            saved_max,
            saved: saved_max,
            updated: Duration::ZERO,
            pauses: 0,
            paused_until: Duration::ZERO,
        }
    }

    /// The time until the budget pays for these bytes; the maximum if that is never.
    pub(crate) fn time_until(&self, now: Duration, bytes: u64) -> Duration {
        if bytes > self.saved_max {
            return Duration::MAX;
        }
        let missing = bytes.saturating_sub(self.saved_at(now));
        let micros = missing.saturating_mul(1_000_000).div_ceil(self.bytes_per_second.max(1));
        Duration::from_micros(micros)
    }

    /// The time until the metadata nodes may be asked again to store a segment.
    pub(crate) fn pause(&self, now: Duration) -> Duration {
        self.paused_until.saturating_sub(now)
    }

    /// Pays for a segment that is sent.
    pub(crate) fn spend(&mut self, now: Duration, bytes: u64) {
        self.saved = self.saved_at(now).saturating_sub(bytes);
        self.updated = now;
    }

    /// The metadata nodes have refused a segment, and may do so for some time.
    pub(crate) fn refused(&mut self, now: Duration) {
        if self.paused_until <= now {
            self.pauses = self.pauses.saturating_add(1);
            self.paused_until = now + PAUSES.delay(self.pauses);
        }
    }

    pub(crate) fn accepted(&mut self) {
        self.pauses = 0;
    }

    fn saved_at(&self, now: Duration) -> u64 {
        let elapsed = u64::try_from(now.saturating_sub(self.updated).as_micros()).unwrap_or(u64::MAX);
        let added = elapsed.saturating_mul(self.bytes_per_second) / 1_000_000;
        self.saved.saturating_add(added).min(self.saved_max)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);
    const KIB: u64 = 1024;

    impl InlineBudget {
        fn allows(&self, now: Duration, bytes: u64) -> bool {
            self.time_until(now, bytes).is_zero() && self.pause(now).is_zero()
        }
    }

    #[test]
    fn an_empty_budget_is_used_again_as_soon_as_it_pays_for_a_segment() {
        let mut budget = InlineBudget::new(256 * KIB);
        let mut sent = 0;
        while budget.allows(SECOND, 16 * KIB) {
            budget.spend(SECOND, 16 * KIB);
            sent += 16 * KIB;
        }
        assert_eq!(sent, SAVED_BYTES_MAX);
        assert_eq!(budget.time_until(SECOND, 16 * KIB), SECOND / 16);
        assert!(budget.allows(SECOND + SECOND / 16, 16 * KIB));
        assert_eq!(budget.time_until(99 * SECOND, SAVED_BYTES_MAX + 1), Duration::MAX);
    }

    #[test]
    fn a_high_rate_saves_one_second() {
        let budget = InlineBudget::new(32 * KIB * KIB);
        assert!(budget.allows(SECOND, 32 * KIB * KIB) && !budget.allows(SECOND, 32 * KIB * KIB + 1));
    }

    #[test]
    fn a_rate_below_the_limit_is_never_refused() {
        let mut budget = InlineBudget::new(256 * KIB);
        for tick in 0..100_000 {
            let now = tick * SECOND / 100;
            assert!(budget.allows(now, 5 * KIB / 2), "{now:?}");
            budget.spend(now, 5 * KIB / 2);
        }
    }

    #[test]
    fn refusals_are_followed_by_longer_and_longer_pauses() {
        let mut budget = InlineBudget::new(KIB);
        budget.refused(SECOND);
        budget.refused(SECOND);
        assert!(!budget.allows(3 * SECOND / 2, 1) && budget.allows(2 * SECOND, 1));
        budget.refused(2 * SECOND);
        assert!(!budget.allows(3 * SECOND, 1) && budget.allows(4 * SECOND, 1));
        budget.accepted();
        budget.refused(10 * SECOND);
        assert!(budget.allows(11 * SECOND, 1));
    }
}
