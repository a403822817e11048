//! Queues: their descriptions, and the work that they have for the leader.

mod delivery;
mod messages;
mod schedule;
mod soonest;
mod uncopied;

use std::ops::Bound;

use carnax_core::id::{TopicId, TopicPartition};
use carnax_core::limits;
use carnax_core::name::{GroupName, TokenId, WakeupName};
use carnax_core::offset::Offset;
use carnax_core::problem::Problem;
use carnax_core::time::Timestamp;
use carnax_core::topic::TopicName;
use carnax_rpc::{
    CommitEvent, CommittedRange, DescribeQueue, HeartbeatQueue, ListQueues, MemberAssignment, MessageRange,
    QueueCounts, QueueDescription, QueuePage, QueuePartition, QueueTopic,
};

pub use self::delivery::{
    dead_letters, due_dead_letters, has_dead_letter_topics, must_receive, next_dead_letters, received,
    returns,
};
use self::delivery::{outlook, room};
pub use self::messages::{find_messages, find_once_key, find_once_records, list_messages};
pub(super) use self::uncopied::uncopied;
use super::page_limit;
use super::wakeup::Announcement;
use crate::State;
use crate::log::partition::Partition;
use crate::log::topic::Topic;
use crate::queue::{Extent, Position, Queue, partition_of};
use crate::wakeup::Wakeup;

/// Maximum number of queues on one page of [`list_queues`].
const PAGE_QUEUES_MAX: u32 = 1_000;
/// A page of [`list_queues`] ends after the queue that reaches this number of partitions and runs, which are counted.
const PAGE_ROWS: usize = 200_000;

/// The messages that a wake-up announces because its queue can deliver them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QueueAnnouncement {
    pub topic: TopicId,
    pub wakeup: WakeupName,
    /// The version of the queue and the number of its deliveries. While they are unchanged, no worker has reacted.
    pub progress: (u64, u64),
    /// Whether a scheduled message is due, or a limit may have delayed one. No commit announces these.
    pub has_scheduled: bool,
    pub announcement: Announcement,
}

/// The messages of a queue that were neither acknowledged nor copied, since its creation.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct QueueLosses {
    /// Dead messages that got no dead letter.
    pub dropped: u64,
    /// Unfinished messages that retention or a trim removed.
    pub expired: u64,
    /// Kept messages and dead letters that can no longer be sent back.
    pub forgotten: u64,
}

/// Describes a queue at a log time. The time grows with its partitions and runs.
///
/// # Errors
/// `queue_not_found`.
pub fn describe_queue(
    state: &State,
    request: &DescribeQueue,
    now: Timestamp,
) -> Result<QueueDescription, Problem> {
    let queue = state.groups.queues.get(&request.queue)?;
    let mut description = describe(state, &request.queue, queue, now);
    if request.with_details {
        let partitions = queue.positions.iter().filter_map(|(on, position)| {
            Some(describe_partition(state, queue, *on, position, partition_of(&state.topics, *on)?, now))
        });
        description.partitions = partitions.collect();
        description.has_scheduled = description.scheduled > 0 || first_scheduled(state, queue, now).is_some();
        description.members = queue.members.values().map(|member| (**member).clone()).collect();
    }
    Ok(description)
}

/// Lists queues in order of names.
///
/// # Errors
/// `invalid_value` for a limit outside 1 to 1,000.
pub fn list_queues(state: &State, request: &ListQueues, now: Timestamp) -> Result<QueuePage, Problem> {
    let limit = page_limit(request.limit, PAGE_QUEUES_MAX)?;
    let prefix = request.prefix.as_str();
    let from = match &request.after {
        Some(after) if after.as_str() >= prefix => Bound::Excluded(after.as_str()),
        _ => Bound::Included(prefix),
    };
    let named = state.groups.queues.by_name.range::<_, str>((from, Bound::Unbounded));
    let mut queues = Vec::new();
    let mut rows = 0;
    for (name, queue) in named.take_while(|(name, _)| name.as_str().starts_with(prefix)) {
        if queues.len() == limit || rows >= PAGE_ROWS {
            return Ok(QueuePage { queues, more: true });
        }
        rows += queue.positions.len() + queue.runs.len();
        queues.push(describe(state, name, queue, now));
    }
    Ok(QueuePage { queues, more: false })
}

/// Describes all queues, in order of names. Visits all their partitions and runs.
pub fn queue_descriptions(state: &State, now: Timestamp) -> Vec<QueueDescription> {
    let queues = state.groups.queues.by_name.iter();
    queues.map(|(name, queue)| describe(state, name, queue, now)).collect()
}

/// The losses of all queues that have had some.
pub fn queue_losses(state: &State) -> impl Iterator<Item = (&GroupName, QueueLosses)> {
    state.groups.queues.by_name.iter().filter_map(|(name, queue)| {
        let losses = QueueLosses {
            dropped: queue.totals.dropped,
            expired: queue.totals.expired,
            forgotten: queue.forgotten,
        };
        (losses != QueueLosses::default() && !state.groups.queues.is_redrive_queue(name))
            .then_some((name, losses))
    })
}

