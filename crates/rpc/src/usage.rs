//! Usage reports of processes and their sums in the metadata nodes.

use carnax_core::http::{TokenUsageResponse, TopicUsageResponse, UsageCost, UsageResponse};
use carnax_core::id::TopicId;
use carnax_core::name::TokenId;
use carnax_core::time::Timestamp;
use carnax_core::topic::TopicName;
use carnax_core::usage::{Prices, StoreRequests, Traffic};
use serde::{Deserialize, Serialize};

use crate::UsageMonth;

/// Reports the usage of a process since its last report.
///
/// Idempotent: a report whose number is not larger than the last one of the reporter is ignored.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportUsage {
    /// A random number that identifies the process.
    pub reporter: u128,
    /// The number of the report, from 1.
    pub number: u64,
    /// Requests to the object store.
    pub requests: StoreRequests,
    /// Traffic by topic; at most [`USAGE_REPORT_ROWS_MAX`](carnax_core::limits::USAGE_REPORT_ROWS_MAX) entries.
    #[serde(default)]
    pub topics: Vec<(TopicId, Traffic)>,
    /// The same traffic by token, for authenticated requests; same limit.
    #[serde(default)]
    pub tokens: Vec<(TokenId, Traffic)>,
}

/// The reply to [`ReportUsage`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct UsageReported {
    /// False if the report was counted before.
    pub counted: bool,
}

/// Returns the usage of a month; served by the leader.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DescribeUsage {
    #[serde(default)]
    pub month: UsageMonth,
    /// Returns only topics with ids after this one.
    #[serde(default)]
    pub after_topic: Option<TopicId>,
    /// Returns only tokens with ids after this one.
    #[serde(default)]
    pub after_token: Option<TokenId>,
    /// Maximum number of topics and of tokens, 1 to 1,000.
    pub limit: u32,
}

/// The usage of a month: totals, and a page of topics and tokens.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct UsageDescription {
    /// The month, for example 2026-11.
    pub month: String,
    /// Current log time.
    pub log_time: Timestamp,
    /// Object store requests of the whole cluster.
    pub requests: StoreRequests,
    /// Traffic of all topics, including deleted ones.
    pub traffic: Traffic,
    pub deleted_topics: Traffic,
    /// Traffic without a token or with a revoked one.
    pub other_tokens: Traffic,
    /// Bytes currently stored for records.
    pub stored_bytes: u64,
    /// Bytes of objects that are waiting for deletion.
    pub dead_bytes: u64,
    /// Topics in order of their ids.
    pub topics: Vec<TopicUsage>,
    /// Whether there are more topics.
    pub more_topics: bool,
    /// Tokens in order of their ids.
    pub tokens: Vec<TokenUsage>,
    /// Whether there are more tokens.
    pub more_tokens: bool,
    /// The prices for cost estimates.
    pub prices: Prices,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicUsage {
    pub topic_id: TopicId,
    pub name: TopicName,
    /// Appended and fetched records.
    pub traffic: Traffic,
    /// Bytes currently stored for records.
    pub stored_bytes: u64,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TokenUsage {
    pub id: TokenId,
    /// Appended and fetched records.
    pub traffic: Traffic,
}

impl From<UsageDescription> for UsageResponse {
    /// Distributes the requests over topics and tokens, and computes their cost.
    fn from(usage: UsageDescription) -> Self {
        let UsageDescription { prices, requests, traffic, .. } = usage;
        let topics = usage.topics.into_iter().map(|topic| of_topic(topic, &requests, &traffic, &prices));
        let topics: Vec<_> = topics.collect();
        let tokens = usage.tokens.into_iter().map(|token| of_token(token, &requests, &traffic, &prices));
        let tokens: Vec<_> = tokens.collect();
        let last_topic = topics.last().map(|topic| topic.topic_id);
        let last_token = tokens.last().map(|token| token.token.clone());
        Self {
            month: usage.month,
            log_time: usage.log_time,
            traffic,
            object_store_requests: requests,
            stored_bytes: usage.stored_bytes,
            dead_bytes: usage.dead_bytes,
            cost: cost(&prices, &requests, usage.stored_bytes.saturating_add(usage.dead_bytes)),
            prices,
            deleted_topics: usage.deleted_topics,
            other_tokens: usage.other_tokens,
            topics,
            next_after_topic: last_topic.filter(|_| usage.more_topics),
            tokens,
            next_after_token: last_token.filter(|_| usage.more_tokens),
        }
    }
}

fn cost(prices: &Prices, requests: &StoreRequests, stored_bytes: u64) -> UsageCost {
    UsageCost {
        requests_dollars: prices.of_requests(requests).dollars(),
        storage_dollars_per_month: prices.of_month(stored_bytes).dollars(),
    }
}

fn of_topic(
    usage: TopicUsage,
    requests: &StoreRequests,
    whole: &Traffic,
    prices: &Prices,
) -> TopicUsageResponse {
    let TopicUsage { topic_id, name, traffic, stored_bytes } = usage;
    let object_store_requests = requests.share(&traffic, whole);
    let cost = cost(prices, &object_store_requests, stored_bytes);
    TopicUsageResponse { topic: name, topic_id, traffic, object_store_requests, stored_bytes, cost }
}

fn of_token(
    usage: TokenUsage,
    requests: &StoreRequests,
    whole: &Traffic,
    prices: &Prices,
) -> TokenUsageResponse {
    let TokenUsage { id, traffic } = usage;
    let object_store_requests = requests.share(&traffic, whole);
    let requests_dollars = prices.of_requests(&object_store_requests).dollars();
    TokenUsageResponse { token: id, traffic, object_store_requests, requests_dollars }
}

calls! {
    made by Frontends:
    DescribeUsage => UsageDescription;
}

calls! {
    made by All:
    ReportUsage => UsageReported;
}
