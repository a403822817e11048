//! Feature levels: what the nodes of a cluster must support before an entry is proposed.
//!
//! Design: `docs/dev/design/feature-levels.md`.

mod gates;
mod rules;

use std::fmt;

use serde::{Deserialize, Serialize};

/// The commands and fields that a build must support to apply an entry. Entries of a level are proposed only when every
/// node of the cluster supports it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(transparent)]
pub struct FeatureLevel(pub u32);

impl FeatureLevel {
    /// The highest level that this build applies.
    ///
    /// | level | introduced |
    /// |---|---|
    /// | 1 | topics, segments, sessions, nodes |
    /// | 2 | producers, idempotency keys, conditions, fencing tokens, groups, settings |
    /// | 3 | wake-ups |
    /// | 4 | maintenance jobs, settings of commit deadline and orphans |
    /// | 5 | merge, retention, paging, collection of dead objects |
    /// | 6 | access tokens, usage, prices, quotas of topics; the level of a cluster is part of its state |
    /// | 7 | corrections of retention, timestamps and late idempotency keys; parallel merges; limits of slices and of timestamps |
    /// | 8 | Kafka clients: idempotent producers, classic groups |
    /// | 9 | Kafka clients: consumer protocol for groups; one counter for the epochs of a group; larger subscriptions |
    /// | 10 | small appends that the metadata nodes store until they are in the object store |
    /// | 11 | Kafka clients: the first batch of a producer is stored first, also in a topic that is newer than the producer; lookups by timestamp find records in manifest pages whose timestamps are ahead of their append |
    /// | 12 | all changes of version 0.3 (`CHANGELOG.md`) |
    /// | 13 | all changes of version 0.4 |
    /// | 14 | all changes of version 0.5 |
    /// | 15 | all changes of version 0.6 |
    /// | 16 | all changes of version 0.7 |
    /// | 17 | all changes of version 0.8 |
    ///
    /// Each release has one level. What `apply` decides at the level of a release never changes again.
    pub const CURRENT: Self = Self(carnax_rpc::level::CURRENT);
    /// The lowest level at which this build serves: that of the previous release. Older entries are only replayed.
    pub const FLOOR: Self = Self(carnax_rpc::level::FLOOR);
    /// Introduced all changes of version 0.8.
    pub const V0_8: Self = Self(17);
    /// Introduced all changes of version 0.7.
    pub const V0_7: Self = Self(16);
    /// Introduced all changes of version 0.6.
    pub const V0_6: Self = Self(15);
    /// Introduced all changes of version 0.5.
    pub const V0_5: Self = Self(14);
    /// Introduced all changes of version 0.4.
    pub const V0_4: Self = Self(13);
    /// Introduced all changes of version 0.3.
    pub const V0_3: Self = Self(12);
    /// The level of a cluster whose state does not record one: the last level before it was recorded.
    pub const UNRECORDED: Self = Self(5);
}

impl fmt::Display for FeatureLevel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
