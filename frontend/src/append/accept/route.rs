//! Parses the records of an append to one topic and assigns them to partitions.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use carnax_core::error_code::ErrorCode;
use carnax_core::http::read_frames;
use carnax_core::id::{PartitionIndex, TopicId, TopicPartition};
use carnax_core::json_record::{Encoding, ParsedRecord};
use carnax_core::limits;
use carnax_core::metadata::{Routing, UnitCommit};
use carnax_core::partitioner::partition_of;
use carnax_core::problem::Problem;
use carnax_core::record::{Batch, BatchBuilder, BatchError, RecordRefused};
use carnax_core::segment::PartitionBatches;
use carnax_core::time::Timestamp;
use carnax_core::topic::TopicName;

use super::deduplication::Deduplication;
use super::timestamp::{RequestTime, check_batch_timestamps, check_timestamp};
use crate::append::accumulate::{Content, SharedRecords};
use crate::append::topic_batch_builder::{RoutedRecord, TopicBatchBuilder};
use crate::append::unit::Unit;
use crate::cpu_bound::{with_records, with_text};
use crate::json_body::{parse_json, parse_ndjson};
use crate::metadata_client::topics::Topic;

/// A partition count that no topic has. The state machine returns the stored response if the unit is a retry, and
/// rejects it otherwise.
///
/// Used if the name now refers to another topic than the client's id: the permissions were checked only for the name.
pub(super) const RETRIES_ONLY: u32 = 0;
/// Overhead of a batch with one record without headers: the batch header and the record's lengths and deltas.
const BATCH_OVERHEAD_BYTES: usize = 61 + 40;

#[derive(Debug)]
pub(crate) struct TopicAppend {
    pub(crate) topic: TopicName,
    /// The id that the client expects.
    pub(crate) topic_id: Option<TopicId>,
    /// The partition in the path, if any.
    pub(crate) partition: Option<PartitionIndex>,
    /// The partition count with which the client routed the records.
    pub(crate) partition_count: Option<u32>,
    pub(crate) body: AppendBody,
}

/// The request body.
#[derive(Debug)]
pub(crate) enum AppendBody {
    Json(Bytes, Encoding),
    Ndjson(Bytes, Encoding),
    /// Concatenated batches if the path contains a partition, otherwise a frame per partition.
    Batches(Bytes),
}

impl AppendBody {
    pub(super) fn length(&self) -> u64 {
        let (Self::Json(body, _) | Self::Ndjson(body, _) | Self::Batches(body)) = self;
        body.len() as u64
    }
}

impl TopicAppend {
    /// Parses and validates all records and assigns them to partitions.
    ///
    /// `spread` returns a random number for records without a key.
    pub(super) fn route(
        &self,
        topic: &Arc<Topic>,
        deduplication: &Deduplication,
        now: RequestTime,
        spread: impl FnOnce() -> u64,
    ) -> Result<Content, Problem> {
        // If the client's topic was replaced by another one, the request can only be answered if it is a retry.
        let topic_id = self.topic_id.unwrap_or(topic.id);
        let is_current = topic_id == topic.id;
        if !deduplication.is_some() {
            check_partition_count(topic, self.partition_count)?;
        }
        if let Some(partition) = self.partition.filter(|_| is_current) {
            topic.check_partition(partition)?;
        }
        let records = match &self.body {
            AppendBody::Json(body, encoding) => with_text(body, |body| parse_json(body, *encoding))?,
            AppendBody::Ndjson(body, encoding) => with_text(body, |body| parse_ndjson(body, *encoding))?,
            AppendBody::Batches(body) => {
                let batches = self.batches(topic, is_current, body, now.log_time)?;
                let parts = batches.into_iter().map(|(partition, batches)| PartitionBatches {
                    on: TopicPartition { topic: topic_id, partition },
                    batches,
                    encoded_by_frontend: false,
                });
                let count = if is_current { self.partition_count } else { Some(RETRIES_ONLY) };
                return Ok(unit(parts.collect(), topic_id, topic.quorum, count, deduplication));
            }
        };
        let mut keyed = false;
        let mut routed = Vec::with_capacity(records.len());
        for (index, record) in records.into_iter().enumerate() {
            let at_record = |problem: Problem| Problem {
                detail: format!("record {index}: {}", problem.detail),
                ..problem
            };
            if let Some(timestamp) = record.timestamp {
                check_timestamp(topic, format_args!("record {index}"), timestamp, now.log_time)?;
            }
            let record = self.route_record(topic, record, &mut keyed, now.default).map_err(at_record)?;
            if let Some(partition) = record.partition.filter(|_| is_current) {
                topic.check_partition(partition).map_err(at_record)?;
            }
            check_record(topic, &record).map_err(at_record)?;
            routed.push(record);
        }
        let partitions: BTreeSet<_> = routed.iter().filter_map(|record| record.partition).collect();
        if partitions.len() > limits::UNIT_PARTITIONS_MAX {
            return Err(too_many_partitions());
        }
        if !deduplication.is_some() {
            let topic = Arc::clone(topic);
            return Ok(Content::Shared(SharedRecords { topic, keyed, partitions, records: routed }));
        }
        let mut builder = TopicBatchBuilder::default();
        for partition in partitions {
            builder.reserve(topic, partition);
        }
        let mut spread = spread();
        for record in routed {
            builder.add(topic, &record, &mut spread);
        }
        let count = self.partition_count.or(keyed.then_some(topic.partition_count));
        let count = if is_current { count } else { Some(RETRIES_ONLY) };
        Ok(unit(builder.finish(topic_id), topic_id, topic.quorum, count, deduplication))
    }

