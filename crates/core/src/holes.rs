//! Counts records by their offsets, without the holes that a cluster knows. All counts and lags use this rule.
//!
//! A count is never too low, so 0 means that there is no record. It includes the records that key compaction and erasures
//! have removed. The console has the same functions in `holes.js`.
//!
//! Design: `docs/dev/design/counts.md`.

use std::ops::Range;

use serde::{Deserialize, Serialize};

use crate::id::PartitionIndex;
use crate::offset::Offset;

/// One range of offsets without records, or several with the records between them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct HoleSpan {
    /// The first offset.
    pub from: Offset,
    /// One past the last offset.
    pub to: Offset,
    /// The number of its offsets that have no record.
    pub empty: u64,
}

/// The number of records in a partition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct PartitionCount {
    /// The partition index.
    pub partition: PartitionIndex,
    /// At most this many records: the offsets from the log start to the high watermark, without the known holes.
    pub records: u64,
    /// What restores, forced promotions and aborted transactions have left empty; ascending, at most 32.
    pub holes: Vec<HoleSpan>,
}

impl HoleSpan {
    /// The number of its offsets that may have a record.
    pub fn records(self) -> u64 {
        self.to.since(self.from).saturating_sub(self.empty)
    }

    /// The number of its offsets within a range that certainly have no record.
    pub fn empty_within(self, offsets: &Range<Offset>) -> u64 {
        self.to.min(offsets.end).since(self.from.max(offsets.start)).saturating_sub(self.records())
    }
}

/// The number of records in a range of offsets.
pub fn count_records(holes: &[HoleSpan], offsets: Range<Offset>) -> u64 {
    let all = offsets.end.since(offsets.start);
    holes.iter().map(|span| span.empty_within(&offsets)).fold(all, u64::saturating_sub)
}

/// The offset of the first of the last `count` records in a range; its start if it has fewer.
pub fn start_of_last(holes: &[HoleSpan], offsets: Range<Offset>, count: u64) -> Offset {
    let before_end = |width: u64| Offset(offsets.end.0 - width);
    let is_enough = |width| count_records(holes, before_end(width)..offsets.end) >= count;
    before_end(smallest(offsets.end.since(offsets.start), is_enough))
}

/// The offset after the first `count` records in a range; its end if it has fewer.
pub fn end_of_first(holes: &[HoleSpan], offsets: Range<Offset>, count: u64) -> Offset {
    let after_start = |width: u64| Offset(offsets.start.0 + width);
    let is_enough = |width| count_records(holes, offsets.start..after_start(width)) >= count;
    after_start(smallest(offsets.end.since(offsets.start), is_enough))
}

/// The smallest number that is enough, or else `max`.
fn smallest(max: u64, is_enough: impl Fn(u64) -> bool) -> u64 {
    let mut low = 0;
    let mut high = max;
    while low < high {
        let middle = low.midpoint(high);
        if is_enough(middle) {
            high = middle;
        } else {
            low = middle + 1;
        }
    }
    low
}

#[cfg(test)]
mod tests {
    use super::*;

    fn span(from: u64, to: u64, empty: u64) -> HoleSpan {
        HoleSpan { from: Offset(from), to: Offset(to), empty }
    }

    #[test]
    fn positions_and_counts_agree_with_a_list_of_the_records() {
        let holes = [span(0, 2, 2), span(5, 9, 4), span(9, 12, 3), span(14, 20, 6)];
        for start in 0..=20 {
            for end in start..=20 {
                let offsets = || Offset(start)..Offset(end);
                let records =
                    Vec::from_iter([2, 3, 4, 12, 13].into_iter().filter(|at| (start..end).contains(at)));
                assert_eq!(count_records(&holes, offsets()), records.len() as u64);
                assert_eq!(start_of_last(&holes, offsets(), 0).0, end);
                assert_eq!(end_of_first(&holes, offsets(), 0).0, start);
                for index in 0..7 {
                    let first_of_last = records.iter().rev().nth(index).map_or(start, |at| *at);
                    assert_eq!(start_of_last(&holes, offsets(), index as u64 + 1).0, first_of_last);
                    let after_first = records.get(index).map_or(end, |at| at + 1);
                    assert_eq!(end_of_first(&holes, offsets(), index as u64 + 1).0, after_first);
                }
            }
        }
    }

    #[test]
    fn the_records_between_joined_holes_may_be_anywhere() {
        let holes = [span(10, 1_000_010, 999_997)];
        let count = |start, end| count_records(&holes, Offset(start)..Offset(end));
        assert_eq!(count(0, 1_000_020), 23);
        assert_eq!([count(10, 12), count(500, 900), count(1_000_008, 1_000_010)], [2, 3, 2]);
    }
}
