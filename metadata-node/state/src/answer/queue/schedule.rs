//! Scheduled messages in descriptions, lists and the replies to receives.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use carnax_core::id::TopicPartition;
use carnax_core::offset::Offset;
use carnax_core::time::Timestamp;
use carnax_rpc::MessageRange;
use carnax_rpc::schedule::{ScheduleBlock, UnreadBlock};

use crate::State;
use crate::feature_level::FeatureLevel;
use crate::maintenance::retention::Age;
use crate::queue::{Queue, Scope};

/// Blocks that a frontend reads at a time.
const UNREAD_MAX: usize = 8;
/// Blocks of a partition that are searched for them.
const SEARCHED_MAX: usize = 64;
/// A busy queue reads blocks this early, so that their messages are not late.
const LEAD: Duration = Duration::from_secs(10);

/// The scheduled messages of a partition that have no run.
#[derive(Debug, Default)]
pub(super) struct Scheduled {
    /// The scheduled messages that are not due.
    pub(super) future: u64,
    /// The scheduled messages below `next`, due or not.
    pub(super) passed: u64,
    /// None is due earlier.
    pub(super) earliest: Option<Timestamp>,
}

pub(super) fn count(state: &State, queue: &Queue, on: TopicPartition, now: Timestamp) -> Scheduled {
    let mut scheduled = Scheduled::default();
    let Some((position, partition)) = queue.locate(&state.topics, on) else { return scheduled };
    for (offset, moved) in queue.moved.within(on, Offset::ZERO..partition.stable_offset()) {
        scheduled.future += u64::from(moved.time > now);
        scheduled.passed += u64::from(offset < position.next);
        scheduled.earliest = scheduled.earliest.into_iter().chain([moved.time]).min();
    }
    let new = queue.marked(&state.groups.queues.marks, on, position.next..partition.stable_offset());
    for block in queue.schedule.parts(on, Offset::ZERO..position.next).chain(new) {
        scheduled.future += block.count() - block.count_due(now);
        scheduled.passed += if block.bounds().start < position.next { block.count() } else { 0 };
        scheduled.earliest = scheduled.earliest.into_iter().chain([block.earliest()]).min();
    }
    scheduled
}

/// By how much the first scheduled record of a partition has outlived `retention.ms`. All later records stay with it.
pub(super) fn retention_overdue(state: &State, on: TopicPartition, now: Timestamp) -> Option<Duration> {
    let first = state.groups.queues.marks.blocks.first_offset(on)?;
    let topic = state.topics.get(on.topic).filter(|topic| topic.typed.cleanup_delete)?;
    let partition = topic.partition(on.partition).ok()?;
    Some(now.since(
        Age::at(partition, first, &state.segments, FeatureLevel::CURRENT)?.expiry(topic.typed.retention?),
    ))
}

/// The blocks to read, by priority and time. An idle queue reads none before its time.
pub(super) fn unread(
    state: &State,
    queue: &Queue,
    scope: &Scope,
    now: Timestamp,
    is_busy: bool,
) -> Vec<UnreadBlock> {
    let until = if is_busy { now.saturating_add(LEAD) } else { now };
    let partitions = queue.scheduled_partitions(scope).take_while(|(_, first)| first.earliest() <= until);
    let searched = if queue.config.priorities.is_empty() { SEARCHED_MAX } else { usize::MAX };
    let mut partitions: Vec<_> = partitions.take(searched).map(|(on, _)| on).collect();
    let rank = queue.ranks();
    partitions.sort_by_key(|on| rank(*on));

    let level = state.served_level();
    let needs_times = move |block: &&ScheduleBlock| {
        block.first().is_none() && queue.overdue_from(block, level).is_none_or(|time| time > now)
    };
    let blocks = partitions.into_iter().take(SEARCHED_MAX).flat_map(|on| {
        let due =
            queue.schedule.by_time(on).take(SEARCHED_MAX).take_while(move |block| block.earliest() <= until);
        due.filter(needs_times).map(move |block| (on, block))
    });
    let unread = |(on, block): (TopicPartition, &ScheduleBlock)| {
        Some(UnreadBlock { topic: state.topics.get(on.topic)?.name.clone(), on, block: block.clone(), now })
    };
    blocks.take(UNREAD_MAX).filter_map(unread).collect()
}

/// The scheduled messages in a range that may be due, or those that may not be, ascending.
pub(super) fn candidates(
    state: &State,
    queue: &Queue,
    range: MessageRange,
    now: Timestamp,
    are_due: bool,
) -> impl Iterator<Item = MessageRange> {
    let MessageRange { on, from, .. } = range;
    let ranges = blocks(state, queue, range).flat_map(move |block| match are_due {
        true => block.maybe_due(now),
        false => block.ranges(from).filter(|_| block.latest() > now).collect(),
    });
    ranges.map(move |Range { start, end }| MessageRange { on, from: start, to: end })
}

/// The scheduled messages in a range that were neither delivered nor moved, ascending.
pub(super) fn blocks(
    state: &State,
    queue: &Queue,
    MessageRange { on, from, to }: MessageRange,
) -> impl Iterator<Item = Arc<ScheduleBlock>> {
    let next = queue.positions.get(&on).map_or(to, |position| position.next);
    let new = queue.marked(&state.groups.queues.marks, on, from.max(next)..to);
    queue.schedule.parts(on, from..to).chain(new)
}

/// The parts of some new offsets without scheduled and withdrawn records, ascending.
pub(super) fn unmarked(
    state: &State,
    queue: &Queue,
    range: MessageRange,
) -> impl Iterator<Item = MessageRange> {
    let (marks, on, mut to, mut blocks_left) = (&state.groups.queues.marks, range.on, range.from, usize::MAX);
    std::iter::from_fn(move || {
        while to < range.to {
            let from = marks.end_of_marked(on, to..range.to, &mut blocks_left);
            let from = queue.end_of_withdrawn(on, from..range.to, &mut blocks_left);
            to = queue.first_withdrawn(on, from..marks.first_marked(on, from..range.to));
            if from < to {
                return Some(MessageRange { on, from, to });
            }
        }
        None
    })
}
