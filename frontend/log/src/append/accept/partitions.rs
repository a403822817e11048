//! Appends record batches to several partitions, each independently of the others, for Kafka clients.
//!
//! Unlike other appends, they are submitted before the caller waits for their results, so that the next request can
//! follow in order. Outdated topic metadata is an error: the client looks up the topic again.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::num::NonZeroU32;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use carnax_core::error_code::ErrorCode;
use carnax_core::id::{KafkaProducerId, TopicId, TopicPartition};
use carnax_core::name::TokenId;
use carnax_core::offset::{ByteRange, Offset};
use carnax_core::problem::Problem;
use carnax_core::record::{Batch, BatchHeader, clear_transactional};
use carnax_core::segment::PartitionBatches;
use carnax_core::time::Timestamp;
use carnax_frontend_base::access::memory::reserve_more;
use carnax_frontend_base::cpu_bound::run_blocking;
use carnax_frontend_base::metadata_client::topics::Topic;
use carnax_frontend_base::metrics::Metrics;
use carnax_platform::requests::Cause;
use carnax_rpc::{
    BatchLink, BatchStamp, Predecessor, SchemaValidation, UnitCommit, UnitSlice, UnitTransaction,
};
use futures::future::BoxFuture;
use tokio::sync::{OwnedSemaphorePermit, oneshot};
use tokio::time::Instant;
use tokio_util::task::task_tracker::TaskTrackerToken;

use super::batches::{SentBatches, ValidBatches, read_batches};
use super::deduplication::stored_response;
use super::values::{InvalidRecord, check_batches};
use super::{Accept, no_result};
use crate::append::acknowledge::Appended;
use crate::append::context::draining;
use crate::append::key_fit::key_moduli;
use crate::append::submission::{Content, Submission};
use crate::append::unit::Unit;
use crate::append::writer::{Batching, PendingRequest, Writer};

pub use crate::append::partition_append::PartitionAppend;

/// An append without its batches.
struct Target {
    topic: Arc<Topic>,
    transaction: Option<UnitTransaction>,
    predecessor: Predecessor,
    sends_ahead: bool,
}

/// What happens with an append that is not refused.
enum Accepted {
    Empty,
    Submit(Box<Unit>),
    /// A retry that the topic would no longer accept.
    Stored(Appended),
}

/// Keeps the partitions of one request from repeating queries.
#[derive(Default)]
struct Queries {
    refreshed: BTreeSet<TopicId>,
    failed: Option<Problem>,
}

/// An append that was refused before it was submitted.
#[derive(Debug, Clone)]
pub struct RefusedAppend {
    pub problem: Problem,
    /// The positions of the first records that lack a required key, or of the first one with an invalid value.
    pub invalid_records: Vec<i32>,
    /// Whether a timestamp is outside of the limits of the topic.
    pub has_invalid_timestamp: bool,
}

impl From<Problem> for RefusedAppend {
    fn from(problem: Problem) -> Self {
        Self { problem, invalid_records: Vec::new(), has_invalid_timestamp: false }
    }
}

/// An append whose result is pending.
#[derive(Debug)]
pub struct SubmittedAppend {
    /// The hash of its keys and values. It has no meaning unless the producer is idempotent.
    pub content: Option<NonZeroU32>,
    /// Whether the batches of its request would have been larger after a longer wait.
    pub can_grow: bool,
    /// `None` if there were no records.
    result: Option<oneshot::Receiver<Result<Appended, Problem>>>,
    log_append_time: bool,
    submitted: Instant,
    metrics: Arc<Metrics>,
    _in_progress: TaskTrackerToken,
}

/// The offsets of a committed append.
#[derive(Debug, Default)]
pub struct AppendedPartition {
    /// The offset of the first record. `None` if there were no records, or if they were stored before and their offset
    /// is no longer known.
    pub base_offset: Option<Offset>,
    /// Whether the records were stored before.
    pub is_duplicate: bool,
    /// The timestamp of all records, if the topic uses the append time.
    pub log_append_time: Option<Timestamp>,
    /// As in [`Appended`].
    pub budget_wait: Duration,
}

/// The connection that has sent a request.
#[derive(Debug, Clone, Copy)]
pub struct KafkaSender<'a> {
    pub writer: &'a Writer,
    pub address: IpAddr,
    /// The `client.id`, which is any text.
    pub client: &'a str,
    pub expects_response: bool,
}

impl Accept {
    /// Counts appends against the quotas of their topics and the token, also if a quota is exceeded.
    ///
    /// # Errors
    /// `too_many_requests` if it stays exceeded for longer than `excess_max`. Nothing is counted then.
    pub fn charge_partitions(
        &self,
        appends: &[PartitionAppend],
        token: Option<&TokenId>,
        excess_max: Duration,
    ) -> Result<(), Problem> {
        let mut by_topic: BTreeMap<TopicId, (&Topic, u64)> = BTreeMap::new();
        for append in appends {
            by_topic.entry(append.topic.id).or_insert((&*append.topic, 0)).1 += append.records.len() as u64;
        }
        if by_topic.is_empty() {
            return Ok(());
        }
        self.context.quotas.charge_append_beyond(excess_max, token, by_topic.into_values())
    }

