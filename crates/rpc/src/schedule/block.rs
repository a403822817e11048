//! What the metadata nodes know about scheduled records.

use std::ops::Range;

use carnax_core::offset::Offset;
use carnax_core::time::Timestamp;
use serde::{Deserialize, Serialize};

const WORDS: usize = 16;
const WORD_BITS: usize = u64::BITS as usize;
/// The number of times that a block of small records keeps.
const KNOWN_MIN: u64 = 32;
/// A block keeps one time for this many bytes of its records, so that large records are not read again and again.
const BYTES_PER_KNOWN: u64 = 32 * 1024;

/// When a record is due. Records with the same time are due in the order of their offsets.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct DeliveryTime {
    pub time: Timestamp,
    pub offset: Offset,
    /// The hash of its key, for queues with `order=key`.
    pub key: Option<u64>,
}

/// The scheduled records among [`OFFSETS`](Self::OFFSETS) adjacent offsets of a partition. Only the earliest times are
/// known. The others are in the headers of the records, and are read again when they are needed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScheduleBlock {
    base: Offset,
    /// One bit for each offset from `base` on.
    marks: [u64; WORDS],
    /// Ascending.
    known: Vec<DeliveryTime>,
    /// No record with an unknown time is due earlier. `None` if all times are known.
    unknown_from: Option<DeliveryTime>,
    /// No record is due later.
    latest: Timestamp,
    /// About the size of the records.
    bytes: u64,
}

impl ScheduleBlock {
    pub const OFFSETS: u64 = (WORDS * WORD_BITS) as u64;

    /// A block that knows all its times. Their offsets must differ, and fit into a block that starts at `base`.
    pub fn new(base: Offset, mut known: Vec<DeliveryTime>, bytes: u64) -> Self {
        known.sort_unstable();
        let latest = known.last().map_or(Timestamp::EPOCH, |last| last.time);
        let mut block =
            Self { base, marks: [0; WORDS], known: Vec::new(), unknown_from: None, latest, bytes };
        known.iter().for_each(|record| block.mark(record.offset));
        Self { known, ..block }
    }

    /// Whether a decoded block is consistent. All other methods require that.
    pub fn is_valid(&self) -> bool {
        self.base <= Offset::MAX
            && self.known.is_sorted()
            && self.known.iter().all(|record| self.contains(record.offset) && record.time <= self.latest)
            && Self::new(self.base, self.known.clone(), 0).count() == self.known.len() as u64
            && self.unknown_from.is_some() == (self.unknown() > 0)
    }

    pub fn base(&self) -> Offset {
        self.base
    }

    /// No record is due later.
    pub fn latest(&self) -> Timestamp {
        self.latest
    }

    pub fn known(&self) -> &[DeliveryTime] {
        &self.known
    }

    /// No record with an unknown time is due earlier. `None` if all times are known.
    pub fn unknown_from(&self) -> Option<DeliveryTime> {
        self.unknown_from
    }

    pub fn count(&self) -> u64 {
        self.marks.iter().map(|word| u64::from(word.count_ones())).sum()
    }

    pub fn contains(&self, offset: Offset) -> bool {
        self.bit(offset).is_some_and(|(word, bit)| self.marks[word] & bit != 0)
    }

    /// From the first record to the end of the last one.
    pub fn bounds(&self) -> Range<Offset> {
        let last = self.marks.iter().rposition(|word| *word != 0);
        let length =
            last.map_or(0, |word| (word + 1) * WORD_BITS - self.marks[word].leading_zeros() as usize);
        self.find(self.base, true).unwrap_or(self.base)..Offset(self.base.0 + length as u64)
    }

    /// The adjacent records from an offset on, ascending.
    pub fn ranges(&self, mut from: Offset) -> impl Iterator<Item = Range<Offset>> {
        std::iter::from_fn(move || {
            let start = self.find(from, true)?;
            from = self.find(start, false).unwrap_or(Offset(self.base.0 + Self::OFFSETS));
            Some(start..from)
        })
    }

    /// The record that is due first, if it is known.
    pub fn first(&self) -> Option<DeliveryTime> {
        self.known.first().copied().filter(|first| self.unknown_from.is_none_or(|unknown| *first <= unknown))
    }

    /// No record is due earlier.
    pub fn earliest(&self) -> Timestamp {
        self.first().or(self.unknown_from).map_or(self.latest, |first| first.time)
    }

    /// The records that are due, ascending; all records if that is not known.
    pub fn maybe_due(&self, now: Timestamp) -> Vec<Range<Offset>> {
        if self.unknown_from.is_some_and(|from| from.time <= now) {
            return self.ranges(self.base).collect();
        }
        let due = self.known.iter().copied().take_while(|record| record.time <= now);
        Self::new(self.base, due.collect(), 0).ranges(self.base).collect()
    }

