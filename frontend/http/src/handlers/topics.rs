//! `/v1/topics`: creates, alters, deletes, describes, lists and trims topics.

pub(crate) mod deleted;
pub(crate) mod erasures;
pub(crate) mod removal;

use std::sync::Arc;

use axum::Json;
use axum::body::Body;
use axum::extract::{FromRequestParts, Path, State};
use axum::response::{IntoResponse, Response};
use carnax_core::holes::{PartitionCount, count_records};
use carnax_core::http::{
    AlterTopicRequest, CreateTopicRequest, DeletedTopicResponse, PartitionDetailsResponse, PartitionResponse,
    TopicDetailsResponse, TopicResponse, TopicsResponse, TrimResponse,
};
use carnax_core::id::PartitionIndex;
use carnax_core::offset::Offset;
use carnax_core::problem::{Problem, Reason};
use carnax_frontend_base::access::Caller;
use carnax_frontend_mirror::Mirrors;
use carnax_frontend_services::Services;
use carnax_frontend_tables::table::Tables;
use carnax_rpc::acl::{Operation, Resource};
use carnax_rpc::{
    AlterTopic, CreateTopic, DeleteTopic, DescribeHoles, ListTopics, TopicConfig, TopicDescription, TopicRef,
    TrimPartition, nearest_entries,
};
use http::request::Parts;
use http::{HeaderMap, StatusCode, Uri};
use serde::{Deserialize, Serialize};

use crate::body::read_document;
use crate::plan::{Mode, Outcome};
use crate::problem::Failure;
use crate::{parameters, units};

const PAGE_TOPICS_MAX: u32 = 1_000;
/// Minimum page size of queries to the metadata node: few of the topics may be visible to the caller.
const PAGE_TOPICS_MIN: u32 = 100;

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct ListQuery {
    #[serde(default)]
    prefix: String,
    after: Option<String>,
    limit: Option<u32>,
    #[serde(default)]
    contains: String,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct TrimQuery {
    before: u64,
}

#[derive(Debug, Deserialize)]
struct DescribeQuery {
    #[serde(default)]
    counts: bool,
}

#[derive(Debug, Serialize, utoipa::ToSchema)]
pub(crate) struct DescribedTopic {
    #[serde(flatten)]
    details: TopicDetailsResponse,
    /// Always true: queues observe the header `carnax-deliver-at`.
    #[schema(required = false)]
    can_schedule: bool,
    /// With `counts=true`: the number of records in each partition, in order.
    #[serde(skip_serializing_if = "Option::is_none")]
    counts: Option<Vec<PartitionCount>>,
}

/// Lists topics, sorted by name.
#[utoipa::path(
    get, path = "/v1/topics", operation_id = "list_topics", tag = "topics",
    params(
        ("prefix" = Option<String>, Query), ("after" = Option<String>, Query), ("limit" = Option<u32>, Query),
        ("contains" = Option<String>, Query, description = "Return only topics whose name contains this text")),
    responses((status = 200, description = "A page of topics", body = TopicsResponse))
)]
pub(crate) async fn list(
    State(services): State<Arc<Services>>,
    caller: Caller,
    uri: Uri,
) -> Result<Json<TopicsResponse>, Failure> {
    let ListQuery { prefix, after, limit, contains } = parameters::query(&uri)?;
    let after = after.as_deref().map(parameters::topic).transpose()?;
    let limit = parameters::limit(limit, PAGE_TOPICS_MAX, PAGE_TOPICS_MAX)?;
    let page_limit = limit.saturating_add(1).clamp(PAGE_TOPICS_MIN, PAGE_TOPICS_MAX);
    let query = ListTopics { prefix, after, limit: page_limit, ids: Vec::new() };
    let topics = visible(&services, &caller, query, &contains, limit).await?;
    let more = topics.len() > limit as usize;
    let topics: Vec<_> = topics.into_iter().take(limit as usize).map(response).collect();
    let next_after = topics.last().filter(|_| more).map(|topic| topic.name.clone());
    Ok(Json(TopicsResponse { topics, next_after }))
}

/// The topics that are visible to the caller and contain a text, at least one more than `limit` if there are more.
///
/// Other topics are not counted, so that the response does not reveal whether any exist.
async fn visible(
    services: &Services,
    caller: &Caller,
    mut query: ListTopics,
    contains: &str,
    limit: u32,
) -> Result<Vec<TopicDescription>, Problem> {
    let mut visible = Vec::new();
    loop {
        let page = services.client.query(query.clone()).await?;
        query.after = page.topics.last().map(|topic| topic.name.clone());
        let is_visible = |topic: &TopicDescription| {
            let name = topic.name.as_str();
            name.contains(contains) && caller.may(Operation::Describe, Resource::Topic(name))
        };
        visible.extend(page.topics.into_iter().filter(is_visible));
        if !page.more || visible.len() > limit as usize {
            return Ok(visible);
        }
    }
}

