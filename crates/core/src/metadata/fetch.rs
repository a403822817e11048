//! Fetch plans and the commit feed.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::id::{LogIndex, PartitionIndex, TopicId};
use crate::object_key::{PageKey, SegmentKey};
use crate::offset::{ByteRange, Offset};
use crate::problem::Problem;
use crate::time::Timestamp;
use crate::topic::{TimestampType, TopicName};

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
    /// Maximum number of slices, 1 to [`PLAN_SLICES_MAX`](crate::limits::PLAN_SLICES_MAX).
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
    /// The bytes of the slices whose objects are not in the object store yet, in offset order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub inline: Vec<InlineSlice>,
}

/// The bytes of a planned slice.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct InlineSlice {
    /// The first offset of the slice.
    pub base_offset: Offset,
    /// Whole record batches.
    pub bytes: Bytes,
}

impl FetchPlan {
    /// The bytes of a slice of this plan; `None` if they are in the object store.
    pub fn inline_bytes(&self, slice: &PlannedSlice) -> Option<&Bytes> {
        let found = self.inline.binary_search_by_key(&slice.base_offset, |inline| inline.base_offset);
        found.ok().map(|index| &self.inline[index].bytes)
    }
}

/// Requests several plans from one state.
///
/// Frozen: servers use its successor in `carnax-rpc`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlanFetches {
    /// Up to [`FETCH_PARTITIONS_MAX`](crate::limits::FETCH_PARTITIONS_MAX) requests.
    pub fetches: Vec<PlanFetch>,
}

/// The reply to [`PlanFetches`].
///
/// Frozen: servers use its successor in `carnax-rpc`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FetchPlans {
    /// The plan or the error of each request, in the same order.
    pub plans: Vec<Result<FetchPlan, Problem>>,
}

/// The bytes of an object with the records `base_offset .. end_offset` of a partition: whole batches. Offsets have no
/// gaps unless the segment was key-compacted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlannedSlice {
    /// The segment object.
    pub segment: SegmentKey,
    /// Size of the object in bytes, needed to locate its footer.
    pub segment_size: u64,
    /// The position in the object.
    pub bytes: ByteRange,
    /// Offset of the first record.
    pub base_offset: Offset,
    /// One past the last offset.
    pub end_offset: Offset,
    /// Largest record timestamp.
    pub max_timestamp: Timestamp,
    /// Log time of the segment commit: the record timestamp in topics with `message.timestamp.type=LogAppendTime`.
    pub append_time: Timestamp,
    /// Whether a merge or key compaction wrote the slice. Its batches then have their final timestamps and can have
    /// gaps between offsets.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub rewritten: bool,
    /// The timestamp type of the records, from the topic configuration at the time of the append. `None` (from nodes
    /// below feature level 7): the current configuration applies.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timestamp_type: Option<TimestampType>,
}

/// A manifest page that is required for a fetch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlannedPage {
    /// The object key.
    pub key: PageKey,
    /// Size of the page in bytes.
    pub size: u64,
}

/// Subscribes to all future commits; [`WatchPartitions`](super::WatchPartitions) subscribes to selected partitions.
///
/// The feed is only a hint to read again: it can lag behind and can end at any time.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct WatchCommits {}

/// A notification of new commits.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CommitNotice {
    /// The Raft log index of the commit; never decreases within a stream. The first notice has no partitions and
    /// contains the index at which the stream starts.
    pub applied: LogIndex,
    /// Whether earlier notices were dropped: any partition may have new records.
    #[serde(default)]
    pub lagged: bool,
    /// The partitions with new records.
    pub partitions: Vec<PartitionNotice>,
}

/// A partition with new records.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionNotice {
    pub topic: TopicId,
    pub partition: PartitionIndex,
    /// The end of the partition, including open transactions. It is reported again when one of them ends.
    pub high_watermark: Offset,
}
