//! Appends the messages of SQS queues. They share segments, but each is its own unit. All queues together have the share of
//! one token in the producers and idempotency keys of the cluster.
//!
//! Design: `docs/dev/design/sqs-ingest.md`.

use std::collections::BTreeSet;
use std::sync::Arc;

use carnax_core::error_code::ErrorCode;
use carnax_core::limits;
use carnax_core::name::TokenId;
use carnax_core::problem::Problem;
use carnax_core::time::Timestamp;
use carnax_frontend_base::health::fault::NOT_ATTEMPTED;
use carnax_frontend_base::metadata_client::topics::TopicsByName;
use carnax_rpc::INGEST_TOKEN;
use futures::future::BoxFuture;
use tokio::sync::{OwnedSemaphorePermit, oneshot};

use super::atomic::AtomicAppend;
use super::deduplication::Deduplication;
use super::{Accept, AppendRecords, AppendRequest, ROUTINGS_MAX, may_be_stale_metadata, no_result};
use crate::append::acknowledge::Appended;
use crate::append::submission::SubmissionGroup;
use crate::append::writer::HttpCaller;

/// Requests per segment.
const SEGMENT_REQUESTS_MAX: usize = 1_000;

/// One request of a bulk append.
#[derive(Debug)]
pub struct BulkAppend {
    pub records: AtomicAppend,
    pub deduplication: Deduplication,
    /// Requests with the same order key are appended in order: if one fails, the later ones are not attempted.
    pub order_key: Option<Arc<str>>,
}

/// The results so far, by position of the request.
struct Results {
    /// `None`: not attempted, or to be retried.
    results: Vec<Option<Result<Appended, Problem>>>,
    order_keys: Vec<Option<Arc<str>>>,
}

type FailedKeys = BTreeSet<Arc<str>>;

/// Requests for one segment, and the receivers of their results by position.
#[derive(Default)]
struct SegmentRequests {
    submissions: SubmissionGroup,
    receivers: Vec<(usize, oneshot::Receiver<Result<Appended, Problem>>)>,
    commit_bytes: usize,
}

