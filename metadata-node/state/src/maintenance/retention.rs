//! Retention of records by `retention.ms` and `retention.bytes`. Whole pages and slices are removed, as Kafka removes
//! whole segments.
//!
//! Design: `docs/dev/design/retention.md`.

use std::cell::LazyCell;
use std::ops::ControlFlow;
use std::time::Duration;

use carnax_core::limits;
use carnax_core::offset::Offset;
use carnax_core::time::Timestamp;

use crate::deliberate_bugs::{self, DeliberateBug};
use crate::feature_level::FeatureLevel;
use crate::log::page::Page;
use crate::log::partition::{Partition, Slice};
use crate::log::segment::{Moment, Segments};
use crate::log::topic::PartitionRef;
use crate::maintenance::table::Tables;

/// The times from which retention counts for the records of a slice or page.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Age {
    /// When the last record was appended. Below level 17, the timestamp of the newest record.
    latest: Timestamp,
    /// When the last record was appended, or released by the end of a transaction.
    readable: Timestamp,
    level: FeatureLevel,
}

impl Age {
    pub(crate) fn of_slice(
        partition: &Partition,
        slice: &Slice,
        segments: &Segments,
        level: FeatureLevel,
    ) -> Option<Self> {
        let appended = slice.append_time(segments)?;
        let latest =
            if level >= FeatureLevel::AGE_FROM_APPEND { appended } else { slice.latest(appended, level) };
        Some(Self { latest, readable: readable(partition, slice.end(), appended), level })
    }

    fn of_page(partition: &Partition, page: &Page, level: FeatureLevel) -> Self {
        let appended = page.append_time();
        let latest = if level >= FeatureLevel::AGE_FROM_APPEND { appended } else { page.latest(level) };
        Self { latest, readable: readable(partition, page.end, appended), level }
    }

    /// That of the first page or slice that ends after an offset.
    pub(crate) fn at(
        partition: &Partition,
        offset: Offset,
        segments: &Segments,
        level: FeatureLevel,
    ) -> Option<Self> {
        match partition.pages.first_ending_after(offset) {
            Some(page) => Some(Self::of_page(partition, page, level)),
            None => Self::of_slice(partition, &partition.slices.some_from(offset, 1).pop()?, segments, level),
        }
    }

    /// An upper bound for the age after a merge with earlier slices whose largest timestamp is given. If that is in the
    /// future, it then counts up to the append of this slice.
    pub(crate) fn merged_with(self, timestamp: Timestamp) -> Self {
        Self { latest: self.latest.max(timestamp.min(self.readable)), ..self }
    }

    /// The time after which the records have expired: they are older than the retention, and their [`stay`] is over. Queues,
    /// tables and open transactions can keep them longer.
    pub(crate) fn expiry(self, retention: Duration) -> Timestamp {
        let by_age = self.latest.saturating_add(retention);
        if self.level < FeatureLevel::RETENTION_STAY {
            return by_age;
        }
        by_age.max(self.readable.saturating_add(stay(retention)))
    }
}

/// The log start that retention requires, if it is above the current one. It passes at most `slices_left` slices.
///
/// A slice is removed if it has expired, or if the slices after it contain at least `retention.bytes`, and only if all
/// slices before it are removed. The log start never passes the stable offset, or the offset that a table has exported.
/// `holds` returns offsets from which on retention acts later, and by how much.
pub(crate) fn log_start(
    known: PartitionRef<'_>,
    segments: &Segments,
    tables: &Tables,
    holds: impl FnOnce() -> Vec<(Offset, Duration)>,
    at: Moment,
    slices_left: &mut usize,
) -> Option<Offset> {
    let (partition, config) = (known.partition, &known.topic.typed);
    if !config.cleanup_delete || (config.retention.is_none() && config.retention_bytes.is_none()) {
        return None;
    }

    let mut start = partition.log_start;
    let mut left = config.retention_bytes.map_or(0, |_| partition.bytes());
    let holds = LazyCell::new(holds);

    // Must be called once for each page and slice, in order: `left` is then the size of all that follows it.
    let mut is_removable = |age: Age, end: Offset, bytes: u64| {
        left = left.saturating_sub(bytes);
        let is_due = |time: Timestamp| {
            config.retention.is_some_and(|retention| time > age.expiry(retention))
                || config.retention_bytes.is_some_and(|kept| left >= kept)
        };
        if !is_due(at.time) {
            return false;
        }

        // A hold applies if it begins below `end`, and the longest one counts. Expiry by age is postponed by
        // asking whether the records were due that long ago. Expiry by size does not depend on the time, so
        // the records must also have been readable for that long.
        let wait =
            holds.iter().filter(|(from, _)| *from < end).map(|(_, wait)| *wait).max().unwrap_or_default();
        at.time.since(age.readable) >= wait && is_due(at.time.saturating_sub(wait))
    };

    // Records from `end` on are not readable yet, or not yet in the table. Only a prefix of the log can be
    // removed, so the first page or slice that must stay ends the search. Pages precede all slices.
    let end = partition.stable_offset().min(tables.held_from(known));
    for page in partition.pages.all() {
        if page.end > end || !is_removable(Age::of_page(partition, page, at.level), page.end, page.bytes) {
            return (start > partition.log_start).then_some(start);
        }
        start = start.max(page.end);
    }

    partition.slices.visit_from(start, &mut |slice| {
        if slice.end() > end || *slices_left == 0 {
            return ControlFlow::Break(());
        }
        let age = Age::of_slice(partition, slice, segments, at.level);
        if !age.is_some_and(|age| is_removable(age, slice.end(), u64::from(slice.length))) {
            if deliberate_bugs::makes(DeliberateBug::RetireTooMuch) {
                start = slice.end();
            }
            return ControlFlow::Break(());
        }
        *slices_left -= 1;
        start = slice.end();
        ControlFlow::Continue(())
    });
    (start > partition.log_start).then_some(start)
}

/// How long records stay after they have become readable, even if they have waited for a transaction.
pub(crate) fn stay(retention: Duration) -> Duration {
    retention.min(limits::RETENTION_AFTER_APPEND)
}

/// When the records below an offset had all become readable.
fn readable(partition: &Partition, end: Offset, appended: Timestamp) -> Timestamp {
    partition.releases.last_below(end).map_or(appended, |released| released.max(appended))
}
