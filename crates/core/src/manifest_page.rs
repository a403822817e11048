//! Manifest pages: immutable objects that hold the metadata of old slices of one partition, so that the metadata nodes
//! need not keep it in memory.
//!
//! All numbers are big-endian.
//!
//! | at | bytes | field |
//! |----|-------|-------|
//! | 0 | 8 | magic `CARNAXMP` |
//! | 8 | 4 | version: 2 if there are holes between the slices, otherwise 1 |
//! | 12 | 16 | topic id |
//! | 28 | 4 | partition |
//! | 32 | 4 | number of slices, at least 1 |
//! | 36 | 64 · n | slices, sorted by offset |
//! | 36 + 64 · n | 4 | CRC32C of all preceding bytes |
//!
//! One slice, 64 bytes:
//!
//! | at | bytes | field |
//! |----|-------|-------|
//! | 0 | 16 | segment id; the object is under `merged` for this partition |
//! | 16 | 8 | incarnation of the segment |
//! | 24 | 8 | size of the segment |
//! | 32 | 4 | position of the first byte in the segment |
//! | 36 | 4 | length in bytes |
//! | 40 | 8 | offset of the first record |
//! | 48 | 8 | largest record timestamp |
//! | 56 | 4 | number of offsets |
//! | 60 | 4 | 0 |
//!
//! The batches of these slices already have their final timestamps, so the page has no append times.

use bytes::Buf;

use crate::checksum;
use crate::id::{Incarnation, PartitionIndex, SegmentId, TopicId, TopicPartition};
use crate::limits;
use crate::object_key::SegmentKey;
use crate::offset::{ByteRange, Offset};
use crate::segment::PlannedSlice;
use crate::time::Timestamp;

const MAGIC: [u8; 8] = *b"CARNAXMP";
const VERSION: u32 = 1;
/// The version of pages with holes. Only aborted transactions leave holes.
const VERSION_WITH_HOLES: u32 = 2;
const HEADER_BYTES: usize = 36;
const SLICE_BYTES: usize = 64;
const CHECKSUM_BYTES: usize = 4;

/// The metadata of old slices of a partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ManifestPage {
    on: TopicPartition,
    slices: Vec<PlannedSlice>,
}

/// An invalid or unsupported manifest page.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ManifestPageError {
    /// The object is not a manifest page, or is truncated.
    #[error("not a manifest page: {problem}")]
    NotAPage {
        /// The reason.
        problem: &'static str,
    },
    /// The format version is not supported.
    #[error("unsupported manifest page version {version}, expected {VERSION} or {VERSION_WITH_HOLES}")]
    UnknownVersion {
        /// The version of the object.
        version: u32,
    },
    /// The checksum does not match.
    #[error("manifest page checksum mismatch: expected {stored:08x}, actual {computed:08x}")]
    Checksum {
        /// The stored checksum.
        stored: u32,
        /// CRC32C of the actual bytes.
        computed: u32,
    },
    /// The slices are inconsistent.
    #[error("inconsistent manifest page: {problem}")]
    Inconsistent {
        /// The reason.
        problem: &'static str,
    },
}

impl ManifestPage {
    /// Creates a page from slices in offset order.
    ///
    /// # Errors
    /// There are no slices, too many, or gaps between them; a slice is not from a merged object of this partition; or a
    /// value is out of range.
    pub fn new(on: TopicPartition, slices: Vec<PlannedSlice>) -> Result<Self, ManifestPageError> {
        let page = Self::with_holes(on, slices)?;
        if page.has_holes() {
            return Err(ManifestPageError::Inconsistent { problem: "gap between slices" });
        }
        Ok(page)
    }

    /// Like [`new`](Self::new), but there may be offsets without a slice between the slices.
    ///
    /// # Errors
    /// The slices overlap, or one of the other errors of [`new`](Self::new).
    pub fn with_holes(on: TopicPartition, slices: Vec<PlannedSlice>) -> Result<Self, ManifestPageError> {
        let inconsistent = |problem| Err(ManifestPageError::Inconsistent { problem });
        if !(1..=limits::PAGE_SLICES_MAX).contains(&slices.len()) {
            return inconsistent("invalid number of slices");
        }
        for slice in &slices {
            let inside = slice.bytes.end().is_some_and(|end| end <= slice.segment_size);
            if slice.segment.merged != Some(on) || !slice.rewritten {
                return inconsistent("a slice is not from a merged object of the partition");
            }
            if slice.segment_size > limits::SEGMENT_BYTES_MAX || !inside || slice.bytes.length == 0 {
                return inconsistent("a slice exceeds its object");
            }
            let records = slice.end_offset.0.checked_sub(slice.base_offset.0);
            if records.is_none_or(|records| records == 0 || records > u64::from(u32::MAX)) {
                return inconsistent("invalid number of offsets in a slice");
            }
        }
        if slices.windows(2).any(|pair| pair[0].end_offset > pair[1].base_offset) {
            return inconsistent("overlapping slices");
        }
        Ok(Self { on, slices })
    }

    /// The partition of the slices.
    pub fn on(&self) -> TopicPartition {
        self.on
    }

