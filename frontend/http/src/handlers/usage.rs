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
use carnax_rpc::inline_usage::{DescribeInlineUsage, INLINE_USAGE_TOPICS_MAX, InlineUsage};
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
        let quorum: BTreeSet<_> = quorum.map(|topic| topic.topic_id).collect();

        if !quorum.is_empty() {
            let inline = services.client.idempotent_command(DescribeInlineUsage { month }).await?;
            spare_small_appends(&mut usage, &quorum, &inline);
        }
    }
    Ok(Json(usage))
}

/// Divides the PUT requests by the uploaded bytes of the topics, instead of all their bytes.
///
/// A topic with `append.durability=quorum` whose uploaded bytes are unknown keeps as many as large appends would need. No topic gets more than one
/// for each record in this way: the rest has stored small appends.
fn spare_small_appends(usage: &mut UsageResponse, quorum: &BTreeSet<TopicId>, inline: &InlineUsage) {
    let mut spared = StoreRequests::default();
    let mut uploads = Vec::with_capacity(usage.topics.len());
    for topic in &mut usage.topics {
        let mut uploaded = Some(topic.traffic.bytes_in);
        if quorum.contains(&topic.topic_id) {
            uploaded = uploaded_bytes(topic, inline);
        }
        let upload = Traffic { bytes_in: uploaded.unwrap_or(0), ..topic.traffic };
        uploads.push(upload);

        let requests = &mut topic.object_store_requests;
        let kept = match uploaded {
            Some(_) => requests.share(&upload, &topic.traffic).put,
            None => requests.put.min(topic.traffic.bytes_in / INLINE_SEGMENT_BYTES_MAX as u64),
        };
        spared.put += requests.put - kept;
        requests.put = kept;
    }

    let whole = uploads.iter().fold(Traffic::default(), |whole, upload| whole.plus(*upload));
    for (topic, upload) in usage.topics.iter_mut().zip(&uploads) {
        let requests = &mut topic.object_store_requests;
        let room = topic.traffic.records_in.saturating_sub(requests.put);
        requests.put += spared.share(upload, &whole).put.min(room);
        topic.cost.requests_dollars = usage.prices.of_requests(requests).dollars();
    }
}

/// `None` if the list of topics with small appends was too long to include this one.
fn uploaded_bytes(topic: &TopicUsageResponse, inline: &InlineUsage) -> Option<u64> {
    match inline.topics.iter().find(|(name, _)| *name == topic.topic) {
        Some((_, bytes)) => Some(topic.traffic.bytes_in.saturating_sub(*bytes)),
        None => (inline.topics.len() < INLINE_USAGE_TOPICS_MAX).then_some(topic.traffic.bytes_in),
    }
}
