//! Decides append units. Each unit is accepted or refused as a whole and independently of the others.
//!
//! The order of the checks determines the answer to a unit with several errors, so it is part of the contract:
//!
//! 1. transactional id and producer epoch: fencing takes precedence over everything else
//! 2. duplicate: a retry gets its first answer even if its topic was deleted (for Kafka, see `kafka_batch.rs`); a request
//!    that is too old to decide this is refused
//! 3. topic, routing, shape, bytes, mirror and `read.only`; the partition is in the open transaction; the named queue
//! 4. once key: a repeat gets the first answer; sequence gap; room for the unit and its stored reply
//! 5. conditions
//! 6. group: member, ownership, committed offsets
//! 7. queue: the leases of the acknowledged messages, and room for scheduled records
//! 8. the shares of the token
//! 9. no earlier message of its SQS message group was refused in the segment
//!
//! Nothing changes before all checks have passed; only accepted units are recorded.
//!
//! The session stores the outcomes of units, including the text of each refusal, and snapshots contain them. Nodes of
//! different versions must produce the same bytes, so **these texts must not change**. A new reason for a unit or
//! segment needs a new feature level.
//!
//! Design: `docs/dev/design/deduplication.md`, `docs/dev/design/append.md`.

use std::collections::BTreeMap;

use carnax_core::error_code::ErrorCode;
use carnax_core::id::TopicPartition;
use carnax_core::limits;
use carnax_core::offset::{ByteRange, Offset};
use carnax_core::problem::Problem;
use carnax_core::time::Timestamp;
use carnax_rpc::{AppendedSlice, BatchStamp, Condition, ConditionKind, UnitCommit, UnitOutcome, UnitSlice};

use super::State;
use super::message_group::RefusedGroups;
use super::topic::{as_text, condition_failed};
use super::transaction::TransactionalBatch;
use crate::deliberate_bugs::{self, DeliberateBug};
use crate::feature_level::FeatureLevel;
use crate::limit_share::Holding;
use crate::log::partition::NewSlice;
use crate::log::segment::{Moment, SegmentNumber};
use crate::producer::idempotency;
use crate::producer::kafka::Batch;
use crate::producer::remembered::{self, Remembered};

/// A segment whose units are being decided.
pub(super) struct PendingSegment {
    number: SegmentNumber,
    /// The time in its id.
    time: Timestamp,
    size: u32,
    /// Number of slices that refer to it so far.
    pub(super) live: u32,
    /// Byte ranges of accepted units: start → one past the end; never overlapping.
    claimed: BTreeMap<u64, u64>,
    refused_groups: RefusedGroups,
}

/// The decision on a unit that passed all checks.
enum Decision<'a> {
    Accept(Option<TransactionalBatch<'a>>),
    /// The unit was accepted before; contains the answer to the first request.
    Duplicate(UnitOutcome),
}

impl State {
    pub(super) fn decide_unit(
        &mut self,
        at: Moment,
        pending: &mut PendingSegment,
        sent: &UnitCommit,
    ) -> UnitOutcome {
        let keyed = self.keyed_message(at.level, sent, Some(pending.time));
        let unit = keyed.as_ref().unwrap_or(sent);
        let decision = self.check_unit(at, pending, unit).and_then(|decision| match decision {
            Decision::Accept(_) => pending.refused_groups.check(sent).map(|()| decision),
            Decision::Duplicate(_) => Ok(decision),
        });
        if decision.is_err() {
            pending.refused_groups.add(at.level, sent);
        }
        match decision {
            Ok(Decision::Accept(batch)) => {
                if let Some(settlement) = &unit.settlement {
                    self.note_letter_topic(at, settlement, &unit.slices);
                    let done = self.groups.queues.settle_unit(&self.topics, at, settlement, &unit.slices);
                    self.once_jobs_done(at, &settlement.queue, &done);
                }
                self.accept_unit(at, pending, unit, batch.as_ref())
            }
            Ok(Decision::Duplicate(outcome)) => outcome,
            // Nodes of version 0.4 store the same reply, and know no reasons.
            Err(problem) if at.level < FeatureLevel::STORED_REASONS => {
                UnitOutcome::Refused(problem.without_reason())
            }
            Err(problem) => UnitOutcome::Refused(problem),
        }
    }

