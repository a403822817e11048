//! Idempotent producers of the Kafka protocol.
//!
//! Kafka numbers the records of a producer per partition, and each partition of a Produce request succeeds or fails
//! alone. So each of them is an append unit with one slice and a [`BatchStamp`].

use carnax_core::id::{KafkaProducerId, PartitionIndex};
use carnax_core::offset::Offset;
use carnax_core::time::Timestamp;
use serde::{Deserialize, Serialize};

use crate::TopicRef;

/// Assigns an id to a new idempotent producer (Kafka's `InitProducerId`). Feature level 8.
///
/// The producer starts with epoch 0. Clients raise the epoch by themselves.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OpenKafkaProducer {}

/// The reply to [`OpenKafkaProducer`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KafkaProducerOpened {
    /// The id, which is never reused, not even after a restore.
    pub producer: KafkaProducerId,
}

/// The position of a record batch in the sequence of its producer and partition, from the header of the batch.
///
/// The unit must have one slice with this batch, and no other stamp. The outcome is one of these:
///
/// | outcome | meaning | Kafka's error |
/// |---|---|---|
/// | `accepted` | the batch is stored | none |
/// | `duplicate` with a slice | the batch was stored before, at these offsets | none |
/// | `duplicate` without slices | the batch was stored before; its offset is no longer known | `DUPLICATE_SEQUENCE_NUMBER` |
/// | refused with `sequence_gap` | an earlier batch is missing | `OUT_OF_ORDER_SEQUENCE_NUMBER` |
/// | refused with `fenced` | the partition has batches of a higher epoch | `INVALID_PRODUCER_EPOCH` |
/// | refused with `too_many_requests` | too many producers and partitions are stored | `NOT_ENOUGH_REPLICAS` |
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct BatchStamp {
    /// The producer id; at least 0.
    pub producer: KafkaProducerId,
    /// The producer epoch; at least 0.
    pub epoch: i16,
    /// The sequence number of the first record; at least 0. 2³¹ − 1 is followed by 0.
    pub sequence: i32,
}

/// Lists the idempotent producers with batches in a topic, in order of their ids (linearizable read).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListKafkaProducers {
    pub topic: TopicRef,
    /// Returns only producers with a higher id.
    #[serde(default)]
    pub after: Option<KafkaProducerId>,
}

/// The answer to [`ListKafkaProducers`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KafkaProducerPage {
    /// All partitions of some producers.
    pub producers: Vec<KafkaProducerPartition>,
    /// Whether there are more producers.
    pub more: bool,
}

/// The last batch of a producer in a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct KafkaProducerPartition {
    pub producer: KafkaProducerId,
    pub partition: PartitionIndex,
    pub epoch: i16,
    /// The sequence number of the last record.
    pub last_sequence: i32,
    /// Log time of the last batch of the producer in any partition.
    pub last_seen: Timestamp,
    /// The offset of the first record of its open transaction, if that has records in the partition.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub transaction_start: Option<Offset>,
}

calls! {
    made by Frontends:
    OpenKafkaProducer => KafkaProducerOpened;
    ListKafkaProducers => KafkaProducerPage;
}