/// Creates a topic.
///
/// Returns 200 if it exists with the same configuration, 409 if it exists with a different one.
#[utoipa::path(
    put, path = "/v1/topics/{topic}", operation_id = "create_topic", tag = "topics", params(("topic" = String, Path)),
    request_body = CreateTopicRequest,
    responses(
        (status = 201, body = TopicResponse, description = "Created"),
        (status = 200, body = TopicResponse, description = "Already exists"))
)]
pub(crate) async fn create(
    State(services): State<Arc<Services>>,
    State(mirrors): State<Arc<Mirrors>>,
    Path(topic): Path<String>,
    caller: Caller,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, Failure> {
    let name = parameters::topic(&topic)?;
    let CreateTopicRequest { partitions, config } = read_document(&services, body, &headers).await?;
    let config = units::entries(config);
    check_config(&config)?;
    mirrors.check_creation(&name, false).await?;
    let command = CreateTopic { name, partitions, config, token: caller.account().cloned() };
    let created = services.client.command(command).await?;
    services.topics.insert(&created);
    let status = if created.newly_created { StatusCode::CREATED } else { StatusCode::OK };
    Ok((status, Json(response(created))).into_response())
}

/// Describes a topic and the offset ranges of its partitions.
#[utoipa::path(
    get, path = "/v1/topics/{topic}", operation_id = "describe_topic", tag = "topics",
    params(
        ("topic" = String, Path),
        ("counts" = Option<bool>, Query, description = "Also count the records; a difference of offsets includes holes")),
    responses((status = 200, description = "The topic", body = DescribedTopic))
)]
pub(crate) async fn describe(
    State(services): State<Arc<Services>>,
    PathTopic(topic): PathTopic,
    uri: Uri,
) -> Result<Json<DescribedTopic>, Failure> {
    let DescribeQuery { counts } = parameters::query(&uri)?;
    let mut topic = if counts {
        services.client.query(DescribeHoles { topic }).await?
    } else {
        services.client.topic_ends(topic).await?
    };
    let counts = counts.then(|| partition_counts(&topic));
    let ends = std::mem::take(&mut topic.ends);
    services.topics.insert(&topic);
    let TopicResponse { name, topic_id, partitions, config, created, partition_offsets } = response(topic);
    let details = |(bounds, end)| PartitionDetailsResponse { bounds, end_offset: Some(end) };
    let partition_offsets = partition_offsets.into_iter().zip(ends).map(details).collect();
    let details = TopicDetailsResponse { name, topic_id, partitions, config, created, partition_offsets };
    Ok(Json(DescribedTopic { details, can_schedule: true, counts }))
}

fn partition_counts(topic: &TopicDescription) -> Vec<PartitionCount> {
    let partitions = (0..).map(PartitionIndex).zip(&topic.offsets);
    let counts = partitions.map(|(partition, bounds)| {
        let holes = topic.holes_of(partition).to_vec();
        let records = count_records(&holes, bounds.log_start..bounds.high_watermark);
        PartitionCount { partition, records, holes }
    });
    counts.collect()
}

/// Changes the configuration of a topic or adds partitions.
#[utoipa::path(
    patch, path = "/v1/topics/{topic}", operation_id = "alter_topic", tag = "topics", params(("topic" = String, Path)),
    request_body = AlterTopicRequest,
    responses((status = 200, description = "The changed topic", body = TopicResponse))
)]
pub(crate) async fn alter(
    mode: Mode,
    State(services): State<Arc<Services>>,
    State(tables): State<Arc<Tables>>,
    PathTopic(topic): PathTopic,
    caller: Caller,
    headers: HeaderMap,
    body: Body,
) -> Result<Outcome, Failure> {
    let command = alteration(topic, read_document(&services, body, &headers).await?, &caller)?;

    let counts = removal::by_alteration(&services, &tables, command.clone());
    let execute = |command: AlterTopic| async {
        let altered = services.client.command(command).await?;
        services.topics.insert(&altered);
        Ok(Json(response(altered)))
    };
    Ok(mode.run_command(command, counts, execute).await?)
}

/// Deletes a topic and all its records.
///
/// It can be undeleted for `topic.undelete.ms`. Returns 409 if it has `deletion.protection=true`.
#[utoipa::path(
    delete, path = "/v1/topics/{topic}", operation_id = "delete_topic", tag = "topics", params(("topic" = String, Path)),
    responses((status = 200, description = "The deleted topic", body = DeletedTopicResponse))
)]
pub(crate) async fn delete(
    mode: Mode,
    State(services): State<Arc<Services>>,
    State(tables): State<Arc<Tables>>,
    PathTopic(topic): PathTopic,
    caller: Caller,
) -> Result<Outcome, Failure> {
    let counts = removal::by_deletion(&services, &tables, &topic, &caller);
    let execute = |command: DeleteTopic| async {
        let deleted = services.client.command(command).await?;
        services.topics.remove(&topic.name);
        Ok(Json(DeletedTopicResponse { topic_id: deleted.topic_id }))
    };
    Ok(mode.run_command(DeleteTopic { topic: topic.clone() }, counts, execute).await?)
}