    /// The first answer to a unit that would be decided as a duplicate.
    pub(crate) fn stored_outcome(&self, unit: &UnitCommit) -> Option<UnitOutcome> {
        self.check_transactional(unit, unit.transaction.as_ref()).ok()?;
        let keyed = self.feature_level().and_then(|level| self.keyed_message(level, unit, None));
        self.recall(keyed.as_ref().unwrap_or(unit), self.kafka_batch(unit)).ok()?
    }

    /// Runs checks 1 to 8 of the module documentation; changes nothing.
    fn check_unit<'a>(
        &self,
        at: Moment,
        pending: &PendingSegment,
        unit: &'a UnitCommit,
    ) -> Result<Decision<'a>, Problem> {
        check_stamps(at, unit)?;
        let transaction = unit.transaction.as_ref();
        let batch = self.check_transactional(unit, transaction)?;
        let kafka = self.kafka_batch(unit);
        if let Some(first) = self.recall(unit, kafka)? {
            return Ok(Decision::Duplicate(first));
        }
        self.check_arrival(at, unit)?;
        if let Some(stamp) = &unit.idempotency {
            idempotency::check_deadline(at.level, &stamp.key, at.time)?;
        }
        self.check_slices(pending, unit)?;
        self.check_mirrored(at, unit)?;
        if let Some(batch) = &batch {
            self.check_included(at, batch, unit.token.as_ref())?;
        }
        self.groups.queues.check_reader(&self.topics, unit)?;
        if let Some(first) = self.check_once(at, unit)? {
            return Ok(Decision::Duplicate(first));
        }
        self.check_sequence(at, unit, kafka)?;
        self.check_conditions(unit)?;
        if let Some(group) = &unit.group {
            self.check_group_is_here(group)?;
            self.groups.check_unit(&self.topics, group)?;
        }
        match &unit.settlement {
            // An abort could not take the acknowledgement back.
            Some(_) if transaction.is_some() => return Err(Problem::of(ErrorCode::InvalidValue)),
            Some(settlement) => {
                let queues = &self.groups.queues;
                queues.check_unit(settlement)?;
                if at.level >= FeatureLevel::QUEUES_OWN_LETTERS
                    && queues.misplaces_letters(&self.topics, settlement, &unit.slices)
                {
                    return Err(Problem::of(ErrorCode::LeaseLost));
                }
                if self.escapes_erasure(at, settlement, &unit.slices) {
                    return Err(Problem::of(ErrorCode::LeaseLost));
                }
            }
            None => {}
        }
        self.check_scheduled(unit)?;
        self.check_unit_shares(unit, kafka)?;
        Ok(Decision::Accept(batch))
    }

    /// Assigns offsets to a checked unit, moves its group offsets and records it.
    fn accept_unit(
        &mut self,
        at: Moment,
        pending: &mut PendingSegment,
        unit: &UnitCommit,
        batch: Option<&TransactionalBatch<'_>>,
    ) -> UnitOutcome {
        let range = batch.map(|batch| self.include_batch(at, batch));
        self.note_keys(at, unit);
        let slices = self.append_slices(at, pending, &unit.slices, range);
        self.add_scheduled(at, unit, &slices);
        if let Some(group) = &unit.group {
            self.groups.move_with_unit(at, group);
        }
        if let Some(settlement) = unit.settlement.as_ref().filter(|_| at.level >= FeatureLevel::JOB_IDENTITY)
        {
            self.groups.queues.link_copies(&self.topics, settlement, &unit.originals, &slices);
        }
        self.remember(at, unit, &slices);
        self.remember_once(at, unit, &slices);
        self.record_copy(at, unit);
        self.count_shares(unit.token.as_ref());
        UnitOutcome::Accepted { slices, append_time: at.time }
    }

    fn kafka_batch<'a>(&'a self, unit: &'a UnitCommit) -> Option<Batch<'a>> {
        let (stamp, slice) = batch_of(unit)?;
        // A query has a link at any level.
        let link = unit.link.filter(|_| self.feature_level() >= Some(FeatureLevel::BATCH_LINKS));
        Some(Batch { link, ..self.kafka_producers.look_up(stamp, slice) })
    }

    /// Checks 1 and 2: returns the first answer if the unit was accepted before.
    fn recall(&self, unit: &UnitCommit, kafka: Option<Batch<'_>>) -> Result<Option<UnitOutcome>, Problem> {
        if let Some(batch) = kafka {
            return self.recall_batch(batch);
        }
        match (&unit.producer, &unit.idempotency) {
            (Some(stamp), _) => self.producers.recall(stamp),
            (None, Some(stamp)) => self.keys.recall(stamp),
            (None, None) => Ok(None),
        }
    }

    /// Part of check 2: refuses a request with an idempotency key that reaches the log half a window after it reached
    /// its frontend. Its retry may have been accepted and forgotten. A retry that is sent within half a window is
    /// therefore safe, however long either of the two is delayed.
    fn check_arrival(&self, at: Moment, unit: &UnitCommit) -> Result<(), Problem> {
        let window = self.settings.typed.idempotency_window;
        let arrived = unit.idempotency.as_ref().and_then(|stamp| stamp.arrived);
        if arrived.is_none_or(|arrived| at.time.since(arrived) < window / 2) {
            return Ok(());
        }
        let detail = "the request was delayed for half the time for which idempotency keys are remembered (idempotency.window.ms): a \
                      retry may have been stored meanwhile; read before sending it again";
        Err(Problem::new(ErrorCode::Conflict, detail))
    }

    /// Check 3: topics, routing, shape and bytes.
    fn check_slices(&self, pending: &PendingSegment, unit: &UnitCommit) -> Result<(), Problem> {
        check_shape(unit)?;
        super::audit::check_writer(unit)?;
        for routing in &unit.routing {
            let topic = self.topics.of_unit(routing.topic)?;
            let count = topic.partition_count();
            if count != routing.partition_count {
                let detail = format_args!("topic {} has {count} partitions now: route again", topic.name);
                return Err(Problem::new(ErrorCode::StaleRouting, detail).with(|facts| {
                    facts.topic = Some(topic.name.to_string());
                    facts.partition_count = Some(count);
                    facts.expected = Some(routing.partition_count.to_string());
                    facts.actual = Some(count.to_string());
                }));
            }
        }
        for slice in &unit.slices {
            let topic = self.topics.of_unit(slice.topic)?;
            topic.check_open(pending.time)?;
            let partition = topic.partition(slice.partition)?;
            let end = partition.end.checked_add(u64::from(slice.records));
            if slice.records == 0 || end.is_none() {
                return Err(invalid("a slice has records, and its offsets fit 63 bits"));
            }
        }
        pending.check_bytes(&unit.slices)
    }

    /// Check 4: the sequence, and room for the unit and its stored reply.
    fn check_sequence(&self, at: Moment, unit: &UnitCommit, kafka: Option<Batch<'_>>) -> Result<(), Problem> {
        let settings = &self.settings.typed;
        if let Some(batch) = kafka {
            self.check_batch(at.level, batch)?;
            return self.check_slice_room(at, unit);
        }
        let freed = match (&unit.producer, &unit.idempotency) {
            (Some(stamp), _) => {
                self.producers.check_sequence(stamp, settings, at)?;
                self.producers.freed_by(stamp)
            }
            (None, Some(_)) => {
                self.keys.check_room(at.level, settings, at.time)?;
                0
            }
            (None, None) => return self.check_slice_room(at, unit),
        };
        self.check_slice_room(at, unit)?;
        let kept = self.producers.slices().saturating_add(self.keys.slices());
        remembered::check_room(kept, freed, unit.slices.len() as u64)
    }

    /// Check 5: all conditions. They may refer to partitions that the unit does not write to.
    fn check_conditions(&self, unit: &UnitCommit) -> Result<(), Problem> {
        for Condition { on, kind } in &unit.conditions {
            let topic = self.topics.of_unit(on.topic)?;
            let partition = topic.partition(on.partition)?;
            let (holds, expected, actual) = match kind {
                ConditionKind::ExpectedNextOffset(expected) => {
                    let actual = partition.end;
                    (*expected == actual, expected.to_string(), actual.to_string())
                }
                ConditionKind::FencingToken(expected) => {
                    let actual = partition.fencing_token.as_ref();
                    (actual == Some(expected), expected.to_string(), as_text(actual))
                }
            };
            if !holds && !deliberate_bugs::makes(DeliberateBug::SkipConditions) {
                return Err(condition_failed(&topic.name, on.partition, expected, actual));
            }
        }
        Ok(())
    }

    /// Stores the answer to an accepted unit for its retries.
    fn remember(&mut self, at: Moment, unit: &UnitCommit, slices: &[AppendedSlice]) {
        if let (Some((stamp, slice)), [appended]) = (batch_of(unit), slices) {
            let content = unit.link.map(|link| link.content);
            return self.kafka_producers.record(
                stamp,
                slice,
                content,
                appended.base_offset,
                &self.settings.typed,
                at,
            );
        }
        let reply = |body_hash| Remembered { body_hash, append_time: at.time, slices: slices.into() };
        match (&unit.producer, &unit.idempotency) {
            (Some(stamp), _) => {
                self.producers.record(stamp, reply(stamp.body_hash), at.time);
                self.shares.changed.insert(Holding::Producer(stamp.producer.clone()));
            }
            (None, Some(stamp)) => {
                self.keys.record(stamp, reply(stamp.body_hash));
                self.shares.changed.insert(Holding::Keys(stamp.principal.as_str().into()));
            }
            (None, None) => {}
        }
    }

    fn append_slices(
        &mut self,
        at: Moment,
        pending: &mut PendingSegment,
        slices: &[UnitSlice],
        range: Option<Offset>,
    ) -> Vec<AppendedSlice> {
        let mut appended = Vec::with_capacity(slices.len());
        for &UnitSlice { topic, partition, bytes, records, max_timestamp } in slices {
            let found = self.topics.get_mut(topic).expect("the topic was checked");
            self.tables.appended(found, at.time);
            let max_timestamp = if found.stamps_append_time() { at.time } else { max_timestamp };
            let found = found.partition_mut(partition).expect("the partition was checked");
            let narrow =
                |bytes: u64| u32::try_from(bytes).expect("the bytes were checked to lie in the object");
            let base_offset = found.end;
            let is_new = found.append(NewSlice {
                segment: pending.number,
                start: narrow(bytes.start),
                length: narrow(bytes.length),
                records,
                max_timestamp,
                range,
            });
            if is_new {
                pending.live = pending.live.saturating_add(1);
                self.topics.slice_count = self.topics.slice_count.saturating_add(1);
            }
            self.groups.queues.appended(&self.topics, at.time, TopicPartition { topic, partition });
            pending.claimed.insert(bytes.start, bytes.start.saturating_add(bytes.length));
            appended.push(AppendedSlice { topic, partition, base_offset, records });
        }
        appended
    }
}

