//! Atomic appends to any number of topics and partitions, with conditions, group offsets and acknowledgements.

mod check;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use carnax_core::error_code::ErrorCode;
use carnax_core::http::{AppendCondition, AppendGroupOffsets, AppendPart};
use carnax_core::id::{MessageId, PartitionIndex, TopicId, TopicPartition};
use carnax_core::limits;
use carnax_core::name::GroupName;
use carnax_core::partitioner::partition_of;
use carnax_core::problem::Problem;
use carnax_core::segment::PartitionBatches;
use carnax_core::time::Timestamp;
use carnax_core::topic::TopicName;
use carnax_frontend_base::access::Caller;
use carnax_frontend_base::access::memory::PARSED_RECORD_BYTES;
use carnax_frontend_base::metadata_client::topics::{Topic, TopicsByName, resolved_topic};
use carnax_rpc::acl::{Operation, Resource};
use carnax_rpc::keys::KeyModulus;
use carnax_rpc::{Condition, ConditionKind, GroupOffset, GroupOffsets, Routing, UnitCommit, UnitSettlement};

use self::check::{check_conditions, check_group};
use super::batches::{SentBatches, ValidBatches, read_batches};
use super::deduplication::Deduplication;
use super::route::{RETRIES_ONLY, check_partition_count, check_record, too_many_partitions};
use super::timestamp::{RequestTime, check_timestamp};
use super::values::Values;
use crate::append::json_body::atomic::AtomicRecord;
use crate::append::json_body::{RequestRecord, ValueKind, located};
use crate::append::key_fit::key_moduli;
use crate::append::placement::{Placements, in_order_of_slices, keep_together};
use crate::append::topic_batch_builder::{RoutedRecord, TopicBatchBuilder};
use crate::append::unit::Unit;

/// An atomic append, validated as far as possible without topic metadata.
#[derive(Debug)]
pub struct AtomicAppend {
    records: AtomicRecords,
    conditions: Vec<AppendCondition>,
    group: Option<AppendGroupOffsets>,
    settlement: Option<UnitSettlement>,
    with_ids: bool,
    originals: Vec<Option<MessageId>>,
    reader: Option<GroupName>,
}

#[derive(Debug)]
enum AtomicRecords {
    Records(Vec<AtomicRecord>),
    Batches(Vec<(AppendPart, ValidBatches)>),
}

/// The batches of a unit, and the partition count with which the keyed records of each topic were routed.
struct RoutedBatches {
    parts: Vec<PartitionBatches>,
    partition_counts: BTreeMap<TopicId, u32>,
    /// The partition of each record, if they were kept together.
    placed: Vec<TopicPartition>,
    moduli: BTreeMap<TopicId, KeyModulus>,
}

impl AtomicAppend {
    /// # Errors
    /// `invalid_value`, `too_large`.
    pub fn of_records(
        records: Vec<AtomicRecord>,
        conditions: Vec<AppendCondition>,
        group: Option<AppendGroupOffsets>,
    ) -> Result<Self, Problem> {
        let topics: BTreeSet<&TopicName> = records.iter().map(|record| &record.topic).collect();
        if topics.len() > limits::UNIT_PARTITIONS_MAX {
            return Err(too_many_partitions());
        }
        Self::new(AtomicRecords::Records(records), conditions, group)
    }

    /// # Errors
    /// `invalid_value`, `too_large`, and the errors of invalid batches.
    pub fn of_batches(
        parts: Vec<(AppendPart, Bytes)>,
        conditions: Vec<AppendCondition>,
        group: Option<AppendGroupOffsets>,
    ) -> Result<Self, Problem> {
        if parts.len() > limits::UNIT_PARTITIONS_MAX {
            return Err(too_many_partitions());
        }
        let sent = |(part, bytes): &(AppendPart, Bytes)| SentBatches {
            partition: part.partition,
            bytes: bytes.clone(),
            lists_missing_keys: false,
        };
        let results = read_batches(&parts.iter().map(sent).collect::<Vec<_>>());
        let mut seen = BTreeSet::new();
        let mut read = Vec::with_capacity(parts.len());
        for ((part, _), result) in parts.into_iter().zip(results) {
            let at_part = |problem| in_partition(problem, &part.topic, part.partition);
            let valid = result.map_err(at_part)?;
            if valid.batches.is_empty() {
                return Err(at_part(invalid("part without batches")));
            }
            if !seen.insert((part.topic.clone(), part.partition)) {
                return Err(at_part(invalid("duplicate part for a partition")));
            }
            read.push((part, valid));
        }
        Self::new(AtomicRecords::Batches(read), conditions, group)
    }

