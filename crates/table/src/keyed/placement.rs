//! What the table of a compacted topic knows about the partitions of its keys. It has one row per key and partition, which is
//! right only while no key is in several partitions.
//!
//! Design: `docs/dev/design/keyed-tables.md`.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::index::KeyHash;

/// Their hashes take about 80 KB of each metadata file, until they are settled.
const EARLY_TOMBSTONES_MAX: usize = 4_096;

/// The partitions in which the exported records may have a key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Placement {
    /// No key was found in several partitions.
    Separate(SeparateKeys),
    /// A key is in several partitions, whose records have no order.
    Shared(SharedKey),
    /// The owner has stated that the rows are right, whatever the partitions of their keys.
    Accepted {
        /// Added partitions move the keys, and end that statement.
        partition_count: u32,
    },
}

/// What later exports need to find a key in several partitions.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SeparateKeys {
    /// The index of each record's partition and the default hash of its key differ by a multiple of this number.
    pub murmur2: u32,
    /// The same for the hash of librdkafka.
    pub crc32: u32,
    /// A tombstone leaves no row that an older value in a later export could meet.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub early_tombstones: Vec<EarlyTombstones>,
    /// Whether a tombstone may have been missed that was meant for a row of another partition.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub may_lack_tombstones: bool,
}

/// Tombstones that were exported ahead of records that may be older.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EarlyTombstones {
    /// The log time of their export. All older records were acknowledged by then.
    pub exported_ms: i64,
    /// The start of the hash of each key in its partition; `None` if there were too many.
    pub keys: Option<BTreeSet<u64>>,
}

/// The place of a record whose key is in another partition too. It does not name the key, which may be erased later.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct SharedKey {
    /// The partition of the record.
    pub partition: u32,
    /// Its offset.
    pub offset: u64,
    /// The other partition.
    pub other: u32,
}

impl SeparateKeys {
    /// Starts with the moduli of the two hashes, and without tombstones.
    pub fn new(murmur2: u32, crc32: u32) -> Self {
        Self { murmur2, crc32, early_tombstones: Vec::new(), may_lack_tombstones: false }
    }

    /// Returns a test for the listed early tombstones.
    pub fn listed_tombstones(&self) -> impl Fn(KeyHash) -> bool + use<> {
        let keys: BTreeSet<u64> =
            self.early_tombstones.iter().flat_map(|early| early.keys.iter().flatten().copied()).collect();
        move |key| keys.contains(&key.leading_bits())
    }

    /// Whether any key may have an early tombstone.
    pub fn has_unlisted_tombstones(&self) -> bool {
        self.early_tombstones.iter().any(|early| early.keys.is_none())
    }

    /// Notes the early tombstones of an export.
    pub fn add_tombstones(&mut self, exported_ms: i64, keys: impl Iterator<Item = KeyHash>) {
        let listed: usize =
            self.early_tombstones.iter().flat_map(|early| &early.keys).map(BTreeSet::len).sum();
        let room = EARLY_TOMBSTONES_MAX.saturating_sub(listed);
        let keys: BTreeSet<u64> = keys.map(KeyHash::leading_bits).take(room + 1).collect();
        if keys.is_empty() {
            return;
        }

        let keys = Some(keys).filter(|keys| keys.len() <= room);
        if keys.is_none() {
            self.early_tombstones.retain(|early| early.keys.is_some());
        }
        self.early_tombstones.push(EarlyTombstones { exported_ms, keys });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn early_tombstones_are_listed_up_to_their_limit() {
        let key = |number: usize| KeyHash::in_partition(0, &number.to_be_bytes());
        let mut keys = SeparateKeys::new(1, 1);
        keys.add_tombstones(1, (0..EARLY_TOMBSTONES_MAX).map(key));
        assert!(!keys.has_unlisted_tombstones());
        assert_eq!([0, EARLY_TOMBSTONES_MAX].map(key).map(keys.listed_tombstones()), [true, false]);

        for time in 2..10 {
            keys.add_tombstones(time, [key(EARLY_TOMBSTONES_MAX)].into_iter());
        }
        assert_eq!(keys.early_tombstones[1..], [EarlyTombstones { exported_ms: 9, keys: None }]);
    }
}
