//! The default partitioner for keyed records, compatible with Kafka's Java clients.

use crate::id::PartitionIndex;
use crate::offset::Offset;
use crate::record::Header;

/// The header of a tombstone that moves its key to another partition. The value is `PARTITION:OFFSET`.
pub const MOVED_TO_HEADER: &str = "carnax-moved-to";

/// The partition of a key: `murmur2(key) & 0x7fffffff % partition_count`.
///
/// # Panics
/// If `partition_count` is 0.
pub fn partition_of(key: &[u8], partition_count: u32) -> PartitionIndex {
    assert!(partition_count > 0, "a topic has at least one partition");
    PartitionIndex((murmur2(key) & 0x7fff_ffff) % partition_count)
}

/// The offset from which on the records of a partition are newer than a tombstone elsewhere, if [its header](MOVED_TO_HEADER)
/// names that partition.
pub fn moved_to(tombstone: &[Header], partition: PartitionIndex) -> Option<Offset> {
    let header = tombstone.iter().find(|header| header.key == MOVED_TO_HEADER.as_bytes())?;
    let (named, offset) = parse_moved_to(header.value.as_deref()?)?;
    (named == partition).then_some(offset)
}

/// Parses the value of [that header](MOVED_TO_HEADER), such as `3:41`.
pub fn parse_moved_to(value: &[u8]) -> Option<(PartitionIndex, Offset)> {
    let text = std::str::from_utf8(value).ok().filter(|text| !text.contains('+'))?;
    let (partition, offset) = text.split_once(':')?;
    let index: u32 = partition.parse().ok().filter(|index: &u32| index.to_string() == partition)?;
    Some((PartitionIndex(index), Offset(offset.parse().ok()?)))
}

/// Austin Appleby's MurmurHash2 (32 bits, little-endian) with the seed of Kafka's clients.
pub fn murmur2(key: &[u8]) -> u32 {
    const SEED: u32 = 0x9747_b28c;
    const M: u32 = 0x5bd1_e995;
    // The algorithm mixes in the length modulo 2³².
    let [a, b, c, d, ..] = (key.len() as u64).to_le_bytes();
    let mut hash = SEED ^ u32::from_le_bytes([a, b, c, d]);
    let (words, rest) = key.as_chunks();
    for word in words {
        let mut k = u32::from_le_bytes(*word).wrapping_mul(M);
        k = (k ^ (k >> 24)).wrapping_mul(M);
        hash = hash.wrapping_mul(M) ^ k;
    }
    if !rest.is_empty() {
        let mut last = [0; 4];
        last[..rest.len()].copy_from_slice(rest);
        hash = (hash ^ u32::from_le_bytes(last)).wrapping_mul(M);
    }
    hash = (hash ^ (hash >> 13)).wrapping_mul(M);
    hash ^ (hash >> 15)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_valid_header_for_the_partition_moves_a_key() {
        for (value, expected) in
            [("1:42", Some(42)), ("2:42", None), ("11:42", None), ("1:", None), ("1:+2", None), ("42", None)]
        {
            let header = Header { key: MOVED_TO_HEADER.into(), value: Some(value.into()) };
            assert_eq!(moved_to(&[header], PartitionIndex(1)), expected.map(Offset), "{value}");
        }
    }

    /// Values from Kafka's `UtilsTest.testMurmur2`, and others computed with its clients.
    #[test]
    fn hashes_match_kafka() {
        for (key, hash) in [
            ("21", -973_932_308),
            ("foobar", -790_332_482),
            ("a-little-bit-long-string", -985_981_536),
            ("a-little-bit-longer-string", -1_486_304_829),
            ("lkjh234lh9fiuh90y23oiuhsafujhadof229phr9h19h89h8", -58_897_971),
            ("abc", 479_470_107),
            ("", 275_646_681),
            ("string-f-24-chars-length", 124_730_809),
            ("string-fo-25-chars-length", 1_269_511_650),
            ("string-foo-26-chars-length", 119_165_628),
        ] {
            assert_eq!(murmur2(key.as_bytes()).cast_signed(), hash, "{key}");
        }
    }

    #[test]
    fn the_sign_bit_of_a_hash_is_cleared() {
        let hash = i64::from(murmur2(b"21").cast_signed());
        assert!(hash < 0);
        assert_eq!(i64::from(partition_of(b"21", 12).0), (hash + (1 << 31)) % 12);
        assert_eq!(partition_of(b"", 1), PartitionIndex(0));
    }
}
