//! The tables of topics.

use carnax_core::id::{Incarnation, LogIndex, TableFileId, TableId};
use carnax_core::offset::Offset;
use carnax_core::time::Timestamp;
use carnax_core::topic::{TableMode, TopicName};
use serde::{Deserialize, Serialize};

use crate::{TableChanged, TablePartition, TableSchedule, TableVersion, TopicDescription, TopicRef, level};

/// Returns the id of a metadata file that is written at a feature level. The id shows the format of the file, so the metadata nodes
/// know which tables need a new version after an upgrade.
pub fn metadata_file_id(file: TableFileId, feature_level: u32) -> TableFileId {
    if feature_level >= level::PROTECTED_TABLES {
        file.into_protected()
    } else if feature_level >= level::STANDALONE_METADATA {
        file.into_uuid()
    } else {
        file
    }
}

/// Whether the metadata file of a version has the format of a lower feature level.
pub fn has_former_format(version: TableVersion, feature_level: u32) -> bool {
    version.file != metadata_file_id(version.file, feature_level)
}

/// Returns a table and the offsets of its topic, from one state (linearizable read at the leader).
///
/// Fails with `table_not_found` if the topic has no table.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlanTable {
    pub topic: TopicRef,
    /// Asks exports to wait for the caller's commit. Nodes up to version 0.5 ignore it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub claims: bool,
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
    /// As in the last table commit. From level 13 on, `not_before` is in the past, and only set while data files contain
    /// deleted rows: none of them was deleted before that time.
    pub schedule: TableSchedule,
    /// The feature level; 0 from nodes of version 0.3.
    #[serde(default)]
    pub level: u32,
    /// No record of the backlog became readable later. `None` without a backlog, and from nodes up to version 0.4.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backlog_until: Option<Timestamp>,
    /// Rows that expire after this time stay.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deletions_paused_at: Option<Timestamp>,
    /// Whether exports should wait for a commit that has [claimed](PlanTable::claims) the table.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_claimed: bool,
}

/// A table and its backlog.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TableSummary {
    pub id: TableId,
    pub topic: TopicName,
    /// `Columns` also for `cdc`, which version 0.3 could not read.
    pub mode: TableMode,
    /// The version that the next table commit follows; `None` before the first one.
    pub version: Option<TableVersion>,
    /// The version for readers. It differs from `version` until a rebuild has reached its offsets.
    pub published: Option<TableVersion>,
    /// Number of offsets from the exported to the stable offsets.
    pub backlog: u64,
    /// Milliseconds for which the table has been behind; 0 without a backlog.
    pub backlog_ms: u64,
    /// Whether the table was created with `table.mode=cdc`.
    #[serde(default)]
    pub is_cdc: bool,
    /// Whether the topic has key compaction; false from nodes up to version 0.5.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_compacted: bool,
    /// Why the table is not complete.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fault: Option<TableFault>,
    /// Consecutive failed jobs.
    #[serde(default)]
    pub failures: u32,
    /// Milliseconds since the newest record of the topic was appended. `None` if it has no records, and from nodes up to
    /// version 0.5.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_event_age_ms: Option<u64>,
}

/// Why a table is not complete. Its metadata file has the causes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TableFault {
    /// Records have no rows, because an operator has skipped them or paused the export. This raises no concern.
    Skipped,
    /// Rows or values may differ from the source.
    Uncertain,
    /// The export cannot pass a record.
    Stopped,
}

/// Makes an uploaded version the current one. [The released request](carnax_core::metadata::CommitTable) describes the
/// other fields and the errors.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CommitTable {
    pub incarnation: Incarnation,
    pub table: TableId,
    pub version: TableVersion,
    pub oldest_file: Timestamp,
    pub offsets: Vec<Offset>,
    pub restart: bool,
    pub complete_at: Option<Timestamp>,
    pub schedule: TableSchedule,
    /// Why this version is not complete; from level 14 on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fault: Option<TableFault>,
    /// From level 15 on: this version has the files of an earlier one, which was current until this time or later.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub returns_to: Option<Timestamp>,
}

/// Ends a sweep, and sets the next mark if files may remain. Has no effect if the table has another mark by now.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MarkTable {
    pub incarnation: Incarnation,
    pub table: TableId,
    /// The mark of the finished sweep.
    pub swept: LogIndex,
    /// Whether it has deleted nothing, because a marked version is damaged. Lower levels than 16 ignore it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_damaged: bool,
}

/// Returns the tables among the candidates that the cluster does not have and never will (linearizable read). No sweep
/// deletes their files.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FindOrphanTables {
    pub incarnation: Incarnation,
    /// At most [`FIND_ORPHANS_MAX`](carnax_core::limits::FIND_ORPHANS_MAX).
    pub candidates: Vec<TableId>,
}

/// Lists tables, also paused ones, in order of their topic names (linearizable read).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListTables {
    pub prefix: String,
    pub after: Option<TopicName>,
    pub limit: u32,
}

/// The reply to [`ListTables`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TablePage {
    pub tables: Vec<TableSummary>,
    pub more: bool,
    /// On the last page: all dropped tables whose files wait for a sweep.
    pub dropped: Vec<TableId>,
}

calls! {
    made by Frontends:
    PlanTable => TablePlan;
    ListTables => TablePage;
    CommitTable => TableChanged;
    MarkTable => TableChanged;
    FindOrphanTables => Vec<TableId>;
}