impl PendingSegment {
    pub(super) fn new(number: SegmentNumber, time: Timestamp, size: u32) -> Self {
        Self {
            number,
            time,
            size,
            live: 0,
            claimed: BTreeMap::new(),
            refused_groups: RefusedGroups::default(),
        }
    }

    /// Checks that the bytes of a unit lie in the object and overlap neither each other nor those of accepted units.
    fn check_bytes(&self, slices: &[UnitSlice]) -> Result<(), Problem> {
        let mut own = Vec::new();
        for UnitSlice { bytes, .. } in slices {
            let end = bytes.end().filter(|end| *end <= u64::from(self.size) && bytes.length > 0);
            let end = end.ok_or_else(|| bad_bytes(*bytes, "lie outside the object or are none"))?;
            let before = self.claimed.range(..end).next_back();
            if before.is_some_and(|(_, claimed_end)| *claimed_end > bytes.start) {
                return Err(bad_bytes(*bytes, "belong to another unit"));
            }
            if slices.len() > 1 {
                own.push((bytes.start, end));
            }
        }
        own.sort_unstable();
        if own.windows(2).any(|pair| pair[0].1 > pair[1].0) {
            return Err(invalid("slices of a unit share bytes"));
        }
        Ok(())
    }
}

/// Checks the parts that identify a unit.
fn check_stamps(at: Moment, unit: &UnitCommit) -> Result<(), Problem> {
    let deduplicated = unit.producer.is_some() || unit.idempotency.is_some();
    let guaranteed = deduplicated || !unit.conditions.is_empty() || unit.group.is_some();
    if guaranteed && at.level < FeatureLevel::GUARANTEES {
        // The text is that of the first builds, which did not support these features.
        return Err(invalid(
            "producers, idempotency keys, conditions and group offsets are not supported at this feature level",
        ));
    }
    if unit.producer.is_some() && unit.idempotency.is_some() {
        return Err(invalid("a unit has a producer or an idempotency key, not both"));
    }
    if let Some(BatchStamp { producer, epoch, sequence }) = &unit.batch {
        let is_alone = !deduplicated && unit.slices.len() == 1;
        if !is_alone || producer.0 < 0 || *epoch < 0 || *sequence < 0 {
            return Err(invalid(
                "a unit with a batch of a Kafka producer has one slice and no other stamp, and its numbers are not negative",
            ));
        }
    }
    let principal = unit.idempotency.as_ref().map_or(0, |stamp| stamp.principal.len());
    at_most("bytes in the name of a principal", principal, limits::PRINCIPAL_BYTES_MAX)
}

