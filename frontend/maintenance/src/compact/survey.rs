//! Finds the records that a round removes. It reads the new part, which fills the map of keys, and then the clean part. The map is
//! freed before anything is rewritten, so it can have most of a worker's memory.

use std::ops::Range;

use carnax_core::limits;
use carnax_core::offset::Offset;
use carnax_core::record::Record;
use carnax_core::rewrite::{for_each_record, in_slice};
use carnax_rpc::{CompactionRound, MergePart, PlannedSlice, SourceSlice};

use super::key_map::{KeyMap, MapFull, Newest};
use super::tombstones::ExpiredTombstone;
use crate::batch_limit::{SOURCE_BATCHES_MAX, fitting};
use crate::removals::Removals;
use crate::sources::Sources;

/// The slices of one step have at most this size together, unless there is only one.
const STEP_BYTES_MAX: u64 = 32 * 1024 * 1024;

pub(super) struct Survey<'a> {
    pub(super) round: &'a CompactionRound,
    keys: KeyMap,
    removals: Removals,
    /// The unread slices with new records.
    new: Range<usize>,
    /// The unread slices with clean records. The last one can have new records too.
    clean: Range<usize>,
    /// The number of batches of each slice that was read.
    batches: Vec<usize>,
    /// The number of the first new record, from which the map counts.
    first_new: Option<usize>,
    /// The map has all new keys below this offset.
    until: Offset,
    /// The tombstones below `until` that stay.
    tombstones: u64,
    /// The tombstones that wait for a search of the other partitions.
    pub(super) expired: Vec<ExpiredTombstone>,
    /// Whether such a search was not finished.
    has_undecided: bool,
    /// A deliberate bug.
    pub(super) loses_newest: bool,
    /// Another deliberate bug.
    pub(super) ignores_strays: bool,
}

/// The result of a survey.
pub(super) struct Findings {
    /// The slices that must be rewritten, in order.
    pub(super) parts: Vec<MergePart>,
    pub(super) removals: Removals,
    /// The end of the clean part when all of them are replaced.
    pub(super) clean_until: Offset,
    /// The mark stays if it is above this offset.
    pub(super) tombstones_until: Offset,
    pub(super) tombstones_left: bool,
}

impl<'a> Survey<'a> {
    pub(super) fn new(round: &'a CompactionRound, seed: u64, key_bytes: u64) -> Self {
        let CompactionRound { slices, clean_until, until, .. } = round;
        Self {
            round,
            keys: KeyMap::new(seed, until.since(*clean_until), key_bytes),
            removals: Removals::default(),
            new: slices.partition_point(|source| source.slice.end_offset <= *clean_until)..slices.len(),
            clean: 0..slices.partition_point(|source| source.slice.base_offset < *clean_until),
            batches: vec![0; slices.len()],
            first_new: None,
            until: *clean_until,
            tombstones: 0,
            expired: Vec::new(),
            has_undecided: false,
            loses_newest: false,
            ignores_strays: false,
        }
    }

