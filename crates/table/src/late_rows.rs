//! A partitioned file has one period, so a few late rows would cost an export a file for each of their periods. Such an export
//! writes one unpartitioned file instead, and a merge partitions its rows when there are enough.
//!
//! Design: `docs/dev/design/table-rewrites.md`.

use std::collections::BTreeSet;

use crate::limits::{LATE_PERIODS_MAX, UNPARTITIONED_RECORD_BYTES_MAX};
use crate::period::Partitioning;
use crate::record::Record;
use crate::table::Table;

/// Finds the rows of an export that belong to periods before the newest of its table.
#[derive(Debug, Clone)]
pub struct LateRows {
    partitioning: Partitioning,
    /// `None` if the table is empty, so that an import is partitioned at once.
    newest: Option<i32>,
    /// Up to one more than the limit.
    periods: BTreeSet<i32>,
    record_bytes: u64,
}

impl LateRows {
    /// Starts an export to a table whose new files should have this partitioning.
    pub fn new(table: &Table, partitioning: Partitioning) -> Self {
        let contents = table.progress.manifests.iter().map(|manifest| manifest.contents);
        let periods = contents.clone().filter_map(|files| files.periods);
        let partitioned = periods.filter(|periods| periods.unit == partitioning).map(|periods| periods.last);

        // Other files only have the time of their export.
        let exported = contents.filter_map(|files| partitioning.period(files.retained_from_ms));
        let newest = partitioned.max().or_else(|| exported.map(|periods| periods.last).max());
        Self { partitioning, newest, periods: BTreeSet::new(), record_bytes: 0 }
    }

    /// Counts a record of the export.
    pub fn add(&mut self, record: &Record<'_>) {
        self.record_bytes += record.bytes() as u64;
        if self.periods.len() <= LATE_PERIODS_MAX {
            let period = self.partitioning.period(record.timestamp_ms).map(|periods| periods.last);
            self.periods.extend(period.filter(|period| Some(*period) < self.newest));
        }
    }

    /// The partitioning for the files of the export.
    pub fn partitioning(&self) -> Partitioning {
        if self.periods.len() > LATE_PERIODS_MAX && self.record_bytes <= UNPARTITIONED_RECORD_BYTES_MAX {
            Partitioning::None
        } else {
            self.partitioning
        }
    }
}
