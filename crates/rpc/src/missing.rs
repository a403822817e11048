//! The list of missing objects that a restore leaves in the bucket, and that frontends read for the status of the cluster.

use std::fmt;

use carnax_core::id::{Incarnation, PartitionIndex, TopicId};
use carnax_core::offset::Offset;
use carnax_core::topic::TopicName;
use serde::{Deserialize, Serialize};

/// A JSON document. It exists only if objects were missing.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MissingObjects {
    /// The version of all documents of the cluster.
    pub format_version: u32,
    /// At most [`Self::LISTED_MAX`]. An object is listed once for each of its slices.
    pub objects: Vec<MissingObject>,
    /// Whether the list is incomplete.
    pub more: bool,
}

/// A segment, manifest page or table file that cannot be read.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MissingObject {
    /// The key of the object.
    pub key: String,
    /// The affected topic.
    pub topic: TopicName,
    /// Its id.
    pub topic_id: TopicId,
    /// None for a table file.
    pub records: Option<MissingRecords>,
    /// The size of the damaged object under this key; none if there was no object.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub damaged_size: Option<u64>,
}

/// The offsets `from..to` of a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct MissingRecords {
    /// The partition.
    pub partition: PartitionIndex,
    /// The first offset.
    pub from: Offset,
    /// One past the last offset.
    pub to: Offset,
}

impl MissingObjects {
    /// The maximum length of the list.
    pub const LISTED_MAX: usize = 10_000;
    /// The maximum size of the document.
    pub const BYTES_MAX: u64 = 1_024 * Self::LISTED_MAX as u64;
    /// The start of the keys of these documents.
    pub const KEY_PREFIX: &str = "cluster/missing-";

    /// The key of the document for the incarnation that the restore has created.
    pub fn key(incarnation: Incarnation) -> String {
        format!("{}{incarnation}.json", Self::KEY_PREFIX)
    }
}

impl fmt::Display for MissingObject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { key, topic, .. } = self;
        match self.records {
            Some(MissingRecords { partition, from, to }) => {
                write!(f, "{topic}/{partition} offsets {from} to {to} ({key})")
            }
            None => write!(f, "table {topic} ({key})"),
        }
    }
}
