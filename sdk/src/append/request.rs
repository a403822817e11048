//! The request of an atomic append.

use bytes::Bytes;
use carnax_core::http::{AppendHead, AppendPart, content_type, write_envelope_with_ack};
use carnax_core::id::PartitionIndex;
use carnax_core::limits;
use carnax_core::record::{Compression, NewRecord};
use carnax_core::time::Timestamp;
use carnax_core::topic::TopicName;
use http::header::CONTENT_TYPE;
use http::{HeaderValue, Method};

use crate::batches::Batches;
use crate::error::RequestError;
use crate::record::Record;
use crate::route::Route;
use crate::transport::ApiRequest;

/// A `POST /v1/append` with the batches of each part of the head, and the receipts that it acknowledges.
pub(crate) fn append_request(
    head: AppendHead,
    ack: Vec<String>,
    batches: &[Bytes],
) -> Result<ApiRequest, RequestError> {
    let body = write_envelope_with_ack(head, ack, batches).map_err(RequestError::invalid)?;
    if body.len() > limits::REQUEST_BODY_BYTES_MAX {
        let max = limits::REQUEST_BODY_BYTES_MAX;
        return Err(RequestError::invalid(format_args!(
            "append too large: {} bytes, limit {max}",
            body.len()
        )));
    }
    let mut request = ApiRequest::new(Method::POST, "/v1/append")
        .header(CONTENT_TYPE, HeaderValue::from_static(content_type::APPEND));
    request.body = body;
    Ok(request)
}

/// The records for one partition.
pub(super) struct Part {
    route: Route,
    /// Whether the partition of any record depends on the partition count.
    routed_by_key: bool,
    pub(super) batches: Batches,
}

impl Part {
    pub(super) fn new(route: Route, compression: Compression) -> Self {
        let batch_bytes = route.batch_bytes_max.min(limits::BATCH_BYTES_MAX);
        Self { route, routed_by_key: false, batches: Batches::new(batch_bytes, batch_bytes, compression) }
    }

    pub(super) fn push(&mut self, record: &Record, now: Timestamp) -> Result<(), RequestError> {
        self.routed_by_key |= record.partition.is_none() && record.key.is_some();
        let new = NewRecord {
            timestamp: record.timestamp.unwrap_or(now),
            key: record.key.as_deref(),
            value: record.value.as_deref(),
            headers: &record.headers,
        };
        self.batches.push(&new).map_err(RequestError::invalid)
    }

    pub(super) fn head(&self, topic: &TopicName, partition: PartitionIndex) -> AppendPart {
        AppendPart {
            topic: topic.clone(),
            topic_id: Some(self.route.topic_id),
            partition,
            partition_count: self.routed_by_key.then_some(self.route.partition_count),
            // Set when the envelope is written.
            bytes: 0,
        }
    }
}
