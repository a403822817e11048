//! Key compaction: keeps only the newest record of each key.
//!
//! A worker requests a round, reads the new records to find the newest one per key, rewrites the slices of the round
//! ([`ReplaceSlices`](crate::ReplaceSlices)) and reports that the round is finished. Offsets below
//! [`CompactionRound::clean_until`] are already compacted: each key has at most one record there.

use carnax_core::id::{Incarnation, LogIndex, TopicPartition};
use carnax_core::offset::Offset;
use carnax_core::time::Timestamp;
use carnax_core::topic::TopicName;
use serde::{Deserialize, Serialize};

use crate::SourceSlice;
use crate::keys::KeyModulus;

/// Requests the next rounds of key compaction (linearizable read at the leader).
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlanCompaction {
    /// The lease of the worker. Concurrent workers get different partitions, and an invalid lease gets an empty plan.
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

/// A range of one partition, from the log start to the first record that is too young (`min.compaction.lag.ms`).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CompactionRound {
    pub on: TopicPartition,
    /// Whether records have the log append time, see [`MergePart::stamp`](crate::MergePart::stamp).
    pub stamp: bool,
    /// The log index at which the previous round was finished; 0 for the first round.
    pub follows: LogIndex,
    /// Below this offset, each key has at most one record.
    pub clean_until: Offset,
    /// Records from this offset on are too young and remain unchanged, even if a slice extends beyond it. At least
    /// `clean_until`.
    pub until: Offset,
    /// Tombstones below this offset can be removed, because their retention has passed. At most `clean_until`.
    pub tombstones_until: Offset,
    /// Set if a key may be in several partitions. A tombstone then stays while another one has a value of its key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub search: Option<TopicSearch>,
    /// No rewritten slice may contain records from both sides of one of these offsets, which are sorted. Retention removes the
    /// earlier records first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub boundaries: Vec<Offset>,
    /// Slices in offset order, without gaps; at least one.
    pub slices: Vec<SourceSlice>,
}

/// The topic that a worker searches for values before it removes tombstones.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicSearch {
    pub name: TopicName,
    pub partition_count: u32,
    /// The modulus of all its keys. Two partitions can share a key only if their indexes differ by a multiple of it.
    pub modulus: KeyModulus,
    /// Set if a mirror has not yet copied all that its source had at this time. It may bring older values, so all tombstones stay.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub awaits_mirror: Option<Timestamp>,
}

/// Finishes a round: below `clean_until`, each key has at most one record.
///
/// Not idempotent. The round is discarded if another one was finished after it was planned.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FinishCompaction {
    /// The incarnation of the plan.
    pub incarnation: Incarnation,
    pub on: TopicPartition,
    /// Value of the plan.
    pub follows: LogIndex,
    /// The end of the compacted range; at least the value of the plan.
    pub clean_until: Offset,
    /// Value of the plan: no tombstones remain below this offset.
    pub tombstones_until: Offset,
    /// Whether tombstones remain below `clean_until`.
    pub tombstones_left: bool,
}

/// The reply to [`FinishCompaction`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CompactionFinished {
    /// False if another round was finished in the meantime, or if the partition no longer exists.
    pub finished: bool,
}

calls! {
    made by Frontends:
    PlanCompaction => CompactionPlan;
    FinishCompaction => CompactionFinished;
}
