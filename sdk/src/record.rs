//! Records to append, and the types of their positions and times.

use std::time::{Duration, SystemTime};

use bytes::Bytes;
use carnax_core::json_record::ParsedRecord;
use carnax_core::record::DELIVER_AT_HEADER;
use serde::{Deserialize, Serialize};

pub use carnax_core::id::PartitionIndex;
pub use carnax_core::offset::Offset;
pub use carnax_core::record::{Compression, Header};
pub use carnax_core::time::Timestamp;

pub use crate::time::TimestampExt;

/// A record to append.
///
/// ```
/// use std::time::Duration;
///
/// use carnax::record::{PartitionIndex, Record};
///
/// let reminder = Record::json(&["ada", "bob"])?.deliver_after(Duration::from_secs(3_600));
/// let keyed = Record::new(r#"{"delay":12}"#).with_key("UA").with_header("source", "radar");
/// let tombstone = Record::tombstone("UA");
/// let with_partition = Record::new("to partition 3").to_partition(PartitionIndex(3));
/// # let _ = (reminder, keyed, tombstone, with_partition);
/// # Ok::<(), serde_json::Error>(())
/// ```
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Record {
    pub(crate) key: Option<Bytes>,
    pub(crate) value: Option<Bytes>,
    pub(crate) headers: Vec<Header>,
    pub(crate) timestamp: Option<Timestamp>,
    pub(crate) partition: Option<PartitionIndex>,
    /// Becomes a header when the record is sent, because the clock belongs to the client.
    pub(crate) delay: Option<Duration>,
}

impl Record {
    /// Creates a record without a key. The producer selects its partition.
    pub fn new(value: impl Into<Bytes>) -> Self {
        Self { value: Some(value.into()), ..Self::default() }
    }

    /// Creates a record without a key, whose value is JSON. `None` becomes the value `null`, and not a tombstone.
    ///
    /// # Errors
    /// The value has no form in JSON, such as a map whose keys are structs.
    pub fn json<T: Serialize + ?Sized>(value: &T) -> serde_json::Result<Self> {
        serde_json::to_vec(value).map(Self::new)
    }

    /// Creates a record without a value, which deletes the key in a topic with key compaction.
    pub fn tombstone(key: impl Into<Bytes>) -> Self {
        Self { key: Some(key.into()), ..Self::default() }
    }

    /// Sets the key, which determines the partition. Records with the same key are stored in order.
    #[must_use]
    pub fn with_key(mut self, key: impl Into<Bytes>) -> Self {
        self.key = Some(key.into());
        self
    }

    /// Adds a header. Keys can repeat.
    #[must_use]
    pub fn with_header(mut self, key: impl Into<Bytes>, value: impl Into<Bytes>) -> Self {
        self.headers.push(Header { key: key.into(), value: Some(value.into()) });
        self
    }

    /// Sets the timestamp (default: the time of the call to `send`).
    #[must_use]
    pub fn with_time(self, time: SystemTime) -> Self {
        self.with_timestamp(Timestamp::from_system_time(time))
    }

    /// Like [`with_time`](Self::with_time), with a timestamp such as that of another record.
    #[must_use]
    pub fn with_timestamp(mut self, timestamp: Timestamp) -> Self {
        self.timestamp = Some(timestamp);
        self
    }

    /// Schedules the record: queues deliver it no earlier than this, at most a year ahead. Other readers get it at once.
    /// If the cluster is too old to schedule, the append fails.
    #[must_use]
    pub fn deliver_at_time(self, time: SystemTime) -> Self {
        self.deliver_at(Timestamp::from_system_time(time))
    }

    /// Like [`deliver_at_time`](Self::deliver_at_time), counted from the call to `send`.
    #[must_use]
    pub fn deliver_after(mut self, delay: Duration) -> Self {
        self.delay = Some(delay);
        self
    }

    /// Like [`deliver_at_time`](Self::deliver_at_time), with a timestamp.
    #[must_use]
    pub fn deliver_at(mut self, time: Timestamp) -> Self {
        self.delay = None;
        self.headers.retain(|header| header.key != DELIVER_AT_HEADER);
        self.with_header(DELIVER_AT_HEADER, time.millis().to_string())
    }

    /// Replaces a delay by its time of delivery.
    pub(crate) fn start_delay(&mut self, now: impl FnOnce() -> Timestamp) {
        if let Some(delay) = self.delay {
            *self = std::mem::take(self).deliver_at(now().saturating_add(delay));
        }
    }

    /// Sets the partition, regardless of the key.
    #[must_use]
    pub fn to_partition(mut self, partition: PartitionIndex) -> Self {
        self.partition = Some(partition);
        self
    }
}

impl From<ParsedRecord> for Record {
    fn from(ParsedRecord { partition, timestamp, key, value, headers }: ParsedRecord) -> Self {
        Self { key, value, headers, timestamp, partition, delay: None }
    }
}

pub(crate) fn decode_json<'a, T: Deserialize<'a>>(value: Option<&'a [u8]>) -> serde_json::Result<T> {
    serde_json::from_slice(value.unwrap_or(b"null"))
}
