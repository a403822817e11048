//! `POST /v1/queues/{queue}/cancel`, `reschedule` and `discard`: change the messages that their ids name.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::Json;
use axum::body::Body;
use axum::extract::{Path, State};
use carnax_core::id::{MessageId, PartitionIndex, TopicPartition};
use carnax_core::limits;
use carnax_core::offset::Offset;
use carnax_core::problem::Problem;
use carnax_core::time::Timestamp;
use carnax_core::topic::TopicName;
use carnax_frontend_base::access::Caller;
use carnax_frontend_log::append::accept::check_delivery_time;
use carnax_frontend_log::queue::single::Messages;
use carnax_frontend_services::Services;
use carnax_rpc::acl::{Operation, Resource};
use carnax_rpc::{ChangeResult, MessageChange, MessageStatus};
use http::HeaderMap;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::ToSchema;

use crate::body::read_document;
use crate::parameters;
use crate::problem::Failure;

#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct IdsRequest {
    /// The ids of 1 to 1,000 messages.
    ids: Vec<String>,
}

#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct RescheduleRequest {
    /// The ids of 1 to 1,000 messages.
    ids: Vec<String>,
    /// Milliseconds since 1970 or ISO 8601, at most 366 days ahead. Default: now.
    deliver_at: Option<Value>,
}

#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct ChangeResponse {
    /// One for each id, in the order of the request.
    results: Vec<ChangedMessage>,
}

#[derive(Debug, Serialize, ToSchema)]
struct ChangedMessage {
    #[schema(value_type = String)]
    id: MessageId,
    /// Its state after the request.
    #[schema(value_type = String)]
    state: MessageStatus,
    /// Whether this request has changed it.
    changed: bool,
}

/// Cancels unfinished messages. The state is `cancelled` if no worker had the message, and otherwise `interrupted`.
#[utoipa::path(
    post, path = "/v1/queues/{queue}/cancel", operation_id = "cancel_messages", tag = "queues", params(("queue" = String, Path)),
    request_body = IdsRequest,
    responses((status = 200, description = "The states of the messages", body = ChangeResponse))
)]
pub(crate) async fn cancel(
    State(services): State<Arc<Services>>,
    Path(queue): Path<String>,
    caller: Caller,
    headers: HeaderMap,
    body: Body,
) -> Result<Json<ChangeResponse>, Failure> {
    let IdsRequest { ids } = read_document(&services, body, &headers).await?;
    change(&services, &queue, &caller, ids, MessageChange::Cancel).await
}

/// Gives scheduled and waiting messages another delivery time.
#[utoipa::path(
    post, path = "/v1/queues/{queue}/reschedule", operation_id = "reschedule_messages", tag = "queues", params(("queue" = String, Path)),
    request_body = RescheduleRequest,
    responses((status = 200, description = "The states of the messages", body = ChangeResponse))
)]
pub(crate) async fn reschedule(
    State(services): State<Arc<Services>>,
    Path(queue): Path<String>,
    caller: Caller,
    headers: HeaderMap,
    body: Body,
) -> Result<Json<ChangeResponse>, Failure> {
    let RescheduleRequest { ids, deliver_at } = read_document(&services, body, &headers).await?;
    let time = deliver_at.map_or(Ok(Timestamp::EPOCH), |time| delivery_time(&time, services.clock.wall()))?;
    change(&services, &queue, &caller, ids, MessageChange::Reschedule { time, keys: Vec::new() }).await
}

/// Removes dead messages and dead letters from the list of dead messages. Their records stay.
#[utoipa::path(
    post, path = "/v1/queues/{queue}/discard", operation_id = "discard_messages", tag = "queues", params(("queue" = String, Path)),
    request_body = IdsRequest,
    responses((status = 200, description = "The states of the messages", body = ChangeResponse))
)]
pub(crate) async fn discard(
    State(services): State<Arc<Services>>,
    Path(queue): Path<String>,
    caller: Caller,
    headers: HeaderMap,
    body: Body,
) -> Result<Json<ChangeResponse>, Failure> {
    let IdsRequest { ids } = read_document(&services, body, &headers).await?;
    change(&services, &queue, &caller, ids, MessageChange::Discard).await
}

async fn change(
    services: &Services,
    queue: &str,
    caller: &Caller,
    texts: Vec<String>,
    change: MessageChange,
) -> Result<Json<ChangeResponse>, Failure> {
    let (queue, ids) = (parameters::group(queue)?, resolve_ids(services, caller, &texts).await?);
    let changed =
        Messages { queues: &services.queues, queue: &queue, caller }.change(ids.clone(), change).await?;
    let results = ids.into_iter().zip(changed);
    let results =
        results.map(|(id, ChangeResult { status, changed })| ChangedMessage { id, state: status, changed });
    Ok(Json(ChangeResponse { results: results.collect() }))
}

/// Parses 1 to 1,000 ids. Each can also be `TOPIC/PARTITION/OFFSET`, as lists and the logs of workers name a message.
pub(super) async fn resolve_ids(
    services: &Services,
    caller: &Caller,
    texts: &[String],
) -> Result<Vec<MessageId>, Problem> {
    parameters::in_range("number of ids", texts.len() as u64, 1, limits::RECEIVE_MESSAGES_MAX)?;
    let (mut ids, mut topics) = (Vec::new(), BTreeMap::new());
    for text in texts {
        let Some((name, partition, offset)) = position(text) else {
            ids.push(parameters::message_id(text)?);
            continue;
        };
        if !topics.contains_key(&name) {
            caller.check(Operation::Read, Resource::Topic(name.as_str()))?;
            // A cached id could be that of a deleted topic.
            topics.insert(name.clone(), services.accept.topics.refresh(&name).await?.id);
        }
        ids.push(MessageId::new(TopicPartition { topic: topics[&name], partition }, offset));
    }
    Ok(ids)
}

fn position(text: &str) -> Option<(TopicName, PartitionIndex, Offset)> {
    let mut parts = text.splitn(3, '/');
    let (topic, partition) = (parts.next()?.parse().ok()?, parameters::partition(parts.next()?).ok()?);
    let offset = Offset(parts.next()?.parse().ok()?);
    (offset < Offset::MAX).then_some((topic, partition, offset))
}

fn delivery_time(value: &Value, now: Timestamp) -> Result<Timestamp, Problem> {
    let time = match value.as_i64() {
        Some(millis) => Timestamp::from_millis(millis),
        None => parameters::time(
            "deliver_at",
            &value.as_str().map_or_else(|| value.to_string(), str::to_owned),
            "",
        )?,
    };
    check_delivery_time(time, now)
}
