//! Appends and fetches of encoded record batches: for benchmarks, for bridges, and for the producers and consumers of
//! this crate. Also requests of any other kind.

use std::str::FromStr;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use carnax_core::http::{AppendHead, AtomicAppendResponse, content_type, header, write_frame};
use carnax_core::id::{PartitionIndex, TopicId};
use carnax_core::limits;
use carnax_core::offset::Offset;
use carnax_core::topic::TopicName;
use futures::stream::BoxStream;
use http::header::{ACCEPT, CONTENT_TYPE};
use http::{HeaderName, HeaderValue, Method, Request, Response};

use crate::append::append_request;
use crate::client::Client;
use crate::error::RequestError;
use crate::transport::{ApiRequest, ApiResponse, header_value, parse};

pub use carnax_core::http::{AppendResponse, AppendResult, PartitionFrame};
pub use carnax_core::record::{NewRecord, RecordRefused};

pub use crate::batches::Batches;

/// The most bytes that a fetch can request, and one more batch.
pub(crate) const FETCH_RESPONSE_BYTES_MAX: usize = 2 * 16 * 1024 * 1024;

/// Appends and fetches encoded record batches, with the failover and retries of the client. Does not batch, prefetch or
/// decode.
///
/// ```no_run
/// # async fn example(client: carnax::Client) -> Result<(), carnax::RequestError> {
/// use carnax::raw::FetchRequest;
/// use carnax::record::{Offset, PartitionIndex};
///
/// let request = FetchRequest::new(PartitionIndex(0), Offset(0));
/// let response = client.raw().fetch("flights", &request).await?;
/// println!("{} bytes, next offset {}", response.batches.len(), response.next_offset);
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone)]
pub struct Raw {
    client: Client,
}

impl Client {
    /// Returns an interface for encoded record batches.
    pub fn raw(&self) -> Raw {
        Raw { client: self.clone() }
    }
}

/// A fetch from one partition.
#[derive(Debug, Clone)]
pub struct FetchRequest {
    /// The partition.
    pub partition: PartitionIndex,
    /// The first offset to read.
    pub offset: Offset,
    /// The most bytes of batches to return. At least one batch is returned, even if it is larger.
    pub max_bytes: u64,
    /// How long to wait for new records at the end of the partition, at most 30 s.
    pub wait: Duration,
    /// The expected topic id. If the topic was deleted and created again, the fetch fails with `topic_recreated`.
    pub topic_id: Option<TopicId>,
}

impl FetchRequest {
    /// Creates a fetch of 1 MiB that does not wait.
    pub fn new(partition: PartitionIndex, offset: Offset) -> Self {
        Self {
            partition,
            offset,
            max_bytes: limits::FETCH_BYTES_DEFAULT,
            wait: Duration::ZERO,
            topic_id: None,
        }
    }
}

/// The result of a fetch.
#[derive(Debug, Clone)]
pub struct FetchResponse {
    /// Concatenated record batches with their offsets. The first batch may start before the requested offset.
    pub batches: Bytes,
    /// The offset of the next fetch, after any holes.
    pub next_offset: Offset,
    /// One past the last committed offset.
    pub high_watermark: Offset,
    /// The first readable offset.
    pub log_start_offset: Offset,
    /// Whether the batches reach the high watermark.
    pub caught_up: bool,
    /// The id of the topic.
    pub topic_id: TopicId,
}

/// Batches for one topic, and the route that they depend on.
#[derive(Debug)]
pub(crate) struct TopicAppend {
    pub(crate) topic: TopicName,
    pub(crate) topic_id: Option<TopicId>,
    /// The partition count that determined the partitions of keyed records.
    pub(crate) partition_count: Option<u32>,
    /// In ascending order, with each partition once.
    pub(crate) frames: Vec<PartitionFrame>,
}

impl TopicAppend {
    pub(crate) fn request(&self) -> ApiRequest {
        let topic = &self.topic;
        let mut request = match self.frames.as_slice() {
            [frame] => {
                let path = format!("/v1/topics/{topic}/partitions/{}/records", frame.partition);
                let mut request = ApiRequest::new(Method::POST, path);
                request.body = frame.batches.clone();
                request
            }
            frames => {
                let mut request = ApiRequest::new(Method::POST, format!("/v1/topics/{topic}/records"));
                request.body = join(frames);
                request
            }
        };
        request = request.header(CONTENT_TYPE, HeaderValue::from_static(content_type::BATCHES));
        if let Some(topic_id) = self.topic_id {
            request = request.header(HeaderName::from_static(header::TOPIC_ID), header_value(topic_id));
        }
        if let Some(count) = self.partition_count {
            request = request.header(HeaderName::from_static(header::PARTITION_COUNT), count.into());
        }
        request
    }
}

impl Raw {
    /// Appends concatenated record batches to one partition, atomically.
    ///
    /// A request with an unknown outcome is not repeated: see [`RequestError::side_effects`]. If the future is dropped,
    /// the batches may still be appended.
    ///
    /// # Errors
    /// Any [`RequestError`].
    pub async fn append(
        &self,
        topic: &str,
        partition: PartitionIndex,
        batches: Bytes,
    ) -> Result<AppendResponse, RequestError> {
        self.append_all(topic, vec![PartitionFrame { partition, batches }]).await
    }

