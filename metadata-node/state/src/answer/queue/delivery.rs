//! The replies to receives. They are read from the state after the command, so that only the leader plans the fetches.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use carnax_core::error_code::ErrorCode;
use carnax_core::limits;
use carnax_core::name::GroupName;
use carnax_core::offset::Offset;
use carnax_core::problem::{Problem, Reason};
use carnax_core::time::Timestamp;
use carnax_rpc::{
    DeadLetters, DeadRange, DeadReason, FetchFrom, FetchPlan, JobIds, LeaseId, LeaseRef, LeasedRange,
    MessageRange, MessagesReceived, MessagesSettled, PlanFetch, QueueOrder, RETURNED_LEASES_MAX,
    ReadableRange, ReceiveMessages, ReturnLeases, SettleAction, SettleMessages, Settlement, TopicRef,
};

use super::schedule;
use crate::State;
use crate::answer::plan_fetch;
use crate::queue::{CopyKind, Extent, Outlook, Queue, Room, Scope, check_receive, partition_of};

/// A reply gets no further plans when this many inline bytes are attached to them.
const INLINE_BYTES_MAX: usize = 4 * limits::PLAN_INLINE_BYTES_MAX;
/// When a long poll asks a sweeping queue again, in milliseconds.
const SWEEPING_POLL_MS: u64 = 100;
/// The same for a full queue. No notice reports the room that other queues or a setting have made.
const FULL_POLL_MS: u64 = 1_000;
/// Keys that are read in one partition, however many others need some. Each partition costs a read.
const PARTITION_KEYS_MIN: u64 = 64;

/// Whether a receive at a log time would change the state, so that it must be proposed.
///
/// # Errors
/// The refusals of the command: `queue_not_found`, `stale_routing`, `invalid_value`, `too_large`.
pub fn must_receive(state: &State, request: &ReceiveMessages, now: Timestamp) -> Result<bool, Problem> {
    check_receive(request)?;
    let queue = state.groups.queues.get(&request.queue)?;
    let scope = queue.scope(request)?;
    Ok(!request.settlements.is_empty()
        || !request.keys.is_empty()
        || queue.runs.of_lease(request.lease).next().is_some()
        || finds_work(state, queue, &scope, request, now))
}

fn finds_work(
    state: &State,
    queue: &Queue,
    scope: &Scope,
    request: &ReceiveMessages,
    now: Timestamp,
) -> bool {
    let room = room(state, queue);
    let outlook = outlook(state, queue, &room, now);
    let allowed = if queue.is_halted() { 0 } else { outlook.allowed(request.max_messages) };
    allowed > 0 && outlook.next_turns(scope, 1).first().is_some_and(|on| !outlook.needs_keys(*on, allowed))
}

/// The reply to a receive that was applied, or that did not have to be.
pub fn received(
    state: &State,
    request: &ReceiveMessages,
    settled: MessagesSettled,
    now: Timestamp,
) -> MessagesReceived {
    let queue = state.groups.queues.by_name.get(&request.queue);
    let lease_ms = queue.map_or(limits::QUEUE_LEASE_MS_DEFAULT, |queue| queue.config.lease_ms);
    let mut reply = MessagesReceived {
        settled,
        leased: Vec::new(),
        jobs: JobIds::default(),
        lease_ms: request.lease_ms.unwrap_or(lease_ms),
        read_ahead: Vec::new(),
        // If the queue was changed or deleted after the command, the next call reports that.
        due_in_ms: Some(0),
        refusal: None,
        unread: Vec::new(),
    };
    let Some(queue) = queue else { return reply };
    let mut planner = Planner { state, inline_bytes: 0 };
    let rank = queue.ranks();
    let mut ranges = ranges_of(queue, request.lease);
    // A frontend gives back the last ranges if they do not fit into its response.
    ranges.sort_by_key(|(range, ..)| rank(range.on));
    ranges.retain(|(_, _, dead)| dead.is_none());
    reply.leased = planner.plan_leased(ranges.into_iter().map(|(range, deliveries, _)| (range, deliveries)));
    reply.jobs =
        queue.copies.job_ids(reply.leased.iter().map(|leased| (leased.messages.range, CopyKind::Redriven)));
    let count: u64 = reply.leased.iter().map(|leased| leased.messages.range.count()).sum();
    if count > 0 {
        reply.due_in_ms = None;
    }
    let Ok(scope) = queue.scope(request) else { return reply };
    if queue.paused {
        return MessagesReceived { due_in_ms: None, ..reply };
    }
    if queue.is_sweeping() {
        return MessagesReceived { due_in_ms: (count == 0).then_some(SWEEPING_POLL_MS), ..reply };
    }
    reply.unread = schedule::unread(state, queue, &scope, now, count > 0);
    if queue.config.order == QueueOrder::Key && count < u64::from(request.max_messages) {
        reply.read_ahead = read_ahead(state, queue, &scope, request, now)
            .into_iter()
            .filter(|range| !queue.waits_for_schedule(range.on, now))
            .filter_map(|range| planner.plan(range))
            .collect();
    }
    let millis = |ready: Timestamp| u64::try_from(ready.since(now).as_millis()).unwrap_or(u64::MAX);
    if count == 0 {
        let room = room(state, queue);
        let outlook = outlook(state, queue, &room, now);
        let full = outlook.first_full(&scope).filter(|_| outlook.allowed(1) > 0);
        let due_in_ms = outlook.next_time(&scope).map(millis);
        reply.due_in_ms = due_in_ms.into_iter().chain(full.map(|_| FULL_POLL_MS)).min();
        // Frontends count it as a fault of the cluster, which one partition at its share is not.
        let is_full = full.is_some_and(|on| room.is_nearly_full(on)) && reply.due_in_ms != Some(0);
        reply.refusal = is_full.then(|| too_many_unfinished(state, &room));
    }
    reply
}

