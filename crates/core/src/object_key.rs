//! Keys of the objects in the bucket.
//!
//! ```text
//! cluster/bootstrap.json                                   written once, by the node that bootstraps the cluster
//! cluster/incarnation                                      the current incarnation; updated by compare-and-swap
//! <incarnation>/segments/<two hex digits of hash>/<ULID>   segments of frontends, and merges of several partitions
//! <incarnation>/merged/<topic id>/<partition>/<ULID>       merges of one partition
//! <incarnation>/manifests/<topic id>/<partition>/<ULID>    manifest pages: old slices of a partition
//! <incarnation>/archive/<first>-<last>                     the Raft log from index `first` to `last`
//! <incarnation>/archive/off-<term>-<applied>               marks that a leader deletes objects without an archive
//! <incarnation>/snapshots/<last>                           the index of a snapshot
//! <incarnation>/snapshot-parts/<last>-<attempt>/<part>     the state after entry `last`, in parts
//! tables/<table id>/data/<ULID>.parquet                    rows of a table
//! tables/<table id>/metadata/<ULID>.avro                   its manifests and manifest lists
//! tables/<table id>/metadata/<n>-<UUID>.metadata.json      its version `n`; with a ULID below feature level 15
//! ```
//!
//! The two hex digits spread the load over S3 prefixes; the age of an object can be read from its ULID.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::checksum;
use crate::id::{Incarnation, PageId, PartitionIndex, SegmentId, TopicPartition};

mod backup;
mod table;

pub use backup::{ArchiveKey, BackupOffKey, SnapshotKey, SnapshotPartKey};
pub use table::{TABLES, TableVersion, parse_table_file, table_folder, table_metadata};

/// The bootstrap document.
pub const BOOTSTRAP: &str = "cluster/bootstrap.json";
/// The document with the current incarnation.
pub const INCARNATION: &str = "cluster/incarnation";
/// The document with the key that servers without certificates prove to each other.
pub const SERVER_KEY: &str = "cluster/server-key.json";

/// Number of prefixes over which segments are spread.
pub const SEGMENT_FOLDERS: u32 = 256;

/// The prefix of the segments in one of the [`SEGMENT_FOLDERS`].
pub fn segment_folder(incarnation: Incarnation, folder: u32) -> String {
    format!("{incarnation}/segments/{folder:02x}/")
}

/// The prefix of all merged objects.
pub fn merged_folder(incarnation: Incarnation) -> String {
    format!("{incarnation}/merged/")
}

/// The prefix of the merged objects of one partition.
pub fn merged_partition_folder(incarnation: Incarnation, on: TopicPartition) -> String {
    let TopicPartition { topic, partition } = on;
    format!("{}{topic}/{partition}/", merged_folder(incarnation))
}

/// The prefix of all manifest pages.
pub fn page_folder(incarnation: Incarnation) -> String {
    format!("{incarnation}/manifests/")
}

/// The key of a manifest page.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct PageKey {
    /// The incarnation under which the object was written.
    pub incarnation: Incarnation,
    /// The partition of its slices.
    pub on: TopicPartition,
    pub page: PageId,
}

impl fmt::Display for PageKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let TopicPartition { topic, partition } = self.on;
        write!(f, "{}{topic}/{partition}/{}", page_folder(self.incarnation), self.page)
    }
}

impl FromStr for PageKey {
    type Err = InvalidSegmentKey;

