//! `/v1/deleted-topics`: lists, undeletes and purges deleted topics.

use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use axum::body::Body;
use axum::extract::{Path, State};
use carnax_core::error_code::ErrorCode;
use carnax_core::http::{DeletedTopicResponse, TopicResponse};
use carnax_core::id::TopicId;
use carnax_core::problem::Problem;
use carnax_core::topic::TopicName;
use carnax_frontend_base::access::Caller;
use carnax_frontend_services::Services;
use carnax_rpc::acl::{Operation, Resource};
use carnax_rpc::{DeletedTopicSummary, ListDeletedTopics, PurgeTopic, UndeleteTopic};
use http::{HeaderMap, Uri};
use serde::{Deserialize, Serialize};

use super::{PAGE_TOPICS_MAX, response};
use crate::body::read_document;
use crate::dry_run::DryRun;
use crate::parameters;
use crate::plan::{Mode, Outcome};
use crate::problem::Failure;

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct ListQuery {
    name: Option<TopicName>,
    after: Option<TopicId>,
    limit: Option<u32>,
}

#[derive(Debug, Serialize, utoipa::ToSchema)]
pub(crate) struct DeletedTopicsResponse {
    topics: Vec<DeletedTopic>,
    /// The `after` of the next page; absent on the last one.
    #[serde(skip_serializing_if = "Option::is_none")]
    next_after: Option<String>,
}

#[derive(Debug, Serialize, utoipa::ToSchema)]
struct DeletedTopic {
    name: String,
    topic_id: String,
    partitions: u32,
    /// The stored size of its records.
    bytes: u64,
    has_table: bool,
    /// The time of the deletion, in milliseconds since 1970.
    deleted: i64,
    /// When it is purged, unless `topic.undelete.ms` changes.
    expires: i64,
}

#[derive(Debug, Default, Deserialize, utoipa::ToSchema)]
#[serde(deny_unknown_fields)]
struct UndeleteRequest {
    /// The name that the topic gets; by default its former one.
    name: Option<String>,
}

/// Lists the deleted topics that can be undeleted, sorted by id.
#[utoipa::path(
    get, path = "/v1/deleted-topics", operation_id = "list_deleted_topics", tag = "topics",
    params(
        ("name" = Option<String>, Query, description = "Return only topics that had this name"),
        ("after" = Option<String>, Query), ("limit" = Option<u32>, Query)),
    responses((status = 200, description = "A page of deleted topics", body = DeletedTopicsResponse))
)]
pub(crate) async fn list(
    State(services): State<Arc<Services>>,
    caller: Caller,
    uri: Uri,
) -> Result<Json<DeletedTopicsResponse>, Failure> {
    let ListQuery { name, after, limit } = parameters::query(&uri)?;
    let limit = parameters::limit(limit, PAGE_TOPICS_MAX, PAGE_TOPICS_MAX)? as usize;
    let mut query = ListDeletedTopics { name, after, limit: PAGE_TOPICS_MAX };
    let is_visible =
        |topic: &DeletedTopicSummary| caller.may(Operation::Describe, Resource::Topic(topic.name.as_str()));
    let mut topics = Vec::new();
    let mut more = true;
    while more && topics.len() <= limit {
        let page = services.client.query(query.clone()).await?;
        query.after = page.topics.last().map(|topic| topic.topic_id);
        more = page.more;
        topics.extend(page.topics.into_iter().filter(is_visible).map(listed));
    }
    let has_next = topics.len() > limit;
    topics.truncate(limit);
    let next_after = topics.last().filter(|_| has_next).map(|topic| topic.topic_id.clone());
    Ok(Json(DeletedTopicsResponse { topics, next_after }))
}

