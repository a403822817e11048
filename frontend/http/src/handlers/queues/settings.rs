//! `PATCH /v1/queues/{queue}`: changes some settings of a queue.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::Json;
use axum::body::Body;
use axum::extract::{Path, State};
use carnax_core::http::ConfigValue;
use carnax_core::topic::ConfigEntries;
use carnax_frontend_base::access::Caller;
use carnax_frontend_log::queue::single::Messages;
use carnax_frontend_services::Services;
use carnax_rpc::{PutQueue, QueueConfig};
use http::{HeaderMap, Uri};
use serde::Deserialize;
use utoipa::ToSchema;

use super::details::QueueDetails;
use super::{check_config, store};
use crate::body::read_document;
use crate::problem::Failure;
use crate::{parameters, units};

/// A change of some settings of a queue.
#[derive(Debug, Default, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct AlterQueueRequest {
    /// Settings to change, or to reset to their default (`null`). The others stay.
    #[schema(value_type = BTreeMap<String, carnax_core::http::config_schema::ConfigChange>)]
    config: BTreeMap<String, Option<ConfigValue>>,
}

/// Changes some settings of a queue.
///
/// Returns 409 if the change would discard dead letters.
#[utoipa::path(
    patch, path = "/v1/queues/{queue}", operation_id = "alter_queue", tag = "queues",
    params(
        ("queue" = String, Path),
        ("discard_dead" = Option<bool>, Query, description = "Discard the dead letters if the change would be refused because of them")),
    request_body = AlterQueueRequest,
    responses((status = 200, description = "The changed queue", body = QueueDetails))
)]
pub(crate) async fn alter(
    State(services): State<Arc<Services>>,
    Path(queue): Path<String>,
    caller: Caller,
    uri: Uri,
    headers: HeaderMap,
    body: Body,
) -> Result<Json<QueueDetails>, Failure> {
    let queue = parameters::group(&queue)?;
    let AlterQueueRequest { config } = read_document(&services, body, &headers).await?;
    if config.is_empty() {
        return Err(parameters::invalid("no change: expected a setting in config").into());
    }
    let config = units::changes(config);

    let known = Messages { queues: &services.queues, queue: &queue, caller: &caller }.describe_own().await?;
    let topics: Vec<_> = known.topics.into_iter().map(|topic| topic.name).collect();
    check_config(&with_defaults(&config), &topics, &caller)?;

    let command = PutQueue { queue, topics: None, start: None, config, token: caller.account().cloned() };
    Ok(store(&services, &caller, &uri, command).await?.1)
}

/// The values that the named settings get. An unknown name gets an empty one, and is refused when it is parsed.
fn with_defaults(changes: &BTreeMap<String, Option<String>>) -> ConfigEntries {
    let mut defaults = QueueConfig::default().to_entries();
    let values =
        changes.iter().map(|(name, value)| (name.clone(), value.clone().or_else(|| defaults.remove(name))));
    values.map(|(name, value)| (name, value.unwrap_or_default())).collect()
}
