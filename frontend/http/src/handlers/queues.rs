//! `/v1/queues`: queues and their configuration.

mod details;
pub(crate) mod messages;
pub(crate) mod receive;
pub(crate) mod redrive;
pub(crate) mod removal;
pub(crate) mod settings;
pub(crate) mod settle;
pub(crate) mod single;

use std::sync::Arc;

use axum::Json;
use axum::body::Body;
use axum::extract::{Path, State};
use carnax_core::error_code::ErrorCode;
use carnax_core::http::PutQueueRequest;
use carnax_core::limits;
use carnax_core::name::GroupName;
use carnax_core::problem::Problem;
use carnax_core::topic::{ConfigEntries, TopicName};
use carnax_frontend_base::access::Caller;
use carnax_frontend_base::metadata_client::CommandError;
use carnax_frontend_log::queue::named;
use carnax_frontend_log::queue::single::Messages;
use carnax_frontend_services::Services;
use carnax_rpc::acl::{Operation, Resource};
use carnax_rpc::{
    DeclareQueue, DeleteQueue, DescribeQueue, ForcePutQueue, ListQueues, PauseQueue, PurgeQueue, PutQueue,
    QueueConfig, QueueDescription, QueueReset, QueueStart, ResetQueue,
};
use http::{HeaderMap, StatusCode, Uri};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use self::details::QueueDetails;
use crate::body::{read_document, read_document_bytes};
use crate::dry_run;
use crate::plan::{Mode, Outcome};
use crate::problem::Failure;
use crate::{parameters, units};

const PAGE_QUEUES_MAX: u32 = 1_000;
/// Minimum page size of queries to the metadata node: few of the queues may be visible to the caller.
const PAGE_QUEUES_MIN: u32 = 100;

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct ListQuery {
    #[serde(default)]
    prefix: String,
    after: Option<String>,
    limit: Option<u32>,
}

/// Other parameters are ignored.
#[derive(Debug, Deserialize)]
struct ChangeQuery {
    #[serde(default)]
    discard_dead: bool,
}

#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct QueuesResponse {
    /// Queues in order of their names.
    queues: Vec<QueueDetails>,
    /// Value of `after` for the next page; absent on the last page.
    #[serde(skip_serializing_if = "Option::is_none")]
    next_after: Option<GroupName>,
}

#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct ResetQueueRequest {
    /// `earliest` or `latest`.
    to: String,
}

/// Creates a queue, or replaces its topics and its configuration.
///
/// The queue keeps its position in the topics that it already has, or had in the last 7 days. Returns 409 if the change would
/// discard dead letters.
#[utoipa::path(
    put, path = "/v1/queues/{queue}", operation_id = "put_queue", tag = "queues",
    params(
        ("queue" = String, Path),
        ("discard_dead" = Option<bool>, Query, description = "Discard the dead letters if the change would be refused because of them")),
    request_body = PutQueueRequest,
    responses(
        (status = 201, description = "The new queue", body = QueueDetails), (status = 200, description = "The existing queue", body = QueueDetails))
)]
pub(crate) async fn put(
    State(services): State<Arc<Services>>,
    Path(queue): Path<String>,
    caller: Caller,
    uri: Uri,
    headers: HeaderMap,
    body: Body,
) -> Result<(StatusCode, Json<QueueDetails>), Failure> {
    let queue = parameters::group(&queue)?;
    let command = put_command(queue.clone(), read_document(&services, body, &headers).await?, &caller)?;
    store(&services, &caller, &uri, command).await
}

