//! Leases messages to workers, and dead messages to the workers that copy them.
//!
//! Design: `docs/dev/design/queues.md`.

use std::ops::Bound;
use std::time::Duration;

use carnax_core::error_code::ErrorCode;
use carnax_core::id::TopicPartition;
use carnax_core::limits;
use carnax_core::offset::Offset;
use carnax_core::problem::Problem;
use carnax_core::time::Timestamp;
use carnax_rpc::{KeyHashes, LeaseId, MessageRange, QueueOrder, ReceiveMessages, ReceiveScope};

use super::Queue;
use super::extent::Extent;
use super::holes::Holes;
use super::marks::Marks;
use super::position::{PARTITION_KEY, partition_of};
use super::priority::{Scope, Source};
use super::room::Room;
use super::run::{Lease, Run};
use crate::deliberate_bugs::{self, DeliberateBug, Threshold};
use crate::feature_level::FeatureLevel;
use crate::log::segment::Moment;
use crate::log::topic::Topics;

/// Blocks of scheduled records that one receive passes.
const PASSED_BLOCKS_MAX: usize = 2_000;

/// What a lease may still take.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Budget {
    messages: u64,
    /// The messages that the limits of the current partition allow.
    pub(super) of_partition: u64,
    bytes: u64,
}

/// What the cluster knows about the offsets of all partitions.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Offsets<'a> {
    pub(crate) marks: &'a Marks,
    pub(crate) holes: &'a Holes,
}

/// A receive that is being applied.
pub(super) struct Grant<'a> {
    pub(super) topics: &'a Topics,
    pub(super) marks: &'a Marks,
    holes: &'a Holes,
    /// The blocks of marks that it may still pass.
    pub(super) blocks_left: usize,
    pub(super) now: Timestamp,
    pub(super) level: FeatureLevel,
    lease: Lease,
    until: Timestamp,
    pub(super) budget: Budget,
    pub(super) room: Room,
    /// The number of messages in the lease.
    pub(super) leased: u64,
}

impl Budget {
    /// Allows at least one message.
    pub(crate) fn new(max_messages: u32, max_bytes: u64) -> Self {
        Self { messages: max_messages.into(), of_partition: u64::MAX, bytes: max_bytes.max(1) }
    }

    pub(super) fn is_spent(self) -> bool {
        self.count() == 0
    }

    /// The most messages that it may still take.
    pub(super) fn count(self) -> usize {
        let messages = if self.bytes == 0 { 0 } else { self.messages.min(self.of_partition) };
        usize::try_from(messages).unwrap_or(usize::MAX)
    }

    pub(super) fn limit(&mut self, messages: u64) {
        self.messages = self.messages.min(messages);
    }

    /// Takes the first messages of a range, which is empty if the budget is spent.
    fn take(&mut self, topics: &Topics, range: MessageRange) -> MessageRange {
        let extent =
            partition_of(topics, range.on).and_then(|partition| Extent::first(partition, range.from));
        self.take_sized(range, extent.map_or(1, |extent| extent.message_bytes))
    }

    fn take_sized(&mut self, range: MessageRange, message_bytes: u64) -> MessageRange {
        let count = range.count().min(self.count() as u64).min(self.bytes.div_ceil(message_bytes));
        self.messages -= count;
        self.of_partition -= count;
        self.bytes = self.bytes.saturating_sub(count.saturating_mul(message_bytes));
        MessageRange { to: Offset(range.from.0 + count), ..range }
    }
}

impl Queue {
    /// The partitions of a request.
    ///
    /// # Errors
    /// `stale_routing` if the caller knows another version of the queue.
    pub(crate) fn scope(&self, request: &ReceiveMessages) -> Result<Scope, Problem> {
        match &request.scope {
            ReceiveScope::Queue { version } if *version == self.version => Ok(Scope::All),
            ReceiveScope::Queue { version } => Err(Problem::of(ErrorCode::StaleRouting).with(|facts| {
                facts.expected = Some(version.to_string());
                facts.actual = Some(self.version.to_string());
            })),
            ReceiveScope::Partitions(partitions) => {
                let mut partitions = partitions.clone();
                partitions.sort_unstable();
                partitions.dedup();
                // Callers with different lists cannot share one turn, so the random lease id chooses it.
                let first = request.lease.0.checked_rem(partitions.len() as u64).unwrap_or(0);
                partitions.rotate_left(usize::try_from(first).unwrap_or(0));
                Ok(Scope::Listed(partitions))
            }
        }
    }

