//! Segments: the objects of the log, with the number of slices that refer to each.
//!
//! Inside the state, segments have consecutive numbers in the order of their commits. A slice needs eight bytes for
//! such a number instead of 16 for an id, and the table has no unused rows.
//!
//! Design: `docs/dev/design/garbage-collection.md`.

use std::sync::Arc;
use std::time::Duration;

pub(crate) use carnax_core::id::SegmentNumber;
use carnax_core::id::{Incarnation, LogIndex, SegmentId, TopicPartition};
use carnax_core::object_key::SegmentKey;
use carnax_core::time::Timestamp;
use imbl::{OrdMap, OrdSet};

use crate::feature_level::FeatureLevel;
use crate::log::inline::{InlineSegment, InlineSegments};

/// An object that live slices refer to.
///
/// Packed, since the 16-byte alignment of the id would cost 8 bytes per row, and there may be as many rows as slices.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(C, packed(8))]
pub(crate) struct Segment {
    pub(crate) id: SegmentId,
    pub(crate) incarnation: Incarnation,
    /// Log time of its commit. The records of a rewritten segment are older: each slice knows their append time.
    pub(crate) append_time: Timestamp,
    /// Length of the object in bytes.
    pub(crate) size: u32,
    /// Number of live slices, at least 1.
    pub(crate) live: u32,
}

/// An object without live slices, to be deleted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct DeadSegment {
    pub(crate) id: SegmentId,
    pub(crate) incarnation: Incarnation,
    pub(crate) size: u32,
    /// Log time at which it died; the log index is in the key.
    pub(crate) died: Timestamp,
}

/// The position in the log at which a command is applied.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Moment {
    pub(crate) index: LogIndex,
    pub(crate) time: Timestamp,
    /// The level of the entry, or from level 14 on that of the cluster if it is higher. The effect of an entry never changes,
    /// so rules of higher levels do not apply to it.
    pub(crate) level: FeatureLevel,
}

#[derive(Debug, Clone)]
pub(crate) struct Segments {
    chunks: OrdMap<u64, Arc<Chunk>>,
    /// The number of the next segment.
    next: u64,
    /// Number of segments with live slices.
    live: u64,
    /// Segments that a merge or a key compaction wrote, live or dead, with their partition if the object contains only
    /// one. A separate table, since these segments are few.
    rewritten: OrdMap<SegmentNumber, Option<TopicPartition>>,
    /// The objects of segments that are not in the object store yet.
    inline: InlineSegments,
    /// In order of death.
    dead: OrdMap<(LogIndex, SegmentNumber), DeadSegment>,
    /// Committed segments whose ids would still be accepted, to refuse a second commit.
    recent: OrdSet<SegmentId>,
    /// Segments with older ids are refused, even if the commit deadline was extended since: they may have been deleted
    /// as orphans under the shorter deadline.
    closed_before: Timestamp,
}

impl Default for Segments {
    fn default() -> Self {
        Self {
            chunks: OrdMap::new(),
            next: 0,
            live: 0,
            rewritten: OrdMap::new(),
            inline: InlineSegments::default(),
            dead: OrdMap::new(),
            recent: OrdSet::new(),
            closed_before: Timestamp::MIN,
        }
    }
}

/// The live segments of 64 consecutive numbers.
#[derive(Debug, Clone, Default)]
struct Chunk {
    /// Bit `n` is set if the segment with the `n`th number is live.
    present: u64,
    segments: Vec<Segment>,
    /// The segments whose objects contain records that no slice serves, with the time since when, in order of numbers.
    partly_dead: Vec<(SegmentNumber, Timestamp)>,
}

impl Segments {
    pub(crate) fn live_count(&self) -> u64 {
        self.live
    }

    pub(crate) fn dead(&self) -> &OrdMap<(LogIndex, SegmentNumber), DeadSegment> {
        &self.dead
    }

    pub(crate) fn rewritten(&self) -> &OrdMap<SegmentNumber, Option<TopicPartition>> {
        &self.rewritten
    }

