//! The first step of a fetch: looks up the topic and converts a timestamp to an offset.

use std::sync::Arc;

use carnax_core::error_code::ErrorCode;
use carnax_core::id::{PartitionIndex, TopicId, TopicPartition};
use carnax_core::limits;
use carnax_core::offset::Offset;
use carnax_core::problem::Problem;
use carnax_core::record::BatchError;
use carnax_core::time::Timestamp;
use carnax_core::topic::TopicName;
use carnax_frontend_base::cpu_bound::with_records;
use carnax_frontend_base::metadata_client::topics::{FoundTopic, Topic};
use carnax_rpc::{FetchFrom, FetchPlan, PlannedSlice};
use futures::future::BoxFuture;
use futures::{StreamExt, TryStreamExt};

use super::failure::{MissingSlices, ReadFailure};
use super::read::{SliceSource, append_time, damaged_records, may_reach};
use super::read_ahead::Reader;
use super::target::Target;
use super::{CONCURRENT_PARTITIONS, Fetch, FetchRequest};
use crate::read_cache::ReaderKind;

/// Maximum number of plans per timestamp lookup; each covers up to a thousand slices.
const LOOKUP_PLANS_MAX: usize = 100;
/// Bytes per read in a lookup that has to examine several batches of a slice.
const SCAN_BYTES: u64 = 256 * 1024;

/// An offset, with the timestamp of its record if there is one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Position {
    pub offset: Offset,
    pub timestamp: Option<Timestamp>,
}

impl Fetch {
    /// Looks up the topic, and limits the request to the quota. If it starts at a timestamp, replaces that by an offset.
    ///
    /// # Errors
    /// `topic_not_found`, `partition_not_found`, `quota_exceeded`, and the errors of the timestamp lookup.
    pub(super) async fn resolve(&self, request: FetchRequest) -> Result<Target, Problem> {
        let cached = self.topics.get(&request.topic).await;
        self.resolve_in(cached, request).await
    }

    /// As [`resolve`](Self::resolve), with the answer of the topic cache.
    pub(super) async fn resolve_in(
        &self,
        cached: FoundTopic,
        mut request: FetchRequest,
    ) -> Result<Target, Problem> {
        let mut topic = self.refresh_if_outdated(cached?, &request).await?;
        if let FetchFrom::Timestamp(time) = request.from {
            let position = Box::pin(self.lookup(&mut request, &mut topic, time)).await?;
            request.from = FetchFrom::Offset(position.offset);
        }
        let quota = self.quotas.fetch_bytes_max(request.token.as_ref(), &topic)?;
        request.max_bytes = request.max_bytes.min(quota);
        Ok(Target::new(request, topic))
    }

    pub(super) async fn topic_of(&self, request: &FetchRequest) -> Result<Arc<Topic>, Problem> {
        let cached = self.topics.get(&request.topic).await?;
        self.refresh_if_outdated(cached, request).await
    }

    async fn refresh_if_outdated(&self, mut topic: Arc<Topic>, request: &FetchRequest) -> FoundTopic {
        if topic.check_partition(request.partition).is_err()
            || request.topic_id.is_some_and(|expected| expected != topic.id)
        {
            topic = self.topics.refresh(&request.topic).await?;
            topic.check_partition(request.partition)?;
        }
        Ok(topic)
    }