    /// Up to `count` partitions with the times at which one of their runs can be leased, earliest first.
    pub(crate) fn due_partitions(&self, scope: &Scope, count: usize) -> Vec<(Timestamp, TopicPartition)> {
        let Scope::Listed(listed) = scope else { return self.by_due.iter().take(count).copied().collect() };
        let mut due: Vec<_> =
            listed.iter().filter_map(|on| Some((self.positions.get(on)?.due?, *on))).collect();
        due.sort_unstable();
        due.truncate(count);
        due
    }

    /// Up to `count` partitions with new messages, in the order of their turns.
    pub(crate) fn partitions_with_new(
        &self,
        topics: &Topics,
        scope: &Scope,
        count: usize,
    ) -> Vec<TopicPartition> {
        let has_new = |on: &TopicPartition| self.has_new(topics, *on);
        if let Scope::Listed(listed) = scope {
            return listed.iter().copied().filter(has_new).take(count).collect();
        }
        let after = self.turn.map_or(Bound::Unbounded, Bound::Excluded);
        let later = self.with_new.range::<_, TopicPartition>((after, Bound::Unbounded));
        let earlier = self.with_new.iter().take_while(|on| Some(**on) <= self.turn);
        later.chain(earlier).copied().filter(has_new).take(count).collect()
    }

    /// Adds the keys of a checked receive, and leases messages. `room` is the number of messages by which the runs may grow.
    /// Returns the offsets among which rescheduled messages have got runs.
    pub(crate) fn lease(
        &mut self,
        topics: &Topics,
        Offsets { marks, holes }: Offsets<'_>,
        Moment { time: now, level, .. }: Moment,
        request: &ReceiveMessages,
        scope: &Scope,
        room: u64,
    ) -> Vec<MessageRange> {
        let mut duration = Duration::from_millis(request.lease_ms.unwrap_or(self.config.lease_ms).into());
        if deliberate_bugs::makes(DeliberateBug::LeaseTwice) {
            duration /= 2;
        }
        let mut grant = Grant {
            topics,
            marks,
            holes,
            blocks_left: Threshold::PassedBlocks.of(PASSED_BLOCKS_MAX),
            now,
            level,
            lease: Lease { id: request.lease, holder: request.holder.clone(), backoff_ms: 0 },
            until: now.saturating_add(duration),
            budget: Budget::new(request.max_messages, request.max_bytes),
            room: Room::new(self, room, level),
            leased: 0,
        };
        if self.extend_lease(&grant) || self.is_halted() {
            return Vec::new();
        }
        if level >= FeatureLevel::PARTITION_TURNS {
            return self.lease_in_turns(&mut grant, request, scope);
        }
        self.pass_scheduled(&mut grant, request, scope);
        self.promote_due(&mut grant, request, scope);
        if self.config.order == QueueOrder::Key {
            for keys in &request.keys {
                self.add_keys(&mut grant, scope, keys, &request.times);
            }
        }
        let sources = self.sources(topics, now, request, scope);
        self.lease_from(&mut grant, scope, &sources)
    }

    fn lease_from(&mut self, grant: &mut Grant<'_>, scope: &Scope, sources: &[Source]) -> Vec<MessageRange> {
        let (mut promoted, mut has_served_new) = (Vec::new(), false);
        for (index, source) in sources.iter().copied().enumerate() {
            let mut is_last = false;
            match (source, self.config.order) {
                (Source::Due(on), order) => {
                    promoted.extend(self.promote_moved(on, grant.now, grant.budget.messages));
                    if order == QueueOrder::Partition {
                        self.lease_in_order(grant, on);
                    } else {
                        self.lease_due(grant, on);
                    }
                    self.refresh(grant.topics, grant.now, on);
                }
                (Source::New(on), _) if grant.room.of(on) == 0 || !self.has_new(grant.topics, on) => continue,
                // The later sources wait until the frontend has read these keys.
                (Source::New(_), QueueOrder::Key) => is_last = true,
                (Source::New(on), _) => {
                    self.lease_new(grant, on);
                    self.end_turn(grant, scope, on);
                }
            }
            is_last |= grant.budget.is_spent();
            // A final retry needs an empty lease, so new messages end their turn even if they leave room.
            let is_first_new = source.is_new() && !std::mem::replace(&mut has_served_new, true);
            if (is_last || is_first_new) && grant.level >= FeatureLevel::QUEUE_TURNS {
                self.take_turn(source, &sources[index + 1..]);
            }
            if is_last {
                break;
            }
        }
        promoted
    }

    /// Leases the dead messages that are due, unless the lease has some.
    pub(crate) fn lease_dead(&mut self, topics: &Topics, now: Timestamp, id: LeaseId, mut budget: Budget) {
        if self.is_sweeping() || self.runs.of_lease(id).next().is_some() {
            return;
        }
        let due = now.saturating_add(Duration::from_millis(limits::DEAD_LETTER_LEASE_MS.into()));
        while !budget.is_spent() {
            let Some((range, _)) = self.runs.first_dead().filter(|(_, run)| run.due <= now) else { return };
            let part = budget.take(topics, range);
            let run = self.runs.take(part);
            self.runs.insert(
                part.on,
                part.from,
                Run { lease: Some(Lease { id, holder: None, backoff_ms: 0 }), due, ..run },
            );
        }
    }

