//! Manifest pages: old slices are moved from the metadata nodes into objects, so that memory use depends on recent
//! data, not on retention.

use carnax_core::id::{Incarnation, PageId, SegmentNumber, TopicPartition};
use carnax_core::offset::Offset;
use carnax_core::time::Timestamp;
use serde::{Deserialize, Serialize};

use crate::SourceSlice;

/// Requests the next slices to move into a manifest page (linearizable read).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlanPage {
    /// The partition of the previous plan. Later partitions are preferred, so that all get a turn.
    pub after: Option<TopicPartition>,
}

/// The reply to [`PlanPage`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PagePlan {
    /// Log time, used for the id of the new page.
    pub log_time: Timestamp,
    /// The incarnation under which the page is written.
    pub incarnation: Incarnation,
    /// The oldest slices of a partition; `None` if no partition has enough of them.
    pub part: Option<PagePart>,
}

/// Slices of one partition for one manifest page.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PagePart {
    pub on: TopicPartition,
    /// Slices in offset order, without gaps, each from a merged object of its own.
    pub slices: Vec<SourceSlice>,
}

/// Replaces the oldest slices of a partition by a manifest page if they have not changed since the plan. A retry
/// returns `outcome_unknown`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplaceByPage {
    /// The incarnation under which the page was written.
    pub incarnation: Incarnation,
    /// The page id; its time has the same limits as that of a segment.
    pub page: PageId,
    /// Size of the page in bytes.
    pub size: u64,
    pub on: TopicPartition,
    /// The first offset of the first slice.
    pub base_offset: Offset,
    /// One past the last offset of the last slice.
    pub end_offset: Offset,
    /// The segments of the slices, in order.
    pub sources: Vec<SegmentNumber>,
}

/// The reply to [`ReplaceByPage`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PageReplaced {
    /// Whether the page is part of the log; if not, its object is dead.
    pub replaced: bool,
}

calls! {
    made by Frontends:
    PlanPage => PagePlan;
    ReplaceByPage => PageReplaced;
}
