//! Validates a request, routes its records and waits for the result.
//!
//! Records are routed with cached topic metadata. If it is outdated, it is refreshed and the request is routed again. A
//! request that may be a retry is never rejected here because of topic ids, partition counts or deleted topics: the
//! state machine first checks whether it has stored a response. Before any other refusal of its records, a query does that.

pub mod atomic;
mod audit;
mod batches;
pub mod bulk;
pub mod copy;
pub mod deduplication;
pub(crate) mod delivery_times;
pub mod partitions;
mod readable;
pub mod route;
mod timestamp;
mod values;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use carnax_core::error_code::ErrorCode;
use carnax_core::id::TopicId;
use carnax_core::name::TokenId;
use carnax_core::problem::Problem;
use carnax_core::time::Timestamp;
use carnax_core::topic::TopicName;
use carnax_frontend_base::access::memory::reserve;
use carnax_frontend_base::cpu_bound::{run_blocking, with_bytes};
use carnax_frontend_base::metadata_client::schemas::Schemas;
use carnax_frontend_base::metadata_client::topics::{
    FoundTopic, Topic, Topics, TopicsByName, WantedTopic, resolved_topic,
};
use carnax_platform::requests::Cause;
use carnax_rpc::SchemaValidation;
use futures::future::BoxFuture;
use futures::{StreamExt, TryStreamExt};
use tokio::sync::{OwnedSemaphorePermit, mpsc, oneshot};

use super::acknowledge::Appended;
use super::context::{AppendContext, draining};
use super::submission::{Content, Submission, SubmissionGroup};
use super::writer::{HttpCaller, PendingRequest};
use crate::fetch::respond::ResponseLimit;
use atomic::AtomicAppend;
use deduplication::Deduplication;
pub use delivery_times::check_delivery_time;
use route::{AppendBody, TopicAppend};
use timestamp::RequestTime;

/// How often a request is routed before it fails.
const ROUTINGS_MAX: usize = 4;
/// A byte of JSON counts as this many, because text with small records takes long to parse.
const JSON_WEIGHT: usize = 8;
/// Concurrent topic queries per request.
const TOPIC_QUERIES_MAX: usize = 16;

/// Accepts append requests and submits them to the pipeline.
#[derive(Debug)]
pub struct Accept {
    pub context: Arc<AppendContext>,
    pub topics: Arc<Topics>,
    pub schemas: Schemas,
    pub submissions: mpsc::Sender<SubmissionGroup>,
}

/// A parsed append request.
#[derive(Debug)]
pub struct AppendRequest {
    pub records: AppendRecords,
    pub deduplication: Deduplication,
    /// The reserved memory, released when the request completes.
    pub memory: Arc<OwnedSemaphorePermit>,
    /// The access token of the request, for quotas and usage.
    pub token: Option<TokenId>,
    pub caller: HttpCaller,
}

/// The records of an append request and their destination.
#[derive(Debug)]
pub enum AppendRecords {
    /// Records for one topic.
    Topic(TopicAppend),
    /// Records for any number of topics, with conditions and group offsets.
    Atomic(Box<AtomicAppend>),
}

