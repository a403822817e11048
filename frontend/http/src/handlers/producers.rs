//! `/v1/producers`: state of idempotent producers, and fencing of their old epochs.

use std::sync::Arc;

use axum::Json;
use axum::body::Body;
use axum::extract::{Path, State};
use carnax_core::http::{
    AtomicAppendResult, FencedEpochResponse, KeptReplyResponse, ProducerResponse, RaiseEpochRequest,
};
use carnax_frontend_base::access::Caller;
use carnax_frontend_services::Services;
use carnax_rpc::{DescribeProducer, FencedEpoch, KeptReply, ProducerDescription, RaiseProducerEpoch};
use http::HeaderMap;

use crate::body::read_document;
use crate::parameters;
use crate::problem::Failure;

/// Returns a producer's epoch and its last accepted sequence.
#[utoipa::path(
    get, path = "/v1/producers/{producer}", operation_id = "describe_producer", tag = "producers", params(("producer" = String, Path)),
    responses((status = 200, description = "The producer", body = ProducerResponse))
)]
pub(crate) async fn describe(
    State(services): State<Arc<Services>>,
    Path(producer): Path<String>,
) -> Result<Json<ProducerResponse>, Failure> {
    let producer = parameters::producer(&producer)?;
    let described = services.client.query(DescribeProducer { producer }).await?;
    Ok(Json(response(described)))
}

/// Raises a producer's epoch, which fences its earlier epochs.
///
/// Appends of earlier epochs are then rejected. The response contains the last accepted ones.
#[utoipa::path(
    post, path = "/v1/producers/{producer}/epoch", operation_id = "raise_epoch", tag = "producers", params(("producer" = String, Path)),
    request_body = RaiseEpochRequest,
    responses((status = 200, description = "The producer with its new epoch", body = ProducerResponse))
)]
pub(crate) async fn raise_epoch(
    State(services): State<Arc<Services>>,
    Path(producer): Path<String>,
    caller: Caller,
    headers: HeaderMap,
    body: Body,
) -> Result<Json<ProducerResponse>, Failure> {
    let producer = parameters::producer(&producer)?;
    let RaiseEpochRequest { from } = read_document(&services, body, &headers).await?;
    let command = RaiseProducerEpoch { producer, from, token: caller.account().cloned() };
    // Without `from`, a retry could raise the epoch again, and its response would replace that of the first attempt.
    let raised = match from {
        Some(_) => services.client.idempotent_command(command).await,
        None => services.client.command(command).await,
    };
    Ok(Json(response(raised?)))
}

fn response(producer: ProducerDescription) -> ProducerResponse {
    let ProducerDescription { epoch, last_sequence, before, last_seen } = producer;
    let before = before.map(|FencedEpoch { epoch, last_sequence, replies }| FencedEpochResponse {
        epoch,
        last_sequence: last_sequence.map(|sequence| sequence.to_string()),
        replies: replies.into_iter().map(reply_response).collect(),
    });
    let last_sequence = last_sequence.map(|sequence| sequence.to_string());
    ProducerResponse { epoch, last_sequence, before, last_seen }
}

fn reply_response(reply: KeptReply) -> KeptReplyResponse {
    let KeptReply { sequence, slices, append_time } = reply;
    let results = slices.into_iter().map(|slice| AtomicAppendResult {
        topic: None,
        topic_id: slice.topic,
        partition: slice.partition,
        base_offset: slice.base_offset,
        count: slice.records,
        append_time,
    });
    KeptReplyResponse { sequence: sequence.to_string(), results: results.collect() }
}
