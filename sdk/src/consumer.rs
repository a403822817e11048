//! Consumers, which read the partitions of a topic as a stream, from any offset or time.

// fetcher of partition 0 ─┐
// fetcher of partition 1 ─┼─▶ chunks of verified batches ─▶ Consumer ─▶ records
// fetcher of partition … ─┘     at most two per partition     decodes one batch at a time

mod budget;
pub(crate) mod builder;
mod chunk;
mod decoder;
mod error;
mod fetcher;
mod reader;
mod record;
mod shared_poll;
mod start;

use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use carnax_core::id::{PartitionIndex, TopicId, TopicPartition};
use carnax_core::offset::Offset;
use futures::{Stream, StreamExt};
use tokio::time::Instant;

use crate::error::RequestError;

pub use builder::ConsumerBuilder;
pub(crate) use chunk::Source;
pub use error::ConsumeError;
pub(crate) use fetcher::Fetcher;
pub(crate) use reader::Reader;
pub use record::ConsumedRecord;
pub use start::{OffsetReset, Start};

/// Reads partitions of one topic as a [`Stream`] of records. The records of a partition are in order of their offsets;
/// those of different partitions are interleaved.
///
/// The consumer outlasts outages. After an error, it stops reading the affected partition and continues with the others.
/// The stream ends when all partitions have failed. Positions are not stored: save the [`position`](Self::position) together with your
/// results.
///
/// Dropping a consumer stops its fetches.
///
/// ```no_run
/// # async fn example(client: carnax::Client) -> Result<(), Box<dyn std::error::Error>> {
/// use std::time::{Duration, SystemTime};
///
/// use carnax::consumer::Start;
/// use carnax::record::PartitionIndex;
/// use futures::StreamExt;
///
/// let mut records = client
///     .consumer("flights")
///     .partitions([PartitionIndex(3)])
///     .start(Start::at(SystemTime::now() - Duration::from_secs(3_600)))
///     .build()
///     .await?;
/// while let Some(record) = records.next().await {
///     println!("{}", record?.offset);
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
pub struct Consumer {
    topic_id: TopicId,
    reader: Reader,
}

impl Consumer {
    /// Returns up to `max` records. Waits up to `wait` for the first one, and adds those that are available without
    /// waiting.
    ///
    /// If the future is dropped, no record is lost.
    ///
    /// # Errors
    /// Any [`ConsumeError`]. Records before an error are returned by the previous call.
    pub async fn poll(&mut self, max: usize, wait: Duration) -> Result<Vec<ConsumedRecord>, ConsumeError> {
        let mut records = Vec::new();
        if max == 0 {
            return Ok(records);
        }
        let deadline = Instant::now() + wait;
        if let Ok(Some(first)) = tokio::time::timeout_at(deadline, self.reader.next()).await {
            records.push(first?);
            self.reader.take_available(max, &mut records);
        }
        Ok(records)
    }

    /// Returns the partitions of this consumer.
    pub fn partitions(&self) -> impl Iterator<Item = PartitionIndex> + '_ {
        self.reader.positions().map(|(id, _)| id.partition)
    }

    /// Returns the partitions that have failed and are not read.
    pub fn failed(&self) -> impl Iterator<Item = PartitionIndex> + '_ {
        self.reader.failed().map(|id| id.partition)
    }

    /// Returns the offset of the next read: one past the last returned record, or higher if there is a hole. Returns
    /// none for a partition that this consumer does not read.
    pub fn position(&self, partition: PartitionIndex) -> Option<Offset> {
        self.reader.position(self.id(partition))
    }

    /// Returns the high watermark of the partition at the time of the last fetch.
    pub fn high_watermark(&self, partition: PartitionIndex) -> Option<Offset> {
        self.reader.high_watermark(self.id(partition))
    }

    /// Continues at another position and discards prefetched records. This also resumes a failed partition.
    ///
    /// # Errors
    /// `partition_not_found`; any other [`RequestError`]. The position is unchanged then.
    pub async fn seek(&mut self, partition: PartitionIndex, start: Start) -> Result<(), RequestError> {
        let id = self.id(partition);
        let Some(fetcher) = self.reader.fetcher(id) else {
            return Err(RequestError::invalid(format_args!(
                "partition {partition} is not read by this consumer"
            )));
        };
        let offset = match start {
            Start::Offset(offset) => offset,
            start => fetcher.resolve(start).await?,
        };
        self.reader.seek(id, offset, start == Start::Earliest);
        Ok(())
    }

    /// Resumes a failed partition at the position of its failure. Has no effect on other partitions.
    pub fn resume(&mut self, partition: PartitionIndex) {
        self.reader.resume_failed(self.id(partition));
    }

    fn id(&self, partition: PartitionIndex) -> TopicPartition {
        TopicPartition { topic: self.topic_id, partition }
    }
}

impl Stream for Consumer {
    type Item = Result<ConsumedRecord, ConsumeError>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        Pin::new(&mut self.reader).poll_next(cx)
    }
}
