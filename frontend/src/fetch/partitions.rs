//! Fetches from several partitions: one metadata query plans all of them, and one wait ends with the first new record.

mod shares;

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use carnax_core::error_code::ErrorCode;
use carnax_core::id::{PartitionIndex, TopicPartition};
use carnax_core::json_record::Encoding;
use carnax_core::limits;
use carnax_core::metadata::{FetchFrom, FetchPlan, FetchPlans, PlanFetch, PlanFetches, TopicRef};
use carnax_core::problem::{Problem, ProblemDocument};
use carnax_core::topic::TopicName;
use futures::future::select_all;
use futures::{FutureExt, StreamExt};
use tokio::time::Instant;

use super::failure::{ReadFailure, is_not_found};
use super::memory::MemoryPermit;
use super::read::SliceRead;
use super::respond::JsonSpace;
use super::{Fetch, FetchRequest, Fetched, planned_bytes};
use crate::cpu_bound::{Budget, with_records};
use crate::metadata_client::topics::Topic;
use shares::{Allocation, Planned, allocate, enforce_limits, turns};

/// Partitions with less text share a buffer of the response.
const JOINED_BYTES: usize = 64 * 1024;
/// Partitions that are looked up or read at the same time.
const CONCURRENT_PARTITIONS: usize = 8;

/// The size of a response with several partitions.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ResponseSize {
    /// The bytes to wait for.
    pub(crate) min_bytes: u64,
    /// About the most bytes. Each partition can exceed its share of them, and its own limit, with its first batch.
    pub(crate) max_bytes: u64,
    /// Kafka's rules: only the first batch of the response can exceed this or the limit of its partition, and the order
    /// of the request decides which one that is.
    pub(crate) strict_max_bytes: Option<u64>,
}

/// The results of a fetch from several partitions.
#[derive(Debug)]
pub(crate) struct FetchedPartitions {
    /// In the order of the request.
    partitions: Vec<FetchedPartition>,
    /// The partition that had the first turn.
    first: usize,
    /// The reserved memory of all partitions.
    pub(crate) memory: Option<MemoryPermit>,
}

#[derive(Debug)]
struct FetchedPartition {
    topic: TopicName,
    partition: PartitionIndex,
    result: Result<Fetched, Problem>,
}

/// A partition whose topic was found.
#[derive(Debug)]
struct Target {
    request: FetchRequest,
    topic: Arc<Topic>,
}

impl Target {
    fn on(&self) -> TopicPartition {
        TopicPartition { topic: self.topic.id, partition: self.request.partition }
    }
}

impl Fetch {
    /// Fetches from several partitions. Waits until they have enough bytes or an error, for up to `wait` or until
    /// `interrupt` completes.
    ///
    /// If there is more than fits, the partitions take turns: each request starts with another one.
    ///
    /// # Errors
    /// Errors that concern all partitions: a failed metadata query, an exceeded quota, or no memory.
    pub(crate) async fn fetch_partitions(
        &self,
        requests: Vec<FetchRequest>,
        size: ResponseSize,
        wait: Duration,
        interrupt: impl Future<Output = ()>,
    ) -> Result<FetchedPartitions, Problem> {
        let ResponseSize { min_bytes, max_bytes, strict_max_bytes } = size;
        // A plan does not exceed the limit of its partition by much.
        let min_bytes =
            requests.iter().map(|request| request.max_bytes).fold(min_bytes, u64::min).min(max_bytes);
        let names: Vec<_> =
            requests.iter().map(|request| (request.topic.clone(), request.partition)).collect();
        let resolved = futures::stream::iter(requests).map(|mut request| async move {
            let topic = self.resolve(&mut request).await?;
            Ok(Target { request, topic })
        });
        let mut targets: Vec<Result<Target, Problem>> =
            resolved.buffered(CONCURRENT_PARTITIONS).collect().await;
        let plans = self.plan_all_or_wait(&mut targets, min_bytes, wait, interrupt).await?;
        let planned = |(target, plan): (&Result<Target, Problem>, &Result<FetchPlan, Problem>)| Planned {
            bytes: plan.as_ref().map_or(0, |plan| planned_bytes(&plan.slices)),
            batch_bytes_max: target.as_ref().map_or(0, |target| target.topic.message_bytes_max as u64),
        };
        let planned: Vec<_> = targets.iter().zip(&plans).map(planned).collect();
        let first = match strict_max_bytes {
            Some(_) => 0,
            None => self.next_first.fetch_add(1, Ordering::Relaxed),
        };
        let Allocation { shares, reserved } =
            allocate(&planned, first, max_bytes, self.memory.response_bytes_max());
        let memory = if reserved == 0 { None } else { Some(self.memory.reserve(reserved).await?) };
        // The futures are large, so each one is created only when it has its turn.
        let reads = futures::stream::iter(targets.into_iter().zip(plans).zip(shares))
            .map(|((target, plan), share)| async move {
                let (target, plan) = (target?, plan?);
                Ok::<_, Problem>((self.read_share(&target, &plan, share).await?, target))
            })
            .buffered(CONCURRENT_PARTITIONS)
            .boxed();
        let mut results: Vec<_> = reads.collect().await;
        if let Some(max_bytes) = strict_max_bytes {
            let read = results.iter_mut().flatten();
            enforce_limits(read.map(|(fetched, target)| (fetched, target.request.max_bytes)), max_bytes);
        }
        let counted = results.into_iter().map(|result| {
            let (fetched, Target { request, topic }) = result?;
            self.count(&fetched, request.token.as_ref(), &topic);
            Ok(fetched)
        });
        let partition = |((topic, partition), result)| FetchedPartition { topic, partition, result };
        let partitions = names.into_iter().zip(counted).map(partition).collect();
        Ok(FetchedPartitions { partitions, first, memory })
    }

