//! What the clients of a frontend get: its requests by feature, with their failures and their latency.
//!
//! Design: `docs/dev/design/outcomes.md`.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// A request is slow if it takes longer, without the waits that its client has asked for or caused.
pub const SLOW: Duration = Duration::from_secs(3);
/// The upper bounds of the buckets of [`Outcomes::latency`]. A further bucket has the longer requests.
pub const LATENCY_BOUNDS_MS: [u64; 14] =
    [1, 2, 5, 10, 20, 50, 100, 200, 300, 500, 1_000, 2_000, 5_000, 10_000];
/// A longer error is cut.
pub const ERROR_CHARS_MAX: usize = 500;
/// A longer time without a failed, slow or stalled request ends a *spell* of them. It covers a client that tries again
/// after each timeout of the object store.
pub const SPELL_GAP_MAX: Duration = Duration::from_secs(15);

/// A group of requests that fail together, in any protocol.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Feature {
    Append,
    Read,
    Groups,
    Transactions,
    Queues,
    Tables,
    Schemas,
    /// Connections, logins, topics and access.
    Admin,
}

impl Feature {
    pub const ALL: [Self; 8] = [
        Self::Append,
        Self::Read,
        Self::Groups,
        Self::Transactions,
        Self::Queues,
        Self::Tables,
        Self::Schemas,
        Self::Admin,
    ];

    /// The name in reports and metrics.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Append => "append",
            Self::Read => "read",
            Self::Groups => "groups",
            Self::Transactions => "transactions",
            Self::Queues => "queues",
            Self::Tables => "tables",
            Self::Schemas => "schemas",
            Self::Admin => "admin",
        }
    }

    /// `None` for a feature of a later version.
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|feature| feature.as_str() == name)
    }
}

/// The requests of one feature in some period.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Outcomes {
    /// Requests that have ended, with any result.
    pub total: u64,
    /// Those that have failed through a fault of the cluster. A client's own mistakes are only in `total`.
    pub failed: u64,
    /// Those that have not failed, but took longer than [`SLOW`], even if their client has given up.
    pub slow: u64,
    /// Requests that are slow and still in progress at the end of the period. They are not in `total`.
    pub stalled: u64,
    /// The number of answered requests in each bucket of [`LATENCY_BOUNDS_MS`]. Missing buckets are empty.
    pub latency: Vec<u64>,
    /// The last failure as `code: detail` or, without one, the last slow request. May contain the names of resources.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_error: Option<String>,
    /// How long the spell of these requests has lasted at their frontend, which a new leader cannot know.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub spell_seconds: Option<u64>,
}

impl Outcomes {
    /// Whether a request has failed, was slow or is stalled.
    pub fn is_bad(&self) -> bool {
        self.failed > 0 || self.slow > 0 || self.stalled > 0
    }

    /// Adds the requests of a later period, or of another frontend.
    pub fn add(&mut self, other: &Self) {
        if other.last_error.is_some() && (other.failed > 0 || self.failed == 0) {
            self.last_error.clone_from(&other.last_error);
        }
        self.total = self.total.saturating_add(other.total);
        self.failed = self.failed.saturating_add(other.failed);
        self.slow = self.slow.saturating_add(other.slow);
        self.stalled = self.stalled.saturating_add(other.stalled);
        self.spell_seconds = self.spell_seconds.max(other.spell_seconds);

        for (bucket, count) in other.latency.iter().enumerate().take(LATENCY_BOUNDS_MS.len() + 1) {
            self.add_to_bucket(bucket, *count);
        }
    }

    /// Counts the latency of one request.
    pub fn add_latency(&mut self, latency: Duration) {
        let bucket = LATENCY_BOUNDS_MS.partition_point(|bound| Duration::from_millis(*bound) < latency);
        self.add_to_bucket(bucket, 1);
    }

    /// The bound of the bucket within which `percent` of the requests were answered; the last bound for longer ones.
    /// `None` without requests.
    pub fn latency_ms(&self, percent: u64) -> Option<u64> {
        let all = self.latency.iter().fold(0, |sum: u64, count| sum.saturating_add(*count));
        let wanted = all.saturating_mul(percent).div_ceil(100).max(1);

        let mut seen: u64 = 0;
        let bucket = self.latency.iter().position(|count| {
            seen = seen.saturating_add(*count);
            seen >= wanted
        })?;
        Some(LATENCY_BOUNDS_MS[bucket.min(LATENCY_BOUNDS_MS.len() - 1)])
    }

    fn add_to_bucket(&mut self, bucket: usize, count: u64) {
        if self.latency.len() <= bucket {
            self.latency.resize(bucket + 1, 0);
        }
        self.latency[bucket] = self.latency[bucket].saturating_add(count);
    }
}

/// The requests of a frontend since its previous report, as a part of [`ReportFrontend`](crate::ReportFrontend).
///
/// A report can be lost or repeated, so sums are estimates.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct FrontendOutcomes {
    /// The name of the frontend in concerns. For a Lambda function, that of its log stream.
    pub frontend: String,
    /// By the name of the [`Feature`]. Features without requests are absent.
    pub features: BTreeMap<String, Outcomes>,
    /// Why the frontend cannot use the object store. It lasts while the frontend is withdrawn, and so has no requests.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub store_outage: Option<String>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentiles_are_bounds_of_buckets_also_after_adding() {
        let mut fast = Outcomes::default();
        assert_eq!(fast.latency_ms(50), None);
        (0..98).for_each(|_| fast.add_latency(Duration::from_millis(5)));

        let mut all = Outcomes::default();
        all.add_latency(Duration::from_millis(101));
        all.add_latency(Duration::from_secs(60));
        all.add(&fast);
        assert_eq!([50, 99, 100].map(|percent| all.latency_ms(percent)), [5, 200, 10_000].map(Some));
    }

    #[test]
    fn a_slow_request_does_not_replace_the_last_failure() {
        let mut sum = Outcomes { failed: 1, last_error: Some("denied".to_owned()), ..Outcomes::default() };
        sum.add(&Outcomes { slow: 1, last_error: Some("slow".to_owned()), ..Outcomes::default() });
        assert_eq!((sum.failed, sum.slow, sum.last_error.as_deref()), (1, 1, Some("denied")));
    }
}
