//! Responses on their way to the client.

use std::time::Duration;

use bytes::Bytes;
use carnax_frontend_log::fetch::memory::MemoryPermit;
use carnax_kafka::message::Response;
use carnax_kafka::{ApiKey, frame};
use futures::future::BoxFuture;

use super::memory::Reservation;
use super::transaction_waits::UnansweredRequest;

/// What a client gets for a request.
pub(crate) enum Reply {
    Complete(EncodedResponse),
    /// The response to an append, as soon as it is complete; `None` if the client expects none. An error is the reason
    /// to close the connection.
    Pending(BoxFuture<'static, Result<Option<EncodedResponse>, String>>),
    /// The client has closed the connection.
    Abandoned,
}

/// A response, which keeps its memory reserved until it is dropped.
#[derive(Debug)]
pub(crate) struct EncodedResponse {
    pub(crate) parts: Vec<Bytes>,
    /// How long its request has waited for the PUT budget, if its client gains from spaced responses.
    pub(crate) budget_wait: Duration,
    records: Option<MemoryPermit>,
    _rest: Option<Reservation>,
    /// Its producer waits until the response is sent.
    _request: Option<UnansweredRequest>,
}

/// What a response needs from its request.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Envelope {
    pub(crate) api: ApiKey,
    pub(crate) version: i16,
    pub(crate) correlation_id: i32,
}

impl Envelope {
    pub(crate) fn reply(self, response: &impl Response) -> EncodedResponse {
        let Self { api, version, correlation_id } = self;
        EncodedResponse::new(frame::encode(response, api, version, correlation_id))
    }
}

impl EncodedResponse {
    pub(crate) fn new(parts: Vec<Bytes>) -> Self {
        Self { parts, budget_wait: Duration::ZERO, records: None, _rest: None, _request: None }
    }

    pub(crate) fn bytes(&self) -> usize {
        self.parts.iter().map(Bytes::len).sum()
    }

    pub(crate) fn with_budget_wait(self, budget_wait: Duration) -> Self {
        Self { budget_wait, ..self }
    }

    pub(crate) fn answering(self, request: Option<UnansweredRequest>) -> Self {
        Self { _request: request, ..self }
    }

    /// Adds the memory of fetched records, and releases what the response does not need of it.
    pub(crate) fn with_records(self, mut records: Option<MemoryPermit>) -> Self {
        if let Some(permit) = &mut records {
            drop(permit.split(permit.num_permits().saturating_sub(self.bytes())));
        }
        Self { records, ..self }
    }

    /// Adds the memory of the request, and adjusts it to the bytes that are not counted as records.
    pub(crate) fn with_reservation(self, mut reservation: Reservation) -> Self {
        reservation.resize(self.bytes() - self.records.as_ref().map_or(0, MemoryPermit::num_permits));
        Self { _rest: Some(reservation), ..self }
    }
}
