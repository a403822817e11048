//! `POST /v1/fetch`: fetches from several partitions of any topics.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use axum::Extension;
use axum::body::Body;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use carnax_core::error_code::ErrorCode;
use carnax_core::http::{FetchPartition, FetchPartitionsRequest, content_type};
use carnax_core::limits;
use carnax_core::problem::Problem;
use carnax_frontend_base::access::Caller;
use carnax_frontend_base::metadata_client::schemas::RecordEncoding;
use carnax_frontend_base::metadata_client::topics::WantedTopic;
use carnax_frontend_log::fetch::respond::{JsonSpace, ResponseLimit};
use carnax_frontend_log::fetch::{FetchRequest, ResponseSize, Visibility};
use carnax_frontend_services::{Deadline, Services};
use carnax_object_store::BufferBody;
use carnax_rpc::acl::{Operation, Resource};
use http::{HeaderMap, HeaderValue, Uri};
use serde::Deserialize;
use tokio::time::Instant;

use super::fetch;
use crate::body::read_document_with_memory;
use crate::parameters;
use crate::problem::Failure;
use crate::schemas::FetchPartitionsResponse;

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct EncodingQuery {
    #[serde(default)]
    encoding: RecordEncoding,
}

/// Fetches records from several partitions.
///
/// The request waits until one of the partitions has a record. If there are more records than fit into a response, the
/// partitions take turns. With `max_records` 0, the response has only the offsets of the partitions.
#[utoipa::path(
    post, path = "/v1/fetch", operation_id = "fetch_partitions", tag = "records",
    params(("encoding" = Option<RecordEncoding>, Query, description = "Representation of keys and values in JSON")),
    request_body = FetchPartitionsRequest,
    responses(
        (status = 200, body = FetchPartitionsResponse, description = "Records, or an error, for each partition"))
)]
pub(crate) async fn fetch(
    State(services): State<Arc<Services>>,
    caller: Caller,
    deadline: Option<Extension<Deadline>>,
    limit: Option<Extension<ResponseLimit>>,
    uri: Uri,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, Failure> {
    let limit = limit.map(|Extension(limit)| limit);
    let EncodingQuery { encoding } = parameters::query(&uri)?;
    let (request, parsed) =
        read_document_with_memory::<FetchPartitionsRequest>(&services, body, &headers).await?;
    let started = Instant::now();
    let max_bytes = fetch::max_bytes(request.max_bytes, limit)?;
    let max_records = match request.max_records {
        Some(0) => 0,
        other => fetch::max_records(other)?,
    };
    let wait = fetch::wait(request.wait_ms, deadline.map(|Extension(deadline)| deadline))?;
    check_partitions(&request.partitions)?;
    check_access(&caller, &request.partitions)?;
    // A long poll must not hold the memory that heartbeats need.
    let _memory = services.requests.reserve_partitions(request.partitions.len())?;
    drop(parsed);
    let partition = |partition: &FetchPartition| {
        Ok(FetchRequest {
            topic: partition.topic.clone(),
            topic_id: partition.topic_id,
            partition: partition.partition,
            key: None,
            from: fetch::start(
                partition.offset.map(|offset| offset.0),
                partition.at.as_deref(),
                partition.last,
            )?,
            visibility: Visibility::Committed,
            skips_holes: false,
            max_bytes,
            max_records,
            wait: Duration::ZERO,
            token: caller.account().cloned(),
        })
    };
    let requests = request.partitions.iter().map(partition).collect::<Result<Vec<_>, Problem>>()?;
    let names = BTreeSet::from_iter(request.partitions.iter().map(|partition| &partition.topic));
    let wanted = WantedTopic::by_names(names);
    let mut topics = Vec::new();
    for found in services.topics.get_all(wanted).await {
        match found {
            Ok(topic) => topics.push(topic),
            // Reported for the partitions of this topic only.
            Err(problem) if problem.code == ErrorCode::TopicNotFound => {}
            Err(problem) => return Err(problem.into()),
        }
    }
    services.fetch.quotas.charge_fetch_request(caller.account(), topics.iter().map(|topic| &**topic))?;
    let size = ResponseSize { max_records: Some(max_records), ..ResponseSize::about(max_bytes) };
    let fetched = services
        .fetch
        .fetch_partitions(requests, size, wait, services.fetch.feed.mark(), Box::pin(std::future::pending()))
        .await?;
    // The token may have been revoked during a long poll.
    if caller.needs_recheck(started.elapsed()) {
        check_access(&services.access.reauthenticate_after_poll(&caller).await?, &request.partitions)?;
    }
    let writer = fetched.writer(encoding, &services.fetch, max_records).await?;
    let body = fetched.write_json(&writer, max_records, JsonSpace::of(limit));
    let mut response =
        Body::new(BufferBody::new(services.fetch.memory.hold_all(body, fetched.memory)?)).into_response();
    let json = HeaderValue::from_static(content_type::JSON);
    response.headers_mut().insert(http::header::CONTENT_TYPE, json);
    Ok(response)
}

/// Checks the number of partitions, and that each is named once.
fn check_partitions(partitions: &[FetchPartition]) -> Result<(), Problem> {
    let max = limits::FETCH_PARTITIONS_MAX;
    if partitions.is_empty() || partitions.len() > max {
        let detail = format!("invalid number of partitions {}: expected 1 to {max}", partitions.len());
        return Err(parameters::invalid(&detail).with(|facts| facts.limit = Some(max as u64)));
    }
    let mut seen = BTreeSet::new();
    match partitions.iter().find(|entry| !seen.insert((&entry.topic, entry.partition))) {
        Some(FetchPartition { topic, partition, .. }) => {
            Err(parameters::invalid(&format!("partition {partition} of topic {topic} requested twice")))
        }
        None => Ok(()),
    }
}

fn check_access(caller: &Caller, partitions: &[FetchPartition]) -> Result<(), Problem> {
    let topics: BTreeSet<_> = partitions.iter().map(|partition| &partition.topic).collect();
    topics.into_iter().try_for_each(|topic| caller.check(Operation::Read, Resource::Topic(topic.as_str())))
}
