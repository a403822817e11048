//! A run: one Parquet file, and the offsets that it was made from.

use std::collections::BTreeMap;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::columns::Column;
use crate::failure::Failure;
use crate::keyed::index::{Copied, KeyIndex, KeyKind};
use crate::limits::{MANIFEST_FILES_MAX, RUN_FILE_BYTES_MAX, RUN_RECORD_BYTES_MAX};
use crate::period::{Partitioning, Periods};

/// A written Parquet file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Run {
    pub(crate) file: DataFile,
    pub(crate) ranges: Vec<OffsetRange>,
    /// The sequence number of the snapshot that has added it; 0 for a new file.
    pub(crate) sequence: i64,
    /// The ids of the columns that have a value or a failure; only known for a new file.
    pub(crate) filled: Vec<i32>,
    /// The number of values in each primitive column; only known for a new file.
    pub(crate) values: BTreeMap<i32, u64>,
    /// The copied rows; empty unless this is a new file with a key index.
    pub(crate) copied: Vec<Copied>,
    /// The bytes of its [`FailedRows`](crate::FailedRows); empty unless this is a new file with a key index.
    pub(crate) failed_positions: Bytes,
}

impl Run {
    pub(crate) fn new(file: DataFile) -> Self {
        Self {
            file,
            ranges: Vec::new(),
            sequence: 0,
            filled: Vec::new(),
            values: BTreeMap::new(),
            copied: Vec::new(),
            failed_positions: Bytes::new(),
        }
    }

    /// A unique text by which stored files sort in the order of their addition.
    pub fn cursor(&self) -> String {
        format!("{:019} {}", self.sequence, self.path())
    }

    /// Where the file belongs, relative to the table's location.
    pub fn path(&self) -> &str {
        &self.file.path
    }

    /// The size of the run.
    pub fn totals(&self) -> Totals {
        self.file.contents.totals
    }

    /// `None` unless it was written for a table with keys. Files of version 0.3 have none.
    pub fn key_index(&self) -> Option<KeyIndex> {
        Some(KeyIndex { start: self.file.contents.key_index?, rows: self.totals().rows })
    }

    /// Its key index, if that has the hashes of this kind.
    pub fn key_index_for(&self, kind: KeyKind) -> Option<KeyIndex> {
        self.key_index().filter(|_| self.file.contents.is_indexed_for(kind))
    }

    /// An upper bound of its rows below `offsets`, which has an offset for each partition.
    pub fn rows_below(&self, offsets: &[u64]) -> u64 {
        let lower = self.file.statistics.lower.iter().find(|(id, _)| *id == Column::OFFSET);
        let first = lower.and_then(|(_, bound)| bound.first_chunk().copied()).map_or(0, u64::from_le_bytes);
        let own = (0..).zip(offsets).filter(|(partition, _)| self.file.contents.may_have(*partition));
        own.map(|(_, offset)| offset.saturating_sub(first))
            .fold(0, u64::saturating_add)
            .min(self.totals().rows)
    }
}

/// Offsets of a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct OffsetRange {
    /// The index of the partition.
    pub partition: u32,
    /// Inclusive.
    pub start: u64,
    /// Exclusive.
    pub end: u64,
}

/// The size of some data files.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Totals {
    /// Parquet files.
    pub files: u64,
    /// Rows, including those with an error.
    pub rows: u64,
    /// Rows in which `_error` is set.
    pub errors: u64,
    /// Bytes of Parquet.
    pub file_bytes: u64,
    /// Uncompressed bytes: of each record or of its row, whichever is larger.
    pub record_bytes: u64,
}

impl Totals {
    /// Whether a run of this size is closed.
    pub(crate) fn is_full(self) -> bool {
        self.file_bytes >= RUN_FILE_BYTES_MAX
            || self.record_bytes >= RUN_RECORD_BYTES_MAX
            || self.files >= MANIFEST_FILES_MAX as u64
    }

    pub(crate) fn plus(self, other: Self) -> Self {
        self.combine(other, u64::saturating_add)
    }

    pub(crate) fn minus(self, other: Self) -> Self {
        self.combine(other, u64::saturating_sub)
    }