/// Deletes the records of a partition before an offset.
#[utoipa::path(
    delete, path = "/v1/topics/{topic}/partitions/{partition}/records", operation_id = "trim_partition", tag = "records",
    params(("topic" = String, Path), ("partition" = u32, Path), ("before" = u64, Query)),
    responses((status = 200, description = "The new first readable offset", body = TrimResponse))
)]
pub(crate) async fn trim(
    mode: Mode,
    State(services): State<Arc<Services>>,
    State(tables): State<Arc<Tables>>,
    Path((topic, partition)): Path<(String, String)>,
    uri: Uri,
    headers: HeaderMap,
) -> Result<Outcome, Failure> {
    let command = trimming(&topic, &partition, &uri, &headers)?;

    let counts = async {
        match mode.check(command.clone().into()).await {
            // The execution exports these records first.
            Err(problem) if problem.reason() == Some(Reason::ExportPending) => {}
            checked => checked?,
        }
        removal::by_trimming(&services, command.clone()).await
    };
    let execution = async {
        let trimmed = tables.trim(command.clone()).await?;
        Ok(Json(TrimResponse { log_start_offset: trimmed.log_start }))
    };
    Ok(mode.run(counts, execution).await?)
}

/// The topic of a path without other parameters, with the id that the client expects.
pub(crate) struct PathTopic(pub(crate) TopicRef);

impl<S: Send + Sync> FromRequestParts<S> for PathTopic {
    type Rejection = Failure;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, Failure> {
        let path = Path::<String>::from_request_parts(parts, state).await;
        let Path(name) = path.map_err(|rejection| parameters::invalid(&rejection.body_text()))?;
        Ok(Self(topic_ref(&name, &parts.headers)?))
    }
}

pub(crate) fn topic_ref(name: &str, headers: &HeaderMap) -> Result<TopicRef, Problem> {
    Ok(TopicRef { name: parameters::topic(name)?, id: parameters::topic_id(headers)? })
}

fn alteration(topic: TopicRef, request: AlterTopicRequest, caller: &Caller) -> Result<AlterTopic, Problem> {
    let AlterTopicRequest { partitions, config } = request;
    let resource = Resource::Topic(topic.name.as_str());
    if partitions.is_some() {
        caller.check(Operation::Alter, resource)?;
    }
    if partitions.is_none() || !config.is_empty() {
        caller.check(Operation::AlterConfigs, resource)?;
    }
    let config = units::changes(config);
    let set = config.iter().filter_map(|(name, value)| Some((name.clone(), value.clone()?))).collect();
    check_config(&set)?;
    Ok(AlterTopic { topic, partitions, config })
}

fn trimming(topic: &str, partition: &str, uri: &Uri, headers: &HeaderMap) -> Result<TrimPartition, Problem> {
    let (topic, partition) = (topic_ref(topic, headers)?, parameters::partition(partition)?);
    let TrimQuery { before } = parameters::query(uri)?;
    let before = Offset::ZERO.checked_add(before).ok_or_else(|| {
        parameters::invalid(&format!("before too large: {before}, maximum {}", Offset::MAX))
    })?;
    Ok(TrimPartition { topic, partition, before })
}

fn check_config(entries: &carnax_core::topic::ConfigEntries) -> Result<(), Problem> {
    TopicConfig::from_entries(entries).map(drop).map_err(|error| parameters::invalid(&error.to_string()))
}

fn response(topic: TopicDescription) -> TopicResponse {
    let partition_offsets = (0u32..)
        .zip(&topic.offsets)
        .map(|(partition, bounds)| PartitionResponse {
            partition: PartitionIndex(partition),
            log_start_offset: bounds.log_start,
            high_watermark: bounds.high_watermark,
            bytes: bounds.bytes,
            archived_until: bounds.archived_until,
        })
        .collect();
    // Only the basic entries appear with their defaults. Clients copy a configuration, and would set all others too.
    let mut config = TopicConfig::default().to_entries();
    config.retain(|name, _| TopicConfig::level_of(name) < Some(12));
    config.extend(nearest_entries(&topic.config));
    config.retain(|name, _| TopicConfig::attributes_of(name).is_listed);
    TopicResponse {
        name: topic.name,
        topic_id: topic.topic_id,
        partitions: topic.partition_count,
        config,
        created: topic.created,
        partition_offsets,
    }
}
