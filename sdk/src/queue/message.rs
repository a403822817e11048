//! The contents of a message as Rust values.

use std::time::SystemTime;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use carnax_core::http::ReceivedMessage;
use carnax_core::id::{MessageId, PartitionIndex, TopicId, TopicPartition};
use carnax_core::offset::Offset;
use serde::Deserialize;

use crate::append::TEST_RECEIPT;
use crate::time::TimestampExt;

/// The bytes of a receipt before the name of its queue.
const RECEIPT_FIXED_BYTES: usize = 37;

/// Gives a [`ReceivedMessage`] its id, and the methods of a [`ConsumedRecord`](crate::consumer::ConsumedRecord).
pub trait MessageExt {
    /// Returns the id that the append has returned for this job. None only if the receipt is not from a server.
    fn id(&self) -> Option<MessageId>;

    /// The same as [`ReceivedMessage::json`], which needs no trait.
    ///
    /// # Errors
    /// The value is not JSON of this type.
    fn json<'a, T: Deserialize<'a>>(&'a self) -> serde_json::Result<T>;

    /// Returns the timestamp.
    fn time(&self) -> SystemTime;
}

impl MessageExt for ReceivedMessage {
    // Programs construct this struct, so it cannot gain the field `id`. Each receipt begins with a version and the topic id.
    fn id(&self) -> Option<MessageId> {
        if self.receipt == TEST_RECEIPT {
            return Some(message_id([0; 16], self.partition, self.offset));
        }
        let receipt = URL_SAFE_NO_PAD.decode(&self.receipt).ok()?;
        let topic = *receipt.strip_prefix(&[1])?.first_chunk()?;
        Some(first_record(&receipt).unwrap_or(message_id(topic, self.partition, self.offset)))
    }

    fn json<'a, T: Deserialize<'a>>(&'a self) -> serde_json::Result<T> {
        ReceivedMessage::json(self)
    }

    fn time(&self) -> SystemTime {
        self.timestamp.to_system_time()
    }
}

/// The id in the receipt of a redriven job. It has 28 bytes, between a byte that no queue name has and the checksum.
fn first_record(receipt: &[u8]) -> Option<MessageId> {
    let (_, tail) = receipt.get(RECEIPT_FIXED_BYTES..)?.split_last_chunk::<33>()?;
    let (topic, rest) = tail.strip_prefix(&[255])?.split_first_chunk()?;
    let (partition, rest) = rest.split_first_chunk()?;
    let offset = Offset(u64::from_be_bytes(*rest.first_chunk()?));
    Some(message_id(*topic, PartitionIndex(u32::from_be_bytes(*partition)), offset))
}

fn message_id(topic: [u8; 16], partition: PartitionIndex, offset: Offset) -> MessageId {
    MessageId::new(TopicPartition { topic: TopicId::from_bytes(topic), partition }, offset)
}