    /// The segments whose objects are in the state instead of the object store.
    pub(crate) fn inline(&self) -> &InlineSegments {
        &self.inline
    }

    /// A live segment with the key of its object.
    pub(crate) fn object(&self, number: SegmentNumber) -> Option<(SegmentKey, &Segment)> {
        let segment = self.get(number)?;
        Some((self.key(number, segment.incarnation, segment.id), segment))
    }

    /// The object key of a segment, live or dead.
    pub(crate) fn key(
        &self,
        number: SegmentNumber,
        incarnation: Incarnation,
        segment: SegmentId,
    ) -> SegmentKey {
        let merged = self.rewritten.get(&number).copied().flatten();
        SegmentKey { incarnation, segment, merged }
    }

    pub(crate) fn recent(&self) -> &OrdSet<SegmentId> {
        &self.recent
    }

    pub(crate) fn next_number(&self) -> SegmentNumber {
        SegmentNumber(self.next)
    }

    pub(crate) fn get(&self, number: SegmentNumber) -> Option<&Segment> {
        let chunk = self.chunks.get(&(number.0 / 64))?;
        chunk.contains(number).then(|| chunk.segments.get(chunk.index_of(number)))?
    }

    /// All live segments, in order of numbers.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (SegmentNumber, &Segment)> {
        self.iter_from(SegmentNumber(0))
    }

    /// Live segments from a number on, in order.
    pub(crate) fn iter_from(&self, first: SegmentNumber) -> impl Iterator<Item = (SegmentNumber, &Segment)> {
        let chunks = self.chunks.range(first.0 / 64..);
        let all = chunks.flat_map(|(chunk_number, chunk)| {
            let numbers = (0..64).filter(|bit| chunk.present & (1 << bit) != 0);
            numbers.map(move |bit| SegmentNumber(chunk_number * 64 + bit)).zip(&chunk.segments)
        });
        all.skip_while(move |(number, _)| *number < first)
    }

    /// The earliest id time with which a segment can still be committed.
    pub(crate) fn open_from(&self, log_time: Timestamp, deadline: Duration) -> Timestamp {
        log_time.saturating_sub(deadline).max(self.closed_before)
    }

    pub(crate) fn closed_before(&self) -> Timestamp {
        self.closed_before
    }

    /// Refuses segments with older ids from now on.
    pub(crate) fn close_before(&mut self, time: Timestamp) {
        self.closed_before = self.closed_before.max(time);
    }

    /// Records a committed segment in `recent`.
    pub(crate) fn remember(&mut self, id: SegmentId, log_time: Timestamp, deadline: Duration) {
        self.forget_old(log_time, deadline);
        self.recent.insert(id);
    }

    /// Removes the segments from `recent` whose ids are too old to be committed again.
    pub(crate) fn forget_old(&mut self, log_time: Timestamp, deadline: Duration) {
        let oldest = self.open_from(log_time, deadline);
        while self.recent.get_min().is_some_and(|id| id.time() < oldest) {
            self.recent.remove_min();
        }
    }

    /// The ids of live segments that were committed between two times, both inclusive.
    pub(crate) fn committed_between(
        &self,
        first: Timestamp,
        last: Timestamp,
    ) -> impl Iterator<Item = SegmentId> {
        // Append times increase with the numbers: binary search for the first chunk.
        let mut low = 0;
        let mut high = self.next / 64 + 1;
        while low < high {
            let middle = low + (high - low) / 2;
            let chunk = self.chunks.range(middle..).next().and_then(|(_, chunk)| chunk.segments.last());
            if chunk.is_some_and(|segment| segment.append_time < first) {
                low = middle + 1;
            } else {
                high = middle;
            }
        }
        let segments = self.chunks.range(low..).flat_map(|(_, chunk)| &chunk.segments);
        segments.take_while(move |segment| segment.append_time <= last).map(|segment| segment.id)
    }

    /// Adds a segment with the next number. A segment without live slices is dead at once.
    pub(crate) fn insert(&mut self, segment: Segment, at: Moment) {
        let number = self.next_number();
        self.next = self.next.saturating_add(1);
        if segment.live > 0 {
            self.add_live(number, segment);
        } else {
            self.add_dead(number, &segment, at);
        }
    }

    /// Adds a segment with the next number whose object is in the state. Without live slices, it is not stored.
    pub(crate) fn insert_inline(&mut self, segment: Segment, inline: InlineSegment) {
        let number = self.next_number();
        self.next = self.next.saturating_add(1);
        if segment.live > 0 {
            self.add_live(number, segment);
            self.inline.insert(number, inline);
        }
    }

    /// Records that a merge or a key compaction wrote the next segment, and its partition if there is only one.
    pub(crate) fn mark_next_rewritten(&mut self, only: Option<TopicPartition>) {
        self.rewritten.insert(self.next_number(), only);
    }

    /// Removes a dead segment after its object was deleted; returns whether it existed.
    pub(crate) fn forget_dead(&mut self, died_at: LogIndex, number: SegmentNumber) -> bool {
        let known = self.dead.remove(&(died_at, number)).is_some();
        if known {
            self.rewritten.remove(&number);
        }
        known
    }

    /// Removes a live segment that moves to a manifest page.
    pub(crate) fn remove_live(&mut self, number: SegmentNumber) {
        self.take_live(number);
        self.rewritten.remove(&number);
    }

    /// Removes one live slice of a segment. Without live slices, an inline segment is removed, and any other one is dead.
    pub(crate) fn drop_slice(&mut self, number: SegmentNumber, at: Moment) {
        let Some(chunk) = self.chunks.get_mut(&(number.0 / 64)) else { return };
        let chunk = Arc::make_mut(chunk);
        if !chunk.contains(number) {
            return;
        }
        let index = chunk.index_of(number);
        let Some(segment) = chunk.segments.get_mut(index) else { return };
        segment.live = segment.live.saturating_sub(1);
        if segment.live > 0 {
            // This applies to merges too: the copy that it leaves behind would outlast a later deletion of the records.
            if at.level >= FeatureLevel::ERASURE {
                chunk.mark_partly_dead(number, at.time);
            }
            return;
        }
        if let Some(segment) = self.take_live(number)
            && !self.inline.remove(number)
        {
            self.add_dead(number, &segment, at);
        }
    }

    fn take_live(&mut self, number: SegmentNumber) -> Option<Segment> {
        let chunk = Arc::make_mut(self.chunks.get_mut(&(number.0 / 64))?);
        if !chunk.contains(number) {
            return None;
        }
        let segment = chunk.segments.remove(chunk.index_of(number));
        chunk.present &= !bit(number);
        chunk.partly_dead.retain(|(other, _)| *other != number);
        if chunk.segments.is_empty() {
            self.chunks.remove(&(number.0 / 64));
        }
        self.live = self.live.saturating_sub(1);
        Some(segment)
    }

    /// The number must be higher than that of all live segments.
    fn add_live(&mut self, number: SegmentNumber, segment: Segment) {
        let chunk = Arc::make_mut(self.chunks.entry(number.0 / 64).or_default());
        if chunk.segments.len() == chunk.segments.capacity() {
            chunk.segments.reserve_exact(16);
        }
        chunk.segments.push(segment);
        chunk.present |= bit(number);
        self.live = self.live.saturating_add(1);
    }

    fn add_dead(&mut self, number: SegmentNumber, segment: &Segment, at: Moment) {
        let Segment { id, incarnation, size, .. } = *segment;
        self.dead.insert((at.index, number), DeadSegment { id, incarnation, size, died: at.time });
    }
}

