//! The documents through which a cluster and its standby communicate.

use carnax_core::time::Timestamp;
use serde::{Deserialize, Serialize};

/// In the bucket of the primary: up to when its backup is complete.
pub const HEARTBEAT: &str = "cluster/heartbeat.json";
/// In the bucket of the primary: whether it must refuse writes.
pub const FENCE: &str = "cluster/fence.json";
/// In the bucket of the primary: the last [`StandbyReport`] of a follower that was asked for it.
pub const STANDBY_REPORT: &str = "cluster/standby-report.json";
/// In the bucket of the standby: its progress, and the process that may change it.
pub const STANDBY: &str = "cluster/standby.json";

/// What a bucket is used for, according to its identity.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum BucketRole {
    /// The servers of its cluster write to it.
    #[default]
    Primary,
    /// The bucket is a copy of a primary. Only a follower or a promotion writes to it.
    Standby,
}

/// What a follower tells its primary.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StandbyReport {
    /// The location of the standby's bucket.
    pub location: String,
    /// The standby has everything that was acknowledged at this time. During the first copy, it is the start of that copy.
    pub current_at: Timestamp,
    /// Whether it has a state with all its objects.
    pub is_complete: bool,
}
