//! Quotas that the environments of Lambda functions share.

mod bucket;

use serde::{Deserialize, Serialize};

pub use self::bucket::Bucket;

/// Quotas in one call. The leader ignores further ones.
pub const QUOTA_USES_MAX: usize = 10_000;
/// Size of the name of a quota. The leader ignores longer ones.
pub const QUOTA_NAME_BYTES_MAX: usize = 128;

/// Adds what a frontend has used to buckets in the memory of the leader.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShareQuotas {
    pub uses: Vec<QuotaUse>,
}

/// The use of one quota since the last call.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct QuotaUse {
    /// Identifies the owner, the direction and the measure. The leader only compares it.
    pub name: String,
    pub per_second: u64,
    pub amount: u64,
    /// The time since the use began, during which the bucket was refilled.
    pub age_ms: u64,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct QuotasShared {
    /// For each use, the time until the shared bucket is full again.
    pub refill_ms: Vec<u64>,
}

calls! {
    made by Frontends:
    ShareQuotas => QuotasShared;
}