impl Accept {
    /// Appends records. Returns when they are committed, with the topic metadata used for routing.
    ///
    /// Cancellation: the records may still be committed after the future is dropped.
    pub fn append(&self, request: AppendRequest) -> BoxFuture<'_, Result<(Appended, TopicsByName), Problem>> {
        Box::pin(async move { self.append_readable(&request, None).await })
    }

    /// As [`append`](Self::append), and refuses records that do not fit into a response with this limit.
    pub(crate) async fn append_readable(
        &self,
        request: &AppendRequest,
        limit: Option<ResponseLimit>,
    ) -> Result<(Appended, TopicsByName), Problem> {
        let started = tokio::time::Instant::now();
        let _in_progress = self.context.in_progress.token();
        let names = request.topic_names();
        let mut topics = self.resolve(request, &names, false).await?;
        let by_topic = request.bytes_by_topic();
        let by_topic = by_topic.iter().filter_map(|(name, bytes)| Some((&**topics.get(*name)?, *bytes)));
        self.context.quotas.charge_append(request.token.as_ref(), by_topic)?;
        let mut fresh = false;
        for _ in 0..ROUTINGS_MAX {
            let now = self.context.now().await?;
            let routed = self.route(request, &topics, now).await.and_then(|content| {
                limit.map_or(Ok(()), |limit| readable::check(&content, limit)).map(|()| content)
            });
            let submitted = match routed {
                Ok(content) => self.submit_one(content, request, &topics).await,
                Err(problem) => match request.deduplication.stored_or(&self.context.client, problem).await {
                    Err(problem) if fresh => return Err(problem),
                    result => result,
                },
            };
            let problem = match submitted {
                Ok(appended) => {
                    self.context.metrics.observe_append(started.elapsed(), appended.budget_wait);
                    return Ok((appended, topics));
                }
                Err(problem) if !may_be_stale_metadata(problem.code) => return Err(problem),
                Err(problem) => problem,
            };
            let refreshed = self.resolve(request, &names, true).await?;
            if refreshed == topics {
                // The state machine found no stored response, so an unchecked id mismatch is the actual error.
                request.check_ids(&topics)?;
                return Err(problem);
            }
            topics = refreshed;
            fresh = true;
        }
        Err(Problem::new(ErrorCode::StaleRouting, "topic metadata changed repeatedly while routing records"))
    }

    /// Looks up topic metadata, with the rules for values where they are needed. With `fresh`, the cache is not used.
    async fn resolve(
        &self,
        request: &AppendRequest,
        names: &BTreeSet<TopicName>,
        fresh: bool,
    ) -> Result<TopicsByName, Problem> {
        let needs_encoding = request.needs_encoding();
        let with_rules = |(name, found): (TopicName, FoundTopic)| async move {
            let topic = match found {
                Err(problem)
                    if problem.code == ErrorCode::TopicNotFound && request.deduplication.is_some() =>
                {
                    Arc::new(Topic::missing(name.clone()))
                }
                found => found?,
            };
            if topic.is_missing() || (topic.validation == SchemaValidation::Off && !needs_encoding) {
                return Ok((name, topic));
            }
            // An older schema may accept the same JSON, so no refusal would reveal that it is outdated.
            Ok((name, Box::pin(self.with_rules(&topic, fresh || needs_encoding)).await?))
        };

        // Most requests have one topic. Concurrent queries would cost them several allocations.
        if let (Some(name), 1) = (names.first(), names.len()) {
            let found = if fresh { self.topics.refresh(name).await } else { self.topics.get(name).await };
            return Ok(TopicsByName::from([with_rules((name.clone(), found)).await?]));
        }

        let wanted = WantedTopic::by_names(names);
        let found =
            if fresh { self.topics.refresh_all(wanted).await } else { self.topics.get_all(wanted).await };
        let queries = futures::stream::iter(names.iter().cloned().zip(found).map(with_rules));
        queries.buffered(TOPIC_QUERIES_MAX).try_collect().await
    }

    /// The current metadata of a topic, for [`atomic::check_unrouted`].
    pub async fn current_topic(&self, name: &TopicName) -> Result<Arc<Topic>, Problem> {
        let topic = self.topics.refresh(name).await?;
        if topic.validation == SchemaValidation::Off {
            return Ok(topic);
        }
        Box::pin(self.with_rules(&topic, true)).await
    }

    async fn with_rules(&self, topic: &Topic, fresh: bool) -> Result<Arc<Topic>, Problem> {
        let prefix = topic.subject_prefix.as_ref();
        let rules = self.schemas.rules(&topic.name, topic.validation, prefix, fresh).await?;
        Ok(Arc::new(Topic { value_rules: Some(rules), ..topic.clone() }))
    }

    async fn route(
        &self,
        request: &AppendRequest,
        topics: &TopicsByName,
        now: Timestamp,
    ) -> Result<Content, Problem> {
        let deduplication = &request.deduplication;
        let now = RequestTime { default: now, log_time: self.context.log_time().unwrap_or(now) };
        let spread = || self.context.entropy.next_u64();
        if !deduplication.is_some() {
            request.check_ids(topics)?;
        }
        let route = || match &request.records {
            AppendRecords::Topic(records) => {
                let topic = resolved_topic(topics, &records.topic)?;
                records.route(topic, deduplication, now, request.memory.semaphore(), spread)
            }
            AppendRecords::Atomic(records) => {
                let unit = records.route(topics, deduplication, now, spread)?;
                Ok(Content::Unit(Box::new(unit)))
            }
        };
        // The work for a value depends on its schema, and not only on its size.
        let has_rules = topics.values().any(|topic| topic.value_rules.is_some());
        let mut content =
            if has_rules { run_blocking(route) } else { with_bytes(request.encoded_bytes(), route) }?;
        if let Content::Unit(unit) = &mut content {
            self.mark_scheduled(unit).await?;
        }
        Ok(content)
    }

    async fn submit_one(
        &self,
        content: Content,
        request: &AppendRequest,
        topics: &TopicsByName,
    ) -> Result<Appended, Problem> {
        // Encoded values can be larger than the memory that was reserved for their JSON.
        let _growth = match &content {
            Content::Unit(unit) if request.needs_encoding() => {
                let bytes = usize::try_from(unit.bytes()).unwrap_or(usize::MAX);
                Some(reserve(request.memory.semaphore(), bytes.saturating_sub(request.memory.num_permits()))?)
            }
            Content::Unit(_) | Content::Shared(_) => None,
        };

        let pending = self.begin_request(&content, request, topics.values().next().map(|topic| &**topic));
        let (reply, result) = oneshot::channel();
        self.send(vec![Submission { request: pending, ..request.submission(content, reply) }])?;
        result.await.unwrap_or_else(|_| Err(no_result()))
    }

    /// Adds a request to the window of its caller. A request for several topics counts for the first.
    fn begin_request(
        &self,
        content: &Content,
        request: &AppendRequest,
        topic: Option<&Topic>,
    ) -> PendingRequest {
        let AppendRequest { caller, token, .. } = request;
        let growth = content.growth(self.context.clock.wall());
        let name = topic.map(|topic| &topic.name);
        let pending = self.context.http_callers.begin_request(caller, token.as_ref(), name, growth);

        if let Some(topic) = topic.filter(|_| pending.is_blocked()) {
            self.context.log_blocked_writer(topic, &caller.user_agent, caller.address);
        }
        pending
    }

    /// Sends submissions to the pipeline as one group.
    fn send(&self, submissions: SubmissionGroup) -> Result<(), Problem> {
        if self.context.draining.is_cancelled() {
            return Err(draining());
        }
        self.submissions.try_send(submissions).map_err(|error| match error {
            mpsc::error::TrySendError::Full(_) => {
                Problem::new(ErrorCode::TooManyRequests, "append queue full; retry after a delay")
                    .with(|facts| facts.retry_after_seconds = Some(1))
            }
            mpsc::error::TrySendError::Closed(_) => draining(),
        })
    }
}

