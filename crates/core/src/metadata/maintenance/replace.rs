//! Merges and deletion of dead objects.
//!
//! A worker reads slices, writes their records into a new object, and requests the replacement of the old slices, which
//! succeeds only if they have not changed since the plan (compare-and-swap). Objects without references are deleted
//! after a grace period for readers.

use serde::{Deserialize, Serialize};

use crate::id::{Incarnation, LogIndex, PageId, SegmentId, SegmentNumber, TopicPartition};
use crate::metadata::append::UnitSlice;
use crate::metadata::fetch::PlannedSlice;
use crate::object_key::{PageKey, SegmentKey};
use crate::offset::{ByteRange, Offset};
use crate::time::Timestamp;

/// Requests the next merge (linearizable read).
///
/// Frozen: servers use its successor in `carnax-rpc`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlanMerge {
    /// The last partition of the previous plan. Later partitions are preferred, so that all get a turn.
    pub after: Option<TopicPartition>,
    /// The lease of the worker. Concurrent workers get plans for different partitions, and an invalid lease gets an
    /// empty plan. Without a lease, a plan can include any partition.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lease: Option<LogIndex>,
}

/// The reply to [`PlanMerge`]. All parts are merged into one new object.
///
/// Frozen: servers use its successor in `carnax-rpc`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MergePlan {
    /// Log time, used for the id of the new object.
    pub log_time: Timestamp,
    /// The incarnation under which the object is written.
    pub incarnation: Incarnation,
    /// One part per partition, in partition order; empty if nothing needs to be merged.
    pub parts: Vec<MergePart>,
    /// Whether a worker may postpone the merge, because the metadata nodes have memory for many more slices.
    #[serde(default)]
    pub can_wait: bool,
}

/// Adjacent slices of one partition that are merged into one slice.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MergePart {
    pub on: TopicPartition,
    /// Whether records have the log append time (`message.timestamp.type=LogAppendTime`). The merge writes it into the
    /// batches, because the commit times of the old slices are lost.
    #[serde(default)]
    pub stamp: bool,
    /// Slices in offset order; at least one. Aborted transactions may have left holes between them.
    pub slices: Vec<SourceSlice>,
}

impl MergePart {
    /// The replacement of all slices by one slice of a new object, which contains their records.
    pub fn replaced_by(&self, new: &UnitSlice) -> ReplacedPart {
        let slices = || self.slices.iter().map(|source| &source.slice);
        ReplacedPart {
            on: self.on,
            base_offset: slices().map(|slice| slice.base_offset).min().unwrap_or(Offset::ZERO),
            end_offset: slices().map(|slice| slice.end_offset).max().unwrap_or(Offset::ZERO),
            sources: self.slices.iter().map(|source| source.segment).collect(),
            bytes: new.bytes,
            // Not the timestamp of the new slice: that is the append time if the topic uses it.
            max_timestamp: slices().map(|slice| slice.max_timestamp).max().unwrap_or(Timestamp::EPOCH),
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct SourceSlice {
    pub segment: SegmentNumber,
    /// Its location.
    pub slice: PlannedSlice,
}

/// Replaces slices by those of a new object. Each part is decided separately, and rejected if its source slices no
/// longer exist or are no longer adjacent.
///
/// Not idempotent: a retry returns `outcome_unknown`. The worker then requests a new plan; the object is either part of
/// the log or will be collected.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplaceSlices {
    /// The incarnation under which the object was written.
    pub incarnation: Incarnation,
    /// The id of the new object; its time has the same limits as that of any segment.
    pub segment: SegmentId,
    /// Size of the object in bytes, including header and footer.
    pub size: u64,
    /// In order of partitions and offsets; below feature level 12, one part per partition. The object of a single part
    /// has a key under [`merged`](SegmentKey::merged), others have a normal segment key.
    pub parts: Vec<ReplacedPart>,
}

/// The new slice of a partition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplacedPart {
    pub on: TopicPartition,
    /// The first offset of the first source slice.
    pub base_offset: Offset,
    /// One past the last offset of the last source slice.
    pub end_offset: Offset,
    /// The segments of the source slices, in order.
    pub sources: Vec<SegmentNumber>,
    /// The position of the new slice in the object.
    pub bytes: ByteRange,
    /// Largest record timestamp.
    pub max_timestamp: Timestamp,
}

/// The reply to [`ReplaceSlices`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SlicesReplaced {
    /// For each part, in order, whether it was replaced. If none was, the new object is dead.
    pub replaced: Vec<bool>,
}

/// Returns objects that can be deleted (linearizable read).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FindDead {
    /// Maximum number of objects, 1 to [`FIND_DEAD_MAX`](crate::limits::FIND_DEAD_MAX).
    pub limit: u32,
}

/// Objects without references whose grace period has passed and whose death is in the log archive, if there is one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeadObjects {
    /// The objects, in order of death.
    pub objects: Vec<DeadObject>,
    /// The manifest pages, in order of death.
    #[serde(default)]
    pub pages: Vec<DeadPage>,
    /// Number of all dead objects, including those that cannot be deleted yet.
    pub dead: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeadObject {
    /// The log index at which the object died.
    pub died_at: LogIndex,
    pub number: SegmentNumber,
    /// The object key.
    pub key: SegmentKey,
    /// Size of the object in bytes.
    pub size: u64,
}

/// Removes deleted objects from the list of dead objects. Idempotent.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForgetDead {
    /// The deleted objects (log index of the death, segment number). At most
    /// [`FIND_DEAD_MAX`](crate::limits::FIND_DEAD_MAX).
    pub objects: Vec<(LogIndex, SegmentNumber)>,
    /// The deleted manifest pages; the objects that their slices refer to were deleted, too.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub pages: Vec<(LogIndex, PageId)>,
}

/// The reply to [`ForgetDead`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeadForgotten {
    /// Number of objects that were removed from the list.
    pub forgotten: u64,
    /// Number of remaining dead objects.
    pub dead: u64,
}

/// A dead manifest page. All objects that its slices refer to are deleted with it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeadPage {
    /// The log index at which the page died.
    pub died_at: LogIndex,
    /// The object key.
    pub key: PageKey,
    /// Size of the page in bytes.
    pub size: u64,
    /// Whether the page was part of the log; if not, its slices belong to the log and are kept.
    pub owns_slices: bool,
}
