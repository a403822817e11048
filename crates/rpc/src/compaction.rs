//! Plans of key compaction.

use carnax_core::id::{Incarnation, LogIndex, TopicPartition};
use carnax_core::metadata::CompactionRound;
use carnax_core::time::Timestamp;
use serde::{Deserialize, Serialize};

crate::calls! {
    made by Frontends:
    PlanCompaction => CompactionPlan;
}

/// Requests the next rounds of key compaction (linearizable read at the leader).
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlanCompaction {
    /// The last partition of the previous plan. Without a lease, later partitions are preferred, so that all get a turn.
    pub after: Option<TopicPartition>,
    /// The lease of the worker. Concurrent workers get different partitions, and an invalid lease gets an empty plan. Workers
    /// up to version 0.5 name none, and get one round.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lease: Option<LogIndex>,
    /// The bytes of slices that the worker has memory for. A larger round is alone in its plan.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bytes_max: Option<u64>,
    /// The partitions that the worker has found damaged in this job. They are not planned.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub damaged: Vec<TopicPartition>,
}

/// The reply to [`PlanCompaction`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CompactionPlan {
    /// Log time. The ids of new objects have this time or a later one.
    pub log_time: Timestamp,
    /// The incarnation under which objects are written.
    pub incarnation: Incarnation,
    /// The first round; `None` if no partition needs one.
    pub round: Option<CompactionRound>,
    /// The other rounds. All are in order of partitions.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub further_rounds: Vec<CompactionRound>,
    /// The setting `merge.bytes`, if small results may share objects as in a [`MergePlan`](crate::MergePlan).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub object_bytes_max: Option<u64>,
}

impl CompactionPlan {
    /// Removes the rounds, and returns them in order of partitions.
    pub fn take_rounds(&mut self) -> Vec<CompactionRound> {
        self.round.take().into_iter().chain(self.further_rounds.drain(..)).collect()
    }
}
