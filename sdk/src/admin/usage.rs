//! Usage and cost.

use carnax_core::http::{UsageMonth, UsageResponse};
use carnax_core::topic::TopicName;
use http::Method;
use serde::{Deserialize, Serialize};

use super::Admin;
use crate::error::RequestError;
use crate::transport::ApiRequest;

/// The small appends of a month to topics with `append.durability=quorum`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct SmallAppends {
    /// Those of all topics, including deleted ones.
    pub total: SmallAppendsCost,
    /// Up to 100 topics, with the most bytes first.
    pub topics: Vec<TopicSmallAppends>,
}

/// The small appends to a topic.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct TopicSmallAppends {
    /// The topic name.
    pub topic: TopicName,
    /// Their bytes and cost.
    pub cost: SmallAppendsCost,
}

/// Records that were sent to the metadata nodes instead of the object store.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct SmallAppendsCost {
    /// Bytes of their batches.
    pub bytes: u64,
    /// Estimated cost of their traffic between zones, in US dollars.
    pub dollars: f64,
    /// The part of that cost which batches of 1 MiB would have saved.
    pub saving_dollars: f64,
}

impl Admin {
    /// Returns what small appends have cost in a month, which [`usage`](Self::usage) does not include.
    ///
    /// # Errors
    /// Any [`RequestError`].
    pub async fn small_appends(&self, month: UsageMonth) -> Result<SmallAppends, RequestError> {
        let path = format!("/v1/usage/small-appends?month={}", name_of(month));
        self.send(&ApiRequest::new(Method::GET, path), true).await?.json()
    }

    /// Returns the usage and the cost of a month, in total and per topic and token. The total number of requests to the
    /// object store is exact; the shares of topics and tokens are estimates.
    ///
    /// The usage of other frontends can be up to 10 seconds old.
    ///
    /// # Errors
    /// Any [`RequestError`].
    pub async fn usage(&self, month: UsageMonth) -> Result<UsageResponse, RequestError> {
        let month = name_of(month);
        let mut all = self.usage_page(month, "").await?;
        loop {
            let after_topic = all.next_after_topic.take();
            let after_token = all.next_after_token.take();
            if after_topic.is_none() && after_token.is_none() {
                return Ok(all);
            }
            // If only one list is complete, the next page continues after its last row, where it is empty.
            let after_topic = after_topic.or(all.topics.last().map(|topic| topic.topic_id));
            let after_token = after_token.or(all.tokens.last().map(|token| token.token.clone()));
            let after_topic = after_topic.map_or(String::new(), |topic| format!("&after_topic={topic}"));
            let after_token = after_token.map_or(String::new(), |token| format!("&after_token={token}"));
            let page = self.usage_page(month, &format!("{after_topic}{after_token}")).await?;
            all.topics.extend(page.topics);
            all.tokens.extend(page.tokens);
            all.next_after_topic = page.next_after_topic;
            all.next_after_token = page.next_after_token;
        }
    }

    async fn usage_page(&self, month: &str, after: &str) -> Result<UsageResponse, RequestError> {
        let request = ApiRequest::new(Method::GET, format!("/v1/usage?month={month}{after}"));
        self.send(&request, true).await?.json()
    }
}

fn name_of(month: UsageMonth) -> &'static str {
    match month {
        UsageMonth::This => "this",
        UsageMonth::Last => "last",
    }
}