/// Creates a queue, or adds the topics that it lacks.
///
/// It removes no topic, and the configuration applies only to a new queue.
#[utoipa::path(
    post, path = "/v1/queues/{queue}/declare", operation_id = "declare_queue", tag = "queues", params(("queue" = String, Path)),
    request_body = PutQueueRequest,
    responses(
        (status = 201, description = "The new queue", body = QueueDetails), (status = 200, description = "The existing queue", body = QueueDetails))
)]
pub(crate) async fn declare(
    State(services): State<Arc<Services>>,
    Path(queue): Path<String>,
    caller: Caller,
    headers: HeaderMap,
    body: Body,
) -> Result<(StatusCode, Json<QueueDetails>), Failure> {
    // Workers declare their queue at each start.
    let resource = Resource::Group(&queue);
    if !caller.may(Operation::AlterConfigs, resource) {
        caller.check(Operation::Read, resource)?;
        caller.check_not_denied(Operation::AlterConfigs, resource)?;
    }

    let queue = parameters::group(&queue)?;
    let definition = put_command(queue.clone(), read_document(&services, body, &headers).await?, &caller)?;
    defined(&services, &queue, &caller, services.client.idempotent_command(DeclareQueue { definition }).await)
        .await
}

/// Sends a change of a queue in the way that the query asks for.
async fn store(
    services: &Services,
    caller: &Caller,
    uri: &Uri,
    definition: PutQueue,
) -> Result<(StatusCode, Json<QueueDetails>), Failure> {
    let queue = definition.queue.clone();
    let ChangeQuery { discard_dead } = parameters::query(uri)?;
    if discard_dead {
        caller.check(Operation::Delete, Resource::Group(queue.as_str()))?;
    }

    let result = if discard_dead {
        services.client.idempotent_command(ForcePutQueue { definition }).await
    } else {
        services.client.idempotent_command(definition).await
    };
    defined(services, &queue, caller, result).await
}

async fn defined(
    services: &Services,
    queue: &GroupName,
    caller: &Caller,
    result: Result<QueueDescription, CommandError>,
) -> Result<(StatusCode, Json<QueueDetails>), Failure> {
    let description = result.map_err(|error| match error.into_problem() {
        problem if problem.code == ErrorCode::Conflict && problem.reason().is_none() => {
            let detail = format!(
                "conflict for queue {queue}: a consumer group has this name, or its order would change while delivered \
                 messages are unfinished, also in removed topics"
            );
            problem.with_detail(detail)
        }
        problem => problem,
    })?;
    let status = if description.newly_created { StatusCode::CREATED } else { StatusCode::OK };
    Ok((status, Json(QueueDetails::of(services, description, caller).await?)))
}

/// Returns the configuration of a queue, its numbers of messages and its position in each partition.
#[utoipa::path(
    get, path = "/v1/queues/{queue}", operation_id = "describe_queue", tag = "queues", params(("queue" = String, Path)),
    responses((status = 200, description = "The queue", body = QueueDetails))
)]
pub(crate) async fn describe(
    State(services): State<Arc<Services>>,
    Path(queue): Path<String>,
    caller: Caller,
) -> Result<Json<QueueDetails>, Failure> {
    let queue = parameters::group(&queue)?;
    let description = services.client.query(DescribeQueue { queue: queue.clone(), with_details: true }).await;
    Ok(Json(
        QueueDetails::of(&services, description.map_err(|problem| named(&queue, problem))?, &caller).await?,
    ))
}

/// Lists queues with their numbers of messages, sorted by name.
#[utoipa::path(
    get, path = "/v1/queues", operation_id = "list_queues", tag = "queues",
    params(("prefix" = Option<String>, Query), ("after" = Option<String>, Query), ("limit" = Option<u32>, Query)),
    responses((status = 200, description = "A page of queues", body = QueuesResponse))
)]
pub(crate) async fn list(
    State(services): State<Arc<Services>>,
    caller: Caller,
    uri: Uri,
) -> Result<Json<QueuesResponse>, Failure> {
    let ListQuery { prefix, after, limit } = parameters::query(&uri)?;
    let after = after.as_deref().map(parameters::group).transpose()?;
    let limit = parameters::limit(limit, PAGE_QUEUES_MAX, PAGE_QUEUES_MAX)?;
    let mut query = ListQueues { prefix, after, limit: (limit + 1).clamp(PAGE_QUEUES_MIN, PAGE_QUEUES_MAX) };
    let limit = limit as usize;
    let mut queues = Vec::new();
    // Hidden queues are not counted, so that the response does not reveal whether any exist.
    let mut more = true;
    while more && queues.len() <= limit {
        let page = services.client.query(query.clone()).await.map_err(Problem::described)?;
        query.after = page.queues.last().map(|last| last.queue.clone());
        more = page.more && query.after.is_some();
        for description in page.queues {
            if caller.may(Operation::Describe, Resource::Group(description.queue.as_str())) {
                queues.push(description);
            }
        }
    }
    let next_after = (queues.len() > limit).then(|| queues[limit - 1].queue.clone());
    queues.truncate(limit);
    let queues = QueueDetails::of_all(&services, queues, &caller).await?;
    Ok(Json(QueuesResponse { queues, next_after }))
}

