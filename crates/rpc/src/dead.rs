//! The deletion of objects without references, after a grace period for readers.

use carnax_core::id::{LogIndex, PageId, SegmentNumber};
use carnax_core::object_key::{PageKey, SegmentKey};
use serde::{Deserialize, Serialize};

/// Returns objects that can be deleted (linearizable read).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FindDead {
    /// Maximum number of objects, 1 to [`FIND_DEAD_MAX`](carnax_core::limits::FIND_DEAD_MAX).
    pub limit: u32,
}

/// Objects without references whose grace period has passed and whose death is in the log archive, if there is one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeadObjects {
    /// The objects, in order of death.
    pub objects: Vec<DeadObject>,
    /// The manifest pages, in order of death.
    #[serde(default)]
    pub pages: Vec<DeadPage>,
    /// Number of all dead objects, including those that cannot be deleted yet.
    pub dead: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeadObject {
    /// The log index at which the object died.
    pub died_at: LogIndex,
    pub number: SegmentNumber,
    /// The object key.
    pub key: SegmentKey,
    /// Size of the object in bytes.
    pub size: u64,
}

/// Removes deleted objects from the list of dead objects. Idempotent.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForgetDead {
    /// The deleted objects (log index of the death, segment number). At most
    /// [`FIND_DEAD_MAX`](carnax_core::limits::FIND_DEAD_MAX).
    pub objects: Vec<(LogIndex, SegmentNumber)>,
    /// The deleted manifest pages; the objects that their slices refer to were deleted, too.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub pages: Vec<(LogIndex, PageId)>,
}

/// The reply to [`ForgetDead`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeadForgotten {
    /// Number of objects that were removed from the list.
    pub forgotten: u64,
    /// Number of remaining dead objects.
    pub dead: u64,
}

/// A dead manifest page. All objects that its slices refer to are deleted with it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeadPage {
    /// The log index at which the page died.
    pub died_at: LogIndex,
    /// The object key.
    pub key: PageKey,
    /// Size of the page in bytes.
    pub size: u64,
    /// Whether the page was part of the log; if not, its slices belong to the log and are kept.
    pub owns_slices: bool,
}

calls! {
    made by Frontends:
    FindDead => DeadObjects;
    ForgetDead => DeadForgotten;
}
