//! The newest record of each key, in a flat table with linear probing. A slot has 96 bits of the key's hash and 32 for the record,
//! so its size does not depend on the keys.

use carnax_core::record::key_hash;

const SLOT_BYTES: u64 = size_of::<u128>() as u64;
/// The bits of a slot that describe the record. An empty slot has none of them set.
const RECORD_MASK: u128 = u32::MAX as u128;

pub(super) struct KeyMap {
    /// Random for each round, so that clients cannot construct keys with equal hashes.
    seed: u64,
    /// At least one stays empty, which ends each search.
    slots: Vec<u128>,
    keys: usize,
    keys_max: usize,
}

/// The newest record of a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Newest {
    /// Below [`KeyMap::RECORDS_MAX`].
    pub(super) number: usize,
    pub(super) is_tombstone: bool,
}

/// There is no room for another key.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct MapFull;

impl KeyMap {
    /// The new records of a round. Their removals take 16 MiB.
    pub(super) const RECORDS_MAX: usize = 1 << 27;

    /// The keys that fit into some bytes. Searches become long if more slots are used.
    pub(super) const fn capacity(bytes: u64) -> u64 {
        bytes / SLOT_BYTES * 11 / 12
    }

    /// Creates a map for at most `records` keys, or as many as fit into `bytes_max`; at least one. It never grows, which would need
    /// memory for two tables. The system provides pages only as they are used.
    pub(super) fn new(seed: u64, records: u64, bytes_max: u64) -> Self {
        let keys_max = records.min(Self::capacity(bytes_max)).min(Self::RECORDS_MAX as u64).max(1);
        let slots = (keys_max + keys_max / 3).min(bytes_max / SLOT_BYTES).max(keys_max + 1);
        let count = |count: u64| usize::try_from(count).expect("it is about RECORDS_MAX at most");
        Self { seed, slots: vec![0; count(slots)], keys: 0, keys_max: count(keys_max) }
    }

    /// Sets the newest record of a key, and returns the previous one.
    pub(super) fn insert(&mut self, key: &[u8], newest: Newest) -> Result<Option<Newest>, MapFull> {
        let (index, hash) = self.find(key);
        let previous = Newest::of_slot(self.slots[index]);
        if previous.is_none() {
            if self.keys == self.keys_max {
                return Err(MapFull);
            }
            self.keys += 1;
        }
        self.slots[index] = hash | newest.bits();
        Ok(previous)
    }

    pub(super) fn contains(&self, key: &[u8]) -> bool {
        self.keys > 0 && self.slots[self.find(key).0] != 0
    }

    /// The index of the slot that has a key or would get it, and the bits of its hash.
    fn find(&self, key: &[u8]) -> (usize, u128) {
        let hash = key_hash(self.seed, key);
        // The position comes from the bits that are not stored, so they help to distinguish keys too.
        let position = ((hash & RECORD_MASK) * self.slots.len() as u128) >> u32::BITS;
        let mut index = usize::try_from(position).expect("it is below the number of slots");
        let hash = hash & !RECORD_MASK;
        while self.slots[index] != 0 && self.slots[index] & !RECORD_MASK != hash {
            index = if index + 1 == self.slots.len() { 0 } else { index + 1 };
        }
        (index, hash)
    }
}

impl Newest {
    fn bits(self) -> u128 {
        assert!(self.number < KeyMap::RECORDS_MAX, "a round ends at its limit of records");
        ((self.number as u128 + 1) << 1) | u128::from(self.is_tombstone)
    }

    fn of_slot(slot: u128) -> Option<Self> {
        let number = usize::try_from((slot & RECORD_MASK) >> 1).ok()?.checked_sub(1)?;
        Some(Self { number, is_tombstone: slot & 1 == 1 })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_map_refuses_new_keys_and_still_updates_the_others() {
        const BYTES: u64 = 12_000 * SLOT_BYTES;
        let record = |number: usize| Newest { number, is_tombstone: number.is_multiple_of(3) };
        let mut map = KeyMap::new(7, u64::MAX, BYTES);
        assert_eq!(size_of_val(&map.slots[..]) as u64, BYTES);
        for key in 0..11_000_usize {
            assert_eq!(map.insert(&key.to_be_bytes(), record(key)), Ok(None));
        }
        for key in 11_000..12_000_usize {
            assert_eq!(map.insert(&key.to_be_bytes(), record(key)), Err(MapFull));
            assert!(!map.contains(&key.to_be_bytes()));
        }
        for key in 0..11_000_usize {
            let last = record(KeyMap::RECORDS_MAX - 1 - key);
            assert!(map.contains(&key.to_be_bytes()));
            assert_eq!(map.insert(&key.to_be_bytes(), last), Ok(Some(record(key))));
            assert_eq!(map.insert(&key.to_be_bytes(), last), Ok(Some(last)));
        }
    }
}
