//! The records that may be outside the partition of their key.
//!
//! Design: `docs/dev/design/key-reads.md`.

use carnax_core::id::{PartitionIndex, TopicId};
use carnax_core::offset::Offset;
use carnax_core::partitioner::murmur2;
use serde::{Deserialize, Serialize};

use crate::{TopicDescription, TopicRef};

/// Partitions in one [`NoteCheckedKeys`].
pub const CHECKED_PARTITIONS_MAX: usize = 1_000;

/// The hash whose remainder is the partition of a key.
pub fn key_hash(key: &[u8]) -> u32 {
    murmur2(key) & 0x7fff_ffff
}

/// What is known about the keys of some records: the hash of each key and the index of its partition differ by a multiple
/// of this number.
///
/// Keys that were placed for 8 partitions have the modulus 8. They are in the right partition of a topic if its partition
/// count divides their modulus.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct KeyModulus(pub u32);

impl KeyModulus {
    /// The modulus of records without keys, which fits every partition count.
    pub const NO_KEYS: Self = Self(0);
    /// Any key can be in any partition.
    pub const UNKNOWN: Self = Self(1);

    /// The modulus of one key in a partition.
    pub fn of(hash: u32, partition: PartitionIndex) -> Self {
        Self(hash.abs_diff(partition.0))
    }

    /// The modulus of the records of both, which is their greatest common divisor.
    #[must_use]
    pub fn and(self, other: Self) -> Self {
        let mut divisor = self.0;
        let mut dividend = other.0;
        while divisor != 0 {
            let remainder = dividend % divisor;
            dividend = divisor;
            divisor = remainder;
        }
        Self(dividend)
    }

    /// Whether all keys are in their partition of a topic with this many partitions.
    pub fn fits(self, partition_count: u32) -> bool {
        self.0.is_multiple_of(partition_count)
    }

    /// Whether a key can be among the records in a partition.
    pub fn may_have(self, hash: u32, partition: PartitionIndex) -> bool {
        Self::of(hash, partition).0.is_multiple_of(self.0)
    }
}

/// Returns a topic, and the offsets of other partitions that may have a value of a key (linearizable read). Feature level 16.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LocateKey {
    pub topic: TopicRef,
    /// The [hash](key_hash) of the key.
    pub hash: u32,
}

/// The reply to [`LocateKey`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyLocation {
    /// The topic, without offsets.
    pub topic: TopicDescription,
    /// In order of partitions, and without that of the key.
    pub others: Vec<StrayRange>,
    /// The records from this offset on in the partition of the key are newer than all in `others`.
    pub newest_from: Option<Offset>,
    /// Set if deleted records of another partition may have replaced a value that the key's own one still has.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub overtaken: Option<OvertakenRange>,
}

/// Offsets in the partition of a key whose records may be older than deleted stray values.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct OvertakenRange {
    pub from: Offset,
    pub until: Offset,
    /// The partition that had the stray values.
    pub by: PartitionIndex,
}

/// Readable offsets of a partition that may have stray values, which belong into another partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct StrayRange {
    pub partition: PartitionIndex,
    pub from: Offset,
    pub until: Offset,
    /// Whether a check has found a stray value at `from`, so that another one would not shorten the range.
    pub is_confirmed: bool,
}

/// Shortens [ranges](StrayRange) by the offsets in which a frontend has found no stray value. Idempotent. Feature level 16.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NoteCheckedKeys {
    pub topic: TopicId,
    /// The count for which the keys were checked. The command has no effect if the topic has another one.
    pub partition_count: u32,
    pub partitions: Vec<CheckedKeys>,
}

/// Offsets of a partition without a stray value.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct CheckedKeys {
    pub partition: PartitionIndex,
    pub from: Offset,
    pub until: Offset,
    /// Whether the record at `until` is a stray value.
    pub ends_at_stray: bool,
}

/// The reply to [`NoteCheckedKeys`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CheckedKeysNoted {}

calls! {
    made by Frontends:
    LocateKey => KeyLocation;
    NoteCheckedKeys => CheckedKeysNoted;
}

#[cfg(test)]
mod tests {
    use carnax_core::partitioner::partition_of;

    use super::*;

    #[test]
    fn a_modulus_fits_exactly_the_counts_for_which_all_keys_are_in_their_partition() {
        for (placed_for, key_count) in [(1, 3), (6, 1), (6, 2), (8, 50), (12, 50)] {
            let keys: Vec<[u8; 1]> = (0..key_count).map(|byte| [byte]).collect();
            let moduli = keys.iter().map(|key| KeyModulus::of(key_hash(key), partition_of(key, placed_for)));
            let modulus = moduli.fold(KeyModulus::NO_KEYS, KeyModulus::and);

            for count in placed_for..50 {
                let stays = keys.iter().all(|key| partition_of(key, count) == partition_of(key, placed_for));
                assert_eq!(modulus.fits(count), stays, "{placed_for} to {count}");
            }
            assert!(keys.iter().all(|key| modulus.may_have(key_hash(key), partition_of(key, placed_for))));
        }
    }
}