    /// For a repeated receive: the caller gets the messages only now, so it gets the whole time. Returns whether the lease
    /// has messages. No worker has the cancelled ones. Those whose lease has ended need slots again.
    fn extend_lease(&mut self, grant: &Grant<'_>) -> bool {
        let ranges: Vec<MessageRange> = self.runs.of_lease(grant.lease.id).map(|(range, _)| range).collect();
        for of_partition in ranges.chunk_by(|a, b| a.on == b.on) {
            let parts = of_partition.iter().flat_map(|range| self.runs.parts(*range));
            let ended =
                parts.filter(|(_, run)| !run.is_leased(grant.now)).map(|(part, _)| part.count()).sum();
            let has_slots = self.has_slots(of_partition[0].on, ended, grant.now);
            for range in of_partition {
                let run = self.runs.take(*range);
                if run.is_cancelled() {
                    continue;
                }
                let changed = if has_slots || run.is_leased(grant.now) {
                    Run { due: run.due.max(grant.until), ..run }
                } else {
                    Run { lease: None, due: run.ready(), ..run }
                };
                self.runs.insert(range.on, range.from, changed);
            }
            self.refresh(grant.topics, grant.now, of_partition[0].on);
        }
        self.runs.of_lease(grant.lease.id).next().is_some()
    }

    pub(super) fn add_keys(
        &mut self,
        grant: &mut Grant<'_>,
        scope: &Scope,
        KeyHashes { range, records }: &KeyHashes,
        times: &[(TopicPartition, Offset, Timestamp)],
    ) {
        let on = range.on;
        let Some((position, partition)) = self.locate(grant.topics, on) else { return };
        let unknown = position.next..range.to.min(partition.stable_offset());
        if unknown.start < range.from || unknown.is_empty() || self.waits_for_schedule(on, grant.now) {
            return;
        }
        if grant.level >= FeatureLevel::JOB_ENDINGS {
            self.endings.begin(on, position.next);
            self.turns.keys_read = Some(grant.now);
        }
        let mut due = grant.now;
        if grant.level >= FeatureLevel::PARTITION_TURNS {
            // A later time would cost the partition its place in the line.
            due = position.turn.time;
            self.change_turn(on, |turn| turn.keys_read = due);
        }
        let (mut passed, mut next) = (unknown.start, unknown.end);
        for (offset, key) in records.iter().filter(|(offset, _)| unknown.contains(offset)) {
            if grant.room.of(on) == 0 {
                next = *offset;
                break;
            }
            if self.is_withdrawn(on, *offset) {
                continue;
            }
            if grant.marks.is_marked(on, *offset) {
                // A scheduled message that is already due keeps its place among those of its key.
                let index = times.binary_search_by_key(&(on, *offset), |(on, offset, _)| (*on, *offset));
                if !index.is_ok_and(|index| times[index].2 <= grant.now) {
                    continue;
                }
                self.add_marked(grant.marks, on, passed..*offset);
                passed = Offset(offset.0 + 1);
            }
            grant.room.take(1);
            let key = key.filter(|_| !deliberate_bugs::makes(DeliberateBug::OvertakeKey));
            let run = Run { to: Offset(offset.0 + 1), deliveries: 0, key, lease: None, due, dead: None };
            self.runs.insert(on, *offset, run);
        }
        self.add_marked(grant.marks, on, passed..next);
        if grant.level >= FeatureLevel::COUNTED_LOSSES {
            self.count_missing(grant, MessageRange { on, from: unknown.start, to: next }, records);
        }
        self.set_next(on, next);
        self.end_turn(grant, scope, on);
    }

    /// Counts the passed offsets for which a read-ahead has found no record. Scheduled ones are counted when they are due.
    fn count_missing(&mut self, grant: &Grant<'_>, passed: MessageRange, records: &[(Offset, Option<u64>)]) {
        let MessageRange { on, mut from, to } = passed;
        let found =
            records.iter().map(|(offset, _)| *offset).filter(|offset| (passed.from..to).contains(offset));

        for end in found.chain([to]) {
            if from < end {
                let scheduled: u64 = self.marked(grant.marks, on, from..end).map(|block| block.count()).sum();
                let missing = self.missing_messages(grant.holes, on, from..end).saturating_sub(scheduled);
                self.skipped = self.skipped.saturating_add(missing);
            }
            from = Offset(end.0 + 1);
        }
    }