    /// Validates and submits appends in order. Waits while the queue of the pipeline is full. Returns one result for each
    /// append.
    pub fn submit_partitions<'a>(
        &'a self,
        appends: Vec<PartitionAppend>,
        mut memory: OwnedSemaphorePermit,
        token: Option<&'a TokenId>,
        sender: KafkaSender<'a>,
    ) -> BoxFuture<'a, Vec<Result<SubmittedAppend, RefusedAppend>>> {
        Box::pin(async move {
            let (targets, results) = read_appends(appends);
            // Kafka clients send one batch per partition, which counts as part of the request.
            let extra = results.iter().flatten().map(|valid| valid.extra_memory(1)).sum();
            if let Err(problem) = reserve_more(&mut memory, extra, self.context.settings.append_memory_bytes)
            {
                return targets.iter().map(|_| Err(problem.clone().into())).collect();
            }

            let mut batching = Batching::new(self.context.clock.wall());
            results.iter().flatten().for_each(|valid| valid.add_to(&mut batching));
            let request = self.begin_kafka_request(sender, &batching, targets.first());

            let memory = Arc::new(memory);
            let mut submissions = Vec::with_capacity(targets.len());
            let mut submitted = Vec::with_capacity(targets.len());
            let mut queries = Queries::default();
            for (target, result) in targets.into_iter().zip(results) {
                let log_append_time = target.topic.log_append_time;
                let content = result.as_ref().ok().map(|valid| valid.content.finish());
                let accepted = match result {
                    Ok(valid) => self.accept_batches(target, valid, &mut queries).await,
                    Err(problem) => Err(problem.into()),
                };
                let (reply, result) = oneshot::channel();
                submitted.push(accepted.map(|accepted| SubmittedAppend {
                    result: match accepted {
                        Accepted::Empty => None,
                        Accepted::Stored(appended) => reply.send(Ok(appended)).ok().map(|()| result),
                        Accepted::Submit(unit) => {
                            let (content, memory, token) =
                                (Content::Unit(unit), Arc::clone(&memory), token.cloned());
                            submissions.push(Submission {
                                content,
                                reply,
                                memory,
                                token,
                                cause: Cause::current(),
                                request: request.clone(),
                            });
                            Some(result)
                        }
                    },
                    content,
                    can_grow: request.can_grow,
                    log_append_time,
                    submitted: Instant::now(),
                    metrics: Arc::clone(&self.context.metrics),
                    _in_progress: self.context.in_progress.token(),
                }));
            }

            if submissions.is_empty() {
                return submitted;
            }
            if self.context.draining.is_cancelled() || self.submissions.send(submissions).await.is_err() {
                return submitted
                    .into_iter()
                    .map(|result| result.and_then(|_| Err(draining().into())))
                    .collect();
            }
            submitted
        })
    }

    fn begin_kafka_request(
        &self,
        sender: KafkaSender<'_>,
        batching: &Batching,
        first: Option<&Target>,
    ) -> PendingRequest {
        let request = sender.writer.begin_request(batching, sender.expects_response);
        if let Some(target) = first.filter(|_| request.is_blocked()) {
            self.context.log_blocked_writer(&target.topic, sender.client, Some(sender.address));
        }
        request
    }

    /// Validates values with cached rules, and before a refusal with current ones: their schema may be new.
    async fn check_values(
        &self,
        topic: &Topic,
        valid: &ValidBatches,
        queries: &mut Queries,
    ) -> Result<(), RefusedAppend> {
        queries.failed.clone().map_or(Ok(()), Err)?;
        let mut fresh = false;
        loop {
            let topic = self
                .with_rules(topic, fresh)
                .await
                .inspect_err(|problem| queries.failed = Some(problem.clone()))?;
            match run_blocking(|| check_batches(&topic, &valid.batches)) {
                Ok(()) => return Ok(()),
                Err(_) if queries.refreshed.insert(topic.id) => fresh = true,
                Err(InvalidRecord { position, problem }) => {
                    return Err(RefusedAppend { invalid_records: vec![position], ..problem.into() });
                }
            }
        }
    }

    async fn accept_batches(
        &self,
        Target { topic, transaction, predecessor, sends_ahead }: Target,
        valid: ValidBatches,
        queries: &mut Queries,
    ) -> Result<Accepted, RefusedAppend> {
        let stamp = batch_stamp(&valid.batches)?;
        let Some(first) = valid.batches.first() else { return Ok(Accepted::Empty) };
        let on = TopicPartition { topic: topic.id, partition: valid.partition };
        let link = stamp.map(|_| BatchLink { content: valid.content.finish(), predecessor, sends_ahead });
        let commit = UnitCommit { batch: stamp, link, transaction, ..UnitCommit::default() };

        let mut checked = self.check_limits(&topic, &valid);
        if checked.as_ref().is_err_and(|refused| refused.has_invalid_timestamp) {
            // The clock of this frontend may be the wrong one.
            queries.failed.clone().map_or(Ok(()), Err)?;
            self.context.now().await.inspect_err(|problem| queries.failed = Some(problem.clone()))?;
            checked = self.check_limits(&topic, &valid);
        }
        if checked.is_ok() && topic.validation != SchemaValidation::Off {
            checked = Box::pin(self.check_values(&topic, &valid, queries)).await;
        }

        if checked.is_err()
            && stamp.is_some()
            && let Some(appended) = Box::pin(self.stored_batch(on, first, &commit, queries)).await?
        {
            return Ok(Accepted::Stored(appended));
        }
        checked?;

        let commit = UnitCommit { key_moduli: key_moduli([valid.key_modulus(&topic)]), ..commit };
        let parts = vec![PartitionBatches { on, batches: valid.batches, encoded_by_frontend: false }];
        let mut unit = Box::new(Unit {
            parts,
            commit,
            quorum: topic.quorum,
            has_delivery_times: valid.has_delivery_times,
        });
        self.mark_scheduled(&mut unit).await?;
        Ok(Accepted::Submit(unit))
    }

    fn check_limits(&self, topic: &Topic, valid: &ValidBatches) -> Result<(), RefusedAppend> {
        let log_time = self.context.log_time().unwrap_or_else(|| self.context.clock.wall());
        valid.check_sizes(topic)?;
        if let Err(problem) = valid.check_timestamps(topic, log_time) {
            return Err(RefusedAppend { has_invalid_timestamp: true, ..problem.into() });
        }
        let missing_keys = |problem: Problem| RefusedAppend {
            invalid_records: valid.missing_keys.clone(),
            ..problem.into()
        };
        valid.check_keys(topic).map_err(missing_keys)
    }

    /// The first response for a batch of an idempotent producer, if it was stored.
    async fn stored_batch(
        &self,
        TopicPartition { topic, partition }: TopicPartition,
        batch: &Batch,
        commit: &UnitCommit,
        queries: &mut Queries,
    ) -> Result<Option<Appended>, Problem> {
        queries.failed.clone().map_or(Ok(()), Err)?;
        let (bytes, max_timestamp) = (ByteRange { start: 0, length: 0 }, batch.max_timestamp());
        let slices =
            vec![UnitSlice { topic, partition, bytes, records: batch.offset_count(), max_timestamp }];
        let stored = stored_response(&self.context.client, UnitCommit { slices, ..commit.clone() }).await;
        let stored = stored.inspect_err(|problem| queries.failed = Some(problem.clone()))?;
        // An old sequence without an offset may also be that of a batch that was refused.
        Ok(stored.filter(|stored| !stored.slices.is_empty()))
    }
}