    fn new(
        records: AtomicRecords,
        conditions: Vec<AppendCondition>,
        group: Option<AppendGroupOffsets>,
    ) -> Result<Self, Problem> {
        let is_empty = match &records {
            AtomicRecords::Records(records) => records.is_empty(),
            AtomicRecords::Batches(parts) => parts.is_empty(),
        };
        if is_empty {
            return Err(invalid(
                "append without records: to commit only offsets, use POST /v1/groups/{group}/offsets; only `ack` \
                 needs no records, in a request without conditions, a group or a producer id",
            ));
        }
        check_conditions(&conditions)?;
        group.as_ref().map_or(Ok(()), check_group)?;
        Ok(Self {
            records,
            conditions,
            group,
            settlement: None,
            with_ids: false,
            originals: Vec::new(),
            reader: None,
        })
    }

    /// The same append, which also acknowledges messages of a queue.
    pub fn acknowledging(self, settlement: Option<UnitSettlement>) -> Self {
        Self { settlement, ..self }
    }

    /// The same append, whose records are dead letters or come from them. `originals` has the message that has died for each
    /// record.
    pub fn copying(self, originals: Vec<Option<MessageId>>) -> Self {
        Self { with_ids: !originals.is_empty(), originals, ..self }
    }

    /// Lets the append fail unless a queue reads all its topics.
    pub fn require_reader(&mut self, queue: GroupName) {
        self.reader = Some(queue);
    }

    /// Prepares for a response with the id of each record. `None` for batches, whose client knows their partitions.
    pub fn want_ids(&mut self) -> Option<Placements> {
        let AtomicRecords::Records(records) = &self.records else { return None };
        self.with_ids = true;
        let mut placements = Placements::default();
        records.iter().for_each(|atomic| placements.add(&atomic.topic, None, &atomic.record));
        Some(placements)
    }

