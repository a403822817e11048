//! How messages have ended, unless they were acknowledged: one bitmap for each way among 1,024 offsets.
//!
//! From `next` on, the bits of cancelled messages decide that these are not delivered. Below it, all bits only answer
//! questions, so the lowest ones can make room.
//!
//! Design: `docs/dev/design/job-ids.md`.

use std::ops::{Bound, Range};
use std::sync::Arc;

use carnax_core::id::{TopicId, TopicPartition};
use carnax_core::offset::Offset;
use carnax_rpc::{MessageRange, MessageStatus};
use imbl::OrdMap;
use serde::{Deserialize, Serialize};

use super::timetable::partitions_of;

const WORDS: usize = 16;
pub(super) const WORD_BITS: u64 = u64::BITS as u64;
const BITMAP_OFFSETS: u64 = WORDS as u64 * WORD_BITS;

pub(crate) type Bitmap = [u64; WORDS];

/// The names of its variants are part of the snapshot format.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Ending {
    Cancelled,
    Interrupted,
    DeadLettered,
    Discarded,
}

/// Empty below feature level 14.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Endings {
    partitions: OrdMap<TopicPartition, Ended>,
    /// The number of bitmaps.
    len: u64,
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct Ended {
    /// From this offset on, each finished message without a bit was acknowledged, or had no record.
    complete_from: Offset,
    /// By their first offset. None is empty.
    bitmaps: OrdMap<(Offset, Ending), Arc<Bitmap>>,
}

impl From<Ending> for MessageStatus {
    fn from(ending: Ending) -> Self {
        match ending {
            Ending::Cancelled => Self::Cancelled,
            Ending::Interrupted => Self::Interrupted,
            Ending::DeadLettered => Self::DeadLettered,
            Ending::Discarded => Self::Discarded,
        }
    }
}

impl Endings {
    pub(crate) fn len(&self) -> u64 {
        self.len
    }

    /// The partitions, with the offsets from which all endings are known.
    pub(crate) fn partitions(&self) -> impl Iterator<Item = (TopicPartition, Offset)> {
        self.partitions.iter().map(|(on, ended)| (*on, ended.complete_from))
    }

    /// All bitmaps with their first offsets, in order.
    pub(crate) fn bitmaps(&self) -> impl Iterator<Item = (TopicPartition, Offset, Ending, Bitmap)> {
        self.partitions.iter().flat_map(|(on, ended)| {
            ended.bitmaps.iter().map(|((base, ending), bitmap)| (*on, *base, *ending, **bitmap))
        })
    }

    pub(crate) fn get(&self, on: TopicPartition, offset: Offset) -> Option<Ending> {
        let (base, word, bit) = locate(offset);
        let mut bitmaps =
            self.partitions.get(&on)?.bitmaps.range((base, Ending::Cancelled)..=(base, Ending::Discarded));
        bitmaps.find(|(_, bitmap)| bitmap[word] >> bit & 1 == 1).map(|((_, ending), _)| *ending)
    }

    pub(super) fn is_complete(&self, on: TopicPartition, offset: Offset) -> bool {
        self.partitions.get(&on).is_some_and(|ended| ended.complete_from <= offset)
    }

    pub(super) fn has_bitmaps(&self, on: TopicPartition) -> bool {
        self.partitions.get(&on).is_some_and(|ended| !ended.bitmaps.is_empty())
    }

    /// Starts to record the endings in a partition. Must precede each move of `next`, or those messages stay unknown.
    pub(crate) fn begin(&mut self, on: TopicPartition, next: Offset) {
        if !self.partitions.contains_key(&on) {
            self.partitions.insert(on, Ended { complete_from: next, bitmaps: OrdMap::new() });
        }
    }

    /// Notes that messages below an offset may have ended without a bit.
    pub(crate) fn doubt_below(&mut self, on: TopicPartition, offset: Offset) {
        if let Some(ended) = self.partitions.get_mut(&on) {
            ended.complete_from = ended.complete_from.max(offset);
        }
    }

    /// Does nothing unless the partition has [begun](Self::begin).
    pub(super) fn set(&mut self, MessageRange { on, from, to }: MessageRange, ending: Ending) {
        let Some(ended) = self.partitions.get_mut(&on) else { return };
        let before = ended.bitmaps.len();
        for (base, word, bit) in (from.0..to.0).map(Offset).map(locate) {
            Arc::make_mut(ended.bitmaps.entry((base, ending)).or_default())[word] |= 1 << bit;
        }
        self.len += (ended.bitmaps.len() - before) as u64;
    }

    /// As [`set`](Self::set) for cancelled messages, in up to `words` steps of 64 offsets.
    pub(super) fn cancel(
        &mut self,
        on: TopicPartition,
        ranges: impl Iterator<Item = Range<Offset>>,
        words: &mut usize,
    ) {
        let Some(ended) = self.partitions.get_mut(&on) else { return };
        let before = ended.bitmaps.len();
        let steps = ranges.flat_map(|Range { start, end }| {
            let firsts = (start.0 / WORD_BITS..end.0.div_ceil(WORD_BITS)).map(|word| word * WORD_BITS);
            firsts.map(move |first| (first, bits_below(end, first) & !bits_below(start, first)))
        });
        for (first, bits) in steps.filter(|(_, bits)| *bits != 0).take(*words) {
            let (base, word, _) = locate(Offset(first));
            Arc::make_mut(ended.bitmaps.entry((base, Ending::Cancelled)).or_default())[word] |= bits;
            *words -= 1;
        }
        self.len += (ended.bitmaps.len() - before) as u64;
    }