    /// Returns the offset at which the request starts, and the timestamp of its record.
    ///
    /// # Errors
    /// As for a fetch.
    pub fn position(&self, mut request: FetchRequest) -> BoxFuture<'_, Result<Position, Problem>> {
        Box::pin(async move {
            let mut topic = self.topic_of(&request).await?;
            if let FetchFrom::Timestamp(time) = request.from {
                return self.lookup(&mut request, &mut topic, time).await;
            }
            request.max_bytes = 1;

            let mut missing = MissingSlices::default();
            loop {
                let plan = self.plan(&request, &mut topic).await?;
                let on = TopicPartition { topic: plan.topic_id, partition: request.partition };
                match self.search(&plan, on, Timestamp::MIN, false).await {
                    Ok(found) => {
                        return Ok(Position {
                            offset: plan.start,
                            timestamp: found.and_then(|found| found.timestamp),
                        });
                    }
                    Err(ReadFailure::Missing(error)) if missing.needs_new_plan(&error) => {}
                    Err(failure) => return Err(failure.into_problem()),
                }
            }
        })
    }

    /// Returns the positions for several partitions of a topic, in the given order.
    ///
    /// # Errors
    /// As for a fetch.
    pub fn positions<'a>(
        &'a self,
        topic: &'a TopicName,
        topic_id: TopicId,
        partitions: Vec<PartitionIndex>,
        from: FetchFrom,
    ) -> BoxFuture<'a, Result<Vec<Position>, Problem>> {
        Box::pin(async move {
            let requests = partitions
                .into_iter()
                .map(|partition| FetchRequest::new(topic.clone(), Some(topic_id), partition, from));
            let positions = futures::stream::iter(requests).map(|request| self.position(request));
            positions.buffered(CONCURRENT_PARTITIONS).try_collect().await
        })
    }

    /// Finds the first record at or after a timestamp; if there is none, returns the high watermark.
    async fn lookup(
        &self,
        request: &mut FetchRequest,
        topic: &mut Arc<Topic>,
        time: Timestamp,
    ) -> Result<Position, Problem> {
        let mut missing = MissingSlices::default();
        let mut lookup = FetchRequest { from: FetchFrom::Timestamp(time), max_bytes: 1, ..request.clone() };
        for _ in 0..LOOKUP_PLANS_MAX {
            let plan = self.plan(&lookup, topic).await?;
            lookup.topic_id = Some(plan.topic_id);
            request.topic_id = Some(plan.topic_id);
            let on = TopicPartition { topic: plan.topic_id, partition: request.partition };
            match self.search(&plan, on, time, request.key.is_some()).await {
                Ok(Some(position)) => return Ok(position),
                Ok(None) => {}
                Err(ReadFailure::Missing(error)) if missing.needs_new_plan(&error) => continue,
                Err(failure) => return Err(failure.into_problem()),
            }
            let Some(end) = plan.slices.last().map(|slice| slice.end_offset) else {
                return Ok(Position { offset: plan.high_watermark, timestamp: None });
            };
            lookup.from = FetchFrom::Offset(end.min(plan.high_watermark));
            // The metadata node selects the first slice by timestamp. The following ones are searched in larger steps.
            lookup.max_bytes = limits::FETCH_BYTES_MAX;
        }
        let detail = format!(
            "no record at or after timestamp {time} found within {LOOKUP_PLANS_MAX} plans; \
             start from an offset instead"
        );
        Err(Problem::new(ErrorCode::Unavailable, detail))
    }

    /// Finds the first record at or after a timestamp in the slices of a plan.
    async fn search(
        &self,
        plan: &FetchPlan,
        on: TopicPartition,
        time: Timestamp,
        is_selective: bool,
    ) -> Result<Option<Position>, ReadFailure> {
        let reader = Reader::random(ReaderKind::of(plan, u64::MAX)).selective(is_selective);
        for slice in &plan.slices {
            let latest = append_time(slice).unwrap_or_else(|| max_timestamp(slice));
            if latest < time {
                continue;
            }
            if let Some((offset, timestamp)) =
                self.first_record(SliceSource::new(plan, slice), on, plan.start, time, reader).await?
            {
                return Ok(Some(Position { offset, timestamp: Some(timestamp) }));
            }
        }
        Ok(None)
    }

    /// Finds the first record of a slice at or after both a timestamp and an offset.
    async fn first_record(
        &self,
        source: SliceSource<'_>,
        on: TopicPartition,
        start: Offset,
        time: Timestamp,
        reader: Reader,
    ) -> Result<Option<(Offset, Timestamp)>, ReadFailure> {
        let slice = source.slice;
        let mut from = start.max(slice.base_offset);
        if let Some(append_time) = append_time(slice) {
            return Ok((from < slice.end_offset).then_some((from, append_time)));
        }
        // Usually, the first batch that is read has the record.
        let mut max_bytes = 1;
        while from < slice.end_offset {
            let read = self.read_slice(source, on, from, max_bytes, Some(time), reader).await?;
            max_bytes = SCAN_BYTES;
            for fetched in &read.batches {
                if !may_reach(fetched.batch.max_timestamp(), time) {
                    continue;
                }
                let damaged = |error: BatchError| damaged_records(on, fetched, &error);
                let found = with_records(|budget| -> Result<_, ReadFailure> {
                    let batch = fetched.batch.to_batch().map_err(damaged)?;
                    for record in budget.records(&batch).map_err(damaged)? {
                        let record = record.map_err(damaged)?;
                        let offset = Offset(fetched.base_offset.0 + u64::from(record.offset_delta));
                        if record.timestamp >= time && offset >= start {
                            return Ok(Some((offset, record.timestamp)));
                        }
                    }
                    Ok(None)
                })?;
                if found.is_some() {
                    return Ok(found);
                }
            }
            if let Some(damaged) = read.damage {
                return Err(damaged);
            }
            if read.next_offset <= from {
                break;
            }
            from = read.next_offset;
        }
        Ok(None)
    }
}

/// The largest timestamp of a slice; if it is unset, the time at which the slice was written.
pub(super) fn max_timestamp(slice: &PlannedSlice) -> Timestamp {
    if slice.max_timestamp >= Timestamp::EPOCH {
        return slice.max_timestamp;
    }
    // Manifest pages have no append times.
    slice.append_time.max(slice.segment.segment.time())
}
