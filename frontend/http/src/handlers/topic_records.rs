//! `GET /v1/topics/{topic}/records` and `/key`: downloads or follows all partitions of a topic, or reads one key.

use std::sync::Arc;
use std::time::Duration;

use axum::Extension;
use axum::extract::{Path, State};
use axum::response::{IntoResponse, Response};
use carnax_core::error_code::ErrorCode;
use carnax_core::http::content_type;
use carnax_core::id::PartitionIndex;
use carnax_core::offset::Offset;
use carnax_core::problem::Problem;
use carnax_frontend_base::access::Caller;
use carnax_frontend_base::metadata_client::schemas::RecordEncoding;
use carnax_frontend_log::fetch::follow::{
    Cursor, FOLLOWED_PARTITIONS_MAX, PartitionFollower, TopicFollower, check_routing, too_many_partitions,
};
use carnax_frontend_log::fetch::keyed::{END_EVENT_ID, KeyPosition};
use carnax_frontend_log::fetch::respond::{JsonSpace, ResponseLimit};
use carnax_frontend_log::fetch::{FetchRequest, Visibility};
use carnax_frontend_services::{Deadline, Services};
use carnax_rpc::{DescribeTopic, FetchFrom, TopicRef};
use http::{HeaderMap, StatusCode, Uri};
use serde::Deserialize;

use super::download::Download;
use super::fetch::{
    LAST_EVENT_ID, event_response, follows, json_response, max_bytes, max_records, start, wait,
};
use super::key_query::KeyQuery;
use crate::parameters;
use crate::problem::Failure;
use crate::schemas;

/// The limit of a download from a Lambda function that streams its responses.
const LAMBDA_DOWNLOAD_BYTES_MAX: usize = 16 * 1024 * 1024;

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct FollowQuery {
    follow: Option<String>,
    at: Option<String>,
    until: Option<String>,
    #[serde(default)]
    encoding: RecordEncoding,
}