    /// Adds a decoded bitmap if it is valid and new, and its partition has begun.
    pub(crate) fn try_add(
        &mut self,
        on: TopicPartition,
        base: Offset,
        ending: Ending,
        bitmap: Bitmap,
    ) -> bool {
        let is_valid = base < Offset::MAX && base.0.is_multiple_of(BITMAP_OFFSETS) && bitmap != [0; WORDS];
        let Some(ended) = self.partitions.get_mut(&on).filter(|_| is_valid) else { return false };
        let is_new = ended.bitmaps.insert((base, ending), Arc::new(bitmap)).is_none();
        self.len += u64::from(is_new);
        is_new
    }

    /// The bits of 64 offsets that were cancelled in time, with the first one in the lowest bit.
    pub(super) fn cancelled_bits(&self, on: TopicPartition, from: Offset) -> u64 {
        let Some(ended) = self.partitions.get(&on) else { return 0 };
        let word = |offset| {
            let (base, word, _) = locate(offset);
            u128::from(ended.bitmaps.get(&(base, Ending::Cancelled)).map_or(0, |bitmap| bitmap[word]))
        };
        let both = word(from) | word(Offset(from.0 + WORD_BITS)) << WORD_BITS;
        u64::try_from(both >> (from.0 % WORD_BITS) & u128::from(u64::MAX)).expect("the mask has 64 bits")
    }

    /// The first of some offsets that was cancelled in time.
    pub(super) fn first_cancelled(&self, on: TopicPartition, offsets: Range<Offset>) -> Option<Offset> {
        let (first, word) = self.cancelled_words(on, offsets).find(|(_, word)| *word != 0)?;
        Some(Offset(first + u64::from(word.trailing_zeros())))
    }

    pub(crate) fn count_cancelled(&self, on: TopicPartition, offsets: Range<Offset>) -> u64 {
        self.cancelled_words(on, offsets).map(|(_, word)| u64::from(word.count_ones())).sum()
    }

    /// Removes the bitmaps that end below the log start.
    pub(super) fn trim(&mut self, on: TopicPartition, log_start: Offset) {
        while self.forget_first(on, log_start) {}
    }

    /// Removes the lowest bitmaps of the partitions in turn, until `max` are left or all others reach `next`.
    pub(super) fn forget_beyond(&mut self, max: u64, next: impl Fn(TopicPartition) -> Option<Offset>) {
        let (mut after, mut len_before) = (Bound::Unbounded, self.len);
        while self.len > max {
            let following = self.partitions.range((after, Bound::Unbounded)).next().map(|(on, _)| *on);
            match following {
                Some(on) => {
                    self.forget_first(on, next(on).unwrap_or(Offset::ZERO));
                    after = Bound::Excluded(on);
                }
                None if self.len == len_before => return,
                None => (after, len_before) = (Bound::Unbounded, self.len),
            }
        }
    }

    pub(super) fn remove_partition(&mut self, on: TopicPartition) {
        self.len -= self.partitions.remove(&on).map_or(0, |ended| ended.bitmaps.len() as u64);
    }

    pub(super) fn remove_topic(&mut self, topic: TopicId) {
        for on in partitions_of(&self.partitions, topic) {
            self.remove_partition(on);
        }
    }

    /// Removes one of the lowest bitmaps of a partition whose messages are all below an offset.
    fn forget_first(&mut self, on: TopicPartition, below: Offset) -> bool {
        let bitmaps = self.partitions.get(&on).into_iter().flat_map(|ended| &ended.bitmaps);
        let mut ends =
            bitmaps.take_while(|((base, _), _)| *base < below).map(|(key, bits)| (*key, end(key.0, bits)));
        let Some((key, end)) = ends.find(|(_, end)| *end <= below) else { return false };
        self.doubt_below(on, end);
        self.partitions[&on].bitmaps.remove(&key);
        self.len -= 1;
        true
    }

    /// The words of cancelled messages with their first offsets, without the bits outside a range.
    fn cancelled_words(
        &self,
        on: TopicPartition,
        Range { start, end }: Range<Offset>,
    ) -> impl Iterator<Item = (u64, u64)> {
        let ended = self.partitions.get(&on).into_iter();
        let bitmaps =
            ended.flat_map(move |ended| ended.bitmaps.range((locate(start).0, Ending::Cancelled)..));
        let cancelled = bitmaps
            .take_while(move |((base, _), _)| *base < end)
            .filter(|(key, _)| key.1 == Ending::Cancelled);
        cancelled.flat_map(move |((base, _), bitmap)| {
            let words = (0..).map(|index| base.0 + index * WORD_BITS).zip(bitmap.iter());
            words.map(move |(first, word)| (first, word & bits_below(end, first) & !bits_below(start, first)))
        })
    }
}

/// One past the last offset of a bitmap that is not empty.
pub(crate) fn end(base: Offset, bitmap: &Bitmap) -> Offset {
    let last = bitmap.iter().rposition(|word| *word != 0).unwrap_or(0);
    Offset(base.0 + (last as u64 + 1) * WORD_BITS - u64::from(bitmap[last].leading_zeros()))
}

/// The bits of the word that begins at `first` whose offsets are below an offset.
fn bits_below(offset: Offset, first: u64) -> u64 {
    match offset.0.saturating_sub(first) {
        bits @ ..WORD_BITS => (1 << bits) - 1,
        _ => u64::MAX,
    }
}

/// The first offset of the bitmap of an offset, its word and its bit.
fn locate(offset: Offset) -> (Offset, usize, u64) {
    let index = offset.0 % BITMAP_OFFSETS;
    (Offset(offset.0 - index), (index / WORD_BITS) as usize, index % WORD_BITS)
}
