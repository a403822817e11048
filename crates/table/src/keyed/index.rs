//! The key index of a data file. It lies between the last row group and the footer, where Parquet readers ignore it. So it
//! is copied, erased and deleted with the rows.
//!
//! | part | bytes for each row, in order of the hashes, big-endian |
//! |--|--|
//! | prefixes | 4: the start of the hash |
//! | entries | 8: the rest of the hash; 4: the [`RowId`] |
//!
//! A row without a key has the hash 0. The prefixes show which few entries a lookup must read.
//!
//! Design: `docs/dev/design/keyed-tables.md`.
#![allow(clippy::cast_possible_truncation, reason = "hashes are cut, and a file has fewer than 2^31 rows")]

use std::ops::Range;

use carnax_core::offset::ByteRange;
use carnax_core::record::key_hash;
use serde::{Deserialize, Serialize};

const PREFIX_BYTES: usize = 4;
const ENTRY_BYTES: usize = 12;
/// Entries that one request reads.
const SPAN_ENTRIES_MAX: usize = 10_000;

/// 96 bits of the hash of a key.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct KeyHash([u32; 3]);

/// Which records have the same key.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum KeyKind {
    /// Keys with the same bytes in one partition, as in key compaction.
    #[default]
    Bytes,
    /// Keys with the same [identity](crate::Record::identity) in any partition.
    Decoded,
}

/// Twice the position of a row in its file, plus 1 if it has `_error`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct RowId(u32);

/// Where a data file has its index.
#[derive(Debug, Clone, Copy)]
pub struct KeyIndex {
    pub(crate) start: u64,
    pub(crate) rows: u64,
}

/// Rows of a new file that were copied from another one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Copied {
    /// The path of the old file.
    pub source: String,
    /// The old and the new id of each row.
    pub rows: Vec<(RowId, RowId)>,
}

impl KeyHash {
    /// The hash for [`KeyKind::Bytes`].
    pub fn in_partition(partition: u32, key: &[u8]) -> Self {
        Self::seeded(0, &[&partition.to_be_bytes(), key].concat())
    }

    pub(super) fn leading_bits(self) -> u64 {
        (u64::from(self.0[0]) << 32) | u64::from(self.0[1])
    }

    /// `key` is the identity if keys are decoded.
    pub(crate) fn of(kind: KeyKind, partition: u32, key: &[u8]) -> Self {
        match kind {
            KeyKind::Bytes => Self::in_partition(partition, key),
            KeyKind::Decoded => Self::of_identity(key),
        }
    }

    pub(crate) fn of_identity(identity: &[u8]) -> Self {
        Self::seeded(u32::MAX, identity)
    }

    fn seeded(seed: u32, bytes: &[u8]) -> Self {
        let hash = key_hash(seed.into(), bytes);
        Self([(hash >> 64) as u32, (hash >> 32) as u32, hash as u32])
    }
}

impl RowId {
    pub(crate) fn new(position: u64, has_error: bool) -> Self {
        Self(((position as u32) << 1) | u32::from(has_error))
    }

    /// The position in its file.
    pub fn position(self) -> u64 {
        (self.0 >> 1).into()
    }

    /// Whether its `_error` is set.
    pub fn has_error(self) -> bool {
        self.0 & 1 == 1
    }
}

impl KeyIndex {
    /// Its size for each row.
    pub(crate) const ROW_BYTES: usize = PREFIX_BYTES + ENTRY_BYTES;

    pub(crate) fn encode(mut entries: Vec<(KeyHash, RowId)>) -> Vec<u8> {
        entries.sort_unstable();
        let mut bytes = Vec::with_capacity(entries.len() * Self::ROW_BYTES);
        bytes.extend(entries.iter().flat_map(|(KeyHash([prefix, ..]), _)| prefix.to_be_bytes()));
        for (KeyHash([_, middle, last]), RowId(row)) in entries {
            bytes.extend([middle, last, row].map(u32::to_be_bytes).as_flattened());
        }
        bytes
    }

    /// The bytes of all prefixes.
    pub fn prefixes(self) -> ByteRange {
        ByteRange { start: self.start, length: self.rows.saturating_mul(PREFIX_BYTES as u64) }
    }

    /// The bytes of some entries.
    pub fn entries(self, span: &Range<usize>) -> ByteRange {
        let first = self.prefixes().end().unwrap_or(u64::MAX);
        ByteRange {
            start: first.saturating_add((span.start * ENTRY_BYTES) as u64),
            length: (span.len() * ENTRY_BYTES) as u64,
        }
    }

