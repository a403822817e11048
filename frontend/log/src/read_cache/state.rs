//! The entries of the read cache and the GETs in progress, without I/O.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use carnax_core::object_key::SegmentKey;
use carnax_core::offset::ByteRange;
use futures::future::{BoxFuture, Shared, WeakShared};

use super::buffers::Buffers;
use super::entries::{CacheKey, Entries, Piece, Purpose};
use super::{BLOCK_BYTES, CachedObject, GET_BLOCKS_MAX, ReadError, ReadFuture, ReaderKind};

#[derive(Default)]
pub(super) struct State {
    pub(super) entries: Entries,
    /// Bytes of the GETs that were sent.
    pub(super) receiving: u64,
    /// Bytes of the blocks that are being read, and that no reader has requested.
    reading_ahead: u64,
    /// Blocks that are being read.
    reading: BTreeMap<(SegmentKey, u64), ReadingBlock>,
    gets: u64,
    /// Ranges that are being read.
    pub(super) exact_gets: BTreeMap<CacheKey, WeakShared<ReadFuture>>,
    /// Inline slices that are being read.
    pub(super) inline_reads: BTreeMap<CacheKey, PendingSlice>,
}

struct ReadingBlock {
    get: u64,
    /// The first block of the GET.
    first: u64,
    bytes: u64,
    requested_by: Option<ReaderKind>,
    read: WeakShared<ReadFuture>,
}

/// The blocks of a GET.
#[derive(Debug, Clone)]
pub(super) struct PlannedGet {
    /// A number that identifies the GET.
    pub(super) id: u64,
    pub(super) key: SegmentKey,
    /// Size of the object.
    pub(super) size: u64,
    pub(super) blocks: Range<u64>,
    /// The blocks that were requested; the others are read ahead.
    pub(super) requested: Range<u64>,
}

/// Returns the bytes of each slice of a call; none for a slice that is gone.
pub(super) type CallFuture = BoxFuture<'static, Result<Arc<[Option<Bytes>]>, ReadError>>;

/// The call that reads a slice.
pub(super) struct PendingSlice {
    pub(super) call: WeakShared<CallFuture>,
    /// The position of the slice in the call.
    pub(super) index: usize,
}

impl std::fmt::Debug for State {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("State")
            .field("bytes", &self.entries.bytes())
            .field("reading", &self.reading.len())
            .finish_non_exhaustive()
    }
}

impl State {
    /// Joins the GET that is reading a block, if any. Returns the first block of the GET.
    pub(super) fn join(
        &mut self,
        key: SegmentKey,
        block: u64,
        kind: ReaderKind,
    ) -> Option<(u64, Shared<ReadFuture>)> {
        let reading = self.reading.get_mut(&(key, block))?;
        let read = reading.read.upgrade()?;
        if reading.requested_by.replace(kind).is_none() {
            self.reading_ahead -= reading.bytes;
        }
        Some((reading.first, read))
    }

    /// An object that is cached as a whole.
    pub(super) fn object(&self, key: SegmentKey) -> Option<&Buffers> {
        self.entries.get((key, Piece::Whole))
    }

    pub(super) fn block(&self, key: SegmentKey, block: u64) -> Option<&Buffers> {
        self.entries.get((key, Piece::Block(block)))
    }

    pub(super) fn is_missing(&self, key: SegmentKey, block: u64) -> bool {
        self.block(key, block).is_none() && !self.reading.contains_key(&(key, block))
    }

    /// Whether a range is cached, or in blocks that are being read.
    pub(super) fn has(&self, object: CachedObject, range: ByteRange) -> bool {
        self.object(object.key).is_some()
            || self.entries.covering_range(object.key, range).is_some()
            || !object.blocks(range).any(|block| self.is_missing(object.key, block))
    }

    /// Returns the start and the bytes of a [covering range](Entries::covering_range), and marks it as used.
    pub(super) fn touch_range(
        &mut self,
        key: SegmentKey,
        range: ByteRange,
        kind: ReaderKind,
    ) -> Option<(u64, Buffers)> {
        let ByteRange { start, length } = self.entries.covering_range(key, range)?;
        Some((start, self.entries.touch((key, Piece::Range { start, length }), kind)?))
    }

    /// Whether readers have requested at least half of an object, of which GETs read blocks.
    pub(super) fn is_mostly_requested(&self, CachedObject { key, size }: CachedObject) -> bool {
        self.entries.requested_blocks(key) * 2 >= size.div_ceil(BLOCK_BYTES)
    }