    /// All topics in the request, with the ids that the client expects.
    pub(super) fn topics(&self) -> Box<dyn Iterator<Item = (&TopicName, Option<TopicId>)> + Send + '_> {
        let conditions = self.conditions.iter().map(|condition| (&condition.topic, condition.topic_id));
        let offsets = self.group.iter().flat_map(|group| &group.offsets);
        let others = conditions.chain(offsets.map(|offset| (&offset.topic, offset.topic_id)));
        match &self.records {
            AtomicRecords::Records(records) => {
                Box::new(others.chain(records.iter().map(|record| (&record.topic, record.topic_id))))
            }
            AtomicRecords::Batches(parts) => {
                Box::new(others.chain(parts.iter().map(|(part, _)| (&part.topic, part.topic_id))))
            }
        }
    }

    /// Bytes per topic: the keys, values and headers of records, or the batches.
    pub(super) fn bytes_by_topic(&self) -> BTreeMap<&TopicName, u64> {
        let mut sums = BTreeMap::new();
        let mut add = |topic, bytes: usize| *sums.entry(topic).or_insert(0) += bytes as u64;
        match &self.records {
            AtomicRecords::Records(records) => {
                records.iter().for_each(|AtomicRecord { topic, record, .. }| add(topic, record.bytes()));
            }
            AtomicRecords::Batches(parts) => {
                for (part, valid) in parts {
                    add(&part.topic, valid.batches.iter().map(|batch| batch.bytes().len()).sum());
                }
            }
        }
        sums
    }

    /// The memory that it needs beyond the bytes of its records.
    pub fn extra_memory(&self) -> usize {
        let others = self.conditions.len() + self.group.as_ref().map_or(0, |group| group.offsets.len());
        let records = match &self.records {
            AtomicRecords::Records(records) => records.len() * PARSED_RECORD_BYTES,
            AtomicRecords::Batches(parts) => parts.iter().map(|(_, valid)| valid.extra_memory(0)).sum(),
        };
        let acknowledged = self.settlement.as_ref().map_or(0, |settlement| settlement.acknowledged.len());
        records + (others + acknowledged) * PARSED_RECORD_BYTES
    }

    /// The bytes that [`route`](Self::route) encodes.
    pub(super) fn encoded_bytes(&self) -> usize {
        match &self.records {
            AtomicRecords::Records(records) => {
                records.iter().map(|atomic| PARSED_RECORD_BYTES + atomic.record.bytes()).sum()
            }
            AtomicRecords::Batches(_) => 0,
        }
    }

    /// Whether a schema encodes any of its values.
    pub(super) fn needs_encoding(&self) -> bool {
        let AtomicRecords::Records(records) = &self.records else { return false };
        records.iter().any(|atomic| atomic.record.kind == ValueKind::ToEncode)
    }

    /// The queue whose messages are acknowledged.
    pub fn queue(&self) -> Option<&GroupName> {
        self.settlement.as_ref().map(|settlement| &settlement.queue)
    }

    /// Checks the caller's permissions for all parts.
    ///
    /// # Errors
    /// `forbidden`.
    pub fn check_access(&self, caller: &Caller) -> Result<(), Problem> {
        let written: BTreeSet<&TopicName> = match &self.records {
            AtomicRecords::Records(records) => records.iter().map(|record| &record.topic).collect(),
            AtomicRecords::Batches(parts) => parts.iter().map(|(part, _)| &part.topic).collect(),
        };
        let check = |operation, topic: &TopicName| caller.check(operation, Resource::Topic(topic.as_str()));
        written.into_iter().try_for_each(|topic| check(Operation::Write, topic))?;
        self.conditions.iter().try_for_each(|condition| check(Operation::Describe, &condition.topic))?;
        self.queue()
            .map_or(Ok(()), |queue| caller.check(Operation::Read, Resource::Group(queue.as_str())))?;
        let Some(group) = &self.group else { return Ok(()) };
        caller.check(Operation::Read, Resource::Group(group.group.as_str()))?;
        group.offsets.iter().try_for_each(|offset| check(Operation::Read, &offset.topic))
    }

    /// Assigns the records to partitions; `spread` returns a random number for records without a key.
    pub(super) fn route(
        &self,
        topics: &TopicsByName,
        deduplication: &Deduplication,
        now: RequestTime,
        spread: impl FnOnce() -> u64,
    ) -> Result<Unit, Problem> {
        let routed = match &self.records {
            AtomicRecords::Records(records) => route_records(records, topics, now, spread(), self.with_ids)?,
            AtomicRecords::Batches(parts) => route_batches(parts, topics, deduplication, now.log_time)?,
        };
        let RoutedBatches { mut parts, mut partition_counts, placed, moduli } = routed;
        if parts.len() > limits::UNIT_PARTITIONS_MAX {
            return Err(too_many_partitions());
        }
        parts.sort_unstable_by_key(|part| part.on);
        for (name, id) in self.topics() {
            if let Some(id) = id.filter(|id| resolved_topic(topics, name).is_ok_and(|topic| topic.id != *id))
            {
                partition_counts.insert(id, RETRIES_ONLY);
            }
        }
        let routing =
            partition_counts.into_iter().map(|(topic, partition_count)| Routing { topic, partition_count });
        let commit = UnitCommit {
            routing: routing.collect(),
            conditions: self.route_conditions(topics)?,
            group: self.route_group(topics)?,
            settlement: self.settlement.clone(),
            originals: in_order_of_slices(&placed, &self.originals),
            queue: self.reader.clone(),
            key_moduli: key_moduli(moduli.into_values()),
            ..deduplication.commit()
        };
        let with_quorum: BTreeSet<TopicId> =
            topics.values().filter(|topic| topic.quorum).map(|topic| topic.id).collect();
        let quorum = parts.iter().all(|part| with_quorum.contains(&part.on.topic));
        let unit = Unit { parts, commit, quorum, has_delivery_times: self.has_delivery_times() };
        if !unit.fits_a_segment() {
            let limit = limits::UNIT_COMMIT_BYTES_MAX as u64;
            let bytes = unit.commit_bytes();
            let detail = format!(
                "append metadata too large: {bytes} bytes, limit {limit}; \
                 reduce partitions, conditions, group offsets or receipts"
            );
            return Err(Problem::new(ErrorCode::TooLarge, detail).with(|facts| facts.limit = Some(limit)));
        }
        Ok(unit)
    }

    /// The delivery times of dead letters have passed, and must not be refused.
    fn has_delivery_times(&self) -> bool {
        match &self.records {
            AtomicRecords::Records(records) => records.iter().any(|AtomicRecord { record, .. }| {
                record.kind != ValueKind::DeadLetter && record.headers.has_delivery_time()
            }),
            AtomicRecords::Batches(parts) => parts.iter().any(|(_, valid)| valid.has_delivery_times),
        }
    }

    fn route_conditions(&self, topics: &TopicsByName) -> Result<Vec<Condition>, Problem> {
        let mut routed = Vec::with_capacity(self.conditions.len());
        for condition in &self.conditions {
            let on = resolve_partition(topics, &condition.topic, condition.topic_id, condition.partition)?;
            let offset = condition.expected_next_offset.map(ConditionKind::ExpectedNextOffset);
            let token = condition.fencing_token.clone().map(ConditionKind::FencingToken);
            routed.extend(offset.into_iter().chain(token).map(|kind| Condition { on, kind }));
        }
        Ok(routed)
    }

    fn route_group(&self, topics: &TopicsByName) -> Result<Option<GroupOffsets>, Problem> {
        let Some(group) = &self.group else { return Ok(None) };
        let mut offsets = Vec::with_capacity(group.offsets.len());
        for offset in &group.offsets {
            let on = resolve_partition(topics, &offset.topic, offset.topic_id, offset.partition)?;
            offsets.push(GroupOffset { on, from: offset.from, to: offset.to });
        }
        let member = group.member.clone().zip(group.epoch);
        Ok(Some(GroupOffsets { group: group.group.clone(), member, offsets }))
    }
}

