//! How a frontend tells the bucket of its cluster from a copy: it looks for a mark that the leader has just written.
//!
//! Design: `docs/dev/design/bucket-identity.md`.

use serde::{Deserialize, Serialize};

/// The key of the [`Marks`].
pub const MARKS: &str = "cluster/marks.json";

/// Makes the leader write a new mark, and the identity of its bucket if that is missing.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MarkBucket {
    /// A node whose bucket has this location and endpoint writes nothing, and need not lead.
    pub unless_at: Option<String>,
}

/// The reply to [`MarkBucket`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BucketMarked {
    /// The location of the leader's bucket, with its endpoint.
    pub location: String,
    /// A random number that was first written after the request had arrived.
    pub mark: Option<u64>,
}

/// The document with the last marks.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Marks {
    pub format_version: u32,
    /// Newest first.
    pub marks: Vec<u64>,
}

calls! {
    made by Frontends:
    MarkBucket => BucketMarked;
}
