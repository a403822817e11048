//! Plans of merges.

use carnax_core::id::{Incarnation, LogIndex, TopicPartition};
use carnax_core::metadata::MergePart;
use carnax_core::offset::Offset;
use carnax_core::time::Timestamp;
use serde::{Deserialize, Serialize};

crate::calls! {
    made by Frontends:
    PlanMerge => MergePlan;
}

/// Requests the next merge (linearizable read).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlanMerge {
    /// The last partition of the previous plan. Later partitions are preferred, so that all get a turn.
    pub after: Option<TopicPartition>,
    /// The lease of the worker. Concurrent workers get different slices, and an invalid lease gets an empty plan.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lease: Option<LogIndex>,
}

/// The reply to [`PlanMerge`]. All parts are merged into one new object.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MergePlan {
    /// Log time, used for the id of the new object.
    pub log_time: Timestamp,
    /// The incarnation under which the object is written.
    pub incarnation: Incarnation,
    /// In order of partitions and offsets; empty if nothing needs to be merged.
    pub parts: Vec<MergePart>,
    /// Whether a worker may postpone the merge: it erases nothing, and the metadata nodes have memory for many more slices.
    #[serde(default)]
    pub can_wait: bool,
    /// The log starts that lie inside the first slice of a part. Its replacement begins there.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub log_starts: Vec<(TopicPartition, Offset)>,
}

impl MergePlan {
    /// The first offset of the slice that replaces a part.
    pub fn start_of(&self, part: &MergePart) -> Offset {
        let base = part.slices.first().map_or(Offset::ZERO, |first| first.slice.base_offset);
        self.log_starts.iter().find(|(on, _)| *on == part.on).map_or(base, |(_, start)| base.max(*start))
    }
}