/// Deletes a queue with its leases, delivery counts and dead messages. The records stay in its topics.
#[utoipa::path(
    delete, path = "/v1/queues/{queue}", operation_id = "delete_queue", tag = "queues", params(("queue" = String, Path)),
    responses((status = 204, description = "Deleted"))
)]
pub(crate) async fn delete(
    mode: Mode,
    State(services): State<Arc<Services>>,
    Path(queue): Path<String>,
    caller: Caller,
) -> Result<Outcome, Failure> {
    let queue = parameters::group(&queue)?;

    let counts = removal::of_all(&services, &queue, &caller);
    let execute = |command: DeleteQueue| async {
        services.client.command(command).await?;
        Ok(StatusCode::NO_CONTENT)
    };
    let outcome = mode.run_command(DeleteQueue { queue: queue.clone() }, counts, execute).await;
    Ok(outcome.map_err(|problem| named(&queue, problem))?)
}

/// Stops the deliveries of a queue. Workers can still settle the messages that they have.
#[utoipa::path(
    post, path = "/v1/queues/{queue}/pause", operation_id = "pause_queue", tag = "queues", params(("queue" = String, Path)),
    responses((status = 200, description = "The queue", body = QueueDetails))
)]
pub(crate) async fn pause(
    State(services): State<Arc<Services>>,
    Path(queue): Path<String>,
    caller: Caller,
) -> Result<Json<QueueDetails>, Failure> {
    Ok(Json(QueueDetails::of(&services, set_paused(&services, &queue, true).await?, &caller).await?))
}

/// Resumes the deliveries of a paused queue.
#[utoipa::path(
    post, path = "/v1/queues/{queue}/resume", operation_id = "resume_queue", tag = "queues", params(("queue" = String, Path)),
    responses((status = 200, description = "The queue", body = QueueDetails))
)]
pub(crate) async fn resume(
    State(services): State<Arc<Services>>,
    Path(queue): Path<String>,
    caller: Caller,
) -> Result<Json<QueueDetails>, Failure> {
    Ok(Json(QueueDetails::of(&services, set_paused(&services, &queue, false).await?, &caller).await?))
}

/// Cancels all unfinished messages of a queue, and discards all dead ones. The records stay in their topics.
#[utoipa::path(
    post, path = "/v1/queues/{queue}/purge", operation_id = "purge_queue", tag = "queues", params(("queue" = String, Path)),
    responses((status = 200, description = "The queue", body = QueueDetails))
)]
pub(crate) async fn purge(
    mode: Mode,
    State(services): State<Arc<Services>>,
    Path(queue): Path<String>,
    caller: Caller,
    uri: Uri,
    headers: HeaderMap,
    body: Body,
) -> Result<Outcome, Failure> {
    dry_run::check_no_options(&uri, &read_document_bytes(&services, body, &headers).await?.0)?;
    let queue = parameters::group(&queue)?;
    Messages { queues: &services.queues, queue: &queue, caller: &caller }.describe_own().await?;

    let counts = removal::by_purge(&services, &queue, &caller);
    let execute = |command: PurgeQueue| async {
        let warning = removal::warning(&services, &queue).await?;
        let purged = services.client.command(command).await?;
        Ok(Json(QueueDetails::of(&services, purged, &caller).await?.with_warning(warning)))
    };
    let outcome = mode.run_command(PurgeQueue { queue: queue.clone() }, counts, execute).await;
    Ok(outcome.map_err(|problem| named(&queue, problem))?)
}

