//! The leases and sweeps of the workers of tables.

use carnax_core::id::{Incarnation, LogIndex, TableId};
use carnax_core::time::Timestamp;
use serde::{Deserialize, Serialize};

use crate::{TableChanged, TableVersion, TopicRef};

/// Leases the table whose work has waited longest. Served by the leader, which writes nothing to the log if there is none.
/// Safe to repeat.
///
/// Workers that are woken by a [`JobAnnouncement`](crate::JobAnnouncement) must make this call too: tables are
/// announced as `collect_dead`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TakeTable {
    /// As in [`TakeJob`](crate::TakeJob).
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

calls! {
    made by Frontends:
    TakeTable => TableTaken;
    MarkTable => TableChanged;
    ReportTable => TableChanged;
}