    /// Reads about `share` bytes of a partition; nothing if there is no space for it in the response.
    async fn read_share(
        &self,
        Target { request, topic }: &Target,
        plan: &FetchPlan,
        share: Option<u64>,
    ) -> Result<Fetched, Problem> {
        let Some(share) = share else { return Ok(Fetched::new(plan, SliceRead::until(plan.start), request)) };
        let quota = self.quotas.fetch_bytes_max(request.token.as_ref(), topic)?;
        let request = FetchRequest { max_bytes: share.min(request.max_bytes).min(quota), ..request.clone() };
        match self.read(plan, &request, topic.log_append_time).await {
            Ok(read) => Ok(Fetched::new(plan, read, &request)),
            // The object was merged or deleted after the plan was made.
            Err(ReadFailure::Missing(_)) => Ok(Box::pin(self.fetch_uncounted(request)).await?.0),
            Err(failure) => Err(failure.into_problem()),
        }
    }

    /// Plans all partitions, repeatedly until they have `min_bytes` or an error, or until the wait time is over.
    async fn plan_all_or_wait(
        &self,
        targets: &mut [Result<Target, Problem>],
        min_bytes: u64,
        wait: Duration,
        interrupt: impl Future<Output = ()>,
    ) -> Result<Vec<Result<FetchPlan, Problem>>, Problem> {
        let mut end = Instant::now() + wait;
        let mut interrupt = pin!(interrupt);
        let mut registered = Vec::new();
        let mut registrations = Vec::new();
        loop {
            // Registers before the query, so that no commit is missed.
            let partitions: Vec<TopicPartition> = targets.iter().flatten().map(Target::on).collect();
            if !wait.is_zero() && partitions != registered {
                let register = |on: &TopicPartition| self.feed.register(on.topic, Some(on.partition));
                registrations = partitions.iter().map(register).collect();
                registered = partitions;
            }
            let wait_is_over = Instant::now() >= end || self.draining.is_cancelled();
            let plans = self.plan_all(targets).await?;
            if wait_is_over || registrations.is_empty() || has_enough(&plans, min_bytes) {
                return Ok(plans);
            }
            if targets.iter().flatten().map(Target::on).ne(registered.iter().copied()) {
                continue;
            }
            let changes: Vec<_> =
                registrations.iter().map(|registration| Box::pin(registration.changed())).collect();
            tokio::select! {
                _ = select_all(changes) => {}
                () = self.draining.cancelled() => {}
                () = tokio::time::sleep_until(end) => {}
                () = &mut interrupt => end = Instant::now(),
            }
            // The next query includes all commits that were reported so far.
            for registration in &registrations {
                let _ = registration.changed().now_or_never();
            }
        }
    }

