//! Tells a torn write from damage, by the bytes of a log file.
//!
//! A power failure leaves each sector of the last write either written or zero, and the file with any length. It changes no
//! other bytes. Only the first invalid record matters: the records after it belong to the same write if it is torn.
//!
//! Design: `docs/dev/design/node-storage.md`.

use std::io;
use std::ops::Range;

use raft_log::RaftLogRecord;
use raft_log::codeq::Decode;

use super::record::WalTypes;

type Record = RaftLogRecord<WalTypes>;

/// Larger sectors and pages are multiples of this.
const SECTOR_BYTES: usize = 512;
/// Each record begins with its type, a small number of four bytes.
const LEADING_ZEROS: usize = 3;
/// The length in the record of an entry, after the type, the log id, the version and the kind.
const LENGTH_FIELD: Range<usize> = 30..34;

/// What follows the valid records of a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Tail {
    Empty,
    /// The beginning of a record, and then nothing or only zeros.
    Cut,
    /// A record with a sector of zeros, and data after that.
    Hole,
    /// A record that no interrupted write can leave.
    Changed,
}

/// Returns the number of bytes in the valid records at the start of a file, and what follows them.
pub(super) fn scan(file: &[u8]) -> (usize, Tail) {
    let mut rest = file;
    while !rest.is_empty() {
        let start = file.len() - rest.len();
        if let Err(error) = Record::decode(&mut rest) {
            let end = (error.kind() != io::ErrorKind::UnexpectedEof).then(|| file.len() - rest.len());
            return (start, classify(file, start, end));
        }
    }
    (file.len(), Tail::Empty)
}

/// The decoder has refused the record at `start` after reading up to `end`; none if it needed more than the file has.
fn classify(file: &[u8], start: usize, end: Option<usize>) -> Tail {
    let written = file.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
    match end {
        None if has_flipped_length(&file[start..]) => Tail::Changed,
        None => Tail::Cut,
        Some(end) if written < end => Tail::Cut,
        Some(end) if has_empty_sector(file, start..end) => Tail::Hole,
        Some(_) => Tail::Changed,
    }
}

/// In the first sector, the bytes before the record may belong to an earlier write.
fn has_empty_sector(file: &[u8], record: Range<usize>) -> bool {
    (record.start / SECTOR_BYTES..record.end.div_ceil(SECTOR_BYTES)).any(|sector| {
        let start = (sector * SECTOR_BYTES).max(record.start);
        let end = ((sector + 1) * SECTOR_BYTES).min(file.len());
        end > record.start + LEADING_ZEROS && file[start..end].iter().all(|byte| *byte == 0)
    })
}

/// Whether a record only seems incomplete: its checksum matches when one bit of its length is cleared.
fn has_flipped_length(record: &[u8]) -> bool {
    let Some(&[a, b, c, d]) = record.get(LENGTH_FIELD) else { return false };
    let length = u32::from_be_bytes([a, b, c, d]);
    (0..u32::BITS).filter(|bit| length & (1 << bit) != 0).any(|bit| {
        let head = [&record[..LENGTH_FIELD.start], &(length ^ (1_u32 << bit)).to_be_bytes()[..]].concat();
        Record::decode(io::Read::chain(&head[..], &record[LENGTH_FIELD.end..])).is_ok()
    })
}
