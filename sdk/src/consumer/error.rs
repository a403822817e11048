//! Errors of consumers.

use std::sync::Arc;

use carnax_core::id::PartitionIndex;
use carnax_core::offset::Offset;
use carnax_core::topic::TopicName;

use crate::error::RequestError;

/// The reason why a partition is no longer read. Its position is unchanged until [`seek`](crate::Consumer::seek) or
/// [`resume`](crate::Consumer::resume) is called.
#[derive(Debug, Clone, thiserror::Error)]
pub enum ConsumeError {
    /// The cluster refused a fetch, or had an outage at which the consumer [stops](super::ConsumerBuilder::stop_at_outage).
    #[error("cannot fetch partition {partition} of {topic} at offset {offset}")]
    Fetch {
        /// The topic.
        topic: TopicName,
        /// The partition.
        partition: PartitionIndex,
        /// The offset of the fetch.
        offset: Offset,
        /// The cause. With `offset_below_log_start`, it includes the bounds of the partition.
        #[source]
        source: Arc<RequestError>,
    },
    /// A record batch is damaged. Seek to `next_offset` to skip its records.
    #[error(
        "damaged records in partition {partition} of {topic}, offsets {offset} to before {next_offset}: {reason}"
    )]
    Damaged {
        /// The topic.
        topic: TopicName,
        /// The partition.
        partition: PartitionIndex,
        /// The first damaged offset at or after the position.
        offset: Offset,
        /// One past the last damaged offset.
        next_offset: Offset,
        /// The failed check.
        reason: String,
    },
}

impl ConsumeError {
    /// Returns the topic.
    pub fn topic(&self) -> &TopicName {
        match self {
            Self::Fetch { topic, .. } | Self::Damaged { topic, .. } => topic,
        }
    }

    /// Returns the partition that is no longer read.
    pub fn partition(&self) -> PartitionIndex {
        match self {
            Self::Fetch { partition, .. } | Self::Damaged { partition, .. } => *partition,
        }
    }

    /// Returns whether [`resume`](crate::Consumer::resume) may help.
    pub fn retryable(&self) -> bool {
        match self {
            Self::Fetch { source, .. } => source.retryable(),
            Self::Damaged { .. } => false,
        }
    }
}