/// The value of `queue.commands.per.second`.
pub fn queue_commands_per_second(state: &State) -> u64 {
    state.settings.typed.queue_commands_per_second
}

/// The token that created a queue.
///
/// # Errors
/// `queue_not_found`.
pub fn queue_owner(state: &State, queue: &GroupName) -> Result<Option<TokenId>, Problem> {
    Ok(state.groups.queues.get(queue)?.owner.clone())
}

/// Returns the assignment of a member of a queue.
///
/// # Errors
/// `unknown_member`, `fenced`.
pub fn queue_assignment(state: &State, heartbeat: &HeartbeatQueue) -> Result<MemberAssignment, Problem> {
    state.groups.queues.assignment(&state.topics, &heartbeat.queue, &heartbeat.member, heartbeat.epoch)
}

/// The queues for which [`Command::ExpireLeases`](crate::Command::ExpireLeases) must be proposed.
pub fn queues_with_expired_leases(state: &State, now: Timestamp) -> Vec<GroupName> {
    let queues = state.groups.queues.by_name.iter();
    let expired = queues.filter(|(_, queue)| {
        !queue.is_sweeping() && queue.runs.first_exhausted().is_some_and(|(_, run)| run.due <= now)
    });
    expired.map(|(name, _)| name.clone()).collect()
}

/// The wake-ups whose queues can deliver messages of their topics at a log time.
pub fn queue_announcements(state: &State, now: Timestamp) -> Vec<QueueAnnouncement> {
    if state.groups.queues.by_name.is_empty() {
        return Vec::new();
    }
    let wakeups = state.wakeups.iter();
    wakeups.filter_map(|(topic, name, wakeup)| announce(state, topic, name, wakeup, now)).collect()
}

/// About when the first scheduled message that waits for its first delivery is or was due.
pub(super) fn first_scheduled(state: &State, queue: &Queue, now: Timestamp) -> Option<Timestamp> {
    let marks = &state.groups.queues.marks;
    if marks.past.is_empty() && marks.blocks.len() + queue.schedule.len() + queue.moved.len() == 0 {
        return None;
    }

    let times = queue.positions.iter().filter_map(|(on, position)| {
        let next = position.next.max(partition_of(&state.topics, *on)?.log_start);
        // Without receives, the queue passes no marks, and they expire once they are due.
        let past = marks.first_past_after(*on, next);
        past.into_iter().chain(schedule::count(state, queue, *on, now).earliest).min()
    });
    times.min()
}

fn announce(
    state: &State,
    topic_id: TopicId,
    name: &WakeupName,
    wakeup: &Wakeup,
    now: Timestamp,
) -> Option<QueueAnnouncement> {
    let queue = state.groups.queues.by_name.get(wakeup.workers_of.as_ref()?)?;
    let topic = state.topics.get(topic_id)?;
    if wakeup.stopped(&state.tokens, topic).is_some() {
        return None;
    }
    let room = room(state, queue);
    let outlook = outlook(state, queue, &room, now);
    if outlook.allowed(1) == 0 {
        return None;
    }
    let is_ready = |on: &TopicPartition| outlook.needs_worker(*on);
    let range = |on: TopicPartition| {
        let from = queue.first_unfinished(on)?;
        let to = partition_of(&state.topics, on)?.stable_offset();
        Some(CommittedRange { partition: on.partition, from, to })
    };
    let ranges: Vec<_> = queue.partitions_of(topic_id).filter(is_ready).filter_map(range).collect();
    // Workers receive from the whole queue, so one event is enough.
    let event = CommitEvent {
        topic: topic.name.clone(),
        topic_id,
        wakeup: name.clone(),
        log_index: state.applied,
        partitions: ranges.chunks(limits::EVENT_PARTITIONS_MAX).next()?.to_vec(),
    };
    Some(QueueAnnouncement {
        topic: topic_id,
        wakeup: name.clone(),
        // A turn that has only read blocked keys is progress too: its worker has ended without a job.
        progress: (queue.version, queue.totals.delivered.wrapping_add(queue.turns.count)),
        has_scheduled: queue.config.has_limits()
            || queue.partitions_of(topic_id).any(|on| queue.has_due_schedule(on, now)),
        announcement: Announcement {
            queue: wakeup.queue.to_string(),
            window_ms: wakeup.window_ms,
            version: wakeup.version,
            events: vec![event],
        },
    })
}

