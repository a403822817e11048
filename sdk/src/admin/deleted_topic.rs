//! Deleted topics.

use carnax_core::http::TopicResponse;
use carnax_core::id::TopicId;
use carnax_core::time::Timestamp;
use carnax_core::topic::TopicName;
use http::Method;
use serde::{Deserialize, Serialize};

use super::Admin;
use crate::error::RequestError;
use crate::transport::{ApiRequest, parse};

/// A deleted topic that can be undeleted.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct DeletedTopic {
    /// The name that it had. Other topics, deleted or not, may have the same one.
    pub name: TopicName,
    /// Its id, which it keeps.
    pub topic_id: TopicId,
    /// The number of partitions.
    pub partitions: u32,
    /// The stored size of its records.
    pub bytes: u64,
    /// Whether it has a table.
    pub has_table: bool,
    /// When it was deleted.
    pub deleted: Timestamp,
    /// When it is purged, unless `topic.undelete.ms` changes.
    pub expires: Timestamp,
}

#[derive(Deserialize)]
struct Page {
    topics: Vec<DeletedTopic>,
    next_after: Option<TopicId>,
}

impl Admin {
    /// Lists all deleted topics, or those that had a name, in order of their deletion.
    ///
    /// # Errors
    /// Any [`RequestError`].
    pub async fn list_deleted_topics(&self, name: Option<&str>) -> Result<Vec<DeletedTopic>, RequestError> {
        let name = name.map(parse::<TopicName>).transpose()?;
        let name = name.map(|name| format!("name={name}")).unwrap_or_default();
        let mut topics = Vec::new();
        let mut next = Some(String::new());
        while let Some(after) = next {
            let path = format!("/v1/deleted-topics?{name}{after}");
            let page: Page = self.send(&ApiRequest::new(Method::GET, path), true).await?.json()?;
            topics.extend(page.topics);
            next = page.next_after.map(|id| format!("&after={id}"));
        }
        topics.sort_by_key(|topic| topic.deleted);
        Ok(topics)
    }

    /// Brings a deleted topic back with its records, configuration and table, under its former name or a new one.
    ///
    /// # Errors
    /// `topic_not_found` if it was purged; `topic_exists` if another topic has the name; any other [`RequestError`].
    pub async fn undelete_topic(
        &self,
        topic: &str,
        id: TopicId,
        new_name: Option<&str>,
    ) -> Result<TopicResponse, RequestError> {
        let path = format!("/v1/deleted-topics/{}/{id}/undelete", parse::<TopicName>(topic)?);
        let request = ApiRequest::new(Method::POST, path).json(&serde_json::json!({ "name": new_name }))?;
        self.send(&request, true).await?.json()
    }

    /// Removes a deleted topic permanently. Succeeds if it is already purged.
    ///
    /// # Errors
    /// `topic_not_found` if no such topic was deleted; any other [`RequestError`].
    pub async fn purge_topic(&self, topic: &str, id: TopicId) -> Result<(), RequestError> {
        let path = format!("/v1/deleted-topics/{}/{id}", parse::<TopicName>(topic)?);
        self.send(&ApiRequest::new(Method::DELETE, path), true).await.map(drop)
    }
}
