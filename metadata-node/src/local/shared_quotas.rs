//! The buckets of the quotas that Lambda environments share. A new leader starts with full ones.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use carnax_rpc::quota::{Bucket, QUOTA_NAME_BYTES_MAX, QUOTA_USES_MAX, QuotaUse, QuotasShared, ShareQuotas};

/// Beyond this number of buckets that are not full, further quotas apply only in each environment.
const BUCKETS_MAX: usize = 100_000;
const SWEEP_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
pub(crate) struct SharedQuotas(Mutex<Buckets>);

#[derive(Debug, Default)]
struct Buckets {
    by_name: BTreeMap<String, Bucket>,
    /// When full buckets were last removed.
    swept: Duration,
}

impl SharedQuotas {
    pub(crate) fn share(&self, request: ShareQuotas, now: Duration) -> QuotasShared {
        let mut buckets = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if now.abs_diff(buckets.swept) >= SWEEP_INTERVAL {
            buckets.by_name.retain(|_, bucket| !bucket.is_full(now));
            buckets.swept = now;
        }
        let uses = request.uses.into_iter().take(QUOTA_USES_MAX);
        let millis = |refill: Duration| u64::try_from(refill.as_millis()).unwrap_or(u64::MAX);
        QuotasShared { refill_ms: uses.map(|used| millis(buckets.charge(used, now))).collect() }
    }
}

impl Buckets {
    fn charge(&mut self, QuotaUse { name, per_second, amount, age_ms }: QuotaUse, now: Duration) -> Duration {
        let has_room = self.by_name.len() < BUCKETS_MAX || self.by_name.contains_key(&name);
        if !has_room || name.len() > QUOTA_NAME_BYTES_MAX {
            return Duration::ZERO;
        }
        let bucket = self.by_name.entry(name).or_default();
        let began = now.saturating_sub(Duration::from_millis(age_ms));
        bucket.set_rate(per_second, began);
        bucket.charge(amount, began);
        bucket.refill(now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn uses_add_up_and_a_long_use_within_the_rate_leaves_no_debt() {
        let quotas = SharedQuotas::default();
        let share = |seconds, name: &str, amount, age_ms| {
            let uses = vec![QuotaUse { name: name.to_owned(), per_second: 10, amount, age_ms }];
            quotas.share(ShareQuotas { uses }, Duration::from_secs(seconds)).refill_ms[0]
        };
        assert_eq!(
            [share(100, "a", 10, 0), share(100, "a", 10, 0), share(100, "b", 10, 0)],
            [1_000, 2_000, 1_000]
        );
        assert_eq!([share(200, "a", 300, 30_000), share(200, "a", 300, 30_000)], [0, 30_000]);
        assert_eq!(share(200, &"n".repeat(QUOTA_NAME_BYTES_MAX + 1), 10, 0), 0);
        assert_eq!(quotas.0.lock().unwrap().by_name.len(), 1);
    }
}
