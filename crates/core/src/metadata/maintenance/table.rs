//! Tables: copies of topics that query engines read.
//!
//! The metadata nodes store the current version of a table and the offsets that it contains. [`CommitTable`] changes both,
//! so each record is exported exactly once, with or without a lease. A table is created when its topic gets a `table.mode`
//! other than `off`.

use serde::{Deserialize, Serialize};

use crate::id::{Incarnation, LogIndex, TableFileId, TableId};
use crate::metadata::admin::TopicDescription;
use crate::metadata::fetch::TopicRef;
use crate::offset::Offset;
use crate::time::Timestamp;
use crate::topic::{TableMode, TopicName};

/// Names a [metadata file](crate::object_key::table_metadata) of a table.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct TableVersion {
    /// 1, 2, 3 … A restore can lead to another version with the same number.
    pub number: u64,
    pub file: TableFileId,
}

/// Returns a table and the offsets of its topic, from one state (linearizable read at the leader).
///
/// Fails with `table_not_found` if the topic has no table.
///
/// Frozen: servers use its successor in `carnax-rpc`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlanTable {
    pub topic: TopicRef,
}

/// The reply to [`PlanTable`].
///
/// Frozen: servers use its successor in `carnax-rpc`.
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
    /// `table.grace.ms`.
    pub grace_ms: u64,
    /// `commit.deadline.ms`.
    pub commit_deadline_ms: u64,
    /// As in the last table commit.
    pub schedule: TableSchedule,
}

/// A table and its backlog.
///
/// Frozen: servers use its successor in `carnax-rpc`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TableSummary {
    pub id: TableId,
    pub topic: TopicName,
    pub mode: TableMode,
    /// The version that the next table commit follows; `None` before the first one.
    pub version: Option<TableVersion>,
    /// The version for readers. It differs from `version` until a rebuild has reached its offsets.
    pub published: Option<TableVersion>,
    /// Number of offsets from the exported to the stable offsets.
    pub backlog: u64,
    /// Milliseconds for which the table has been behind; 0 without a backlog.
    pub backlog_ms: u64,
}

/// The offsets of a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct TablePartition {
    pub log_start: Offset,
    /// The first offset that is not exported. It is below the log start if records were deleted while the table was paused.
    pub exported: Offset,
    pub stable: Offset,
    /// Below this offset, key compaction has left one record of each key.
    pub clean_until: Offset,
}

/// Makes an uploaded version the current one. A repeat succeeds until another version follows.
///
/// | error | cause |
/// |---|---|
/// | `conflict` | the version does not follow the current one, or a rebuild has an offset below the log start |
/// | `stale_segment` | a new file is older than `commit.deadline.ms`, or its time is in the future |
/// | `invalid_value` | an offset decreases, or is above the stable offset |
/// | `table_not_found`, `stale_incarnation` | the table was dropped, or the cluster restored |
///
/// Frozen: servers use its successor in `carnax-rpc`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CommitTable {
    pub incarnation: Incarnation,
    pub table: TableId,
    /// Its number is that of the planned version plus 1.
    pub version: TableVersion,
    /// The earliest time in the ids of the files that this version adds.
    pub oldest_file: Timestamp,
    /// The exported offset of each partition of the plan.
    pub offsets: Vec<Offset>,
    /// Whether the version starts a rebuild: it has none of the earlier rows, and offsets may decrease. Workers then export
    /// without waiting for the interval.
    pub restart: bool,
    /// The log time of the plan, if `offsets` are its stable offsets.
    pub complete_at: Option<Timestamp>,
    pub schedule: TableSchedule,
}

/// The facts about a version that decide when workers are needed.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TableSchedule {
    /// Whether files wait for a merge.
    pub needs_merge: bool,
    /// The first file expires when this time is more than `table.retention.ms` ago.
    pub expires_from: Option<Timestamp>,
    /// No export is due before this log time, except in a rebuild.
    pub not_before: Option<Timestamp>,
    /// Whether the export cannot continue until key compaction has reached the exported offsets.
    pub needs_compaction: bool,
}

/// Removes the table of a topic and resets `table.mode`. Sweeps delete its files.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DropTable {
    pub topic: TopicRef,
}

/// The reply to the commands that change a table.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TableChanged {}

/// Lists tables, also paused ones, in order of their topic names (linearizable read).
///
/// Frozen: servers use its successor in `carnax-rpc`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListTables {
    /// Returns only names with this prefix.
    pub prefix: String,
    /// Returns only names after this one.
    pub after: Option<TopicName>,
    /// Page size, 1 to [`TABLES_PAGE_MAX`](crate::limits::TABLES_PAGE_MAX).
    pub limit: u32,
}

/// The reply to [`ListTables`].
///
/// Frozen: servers use its successor in `carnax-rpc`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TablePage {
    pub tables: Vec<TableSummary>,
    /// Whether there are more tables.
    pub more: bool,
    /// On the last page: all dropped tables whose files wait for a sweep.
    pub dropped: Vec<TableId>,
}

/// Leases the table whose work has waited longest. Served by the leader, which writes nothing to the log if there is none.
/// Safe to repeat, at any feature level.
///
/// Workers that are woken by a [`JobAnnouncement`](crate::metadata::JobAnnouncement) must make this call too: tables are
/// announced as `collect_dead`, which every version can read.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TakeTable {
    /// As in [`TakeJob`](crate::metadata::TakeJob).
    pub worker: String,
}

/// The reply to [`TakeTable`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TableTaken {
    pub job: Option<TableJob>,
    /// Milliseconds to wait before the next request; 0 if there may be more.
    pub ask_again_ms: u64,
}

/// The due work of a leased table. The failure of one part must not prevent the other.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TableJob {
    pub table: TableId,
    pub incarnation: Incarnation,
    /// Milliseconds of log time until the lease expires, also after each renewal.
    pub expires_in_ms: u64,
    /// The topic, if an export, a merge or the expiry of files is due.
    pub export: Option<TopicRef>,
    pub sweep: Option<TableSweep>,
}

/// Allows deleting the files of a table that are older than `before` and that no version in `keep` uses. This stays safe
/// for ever: later versions use only those files and younger ones.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TableSweep {
    /// The index at which the mark was set.
    pub mark: LogIndex,
    /// Compared with the times in the ids of files.
    pub before: Timestamp,
    /// Their metadata files and the files of their current snapshots stay. Two during a rebuild, none after a drop.
    pub keep: Vec<TableVersion>,
}

/// Ends a sweep, and sets the next mark if files may remain. Has no effect if the table has another mark by now.
///
/// Frozen: servers use its successor in `carnax-rpc`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MarkTable {
    pub incarnation: Incarnation,
    pub table: TableId,
    /// The mark of the finished sweep.
    pub swept: LogIndex,
}

/// Renews or ends the lease of a table. Safe to repeat; only a renewal fails with `lease_lost`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportTable {
    pub table: TableId,
    pub worker: String,
    pub progress: TableProgress,
}

/// What a worker reports.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TableProgress {
    /// Renews the lease.
    Working,
    /// Ends the lease. Remaining work is due after that of other tables.
    Released,
    /// Ends the lease. The table waits for a second, and twice as long after each further failure, up to about a minute.
    Failed,
}
