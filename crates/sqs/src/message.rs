//! Messages, requests and results.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use carnax_core::time::Timestamp;

use crate::attribute::Attribute;

/// A message to send.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct OutgoingMessage {
    /// Identifies the message within its batch: 1 to 80 characters of `A-Z a-z 0-9 - _`, unique.
    pub id: String,
    /// The text; not empty, only characters that are allowed in XML 1.0.
    pub body: String,
    /// The message group. Messages of a group are delivered in order, to one receiver at a time. Required for FIFO
    /// queues.
    pub group: Option<String>,
    /// The deduplication id. A FIFO queue accepts but does not deliver a message with an id of the last five minutes.
    /// Required for FIFO queues and not allowed for others. Content-based deduplication is not used, because two events
    /// can have equal bodies.
    pub deduplication: Option<String>,
    pub attributes: BTreeMap<String, Attribute>,
    /// The system attribute `AWSTraceHeader`, the only one that a sender can set. It counts towards no limit.
    pub trace_header: Option<String>,
}

impl OutgoingMessage {
    /// The size that counts towards [`BATCH_BYTES_MAX`](crate::BATCH_BYTES_MAX).
    pub fn bytes(&self) -> usize {
        let attributes = self.attributes.iter();
        self.body.len() + attributes.map(|(name, attribute)| name.len() + attribute.size()).sum::<usize>()
    }
}

/// The result of sending a message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Sent {
    /// The message id assigned by the queue.
    pub message_id: String,
    /// The position in the order of the group; only for FIFO queues.
    pub sequence: Option<u128>,
}

/// The parameters of a receive call.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Receive {
    /// Maximum number of messages, 1 to 10.
    pub messages_max: usize,
    /// Maximum wait for the first message, at most 20 s; rounded up to whole seconds.
    pub wait: Duration,
    /// Visibility timeout of the received messages, at most 12 h; rounded up to whole seconds.
    pub visibility: Duration,
}

/// Identifies one delivery of a message. Required to delete the message or to extend its visibility timeout.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Receipt(String);

impl Receipt {
    /// Creates a receipt from the text returned by a queue.
    pub fn new(text: impl Into<String>) -> Self {
        Self(text.into())
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for Receipt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// A delivery of a message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReceivedMessage {
    /// The message id assigned by the queue, the same for all deliveries.
    pub id: String,
    /// The receipt of this delivery.
    pub receipt: Receipt,
    pub body: String,
    pub attributes: BTreeMap<String, Attribute>,
    /// The system attribute `AWSTraceHeader`.
    pub trace_header: Option<String>,
    pub group: Option<String>,
    /// The position in the order of the group, which can exceed 2⁶⁴; only for FIFO queues.
    pub sequence: Option<u128>,
    /// Time at which the queue accepted the message, by the queue's clock.
    pub sent: Timestamp,
    /// Number of deliveries, including this one.
    pub receive_count: u32,
}
