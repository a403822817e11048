//! The fence, which stops all writes to a cluster before its standby takes over.

use serde::{Deserialize, Serialize};

/// The last request to close a cluster or to open it again.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fence {
    /// Orders the requests, so that a delayed one has no effect. 0 before the first one.
    pub number: u64,
    /// Whether writes are refused.
    pub is_closed: bool,
}
