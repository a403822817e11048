//! `/v1/topics/{topic}/wakeups`: queues that are notified of commits to a topic.

use std::sync::Arc;

use axum::Json;
use axum::body::Body;
use axum::extract::{Path, State};
use carnax_core::http::{PutQueueWakeupRequest, QueueWakeupResponse, QueueWakeupsResponse};
use carnax_core::limits;
use carnax_core::name::WakeupName;
use carnax_core::problem::Problem;
use carnax_frontend_base::access::Caller;
use carnax_frontend_log::queue::named;
use carnax_frontend_services::Services;
use carnax_rpc::acl::{Operation, Resource};
use carnax_rpc::{DeleteWakeup, ListWakeups, PutWakeup, WakeupDescription, check_wakeup};
use http::{HeaderMap, StatusCode};

use super::topics::{self, PathTopic};
use crate::body::read_document;
use crate::parameters;
use crate::problem::Failure;

/// Creates or changes a wake-up, which notifies an SQS queue of commits to a topic.
///
/// A changed wake-up keeps its position.
#[utoipa::path(
    put, path = "/v1/topics/{topic}/wakeups/{wakeup}", operation_id = "put_wakeup", tag = "topics",
    params(("topic" = String, Path), ("wakeup" = String, Path)), request_body = PutQueueWakeupRequest,
    responses((status = 200, description = "The wake-up", body = QueueWakeupResponse))
)]
pub(crate) async fn put(
    State(services): State<Arc<Services>>,
    Path((topic, wakeup)): Path<(String, String)>,
    caller: Caller,
    headers: HeaderMap,
    body: Body,
) -> Result<Json<QueueWakeupResponse>, Failure> {
    let topic = topics::topic_ref(&topic, &headers)?;
    let name = wakeup_name(&wakeup)?;
    let PutQueueWakeupRequest { queue, window_ms, for_queue } =
        read_document(&services, body, &headers).await?;
    let default = u32::try_from(limits::WAKEUP_WINDOW_DEFAULT.as_millis()).unwrap_or(u32::MAX);
    let command = PutWakeup {
        topic,
        name,
        queue,
        window_ms: window_ms.unwrap_or(default),
        for_queue: for_queue.clone(),
        token: caller.account().cloned(),
    };
    caller.check_not_denied(Operation::Describe, Resource::Topic(command.topic.name.as_str()))?;
    check_wakeup(&command).map_err(|detail| parameters::invalid(&detail))?;
    let wakeup = match &for_queue {
        Some(queue) => {
            caller.check(Operation::Read, Resource::Group(queue.as_str()))?;
            let put = services.client.idempotent_command(command).await;
            put.map_err(|error| named(queue, error.into_problem()))?
        }
        None => services.client.idempotent_command(command).await?,
    };
    Ok(Json(QueueWakeupResponse { wakeup, for_queue }))
}

/// Lists the wake-ups of a topic and their pending notifications.
#[utoipa::path(
    get, path = "/v1/topics/{topic}/wakeups", operation_id = "list_wakeups", tag = "topics", params(("topic" = String, Path)),
    responses((status = 200, description = "The wake-ups of the topic", body = QueueWakeupsResponse))
)]
pub(crate) async fn list(
    State(services): State<Arc<Services>>,
    PathTopic(topic): PathTopic,
) -> Result<Json<QueueWakeupsResponse>, Failure> {
    let list = services.client.query(ListWakeups { topic }).await?;
    let queues = list.queues.unwrap_or_default();
    let response = |wakeup: WakeupDescription| QueueWakeupResponse {
        for_queue: queues.get(&wakeup.name).cloned(),
        wakeup,
    };
    Ok(Json(QueueWakeupsResponse { wakeups: list.wakeups.into_iter().map(response).collect() }))
}

/// Deletes a wake-up.
#[utoipa::path(
    delete, path = "/v1/topics/{topic}/wakeups/{wakeup}", operation_id = "delete_wakeup", tag = "topics",
    params(("topic" = String, Path), ("wakeup" = String, Path)),
    responses((status = 204, description = "Deleted"))
)]
pub(crate) async fn delete(
    State(services): State<Arc<Services>>,
    Path((topic, wakeup)): Path<(String, String)>,
    headers: HeaderMap,
) -> Result<StatusCode, Failure> {
    let topic = topics::topic_ref(&topic, &headers)?;
    let name = wakeup_name(&wakeup)?;
    services.client.command(DeleteWakeup { topic, name }).await?;
    Ok(StatusCode::NO_CONTENT)
}

fn wakeup_name(text: &str) -> Result<WakeupName, Problem> {
    text.parse().map_err(|error: carnax_core::name::InvalidName| parameters::invalid(&error.to_string()))
}