    /// The slices of the next step; none at the end.
    pub(super) fn next_slices(&self) -> Option<&'a [SourceSlice]> {
        Some(&self.round.slices[self.next_step()]).filter(|slices| !slices.is_empty())
    }

    /// Reads the [next slices](Self::next_slices).
    ///
    /// # Errors
    /// Describes the first damaged slice.
    pub(super) fn step(&mut self, sources: &Sources) -> Result<(), String> {
        let step = self.next_step();
        if self.new.is_empty() {
            self.clean.start = step.end;
            return step
                .into_iter()
                .try_for_each(|index| self.read(index, sources, Self::add_clean).map(drop));
        }
        self.new.start = step.end;
        for index in step {
            if !self.read(index, sources, Self::add_new)? {
                self.new = 0..0;
                break;
            }
            self.until = self.until.max(self.round.slices[index].slice.end_offset.min(self.round.until));
        }
        Ok(())
    }

    /// Frees the map after the last step.
    pub(super) fn forget_keys(&mut self) {
        self.keys = KeyMap::new(0, 0, 0);
    }

    /// Removes the [expired](Self::expired) tombstones that are not needed.
    pub(super) fn settle_tombstones(&mut self) {
        for tombstone in std::mem::take(&mut self.expired) {
            self.has_undecided |= tombstone.is_needed.is_none();
            if tombstone.is_needed == Some(false) {
                self.removals.remove(tombstone.number);
            } else {
                self.tombstones += 1;
            }
        }
    }

    pub(super) fn finish(self) -> Findings {
        let CompactionRound { on, stamp, slices, clean_until, until, tombstones_until, boundaries, .. } =
            self.round;
        // Slices that are rewritten together have the same timestamp type, so a round can end before the new records. A slice
        // that was rewritten matches any type.
        let is_stuck = until <= clean_until && *tombstones_until == Offset::ZERO;
        let mut parts = Vec::new();
        let end = slices.partition_point(|source| source.slice.base_offset < self.until);
        let mut start = 0;
        while start < end {
            let rest = &slices[start..end];
            let passed = boundaries.partition_point(|boundary| *boundary < rest[0].slice.end_offset);
            let boundary = boundaries.get(passed).copied().unwrap_or(Offset::MAX);
            let length =
                group_length(&rest[..rest.partition_point(|source| source.slice.base_offset < boundary)]);
            let length = fitting(self.batches[start..start + length].iter().copied(), SOURCE_BATCHES_MAX);
            let group = &slices[start..start + length];
            if self.removals.count(group) > 0
                || is_stuck && group.iter().any(|source| !source.slice.rewritten)
            {
                parts.push(MergePart { on: *on, stamp: *stamp, slices: group.to_vec() });
            }
            start += length;
        }
        Findings {
            parts,
            removals: self.removals,
            clean_until: self.until,
            // Only a new mark repeats the search in a partition that gets no records.
            tombstones_until: if self.has_undecided { *clean_until } else { *tombstones_until },
            tombstones_left: self.tombstones > 0,
        }
    }

    fn next_step(&self) -> Range<usize> {
        let unread = if self.new.is_empty() { &self.clean } else { &self.new };
        let mut bytes = 0;
        let fitting = self.round.slices[unread.clone()].iter().take_while(|source| {
            bytes += source.slice.bytes.length;
            bytes <= STEP_BYTES_MAX
        });
        unread.start..unread.end.min(unread.start + fitting.count().max(1))
    }

    /// Passes the records of a slice with their numbers to `add`. Returns false if that has refused one.
    fn read(
        &mut self,
        index: usize,
        sources: &Sources,
        add: impl Fn(&mut Self, usize, Offset, &Record) -> bool,
    ) -> Result<bool, String> {
        let slice = &self.round.slices[index].slice;
        self.batches[index] = sources.batches(slice);
        let mut number = self.removals.first_number(slice);
        let mut is_added = true;
        let visit = |offset: Offset, record: &Record| {
            is_added = add(self, number, offset, record);
            if is_added && self.loses_newest && offset.0 % 7 == 3 {
                self.removals.remove(number);
            }
            number += usize::from(is_added);
            is_added
        };
        let read = sources.slice(slice).and_then(|content| for_each_record(slice, content.bytes, visit));
        read.map_err(|reason| in_slice(slice, &reason))?;
        self.removals.add_slice(slice, number);
        Ok(is_added)
    }

    /// Adds a key to the map, and removes its previous new record. Returns false if the round ends before this record.
    fn add_new(&mut self, number: usize, offset: Offset, record: &Record) -> bool {
        if offset < self.round.clean_until {
            return true;
        }
        self.until = self.until.max(offset.min(self.round.until));
        let first = *self.first_new.get_or_insert(number);
        if offset >= self.round.until || number - first >= KeyMap::RECORDS_MAX {
            return false;
        }
        let Some(key) = &record.key else { return true };

        let newest = Newest { number: number - first, is_tombstone: record.value.is_none() };
        match self.keys.insert(key, newest) {
            Err(MapFull) => return false,
            Ok(None) => {}
            Ok(Some(previous)) => {
                self.removals.remove(first + previous.number);
                self.tombstones -= u64::from(previous.is_tombstone);
            }
        }
        self.tombstones += u64::from(newest.is_tombstone);
        true
    }

    /// Removes a record if its key has a new one, or if it is an expired tombstone. Returns false at the end of the clean part.
    fn add_clean(&mut self, number: usize, offset: Offset, record: &Record) -> bool {
        if offset >= self.round.clean_until {
            return false;
        }
        let Some(key) = &record.key else { return true };

        let is_tombstone = record.value.is_none();
        let is_expired = is_tombstone && offset < self.round.tombstones_until;
        if self.keys.contains(key) || is_expired && (self.round.search.is_none() || self.ignores_strays) {
            self.removals.remove(number);
        } else if let Some(search) = self.round.search.as_ref().filter(|_| is_expired) {
            let partition = self.round.on.partition;
            self.expired.push(ExpiredTombstone::new(number, key, record, partition, search.partition_count));
        } else {
            self.tombstones += u64::from(is_tombstone);
        }
        true
    }
}

/// The number of slices, from the first on, that can become one slice, which also covers the holes between them; at least one.
pub(super) fn group_length(slices: &[SourceSlice]) -> usize {
    let mut bytes = 0;
    let fits = |slice: &&PlannedSlice| {
        bytes += slice.bytes.length;
        bytes <= limits::MERGED_BYTES_TARGET
            && slice.end_offset.since(slices[0].slice.base_offset) <= u64::from(u32::MAX)
    };
    slices
        .iter()
        .map(|source| &source.slice)
        .take(limits::MERGE_PART_SLICES_MAX)
        .take_while(fits)
        .count()
        .max(1)
}
