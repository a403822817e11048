//! The open segment, which collects units until it is closed.

use std::collections::BTreeMap;
use std::time::Duration;

use carnax_core::id::{PartitionIndex, TopicId, TopicPartition};
use carnax_core::limits;
use carnax_core::name::ProducerId;
use carnax_core::record::BATCH_HEADER_BYTES;
use carnax_core::segment::PartitionBatches;
use carnax_frontend_base::config::OPEN_SEGMENT_BYTES_MAX;
use carnax_rpc::{Routing, UnitCommit};

use super::acknowledge::{RecordRange, UnitAck, WaitingRequest};
use super::key_fit::key_moduli;
use super::subjects::Subjects;
use super::submission::{BATCH_FOOTER_BYTES, Content, SharedRecords, Submission};
use super::topic_batch_builder::TopicBatchBuilder;
use super::unit::{SLICE_COMMIT_BYTES, UNIT_COMMIT_BYTES, Unit};
use super::writer::{Feedback, Sending};

const OPEN_BATCHES_MAX: usize = limits::SEGMENT_BATCHES_MAX / 2;
/// Upper bound of the size of an object without batches.
const EMPTY_OBJECT_BYTES: u64 = 32;

/// What the flush policy needs to know of an open segment.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct SegmentSummary {
    /// The arrival of its first append.
    pub(crate) opened_at: Duration,
    pub(crate) bytes: u64,
    /// Whether its part of the commit command has no room for another unit.
    pub(crate) is_at_commit_limit: bool,
    /// The strongest dependence of one of its writers on responses.
    pub(crate) feedback: Feedback,
    /// Whether all its appends were sent before earlier responses.
    pub(crate) is_pipelined: bool,
    /// Upper bound of the bytes for `quorum` topics from writers that wait for their responses.
    pub(crate) awaited_bytes: u64,
}

/// The segment to which units are added.
#[derive(Debug)]
pub(crate) struct OpenSegment {
    /// Selects the partitions for records without a key.
    spread: u64,
    units: Vec<OpenUnit>,
    /// Positions of the units for shared batches, by topic, partition count and maximum batch size: the metadata with
    /// which their records were routed and validated.
    shared: BTreeMap<(TopicId, u32, usize), usize>,
    summary: SegmentSummary,
    /// Complete batches, without the shared ones.
    batches: usize,
    /// Partitions of shared batches.
    shared_batches: usize,
    commit_bytes: usize,
    subjects: Subjects,
}

/// A closed segment: its units, and the requests that wait for each of them, in the same order.
#[derive(Debug)]
pub(crate) struct ClosedSegment {
    pub(crate) units: Vec<UnitContent>,
    pub(crate) acks: Vec<UnitAck>,
    pub(crate) subjects: Subjects,
    /// Upper bound of the size of its units in the commit command.
    pub(crate) commit_bytes: usize,
}

/// A unit to be sealed.
#[derive(Debug)]
pub(crate) struct UnitContent {
    /// The commit of the unit, without slices.
    pub(crate) commit: UnitCommit,
    batches: UnitBatches,
}

#[derive(Debug)]
enum UnitBatches {
    Complete(Vec<PartitionBatches>),
    Shared(TopicId, TopicBatchBuilder),
}

#[derive(Debug)]
struct OpenUnit {
    content: UnitContent,
    ack: UnitAck,
}

