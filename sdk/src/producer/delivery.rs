//! The delivery of a record.

use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll};

use carnax_core::id::{MessageId, PartitionIndex, TopicId, TopicPartition};
use carnax_core::offset::Offset;
use carnax_core::time::Timestamp;
use tokio::sync::oneshot;

use super::error::ProduceError;

/// The position of a stored record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RecordMetadata {
    /// The partition.
    pub partition: PartitionIndex,
    /// The offset in the partition, which never changes.
    pub offset: Offset,
    /// The log time of the append.
    pub append_time: Timestamp,
}

/// A future that completes when a record is durable and readable through every frontend, and returns its position.
/// Dropping it does not affect the record: a [flush](crate::Producer::try_flush) also reports its failure.
#[derive(Debug)]
pub struct Delivery(pub(super) oneshot::Receiver<Result<(TopicId, RecordMetadata), ProduceError>>);

impl Delivery {
    /// Waits until the record is stored, and returns its id, with which a [queue](crate::Queue::cancel) finds the job.
    ///
    /// # Errors
    /// Those of the delivery.
    pub async fn id(self) -> Result<MessageId, ProduceError> {
        let (topic, RecordMetadata { partition, offset, .. }) =
            self.0.await.unwrap_or(Err(ProduceError::Closed))?;
        Ok(MessageId::new(TopicPartition { topic, partition }, offset))
    }
}

impl Future for Delivery {
    type Output = Result<RecordMetadata, ProduceError>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        // The sender task completes every delivery, unless the runtime shuts down.
        Pin::new(&mut self.0).poll(cx).map(|result| Ok(result.unwrap_or(Err(ProduceError::Closed))?.1))
    }
}
