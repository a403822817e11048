//! What the table of a compacted topic knows about the partitions of its keys. It has one row per key and partition, which is
//! right only while no key is in several partitions.
//!
//! Design: `docs/dev/design/keyed-tables.md`.

use serde::{Deserialize, Serialize};

/// The partitions in which the exported records may have a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Placement {
    /// No key was found in several partitions.
    Separate {
        /// The index of each record's partition and the default hash of its key differ by a multiple of this number.
        murmur2: u32,
        /// The same for the hash of librdkafka.
        crc32: u32,
        /// Whether a tombstone was exported ahead of records that may be older.
        has_early_tombstones: bool,
    },
    /// A key is or may be in several partitions, whose records have no order.
    Shared,
    /// The owner has stated that the rows are right, whatever the partitions of their keys.
    Accepted,
}
