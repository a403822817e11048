//! The state of the maintenance jobs.

use serde::{Deserialize, Serialize};

use crate::time::Timestamp;

/// The kinds of maintenance jobs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum JobKind {
    /// Deletes objects that were uploaded but never committed.
    CollectOrphans,
    /// Deletes committed objects that are no longer referenced.
    CollectDead,
    /// Merges many small slices into few large ones.
    Merge,
    /// Rewrites slices of topics with `cleanup.policy=compact` and keeps only the newest record of each key.
    CompactKeys,
    /// Moves the metadata of old slices from the metadata nodes into manifest pages.
    PageOut,
}

impl JobKind {
    /// All kinds, most urgent first.
    pub const ALL: [Self; 5] =
        [Self::CollectDead, Self::Merge, Self::CompactKeys, Self::PageOut, Self::CollectOrphans];

    /// The name in messages, metrics and logs.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::CollectOrphans => "collect_orphans",
            Self::CollectDead => "collect_dead",
            Self::Merge => "merge",
            Self::CompactKeys => "compact_keys",
            Self::PageOut => "page_out",
        }
    }
}

/// The state of all maintenance jobs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct MaintenanceDescription {
    /// Log time, in milliseconds since 1970; the reference for all other times.
    pub log_time: Timestamp,
    /// One entry per kind of job.
    pub jobs: Vec<JobDescription>,
}

/// The state of a maintenance job. Times are log time, in milliseconds since 1970.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct JobDescription {
    /// The kind of job.
    pub job: JobKind,
    /// Time since when the job is due; absent if it is not. No job is due without appends since the last run.
    pub due_since: Option<Timestamp>,
    /// Time at which the job was last finished.
    pub last_success: Option<Timestamp>,
    /// Objects older than this time were checked; 1970 for jobs that are not based on time.
    pub done_until: Timestamp,
    /// The worker that holds the lease.
    pub worker: Option<String>,
    /// Progress of the current job in percent; absent if no job is running.
    pub progress_percent: Option<u32>,
    /// Amount of pending work: dead objects that can be deleted, or partitions to merge or compact; 0 for the search
    /// for orphans.
    #[serde(default)]
    pub backlog: u64,
}