/// The commands that give back the messages of some leases: one for each lease that has any.
pub fn returns(state: &State, ReturnLeases { queue: name, leases }: &ReturnLeases) -> Vec<SettleMessages> {
    let Some(queue) = state.groups.queues.by_name.get(name) else { return Vec::new() };
    let command = |lease: &LeaseId| {
        let (lease, ranges) = (LeaseRef::Id(*lease), queue.runs.of_lease(*lease));
        let settlement = |(range, _)| Settlement {
            range,
            lease: lease.clone(),
            action: SettleAction::Return,
            error: None,
        };
        SettleMessages { queue: name.clone(), settlements: ranges.map(settlement).collect(), release: None }
    };
    let commands = leases.iter().take(RETURNED_LEASES_MAX).map(command);
    commands.filter(|command| !command.settlements.is_empty()).collect()
}

/// The queue whose dead messages have been due for the longest time, and since when. Its dead-letter topic exists.
pub fn due_dead_letters(state: &State, now: Timestamp) -> Option<(Timestamp, GroupName)> {
    with_dead_letters(state, now).map(|(due, name, _)| (due, name.clone())).min()
}

/// The queue whose dead messages a lease gets. Its random id chooses a token and then one of its queues, so that the dead
/// messages of one do not delay those of others.
pub fn next_dead_letters(state: &State, now: Timestamp, lease: LeaseId) -> Option<GroupName> {
    let mut by_owner: BTreeMap<_, Vec<&GroupName>> = BTreeMap::new();
    for (_, name, queue) in with_dead_letters(state, now) {
        by_owner.entry(&queue.owner).or_default().push(name);
    }
    let index = |random: u64, count: usize| usize::try_from(random.checked_rem(count as u64)?).ok();
    let names = by_owner.values().nth(index(lease.0 >> 32, by_owner.len())?)?;
    Some(names[index(lease.0, names.len())?].clone())
}

fn with_dead_letters(state: &State, now: Timestamp) -> impl Iterator<Item = (Timestamp, &GroupName, &Queue)> {
    state.groups.queues.by_name.iter().filter_map(move |(name, queue)| {
        let due = queue.runs.first_dead()?.1.due;
        let topic = queue.config.dead_letter_topic.as_ref()?;
        let is_due = due <= now && !queue.is_sweeping() && state.topics.by_name.contains_key(topic);
        (is_due && queue.dead_letters_stopped(&state.tokens).is_none()).then_some((due, name, &**queue))
    })
}

/// Whether a queue has a dead-letter topic.
pub fn has_dead_letter_topics(state: &State) -> bool {
    state.groups.queues.by_name.values().any(|queue| queue.config.dead_letter_topic.is_some())
}

/// The dead messages of a lease; none if it has none.
pub fn dead_letters(state: &State, name: &GroupName, lease: LeaseId) -> Option<DeadLetters> {
    let queue = state.groups.queues.by_name.get(name)?;
    // A permission may have ended between the choice of the queue and its lease.
    if queue.dead_letters_stopped(&state.tokens).is_some() {
        return None;
    }
    let topic = queue.config.dead_letter_topic.clone()?;
    let mut planner = Planner { state, inline_bytes: 0 };
    let ranges = ranges_of(queue, lease).into_iter().filter_map(|(range, deliveries, dead)| {
        Some(DeadRange { reason: dead?, messages: planner.plan(range)?, deliveries })
    });
    let ranges: Vec<DeadRange> = ranges.collect();
    let errors = queue.errors.texts(ranges.iter().map(|dead| dead.messages.range));
    (!ranges.is_empty()).then(|| DeadLetters { queue: name.clone(), topic, ranges, errors })
}

pub(super) fn outlook<'a>(state: &'a State, queue: &'a Queue, room: &'a Room, now: Timestamp) -> Outlook<'a> {
    let level = state.served_level();
    Outlook { queue, topics: &state.topics, marks: &state.groups.queues.marks, room, now, level }
}

pub(super) fn room(state: &State, queue: &Queue) -> Room {
    let level = state.served_level();
    let free = state.groups.queues.room(queue, state.settings.typed.queue_unfinished_max, level);
    Room::new(queue, free, level)
}