    /// The number of records that are due. Unknown times count as evenly spread.
    pub fn count_due(&self, now: Timestamp) -> u64 {
        let known = self.known.partition_point(|record| record.time <= now) as u64;
        let Some(from) = self.unknown_from.filter(|from| from.time <= now) else { return known };
        let millis = |until: Timestamp| until.since(from.time).as_millis() + 1;
        let unknown = u128::from(self.unknown()) * millis(now.min(self.latest)) / millis(self.latest);
        known + u64::try_from(unknown).unwrap_or(self.unknown())
    }

    /// The number of times that are worth keeping.
    pub fn capacity(&self) -> usize {
        usize::try_from(KNOWN_MIN.max(self.bytes / BYTES_PER_KNOWN)).unwrap_or(usize::MAX)
    }

    /// Forgets all times but the `count` earliest.
    pub fn keep_times(&mut self, count: usize) {
        self.unknown_from = self.known.get(count).copied().into_iter().chain(self.unknown_from).min();
        self.known.truncate(count);
        self.known.shrink_to_fit();
    }

    /// The block of a slice, whose offsets count from 0, once the slice has its first offset.
    #[must_use]
    pub fn shifted(mut self, first: Offset) -> Self {
        let times = self.known.iter_mut().chain(&mut self.unknown_from);
        for offset in times.map(|record| &mut record.offset).chain([&mut self.base]) {
            offset.0 = offset.0.saturating_add(first.0);
        }
        self
    }

    pub fn can_join(&self, other: &Self) -> bool {
        other.bounds().end.since(self.base) <= Self::OFFSETS
    }

    /// Adds other records that [fit](Self::can_join).
    pub fn join(&mut self, other: &Self) {
        let known = self.known.len().max(other.known.len());
        for range in other.ranges(self.base) {
            (range.start.0..range.end.0).for_each(|offset| self.mark(Offset(offset)));
        }
        self.known.extend(&other.known);
        self.known.sort();
        self.unknown_from = self.unknown_from.into_iter().chain(other.unknown_from).min();
        self.latest = self.latest.max(other.latest);
        self.bytes = self.bytes.saturating_add(other.bytes);
        self.keep_times(known.max(self.capacity()));
    }

    pub fn remove(&mut self, offsets: Range<Offset>) {
        let base = self.base;
        let below = |offset: Offset, word: usize| match offset
            .since(base)
            .saturating_sub((word * WORD_BITS) as u64)
        {
            bits @ ..64 => (1 << bits) - 1,
            _ => u64::MAX,
        };
        self.mask(|word| below(offsets.start, word) | !below(offsets.end, word));
    }

    /// Removes the records whose bits are set. `bits` returns those of 64 offsets, with the given one in the lowest bit.
    pub fn remove_bits(&mut self, bits: impl Fn(Offset) -> u64) {
        let base = self.base;
        self.mask(|word| !bits(Offset(base.0 + (word * WORD_BITS) as u64)));
    }

    /// Takes the times that were `found` for the records of `read`, and removes the records that were not found. Both have
    /// the base of this block, which may have changed since it was read.
    pub fn refill(&mut self, read: &Self, mut found: Self) {
        found.mask(|word| self.marks[word] & read.marks[word]);
        self.mask(|word| !read.marks[word]);
        self.join(&found);
    }

    fn unknown(&self) -> u64 {
        self.count() - self.known.len() as u64
    }

    /// Keeps the records whose bits are set in the mask of their word.
    fn mask(&mut self, mask: impl Fn(usize) -> u64) {
        let record_bytes = self.bytes / self.count().max(1);
        self.marks = std::array::from_fn(|word| self.marks[word] & mask(word));
        self.known = self.known.iter().copied().filter(|record| self.contains(record.offset)).collect();
        self.unknown_from = self.unknown_from.filter(|_| self.unknown() > 0);
        self.bytes = record_bytes * self.count();
        if let (None, Some(last)) = (self.unknown_from, self.known.last()) {
            self.latest = last.time;
        }
    }

    fn mark(&mut self, offset: Offset) {
        let (word, bit) = self.bit(offset).expect("the caller has checked that the offset fits");
        self.marks[word] |= bit;
    }

    fn bit(&self, offset: Offset) -> Option<(usize, u64)> {
        let index = usize::try_from(offset.0.checked_sub(self.base.0)?).ok()?;
        (index < WORDS * WORD_BITS).then_some((index / WORD_BITS, 1 << (index % WORD_BITS)))
    }

    /// The first offset from `from` on that is marked, or that is not.
    fn find(&self, from: Offset, is_marked: bool) -> Option<Offset> {
        let (first, bit) = self.bit(from.max(self.base))?;
        (first..WORDS).find_map(|word| {
            let bits = if is_marked { self.marks[word] } else { !self.marks[word] };
            let bits = if word == first { bits & !(bit - 1) } else { bits };
            (bits != 0)
                .then(|| Offset(self.base.0 + (word * WORD_BITS) as u64 + u64::from(bits.trailing_zeros())))
        })
    }
}