impl OpenSegment {
    pub(crate) fn new(spread: u64) -> Self {
        Self {
            spread,
            units: Vec::new(),
            shared: BTreeMap::new(),
            summary: SegmentSummary::default(),
            batches: 0,
            shared_batches: 0,
            commit_bytes: 0,
            subjects: Subjects::default(),
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.units.is_empty()
    }

    /// The size of the object; an upper bound for small segments.
    fn object_bytes(&self) -> u64 {
        let headers = (self.shared_batches * BATCH_HEADER_BYTES) as u64;
        let footer = (self.batches + self.shared_batches) as u64 * BATCH_FOOTER_BYTES;
        EMPTY_OBJECT_BYTES + self.summary.bytes + headers + footer
    }

    /// Upper bound of the size of a small object with further submissions.
    pub(crate) fn object_bytes_with(&self, submissions: &[Submission]) -> u64 {
        self.object_bytes()
            + submissions.iter().map(|submission| submission.content.object_bytes_max()).sum::<u64>()
    }

    pub(crate) fn subjects(&self) -> &Subjects {
        &self.subjects
    }

    pub(crate) fn summary(&self) -> SegmentSummary {
        self.summary
    }

    /// Whether the segment stays within its limits with these submissions. An empty segment always has room.
    pub(crate) fn has_room_for(&self, submissions: &[Submission]) -> bool {
        let added: usize = submissions.iter().map(|submission| submission.content.commit_bytes_max()).sum();
        let batches: usize = submissions.iter().map(|submission| submission.content.batches()).sum();
        self.is_empty()
            || (self.commit_bytes + added <= limits::SEGMENT_COMMIT_BYTES_MAX
                && self.summary.bytes < OPEN_SEGMENT_BYTES_MAX
                && self.batches + batches <= OPEN_BATCHES_MAX
                && self.units.len() + submissions.len() <= limits::SEGMENT_UNITS_MAX)
    }

    /// Adds a submission as a separate unit or to a shared one.
    pub(crate) fn push(&mut self, submission: Submission, now: Duration) {
        let Submission { content, reply, memory, token, cause, request } = submission;
        if self.is_empty() {
            self.summary = SegmentSummary { opened_at: now, is_pipelined: true, ..SegmentSummary::default() };
        }
        self.summary.feedback = self.summary.feedback.max(request.feedback);
        self.summary.is_pipelined &= request.sending != Sending::Waits;
        if content.has_quorum() && request.sending != Sending::Continues {
            self.summary.awaited_bytes += content.object_bytes_max();
        }

        self.subjects.add(&content);
        let (position, ranges) = match content {
            Content::Unit(mut unit) => {
                unit.commit.token.clone_from(&token);
                self.push_unit(*unit)
            }
            Content::Shared(records) => self.push_shared(records),
        };
        self.summary.is_at_commit_limit = self.units.len() >= limits::SEGMENT_UNITS_MAX
            || self.commit_bytes + UNIT_COMMIT_BYTES + SLICE_COMMIT_BYTES > limits::SEGMENT_COMMIT_BYTES_MAX;

        let budget_wait = Duration::ZERO;
        let waiting =
            WaitingRequest { reply, request, ranges, memory, token, cause, joined: now, budget_wait };
        self.units[position].ack.requests.push(waiting);
    }

    /// Notes in each request how long it has waited for the PUT budget, which kept the segment open until then.
    pub(crate) fn note_budget_wait(&mut self, until: Duration) {
        for request in self.units.iter_mut().flat_map(|unit| &mut unit.ack.requests) {
            request.budget_wait = until.saturating_sub(request.joined);
        }
    }

    /// Closes the segment. Shared batches are completed when it is sealed.
    pub(crate) fn close(self) -> ClosedSegment {
        let units = sort_by_sequence(self.units);
        let (units, acks) = units.into_iter().map(|unit| (unit.content, unit.ack)).unzip();
        ClosedSegment { units, acks, subjects: self.subjects, commit_bytes: self.commit_bytes }
    }

    fn push_unit(&mut self, unit: Unit) -> (usize, Vec<RecordRange>) {
        let ranges = unit.record_ranges();
        self.summary.bytes += unit.bytes();
        self.batches += unit.batches();
        self.commit_bytes += unit.commit_bytes();
        let Unit { parts, commit, .. } = unit;
        let ack = UnitAck { is_one_request: true, producer: commit.producer.clone(), requests: Vec::new() };
        let content = UnitContent { commit, batches: UnitBatches::Complete(parts) };
        self.units.push(OpenUnit { content, ack });
        (self.units.len() - 1, ranges)
    }

    fn push_shared(&mut self, shared: SharedRecords) -> (usize, Vec<RecordRange>) {
        let SharedRecords { topic, keyed, partitions, records, _memory } = shared;
        let key = (topic.id, topic.partition_count, topic.message_bytes_max);
        let has_room = |position: &usize| match &self.units[*position].content.batches {
            UnitBatches::Shared(_, builder) => builder.has_room_for(&partitions),
            UnitBatches::Complete(_) => false,
        };
        let position = match self.shared.get(&key).copied().filter(has_room) {
            Some(position) => position,
            None => {
                self.commit_bytes += UNIT_COMMIT_BYTES;
                self.units.push(OpenUnit::shared(topic.id));
                self.shared.insert(key, self.units.len() - 1);
                self.units.len() - 1
            }
        };
        let UnitContent { commit, batches, .. } = &mut self.units[position].content;
        let UnitBatches::Shared(_, builder) = batches else {
            unreachable!("`shared` contains only positions of shared units");
        };
        if keyed && commit.routing.is_empty() {
            commit.routing.push(Routing { topic: topic.id, partition_count: topic.partition_count });
        }
        for partition in partitions {
            builder.reserve(&topic, partition);
        }
        let mut ranges: BTreeMap<PartitionIndex, RecordRange> = BTreeMap::new();
        for record in records {
            let added = builder.add(&topic, &record, &mut self.spread);
            self.summary.bytes += added.bytes;
            let on = TopicPartition { topic: topic.id, partition: added.partition };
            let range =
                ranges.entry(added.partition).or_insert(RecordRange { on, start: added.start, count: 0 });
            range.count += 1;
            if added.start == 0 {
                self.shared_batches += 1;
                self.commit_bytes += SLICE_COMMIT_BYTES;
            }
        }
        (position, ranges.into_values().collect())
    }
}

impl OpenUnit {
    fn shared(topic: TopicId) -> Self {
        let batches = UnitBatches::Shared(topic, TopicBatchBuilder::default());
        Self {
            content: UnitContent { commit: UnitCommit::default(), batches },
            ack: UnitAck { is_one_request: false, producer: None, requests: Vec::new() },
        }
    }
}

impl UnitContent {
    /// Completes the batches and returns them with the commit, which still has no slices.
    pub(crate) fn finish(self) -> (UnitCommit, Vec<PartitionBatches>) {
        match self.batches {
            UnitBatches::Complete(parts) => (self.commit, parts),
            UnitBatches::Shared(topic, builder) => {
                let commit = UnitCommit { key_moduli: key_moduli([builder.key_modulus()]), ..self.commit };
                (commit, builder.finish(topic))
            }
        }
    }
}

/// Sorts the units of each producer epoch by sequence, within the positions that they occupy. Other units are not
/// moved.
fn sort_by_sequence(units: Vec<OpenUnit>) -> Vec<OpenUnit> {
    let mut by_producer: BTreeMap<(ProducerId, u32), Vec<(u128, usize)>> = BTreeMap::new();
    for (position, unit) in units.iter().enumerate() {
        if let Some(stamp) = &unit.content.commit.producer {
            let units = by_producer.entry((stamp.producer.clone(), stamp.epoch)).or_default();
            units.push((stamp.sequence, position));
        }
    }
    let mut order: Vec<usize> = (0..units.len()).collect();
    for arrived in by_producer.into_values() {
        let mut sorted = arrived.clone();
        sorted.sort_unstable();
        for ((_, position), (_, source)) in arrived.into_iter().zip(sorted) {
            order[position] = source;
        }
    }
    if order.is_sorted() {
        return units;
    }
    let mut units: Vec<Option<OpenUnit>> = units.into_iter().map(Some).collect();
    order.into_iter().map(|source| units[source].take().expect("`order` is a permutation")).collect()
}

#[cfg(test)]
mod tests;
