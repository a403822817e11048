//! Makes the environments of Lambda functions count as one frontend. Their number grows with the load, so a quota for each
//! would limit nothing.
//!
//! After an invocation that has used a quota, the environment adds its use to a bucket of the leader, and takes over the
//! debt of that bucket. Each environment can exceed a quota by one invocation; all of them then wait until that is paid for.

use std::collections::HashMap;
use std::mem::take;
use std::time::Duration;

use carnax_rpc::quota::{QUOTA_USES_MAX, QuotaUse, ShareQuotas};
use tokio::time::timeout;

use super::{Charge, Key, QuotaLimiter, Subject};
use crate::metadata_client::MetadataClient;

/// The response of an invocation waits for the call.
const SHARE_TIMEOUT: Duration = Duration::from_millis(500);

/// The use of a quota since the last call.
#[derive(Debug)]
pub(super) struct Unshared {
    /// The first use, by the monotonic clock.
    since: Duration,
    per_second: u64,
    amount: u64,
}

impl Unshared {
    pub(super) fn new(since: Duration) -> Self {
        Self { since, per_second: 0, amount: 0 }
    }

    pub(super) fn add(&mut self, charge: &Charge) {
        self.per_second = charge.per_second;
        self.amount = self.amount.saturating_add(charge.amount);
    }
}

impl QuotaLimiter {
    /// Starts to collect uses. The owner must call [`share`](Self::share) regularly.
    pub fn enable_sharing(&self) {
        self.state().unshared = Some(HashMap::new());
    }

    /// Exchanges the collected uses with the leader, if there are any. After a failure or a cancellation, they count only here.
    pub async fn share(&self, client: &MetadataClient) {
        let unshared = self.state().unshared.as_mut().map(take).unwrap_or_default();
        let unshared: Vec<_> = unshared.into_iter().take(QUOTA_USES_MAX).collect();
        if unshared.is_empty() {
            return;
        }
        let sent = self.clock.monotonic();
        let describe = |(key, used): &(Key, Unshared)| QuotaUse {
            name: name(key),
            per_second: used.per_second,
            amount: used.amount,
            age_ms: u64::try_from(sent.saturating_sub(used.since).as_millis()).unwrap_or(u64::MAX),
        };
        let request = ShareQuotas { uses: unshared.iter().map(describe).collect() };
        let Ok(Ok(shared)) = timeout(SHARE_TIMEOUT, client.command(request)).await else {
            tracing::debug!("failed to share the use of quotas");
            return;
        };
        let mut state = self.state();
        for ((key, used), refill_ms) in unshared.into_iter().zip(shared.refill_ms) {
            let bucket = state.buckets.entry(key).or_default();
            bucket.set_rate(used.per_second, sent);
            bucket.adopt(Duration::from_millis(refill_ms), sent);
        }
    }
}

fn name((subject, direction, measure): &Key) -> String {
    let (direction, measure) = (direction.as_str(), measure.as_str());
    match subject {
        Subject::Token(id) => format!("token/{id}/{direction}/{measure}"),
        Subject::Topic(id) => format!("topic/{id}/{direction}/{measure}"),
    }
}