    fn combine(self, other: Self, operation: impl Fn(u64, u64) -> u64) -> Self {
        Self {
            files: operation(self.files, other.files),
            rows: operation(self.rows, other.rows),
            errors: operation(self.errors, other.errors),
            file_bytes: operation(self.file_bytes, other.file_bytes),
            record_bytes: operation(self.record_bytes, other.record_bytes),
        }
    }
}

impl std::iter::Sum for Totals {
    fn sum<I: Iterator<Item = Self>>(all: I) -> Self {
        all.fold(Self::default(), Self::plus)
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct DataFile {
    pub path: String,
    pub contents: Contents,
    pub statistics: Statistics,
    /// For a delete file, those of the deleted rows. Version 0.4 has not counted them.
    pub failures: Vec<Failure>,
}

/// What the planners need to know about one or more data files.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Contents {
    pub totals: Totals,
    /// The sum of a hash of the field id of each value. It changes when a value moves to another column.
    pub placement: u32,
    pub partition_min: u32,
    pub partition_max: u32,
    /// Retention counts from here: the export of the newest row of a file, and the earliest such time of several files. In
    /// files of version 0.7 or older, the newest timestamp counts if it is earlier.
    pub retained_from_ms: i64,
    /// `None` if they are unpartitioned.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub periods: Option<Periods>,
    /// The first byte of the key index. For several files, it only shows whether all have one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key_index: Option<u64>,
    /// Whether the key index has the hashes of [`KeyKind::Bytes`]; for several files, whether all have them.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub hashes_partition: bool,
    /// The earliest time from which the deadline of a purge counts; set only for delete files.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deleted_ms: Option<i64>,
}

impl Contents {
    /// Iceberg's number for data (0) or position deletes (1).
    pub(crate) fn content(&self) -> i64 {
        self.deleted_ms.is_some().into()
    }

    pub(crate) fn is_indexed_for(&self, kind: KeyKind) -> bool {
        self.key_index.is_some() && self.hashes_partition == (kind == KeyKind::Bytes)
    }

    pub(crate) fn partitioning(&self) -> Partitioning {
        self.periods.map_or(Partitioning::None, |periods| periods.unit)
    }

    fn may_have(&self, partition: u32) -> bool {
        (self.partition_min..=self.partition_max).contains(&partition)
    }

    /// Counts a row of one file.
    pub(crate) fn add_row(&mut self, partition: u32, has_error: bool) {
        self.totals.rows += 1;
        self.totals.errors += u64::from(has_error);
        self.partition_min = self.partition_min.min(partition);
        self.partition_max = self.partition_max.max(partition);
    }

    pub(crate) fn of(all: impl IntoIterator<Item = Self>) -> Self {
        let none = Self {
            totals: Totals::default(),
            placement: 0,
            partition_min: u32::MAX,
            partition_max: 0,
            retained_from_ms: i64::MAX,
            periods: None,
            key_index: None,
            hashes_partition: false,
            deleted_ms: None,
        };
        all.into_iter().fold(none, |sum, next| Self {
            totals: sum.totals.plus(next.totals),
            placement: sum.placement.wrapping_add(next.placement),
            partition_min: sum.partition_min.min(next.partition_min),
            partition_max: sum.partition_max.max(next.partition_max),
            retained_from_ms: sum.retained_from_ms.min(next.retained_from_ms),
            periods: sum.periods.into_iter().chain(next.periods).reduce(Periods::union),
            key_index: if sum.totals.files == 0 { next.key_index } else { sum.key_index.min(next.key_index) },
            hashes_partition: next.hashes_partition && (sum.totals.files == 0 || sum.hashes_partition),
            deleted_ms: sum.deleted_ms.into_iter().chain(next.deleted_ms).min(),
        })
    }
}

/// Counts and bounds by field id, with which readers skip files.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Statistics {
    pub values: Vec<(i32, u64)>,
    pub nulls: Vec<(i32, u64)>,
    /// Compressed bytes. Manifests of the first layout store neither these nor `nans`.
    pub sizes: Vec<(i32, u64)>,
    pub nans: Vec<(i32, u64)>,
    pub lower: Vec<(i32, Vec<u8>)>,
    pub upper: Vec<(i32, Vec<u8>)>,
}
