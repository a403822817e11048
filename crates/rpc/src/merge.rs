//! Merges.
//!
//! A worker reads slices, writes their records into a new object, and requests the replacement of the old slices, which
//! succeeds only if they have not changed since the plan (compare-and-swap).

use carnax_core::id::{Incarnation, LogIndex, SegmentId, SegmentNumber, TopicPartition};
use carnax_core::limits;
use carnax_core::offset::{ByteRange, Offset};
use carnax_core::time::Timestamp;
use serde::{Deserialize, Serialize};

use crate::{SourceSlice, UnitSlice};

/// Requests the next merge (linearizable read).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlanMerge {
    /// The last partition of the previous plan. Later partitions are preferred, so that all get a turn.
    pub after: Option<TopicPartition>,
    /// The lease of the worker. Concurrent workers get different slices, and an invalid lease gets an empty plan.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lease: Option<LogIndex>,
    /// The bytes of source slices that the worker has memory for. The leader uses a value between `merge.bytes` and
    /// [`MergePlan::BYTES_FACTOR_MAX`] times as much.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bytes_max: Option<u64>,
}

/// The reply to [`PlanMerge`]. [`take_objects`](Self::take_objects) assigns its parts to new objects.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MergePlan {
    /// Log time, used for the id of the new object.
    pub log_time: Timestamp,
    /// The incarnation under which the object is written.
    pub incarnation: Incarnation,
    /// In order of partitions and offsets; empty if nothing needs to be merged.
    pub parts: Vec<MergePart>,
    /// Whether a worker may postpone the merge: it erases nothing, and the metadata nodes have memory for many more slices.
    #[serde(default)]
    pub can_wait: bool,
    /// The log starts that lie inside the first slice of a part. Its replacement begins there.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub log_starts: Vec<(TopicPartition, Offset)>,
    /// The setting `merge.bytes`, if the plan is divided into objects. Otherwise all parts share one object.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub object_bytes_max: Option<u64>,
}

impl MergePlan {
    /// The largest plan, as a multiple of `merge.bytes`.
    pub const BYTES_FACTOR_MAX: u64 = 8;
    /// Slices of a plan that is divided into objects. They fit into one RPC message.
    pub const SLICES_MAX: usize = 65_536;

    /// Removes the parts, and returns those of each new object, in order of partitions and offsets. A part of final size
    /// gets its own object; the others share objects. Each object is valid for a `ReplaceSlices` without the others.
    pub fn take_objects(&mut self) -> Vec<Vec<MergePart>> {
        let parts = std::mem::take(&mut self.parts);
        let Some(bytes_max) = self.object_bytes_max else {
            return if parts.is_empty() { Vec::new() } else { vec![parts] };
        };
        let mut objects = Vec::new();
        let mut shared = Vec::new();
        let mut shared_bytes = 0_u64;
        let mut shared_slices = 0;
        for part in parts {
            let bytes =
                part.slices.iter().map(|source| source.slice.bytes.length).fold(0, u64::saturating_add);
            if bytes >= Self::final_bytes(bytes_max) {
                objects.push(vec![part]);
                continue;
            }
            let fits = shared_bytes.saturating_add(bytes) <= bytes_max
                && shared_slices + part.slices.len() <= limits::MERGE_SLICES_MAX
                && shared.len() < limits::MERGE_ROUND_PARTS_MAX;
            if !fits {
                objects.push(std::mem::take(&mut shared));
                shared_bytes = 0;
                shared_slices = 0;
            }
            shared_bytes = shared_bytes.saturating_add(bytes);
            shared_slices += part.slices.len();
            shared.push(part);
        }
        objects.push(shared);
        objects.retain(|parts| !parts.is_empty());
        objects
    }

    /// The size from which a merged slice is not merged again, for a value of `merge.bytes`.
    pub const fn final_bytes(merge_bytes: u64) -> u64 {
        merge_bytes / (limits::MERGED_BYTES_TARGET / limits::MERGED_BYTES_ENOUGH)
    }

    /// The first offset of the slice that replaces a part.
    pub fn start_of(&self, part: &MergePart) -> Offset {
        let base = part.slices.first().map_or(Offset::ZERO, |first| first.slice.base_offset);
        self.log_starts.iter().find(|(on, _)| *on == part.on).map_or(base, |(_, start)| base.max(*start))
    }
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
    /// has a key under [`merged`](carnax_core::object_key::SegmentKey::merged), others have a normal segment key.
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

calls! {
    made by Frontends:
    PlanMerge => MergePlan;
    ReplaceSlices => SlicesReplaced;
}