    /// The entries that may have one of the sorted `keys`.
    pub fn spans(prefixes: &[u8], keys: &[KeyHash]) -> Vec<Range<usize>> {
        let mut spans: Vec<Range<usize>> = Vec::new();
        for index in candidates(prefixes, keys) {
            match spans.last_mut() {
                Some(last) if index - last.start < SPAN_ENTRIES_MAX => last.end = index + 1,
                _ => spans.push(index..index + 1),
            }
        }
        spans
    }

    /// The rows of the sorted `keys` in the `entries` of a span.
    pub fn find(
        prefixes: &[u8],
        span: &Range<usize>,
        entries: &[u8],
        keys: &[KeyHash],
    ) -> Vec<(RowId, KeyHash)> {
        let prefixes = &prefixes[span.start * PREFIX_BYTES..span.end * PREFIX_BYTES];
        let entry =
            |index| decode(&prefixes[index * PREFIX_BYTES..], entries.get(index * ENTRY_BYTES..)?).next();
        let listed = candidates(prefixes, keys).into_iter().filter_map(entry);
        listed.filter(|(_, key)| keys.binary_search(key).is_ok()).collect()
    }

    /// The key of each row of a whole file, by position.
    pub(crate) fn keys(self, file: &[u8]) -> Option<Vec<KeyHash>> {
        let part = |range: ByteRange| file.get(range.start as usize..range.end()? as usize);
        let (prefixes, entries) = (part(self.prefixes())?, part(self.entries(&(0..self.rows as usize)))?);
        let mut keys = vec![KeyHash::default(); self.rows as usize];
        for (row, key) in decode(prefixes, entries) {
            *keys.get_mut(row.position() as usize)? = key;
        }
        Some(keys)
    }
}

/// The positions of the prefixes of sorted `keys`.
fn candidates(prefixes: &[u8], mut keys: &[KeyHash]) -> Vec<usize> {
    let prefixes = prefixes.as_chunks().0;
    let (mut found, mut next) = (Vec::new(), 0);
    while let (Some(prefix), Some(KeyHash([wanted, ..]))) = (prefixes.get(next), keys.first()) {
        let prefix = u32::from_be_bytes(*prefix);
        if prefix > *wanted {
            keys = &keys[keys.partition_point(|key| key.0[0] < prefix)..];
        } else {
            found.extend((prefix == *wanted).then_some(next));
            next += 1 + prefixes[next + 1..].partition_point(|later| u32::from_be_bytes(*later) < *wanted);
        }
    }
    found
}

fn decode(prefixes: &[u8], entries: &[u8]) -> impl Iterator<Item = (RowId, KeyHash)> {
    let entries: &[[[u8; 4]; 3]] = entries.as_chunks().0.as_chunks().0;
    prefixes.as_chunks().0.iter().zip(entries).map(|(prefix, entry)| {
        let [middle, last, row] = entry.map(u32::from_be_bytes);
        (RowId(row), KeyHash([u32::from_be_bytes(*prefix), middle, last]))
    })
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn keys_that_differ_in_two_bytes_have_different_hashes_in_all_partitions() {
        for length in 1..=17 {
            let mut keys = BTreeSet::new();
            for (position, digits) in
                (0..length).flat_map(|position| (0..16).map(move |digits| (position, digits)))
            {
                let mut key = vec![b'0'; length];
                key[0] += digits / 4;
                key[position] += digits % 4;
                keys.extend((0..8).map(|partition| (partition, key.clone())));
            }
            let hashes: BTreeSet<_> =
                keys.iter().map(|(partition, key)| KeyHash::in_partition(*partition, key)).collect();
            assert_eq!(hashes.len(), keys.len(), "{length} bytes");
        }
    }

    #[test]
    fn keys_with_equal_prefixes_are_told_apart_also_at_the_end_of_a_span() {
        let row = |n: u32| (RowId::new(n.into(), n.is_multiple_of(2)), KeyHash([n / 3 * 2, 0, n]));
        let index = KeyIndex { start: 0, rows: 25_000 };
        let file = KeyIndex::encode((0..25_000).rev().map(row).map(|(id, key)| (key, id)).collect());
        let part = |range: ByteRange| &file[range.start as usize..][..range.length as usize];
        let expected = [0, 9_999, 10_001, 24_999].map(row);
        let mut keys =
            [&expected.map(|(_, key)| key)[..], &[KeyHash([2, 1, 3]), KeyHash([5, 0, 0])]].concat();
        keys.sort_unstable();

        let prefixes = part(index.prefixes());
        let spans = KeyIndex::spans(prefixes, &keys);
        assert_eq!(spans, [0..10_000, 10_000..10_002, 24_999..25_000]);
        let found =
            spans.iter().flat_map(|span| KeyIndex::find(prefixes, span, part(index.entries(span)), &keys));
        assert_eq!(found.collect::<Vec<_>>(), expected);
        assert_eq!(index.keys(&file[1..]), None);
    }
}