/// Live segments with dead bytes, from feature level 13 on.
impl Segments {
    /// In order of numbers, with the time since when they have dead bytes.
    pub(crate) fn partly_dead(&self) -> impl Iterator<Item = (SegmentNumber, Timestamp)> {
        self.chunks.values().flat_map(|chunk| chunk.partly_dead.iter().copied())
    }

    pub(crate) fn partly_dead_since(&self, number: SegmentNumber) -> Option<Timestamp> {
        let chunk = self.chunks.get(&(number.0 / 64))?;
        chunk.partly_dead.iter().find(|(other, _)| *other == number).map(|(_, since)| *since)
    }

    /// Marks all segments but those that were written for one partition.
    pub(crate) fn mark_shared_partly_dead(&mut self, since: Timestamp) {
        for index in self.chunks.keys().copied().collect::<Vec<_>>() {
            let Some(chunk) = self.chunks.get_mut(&index).map(Arc::make_mut) else { continue };
            let live =
                (index * 64..(index + 1) * 64).map(SegmentNumber).filter(|number| chunk.contains(*number));
            let shared = live.filter(|number| self.rewritten.get(number).is_none_or(Option::is_none));
            let mut marks = Vec::with_capacity(chunk.segments.len());
            marks.extend(shared.map(|number| (number, since)));
            chunk.partly_dead = marks;
        }
    }