/// Recovers a deleted topic, with its id, records, configuration and table.
///
/// Returns 409 if another topic has the name. May be repeated.
#[utoipa::path(
    post, path = "/v1/deleted-topics/{topic}/{id}/undelete", operation_id = "undelete_topic", tag = "topics",
    params(("topic" = String, Path), ("id" = String, Path)), request_body = UndeleteRequest,
    responses((status = 200, description = "The topic", body = TopicResponse))
)]
pub(crate) async fn undelete(
    State(services): State<Arc<Services>>,
    Path((topic, id)): Path<(String, String)>,
    caller: Caller,
    headers: HeaderMap,
    body: Body,
) -> Result<Json<TopicResponse>, Failure> {
    let (name, id) = (parameters::topic(&topic)?, parse_id(&id)?);
    let request: UndeleteRequest = read_document(&services, body, &headers).await?;
    let new_name = parameters::topic(request.name.as_ref().unwrap_or(&topic))?;
    caller.check(Operation::Create, Resource::Topic(new_name.as_str()))?;
    if new_name != name {
        // Permissions follow names, so this has the effect of a copy.
        caller.check(Operation::Read, Resource::Topic(name.as_str()))?;
        caller.check(Operation::Write, Resource::Topic(new_name.as_str()))?;
    }
    let undeleted =
        services.client.idempotent_command(UndeleteTopic { id, name, new_name }).await.map_err(explained)?;
    services.topics.insert(&undeleted);
    Ok(Json(response(undeleted)))
}

/// Removes a deleted topic permanently, and starts the erasure of its records and its table.
#[utoipa::path(
    delete, path = "/v1/deleted-topics/{topic}/{id}", operation_id = "purge_topic", tag = "topics",
    params(("topic" = String, Path), ("id" = String, Path)),
    responses((status = 200, description = "The purged topic", body = DeletedTopicResponse))
)]
pub(crate) async fn purge(
    mode: Mode,
    State(services): State<Arc<Services>>,
    Path((topic, id)): Path<(String, String)>,
) -> Result<Outcome, Failure> {
    let name = parameters::topic(&topic)?;
    let id = parse_id(&id)?;

    let counts = async {
        let mut topics = all(&services, Some(name.clone())).await?;
        topics.retain(|topic| topic.topic_id == id);
        Ok(DryRun::removing(purging(&topics)))
    };
    let execute = |command: PurgeTopic| async {
        let purged = services.client.idempotent_command(command).await?;
        Ok(Json(DeletedTopicResponse { topic_id: purged.topic_id }))
    };
    Ok(mode.run_command(PurgeTopic { id, name: name.clone() }, counts, execute).await.map_err(explained)?)
}

/// What the cluster would purge with this `topic.undelete.ms`.
pub(crate) async fn expiring(
    services: &Services,
    period: Duration,
) -> Result<[(&'static str, u64); 3], Problem> {
    let mut topics = all(services, None).await?;
    let now = super::removal::log_time(services);
    topics.retain(|topic| now.since(topic.deleted) >= period);
    Ok(purging(&topics))
}

fn purging(topics: &[DeletedTopicSummary]) -> [(&'static str, u64); 3] {
    let (bytes, tables) =
        (topics.iter().map(|topic| topic.bytes), topics.iter().map(|topic| u64::from(topic.has_table)));
    [("deleted_topics", topics.len() as u64), ("bytes", bytes.sum()), ("tables", tables.sum())]
}

async fn all(services: &Services, name: Option<TopicName>) -> Result<Vec<DeletedTopicSummary>, Problem> {
    let mut query = ListDeletedTopics { name, after: None, limit: PAGE_TOPICS_MAX };
    let mut topics = Vec::new();
    let mut more = true;
    while more {
        let page = services.client.query(query.clone()).await?;
        (query.after, more) = (page.topics.last().map(|topic| topic.topic_id), page.more);
        topics.extend(page.topics);
    }
    Ok(topics)
}

fn parse_id(text: &str) -> Result<TopicId, Problem> {
    text.parse().map_err(|error| parameters::invalid(&format!("topic id: {error}")))
}

fn explained(error: impl Into<Problem>) -> Problem {
    let problem: Problem = error.into();
    let topic = problem.facts.topic.as_deref().unwrap_or_default();
    let detail = match problem.code {
        ErrorCode::TopicNotFound => {
            format!("no deleted topic {topic} has this id: it may have been purged or undeleted")
        }
        ErrorCode::TopicExists => {
            format!("another topic is named {topic}: delete it first, or undelete under another name")
        }
        _ => return problem,
    };
    problem.with_detail(detail)
}

fn listed(topic: DeletedTopicSummary) -> DeletedTopic {
    DeletedTopic {
        name: topic.name.into(),
        topic_id: topic.topic_id.to_string(),
        partitions: topic.partitions,
        bytes: topic.bytes,
        has_table: topic.has_table,
        deleted: topic.deleted.millis(),
        expires: topic.expires.millis(),
    }
}
