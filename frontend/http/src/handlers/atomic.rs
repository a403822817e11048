//! `POST /v1/append`: atomic appends to any number of topics and partitions.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::{Request, State};
use axum::{Extension, Json};
use bytes::Bytes;
use carnax_core::error_code::ErrorCode;
use carnax_core::http::{
    AppendHead, AtomicAppendResponse, AtomicAppendResult, content_type, read_envelope_with_ack,
};
use carnax_core::id::MessageId;
use carnax_core::name::GroupName;
use carnax_core::problem::Problem;
use carnax_core::request_hash::{RequestHasher, RequestTarget};
use carnax_frontend_base::access::Caller;
use carnax_frontend_base::access::memory::reserve_more;
use carnax_frontend_base::cpu_bound::with_bytes;
use carnax_frontend_base::metadata_client::schemas::RecordEncoding;
use carnax_frontend_base::metadata_client::topics::TopicsByName;
use carnax_frontend_log::append::accept::atomic::AtomicAppend;
use carnax_frontend_log::append::accept::deduplication::Deduplication;
use carnax_frontend_log::append::accept::{AppendRecords, AppendRequest};
use carnax_frontend_log::append::json_body::atomic::parse_atomic;
use carnax_frontend_log::append::{Appended, draining};
use carnax_frontend_log::queue::named;
use carnax_frontend_log::queue::receipt::unit_settlement;
use carnax_frontend_services::Services;
use carnax_rpc::UnitSettlement;
use carnax_rpc::acl::{Operation, Resource};
use http::request::Parts;
use serde::Serialize;
use utoipa::ToSchema;

use super::append::{AppendQuery, COPIES_OF_JSON};
use super::deduplication;
use super::deduplication::ArrivalTime;
use crate::append_timing::{AppendTiming, TimingHeader};
use crate::problem::Failure;
use crate::schemas;
use crate::{body, parameters};

/// The result of an atomic append.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct AtomicAppended {
    #[serde(flatten)]
    response: AtomicAppendResponse,
    /// With `carnax-ids: true`: the id of each record, in the order of the request. Can be absent in the response to a retry.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Vec<String>>)]
    ids: Option<Vec<MessageId>>,
}

enum Parsed {
    Append(Box<AtomicAppend>),
    /// A job without results.
    OnlyAck(UnitSettlement),
}

/// Appends records to any number of topics and partitions atomically, if all conditions hold.
///
/// Group offsets in the request are committed in the same step, and the queue messages in `ack` are acknowledged.
#[utoipa::path(
    post, path = "/v1/append", operation_id = "append_atomically", tag = "records",
    params(
        ("encoding" = Option<RecordEncoding>, Query, description = "Representation of keys and values in JSON"),
        ("once" = Option<String>, Query, description = "Store the only record of the request unless the topic has had one with this once key"),
        ("once_ms" = Option<u64>, Query, description = "How long the once key lasts after the record is due, and at least while its job is pending; 0: only while it is pending; default 24 hours"),
        ("once_until" = Option<String>, Query, description = "start: the once key ends when a worker first gets its job. Not with once_ms"),
        ("carnax-producer-id" = Option<String>, Header), ("carnax-producer-epoch" = Option<u32>, Header),
        ("carnax-sequence" = Option<String>, Header, description = "Sequence number, up to 128 bits"),
        ("carnax-sequence-mode" = Option<String>, Header, description = "contiguous (default) or increasing"),
        ("carnax-ids" = Option<bool>, Header, description = "Return the id of each JSON record"),
        ("carnax-queue" = Option<String>, Header, description = "Store nothing unless this queue reads the topics of all records; percent-encoded"),
        ("idempotency-key" = Option<String>, Header, description = "Cannot be combined with a producer id")),
    request_body(description = "JSON, or record batches with a head (`docs/dev/formats.md`)", content(
        (schemas::AtomicAppendRequest = "application/json"), (schemas::RecordBatches = "application/vnd.carnax.append"))),
    responses((status = 200, description = "All records are stored", body = AtomicAppended))
)]
pub(crate) async fn append(
    State(services): State<Arc<Services>>,
    caller: Caller,
    Extension(arrived): Extension<ArrivalTime>,
    timing: AppendTiming,
    request: Request,
) -> Result<(TimingHeader, Json<AtomicAppended>), Failure> {
    let (Parts { uri, headers, extensions, .. }, body) = request.into_parts();
    let limit = extensions.get().copied();
    if services.draining.is_cancelled() {
        return Err(draining().into());
    }
    let AppendQuery { encoding, once, once_ms, once_until } = parameters::query(&uri)?;
    let once = deduplication::once_key(once.as_deref(), once_ms, once_until)?;
    let media_type = parameters::media_type(&headers, http::header::CONTENT_TYPE);
    let is_json = match media_type.as_str() {
        content_type::JSON => true,
        content_type::APPEND => false,
        _ => {
            let supported = [content_type::JSON, content_type::APPEND];
            return Err(body::unsupported_media_type(&media_type, &supported).into());
        }
    };
    let copies = if is_json { COPIES_OF_JSON } else { 1 };
    let deduplication = deduplication::read(&headers, once, &caller, arrived)?;
    let hashed_encoding = is_json.then_some(encoding.as_str());
    let mut hasher = deduplication
        .is_some()
        .then(|| RequestHasher::new(RequestTarget::Atomic, &media_type, hashed_encoding));
    let (bytes, mut memory) = body::read_append(&services, body, &headers, copies, hasher.as_mut()).await?;
    let deduplication = deduplication::with_hash(deduplication, hasher);
    // Only an append advances the sequence number of a producer, or stores a once key.
    let may_only_ack = matches!(deduplication, Deduplication::None | Deduplication::Key(_));
    let parsed = if is_json {
        let parsed = with_bytes(bytes.len(), || {
            let body = parse_atomic(&bytes, encoding)?;
            let is_empty = body.records.is_empty() && body.conditions.is_empty() && body.group.is_none();
            Parsed::of(&body.ack, is_empty && may_only_ack, || {
                AtomicAppend::of_records(body.records, body.conditions, body.group)
            })
        });
        // The parsed records are copies: free the body while they wait.
        drop(bytes);
        parsed?
    } else {
        parse_envelope(bytes, may_only_ack)?
    };
    let mut records = match parsed {
        Parsed::Append(records) => records,
        Parsed::OnlyAck(settlement) => {
            Box::pin(acknowledge(&services, &caller, settlement)).await?;
            let header = timing.finish(Duration::ZERO);
            let response = AtomicAppendResponse { results: Vec::new(), duplicate: false };
            return Ok((header, Json(AtomicAppended { response, ids: None })));
        }
    };
    let placements = if parameters::wants_ids(&headers)? { records.want_ids() } else { None };
    records.check_access(&caller)?;
    if let Some(reader) = parameters::reader(&headers)? {
        records.require_reader(reader);
    }
    let queue = records.queue().cloned();
    reserve_more(&mut memory, records.extra_memory(), services.settings.append.append_memory_bytes)?;
    let records = AppendRecords::Atomic(records);
    let token = caller.account().cloned();
    let request = AppendRequest {
        records,
        deduplication,
        memory: Arc::new(memory),
        token,
        caller: timing.caller.clone(),
    };
    let appended = services.queues.append(&services.accept, request, limit).await;
    let (appended, topics) = appended.map_err(|problem| described(problem, queue.as_ref()))?;
    let header = timing.finish(appended.budget_wait);
    let ids = placements.and_then(|placements| placements.ids(&appended, &topics));
    Ok((header, Json(AtomicAppended { response: response(appended, &topics), ids })))
}

