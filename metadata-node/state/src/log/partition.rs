//! A partition: its bounds and its slices.

mod open;
mod released;
mod slice;
mod slices;
mod strays;

use std::ops::{ControlFlow, Range};

use carnax_core::name::FencingToken;
use carnax_core::offset::Offset;
use carnax_core::time::Timestamp;

pub(crate) use open::OpenRanges;
use released::Releases;
pub(crate) use slice::Slice;
pub(crate) use slices::{Slices, Summary};
pub(crate) use strays::{LostStrays, Strays};

use crate::deliberate_bugs::{self, DeliberateBug};
use crate::log::append_time::KeptAppendTime;
use crate::log::page::{Page, Pages};
use crate::log::segment::SegmentNumber;

/// Committed records are readable from `log_start` to the [stable offset](Self::stable_offset). The pages and slices
/// cover the offsets up to `end`, except for the holes of aborted transactions; the first one may begin below the log
/// start.
#[derive(Debug, Clone)]
pub(crate) struct Partition {
    pub(crate) log_start: Offset,
    /// The next offset to be assigned.
    pub(crate) end: Offset,
    pub(crate) fencing_token: Option<FencingToken>,
    /// Older than all `slices`.
    pub(crate) pages: Pages,
    pub(crate) slices: Slices,
    pub(crate) open: OpenRanges,
    pub(crate) releases: Releases,
    pub(crate) strays: Strays,
    pub(crate) lost_strays: Option<LostStrays>,
}

/// Bytes of a segment to be appended to a partition.
#[derive(Debug, Clone, Copy)]
pub(crate) struct NewSlice {
    pub(crate) segment: SegmentNumber,
    pub(crate) start: u32,
    pub(crate) length: u32,
    pub(crate) records: u32,
    pub(crate) max_timestamp: Timestamp,
    /// If it is part of a transaction, the start of its open range: that of the last range, or the end of the partition.
    pub(crate) range: Option<Offset>,
}

impl Default for Partition {
    fn default() -> Self {
        Self {
            log_start: Offset::ZERO,
            end: Offset::ZERO,
            fencing_token: None,
            pages: Pages::default(),
            slices: Slices::default(),
            open: OpenRanges::default(),
            releases: Releases::default(),
            strays: Strays::default(),
            lost_strays: None,
        }
    }
}

impl Partition {
    /// The offset of the first record of an open transaction, or else the end.
    pub(crate) fn stable_offset(&self) -> Offset {
        self.open.first().unwrap_or(self.end)
    }

    /// Assigns the next offsets to a slice. Returns false if it was joined with the last slice, which is adjacent in
    /// the same object and the same open range.
    ///
    /// The caller has checked that the offsets do not overflow.
    pub(crate) fn append(&mut self, new: NewSlice) -> bool {
        let base = self.end;
        self.end = Offset(base.0.saturating_add(u64::from(new.records)));
        let may_join = self.open.last_ending_at(base) == new.range;
        if let Some(start) = new.range {
            self.open.set(start..self.end);
        }
        if may_join && self.slices.last().is_some_and(|last| continues(last, base, &new)) {
            self.slices.extend_last(new.length, new.records, new.max_timestamp);
            return false;
        }
        let NewSlice { segment, start, length, records, max_timestamp, .. } = new;
        let appended = KeptAppendTime::NONE;
        self.slices.push(Slice { base, segment, max_timestamp, start, length, records, appended });
        true
    }

    /// Whether two slices can become one: at most a hole is between them, and they are in the same open range or in none.
    pub(crate) fn can_join(&self, first: &Slice, second: &Slice) -> bool {
        let follows = first.end() == second.base || self.slices.some_from(first.end(), 1) == [*second];
        follows
            && (self.open.at(first.base) == self.open.at(second.base)
                || deliberate_bugs::makes(DeliberateBug::CompactPastStable))
    }

    /// Whether slices cover exactly these readable offsets, without a hole.
    pub(crate) fn has_whole_slices(&self, offsets: &Range<Offset>) -> bool {
        let mut next = offsets.start;
        self.slices.visit_from(next, &mut |slice| {
            if slice.base != next || next >= offsets.end {
                return ControlFlow::Break(());
            }
            next = slice.end();
            ControlFlow::Continue(())
        });
        self.log_start <= offsets.start && offsets.start < offsets.end && next == offsets.end
    }

    /// Moves the log start forward to `before` and removes the slices and pages that end at or below it.
    ///
    /// The caller has checked that `before` is not above the stable offset.
    pub(crate) fn trim(&mut self, before: Offset, dropped_pages: &mut dyn FnMut(&Page)) -> Vec<Slices> {
        self.log_start = self.log_start.max(before);
        self.pages.drop_below(self.log_start, dropped_pages);
        self.slices.take_below(self.log_start)
    }

    /// Whether the first page begins below the log start.
    pub(crate) fn has_trimmed_page(&self) -> bool {
        self.pages.all().first().is_some_and(|first| first.base < self.log_start)
    }

    /// The first slice, if it begins below the log start.
    pub(crate) fn trimmed_slice(&self) -> Option<Slice> {
        self.slices.some_from(Offset::ZERO, 1).pop().filter(|first| first.base < self.log_start)
    }

    /// The total bytes of all slices, including those in pages.
    pub(crate) fn bytes(&self) -> u64 {
        let paged = self.pages.all().iter().map(|page| page.bytes).fold(0, u64::saturating_add);
        paged.saturating_add(self.slices.summary().bytes)
    }
}

/// Whether the new bytes directly follow the last slice in the same object and both fit into one slice.
fn continues(last: &Slice, base: Offset, new: &NewSlice) -> bool {
    last.segment == new.segment
        && last.end() == base
        && last.start.checked_add(last.length) == Some(new.start)
        && last.length.checked_add(new.length).is_some()
        && last.records.checked_add(new.records).is_some()
}
