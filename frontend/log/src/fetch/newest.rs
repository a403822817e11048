//! Decides which records of a partition remain: the newest of each key, as far as one round has read. The
//! tables of compacted topics use it.

use std::collections::HashMap;
use std::ops::Range;

use carnax_core::offset::Offset;
use carnax_core::record::{Record, key_hash};

/// The newest offset of each key in the new part of a partition. It stores hashes, so its size does not depend on the
/// keys.
#[derive(Debug)]
pub struct NewestOffsets {
    /// Random for each round, so that clients cannot construct keys with equal hashes.
    seed: u64,
    keys_max: usize,
    offsets: HashMap<u128, Offset>,
    /// The offsets that the round may read.
    range: Range<Offset>,
    /// All keys below are known.
    until: Offset,
}

impl NewestOffsets {
    pub fn new(seed: u64, range: Range<Offset>, keys_max: usize) -> Self {
        let until = range.start;
        Self { seed, keys_max, offsets: HashMap::new(), range, until }
    }

    /// Adds a record, in order of offsets. Returns false when the round can take no further records; this one may be
    /// excluded.
    pub fn add(&mut self, offset: Offset, record: &Record) -> bool {
        if offset < self.range.start {
            return true;
        }
        if offset >= self.range.end {
            self.until = self.range.end;
            return false;
        }
        if let Some(key) = &record.key {
            let hash = key_hash(self.seed, key);
            if self.offsets.len() >= self.keys_max && !self.offsets.contains_key(&hash) {
                self.until = self.until.max(offset);
                return false;
            }
            self.offsets.insert(hash, offset);
        }
        self.until = self.until.max(Offset(offset.0.saturating_add(1)));
        true
    }

    /// Marks everything below `end` as read, which includes offsets without records.
    pub fn advance(&mut self, end: Offset) {
        self.until = self.until.max(end.min(self.range.end));
    }

    pub fn until(&self) -> Offset {
        self.until
    }

    /// Whether a record is the current value of its key, or has no key.
    pub fn is_live(&self, offset: Offset, record: &Record) -> bool {
        record.key.as_ref().is_none_or(|key| record.value.is_some() && !self.is_superseded(offset, key))
    }

    pub fn is_superseded(&self, offset: Offset, key: &[u8]) -> bool {
        self.offsets.get(&key_hash(self.seed, key)).is_some_and(|newest| *newest > offset)
    }
}