    /// The slices in offset order, at least one. Their append times are not stored: [`Timestamp::EPOCH`].
    pub fn slices(&self) -> &[PlannedSlice] {
        &self.slices
    }

    /// Encodes the page deterministically.
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(HEADER_BYTES + self.slices.len() * SLICE_BYTES + CHECKSUM_BYTES);
        bytes.extend_from_slice(&MAGIC);
        bytes.extend_from_slice(&self.version().to_be_bytes());
        bytes.extend_from_slice(&self.on.topic.to_bytes());
        bytes.extend_from_slice(&self.on.partition.0.to_be_bytes());
        bytes.extend_from_slice(&narrow(self.slices.len() as u64).to_be_bytes());
        for slice in &self.slices {
            bytes.extend_from_slice(&slice.segment.segment.to_bytes());
            bytes.extend_from_slice(&slice.segment.incarnation.0.to_be_bytes());
            bytes.extend_from_slice(&slice.segment_size.to_be_bytes());
            bytes.extend_from_slice(&narrow(slice.bytes.start).to_be_bytes());
            bytes.extend_from_slice(&narrow(slice.bytes.length).to_be_bytes());
            bytes.extend_from_slice(&slice.base_offset.0.to_be_bytes());
            bytes.extend_from_slice(&slice.max_timestamp.millis().to_be_bytes());
            bytes.extend_from_slice(&narrow(slice.end_offset.since(slice.base_offset)).to_be_bytes());
            bytes.extend_from_slice(&[0; 4]);
        }
        let checksum = checksum::crc32c(&bytes);
        bytes.extend_from_slice(&checksum.to_be_bytes());
        bytes
    }

    /// Decodes a page. Allocates according to the actual size, not according to the count in the header.
    ///
    /// # Errors
    /// See [`ManifestPageError`].
    pub fn decode(bytes: &[u8]) -> Result<Self, ManifestPageError> {
        let invalid = |problem| ManifestPageError::NotAPage { problem };
        let (content, checksum) =
            bytes.split_last_chunk::<CHECKSUM_BYTES>().ok_or_else(|| invalid("too short"))?;
        let (mut header, mut rows) =
            content.split_at_checked(HEADER_BYTES).ok_or_else(|| invalid("too short"))?;
        if header[..MAGIC.len()] != MAGIC {
            return Err(invalid("wrong magic"));
        }
        header.advance(MAGIC.len());
        let version = header.get_u32();
        if version != VERSION && version != VERSION_WITH_HOLES {
            return Err(ManifestPageError::UnknownVersion { version });
        }
        let stored = u32::from_be_bytes(*checksum);
        let computed = checksum::crc32c(content);
        if stored != computed {
            return Err(ManifestPageError::Checksum { stored, computed });
        }
        let topic = TopicId::from_bytes(header.get_u128().to_be_bytes());
        let on = TopicPartition { topic, partition: PartitionIndex(header.get_u32()) };
        let count = usize::try_from(header.get_u32()).unwrap_or(usize::MAX);
        if count.checked_mul(SLICE_BYTES) != Some(rows.len()) {
            return Err(invalid("length does not match the slice count"));
        }
        let mut slices = Vec::with_capacity(count);
        while !rows.is_empty() {
            slices.push(read_slice(on, &mut rows)?);
        }
        let page = Self::with_holes(on, slices)?;
        if page.version() != version {
            return Err(ManifestPageError::Inconsistent {
                problem: "gaps between slices do not match the version",
            });
        }
        Ok(page)
    }

    /// Size of a page with the given number of slices.
    pub fn object_bytes(slices: usize) -> u64 {
        (HEADER_BYTES + slices * SLICE_BYTES + CHECKSUM_BYTES) as u64
    }

    fn has_holes(&self) -> bool {
        self.slices.windows(2).any(|pair| pair[0].end_offset != pair[1].base_offset)
    }

    fn version(&self) -> u32 {
        if self.has_holes() { VERSION_WITH_HOLES } else { VERSION }
    }
}

/// Reads one slice from the front of `rows`.
fn read_slice(on: TopicPartition, rows: &mut &[u8]) -> Result<PlannedSlice, ManifestPageError> {
    let segment = SegmentId::from_bytes(rows.get_u128().to_be_bytes());
    let incarnation = Incarnation(rows.get_u64());
    let segment_size = rows.get_u64();
    let bytes = ByteRange { start: rows.get_u32().into(), length: rows.get_u32().into() };
    let base_offset = Offset(rows.get_u64());
    let max_timestamp = Timestamp::from_millis(rows.get_i64());
    let end_offset = base_offset.checked_add(rows.get_u32().into());
    if rows.get_u32() != 0 {
        return Err(ManifestPageError::Inconsistent { problem: "reserved bytes of a slice are not 0" });
    }
    Ok(PlannedSlice {
        timestamp_type: None,
        segment: SegmentKey { incarnation, segment, merged: Some(on) },
        segment_size,
        bytes,
        base_offset,
        end_offset: end_offset.ok_or(ManifestPageError::Inconsistent { problem: "offset out of range" })?,
        max_timestamp,
        append_time: Timestamp::EPOCH,
        rewritten: true,
    })
}

fn narrow(number: u64) -> u32 {
    u32::try_from(number).expect("checked by ManifestPage::new")
}
