//! A slice: the records of one partition in one segment.

use std::ops::Range;

use carnax_core::limits;
use carnax_core::offset::{ByteRange, Offset};
use carnax_core::time::Timestamp;

use crate::feature_level::FeatureLevel;
use crate::log::append_time::KeptAppendTime;
use crate::log::segment::{SegmentNumber, Segments};

/// The contiguous bytes of one segment with the records at the offsets `base .. base + records` of one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Slice {
    pub(crate) base: Offset,
    pub(crate) segment: SegmentNumber,
    pub(crate) max_timestamp: Timestamp,
    /// First byte in the object. 32 bits are enough, since an object has at most 256 MiB.
    pub(crate) start: u32,
    pub(crate) length: u32,
    pub(crate) records: u32,
    pub(crate) appended: KeptAppendTime,
}

const _: () = assert!(size_of::<Slice>() == 40, "there can be ten million slices");

impl Slice {
    /// One past the last offset.
    pub(crate) fn end(&self) -> Offset {
        Offset(self.base.0.saturating_add(u64::from(self.records)))
    }

    /// Whether one slice can cover the offsets from this slice to the end of a later one.
    pub(crate) fn can_reach(&self, last: &Self) -> bool {
        u32::try_from(last.end().since(self.base)).is_ok()
    }

    /// When its newest record was appended, or was last rewritten below level 14.
    pub(crate) fn append_time(&self, segments: &Segments) -> Option<Timestamp> {
        Some(self.appended.or(segments.get(self.segment)?.append_time))
    }

    /// The time of its newest record for retention. A record never counts as newer than its append, regardless of its
    /// timestamp, and a record without a timestamp has the time of its append.
    pub(crate) fn latest(&self, append_time: Timestamp, level: FeatureLevel) -> Timestamp {
        let largest = self.max_timestamp_or(append_time);
        if level >= FeatureLevel::TIMES { largest.min(append_time) } else { largest }
    }

    /// Its largest timestamp; the time of its append if that is unset (negative). Some Kafka clients leave it unset in the
    /// header of a batch whose records have timestamps, and frontends before version 0.3 did not repair this.
    pub(crate) fn max_timestamp_or(&self, append_time: Timestamp) -> Timestamp {
        if self.max_timestamp < Timestamp::EPOCH { append_time } else { self.max_timestamp }
    }

    /// Whether it can be merged.
    pub(crate) fn is_small(&self) -> bool {
        u64::from(self.length) < limits::MERGED_BYTES_ENOUGH
    }

    /// Its bytes as a range of an object in memory.
    pub(crate) fn range(&self) -> Range<usize> {
        let start = self.start as usize;
        start..start.saturating_add(self.length as usize)
    }

    pub(crate) fn bytes(&self) -> ByteRange {
        ByteRange { start: u64::from(self.start), length: u64::from(self.length) }
    }
}