/// Moves a queue to the start or the end of its topics. It forgets its leases, cancellations and dead messages.
#[utoipa::path(
    post, path = "/v1/queues/{queue}/reset", operation_id = "reset_queue", tag = "queues", params(("queue" = String, Path)),
    request_body = ResetQueueRequest,
    responses((status = 200, description = "The queue", body = QueueDetails))
)]
pub(crate) async fn reset(
    mode: Mode,
    State(services): State<Arc<Services>>,
    Path(queue): Path<String>,
    caller: Caller,
    headers: HeaderMap,
    body: Body,
) -> Result<Outcome, Failure> {
    let queue = parameters::group(&queue)?;
    let ResetQueueRequest { to } = read_document(&services, body, &headers).await?;
    let to = position("to", &to)?;
    Messages { queues: &services.queues, queue: &queue, caller: &caller }.describe_own().await?;
    let token = caller.account().cloned();
    let command = ResetQueue { queue: queue.clone(), to: QueueReset::All(to), only_if_empty: false, token };

    let counts = removal::by_reset(&services, &queue, to, &caller);
    let execute = |command: ResetQueue| async {
        let warning = removal::warning_of_reset(&services, &queue, to).await?;
        let reset = services.client.command(command).await?;
        Ok(Json(QueueDetails::of(&services, reset, &caller).await?.with_warning(warning)))
    };
    Ok(mode.run_command(command, counts, execute).await.map_err(|problem| named(&queue, problem))?)
}

async fn set_paused(services: &Services, queue: &str, paused: bool) -> Result<QueueDescription, Problem> {
    let queue = parameters::group(queue)?;
    let changed = services.client.idempotent_command(PauseQueue { queue: queue.clone(), paused }).await;
    changed.map_err(|error| named(&queue, error.into_problem()))
}

fn position(name: &str, text: &str) -> Result<QueueStart, Problem> {
    match text {
        "earliest" => Ok(QueueStart::Earliest),
        "latest" => Ok(QueueStart::Latest),
        _ => Err(parameters::invalid(&format!(
            "invalid {name} {}: expected earliest or latest",
            parameters::quoted(text)
        ))),
    }
}

fn put_command(queue: GroupName, request: PutQueueRequest, caller: &Caller) -> Result<PutQueue, Problem> {
    let PutQueueRequest { mut topics, start, config } = request;
    topics.sort_unstable();
    topics.dedup();
    let max = limits::QUEUE_TOPICS_MAX;
    if topics.is_empty() || topics.len() > max {
        let problem =
            parameters::invalid(&format!("invalid number of topics {}: expected 1 to {max}", topics.len()));
        return Err(problem.with(|facts| facts.limit = Some(max as u64)));
    }
    topics.iter().try_for_each(|topic| caller.check(Operation::Read, Resource::Topic(topic.as_str())))?;
    let start = start.map_or(Ok(QueueStart::Earliest), |start| position("start", &start))?;
    let mut entries: ConfigEntries = units::entries(config);
    check_config(&entries, &topics, caller)?;
    let config = QueueConfig::NAMES.into_iter().map(|name| (name.to_owned(), entries.remove(name))).collect();
    Ok(PutQueue { queue, topics: Some(topics), start: Some(start), config, token: caller.account().cloned() })
}

/// Checks the settings that a request names, for a queue with these topics.
fn check_config(entries: &ConfigEntries, topics: &[TopicName], caller: &Caller) -> Result<(), Problem> {
    let parsed =
        QueueConfig::from_entries(entries).map_err(|error| Problem::new(ErrorCode::InvalidValue, error))?;
    if let Some(topic) = &parsed.dead_letter_topic {
        caller.check(Operation::Write, Resource::Topic(topic.as_str()))?;
        if topics.contains(topic) {
            return Err(parameters::invalid(&format!("dead-letter topic {topic} is a topic of the queue")));
        }
    }
    if let Some(topic) = parsed.priorities.iter().find(|topic| !topics.contains(topic)) {
        return Err(parameters::invalid(&format!("topic {topic} in priorities is not a topic of the queue")));
    }
    Ok(())
}