/// The batch of a Kafka producer with its slice; the number of slices was [checked](check_stamps).
fn batch_of(unit: &UnitCommit) -> Option<(&BatchStamp, &UnitSlice)> {
    unit.batch.as_ref().zip(unit.slices.first())
}

/// Checks that do not depend on the state.
fn check_shape(unit: &UnitCommit) -> Result<(), Problem> {
    at_most("partitions of a unit", unit.slices.len(), limits::UNIT_PARTITIONS_MAX)?;
    at_most("routings of a unit", unit.routing.len(), limits::UNIT_PARTITIONS_MAX)?;
    at_most("conditions of a unit", unit.conditions.len(), limits::UNIT_CONDITIONS_MAX)?;
    let group_offsets = unit.group.as_ref().map_or(0, |group| group.offsets.len());
    at_most("group offsets of a unit", group_offsets, limits::GROUP_COMMIT_OFFSETS_MAX)?;
    at_most("originals of a unit", unit.originals.len(), limits::RECEIVE_MESSAGES_MAX as usize)?;
    let place = |slice: &UnitSlice| (slice.topic, slice.partition);
    if unit.slices.is_empty() || !unit.slices.is_sorted_by(|a, b| place(a) < place(b)) {
        return Err(invalid("a unit has slices, in order of topic and partition, one a partition"));
    }
    Ok(())
}

pub(super) fn at_most(what: &str, count: usize, max: usize) -> Result<(), Problem> {
    if count <= max {
        return Ok(());
    }
    let problem =
        Problem::new(ErrorCode::TooLarge, format_args!("{count} {what}, at most {max} are allowed"));
    Err(problem.with(|facts| facts.limit = Some(max as u64)))
}

pub(super) fn invalid(detail: impl std::fmt::Display) -> Problem {
    Problem::new(ErrorCode::InvalidValue, detail)
}

fn bad_bytes(bytes: ByteRange, why: &str) -> Problem {
    invalid(format_args!("bytes {bytes} {why}"))
}