    fn route_record(
        &self,
        topic: &Topic,
        record: ParsedRecord,
        keyed: &mut bool,
        now: Timestamp,
    ) -> Result<RoutedRecord, Problem> {
        let partition = match (self.partition, record.partition, &record.key) {
            (Some(path), Some(partition), _) if path != partition => {
                let detail = format!("partition {partition} does not match partition {path} in the path");
                return Err(Problem::new(ErrorCode::InvalidValue, detail));
            }
            (Some(partition), _, _) | (None, Some(partition), _) => Some(partition),
            (None, None, Some(key)) => {
                *keyed = true;
                Some(partition_of(key, topic.partition_count))
            }
            (None, None, None) => None,
        };
        let ParsedRecord { timestamp, key, value, headers, .. } = record;
        Ok(RoutedRecord { partition, timestamp: timestamp.unwrap_or(now), key, value, headers })
    }

    fn batches(
        &self,
        topic: &Topic,
        is_current: bool,
        body: &Bytes,
        log_time: Timestamp,
    ) -> Result<BTreeMap<PartitionIndex, Vec<Batch>>, Problem> {
        let mut parts = BTreeMap::new();
        match self.partition {
            Some(partition) => {
                parts.insert(partition, read_batches(partition, body)?);
            }
            None => {
                let frames =
                    read_frames(body.clone()).map_err(|error| Problem::new(ErrorCode::Malformed, error))?;
                for frame in frames {
                    if is_current {
                        topic.check_partition(frame.partition)?;
                    }
                    parts.insert(frame.partition, read_batches(frame.partition, &frame.batches)?);
                }
            }
        }
        for (partition, batches) in &parts {
            check_batches(topic, *partition, batches, log_time)?;
        }
        if parts.values().all(Vec::is_empty) {
            return Err(Problem::new(ErrorCode::InvalidValue, "append without records"));
        }
        Ok(parts)
    }
}

fn unit(
    parts: Vec<PartitionBatches>,
    topic: TopicId,
    quorum: bool,
    partition_count: Option<u32>,
    deduplication: &Deduplication,
) -> Content {
    let routing = partition_count.map(|partition_count| Routing { topic, partition_count });
    let commit = UnitCommit { routing: routing.into_iter().collect(), ..deduplication.commit() };
    Content::Unit(Box::new(Unit { parts, commit, quorum }))
}

/// Checks the partition count with which the client routed the records.
pub(super) fn check_partition_count(topic: &Topic, count: Option<u32>) -> Result<(), Problem> {
    let Some(count) = count.filter(|count| *count != topic.partition_count) else { return Ok(()) };
    let detail = format!(
        "stale partition count for topic {}: records routed with {count}, actual {}",
        topic.name, topic.partition_count
    );
    Err(Problem::new(ErrorCode::StaleRouting, detail).with(|facts| {
        facts.topic = Some(topic.name.to_string());
        facts.partition_count = Some(topic.partition_count);
    }))
}

/// Checks that a record fits into an empty batch of its topic, and that it has a key if the topic is compacted.
pub(super) fn check_record(topic: &Topic, record: &RoutedRecord) -> Result<(), Problem> {
    if topic.compacted && record.key.is_none() {
        return Err(no_key(topic));
    }
    let length = |bytes: &Option<Bytes>| bytes.as_ref().map_or(0, Bytes::len);
    if record.headers.is_empty()
        && length(&record.key) + length(&record.value) + BATCH_OVERHEAD_BYTES <= topic.message_bytes_max
    {
        return Ok(());
    }
    BatchBuilder::new(topic.message_bytes_max).push(&record.as_new()).map_err(|refused| match refused {
        RecordRefused::TooManyHeaders { .. } => Problem::new(ErrorCode::TooLarge, refused)
            .with(|facts| facts.limit = Some(limits::RECORD_HEADERS_MAX as u64)),
        RecordRefused::Full | RecordRefused::TooLong { .. } => too_long(topic, &refused.to_string()),
    })
}

