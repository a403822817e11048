//! For tests: where each record and each job is. A test compares the ledgers before and after an entry, to check that
//! nothing is lost or repeated. A ledger has a row for each offset, so it suits only small states.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use carnax_core::id::{SegmentNumber, TopicId, TopicPartition};
use carnax_core::name::GroupName;
use carnax_core::offset::Offset;
use carnax_core::time::Timestamp;
use carnax_core::topic::TopicName;
use carnax_rpc::{MessageRange, QueueTotals};

use crate::State;
use crate::log::topic::PartitionRef;
use crate::queue::Queue;

/// The records and jobs of a state.
#[derive(Debug, Clone, Default)]
pub struct Ledger {
    /// Includes the partitions of deleted topics.
    pub partitions: BTreeMap<TopicPartition, Records>,
    /// All queues.
    pub queues: BTreeMap<GroupName, QueueJobs>,
}

/// The records of a partition.
#[derive(Debug, Clone)]
pub struct Records {
    /// The name that the topic has, or had before its deletion.
    pub topic: TopicName,
    /// Whether the topic is deleted.
    pub is_deleted: bool,
    /// From the log start to the stable offset.
    pub readable: Range<Offset>,
    /// The next offset to be assigned.
    pub end: Offset,
    /// The pages and slices, in order.
    pub stored: Vec<Stored>,
    /// Whether queues know of offsets without records, whose number they estimate.
    pub has_holes: bool,
    /// `retention.ms`, if it applies.
    pub retention: Option<Duration>,
    /// Whether `retention.bytes` applies.
    pub has_byte_limit: bool,
    /// The longest `retention.wait.ms` of its queues, and of those with dead letters in it.
    pub wait: Duration,
    /// The offset from which retention may wait for a table, a mirror or scheduled records.
    pub held_from: Offset,
}

/// A page or a slice.
#[derive(Debug, Clone)]
pub struct Stored {
    /// May begin below the log start.
    pub offsets: Range<Offset>,
    /// None for a page.
    pub segment: Option<SegmentNumber>,
    /// When its newest object was written.
    pub written: Timestamp,
}

/// The jobs of a queue.
#[derive(Debug, Clone)]
pub struct QueueJobs {
    /// Includes topics that do not exist.
    pub topics: BTreeSet<TopicName>,
    /// The removed topics in which it keeps its progress.
    pub removed: BTreeSet<TopicId>,
    /// For each partition of an existing topic, the job at each offset from 0 to the stable offset.
    pub partitions: BTreeMap<TopicPartition, Vec<Job>>,
    /// Its counters.
    pub totals: QueueTotals,
    /// The number of kept jobs that were removed.
    pub forgotten: u64,
    /// The number of jobs that were cancelled or discarded.
    pub withdrawn: u64,
    /// Whether a change of many jobs is unfinished. Their removal is counted only then.
    pub is_sweeping: bool,
}

/// The state of an offset in a queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Job {
    /// Not reached, and not stored.
    Hole,
    /// Not reached.
    New,
    /// Passed, and waiting for its delivery time.
    Scheduled,
    /// Leased, or waiting for a lease.
    Running,
    /// Waiting for its dead letter.
    Dead,
    /// Dead without a dead letter.
    Kept,
    /// Cancelled, or passed and in no other state.
    Finished,
    /// Below the log start.
    Removed,
}

impl Ledger {
    /// Visits all slices and runs.
    pub fn of(state: &State) -> Self {
        let partitions =
            state.topics.partition_refs().map(|known| (known.on, records(state, known))).collect();
        let queues = state.groups.queues.by_name.iter();
        let queues = queues.map(|(name, queue)| (name.clone(), jobs(queue, &partitions))).collect();
        Self { partitions, queues }
    }
}

