//! `POST …/records`: appends to a topic or to one partition.

use std::sync::Arc;

use axum::extract::{Path, Request, State};
use axum::{Extension, Json};
use carnax_core::error_code::ErrorCode;
use carnax_core::http::{AppendResponse, AppendResult, content_type};
use carnax_core::id::{MessageId, PartitionIndex};
use carnax_core::problem::Problem;
use carnax_core::request_hash::{RequestHasher, RequestTarget};
use carnax_core::topic::TopicName;
use carnax_frontend_base::access::Caller;
use carnax_frontend_base::access::memory::reserve_more;
use carnax_frontend_base::metadata_client::schemas::RecordEncoding;
use carnax_frontend_base::metadata_client::topics::TopicsByName;
use carnax_frontend_log::append::accept::route::{AppendBody, TopicAppend};
use carnax_frontend_log::append::accept::{AppendRecords, AppendRequest};
use carnax_frontend_log::append::{Appended, draining};
use carnax_frontend_services::Services;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::deduplication;
use super::deduplication::ArrivalTime;
use crate::append_timing::{AppendTiming, TimingHeader};
use crate::problem::Failure;
use crate::schemas;
use crate::{body, parameters};

/// JSON records are held twice in memory: as received, because they may have to be routed again, and as batches.
pub(crate) const COPIES_OF_JSON: u32 = 2;

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct AppendQuery {
    #[serde(default)]
    pub(crate) encoding: RecordEncoding,
    pub(crate) once: Option<String>,
    pub(crate) once_ms: Option<u64>,
    pub(crate) once_until: Option<deduplication::OnceUntil>,
}

/// The result of an append to one topic.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct TopicAppended {
    #[serde(flatten)]
    response: AppendResponse,
    /// With `carnax-ids: true`: the id of each record, in the order of the request. Can be absent in the response to a retry.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Vec<String>>)]
    ids: Option<Vec<MessageId>>,
}

/// Appends records to a topic.
///
/// The key of a record determines its partition.
#[utoipa::path(
    post, path = "/v1/topics/{topic}/records", operation_id = "append_to_topic", tag = "records",
    params(("topic" = String, Path),
        ("encoding" = Option<RecordEncoding>, Query, description = "Representation of keys and values in JSON"),
        ("once" = Option<String>, Query, description = "Store the only record of the request unless the topic has had one with this once key"),
        ("once_ms" = Option<u64>, Query, description = "How long the once key lasts after the record is due, and at least while its job is pending; 0: only while it is pending; default 24 hours"),
        ("once_until" = Option<String>, Query, description = "start: the once key ends when a worker first gets its job. Not with once_ms"),
        ("carnax-producer-id" = Option<String>, Header), ("carnax-producer-epoch" = Option<u32>, Header),
        ("carnax-sequence" = Option<String>, Header, description = "Sequence number, up to 128 bits"),
        ("carnax-sequence-mode" = Option<String>, Header, description = "contiguous (default) or increasing"),
        ("carnax-ids" = Option<bool>, Header, description = "Return the id of each JSON record"),
        ("idempotency-key" = Option<String>, Header, description = "Cannot be combined with a producer id")),
    request_body(description = "JSON, NDJSON with one record per line, or record batches", content(
        (schemas::AppendRequest = "application/json"), (String = "application/x-ndjson"),
        (schemas::RecordBatches = "application/vnd.carnax.batches"))),
    responses((status = 200, description = "All records are stored", body = TopicAppended))
)]
pub(crate) async fn to_topic(
    State(services): State<Arc<Services>>,
    Path(topic): Path<String>,
    caller: Caller,
    Extension(arrived): Extension<ArrivalTime>,
    timing: AppendTiming,
    request: Request,
) -> Result<(TimingHeader, Json<TopicAppended>), Failure> {
    let topic = parameters::topic(&topic)?;
    append(&services, &caller, arrived, topic, None, timing, request).await
}

/// Appends records to one partition.
#[utoipa::path(
    post, path = "/v1/topics/{topic}/partitions/{partition}/records", operation_id = "append_to_partition", tag = "records",
    params(("topic" = String, Path), ("partition" = u32, Path),
        ("encoding" = Option<RecordEncoding>, Query, description = "Representation of keys and values in JSON"),
        ("once" = Option<String>, Query, description = "Store the only record of the request unless the topic has had one with this once key"),
        ("once_ms" = Option<u64>, Query, description = "How long the once key lasts after the record is due, and at least while its job is pending; 0: only while it is pending; default 24 hours"),
        ("once_until" = Option<String>, Query, description = "start: the once key ends when a worker first gets its job. Not with once_ms"),
        ("carnax-producer-id" = Option<String>, Header), ("carnax-producer-epoch" = Option<u32>, Header),
        ("carnax-sequence" = Option<String>, Header, description = "Sequence number, up to 128 bits"),
        ("carnax-sequence-mode" = Option<String>, Header, description = "contiguous (default) or increasing"),
        ("carnax-ids" = Option<bool>, Header, description = "Return the id of each JSON record"),
        ("idempotency-key" = Option<String>, Header, description = "Cannot be combined with a producer id")),
    request_body(description = "JSON, NDJSON with one record per line, or record batches", content(
        (schemas::AppendRequest = "application/json"), (String = "application/x-ndjson"),
        (schemas::RecordBatches = "application/vnd.carnax.batches"))),
    responses((status = 200, description = "All records are stored", body = TopicAppended))
)]
pub(crate) async fn to_partition(
    State(services): State<Arc<Services>>,
    Path((topic, partition)): Path<(String, String)>,
    caller: Caller,
    Extension(arrived): Extension<ArrivalTime>,
    timing: AppendTiming,
    request: Request,
) -> Result<(TimingHeader, Json<TopicAppended>), Failure> {
    let topic = parameters::topic(&topic)?;
    let partition = parameters::partition(&partition)?;
    append(&services, &caller, arrived, topic, Some(partition), timing, request).await
}

