//! Segment objects: immutable, self-describing objects with record batches of many topic-partitions.
//!
//! ```text
//! ┌────────┬─────────┬─────────┬─────┬────────┬─────────┐
//! │ header │ slice 0 │ slice 1 │  …  │ footer │ trailer │
//! │  8 B   │ batches │ batches │     │        │  16 B   │
//! └────────┴─────────┴─────────┴─────┴────────┴─────────┘
//! ```
//!
//! Slices are contiguous and sorted by (topic id, partition), with at most one slice per partition. A slice is a
//! contiguous sequence of whole record batches, in the order in which their units were pushed. All numbers are
//! big-endian.
//!
//! Header, 8 bytes:
//!
//! | at | bytes | field |
//! |----|-------|-------|
//! | 0 | 6 | magic `CARNAX` |
//! | 6 | 2 | version = 1 |
//!
//! Footer: counts, then all slices, then all batches in the order of their position.
//!
//! | at | bytes | field |
//! |----|-------|-------|
//! | 0 | 4 | number of slices S |
//! | 4 | 4 | number of batches B |
//! | 8 | 44 · S | slices |
//! | 8 + 44 · S | 17 · B | batches |
//!
//! One slice, 44 bytes:
//!
//! | at | bytes | field |
//! |----|-------|-------|
//! | 0 | 16 | topic id |
//! | 16 | 4 | partition |
//! | 20 | 8 | position of the first byte in the object |
//! | 28 | 8 | length in bytes |
//! | 36 | 4 | number of batches |
//! | 40 | 4 | CRC32C of the slice |
//!
//! One batch, 17 bytes; its position is the sum of the preceding lengths:
//!
//! | at | bytes | field |
//! |----|-------|-------|
//! | 0 | 4 | length in bytes |
//! | 4 | 4 | number of offsets: `lastOffsetDelta + 1` |
//! | 8 | 8 | max timestamp |
//! | 16 | 1 | flags: bit 0 = encoded by a frontend (a merge can re-pack it); other bits are 0 |
//!
//! Trailer, the last 16 bytes:
//!
//! | at | bytes | field |
//! |----|-------|-------|
//! | 0 | 4 | length of the footer |
//! | 4 | 4 | CRC32C of the footer and its length |
//! | 8 | 8 | magic and version, same as in the header |
//!
//! A manifest can refer to part of a slice, because the bytes of rejected units remain unused in the object. Therefore
//! the footer has no offsets, and every lookup takes a byte range and the offset of its first record.

mod chunks;
mod footer;
mod layout;
mod slice;
#[cfg(test)]
mod tests;
mod view;
mod writer;

pub use chunks::{CHUNK_BYTES_MIN, JoinedChunks};
pub use footer::{Footer, SegmentError, SliceEntry};
pub use layout::{HEADER_BYTES, TRAILER_BYTES, VERSION};
pub use slice::{PlannedSlice, SourceSlice, UnitSlice};
pub use view::{BatchEntry, LocatedBatch, SliceView};
pub use writer::{PartitionBatches, SealedSegment, SegmentFull, SegmentWriter};
