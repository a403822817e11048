//! The record of the groups that were evicted to make room.
//!
//! Design: `docs/dev/design/group-expiry.md`.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use carnax_core::name::GroupName;
use carnax_core::time::Timestamp;
use serde::{Deserialize, Serialize};

/// Maximum number of evicted groups whose names are stored.
const RECENT_MAX: usize = 1_000;
/// The time after an eviction for which the status of the cluster mentions it.
const NOTICE_PERIOD: Duration = Duration::from_hours(7 * 24);

/// The groups that a cluster has evicted.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupEvictions {
    /// The number of all evictions.
    pub total: u64,
    /// The last evictions, oldest first.
    pub recent: Arc<VecDeque<EvictedGroup>>,
}

/// A group that was removed with its offsets to make room.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EvictedGroup {
    pub group: GroupName,
    /// The number of its committed offsets.
    pub offsets: u64,
    /// The log time of its last change of members or offsets.
    pub last_active: Timestamp,
    /// The log time of the eviction.
    pub evicted: Timestamp,
    /// The name of the limit that needed room.
    pub limit: String,
}

impl GroupEvictions {
    /// Returns the evictions after the first `count`, as far as they are stored.
    pub fn after(&self, count: u64) -> impl ExactSizeIterator<Item = &EvictedGroup> {
        let new = usize::try_from(self.total.saturating_sub(count)).unwrap_or(usize::MAX);
        self.recent.range(self.recent.len().saturating_sub(new)..)
    }

    /// Returns the notice for the operator, while the last eviction is recent. It has no names, which not every caller may see.
    pub fn notice(&self, now: Timestamp) -> Option<String> {
        let last = self.recent.back().filter(|last| now.since(last.evicted) < NOTICE_PERIOD)?;
        Some(format!(
            "unused consumer groups were evicted with their offsets at the limit `{}`: {} in total, the last one after {} h \
             without use; the logs of the metadata nodes name them",
            last.limit,
            self.total,
            last.evicted.since(last.last_active).as_secs() / 3_600
        ))
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.total == 0
    }

    pub(crate) fn is_valid(&self) -> bool {
        self.recent.len() as u64 == self.total.min(RECENT_MAX as u64)
    }

    pub(crate) fn add(&mut self, evicted: EvictedGroup) {
        let recent = Arc::make_mut(&mut self.recent);
        if recent.len() == RECENT_MAX {
            recent.pop_front();
        }
        recent.push_back(evicted);
        self.total = self.total.saturating_add(1);
    }
}