    /// Appends record batches to several partitions of one topic, atomically. The frames must be in ascending order,
    /// with each partition once.
    ///
    /// # Errors
    /// Any [`RequestError`]. Unknown outcomes are handled as in [`append`](Self::append).
    pub async fn append_all(
        &self,
        topic: &str,
        frames: Vec<PartitionFrame>,
    ) -> Result<AppendResponse, RequestError> {
        let append = TopicAppend { topic: parse(topic)?, topic_id: None, partition_count: None, frames };
        self.client.execute(&append.request(), self.client.operation(false)).await?.json()
    }

    /// Appends record batches to any topics and partitions, atomically and under the conditions of the head. `batches`
    /// has the batches of each part, in the order of the parts; their `bytes` are set here.
    ///
    /// # Errors
    /// Any [`RequestError`]. Unknown outcomes are handled as in [`append`](Self::append).
    ///
    /// # Panics
    /// If the numbers of parts and batches differ.
    pub async fn append_atomically(
        &self,
        head: AppendHead,
        batches: &[Bytes],
    ) -> Result<AtomicAppendResponse, RequestError> {
        self.client
            .execute(&append_request(head, Vec::new(), batches)?, self.client.operation(false))
            .await?
            .json()
    }

    /// Fetches record batches from one partition. Does not verify their checksums.
    ///
    /// # Errors
    /// Any [`RequestError`]; `offset_below_log_start` and `offset_above_high_watermark` include the bounds.
    pub async fn fetch(&self, topic: &str, fetch: &FetchRequest) -> Result<FetchResponse, RequestError> {
        let topic: TopicName = parse(topic)?;
        let wait = fetch.wait.min(limits::FETCH_WAIT_MAX);
        let path = format!(
            "/v1/topics/{topic}/partitions/{}/records?offset={}&max_bytes={}&wait_ms={}",
            fetch.partition,
            fetch.offset,
            fetch.max_bytes,
            wait.as_millis()
        );
        let mut request = ApiRequest::new(Method::GET, path)
            .header(ACCEPT, HeaderValue::from_static(content_type::BATCHES));
        request.response_bytes_max = FETCH_RESPONSE_BYTES_MAX;
        if let Some(topic_id) = fetch.topic_id {
            request = request.header(HeaderName::from_static(header::TOPIC_ID), header_value(topic_id));
        }
        let mut operation = self.client.operation(true);
        operation.attempt_timeout += wait;
        operation.deadline += wait;
        let response = self.client.execute(&request, operation).await?;
        Ok(FetchResponse {
            next_offset: Offset(parse_header(&response, header::NEXT_OFFSET)?),
            high_watermark: Offset(parse_header(&response, header::HIGH_WATERMARK)?),
            log_start_offset: Offset(parse_header(&response, header::LOG_START_OFFSET)?),
            caught_up: parse_header(&response, header::CAUGHT_UP)?,
            topic_id: parse_header(&response, header::TOPIC_ID)?,
            batches: response.body,
        })
    }

    /// Sends any request with the token or signature of the client, and returns a response of any status while it arrives.
    ///
    /// Only the path and the query of the URI count. The request must have no credentials, `Host` or `User-Agent`. It is
    /// never repeated, and redirects are not followed. The headers of the response must arrive within the operation timeout,
    /// and its body may pause for two minutes. If the future is dropped, the request may still take effect.
    ///
    /// # Errors
    /// `Invalid` unless the path starts with a slash; `Answer` if AWS refuses the request; those of the connection.
    pub async fn send(
        &self,
        request: Request<Bytes>,
    ) -> Result<Response<BoxStream<'static, Result<Bytes, RequestError>>>, RequestError> {
        let (head, body) = request.into_parts();
        // Anything else would continue the host name of the endpoint.
        let mut target = head.uri.path().to_owned();
        if !target.starts_with('/') {
            return Err(RequestError::invalid("the path does not start with a slash"));
        }

        // Frontends and the signature take a plus for a space, but the canonical form of AWS has only %20.
        if let Some(query) = head.uri.query() {
            target = format!("{target}?{}", query.replace('+', "%20"));
        }

        let headers = head.headers.iter().map(|(name, value)| (name.clone(), value.clone())).collect();
        let request = ApiRequest { headers, body, ..ApiRequest::new(head.method, target) };
        self.client.transport().pass(&request, self.client.operation_timeout()).await
    }
}

fn join(frames: &[PartitionFrame]) -> Bytes {
    let mut body = BytesMut::with_capacity(frames.iter().map(|frame| frame.batches.len() + 8).sum());
    for frame in frames {
        write_frame(&mut body, frame);
    }
    body.freeze()
}

fn parse_header<T: FromStr>(response: &ApiResponse, name: &str) -> Result<T, RequestError> {
    let value = response.headers.get(name).and_then(|value| value.to_str().ok()?.parse().ok());
    value.ok_or_else(|| response.unexpected(format_args!("header {name} missing or invalid")))
}
