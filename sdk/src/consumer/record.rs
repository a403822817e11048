//! Records as consumers return them.

use std::time::SystemTime;

use bytes::Bytes;
use carnax_core::id::PartitionIndex;
use carnax_core::offset::Offset;
use carnax_core::record::Header;
use carnax_core::time::Timestamp;
use carnax_core::topic::TopicName;
use serde::Deserialize;

use crate::record::decode_json;
use crate::time::TimestampExt;

/// A record with its position.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConsumedRecord {
    /// The topic.
    pub topic: TopicName,
    /// The partition.
    pub partition: PartitionIndex,
    /// The offset in the partition.
    pub offset: Offset,
    /// The timestamp of the producer, or the append time if the topic is configured so.
    pub timestamp: Timestamp,
    /// The key. A missing key differs from an empty one.
    pub key: Option<Bytes>,
    /// The value, or none for a tombstone.
    pub value: Option<Bytes>,
    /// The headers in the order of the producer. Keys can repeat.
    pub headers: Vec<Header>,
}

impl ConsumedRecord {
    /// Decodes the value as JSON. A tombstone counts as `null`, so an `Option` accepts it.
    ///
    /// # Errors
    /// The value is not JSON of this type.
    pub fn json<'a, T: Deserialize<'a>>(&'a self) -> serde_json::Result<T> {
        decode_json(self.value.as_deref())
    }

    /// Returns the timestamp.
    pub fn time(&self) -> SystemTime {
        self.timestamp.to_system_time()
    }
}
