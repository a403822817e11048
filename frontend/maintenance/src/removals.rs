//! The records that a round of key compaction removes from a partition, as one bit for each record.
//!
//! Records are numbered slice by slice, in the order in which they were read. Offsets would not do as numbers: the holes of a
//! compacted partition can be far larger than its records.

use std::collections::BTreeMap;
use std::ops::Range;

use carnax_core::offset::Offset;
use carnax_rpc::{PlannedSlice, SourceSlice};

const WORD_BITS: usize = u64::BITS as usize;

#[derive(Debug, Default)]
pub(super) struct Removals {
    /// The numbers of the first records of each slice, by its base offset. Its other records were not read, and stay.
    numbers: BTreeMap<Offset, Range<usize>>,
    /// The first number that no slice has.
    next: usize,
    bits: Vec<u64>,
}

impl Removals {
    /// The number that the first record of a slice has, or will get.
    pub(super) fn first_number(&self, slice: &PlannedSlice) -> usize {
        self.numbers.get(&slice.base_offset).map_or(self.next, |numbers| numbers.start)
    }

    /// Numbers the records of a slice up to `end`, unless the slice was read before.
    pub(super) fn add_slice(&mut self, slice: &PlannedSlice, end: usize) {
        let numbers = self.numbers.entry(slice.base_offset).or_insert(self.next..end);
        assert!(end <= numbers.end, "the first pass over a slice reads furthest");
        self.next = self.next.max(end);
    }

    pub(super) fn remove(&mut self, number: usize) {
        let word = number / WORD_BITS;
        if word >= self.bits.len() {
            self.bits.resize(word + 1, 0);
        }
        self.bits[word] |= 1 << (number % WORD_BITS);
    }

    /// The number of records that some slices lose.
    pub(super) fn count(&self, slices: &[SourceSlice]) -> u64 {
        let numbers = slices.iter().flat_map(|source| self.numbers_of(&source.slice));
        numbers.filter(|number| self.contains(*number)).count() as u64
    }

    /// Returns a test for whether a record stays. It must be called once for each record of the slices, in order.
    pub(super) fn filter(&self, slices: &[SourceSlice]) -> impl FnMut(Offset) -> bool {
        let mut following = slices.iter().peekable();
        let mut numbers = 0..0;
        move |offset| {
            while let Some(source) = following.next_if(|source| source.slice.base_offset <= offset) {
                numbers = self.numbers_of(&source.slice);
            }
            numbers.next().is_none_or(|number| !self.contains(number))
        }
    }

    fn numbers_of(&self, slice: &PlannedSlice) -> Range<usize> {
        self.numbers.get(&slice.base_offset).cloned().unwrap_or_default()
    }

    fn contains(&self, number: usize) -> bool {
        self.bits.get(number / WORD_BITS).is_some_and(|word| word & (1 << (number % WORD_BITS)) != 0)
    }
}
