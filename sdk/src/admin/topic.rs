//! Topics and their offsets.

use std::collections::BTreeMap;

use carnax_core::holes::start_of_last;
use carnax_core::http::{
    AlterTopicRequest, ConfigValue, CreateTopicRequest, DeletedTopicResponse, OffsetResponse,
    PartitionOffsetResponse, TopicDetailsResponse, TopicOffsetsResponse, TopicResponse, TopicsResponse,
    TrimResponse,
};
use carnax_core::id::{PartitionIndex, TopicId};
use carnax_core::offset::Offset;
use carnax_core::time::Timestamp;
use carnax_core::topic::TopicName;
use http::Method;

use super::{Admin, topic_request};
use crate::consumer::Start;
use crate::error::RequestError;
use crate::settings::TopicSettings;
use crate::transport::{ApiRequest, parse};

/// Changes to a topic. All other properties keep their values.
///
/// ```
/// let change = carnax::admin::AlterTopic::default().partitions(24).set("retention.ms", "-1").reset("retention.bytes");
/// # let _ = change;
/// ```
#[derive(Debug, Clone, Default)]
pub struct AlterTopic {
    pub(super) request: AlterTopicRequest,
}

impl AlterTopic {
    /// Increases the number of partitions to this value.
    #[must_use]
    pub fn partitions(mut self, partitions: u32) -> Self {
        self.request.partitions = Some(partitions);
        self
    }

    /// Sets a configuration entry.
    #[must_use]
    pub fn set(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
        self.request.config.insert(name.into(), Some(ConfigValue(value.into())));
        self
    }

    /// Sets all entries of these settings.
    #[must_use]
    pub fn settings(self, settings: &TopicSettings) -> Self {
        settings.entries().into_iter().fold(self, |change, (name, value)| change.set(name, value))
    }

    /// Resets a configuration entry to its default.
    #[must_use]
    pub fn reset(mut self, name: impl Into<String>) -> Self {
        self.request.config.insert(name.into(), None);
        self
    }
}

impl Admin {
    /// Creates a topic. Succeeds if an identical topic exists.
    ///
    /// # Errors
    /// `topic_exists` if a different topic has this name; `invalid_value` for an invalid configuration; any other
    /// [`RequestError`].
    pub async fn create_topic(
        &self,
        topic: &str,
        partitions: u32,
        config: &[(&str, &str)],
    ) -> Result<TopicResponse, RequestError> {
        let config: BTreeMap<_, _> = config
            .iter()
            .map(|(name, value)| ((*name).to_owned(), ConfigValue((*value).to_owned())))
            .collect();
        let request =
            topic_request(Method::PUT, topic, "")?.json(&CreateTopicRequest { partitions, config })?;
        self.send(&request, true).await?.json()
    }

    /// Changes a topic.
    ///
    /// # Errors
    /// `topic_not_found`; `invalid_value` for an invalid configuration or a smaller number of partitions; any other
    /// [`RequestError`].
    pub async fn alter_topic(&self, topic: &str, change: &AlterTopic) -> Result<TopicResponse, RequestError> {
        let request = topic_request(Method::PATCH, topic, "")?.json(&change.request)?;
        self.send(&request, true).await?.json()
    }

    /// Deletes a topic with all its records, and returns its id. It can be [undeleted](Self::undelete_topic) for
    /// `topic.undelete.ms`.
    ///
    /// Not repeated if the outcome is unknown, because a new topic with the same name could be deleted.
    ///
    /// # Errors
    /// `topic_not_found`; `conflict` if it has `deletion.protection=true`; any other [`RequestError`].
    pub async fn delete_topic(&self, topic: &str) -> Result<TopicId, RequestError> {
        let response = self.send(&topic_request(Method::DELETE, topic, "")?, false).await?;
        Ok(response.json::<DeletedTopicResponse>()?.topic_id)
    }

