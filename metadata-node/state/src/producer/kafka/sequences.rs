//! The sequence numbers of a Kafka producer in one partition.

use std::num::NonZeroU32;

use carnax_core::limits;
use carnax_core::offset::Offset;
use carnax_rpc::UnitSlice;

/// Sequence numbers run from 0 to 2³¹ − 1, and then start again.
pub(super) const SEQUENCES: u32 = 1 << 31;
/// Half of the sequence numbers: those before the next one are the past, the others the future.
const PAST_MAX: u32 = SEQUENCES / 2;

/// The batches of a producer in a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Sequences {
    pub(crate) epoch: i16,
    /// Records accepted in this epoch; at most [`PAST_MAX`].
    pub(crate) accepted: u32,
    /// The last batches, the newest at the end. Unused places are at the beginning and have no records.
    pub(crate) batches: [StoredBatch; limits::KAFKA_BATCHES],
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[repr(C, packed(4))]
pub(crate) struct StoredBatch {
    /// The sequence number of the first record.
    pub(crate) first: u32,
    pub(crate) records: u32,
    pub(crate) base_offset: u64,
    /// None if the batch was stored below level 15.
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
    pub(super) fn new(epoch: i16, batch: StoredBatch) -> Self {
        let mut sequences =
            Self { epoch, accepted: 0, batches: [StoredBatch::default(); limits::KAFKA_BATCHES] };
        sequences.push(batch);
        sequences
    }

    pub(super) fn push(&mut self, batch: StoredBatch) {
        self.accepted = self.accepted.saturating_add(batch.records).min(PAST_MAX);
        self.batches.rotate_left(1);
        self.batches[limits::KAFKA_BATCHES - 1] = batch;
    }

    fn newest(&self) -> &StoredBatch {
        &self.batches[limits::KAFKA_BATCHES - 1]
    }

    /// The sequence number of the next record.
    pub(super) fn next(&self) -> u32 {
        let StoredBatch { first, records, .. } = *self.newest();
        first.wrapping_add(records) % SEQUENCES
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

    /// Checks that the batches follow each other.
    pub(crate) fn is_valid(&self) -> bool {
        let used = self.batches.iter().skip_while(|batch| batch.records == 0);
        let used: Vec<_> = used.collect();
        let follows = |pair: &[&StoredBatch]| {
            (pair[0].first.wrapping_add(pair[0].records)) % SEQUENCES == pair[1].first
                && pair[0].base_offset < pair[1].base_offset
        };
        let records = used.iter().fold(0_u32, |sum, batch| sum.saturating_add(batch.records));
        self.epoch >= 0
            && !used.is_empty()
            && used.iter().all(|batch| batch.records > 0 && batch.first < SEQUENCES)
            && used.windows(2).all(follows)
            && (records.min(PAST_MAX)..=PAST_MAX).contains(&self.accepted)
    }
}