    /// Plans a GET of the missing block `block`. It includes the following missing blocks up to `requested_end`, and the
    /// missing blocks of `expected` around them, if no more than `ahead_max` bytes are then read ahead.
    ///
    /// If `requested_end` is not after `block`, everything is read ahead, and the GET can have no blocks.
    pub(super) fn plan_get(
        &mut self,
        CachedObject { key, size }: CachedObject,
        block: u64,
        requested_end: u64,
        expected: &Range<u64>,
        ahead_max: u64,
    ) -> PlannedGet {
        let group = if expected.is_empty() { block..block + GET_BLOCKS_MAX } else { group_of(block, size) };
        let is_missing = |block: &u64| self.is_missing(key, *block);
        let end_of_run = |end: u64| {
            let following = (block + 1..end.min(group.end)).take_while(is_missing);
            block + 1 + following.count() as u64
        };
        let requested = block..if requested_end > block { end_of_run(requested_end) } else { block };
        let preceding = (expected.start.max(group.start)..block).rev().take_while(is_missing);
        let mut blocks = block - preceding.count() as u64..end_of_run(expected.end).max(requested.end);
        let count = |range: &Range<u64>| range.end - range.start;
        if self.ahead_bytes() + (count(&blocks) - count(&requested)) * BLOCK_BYTES > ahead_max {
            blocks = requested.clone();
        }
        self.gets += 1;
        PlannedGet { id: self.gets, key, size, blocks, requested }
    }

    /// Registers a planned GET, so that other readers can join it.
    pub(super) fn start(&mut self, get: &PlannedGet, kind: ReaderKind, read: &WeakShared<ReadFuture>) {
        for block in get.blocks.clone() {
            let bytes = block_bytes(block, get.size);
            let requested_by = get.requested.contains(&block).then_some(kind);
            if requested_by.is_none() {
                self.reading_ahead += bytes;
            }
            let read = read.clone();
            let reading = ReadingBlock { get: get.id, first: get.blocks.start, bytes, requested_by, read };
            // A cancelled GET may not have ended yet.
            if let Some(cancelled) =
                self.reading.insert((get.key, block), reading).filter(|old| old.requested_by.is_none())
            {
                self.reading_ahead -= cancelled.bytes;
            }
        }
    }

    /// Ends a GET and caches its blocks. After a failure or a cancellation, there are none.
    pub(super) fn finish(&mut self, get: &PlannedGet, bytes: Vec<Buffers>) {
        let mut bytes = bytes.into_iter();
        for block in get.blocks.clone() {
            let key = (get.key, block);
            let mut purpose = Purpose::Recent;
            if self.reading.get(&key).is_some_and(|reading| reading.get == get.id)
                && let Some(reading) = self.reading.remove(&key)
            {
                purpose = reading.requested_by.map_or(Purpose::Ahead, Purpose::requested_by);
                if reading.requested_by.is_none() {
                    self.reading_ahead -= reading.bytes;
                }
            }
            if let Some(bytes) = bytes.next() {
                self.entries.insert((get.key, Piece::Block(block)), bytes, purpose);
            }
        }
    }

    /// The number of blocks that are being read, and the bytes that GETs receive and that were read ahead.
    #[cfg(test)]
    pub(super) fn counts(&self) -> (usize, u64, u64) {
        (self.reading.len(), self.receiving, self.ahead_bytes())
    }

    /// Bytes of blocks that were read, or are being read, before any reader requested them.
    pub(super) fn ahead_bytes(&self) -> u64 {
        self.reading_ahead + self.entries.ahead_bytes()
    }
}

/// Length of a block of an object of `size` bytes.
pub(super) fn block_bytes(block: u64, size: u64) -> u64 {
    BLOCK_BYTES.min(size.saturating_sub(block * BLOCK_BYTES))
}

/// The group of a block. An object is divided into equal groups of about [`GET_BLOCKS_MAX`] blocks, so that different
/// readers need the same GETs, and an object that is slightly larger than a group needs only one.
fn group_of(block: u64, size: u64) -> Range<u64> {
    let blocks = size.div_ceil(BLOCK_BYTES);
    let groups = ((blocks + GET_BLOCKS_MAX / 2 - 1) / GET_BLOCKS_MAX).max(1);
    let start = |group: u64| (group * blocks).div_ceil(groups);
    let group = block * groups / blocks.max(1);
    start(group)..start(group + 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn groups_cover_each_block_once_and_have_a_limited_size() {
        for blocks in 1..300 {
            let mut next = 0;
            while next < blocks {
                let group = group_of(next, blocks * BLOCK_BYTES - 1);
                assert_eq!(group.start, next, "{blocks} blocks");
                assert!(group.clone().all(|block| group_of(block, blocks * BLOCK_BYTES - 1) == group));
                assert!(group.end - group.start <= GET_BLOCKS_MAX * 3 / 2, "{group:?} of {blocks} blocks");
                next = group.end;
            }
            assert_eq!(next, blocks);
        }
        assert_eq!(group_of(8, 9 * BLOCK_BYTES), 0..9);
    }
}
