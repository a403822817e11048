//! Lists of all objects known to the metadata nodes, used to compare them with the bucket.

use carnax_core::id::{Incarnation, LogIndex, SegmentNumber, TopicPartition};
use carnax_core::object_key::SegmentKey;
use carnax_core::offset::{ByteRange, Offset};
use carnax_core::time::Timestamp;
use serde::{Deserialize, Serialize};

use crate::{DeadObject, DeadPage, PlannedPage};

/// Lists the manifests of live segments (linearizable read).
///
/// With slices, each page takes time proportional to the number of slices in the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListManifests {
    /// The first segment number.
    pub from: SegmentNumber,
    /// Maximum number of segments and slices per page, 1 to [`MANIFEST_ROWS_MAX`](carnax_core::limits::MANIFEST_ROWS_MAX). A
    /// page has at least one segment if there is one.
    pub rows: u32,
    /// Whether to return the slices that refer to the segments.
    pub slices: bool,
}

/// A consistent page of live segments.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ManifestList {
    pub log_time: Timestamp,
    /// The current incarnation.
    pub incarnation: Incarnation,
    /// Manifests in order of their segment numbers.
    pub manifests: Vec<Manifest>,
    /// The start of the next page; `None` on the last page.
    pub next: Option<SegmentNumber>,
    /// The number of the next segment to be committed.
    pub end: SegmentNumber,
}

/// The metadata of a live segment.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Manifest {
    pub number: SegmentNumber,
    /// The object key.
    pub key: SegmentKey,
    /// Size of the object in bytes.
    pub size: u64,
    /// Whether a merge or key compaction wrote the segment: its batches have their final offsets.
    pub rewritten: bool,
    /// The slices in order of partition and offset; empty unless requested.
    pub slices: Vec<ManifestSlice>,
}

/// A slice of a segment.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ManifestSlice {
    pub on: TopicPartition,
    /// The position in the object.
    pub bytes: ByteRange,
    /// Offset of the first record.
    pub base_offset: Offset,
    /// One past the last offset.
    pub end_offset: Offset,
    /// Largest record timestamp.
    pub max_timestamp: Timestamp,
}

/// Lists dead objects, including those that cannot be deleted yet (linearizable read).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListDead {
    /// Log index of the death and number of the last object of the previous page.
    pub after: Option<(LogIndex, SegmentNumber)>,
    /// Page size, 1 to [`MANIFEST_ROWS_MAX`](carnax_core::limits::MANIFEST_ROWS_MAX).
    pub limit: u32,
}

/// Dead objects, in order of death.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeadList {
    /// The objects; they can be already deleted from the bucket.
    pub objects: Vec<DeadObject>,
    /// Whether there are more objects.
    pub more: bool,
    /// All dead manifest pages; only in the first reply of a list.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub pages: Vec<DeadPage>,
}

/// Lists live manifest pages (linearizable read).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListPages {
    /// The partition and first offset of the last page of the previous reply.
    pub after: Option<(TopicPartition, Offset)>,
    /// Maximum number of pages, 1 to [`MANIFEST_ROWS_MAX`](carnax_core::limits::MANIFEST_ROWS_MAX).
    pub limit: u32,
}

/// Live manifest pages, in order of partition and offset.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PageList {
    pub pages: Vec<ListedPage>,
    /// Whether there are more pages.
    pub more: bool,
}

/// A live manifest page.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListedPage {
    /// The page object.
    pub page: PlannedPage,
    /// The first offset of the first slice.
    pub base_offset: Offset,
    /// One past the last offset of the last slice.
    pub end_offset: Offset,
    /// Number of slices.
    pub slices: u32,
}

calls! {
    made by Frontends:
    ListManifests => ManifestList;
    ListDead => DeadList;
    ListPages => PageList;
}