/// Checks that a topic accepts a record without a timestamp.
pub fn check_unrouted(topic: &Topic, record: &RequestRecord) -> Result<(), Problem> {
    let RequestRecord { partition, key, value, headers, kind, .. } = record;
    partition.map_or(Ok(()), |partition| topic.check_partition(partition))?;
    let mut record = RoutedRecord {
        partition: *partition,
        timestamp: Timestamp::EPOCH,
        key: key.clone(),
        value: value.clone(),
        headers: headers.clone(),
    };
    Values::default().prepare(topic, *kind, &mut record)?;
    check_record(topic, &record)
}

fn route_records(
    records: &[AtomicRecord],
    topics: &TopicsByName,
    now: RequestTime,
    mut spread: u64,
    with_ids: bool,
) -> Result<RoutedBatches, Problem> {
    let mut builders: BTreeMap<TopicId, TopicBatchBuilder> = BTreeMap::new();
    let mut partition_counts = BTreeMap::new();
    let mut reserved = 0;
    let mut values = Values::default();
    let mut routed = Vec::with_capacity(records.len());
    for (index, AtomicRecord { topic, topic_id, record }) in records.iter().enumerate() {
        let at_record = |problem| located("record", index, problem);
        let topic = resolved_topic(topics, topic)?;
        if let Some(timestamp) = record.timestamp {
            check_timestamp(topic, format_args!("record {index}"), timestamp, now.log_time)?;
        }
        let topic_id = topic_id.unwrap_or(topic.id);
        let partition = match (record.partition, &record.key) {
            (Some(partition), _) => Some(partition),
            (None, Some(key)) => {
                partition_counts.insert(topic_id, topic.partition_count);
                Some(partition_of(key, topic.partition_count))
            }
            (None, None) => None,
        };
        if let Some(partition) = partition {
            check_partition(topic, topic_id, partition).map_err(at_record)?;
        }
        let kind = record.kind;
        let mut record = RoutedRecord {
            partition,
            timestamp: record.timestamp.unwrap_or(now.default),
            key: record.key.clone(),
            value: record.value.clone(),
            headers: record.headers.clone(),
        };
        values.prepare(topic, kind, &mut record).map_err(at_record)?;
        check_record(topic, &record).map_err(at_record)?;
        let builder = builders.entry(topic_id).or_default();
        reserved += usize::from(partition.is_some_and(|partition| builder.reserve(topic, partition)));
        if reserved > limits::UNIT_PARTITIONS_MAX {
            return Err(too_many_partitions());
        }
        routed.push((topic_id, topic, record));
    }
    let mut placed = Vec::new();
    if with_ids {
        let mut by_topic: BTreeMap<TopicId, (&Topic, Vec<&mut RoutedRecord>)> = BTreeMap::new();
        for (topic_id, topic, record) in &mut routed {
            by_topic.entry(*topic_id).or_insert((&***topic, Vec::new())).1.push(record);
        }
        by_topic.into_values().for_each(|(topic, records)| keep_together(topic, records, spread));
        let partitions = routed.iter().filter_map(|(topic, _, record)| Some((*topic, record.partition?)));
        placed.extend(partitions.map(|(topic, partition)| TopicPartition { topic, partition }));
    }
    let unreserved = (limits::UNIT_PARTITIONS_MAX - reserved) / builders.len().max(1);
    builders.values_mut().for_each(|builder| builder.limit_unreserved(unreserved));
    for (topic_id, topic, record) in &routed {
        builders.entry(*topic_id).or_default().add(topic, record, &mut spread);
    }
    let moduli = builders.iter().map(|(topic, builder)| (*topic, builder.key_modulus())).collect();
    let parts = builders.into_iter().flat_map(|(topic, builder)| builder.finish(topic)).collect();
    Ok(RoutedBatches { parts, partition_counts, placed, moduli })
}

