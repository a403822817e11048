//! The tables of topics.

use carnax_core::id::Incarnation;
use carnax_core::time::Timestamp;
use serde::{Deserialize, Serialize};

use crate::{TablePartition, TableSchedule, TableSummary, TopicDescription, TopicRef};

/// Returns a table and the offsets of its topic, from one state (linearizable read at the leader).
///
/// Fails with `table_not_found` if the topic has no table.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlanTable {
    pub topic: TopicRef,
}

/// The reply to [`PlanTable`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TablePlan {
    pub table: TableSummary,
    /// Without offsets.
    pub topic: TopicDescription,
    /// In order of their indexes.
    pub partitions: Vec<TablePartition>,
    pub incarnation: Incarnation,
    /// The time for the ids of new files. The stable offsets include every append that was acknowledged before it.
    pub log_time: Timestamp,
    pub grace_ms: u64,
    pub commit_deadline_ms: u64,
    /// As in the last table commit.
    pub schedule: TableSchedule,
}

calls! {
    made by Frontends:
    PlanTable => TablePlan;
}