/// Downloads a topic as NDJSON, or follows it with server-sent events.
///
/// With `key` or `key_base64`, this route is the same as `GET /v1/topics/{topic}/key`. It is not described here, because a
/// generated client decodes all responses of an operation in one way.
#[utoipa::path(
    get, path = "/v1/topics/{topic}/records", operation_id = "follow_topic", tag = "records",
    params(
        ("topic" = String, Path),
        ("follow" = Option<bool>, Query, description = "Return server-sent events"),
        ("at" = Option<String>, Query, description = "earliest (default) or latest (default with follow); ignored with Last-Event-ID. For a download also a timestamp in milliseconds or a time in ISO 8601"),
        ("until" = Option<String>, Query, description = "For a download: each partition ends before its first record at or after this time"),
        ("encoding" = Option<RecordEncoding>, Query, description = "Representation of keys and values in JSON")),
    responses(
        (status = 200, description = "One record per line, or events with follow. The id of each event contains the next offset of every partition",
            content((String = "application/x-ndjson"), (String = "text/event-stream"))))
)]
pub(crate) async fn follow_topic(
    State(services): State<Arc<Services>>,
    Path(topic): Path<String>,
    caller: Caller,
    deadline: Option<Extension<Deadline>>,
    limit: Option<Extension<ResponseLimit>>,
    uri: Uri,
    headers: HeaderMap,
) -> Result<Response, Failure> {
    let deadline = deadline.map(|Extension(deadline)| deadline);
    let limit = limit.map(|Extension(limit)| limit);
    if let Some(query) = KeyQuery::of(&uri)? {
        return read_key(&services, &topic, &caller, deadline, limit, &query, &headers).await;
    }
    let query: FollowQuery = parameters::query(&uri)?;
    let name = parameters::topic(&topic)?;
    if !follows(query.follow.as_deref()) {
        if parameters::media_type(&headers, http::header::ACCEPT) == content_type::EVENT_STREAM {
            return Err(parameters::invalid("events of all partitions require ?follow").into());
        }
        let until = query.until.as_deref().map(|until| parameters::time("until", until, "")).transpose()?;
        let range =
            (start(None, query.at.as_deref(), None)?, until.map_or(FetchFrom::Latest, FetchFrom::Timestamp));
        let topic = TopicRef { name, id: parameters::topic_id(&headers)? };
        let topic = services.client.query(DescribeTopic { topic, with_offsets: true }).await?;
        services.fetch.quotas.charge_fetch_request(caller.account(), [&*services.topics.insert(&topic)])?;
        let download = Box::pin(Download::plan(services, caller, topic, range, query.encoding)).await?;
        return Ok(match deadline {
            Some(_) => {
                let unlimited = JsonSpace { bytes: LAMBDA_DOWNLOAD_BYTES_MAX, ..JsonSpace::of(None) };
                Box::pin(download.collect(limit.map_or(unlimited, |limit| JsonSpace::of(Some(limit)))))
                    .await?
            }
            None => download.stream()?,
        });
    }
    if query.until.is_some() {
        return Err(parameters::invalid("until cannot be combined with follow").into());
    }
    let expected_id = parameters::topic_id(&headers)?;
    let resumed: Option<Cursor> =
        parameters::text_header(&headers, LAST_EVENT_ID)?.map(str::parse).transpose()?;
    let id = resumed.as_ref().map(|cursor| cursor.topic_id).or(expected_id);
    let query_topic = DescribeTopic { topic: TopicRef { name: name.clone(), id }, with_offsets: true };
    let topic = services.client.query(query_topic).await?;
    services.fetch.quotas.charge_fetch_request(caller.account(), [&*services.topics.insert(&topic)])?;
    if topic.partition_count > FOLLOWED_PARTITIONS_MAX {
        return Err(too_many_partitions(topic.partition_count).into());
    }
    let from_start = match query.at.as_deref() {
        Some("earliest") => true,
        None | Some("latest") => false,
        Some(other) => {
            let detail = format!("invalid at {}: expected earliest or latest", parameters::quoted(other));
            return Err(parameters::invalid(&detail).into());
        }
    };
    let next = topic.offsets.iter().enumerate().map(|(position, bounds)| match &resumed {
        Some(cursor) => cursor.next.get(position).copied().unwrap_or(Offset::ZERO),
        None if from_start => bounds.log_start,
        None => bounds.high_watermark,
    });
    let cursor = Cursor { topic_id: topic.topic_id, next: next.collect() };
    let fetch = Arc::clone(&services.fetch);
    let token = caller.account().cloned();
    let follower = TopicFollower {
        fetch,
        topic: name,
        cursor,
        encoding: query.encoding,
        token,
        is_buffered: limit.is_some(),
    };
    Ok(event_response(follower.into_stream(), topic.topic_id))
}

/// Reads the records of one key.
#[utoipa::path(
    get, path = "/v1/topics/{topic}/key", operation_id = "fetch_key", tag = "records",
    params(
        ("topic" = String, Path),
        ("key" = Option<String>, Query, description = "The key; required unless key_base64 is set"),
        ("key_base64" = Option<String>, Query, description = "The key in base64, instead of key"),
        ("partition" = Option<u32>, Query, description = "Its partition, if it was appended before partitions were added, or to a chosen partition"),
        ("search" = Option<bool>, Query, description = "Has no effect: other partitions are always searched"),
        ("at" = Option<String>, Query, description = "earliest (default), latest, a timestamp in milliseconds or a time in ISO 8601; ignored with Last-Event-ID"),
        ("offset" = Option<u64>, Query, description = "First offset in the partition, instead of at"),
        ("encoding" = Option<RecordEncoding>, Query, description = "Representation of keys and values in JSON"),
        ("topic_id" = Option<String>, Query, description = "The topic id that the client expects, as in the header carnax-topic-id"),
        ("max_bytes" = Option<u64>, Query, description = "Maximum number of bytes to read, including those of other keys"),
        ("max_records" = Option<u32>, Query, description = "Maximum number of records"),
        ("wait_ms" = Option<u64>, Query, description = "Maximum time to wait for the first record"),
        ("follow" = Option<bool>, Query, description = "Return server-sent events, as with Accept: text/event-stream"),
        ("expires" = Option<i64>, Query, description = "With a signature: when it expires, in milliseconds since 1970"),
        ("signature" = Option<String>, Query, description = "Permits the request without an access token")),
    responses(
        (status = 200, body = schemas::FetchKeyResponse,
            description = "Records as JSON. With Accept: application/x-ndjson or text/event-stream, they are returned in that format"),
        (status = 204, description = "The stream has ended, and the client has all its events"))
)]
pub(crate) async fn fetch_key(
    State(services): State<Arc<Services>>,
    Path(topic): Path<String>,
    caller: Caller,
    deadline: Option<Extension<Deadline>>,
    limit: Option<Extension<ResponseLimit>>,
    uri: Uri,
    headers: HeaderMap,
) -> Result<Response, Failure> {
    let deadline = deadline.map(|Extension(deadline)| deadline);
    let limit = limit.map(|Extension(limit)| limit);
    let query = KeyQuery::of(&uri)?.ok_or_else(|| parameters::invalid("key or key_base64 is required"))?;
    read_key(&services, &topic, &caller, deadline, limit, &query, &headers).await
}

