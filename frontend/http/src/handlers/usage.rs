//! `GET /v1/usage`: usage and cost.

pub(crate) mod small_appends;

use std::collections::BTreeSet;
use std::sync::Arc;

use axum::Json;
use axum::extract::State;
use carnax_core::access::TokenId;
use carnax_core::http::{TopicUsageResponse, UsageResponse};
use carnax_core::id::TopicId;
use carnax_core::limits::{INLINE_SEGMENT_BYTES_MAX, USAGE_PAGE_MAX};
use carnax_core::topic::APPEND_DURABILITY;
use carnax_core::usage::{StoreRequests, Traffic};
use carnax_frontend_services::Services;
use carnax_rpc::{DescribeUsage, ListTopics, UsageMonth};
use http::Uri;
use serde::Deserialize;

use crate::parameters;
use crate::problem::Failure;

#[derive(Debug, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct UsageQuery {
    month: UsageMonth,
    after_topic: Option<TopicId>,
    after_token: Option<TokenId>,
    limit: u32,
}

impl Default for UsageQuery {
    fn default() -> Self {
        Self { month: UsageMonth::This, after_topic: None, after_token: None, limit: USAGE_PAGE_MAX }
    }
}

/// Returns the usage of this month or the last one, and its cost at the prices in the cluster settings.
///
/// The usage of this frontend is current; other frontends report theirs every ten seconds.
#[utoipa::path(
    get, path = "/v1/usage", operation_id = "describe_usage", tag = "cluster",
    params(("month" = Option<String>, Query, description = "this (default) or last"),
        ("after_topic" = Option<String>, Query, description = "Return only topics with ids after this one"),
        ("after_token" = Option<String>, Query, description = "Return only tokens with ids after this one"),
        ("limit" = Option<u32>, Query, description = "Maximum number of topics and of tokens, 1 to 1,000")),
    responses((status = 200, description = "Usage and cost", body = UsageResponse))
)]
pub(crate) async fn describe(
    State(services): State<Arc<Services>>,
    uri: Uri,
) -> Result<Json<UsageResponse>, Failure> {
    let UsageQuery { month, after_topic, after_token, limit } = parameters::query(&uri)?;
    services.usage.try_report().await;
    let query = DescribeUsage { month, after_topic, after_token, limit };
    // Sent as a command, because only the leader has the usage.
    let usage = services.client.idempotent_command(query).await?;
    let mut usage = UsageResponse::from(usage);
    let ids: Vec<_> =
        usage.topics.iter().filter(|topic| topic.traffic.bytes_in > 0).map(|topic| topic.topic_id).collect();
    if !ids.is_empty() {
        let listed = services
            .client
            .query(ListTopics { prefix: String::new(), after: None, limit: USAGE_PAGE_MAX, ids })
            .await?;
        let quorum = listed
            .topics
            .iter()
            .filter(|topic| topic.config.get(APPEND_DURABILITY).is_some_and(|value| value == "quorum"));
        spare_small_appends(&mut usage, &quorum.map(|topic| topic.topic_id).collect());
    }
    Ok(Json(usage))
}

/// A topic with `append.durability=quorum` uploads only appends that are not small, so its bytes limit its PUT requests. The rest of its share
/// goes to the other topics of the page.
fn spare_small_appends(usage: &mut UsageResponse, quorum: &BTreeSet<TopicId>) {
    let (small, others): (Vec<_>, Vec<_>) =
        usage.topics.iter_mut().partition(|topic| quorum.contains(&topic.topic_id));
    let set_puts = |topic: &mut TopicUsageResponse, puts: u64| {
        topic.object_store_requests.put = puts;
        topic.cost.requests_dollars = usage.prices.of_requests(&topic.object_store_requests).dollars();
    };
    let mut spared = StoreRequests::default();
    for topic in small {
        let puts =
            topic.object_store_requests.put.min(topic.traffic.bytes_in / INLINE_SEGMENT_BYTES_MAX as u64);
        spared.put += topic.object_store_requests.put - puts;
        set_puts(topic, puts);
    }
    let whole = others.iter().fold(Traffic::default(), |whole, topic| whole.plus(topic.traffic));
    for topic in others {
        let puts = topic.object_store_requests.put + spared.share(&topic.traffic, &whole).put;
        set_puts(topic, puts);
    }
}