impl AppendRequest {
    fn submission(&self, content: Content, reply: oneshot::Sender<Result<Appended, Problem>>) -> Submission {
        Submission {
            content,
            reply,
            memory: Arc::clone(&self.memory),
            token: self.token.clone(),
            cause: Cause::current(),
            request: PendingRequest::default(),
        }
    }

    fn needs_encoding(&self) -> bool {
        match &self.records {
            AppendRecords::Topic(records) => records.body.needs_encoding(),
            AppendRecords::Atomic(records) => records.needs_encoding(),
        }
    }

    fn topic_names(&self) -> BTreeSet<TopicName> {
        match &self.records {
            AppendRecords::Topic(records) => BTreeSet::from([records.topic.clone()]),
            AppendRecords::Atomic(records) => records.topics().map(|(name, _)| name.clone()).collect(),
        }
    }

    /// Bytes per topic: the size of the body, or of the records if the body contains several topics.
    fn bytes_by_topic(&self) -> BTreeMap<&TopicName, u64> {
        match &self.records {
            AppendRecords::Topic(records) => BTreeMap::from([(&records.topic, records.body.length() as u64)]),
            AppendRecords::Atomic(records) => records.bytes_by_topic(),
        }
    }

    /// The bytes that are parsed or encoded when the records are routed.
    fn encoded_bytes(&self) -> usize {
        match &self.records {
            AppendRecords::Topic(TopicAppend { body: AppendBody::Batches(..), .. }) => 0,
            AppendRecords::Topic(records) => records.body.length() * JSON_WEIGHT,
            AppendRecords::Atomic(records) => records.encoded_bytes(),
        }
    }

    /// Checks that the topics exist and have the ids that the client expects.
    fn check_ids(&self, topics: &TopicsByName) -> Result<(), Problem> {
        match &self.records {
            AppendRecords::Topic(records) => {
                check_id(resolved_topic(topics, &records.topic)?, records.topic_id)
            }
            AppendRecords::Atomic(records) => {
                records.topics().try_for_each(|(name, id)| check_id(resolved_topic(topics, name)?, id))
            }
        }
    }
}

/// The pipeline stopped without a result for the request.
fn no_result() -> Problem {
    Problem::new(ErrorCode::OutcomeUnknown, "append outcome unknown: no result from the pipeline")
}

/// Whether an error may be caused by outdated topic metadata.
fn may_be_stale_metadata(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::StaleRouting
            | ErrorCode::TopicRecreated
            | ErrorCode::TopicNotFound
            | ErrorCode::PartitionNotFound
            | ErrorCode::TooLarge
            | ErrorCode::InvalidValue
    )
}

fn check_id(topic: &Topic, expected: Option<TopicId>) -> Result<(), Problem> {
    if topic.is_missing() {
        let problem = Problem::new(ErrorCode::TopicNotFound, format!("topic {} not found", topic.name));
        return Err(problem.with(|facts| facts.topic = Some(topic.name.to_string())));
    }
    topic.check_id(expected)
}