impl Accept {
    /// Appends all requests and returns the result of each. Requests with the same order key must be adjacent and in
    /// order.
    ///
    /// After a failure, later requests with the same order key are not appended:
    /// - They are not submitted, in this round or a later one.
    /// - The requests of one segment are submitted together, and the next segment only after all of them have a result.
    ///   An order key therefore never has undecided requests in two segments.
    /// - Within a segment, the requests of an order key are adjacent. If the state machine refuses one, it refuses the
    ///   next.
    pub fn append_all<'a>(
        &'a self,
        appends: Vec<BulkAppend>,
        memory: &'a Arc<OwnedSemaphorePermit>,
    ) -> BoxFuture<'a, Vec<Result<Appended, Problem>>> {
        Box::pin(async move {
            let _in_progress = self.context.in_progress.token();
            let token: TokenId = INGEST_TOKEN.parse().expect("the constant is a token id");
            let mut order_keys = Vec::with_capacity(appends.len());
            let mut requests = Vec::with_capacity(appends.len());
            for BulkAppend { records, deduplication, order_key } in appends {
                order_keys.push(order_key);
                let records = AppendRecords::Atomic(Box::new(records));
                requests.push(AppendRequest {
                    records,
                    deduplication,
                    memory: Arc::clone(memory),
                    token: Some(token.clone()),
                    caller: HttpCaller::default(),
                });
            }
            let mut results = Results { results: requests.iter().map(|_| None).collect(), order_keys };
            let mut previous_topics = None;
            for round in 0..ROUTINGS_MAX {
                if results.results.iter().all(|result| is_final(result.as_ref())) {
                    break;
                }
                let topics = match self.topics_of(&requests, round > 0).await {
                    Ok(topics) => topics,
                    Err(problem) => return results.finish(&problem),
                };
                if previous_topics.as_ref() == Some(&topics) {
                    // The metadata was current, so the errors are final. The state machine found no stored responses, so
                    // unchecked id mismatches are the actual errors.
                    results.replace_by_id_errors(&requests, &topics);
                    break;
                }
                match self.context.now().await {
                    Ok(now) => self.submit_round(&requests, &topics, now, &mut results).await,
                    Err(problem) => return results.finish(&problem),
                }
                previous_topics = Some(topics);
            }
            results.finish(&predecessor_failed())
        })
    }

    async fn topics_of(&self, requests: &[AppendRequest], fresh: bool) -> Result<TopicsByName, Problem> {
        let names: BTreeSet<_> = requests.iter().flat_map(AppendRequest::topic_names).collect();
        match requests.first() {
            Some(first) => self.resolve(first, &names, fresh).await,
            None => Ok(TopicsByName::new()),
        }
    }

    /// Submits all requests without a final result whose predecessors have not failed.
    async fn submit_round(
        &self,
        requests: &[AppendRequest],
        topics: &TopicsByName,
        now: Timestamp,
        results: &mut Results,
    ) {
        let mut failed_keys = FailedKeys::new();
        let mut segment = SegmentRequests::default();
        for (position, request) in requests.iter().enumerate() {
            if is_final(results.results[position].as_ref()) {
                results.add_failed_key(position, &mut failed_keys);
                continue;
            }
            results.results[position] = None;
            if results.has_failed_predecessor(position, &failed_keys) {
                continue;
            }
            let content = match self.route(request, topics, now).await {
                Ok(content) => content,
                Err(problem) => {
                    let result = request.deduplication.stored_or(&self.context.client, problem).await;
                    results.results[position] = Some(result);
                    results.add_failed_key(position, &mut failed_keys);
                    continue;
                }
            };
            let commit_bytes = content.commit_bytes_max();
            if !segment.has_room_for(commit_bytes) {
                self.submit_segment(std::mem::take(&mut segment), results, &mut failed_keys).await;
                if results.has_failed_predecessor(position, &failed_keys) {
                    continue;
                }
            }
            let (reply, receiver) = oneshot::channel();
            segment.submissions.push(request.submission(content, reply));
            segment.receivers.push((position, receiver));
            segment.commit_bytes += commit_bytes;
        }
        self.submit_segment(segment, results, &mut failed_keys).await;
    }

    /// Submits the requests of one segment and waits for all results.
    async fn submit_segment(
        &self,
        segment: SegmentRequests,
        results: &mut Results,
        failed_keys: &mut FailedKeys,
    ) {
        if segment.receivers.is_empty() {
            return;
        }
        let sent = self.send(segment.submissions);
        for (position, receiver) in segment.receivers {
            results.results[position] = Some(match &sent {
                Ok(()) => receiver.await.unwrap_or_else(|_| Err(no_result())),
                Err(problem) => Err(problem.clone()),
            });
            results.add_failed_key(position, failed_keys);
        }
    }
}

impl SegmentRequests {
    fn has_room_for(&self, commit_bytes: usize) -> bool {
        self.submissions.len() < SEGMENT_REQUESTS_MAX
            && self.commit_bytes + commit_bytes <= limits::SEGMENT_COMMIT_BYTES_MAX
    }
}

impl Results {
    fn add_failed_key(&self, position: usize, failed_keys: &mut FailedKeys) {
        if matches!(self.results[position], Some(Err(_))) {
            failed_keys.extend(self.order_keys[position].clone());
        }
    }

    fn has_failed_predecessor(&self, position: usize, failed_keys: &FailedKeys) -> bool {
        self.order_keys[position].as_ref().is_some_and(|key| failed_keys.contains(key))
    }

    /// Replaces errors that may be caused by a topic id mismatch by the mismatch itself.
    fn replace_by_id_errors(&mut self, requests: &[AppendRequest], topics: &TopicsByName) {
        for (request, result) in requests.iter().zip(&mut self.results) {
            let may_be_mismatch = matches!(result, Some(Err(problem)) if may_be_stale_metadata(problem.code));
            if may_be_mismatch && let Err(problem) = request.check_ids(topics) {
                *result = Some(Err(problem));
            }
        }
    }

    /// All results; requests that were not attempted fail with `not_attempted`.
    fn finish(self, not_attempted: &Problem) -> Vec<Result<Appended, Problem>> {
        let results = self.results.into_iter();
        results.map(|result| result.unwrap_or_else(|| Err(not_attempted.clone()))).collect()
    }
}

/// Whether new topic metadata cannot change a result.
fn is_final(result: Option<&Result<Appended, Problem>>) -> bool {
    match result {
        None => false,
        Some(Ok(_)) => true,
        Some(Err(problem)) => !may_be_stale_metadata(problem.code),
    }
}

/// The error of requests that are not attempted because an earlier one with the same order key failed.
pub fn predecessor_failed() -> Problem {
    Problem::new(ErrorCode::Unavailable, format!("{NOT_ATTEMPTED} message of the group failed"))
}