async fn read_key(
    services: &Services,
    topic: &str,
    caller: &Caller,
    deadline: Option<Deadline>,
    limit: Option<ResponseLimit>,
    query: &KeyQuery,
    headers: &HeaderMap,
) -> Result<Response, Failure> {
    let accept = parameters::media_type(headers, http::header::ACCEPT);
    if accept == content_type::BATCHES {
        return Err(parameters::invalid("a key cannot be combined with record batches").into());
    }
    let is_stream = accept == content_type::EVENT_STREAM || follows(query.follow.as_deref());
    let last_id = if is_stream { parameters::text_header(headers, LAST_EVENT_ID)? } else { None };
    if last_id == Some(END_EVENT_ID) {
        // Browsers reconnect at the end of a response, but not after this status.
        return Ok(StatusCode::NO_CONTENT.into_response());
    }
    let name = parameters::topic(topic)?;
    let key = query.key()?;
    let (topic, partition, mut place) = match query.partition {
        Some(partition) => (services.topics.get(&name).await?, PartitionIndex(partition), None),
        None => {
            let place = Box::pin(services.fetch.locate_key(&name, &key)).await?;
            (Arc::clone(&place.topic), place.partition, Some(place))
        }
    };
    services.fetch.quotas.charge_fetch_request(caller.account(), [&*topic])?;
    let mut from = start(query.offset, query.at.as_deref(), None)?;
    if let Some(id) = last_id {
        let position: KeyPosition = id.parse()?;
        if query.partition.is_none() {
            check_routing(&key, position.partition, topic.partition_count)?;
        }
        // A signed URL permits no other partition, and nothing before its offset.
        if position.partition != partition || position.next.0 < query.offset.unwrap_or(0) {
            let detail = "invalid Last-Event-ID: expected an event id of this stream";
            return Err(Problem::new(ErrorCode::Malformed, detail).into());
        }
        from = FetchFrom::Offset(position.next);
    }
    let max_records = max_records(query.max_records)?;
    let request = FetchRequest {
        topic: name,
        topic_id: query.topic_id()?.or(parameters::topic_id(headers)?),
        partition,
        key: Some(key),
        from,
        visibility: Visibility::Committed,
        skips_holes: false,
        max_bytes: max_bytes(query.max_bytes, limit)?,
        max_records,
        wait: if is_stream { Duration::ZERO } else { wait(query.wait_ms, deadline)? },
        token: caller.account().cloned(),
    };
    let fetching = async {
        if let Some(place) = &mut place {
            topic.check_id(request.topic_id)?;
            services.fetch.check_other_partitions(place, from).await?;
        }
        services.fetch.fetch_key(request.clone()).await
    };
    let fetched = Box::pin(fetching).await;
    // An earlier charge could refuse the fetch, and would do so again at each retry.
    let searched_bytes = place.as_ref().map_or(0, |place| place.searched_bytes);
    services.fetch.quotas.charge_fetched_bytes(caller.account(), &topic, searched_bytes);

    let mut fetched = fetched?;
    if let Some(place) = &place {
        place.annotate(&mut fetched, from);
    }
    if is_stream {
        let (fetch, topic_id) = (Arc::clone(&services.fetch), fetched.topic_id);
        let follower = PartitionFollower {
            fetch,
            request,
            encoding: query.encoding,
            place,
            is_buffered: limit.is_some(),
        };
        return Ok(event_response(follower.into_stream(fetched), topic_id));
    }
    Ok(json_response(&services.fetch, &accept, query.encoding, max_records, fetched, limit).await?)
}