    fn end_turn(&mut self, grant: &Grant<'_>, scope: &Scope, on: TopicPartition) {
        self.refresh(grant.topics, grant.now, on);
        if matches!(scope, Scope::All) {
            self.turn = Some(on);
        }
    }

    /// Leases the runs of a partition that are due, earliest first.
    pub(super) fn lease_due(&mut self, grant: &mut Grant<'_>, on: TopicPartition) {
        loop {
            let first = self.runs.first_deliverable(on).filter(|(_, run)| run.ready() <= grant.now);
            let Some((range, deliveries)) = first.map(|(range, run)| (range, run.deliveries)) else { return };
            if !self.lease_run(grant, range, deliveries) {
                return;
            }
        }
    }

    /// Leases the oldest messages of a partition whose leases have all ended.
    pub(super) fn lease_in_order(&mut self, grant: &mut Grant<'_>, on: TopicPartition) {
        let runs =
            self.runs.of_key(on, PARTITION_KEY).map(|(range, run)| (range, run.deliveries, run.ready()));
        let runs: Vec<_> = runs.collect();
        if !runs.first().is_some_and(|(_, deliveries, _)| self.fits(grant, *deliveries)) {
            return;
        }
        // The former holder must not settle later messages while the new one has earlier ones.
        for (range, ..) in &runs {
            let run = self.runs.take(*range);
            self.runs.insert(on, range.from, Run { lease: None, due: run.ready(), ..run });
        }
        for (range, deliveries, due) in runs {
            if due > grant.now || !self.lease_run(grant, range, deliveries) {
                return;
            }
        }
        self.lease_new(grant, on);
    }

    /// A message that was delivered before is alone in its last allowed lease. Otherwise one that stops its worker would
    /// make the others of each lease die with it.
    pub(super) fn is_alone(&self, deliveries: u32) -> bool {
        deliveries > 0 && deliveries + 1 >= self.config.deliveries_max
    }

    /// Whether a lease can take a message with this number of deliveries.
    fn fits(&self, grant: &Grant<'_>, deliveries: u32) -> bool {
        !grant.budget.is_spent() && (grant.leased == 0 || !self.is_alone(deliveries))
    }

    /// Leases the first messages of a run; returns whether these are all.
    fn lease_run(&mut self, grant: &mut Grant<'_>, range: MessageRange, deliveries: u32) -> bool {
        if !self.fits(grant, deliveries) {
            return false;
        }
        if self.is_alone(deliveries) {
            grant.budget.messages = 1;
        }
        let part = grant.budget.take(grant.topics, range);
        let key = self.runs.take(part).key;
        self.deliver(grant, part, deliveries, key);
        part == range
    }

    /// Leases messages from `next` on, and passes the holes, scheduled and withdrawn records between them.
    pub(super) fn lease_new(&mut self, grant: &mut Grant<'_>, on: TopicPartition) {
        let Some((position, partition)) = self.locate(grant.topics, on) else { return };
        let mut next = position.next;
        let mut ranges: Vec<MessageRange> = Vec::new();
        loop {
            next = self.pass_marked(grant, on, next..partition.stable_offset());
            if self.waits_for_schedule(on, grant.now) {
                break;
            }
            let Some(extent) = Extent::first(partition, next) else {
                next = partition.stable_offset();
                break;
            };
            let to = extent.to.min(Offset(extent.from.0.saturating_add(grant.room.of(on))));
            let to = self.first_withdrawn(on, extent.from..grant.marks.first_marked(on, extent.from..to));
            let part =
                grant.budget.take_sized(MessageRange { on, from: extent.from, to }, extent.message_bytes);
            grant.room.take(part.count());
            next = part.to;
            match ranges.last_mut() {
                _ if part.count() == 0 => break,
                Some(last) if last.to == part.from => last.to = part.to,
                _ => ranges.push(part),
            }
        }
        let key = (self.config.order == QueueOrder::Partition).then_some(PARTITION_KEY);
        for range in ranges {
            self.deliver(grant, range, 0, key);
        }
        self.set_next(on, next);
    }

    /// Adds the run of leased messages that had this number of deliveries before.
    fn deliver(&mut self, grant: &mut Grant<'_>, range: MessageRange, deliveries: u32, key: Option<u64>) {
        let lease =
            Some(Lease { backoff_ms: self.config.backoff_after(deliveries + 1), ..grant.lease.clone() });
        let run = Run { to: range.to, deliveries: deliveries + 1, key, lease, due: grant.until, dead: None };
        self.runs.insert(range.on, range.from, run);
        self.totals.delivered = self.totals.delivered.saturating_add(range.count());
        grant.leased += range.count();
    }
}
