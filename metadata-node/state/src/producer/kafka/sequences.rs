//! The sequence numbers of a Kafka producer in one partition.

use std::num::NonZeroU32;

use carnax_core::limits;
use carnax_core::offset::Offset;
use carnax_rpc::{SEQUENCES, UnitSlice};

use crate::deliberate_bugs::{self, DeliberateBug};

/// Half of the sequence numbers: those before the next one are the past, the others the future.
const PAST_MAX: u32 = SEQUENCES / 2;
const NEWEST: usize = limits::KAFKA_BATCHES - 1;

/// The batches of a producer in a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct Sequences {
    pub(crate) epoch: i16,
    /// A bit for each batch whose fingerprint is the hash of its content. The lowest one belongs to the oldest place.
    pub(crate) hashed: u8,
    /// Records accepted in this epoch; at most [`PAST_MAX`].
    pub(crate) accepted: u32,
    /// The last batches, the newest at the end. Unused places are at the beginning and have no records.
    pub(crate) batches: [StoredBatch; limits::KAFKA_BATCHES],
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
#[repr(C, packed(4))]
pub(crate) struct StoredBatch {
    /// The sequence number of the first record.
    pub(crate) first: u32,
    pub(crate) records: u32,
    pub(crate) base_offset: u64,
    /// The hash of its content. Mirrors and level 15 store a [`fingerprint`] instead, and lower levels nothing.
    pub(crate) fingerprint: Option<NonZeroU32>,
}

/// A hash of the size and the largest timestamp of a batch, which a retry repeats. It is part of the snapshot format.
pub(super) fn fingerprint(slice: &UnitSlice) -> NonZeroU32 {
    // 2⁶⁴ divided by the golden ratio: the high half of a product depends on all bits of the other factor.
    const MULTIPLIER: u64 = 0x9e37_79b9_7f4a_7c15;
    let both = slice.max_timestamp.millis().cast_unsigned() ^ slice.bytes.length.rotate_right(24);
    NonZeroU32::new((both.wrapping_mul(MULTIPLIER) >> 32) as u32).unwrap_or(NonZeroU32::MAX)
}

/// A batch compared with the accepted ones of the same epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Position {
    Next,
    /// One of the last batches, with its offset.
    Stored(Offset),
    /// Accepted before; the offset is unknown.
    Past,
    Gap,
}

impl Sequences {
    pub(super) fn new(epoch: i16, batch: StoredBatch, is_hashed: bool) -> Self {
        let batches = [StoredBatch::default(); limits::KAFKA_BATCHES];
        let mut sequences = Self { epoch, hashed: 0, accepted: batch.records.min(PAST_MAX), batches };
        sequences.push(batch, is_hashed);
        sequences
    }

    /// Adds an accepted batch. It begins a new sequence unless it follows the newest batch, or has its numbers and a hash.
    pub(super) fn add(&mut self, epoch: i16, batch: StoredBatch, is_hashed: bool) {
        let follows = self.next() == batch.first || deliberate_bugs::makes(DeliberateBug::AcceptBatchGaps);
        if epoch == self.epoch && follows {
            self.accepted = self.accepted.saturating_add(batch.records).min(PAST_MAX);
            self.push(batch, is_hashed);
        } else if epoch == self.epoch && is_hashed && self.ends_with(batch.first, batch.records) {
            self.push(batch, is_hashed);
        } else {
            *self = Self::new(epoch, batch, is_hashed);
        }
    }

    fn push(&mut self, batch: StoredBatch, is_hashed: bool) {
        self.batches.rotate_left(1);
        self.batches[NEWEST] = batch;
        self.hashed = (self.hashed >> 1) | (u8::from(is_hashed) << NEWEST);
    }

    fn newest(&self) -> &StoredBatch {
        &self.batches[NEWEST]
    }

    pub(crate) fn newest_offset(&self) -> Offset {
        Offset(self.newest().base_offset)
    }

    /// The offset after the newest batch.
    pub(super) fn end(&self) -> Offset {
        let StoredBatch { base_offset, records, .. } = *self.newest();
        Offset(base_offset.saturating_add(records.into()))
    }

    /// Whether the newest batch has these sequence numbers.
    pub(super) fn ends_with(&self, first: u32, records: u32) -> bool {
        (self.newest().first, self.newest().records) == (first, records)
    }

    /// The last batches from the newest on, each with the hash of its content if that is known.
    pub(crate) fn recent(&self) -> impl Iterator<Item = (StoredBatch, Option<NonZeroU32>)> {
        let used = self.batches.iter().enumerate().rev().filter(|(_, batch)| batch.records > 0);
        used.map(|(place, batch)| (*batch, batch.fingerprint.filter(|_| self.hashed & (1 << place) != 0)))
    }

    /// The sequence number of the next record.
    pub(super) fn next(&self) -> u32 {
        let StoredBatch { first, records, .. } = *self.newest();
        first.wrapping_add(records) % SEQUENCES
    }

    /// Whether a sequence number comes before the next one.
    pub(super) fn has_passed(&self, first: u32) -> bool {
        (1..=PAST_MAX).contains(&(self.next().wrapping_sub(first) % SEQUENCES))
    }

    pub(super) fn position(&self, first: u32, records: u32) -> Position {
        let same = |batch: &&StoredBatch| (batch.first, batch.records) == (first, records);
        if let Some(batch) = self.batches.iter().rfind(same) {
            return Position::Stored(Offset(batch.base_offset));
        }
        let behind = self.next().wrapping_sub(first) % SEQUENCES;
        match behind {
            0 => Position::Next,
            behind if records <= behind && behind <= self.accepted => Position::Past,
            _ => Position::Gap,
        }
    }

    /// Checks that each batch follows the one before it, or has its numbers.
    pub(crate) fn is_valid(&self) -> bool {
        let mut used: Vec<_> = self.batches.iter().skip_while(|batch| batch.records == 0).collect();
        let offsets_ascend = used.windows(2).all(|pair| pair[0].base_offset < pair[1].base_offset);
        let hashes = self.recent().filter(|(_, content)| content.is_some()).count();

        used.dedup_by_key(|batch| (batch.first, batch.records));
        let follows = |pair: &[&StoredBatch]| {
            (pair[0].first.wrapping_add(pair[0].records)) % SEQUENCES == pair[1].first
        };
        let records = used.iter().fold(0_u32, |sum, batch| sum.saturating_add(batch.records));
        self.epoch >= 0
            && !used.is_empty()
            && offsets_ascend
            && hashes == self.hashed.count_ones() as usize
            && used.iter().all(|batch| batch.records > 0 && batch.first < SEQUENCES)
            && used.windows(2).all(follows)
            && (records.min(PAST_MAX)..=PAST_MAX).contains(&self.accepted)
    }
}
