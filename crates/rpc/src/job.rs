//! Maintenance jobs, scheduled by the metadata leader and executed by workers on the object store.
//!
//! A worker takes a job with a lease, which avoids duplicate work. Correctness does not depend on the lease: the same
//! job can run on several workers at the same time.

use carnax_core::id::{Incarnation, LogIndex, PageId, SegmentId, TopicPartition};
use carnax_core::object_key::PageKey;
use carnax_core::time::Timestamp;
use serde::{Deserialize, Serialize};

use crate::{JobKind, MaintenanceDescription, PlannedPage};

/// The body of the message that wakes workers. JSON; fields are only ever added. The message is only a hint to request
/// a job.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobAnnouncement {
    /// The kind of the due job.
    pub job: JobKind,
    /// Time since when the job is due, in milliseconds since 1970.
    pub due_since: Timestamp,
}

/// Requests a due job. Idempotent: a worker that already has a job gets the same one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TakeJob {
    /// The name of the worker, unique per process. At most [`ADDRESS_BYTES_MAX`](carnax_core::limits::ADDRESS_BYTES_MAX)
    /// bytes.
    pub worker: String,
    /// The kind of job, set by the leader; `None` means the search for orphans.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kind: Option<JobKind>,
}

/// The reply to [`TakeJob`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobTaken {
    /// The job; `None` if no job is due or another worker has it.
    pub job: Option<JobLease>,
    /// Milliseconds to wait before the next request; 0 if there is a job.
    pub ask_again_ms: u64,
}

/// A job assigned to a worker.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobLease {
    /// The lease id; increases with each lease.
    pub lease: LogIndex,
    /// Milliseconds of log time until the lease expires, unless the worker reports progress.
    pub expires_in_ms: u64,
    /// The incarnation of the affected objects.
    pub incarnation: Incarnation,
    /// The task.
    pub task: JobTask,
}

/// The task of a job and its progress.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum JobTask {
    /// Scans the segments of frontends, folder by folder, and deletes orphans.
    CollectOrphans {
        /// The earliest time in the ids of the objects to check, inclusive.
        from: Timestamp,
        /// The end of that time range, exclusive.
        until: Timestamp,
        /// Number of scanned [`SEGMENT_FOLDERS`](carnax_core::object_key::SEGMENT_FOLDERS); merged objects are scanned with
        /// the last one.
        folders_done: u32,
    },
    /// Deletes dead objects until there are none ([`FindDead`](crate::FindDead)).
    CollectDead,
    /// Executes merge plans until there are none ([`PlanMerge`](crate::PlanMerge)).
    Merge,
    /// Executes key compaction rounds until there are none ([`PlanCompaction`](crate::PlanCompaction)).
    CompactKeys,
    /// Writes manifest pages until there are no more plans ([`PlanPage`](crate::PlanPage)).
    PageOut,
}

impl JobTask {
    /// The kind of job.
    pub fn kind(&self) -> JobKind {
        match self {
            Self::CollectOrphans { .. } => JobKind::CollectOrphans,
            Self::CollectDead => JobKind::CollectDead,
            Self::Merge => JobKind::Merge,
            Self::CompactKeys => JobKind::CompactKeys,
            Self::PageOut => JobKind::PageOut,
        }
    }
}

/// Reports the progress of a job, and extends, releases or finishes it. Idempotent while the worker holds the lease.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportJob {
    /// The kind of job.
    pub kind: JobKind,
    /// The lease id.
    pub lease: LogIndex,
    /// Number of scanned folders in a search for orphans; never decreases. 0 for other jobs.
    pub folders_done: u32,
    /// The next step of the worker.
    pub next: AfterReport,
}

/// The next step of a worker after a report.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AfterReport {
    /// The worker continues: the lease is extended.
    #[serde(rename = "go_on")]
    GoOn,
    /// The worker releases the job: another worker can continue it.
    #[serde(rename = "lay_down")]
    LayDown,
    /// The job is finished.
    Finish,
}

/// The reply to [`ReportJob`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobReported {
    /// Milliseconds of log time until the lease expires; 0 if the job was released or finished.
    pub expires_in_ms: u64,
}

/// Returns the orphans among the given objects (linearizable read).
///
/// An object is an orphan if no manifest refers to it and its id is too old to be committed (`orphan.age.ms` before log
/// time). An orphan never becomes live again.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FindOrphans {
    /// The incarnation of the objects.
    pub incarnation: Incarnation,
    /// The segment ids; at most [`FIND_ORPHANS_MAX`](carnax_core::limits::FIND_ORPHANS_MAX).
    pub candidates: Vec<SegmentId>,
    /// The partition, if the objects are merged objects of one partition.
    #[serde(default)]
    pub on: Option<TopicPartition>,
    /// The keys of manifest pages; same limit.
    #[serde(default)]
    pub pages: Vec<PageKey>,
}

/// The reply to [`FindOrphans`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Orphans {
    /// The orphans, in order of their ids.
    pub orphans: Vec<SegmentId>,
    /// The orphaned manifest pages, in order of their ids.
    #[serde(default)]
    pub orphan_pages: Vec<PageId>,
    /// Manifest pages that can refer to some of `orphans`; the objects they refer to are not orphans. If a page cannot
    /// be read, no object in its id range is an orphan.
    #[serde(default)]
    pub covering: Vec<CoveringPage>,
}

/// A manifest page with the id range of its segments.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct CoveringPage {
    /// The manifest page.
    pub page: PlannedPage,
    /// The smallest segment id.
    pub first: SegmentId,
    /// The largest segment id.
    pub last: SegmentId,
}

/// Returns the state of all maintenance jobs (linearizable read).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DescribeMaintenance {}

calls! {
    made by Frontends:
    TakeJob => JobTaken;
    ReportJob => JobReported;
    FindOrphans => Orphans;
    DescribeMaintenance => MaintenanceDescription;
}