fn records(state: &State, known: PartitionRef<'_>) -> Records {
    let PartitionRef { on, topic, partition } = known;
    let queues = &state.groups.queues;
    let pages = partition.pages.all().iter();
    let mut stored: Vec<_> = pages
        .map(|page| Stored { offsets: page.base..page.end, segment: None, written: page.segments.1.time() })
        .collect();
    partition.slices.visit(&mut |slice| {
        let written = state.segments.get(slice.segment).map_or(state.log_time, |segment| segment.append_time);
        stored.push(Stored { offsets: slice.base..slice.end(), segment: Some(slice.segment), written });
    });
    let readers = queues
        .by_name
        .values()
        .filter(|queue| queue.positions.contains_key(&on) || queue.removed.contains_key(&on.topic));
    let moved =
        queues.by_name.values().filter_map(|queue| queue.moved.within(on, Offset::ZERO..Offset::MAX).next());
    let wait = readers.map(|queue| Duration::from_millis(queue.config.retention_wait_ms.into())).max();
    let letters = queues.letter_holds(&state.topics, state.served_level(), on).into_iter();
    let letter_wait = letters.map(|(_, wait)| wait).max();
    let retention = topic.typed.retention.filter(|_| topic.typed.cleanup_delete);
    let scheduled = wait.zip(retention).map_or(Offset::MAX, |(wait, retention)| {
        queues.marks.first_after(on, state.log_time.saturating_sub(retention).saturating_sub(wait))
    });
    let is_left_to_source = state.mirrors.leaves_retention_to_source(known, state.served_level());
    let exported = if is_left_to_source { Offset::ZERO } else { state.tables.held_from(known) };
    Records {
        topic: topic.name.clone(),
        is_deleted: topic.deletion.is_some(),
        readable: partition.log_start..partition.stable_offset(),
        end: partition.end,
        stored,
        has_holes: queues.holes.0.contains_key(&on),
        retention,
        has_byte_limit: topic.typed.cleanup_delete && topic.typed.retention_bytes.is_some(),
        wait: wait.max(letter_wait).unwrap_or_default(),
        held_from: moved.map(|(offset, _)| offset).fold(scheduled.min(exported), Offset::min),
    }
}

fn jobs(queue: &Queue, partitions: &BTreeMap<TopicPartition, Records>) -> QueueJobs {
    let positions = queue.positions.iter();
    let partitions = positions.filter_map(|(on, position)| {
        Some((*on, partition_jobs(queue, *on, position.next, partitions.get(on)?)))
    });
    QueueJobs {
        topics: queue.topics.keys().cloned().collect(),
        removed: queue.removed.keys().copied().collect(),
        partitions: partitions.collect(),
        totals: queue.totals,
        forgotten: queue.forgotten,
        withdrawn: queue.cancelled + queue.discarded,
        is_sweeping: queue.is_sweeping(),
    }
}

fn partition_jobs(queue: &Queue, on: TopicPartition, next: Offset, records: &Records) -> Vec<Job> {
    let index = |offset: Offset| usize::try_from(offset.min(records.readable.end).0).unwrap_or(usize::MAX);
    let mut jobs = vec![Job::Hole; index(Offset::MAX)];
    let mut set = |offsets: Range<Offset>, job| jobs[index(offsets.start)..index(offsets.end)].fill(job);
    for stored in &records.stored {
        set(stored.offsets.clone(), Job::New);
    }
    set(Offset::ZERO..next, Job::Finished);
    for block in queue.schedule.within(on, Offset::ZERO..next) {
        block.ranges(Offset::ZERO).for_each(|offsets| set(offsets, Job::Scheduled));
    }
    for offset in
        (next.0..records.readable.end.0).map(Offset).filter(|offset| queue.endings.get(on, *offset).is_some())
    {
        set(offset..Offset(offset.0 + 1), Job::Finished);
    }
    for (offset, _) in queue.moved.within(on, Offset::ZERO..next) {
        set(offset..Offset(offset.0 + 1), Job::Scheduled);
    }
    let from = queue.sweep.stale.get(&on).copied().unwrap_or(Offset::ZERO);
    let current = MessageRange { on, from, to: Offset::MAX };
    for (part, run) in queue.runs.parts(current).filter(|(_, run)| !run.is_cancelled()) {
        set(part.from..part.to, if run.dead.is_some() { Job::Dead } else { Job::Running });
    }
    for (part, _) in queue.kept.parts(current) {
        set(part.from..part.to, Job::Kept);
    }
    set(Offset::ZERO..records.readable.start, Job::Removed);
    jobs
}