    /// Keeps an earlier time, and ignores a segment that is not live.
    pub(crate) fn mark_partly_dead(&mut self, number: SegmentNumber, since: Timestamp) {
        if let Some(chunk) = self.chunks.get_mut(&(number.0 / 64)).filter(|chunk| chunk.contains(number)) {
            Arc::make_mut(chunk).mark_partly_dead(number, since);
        }
    }
}

/// Reading from a snapshot.
impl Segments {
    pub(crate) fn restore_next(&mut self, next: u64) {
        self.next = next;
    }

    /// Adds a live segment; returns whether it is in order. Numbers must increase and be lower than the next number.
    pub(crate) fn restore_live(&mut self, number: SegmentNumber, segment: Segment) -> bool {
        let last = self.chunks.get_max().map(|(chunk_number, chunk)| {
            chunk_number.saturating_mul(64) + u64::from(63 - chunk.present.leading_zeros().min(63))
        });
        let last_time = self.chunks.get_max().and_then(|(_, chunk)| chunk.segments.last());
        let is_valid = last.is_none_or(|last| last < number.0)
            && number.0 < self.next
            && last_time.is_none_or(|last| last.append_time <= segment.append_time)
            && segment.live > 0;
        if is_valid {
            self.add_live(number, segment);
        }
        is_valid
    }

    pub(crate) fn restore_dead(&mut self, died_at: LogIndex, number: SegmentNumber, segment: DeadSegment) {
        self.dead.insert((died_at, number), segment);
    }

    pub(crate) fn restore_rewritten(&mut self, number: SegmentNumber, only: Option<TopicPartition>) -> bool {
        number < self.next_number() && self.rewritten.insert(number, only).is_none()
    }

    /// Returns whether the segment did not have an object yet.
    pub(crate) fn restore_inline(&mut self, number: SegmentNumber, segment: InlineSegment) -> bool {
        self.inline.insert(number, segment)
    }

    pub(crate) fn restore_recent(&mut self, id: SegmentId) {
        self.recent.insert(id);
    }
}

impl Chunk {
    fn mark_partly_dead(&mut self, number: SegmentNumber, since: Timestamp) {
        match self.partly_dead.binary_search_by_key(&number, |(other, _)| *other) {
            Ok(index) => self.partly_dead[index].1 = self.partly_dead[index].1.min(since),
            Err(index) => self.partly_dead.insert(index, (number, since)),
        }
    }

    fn contains(&self, number: SegmentNumber) -> bool {
        self.present & bit(number) != 0
    }

    /// The index in `segments`: the number of live segments with lower numbers.
    fn index_of(&self, number: SegmentNumber) -> usize {
        (self.present & (bit(number) - 1)).count_ones() as usize
    }
}

fn bit(number: SegmentNumber) -> u64 {
    1 << (number.0 % 64)
}