/// The messages of a lease with their deliveries. Adjacent runs are joined if the caller cannot tell them apart.
fn ranges_of(queue: &Queue, lease: LeaseId) -> Vec<(MessageRange, u32, Option<DeadReason>)> {
    let mut ranges: Vec<(MessageRange, u32, Option<DeadReason>)> = Vec::new();
    for (range, run) in queue.runs.of_lease(lease).filter(|(_, run)| !run.is_cancelled()) {
        match ranges.last_mut() {
            Some((last, deliveries, dead))
                if (last.on, last.to, *deliveries, *dead)
                    == (range.on, range.from, run.deliveries, run.dead) =>
            {
                last.to = range.to;
            }
            _ => ranges.push((range, run.deliveries, run.dead)),
        }
    }
    ranges
}

/// The ranges whose keys the queue needs next. A hole at the start of a range does not count.
fn read_ahead(
    state: &State,
    queue: &Queue,
    scope: &Scope,
    request: &ReceiveMessages,
    now: Timestamp,
) -> Vec<MessageRange> {
    let mut room = room(state, queue);
    let mut left = limits::READ_AHEAD_MAX as u64;
    let outlook = outlook(state, queue, &room, now);
    let allowed = outlook.allowed(request.max_messages);
    let partitions =
        queue.first_in_line(scope, now, limits::READ_AHEAD_MAX, |on| outlook.needs_keys(on, allowed));
    let each = (left / partitions.len().max(1) as u64).max(allowed).max(PARTITION_KEYS_MIN);

    let mut ranges = Vec::new();
    for on in partitions {
        let most = left.min(each).min(room.of_partition(queue, on));
        if most == 0 {
            continue;
        }
        let Some((position, partition)) = queue.locate(&state.topics, on) else { continue };
        let stable = partition.stable_offset();
        let first = Extent::first(partition, position.next).map_or(stable, |extent| extent.from);
        let count = stable.since(first).min(most);
        left -= count;
        room.take(count);
        ranges.push(MessageRange { on, from: position.next, to: Offset(first.0 + count) });
    }
    ranges
}

fn too_many_unfinished(state: &State, room: &Room) -> Problem {
    let of_queue = state.settings.typed.queue_unfinished_max;
    let (scope, limit, setting) = if room.capacity() >= of_queue {
        ("the queue", of_queue, " (queue.unfinished.max)")
    } else {
        ("all queues", limits::UNFINISHED_MESSAGES_MAX, ", of which this queue has its share")
    };
    let reserve = if room.free() > 0 { ", with a reserve for other partitions" } else { "" };
    let detail = format_args!(
        "too many unfinished messages in {scope}: limit {limit}{setting}{reserve}; settle some first"
    );
    Problem::new(ErrorCode::TooManyRequests, detail).with_reason(Reason::QueueFull).with(|facts| {
        facts.limit = Some(limit);
        facts.retry_after_seconds = Some(1);
    })
}

/// Plans the ranges of one reply.
pub(super) struct Planner<'a> {
    pub(super) state: &'a State,
    pub(super) inline_bytes: usize,
}

impl Planner<'_> {
    /// A range within the last planned slice gets no plan. Scattered messages would repeat the slice, and its inline bytes.
    fn plan_leased(&mut self, ranges: impl Iterator<Item = (MessageRange, u32)>) -> Vec<LeasedRange> {
        let mut leased: Vec<LeasedRange> = Vec::new();
        let mut planned_until = Offset::ZERO;
        for (range, deliveries) in ranges {
            let messages = match leased.last().map(|last| &last.messages) {
                Some(last) if last.range.on == range.on && range.to <= planned_until => {
                    ReadableRange { topic: last.topic.clone(), range, plan: None }
                }
                _ => {
                    let Some(messages) = self.plan(range) else { continue };
                    let last = messages.plan.as_ref().and_then(|plan| plan.slices.last());
                    planned_until = last.map_or(Offset::ZERO, |slice| slice.end_offset);
                    messages
                }
            };
            leased.push(LeasedRange { messages, deliveries });
        }
        leased
    }

    pub(super) fn plan(&mut self, range: MessageRange) -> Option<ReadableRange> {
        let topic = self.state.topics.live(range.on.topic)?.name.clone();
        if self.inline_bytes >= INLINE_BYTES_MAX {
            return Some(ReadableRange { topic, range, plan: None });
        }
        let mut slices = 0;
        partition_of(&self.state.topics, range.on)?.slices.visit_from(range.from, &mut |slice| {
            if slice.base >= range.to || slices == limits::PLAN_SLICES_MAX {
                return ControlFlow::Break(());
            }
            slices += 1;
            ControlFlow::Continue(())
        });
        let request = PlanFetch {
            topic: TopicRef { name: topic.clone(), id: None },
            partition: range.on.partition,
            from: FetchFrom::Offset(range.from),
            max_bytes: u64::MAX,
            // A plan without slices would mean a hole up to the high watermark.
            max_slices: u32::try_from(slices).unwrap_or(1).max(1),
            takes_inline: true,
        };
        let plan = plan_fetch(self.state, &request).ok();
        self.inline_bytes += plan.as_ref().map_or(0, FetchPlan::attached_bytes);
        Some(ReadableRange { topic, range, plan })
    }
}
