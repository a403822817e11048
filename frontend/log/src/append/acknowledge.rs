//! The last step of an append: returns its own result to each request.

use std::sync::Arc;
use std::time::Duration;

use carnax_core::error_code::ErrorCode;
use carnax_core::id::TopicPartition;
use carnax_core::name::TokenId;
use carnax_core::problem::Problem;
use carnax_core::time::Timestamp;
use carnax_frontend_base::health::fault::NOT_ATTEMPTED;
use carnax_platform::requests::Cause;
use carnax_rpc::{AppendedSlice, ProducerStamp, UnitOutcome, UnitSlice};
use tokio::sync::{OwnedSemaphorePermit, oneshot};

use super::writer::PendingRequest;

/// The committed records of one request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Appended {
    /// One per topic and partition. Empty for a retry whose stored response has expired.
    pub slices: Vec<AppendedSlice>,
    pub append_time: Timestamp,
    /// Whether this is the stored response of an earlier attempt.
    pub duplicate: bool,
    /// The time for which the PUT budget kept its segment open; zero if it did not.
    pub budget_wait: Duration,
}

/// The requests that wait for the outcome of a unit: one, or all that share it.
#[derive(Debug)]
pub(crate) struct UnitAck {
    /// If set, the slices of the reply are returned unchanged: a retry may have been routed differently than the first
    /// attempt.
    pub(crate) is_one_request: bool,
    /// The producer and sequence of the unit, if any.
    pub(crate) producer: Option<ProducerStamp>,
    pub(crate) requests: Vec<WaitingRequest>,
}

/// A request that waits for its result. If the client disconnects, its records are still committed.
#[derive(Debug)]
pub(crate) struct WaitingRequest {
    pub(crate) reply: oneshot::Sender<Result<Appended, Problem>>,
    pub(crate) request: PendingRequest,
    /// The request's records in each partition, sorted by topic and partition.
    pub(crate) ranges: Vec<RecordRange>,
    /// The reserved memory, released when the request completes.
    pub(crate) memory: Arc<OwnedSemaphorePermit>,
    /// The access token of the request, for usage.
    pub(crate) token: Option<TokenId>,
    pub(crate) cause: Cause,
    /// When it joined its segment, on the clock of the pipeline.
    pub(crate) joined: Duration,
    /// Set when the segment is closed.
    pub(crate) budget_wait: Duration,
}

/// The records of one request within the unit's records in a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct RecordRange {
    pub(crate) on: TopicPartition,
    /// Position of the first record in the unit.
    pub(crate) start: u32,
    pub(crate) count: u32,
}

impl UnitAck {
    /// Completes all requests with the decision of the state machine.
    pub(crate) fn decided(self, outcome: UnitOutcome) {
        match outcome {
            UnitOutcome::Accepted { slices, append_time } => self.accepted(slices, append_time, false),
            UnitOutcome::Duplicate { slices, append_time } => self.accepted(slices, append_time, true),
            UnitOutcome::Refused(problem) => self.failed(&problem.described()),
        }
    }

    /// Records and bytes of each request with a token. The bytes of a shared slice are divided in proportion to the
    /// records.
    pub(crate) fn by_token<'a>(
        &'a self,
        slices: &'a [UnitSlice],
    ) -> impl Iterator<Item = (&'a TokenId, u64, u64)> {
        let with_token = self.requests.iter().filter_map(|request| Some((request.token.as_ref()?, request)));
        with_token.flat_map(move |(token, request)| {
            request.ranges.iter().filter_map(move |range| {
                let TopicPartition { topic, partition } = range.on;
                let slice =
                    slices.iter().find(|slice| (slice.topic, slice.partition) == (topic, partition))?;
                let bytes = u128::from(slice.bytes.length) * u128::from(range.count);
                let bytes = bytes.checked_div(u128::from(slice.records))?;
                Some((token, range.count.into(), u64::try_from(bytes).unwrap_or(u64::MAX)))
            })
        })
    }

    /// Completes all requests with the same error.
    pub(crate) fn failed(self, problem: &Problem) {
        for request in self.requests {
            request.complete(Err(problem.clone()));
        }
    }

    fn accepted(self, slices: Vec<AppendedSlice>, append_time: Timestamp, duplicate: bool) {
        let mut requests = self.requests;
        if self.is_one_request && requests.len() == 1 && (duplicate || !slices.is_empty()) {
            let request = requests.remove(0);
            let budget_wait = request.budget_wait;
            request.complete(Ok(Appended { slices, append_time, duplicate, budget_wait }));
            return;
        }
        for request in requests {
            let slices = request.ranges.iter().map(|range| range.slice(&slices)).collect();
            let result = match slices {
                Some(slices) => {
                    Ok(Appended { slices, append_time, duplicate, budget_wait: request.budget_wait })
                }
                None => Err(Problem::new(
                    ErrorCode::Internal,
                    "append committed, but the reply does not contain its offsets",
                )),
            };
            request.complete(result);
        }
    }
}

impl WaitingRequest {
    pub(crate) fn complete(self, result: Result<Appended, Problem>) {
        let Self { reply, request, memory, .. } = self;
        // The writer's window must have room before its next request can arrive.
        drop(request);

        // Sending fails if the client has disconnected.
        let _ = reply.send(result);
        drop(memory);
    }
}

impl RecordRange {
    /// The offsets of these records, given the slices of the unit.
    fn slice(&self, slices: &[AppendedSlice]) -> Option<AppendedSlice> {
        let TopicPartition { topic, partition } = self.on;
        let slice = slices.iter().find(|slice| (slice.topic, slice.partition) == (topic, partition))?;
        let base_offset = slice.base_offset.checked_add(self.start.into())?;
        Some(AppendedSlice { topic, partition, base_offset, records: self.count })
    }
}

pub(crate) fn outcome_unknown() -> Problem {
    let detail = "segment commit outcome unknown: the records may have been appended";
    Problem::new(ErrorCode::OutcomeUnknown, detail)
}

/// The error of appends that are not committed because an earlier one failed; otherwise they could be reordered.
pub(super) fn not_sent(reason: &str) -> Problem {
    Problem::new(ErrorCode::Unavailable, format!("append {NOT_ATTEMPTED} append {reason}"))
}
