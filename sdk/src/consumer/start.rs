//! The positions at which reading can start.

use std::time::SystemTime;

use carnax_core::offset::Offset;
use carnax_core::time::Timestamp;

use crate::time::TimestampExt;

/// The position at which reading starts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Start {
    /// The first readable record.
    Earliest,
    /// The end of the partition, so that only new records are read.
    Latest,
    /// An offset.
    Offset(Offset),
    /// The first record with this timestamp or a later one, or the end of the partition if there is none.
    Timestamp(Timestamp),
    /// This many offsets before the end of each partition, or the first readable record if there are fewer.
    Last(u64),
}

impl Start {
    /// Returns [`Start::Timestamp`] for a time.
    pub fn at(time: SystemTime) -> Self {
        Self::Timestamp(Timestamp::from_system_time(time))
    }
}

/// The reaction if the next offset is outside the bounds of the partition, for example because its records were
/// deleted.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum OffsetReset {
    /// Return an error, so that missing records are noticed.
    #[default]
    Error,
    /// Continue at the first readable record.
    Earliest,
    /// Continue at the end of the partition.
    Latest,
}
