//! Fetch plans, and the bytes of the inline slices that they name.

use bytes::Bytes;
use carnax_core::id::{LogIndex, PartitionIndex, TopicId, TopicPartition};
use carnax_core::object_key::{PageKey, SegmentKey};
use carnax_core::offset::{ByteRange, Offset};
use carnax_core::problem::Problem;
use carnax_core::time::Timestamp;
use carnax_core::topic::TopicName;
use serde::{Deserialize, Serialize};

use crate::{Call, Callers, PlannedSlice};

/// The inline bytes that accompany the plans of one answer. For so few bytes, a further call would cost more than it can save.
pub const ATTACHED_BYTES_MAX: usize = 8 * 1024;
/// Slices in one [`ReadInlineSlices`].
pub const INLINE_READ_SLICES_MAX: usize = 4_096;
/// Bytes of the slices in one [`ReadInlineSlices`].
pub const INLINE_READ_BYTES_MAX: u64 = 4 * 1024 * 1024;

/// A topic by name and optionally by id. If the name belongs to a topic with another id, the call fails with
/// `topic_recreated`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicRef {
    pub name: TopicName,
    /// The topic id that the caller expects.
    #[serde(default)]
    pub id: Option<TopicId>,
}

/// Requests the locations of the records of a partition from a given position.
///
/// The plan includes everything that was acknowledged before the request arrived (read index).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlanFetch {
    pub topic: TopicRef,
    pub partition: PartitionIndex,
    /// The start position.
    pub from: FetchFrom,
    /// The plan ends with the slice that reaches this size; it has at least one slice if there is one.
    pub max_bytes: u64,
    /// Maximum number of slices, 1 to [`PLAN_SLICES_MAX`](carnax_core::limits::PLAN_SLICES_MAX).
    pub max_slices: u32,
    /// Whether the caller reads [`FetchPlan::inline`]. Otherwise a plan ends before the first inline slice, and one that
    /// would start with it fails with `unavailable`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub takes_inline: bool,
}

/// The start position of a fetch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FetchFrom {
    /// This offset. Below the log start, the error is `offset_below_log_start`; above the end of the partition,
    /// `offset_above_high_watermark`.
    Offset(Offset),
    /// The log start.
    Earliest,
    /// The high watermark.
    Latest,
    /// The first slice that can contain a record with this or a later timestamp; the high watermark if there is none.
    Timestamp(Timestamp),
    /// This number of records before the high watermark, but not before the log start.
    Last(u64),
}

/// The reply to [`PlanFetch`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FetchPlan {
    pub topic_id: TopicId,
    /// The first readable offset.
    pub log_start: Offset,
    /// One past the last readable offset: the first record of an open transaction, or else the end of the partition. A plan
    /// without slices and page means that there are no records from `start` up to it.
    pub high_watermark: Offset,
    /// The start position as an offset. The first slice can start before it, or after it if there is a gap.
    pub start: Offset,
    /// Slices in offset order, not overlapping.
    pub slices: Vec<PlannedSlice>,
    /// The manifest page with the slices from `start` on; `slices` is then empty.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub page: Option<PlannedPage>,
    /// The Raft log index of the state that was read.
    pub applied: LogIndex,
    /// The slices whose objects are not in the object store yet, in offset order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub inline: Vec<InlineSlice>,
}

/// A planned slice that the metadata nodes store.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct InlineSlice {
    /// The first offset of the slice.
    pub base_offset: Offset,
    /// Its record batches, if they are attached. Otherwise [`ReadInlineSlices`] returns them. Below feature level 17, they
    /// are always attached.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bytes: Option<Bytes>,
}

impl FetchPlan {
    /// The inline entry of a slice of this plan; `None` if the slice is in the object store.
    pub fn inline_slice(&self, slice: &PlannedSlice) -> Option<&InlineSlice> {
        let found = self.inline.binary_search_by_key(&slice.base_offset, |inline| inline.base_offset);
        found.ok().map(|index| &self.inline[index])
    }

    /// The number of inline bytes that are attached.
    pub fn attached_bytes(&self) -> usize {
        self.inline.iter().flat_map(|slice| &slice.bytes).map(Bytes::len).sum()
    }
}

/// Requests the bytes of inline slices that a plan has named. Feature level 17.
///
/// The answer includes everything that was acknowledged before the request arrived (read index), so a node that lags behind
/// the plan does not report its slices as gone.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReadInlineSlices {
    /// At most [`INLINE_READ_SLICES_MAX`], with at most [`INLINE_READ_BYTES_MAX`].
    pub slices: Vec<SliceRef>,
}

/// Identifies a planned slice.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct SliceRef {
    pub on: TopicPartition,
    pub base_offset: Offset,
    pub segment: SegmentKey,
    /// The position in the object.
    pub bytes: ByteRange,
}

impl SliceRef {
    pub fn new(on: TopicPartition, slice: &PlannedSlice) -> Self {
        Self { on, base_offset: slice.base_offset, segment: slice.segment, bytes: slice.bytes }
    }
}

/// The reply to [`ReadInlineSlices`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct InlineBytes {
    /// The bytes of each requested slice, in the same order; `None` if it was flushed or removed.
    pub slices: Vec<Option<Bytes>>,
}

/// Requests several plans from one state.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlanFetches {
    pub fetches: Vec<PlanFetch>,
    /// Whether the plans include open records. The end of a partition then takes the place of its stable offset.
    pub uncommitted: bool,
}

impl Call for PlanFetches {
    // The name on the wire never changes.
    const NAME: &'static str = "PlanIsolatedFetches";
    const CALLERS: Callers = Callers::Frontends;
    type Reply = FetchPlans;
}

/// The reply to [`PlanFetches`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FetchPlans {
    /// The plan or the error of each request, in the same order.
    pub plans: Vec<Result<IsolatedPlan, Problem>>,
}

/// A manifest page that is required for a fetch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlannedPage {
    /// The object key.
    pub key: PageKey,
    /// Size of the page in bytes.
    pub size: u64,
}

/// A plan with both bounds of its partition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct IsolatedPlan {
    /// Its `high_watermark` is where this reader stops: one of the two offsets below. A start between them gives a
    /// reader of committed records a plan without slices.
    pub plan: FetchPlan,
    /// The first open record, or else the end.
    pub stable_offset: Offset,
    /// The next offset to be assigned.
    pub end_offset: Offset,
}

calls! {
    made by Frontends:
    PlanFetch => FetchPlan;
    ReadInlineSlices => InlineBytes;
}