    fn from_str(text: &str) -> Result<Self, InvalidSegmentKey> {
        let parse = || {
            let parts: Vec<&str> = text.splitn(6, '/').collect();
            let [incarnation, "manifests", topic, partition, page] = parts[..] else { return None };
            let partition = PartitionIndex(partition.parse().ok()?);
            let on = TopicPartition { topic: topic.parse().ok()?, partition };
            Some(Self { incarnation: Incarnation(incarnation.parse().ok()?), on, page: page.parse().ok()? })
        };
        let key = parse().filter(|key| key.to_string() == text);
        key.ok_or_else(|| InvalidSegmentKey(text.chars().take(300).collect()))
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct SegmentKey {
    /// The incarnation under which the object was written.
    pub incarnation: Incarnation,
    pub segment: SegmentId,
    /// The partition of a merged object that holds only one; otherwise none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub merged: Option<TopicPartition>,
}

/// An invalid segment or manifest page key.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("invalid segment key: {0:?}")]
pub struct InvalidSegmentKey(String);

/// An invalid key of an archive or snapshot object.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("invalid object key: {0:?}")]
pub struct InvalidKey(String);

impl InvalidKey {
    /// Parses a key and rejects any spelling but the canonical one.
    fn parse_canonical<T: fmt::Display>(text: &str, parse: impl FnOnce() -> Option<T>) -> Result<T, Self> {
        let key = parse().filter(|key| key.to_string() == text);
        key.ok_or_else(|| Self(text.chars().take(300).collect()))
    }
}

impl SegmentKey {
    /// The key of a segment written by a frontend.
    pub fn appended(incarnation: Incarnation, segment: SegmentId) -> Self {
        Self { incarnation, segment, merged: None }
    }

    /// The key of an object written by a merge or key compaction of the given partitions.
    pub fn rewritten(
        incarnation: Incarnation,
        segment: SegmentId,
        mut parts: impl Iterator<Item = TopicPartition>,
    ) -> Self {
        let only = parts.next().filter(|_| parts.next().is_none());
        Self { incarnation, segment, merged: only }
    }
}

impl fmt::Display for SegmentKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.merged {
            None => {
                let folder = checksum::crc32c(&self.segment.to_bytes()) % SEGMENT_FOLDERS;
                write!(f, "{}{}", segment_folder(self.incarnation, folder), self.segment)
            }
            Some(on) => {
                write!(f, "{}{}", merged_partition_folder(self.incarnation, on), self.segment)
            }
        }
    }
}

impl FromStr for SegmentKey {
    type Err = InvalidSegmentKey;

    fn from_str(text: &str) -> Result<Self, InvalidSegmentKey> {
        let key = parse(text).filter(|key| key.to_string() == text);
        key.ok_or_else(|| InvalidSegmentKey(text.chars().take(300).collect()))
    }
}

fn parse(text: &str) -> Option<SegmentKey> {
    let parts: Vec<&str> = text.splitn(6, '/').collect();
    let incarnation = Incarnation(parts.first()?.parse().ok()?);
    match parts[1..] {
        ["segments", _, segment] => Some(SegmentKey::appended(incarnation, segment.parse().ok()?)),
        ["merged", topic, partition, segment] => {
            let partition = PartitionIndex(partition.parse().ok()?);
            let merged = Some(TopicPartition { topic: topic.parse().ok()?, partition });
            Some(SegmentKey { incarnation, segment: segment.parse().ok()?, merged })
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::id::{PartitionIndex, TopicId};
    use crate::time::Timestamp;

    #[test]
    fn only_the_canonical_spelling_of_a_key_is_accepted() {
        let segment = SegmentId::from_parts(Timestamp::from_millis(1_700_000_000_000), 42);
        let topic = TopicId::from_parts(Timestamp::from_millis(1_600_000_000_000), 7);
        let appended = SegmentKey::appended(Incarnation(1), segment);
        assert_eq!(appended.to_string(), "1/segments/2f/01HF7YAT00000000000000001A");
        let merged = Some(TopicPartition { topic, partition: PartitionIndex(3) });
        for key in [appended, SegmentKey { merged, ..appended }] {
            assert_eq!(key.to_string().parse(), Ok(key));
        }
        for wrong in [
            "",
            "1",
            "1/segments/00/01HF7YAT00000000000000001A",
            "01/segments/2f/01HF7YAT00000000000000001A",
            "x/y/z",
        ] {
            assert!(wrong.parse::<SegmentKey>().is_err(), "{wrong}");
        }
    }
}