fn route_batches(
    parts: &[(AppendPart, ValidBatches)],
    topics: &TopicsByName,
    deduplication: &Deduplication,
    log_time: Timestamp,
) -> Result<RoutedBatches, Problem> {
    let mut routed = Vec::with_capacity(parts.len());
    let mut partition_counts = BTreeMap::new();
    let mut moduli = BTreeMap::new();
    for (part, valid) in parts {
        let topic = resolved_topic(topics, &part.topic)?;
        let on = resolve_partition(topics, &part.topic, part.topic_id, part.partition)?;
        if !deduplication.is_some() {
            check_partition_count(topic, part.partition_count)?;
        }
        if let Some(count) = part.partition_count
            && partition_counts.insert(on.topic, count).is_some_and(|other| other != count)
        {
            let problem = invalid("different partition_count values for one topic");
            return Err(problem.with(|facts| facts.topic = Some(part.topic.to_string())));
        }
        valid.check(topic, log_time)?;
        let modulus = moduli.entry(on.topic).or_insert(KeyModulus::NO_KEYS);
        *modulus = modulus.and(valid.key_modulus(topic));
        routed.push(PartitionBatches { on, batches: valid.batches.clone(), encoded_by_frontend: false });
    }
    Ok(RoutedBatches { parts: routed, partition_counts, placed: Vec::new(), moduli })
}

/// The partition, with the topic id that the client expects or the current one.
fn resolve_partition(
    topics: &TopicsByName,
    name: &TopicName,
    id: Option<TopicId>,
    partition: PartitionIndex,
) -> Result<TopicPartition, Problem> {
    let topic = resolved_topic(topics, name)?;
    let id = id.unwrap_or(topic.id);
    check_partition(topic, id, partition)?;
    Ok(TopicPartition { topic: id, partition })
}

/// Checks that the partition exists. For the id of a deleted topic, the number of partitions is unknown and not
/// checked.
fn check_partition(topic: &Topic, id: TopicId, partition: PartitionIndex) -> Result<(), Problem> {
    if id == topic.id { topic.check_partition(partition) } else { Ok(()) }
}

fn in_partition(problem: Problem, topic: &TopicName, partition: PartitionIndex) -> Problem {
    problem.with(|facts| {
        facts.topic = Some(topic.to_string());
        facts.partition = Some(partition);
    })
}

fn invalid(detail: &str) -> Problem {
    Problem::new(ErrorCode::InvalidValue, detail)
}