/// The target and the batches of each append.
fn read_appends(appends: Vec<PartitionAppend>) -> (Vec<Target>, Vec<Result<ValidBatches, Problem>>) {
    // If one batch is changed, all are copied. So they take the place of the request in memory.
    let copies = appends.iter().any(|append| append.transaction.is_some());
    let split = |PartitionAppend { topic, partition, mut records, transaction, predecessor, sends_ahead }| {
        if copies {
            let mut copy = BytesMut::from(&records[..]);
            if transaction.is_some() {
                clear_transactional(&mut copy);
            }
            records = copy.freeze();
        }
        let sent = SentBatches { partition, bytes: records, lists_missing_keys: topic.compacted };
        (Target { topic, transaction, predecessor, sends_ahead }, sent)
    };
    let (targets, sent): (Vec<_>, Vec<_>) = appends.into_iter().map(split).unzip();
    (targets, read_batches(&sent))
}

/// The position in the sequence of an idempotent producer, if the batches have one.
fn batch_stamp(batches: &[Batch]) -> Result<Option<BatchStamp>, Problem> {
    let Some(header) = batches.iter().map(Batch::header).find(|header| header.producer_id >= 0) else {
        return Ok(None);
    };
    let BatchHeader { producer_id, producer_epoch, base_sequence, .. } = *header;
    if batches.len() > 1 || producer_epoch < 0 || base_sequence < 0 {
        let detail = format!(
            "invalid batch of idempotent producer {producer_id}: expected one batch with an epoch and a sequence, \
             actual {} batches, epoch {producer_epoch}, sequence {base_sequence}",
            batches.len()
        );
        return Err(Problem::new(ErrorCode::InvalidValue, detail));
    }
    let producer = KafkaProducerId(producer_id);
    Ok(Some(BatchStamp { producer, epoch: producer_epoch, sequence: base_sequence }))
}

impl SubmittedAppend {
    /// Waits until the append is committed or has failed.
    pub async fn result(self) -> Result<AppendedPartition, Problem> {
        let Some(result) = self.result else { return Ok(AppendedPartition::default()) };
        let appended = result.await.unwrap_or_else(|_| Err(no_result()))?;
        self.metrics.observe_append(self.submitted.elapsed(), appended.budget_wait);
        Ok(AppendedPartition {
            base_offset: appended.slices.first().map(|slice| slice.base_offset),
            is_duplicate: appended.duplicate,
            log_append_time: self.log_append_time.then_some(appended.append_time),
            budget_wait: appended.budget_wait,
        })
    }
}
