//! Usage and its cost.

use serde::{Deserialize, Serialize};

use crate::access::TokenId;
use crate::id::TopicId;
use crate::time::Timestamp;
use crate::topic::TopicName;
use crate::usage::{Prices, StoreRequests, Traffic};

/// `GET /v1/usage`: the usage reported in a month.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct UsageResponse {
    /// The month in UTC, for example 2026-11.
    pub month: String,
    /// Time of this report, in milliseconds since 1970.
    pub log_time: Timestamp,
    /// Traffic of all topics, including deleted ones.
    pub traffic: Traffic,
    /// Object store requests of the whole cluster, including retries.
    pub object_store_requests: StoreRequests,
    /// Bytes currently stored for records.
    pub stored_bytes: u64,
    /// Bytes of objects that are waiting for deletion.
    pub dead_bytes: u64,
    /// The estimated cost.
    pub cost: UsageCost,
    /// Prices in nanodollars per request and per GiB and month, set by the cluster settings `price.…`.
    pub prices: Prices,
    /// Traffic of deleted topics.
    pub deleted_topics: Traffic,
    /// Traffic without a token or with a revoked one.
    pub other_tokens: Traffic,
    /// Usage by topic, in order of their ids.
    pub topics: Vec<TopicUsageResponse>,
    /// Value of `after_topic` for the next page; absent on the last page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next_after_topic: Option<TopicId>,
    /// Usage by token, in order of their ids.
    pub tokens: Vec<TokenUsageResponse>,
    /// Value of `after_token` for the next page; absent on the last page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next_after_token: Option<TokenId>,
}

/// An estimated cost in US dollars.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct UsageCost {
    /// Cost of the requests of the month.
    pub requests_dollars: f64,
    /// Monthly cost of the currently stored bytes.
    pub storage_dollars_per_month: f64,
}

/// Usage of a topic.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct TopicUsageResponse {
    /// The topic name.
    pub topic: TopicName,
    /// The topic id.
    pub topic_id: TopicId,
    /// Appended and fetched records.
    pub traffic: Traffic,
    /// Estimated object store requests: writes in proportion to the appended bytes, reads in proportion to the fetched
    /// bytes.
    pub object_store_requests: StoreRequests,
    /// Bytes currently stored for records.
    pub stored_bytes: u64,
    /// The estimated cost.
    pub cost: UsageCost,
}

/// Usage of a token.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct TokenUsageResponse {
    /// The token id.
    #[cfg_attr(feature = "openapi", schema(value_type = String))]
    pub token: TokenId,
    /// Appended and fetched records.
    pub traffic: Traffic,
    /// Estimated object store requests, computed as for topics.
    pub object_store_requests: StoreRequests,
    /// Estimated cost of these requests.
    pub requests_dollars: f64,
}

/// The month of a usage query.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum UsageMonth {
    /// The current month.
    #[default]
    This,
    /// The previous month.
    Last,
}