fn too_long(topic: &Topic, subject: &str) -> Problem {
    let detail = format!(
        "{subject}: limit {} bytes per batch (max.message.bytes of topic {})",
        topic.message_bytes_max, topic.name
    );
    Problem::new(ErrorCode::TooLarge, detail).with(|facts| {
        facts.topic = Some(topic.name.to_string());
        facts.limit = Some(topic.message_bytes_max as u64);
    })
}

pub(super) fn too_many_partitions() -> Problem {
    let limit = limits::UNIT_PARTITIONS_MAX as u64;
    let detail = format!("too many partitions in one append: limit {limit}; send several requests");
    Problem::new(ErrorCode::TooLarge, detail).with(|facts| facts.limit = Some(limit))
}

/// Parses and verifies all batches of one partition.
pub(crate) fn read_batches(partition: PartitionIndex, body: &Bytes) -> Result<Vec<Batch>, Problem> {
    let mut rest = body.clone();
    let mut batches = Vec::new();
    let mut records: u32 = 0;
    loop {
        let at = body.len() - rest.len();
        let invalid_batch = |error: &BatchError| {
            let detail = format!("batch {} of partition {partition}, at byte {at}: {error}", batches.len());
            Problem::new(error.code(), detail).with(|facts| facts.partition = Some(partition))
        };
        let batch = match Batch::parse_next(&mut rest) {
            Ok(Some(batch)) => batch,
            Ok(None) => return Ok(batches),
            Err(error) => return Err(invalid_batch(&error)),
        };
        batch.verify().map_err(|error| invalid_batch(&error))?;
        // The record counts of small compressed batches can be huge.
        records = records.checked_add(batch.offset_count()).ok_or_else(|| {
            let detail = format!("too many records for partition {partition} in one append");
            Problem::new(ErrorCode::TooLarge, detail).with(|facts| facts.limit = Some(u32::MAX.into()))
        })?;
        batches.push(batch);
    }
}

/// Checks the batches of one partition against the topic configuration: size, timestamps and, for compacted topics,
/// keys.
pub(super) fn check_batches(
    topic: &Topic,
    partition: PartitionIndex,
    batches: &[Batch],
    log_time: Timestamp,
) -> Result<(), Problem> {
    for (index, batch) in batches.iter().enumerate() {
        let subject = format_args!("batch {index} of partition {partition}");
        check_batch_timestamps(topic, subject, batch, log_time)?;
    }
    let lengths = batches.iter().map(|batch| batch.bytes().len());
    match lengths.max().filter(|length| *length > topic.message_bytes_max) {
        Some(length) => Err(too_long(topic, &format!("batch of {length} bytes"))),
        None if topic.compacted => batches.iter().try_for_each(|batch| check_keys(topic, batch)),
        None => Ok(()),
    }
}

/// Checks that each record of a batch can be read and has a key.
fn check_keys(topic: &Topic, batch: &Batch) -> Result<(), Problem> {
    let invalid_batch = |error: BatchError| Problem::new(error.code(), error);
    with_records(|budget| {
        for record in budget.records(batch).map_err(invalid_batch)? {
            if record.map_err(invalid_batch)?.key.is_none() {
                return Err(no_key(topic));
            }
        }
        Ok(())
    })
}

/// The positions of the records without a key, counted over all batches. Ends at the first damaged record.
pub(super) fn records_without_key(batches: &[Batch]) -> Vec<i32> {
    let mut positions = Vec::new();
    let mut before = 0;
    for batch in batches {
        positions.extend(with_records(|budget| {
            let records = budget.records(batch).into_iter().flatten().map_while(Result::ok);
            let without_key = (before..).zip(records).filter(|(_, record)| record.key.is_none());
            without_key.map(|(position, _)| position).collect::<Vec<i32>>()
        }));
        before = before.saturating_add(i32::try_from(batch.offset_count()).unwrap_or(i32::MAX));
    }
    positions
}

fn no_key(topic: &Topic) -> Problem {
    let detail = format!("record without a key: required because topic {} is compacted", topic.name);
    Problem::new(ErrorCode::InvalidValue, detail).with(|facts| facts.topic = Some(topic.name.to_string()))
}