async fn append(
    services: &Services,
    caller: &Caller,
    arrived: ArrivalTime,
    topic: TopicName,
    partition: Option<PartitionIndex>,
    timing: AppendTiming,
    request: Request,
) -> Result<(TimingHeader, Json<TopicAppended>), Failure> {
    if services.draining.is_cancelled() {
        return Err(draining().into());
    }
    let (parts, body) = request.into_parts();
    let headers = &parts.headers;
    let AppendQuery { encoding, once, once_ms, once_until } = parameters::query(&parts.uri)?;
    let once = deduplication::once_key(once.as_deref(), once_ms, once_until)?;
    let media_type = parameters::media_type(headers, http::header::CONTENT_TYPE);
    let copies = match media_type.as_str() {
        content_type::JSON | content_type::NDJSON => COPIES_OF_JSON,
        content_type::BATCHES => 1,
        _ => {
            let supported = [content_type::JSON, content_type::NDJSON, content_type::BATCHES];
            return Err(body::unsupported_media_type(&media_type, &supported).into());
        }
    };
    if parameters::reader(headers)?.is_some() {
        return Err(parameters::invalid("header carnax-queue requires POST /v1/append").into());
    }
    let topic_id = parameters::topic_id(headers)?;
    let partition_count = parameters::partition_count(headers)?;
    let deduplication = deduplication::read(headers, once, caller, arrived)?;
    // Fail early if the topic does not exist. A retry must get the stored response even if the topic was deleted since.
    if !deduplication.is_some() {
        services.topics.get(&topic).await?;
    }
    let target = match partition {
        Some(partition) => RequestTarget::Partition(&topic, partition),
        None => RequestTarget::Topic(&topic),
    };
    let hashed_encoding = (copies == COPIES_OF_JSON).then_some(encoding.as_str());
    let mut hasher =
        deduplication.is_some().then(|| RequestHasher::new(target, &media_type, hashed_encoding));
    let (bytes, mut memory) = body::read_append(services, body, headers, copies, hasher.as_mut()).await?;
    let deduplication = deduplication::with_hash(deduplication, hasher);
    let body = match media_type.as_str() {
        content_type::NDJSON => AppendBody::Ndjson(bytes, encoding),
        content_type::BATCHES => AppendBody::of_batches(bytes, partition)?,
        _ => AppendBody::Json(bytes, encoding),
    };
    reserve_more(&mut memory, body.extra_memory(), services.settings.append.append_memory_bytes)?;
    let with_ids = parameters::wants_ids(headers)?;
    let records = TopicAppend { topic, topic_id, partition, partition_count, body, with_ids };
    let placements = records.placements();
    let records = AppendRecords::Topic(records);
    let token = caller.account().cloned();
    let request = AppendRequest {
        records,
        deduplication,
        memory: Arc::new(memory),
        token,
        caller: timing.caller.clone(),
    };
    let (appended, topics) =
        services.queues.append(&services.accept, request, parts.extensions.get().copied()).await?;
    let header = timing.finish(appended.budget_wait);
    let ids = placements.and_then(|placements| placements.ids(&appended, &topics));
    Ok((header, Json(TopicAppended { response: response(appended, &topics)?, ids })))
}

fn response(appended: Appended, topics: &TopicsByName) -> Result<AppendResponse, Problem> {
    let Appended { mut slices, append_time, duplicate, .. } = appended;
    slices.sort_by_key(|slice| slice.partition);
    let routed = topics.values().next().map(|topic| topic.id);
    let first = slices.first().map(|slice| slice.topic);
    let topic_id =
        first.or(routed).ok_or_else(|| Problem::new(ErrorCode::Internal, "append without a topic"))?;
    let result = |slice: carnax_rpc::AppendedSlice| AppendResult {
        partition: slice.partition,
        base_offset: slice.base_offset,
        count: slice.records,
        append_time,
    };
    Ok(AppendResponse { results: slices.into_iter().map(result).collect(), duplicate, topic_id })
}
