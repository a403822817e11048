//! `GET /v1/usage/small-appends`: what `append.durability=quorum` costs.
//!
//! Design: `docs/dev/design/usage.md`.

use std::sync::Arc;

use axum::Json;
use axum::extract::State;
use carnax_core::topic::TopicName;
use carnax_core::usage::Money;
use carnax_frontend_services::Services;
use carnax_rpc::UsageMonth;
use carnax_rpc::inline_usage::{DescribeInlineUsage, InlineUsage};
use http::Uri;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::parameters;
use crate::problem::Failure;

/// The size of the batches that the saving assumes. Each needs one PUT request.
const LARGE_BATCH_BYTES: u128 = 1 << 20;
const GB: u128 = 1_000_000_000;

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct MonthQuery {
    month: UsageMonth,
}

/// The small appends of a month.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct SmallAppendsResponse {
    /// Those of all topics, including deleted ones.
    total: SmallAppendsCost,
    /// Up to 100 topics, with the most bytes first.
    topics: Vec<TopicSmallAppends>,
}

/// The small appends to a topic.
#[derive(Debug, Serialize, ToSchema)]
struct TopicSmallAppends {
    topic: TopicName,
    cost: SmallAppendsCost,
}

/// Records that were sent to the metadata nodes instead of the object store.
#[derive(Debug, Serialize, ToSchema)]
struct SmallAppendsCost {
    /// Bytes of their batches.
    bytes: u64,
    /// Estimated cost of their traffic between zones, in US dollars.
    dollars: f64,
    /// The part of that cost which batches of 1 MiB would have saved.
    saving_dollars: f64,
}

/// Returns the bytes and the estimated cost of small appends to topics with `append.durability=quorum`, and what larger
/// batches would save.
#[utoipa::path(
    get, path = "/v1/usage/small-appends", operation_id = "describe_small_appends", tag = "cluster",
    params(("month" = Option<String>, Query, description = "this (default) or last")),
    responses((status = 200, description = "Bytes and cost", body = SmallAppendsResponse))
)]
pub(crate) async fn describe(
    State(services): State<Arc<Services>>,
    uri: Uri,
) -> Result<Json<SmallAppendsResponse>, Failure> {
    let MonthQuery { month } = parameters::query(&uri)?;
    // Sent as a command, because only the leader answers.
    let usage = services.client.idempotent_command(DescribeInlineUsage { month }).await?;

    let row = |(topic, bytes): &(TopicName, u64)| TopicSmallAppends {
        topic: topic.clone(),
        cost: cost(&usage, *bytes),
    };
    Ok(Json(SmallAppendsResponse {
        total: cost(&usage, usage.bytes),
        topics: usage.topics.iter().map(row).collect(),
    }))
}

/// With three zones, the leader is in another one than two thirds of the frontends. It then sends each byte to all other nodes.
fn cost(usage: &InlineUsage, bytes: u64) -> SmallAppendsCost {
    let crossed_bytes =
        u128::from(bytes) * 2 / 3 + u128::from(bytes) * u128::from(usage.nodes.saturating_sub(1));
    let traffic = crossed_bytes.saturating_mul(usage.zone_gb_price.into()) / GB;
    let uploads = u128::from(bytes) * u128::from(usage.put_price) / LARGE_BATCH_BYTES;
    SmallAppendsCost {
        bytes,
        dollars: Money(traffic).dollars(),
        saving_dollars: Money(traffic.saturating_sub(uploads)).dollars(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_month_of_one_megabyte_per_second_costs_what_the_manual_says() {
        let usage = InlineUsage {
            bytes: 0,
            topics: Vec::new(),
            nodes: 3,
            zone_gb_price: 20_000_000,
            put_price: 5_000,
        };
        let cost = cost(&usage, 30 * 24 * 3_600 * 1_000_000);
        assert_eq!((cost.dollars.round(), cost.saving_dollars.round()), (138.0, 126.0));
    }
}