    /// Describes a topic, with the offsets and the ends of its partitions. The offsets from the high watermark
    /// to the end wait for an [open transaction](Self::open_transactions).
    ///
    /// # Errors
    /// `topic_not_found`; any other [`RequestError`].
    pub async fn topic_details(&self, topic: &str) -> Result<TopicDetailsResponse, RequestError> {
        self.send(&topic_request(Method::GET, topic, "")?, true).await?.json()
    }

    /// Lists the topics whose names start with `prefix`, in order of their names, without the offsets of their
    /// partitions.
    ///
    /// # Errors
    /// Any [`RequestError`].
    pub async fn list_topics(&self, prefix: &str) -> Result<Vec<TopicResponse>, RequestError> {
        if !prefix.is_empty() {
            parse::<TopicName>(prefix)?;
        }
        let mut topics = Vec::new();
        let mut after = String::new();
        loop {
            let path = format!("/v1/topics?prefix={prefix}{after}");
            let page: TopicsResponse = self.send(&ApiRequest::new(Method::GET, path), true).await?.json()?;
            topics.extend(page.topics);
            match page.next_after {
                Some(next) => after = format!("&after={next}"),
                None => return Ok(topics),
            }
        }
    }

    /// Returns the offset of a start position, and the timestamp of the record at this offset if it is known.
    ///
    /// The offset of [`Start::Offset`] and [`Start::Last`] is limited to the bounds of the partition.
    ///
    /// # Errors
    /// `topic_not_found`, `partition_not_found`; any other [`RequestError`].
    pub async fn offset(
        &self,
        topic: &str,
        partition: PartitionIndex,
        start: Start,
    ) -> Result<OffsetResponse, RequestError> {
        let look_up = async |position: &str| {
            let subpath = format!("/partitions/{partition}/offsets?at={position}");
            self.send(&topic_request(Method::GET, topic, &subpath)?, true).await?.json::<OffsetResponse>()
        };
        let offset = match start {
            Start::Earliest => return look_up("earliest").await,
            Start::Latest => return look_up("latest").await,
            Start::Timestamp(timestamp) => return look_up(&timestamp.to_string()).await,
            Start::Offset(offset) => offset,
            Start::Last(count) => {
                let end = look_up("latest").await?.offset;
                let described = self.counted_topic(topic, true).await?;
                start_of_last(described.holes_of(partition), Offset::ZERO..end, count)
            }
        };
        let log_start = look_up("earliest").await?.offset;
        let high_watermark = look_up("latest").await?.offset;
        Ok(OffsetResponse { offset: offset.max(log_start).min(high_watermark), timestamp: None })
    }

    /// Returns for each partition of a topic the offset of the first record with this timestamp or a later one. If
    /// there is none, returns the high watermark without a timestamp.
    ///
    /// # Errors
    /// `topic_not_found`; any other [`RequestError`].
    pub async fn offsets_for_times(
        &self,
        topic: &str,
        timestamp: Timestamp,
    ) -> Result<BTreeMap<PartitionIndex, OffsetResponse>, RequestError> {
        let request = topic_request(Method::GET, topic, &format!("/offsets?at={timestamp}"))?;
        let response: TopicOffsetsResponse = self.send(&request, true).await?.json()?;
        let offset = |PartitionOffsetResponse { partition, offset, timestamp }| {
            (partition, OffsetResponse { offset, timestamp })
        };
        Ok(response.offsets.into_iter().map(offset).collect())
    }

    /// Deletes all records before an offset, and returns the first readable offset.
    ///
    /// # Errors
    /// `offset_above_high_watermark`; any other [`RequestError`].
    pub async fn trim(
        &self,
        topic: &str,
        partition: PartitionIndex,
        before: Offset,
    ) -> Result<Offset, RequestError> {
        let subpath = format!("/partitions/{partition}/records?before={before}");
        let response = self.send(&topic_request(Method::DELETE, topic, &subpath)?, true).await?;
        Ok(response.json::<TrimResponse>()?.log_start_offset)
    }
}