    /// Plans all partitions from one state. Later calls refer to the same topics and offsets.
    async fn plan_all(
        &self,
        targets: &mut [Result<Target, Problem>],
    ) -> Result<Vec<Result<FetchPlan, Problem>>, Problem> {
        let count = targets.iter().flatten().count().max(1);
        // Bounds the size of the reply.
        let max_slices = u32::try_from((limits::PLAN_SLICES_MAX / count).max(1)).unwrap_or(1);
        let query = |target: &Target| PlanFetch {
            topic: TopicRef { name: target.request.topic.clone(), id: target.request.topic_id },
            partition: target.request.partition,
            from: target.request.from,
            max_bytes: target.request.max_bytes,
            max_slices,
            takes_inline: true,
        };
        let queries: Vec<PlanFetch> = targets.iter().flatten().map(query).collect();
        let mut answers = self.query_plans(queries).await?.into_iter();
        let mut planned = Vec::with_capacity(targets.len());
        for target in targets {
            let answer = match target {
                Ok(_) => answers.next().unwrap_or_else(|| {
                    Err(Problem::new(ErrorCode::Internal, "metadata node returned too few plans"))
                }),
                Err(problem) => Err(problem.clone()),
            };
            planned.push((target, answer));
        }
        let completed = futures::stream::iter(planned)
            .map(move |(target, answer)| self.complete(answer, target, max_slices))
            .buffered(CONCURRENT_PARTITIONS)
            .boxed();
        Ok(completed.collect().await)
    }

    async fn query_plans(&self, fetches: Vec<PlanFetch>) -> Result<Vec<Result<FetchPlan, Problem>>, Problem> {
        if fetches.len() > limits::FETCH_PARTITIONS_MAX {
            let mut plans = Vec::with_capacity(fetches.len());
            for part in fetches.chunks(limits::FETCH_PARTITIONS_MAX) {
                plans.extend(Box::pin(self.query_plans(part.to_vec())).await?);
            }
            return Ok(plans);
        }
        match self.client.query(PlanFetches { fetches: fetches.clone() }).await {
            Ok(FetchPlans { plans }) => Ok(plans),
            // A metadata node of an earlier version.
            Err(problem) if problem.code == ErrorCode::RouteNotFound => {
                let plans = futures::stream::iter(fetches).map(|fetch| self.client.query(fetch));
                Ok(plans.buffered(CONCURRENT_PARTITIONS).collect().await)
            }
            Err(problem) => Err(problem),
        }
    }

    /// Adds the slices of a manifest page to a plan, and updates the topic if its name now refers to another one.
    async fn complete(
        &self,
        plan: Result<FetchPlan, Problem>,
        target: &mut Result<Target, Problem>,
        max_slices: u32,
    ) -> Result<FetchPlan, Problem> {
        let mut plan = plan?;
        let Target { request, topic } = target.as_mut().map_err(|problem| problem.clone())?;
        match self.pages.fill(&mut plan, request.from, request.max_bytes).await {
            Ok(()) => {}
            Err(failure) if is_not_found(&failure) => plan = self.plan(request, topic).await?,
            Err(failure) => return Err(failure.into_problem()),
        }
        plan.slices.truncate(max_slices as usize);
        plan.slices.shrink_to_fit();
        if plan.topic_id != topic.id {
            *topic = self.topics.refresh(&request.topic).await?;
        }
        request.topic_id = Some(plan.topic_id);
        request.from = FetchFrom::Offset(plan.start);
        Ok(plan)
    }
}

/// Whether there is a reason to answer: `min_bytes`, an error, or offsets without records to skip.
fn has_enough(plans: &[Result<FetchPlan, Problem>], min_bytes: u64) -> bool {
    let mut bytes = 0;
    for plan in plans {
        match plan {
            Ok(plan) if plan.start >= plan.high_watermark => {}
            // A limit of the plan ended it.
            Ok(plan) if plan.slices.last().is_some_and(|last| last.end_offset < plan.high_watermark) => {
                return true;
            }
            Ok(plan) if !plan.slices.is_empty() => bytes += planned_bytes(&plan.slices),
            Ok(_) | Err(_) => return true,
        }
    }
    bytes > 0 && bytes >= min_bytes
}

impl FetchedPartitions {
    /// The result for each partition, in the order of the request, and the reserved memory.
    pub(crate) fn into_results(self) -> (Vec<Result<Fetched, Problem>>, Option<MemoryPermit>) {
        (self.partitions.into_iter().map(|partition| partition.result).collect(), self.memory)
    }

    /// Writes `{"partitions":[…]}` with up to `max_records` records in total, in several buffers.
    pub(crate) fn write_json(&self, encoding: Encoding, max_records: u32, space: JsonSpace) -> Vec<Bytes> {
        let texts = with_records(|budget| self.write_texts(budget, encoding, max_records, space));
        let mut body = Vec::new();
        let mut small = b"{\"partitions\":[".to_vec();
        for (index, text) in texts.into_iter().enumerate() {
            if index > 0 {
                small.push(b',');
            }
            if text.len() < JOINED_BYTES {
                small.extend_from_slice(&text);
            } else {
                body.extend([Bytes::from(std::mem::take(&mut small)), Bytes::from(text)]);
            }
        }
        small.extend_from_slice(b"]}");
        body.push(small.into());
        body
    }