impl Parsed {
    fn of(
        receipts: &[String],
        is_empty: bool,
        append: impl FnOnce() -> Result<AtomicAppend, Problem>,
    ) -> Result<Self, Problem> {
        if is_empty && let Some(settlement) = unit_settlement(receipts)? {
            return Ok(Self::OnlyAck(settlement));
        }
        Ok(Self::Append(Box::new(append()?.acknowledging(unit_settlement(receipts)?))))
    }
}

async fn acknowledge(
    services: &Services,
    caller: &Caller,
    settlement: UnitSettlement,
) -> Result<(), Problem> {
    let queue = settlement.queue.clone();
    caller.check(Operation::Read, Resource::Group(queue.as_str()))?;
    services.queues.acknowledge(settlement).await.map_err(|problem| described(problem, Some(&queue)))
}

fn parse_envelope(body: Bytes, may_only_ack: bool) -> Result<Parsed, Problem> {
    let read = read_envelope_with_ack(body).map_err(|error| Problem::new(ErrorCode::Malformed, error));
    let (AppendHead { parts, conditions, group }, ack, batches) = read?;
    let is_empty = parts.is_empty() && conditions.is_empty() && group.is_none();
    Parsed::of(&ack, is_empty && may_only_ack, || {
        AtomicAppend::of_batches(parts.into_iter().zip(batches).collect(), conditions, group)
    })
}

/// Describes the refusals that concern the queue.
fn described(problem: Problem, queue: Option<&GroupName>) -> Problem {
    match (queue, problem.facts.partition, problem.facts.actual.clone()) {
        (Some(queue), Some(partition), Some(offset)) if problem.code == ErrorCode::LeaseLost => {
            let detail = format!(
                "lease lost for the message at offset {offset} of partition {partition} in queue {queue}: it is finished, \
                 or was cancelled, released or leased again; nothing was stored"
            );
            problem.with_detail(detail)
        }
        (Some(queue), ..) => named(queue, problem),
        (None, ..) => problem,
    }
}

fn response(appended: Appended, topics: &TopicsByName) -> AtomicAppendResponse {
    let Appended { slices, append_time, duplicate, .. } = appended;
    let names: BTreeMap<_, _> = topics.iter().map(|(name, topic)| (topic.id, name)).collect();
    let result = |slice: carnax_rpc::AppendedSlice| AtomicAppendResult {
        topic: names.get(&slice.topic).map(|name| (*name).clone()),
        topic_id: slice.topic,
        partition: slice.partition,
        base_offset: slice.base_offset,
        count: slice.records,
        append_time,
    };
    let mut results: Vec<_> = slices.into_iter().map(result).collect();
    results.sort_by(|a, b| (&a.topic, a.topic_id, a.partition).cmp(&(&b.topic, b.topic_id, b.partition)));
    AtomicAppendResponse { results, duplicate }
}
