//! The holes of partitions, for positions and lags that are counted in records.

use carnax_core::holes::{HoleSpan, PartitionCount};
use carnax_core::http::TopicDetailsResponse;
use carnax_core::id::PartitionIndex;
use http::Method;
use serde::Deserialize;

use super::{Admin, topic_request};
use crate::error::RequestError;

/// A topic, with the counts of its partitions if they were requested.
#[derive(Debug, Deserialize)]
pub(crate) struct CountedTopic {
    #[serde(flatten)]
    pub(crate) details: TopicDetailsResponse,
    #[serde(default)]
    counts: Vec<PartitionCount>,
}

impl CountedTopic {
    pub(crate) fn holes_of(&self, partition: PartitionIndex) -> &[HoleSpan] {
        self.counts.get(partition.0 as usize).map_or(&[], |count| &count.holes)
    }
}

impl Admin {
    /// Describes a topic. Without `with_holes`, the response is smaller and has no holes.
    pub(crate) async fn counted_topic(
        &self,
        topic: &str,
        with_holes: bool,
    ) -> Result<CountedTopic, RequestError> {
        let query = if with_holes { "?counts=true" } else { "" };
        self.send(&topic_request(Method::GET, topic, query)?, true).await?.json()
    }
}
