//! Partitions by the name of their topic.

use std::fmt;

use carnax_core::id::PartitionIndex;
use carnax_core::topic::TopicName;

use crate::error::RequestError;
use crate::transport::parse;

/// A partition, identified by the name of its topic.
///
/// ```
/// use carnax::group::GroupPartition;
/// use carnax::record::PartitionIndex;
///
/// let partition = GroupPartition::new("flights", PartitionIndex(3))?;
/// assert_eq!(partition.to_string(), "flights/3");
/// # Ok::<(), carnax::RequestError>(())
/// ```
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct GroupPartition {
    /// The topic.
    pub topic: TopicName,
    /// The partition.
    pub partition: PartitionIndex,
}

impl GroupPartition {
    /// Creates a partition.
    ///
    /// # Errors
    /// `Invalid` for an invalid topic name.
    pub fn new(topic: &str, partition: PartitionIndex) -> Result<Self, RequestError> {
        Ok(Self { topic: parse(topic)?, partition })
    }
}

impl fmt::Display for GroupPartition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.topic, self.partition)
    }
}