    /// The text of each partition. Only the first record of the response may exceed the space.
    fn write_texts(
        &self,
        budget: &mut Budget,
        encoding: Encoding,
        max_records: u32,
        space: JsonSpace,
    ) -> Vec<Vec<u8>> {
        let records_max = self.records_max(max_records);
        let mut texts = vec![Vec::new(); self.partitions.len()];
        let mut left = space;
        for index in turns(self.partitions.len(), self.first) {
            let partition = &self.partitions[index];
            let records = if left.bytes == 0 { 0 } else { records_max[index] };
            let mut written = partition.write_json(budget, encoding, records, left);
            let is_too_large = written.as_ref().is_err_and(|problem| problem.code == ErrorCode::TooLarge);
            if is_too_large && left.bytes < space.bytes {
                // There may be enough space when this partition has the first turn.
                written = partition.write_json(budget, encoding, 0, left);
            }
            left.first_may_exceed &= records == 0 || written.is_err();
            texts[index] = written.unwrap_or_else(|problem| partition.write_error(&problem));
            left.bytes = left.bytes.saturating_sub(texts[index].len());
        }
        texts
    }

    /// The maximum number of records for each partition.
    fn records_max(&self, max_records: u32) -> Vec<u32> {
        let mut left = u64::from(max_records);
        let mut limits = vec![0; self.partitions.len()];
        for index in turns(self.partitions.len(), self.first) {
            let Ok(fetched) = &self.partitions[index].result else { continue };
            let records: u64 = fetched.batches.iter().map(|batch| batch.records_from(fetched.start)).sum();
            let limit = records.min(left);
            left -= limit;
            limits[index] = u32::try_from(limit).unwrap_or(u32::MAX);
        }
        limits
    }
}

impl FetchedPartition {
    /// # Errors
    /// That of the partition, or [`write_fields`](Fetched::write_fields).
    fn write_json(
        &self,
        budget: &mut Budget,
        encoding: Encoding,
        max_records: u32,
        space: JsonSpace,
    ) -> Result<Vec<u8>, Problem> {
        let fetched = self.result.as_ref().map_err(Problem::clone)?;
        let mut out = self.start();
        fetched.write_fields(&mut out, budget, encoding, max_records, space)?;
        Ok(out)
    }

    fn write_error(&self, problem: &Problem) -> Vec<u8> {
        let mut out = self.start();
        out.extend_from_slice(b"\"error\":");
        let document = ProblemDocument::from_problem(problem, None);
        serde_json::to_writer(&mut out, &document).expect("a problem can be written to memory");
        out.push(b'}');
        out
    }

    fn start(&self) -> Vec<u8> {
        let Self { topic, partition, .. } = self;
        // Topic names need no escaping.
        format!("{{\"topic\":\"{topic}\",\"partition\":{partition},").into_bytes()
    }
}

#[cfg(test)]
mod tests {
    use carnax_core::id::{Incarnation, LogIndex, SegmentId, TopicId};
    use carnax_core::metadata::PlannedSlice;
    use carnax_core::object_key::SegmentKey;
    use carnax_core::offset::{ByteRange, Offset};
    use carnax_core::time::Timestamp;

    use super::*;

    /// The metadata nodes return a limited number of bytes that they have themselves.
    #[test]
    fn a_plan_that_ends_before_the_high_watermark_is_enough() {
        let segment = SegmentKey::appended(Incarnation(1), SegmentId::from_parts(Timestamp::EPOCH, 1));
        let plan = |high_watermark| FetchPlan {
            topic_id: TopicId::from_parts(Timestamp::EPOCH, 1),
            log_start: Offset::ZERO,
            high_watermark: Offset(high_watermark),
            start: Offset::ZERO,
            slices: vec![PlannedSlice {
                segment,
                segment_size: 1_000,
                bytes: ByteRange { start: 8, length: 100 },
                base_offset: Offset::ZERO,
                end_offset: Offset(10),
                max_timestamp: Timestamp::EPOCH,
                append_time: Timestamp::EPOCH,
                rewritten: false,
                timestamp_type: None,
            }],
            page: None,
            applied: LogIndex(1),
            inline: Vec::new(),
        };
        assert!(has_enough(&[Ok(plan(10))], 100));
        assert!(!has_enough(&[Ok(plan(10))], 101));
        assert!(has_enough(&[Ok(plan(11))], 101));
    }
}