fn describe(state: &State, name: &GroupName, queue: &Queue, now: Timestamp) -> QueueDescription {
    let topic = |(name, id): (&TopicName, &Option<TopicId>)| QueueTopic {
        name: name.clone(),
        id: *id,
        implicit: queue.implicit.contains(name),
        partitions: id.and_then(|id| state.topics.get(id)).map_or(0, Topic::partition_count),
    };
    let (counts, scheduled) = counts(state, queue, now);
    let overdue = queue.positions.keys().filter_map(|on| schedule::retention_overdue(state, *on, now)).max();
    QueueDescription {
        queue: name.clone(),
        version: queue.version,
        topics: queue.topics.iter().map(topic).collect(),
        default_topic: queue.topic_for_new_jobs(name).cloned(),
        start: queue.start,
        config: (*queue.entries).clone(),
        counts,
        scheduled,
        retention_overdue_ms: u64::try_from(overdue.unwrap_or_default().as_millis()).unwrap_or(u64::MAX),
        dead_letters_stopped: queue.dead_letters_stopped(&state.tokens),
        limited_by: limited_by(state, queue, now).map(str::to_owned),
        paused: queue.paused,
        kept: queue.active_kept(),
        forgotten: queue.forgotten,
        dead_letters: state.groups.queues.count_letters(&state.topics, name),
        cancelled: queue.cancelled,
        discarded: queue.discarded,
        skipped: queue.skipped,
        member_count: queue.members.len() as u64,
        newly_created: false,
        has_scheduled: false,
        partitions: Vec::new(),
        members: Vec::new(),
    }
}

fn limited_by(state: &State, queue: &Queue, now: Timestamp) -> Option<&'static str> {
    if queue.is_halted() {
        return None;
    }
    outlook(state, queue, &room(state, queue), now).limited_by()
}

fn describe_partition(
    state: &State,
    queue: &Queue,
    on: TopicPartition,
    position: &Position,
    partition: &Partition,
    now: Timestamp,
) -> QueuePartition {
    let scheduled = schedule::count(state, queue, on, now);
    let runs = queue.runs.starting_from(on, Offset::ZERO).filter(|(_, run)| !run.is_cancelled());
    let in_runs: u64 = runs.map(|(from, run)| run.to.since(from)).sum();
    QueuePartition {
        on,
        start: queue.first_unfinished(on).unwrap_or(position.next),
        next: position.next,
        high_watermark: partition.stable_offset(),
        lag: (in_runs + scheduled.passed)
            .saturating_add(queue.new_messages(&state.groups.queues.holes, on, partition))
            .saturating_sub(scheduled.future),
    }
}

/// Returns the counts of a queue, and the number of messages whose delivery time has not come.
fn counts(state: &State, queue: &Queue, now: Timestamp) -> (QueueCounts, u64) {
    let mut counts = QueueCounts { totals: queue.totals, ..QueueCounts::default() };
    let active =
        queue.runs.iter().filter(|(on, _, run)| queue.runs.is_active(on.topic) && !run.is_cancelled());
    for (_, from, run) in active.filter(|(on, from, _)| !queue.sweep.is_stale(*on, *from)) {
        let messages = run.to.since(from);
        if run.dead.is_some() {
            counts.dead += messages;
        } else if run.is_leased(now) {
            counts.leased += messages;
        } else {
            counts.backlog += messages;
            counts.delayed += if run.ready() > now { messages } else { 0 };
        }
    }
    let (mut oldest, mut future) = (now, 0);
    for (on, position) in &queue.positions {
        let Some(partition) = partition_of(&state.topics, *on) else { continue };
        let scheduled = schedule::count(state, queue, *on, now);
        let unfinished = queue.new_messages(&state.groups.queues.holes, *on, partition) + scheduled.passed;
        counts.backlog = counts.backlog.saturating_add(unfinished.saturating_sub(scheduled.future));
        future += scheduled.future;
        oldest = scheduled
            .earliest
            .into_iter()
            .chain(waiting_since(state, queue, *on, position, partition))
            .fold(oldest, Timestamp::min);
    }
    counts.oldest_age_ms = u64::try_from(now.since(oldest).as_millis()).unwrap_or(u64::MAX);
    (counts, future)
}

/// Since when the first run or the first new message has been unfinished, without a wait for its delivery time.
fn waiting_since(
    state: &State,
    queue: &Queue,
    on: TopicPartition,
    position: &Position,
    partition: &Partition,
) -> Option<Timestamp> {
    let (first, since) = position.oldest?;
    let marks = &state.groups.queues.marks;
    let start = |offset: Offset| {
        let stored = stored_at(state, partition, Extent::first(partition, offset)?.from).unwrap_or(since);
        let stored = if offset == first { stored.min(since) } else { stored };
        Some(if marks.is_marked(on, offset) {
            since
        } else {
            marks.past_time(on, offset).map_or(stored, |time| time.max(stored))
        })
    };
    let mut new = schedule::unmarked(
        state,
        queue,
        MessageRange { on, from: position.next, to: partition.stable_offset() },
    );
    let is_stored = |part: &MessageRange| {
        Extent::first(partition, part.from)
            .is_some_and(|extent| state.groups.queues.holes.records(on, extent.from..part.to) > 0)
    };
    let offsets = [(first < position.next).then_some(first), new.find(is_stored).map(|part| part.from)];
    offsets.into_iter().flatten().filter_map(start).min()
}

/// When the newest record of the page or slice with an offset was appended.
fn stored_at(state: &State, partition: &Partition, offset: Offset) -> Option<Timestamp> {
    match partition.pages.first_ending_after(offset) {
        Some(page) => Some(page.append_time()),
        None => partition.slices.some_from(offset, 1).pop()?.append_time(&state.segments),
    }
}
