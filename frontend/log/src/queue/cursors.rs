//! Recognizes the leases that continue earlier ones, so that a backlog is read in blocks and a scattered job alone.

use std::ops::Range;
use std::sync::{Mutex, PoisonError};

use carnax_core::id::TopicPartition;
use carnax_core::name::GroupName;
use carnax_core::offset::Offset;
use carnax_platform::cache::Cache;

use super::read::DeliveredRange;

const CURSORS_MAX: usize = 10_000;
/// Offsets between two ranges that still count as adjacent.
const GAP_OFFSETS_MAX: u64 = 32;
/// Leases of the same size that other frontends may have read in between.
const GAP_LEASES_MAX: u64 = 8;

/// Where the last first deliveries of each queue and partition ended.
#[derive(Debug)]
pub(super) struct Cursors(Mutex<Cache<(GroupName, TopicPartition), Offset>>);

impl Default for Cursors {
    fn default() -> Self {
        Self(Mutex::new(Cache::new(CURSORS_MAX)))
    }
}

impl Cursors {
    /// Notes the leased ranges of a partition, and returns the offsets that are near the end of the previous ones.
    pub(super) fn advance(
        &self,
        queue: &GroupName,
        on: TopicPartition,
        ranges: &[DeliveredRange],
    ) -> Range<Offset> {
        let none = Offset::ZERO..Offset::ZERO;
        let Some(last) = ranges.iter().rfind(|range| range.deliveries == 1) else { return none };
        let key = (queue.clone(), on);
        let mut cursors = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let Some(cursor) = cursors.get_mut(&key) else {
            cursors.insert(key, last.offsets.end, 1);
            return none;
        };
        let found = continuing(*cursor, ranges);
        *cursor = found.as_ref().map_or(last.offsets.end, |offsets| offsets.end);
        found.unwrap_or(none)
    }
}

fn continuing(cursor: Offset, ranges: &[DeliveredRange]) -> Option<Range<Offset>> {
    let is_near = |offsets: &&Range<Offset>| {
        let gap_max = GAP_OFFSETS_MAX + GAP_LEASES_MAX * offsets.end.since(offsets.start);
        offsets.start.0.abs_diff(cursor.0) <= gap_max
    };
    let mut first_deliveries =
        ranges.iter().filter(|range| range.deliveries == 1).map(|range| &range.offsets);
    let mut found = first_deliveries.find(is_near)?.clone();
    for next in first_deliveries {
        if next.start.since(found.end) > GAP_OFFSETS_MAX {
            break;
        }
        found.end = next.end;
    }
    Some(found)
}
