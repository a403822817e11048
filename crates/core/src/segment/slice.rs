//! The slices of a segment, as the metadata nodes know them.

use serde::{Deserialize, Serialize};

use crate::id::{PartitionIndex, SegmentNumber, TopicId};
use crate::object_key::SegmentKey;
use crate::offset::{ByteRange, Offset};
use crate::time::Timestamp;
use crate::topic::TimestampType;

/// The contiguous bytes of one unit for one partition: whole record batches.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnitSlice {
    pub topic: TopicId,
    pub partition: PartitionIndex,
    /// The position in the segment object.
    pub bytes: ByteRange,
    /// Number of offsets: the sum of `lastOffsetDelta + 1` over the batches; at least 1.
    pub records: u32,
    /// Largest record timestamp.
    pub max_timestamp: Timestamp,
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

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct SourceSlice {
    pub segment: SegmentNumber,
    /// Its location.
    pub slice: PlannedSlice,
}
