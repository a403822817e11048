//! Lists the messages of a queue by their state, and finds them by their ids and once keys.

use std::collections::BTreeSet;

use carnax_core::id::{MessageId, TopicPartition};
use carnax_core::limits;
use carnax_core::name::GroupName;
use carnax_core::offset::Offset;
use carnax_core::problem::{Problem, Reason};
use carnax_core::time::Timestamp;
use carnax_core::topic::TopicName;
use carnax_rpc::{
    FindMessages, FindOnceKey, FindOnceRecords, FoundMessage, LetterErasure, ListMessages, ListedRange,
    MessageHistory, MessagePage, MessageRange, MessageSelection, MessageState, MessageStatus, MessagesFound,
    OnceKey, OnceKeyFound, OnceRecordsFound, refused_id,
};

use super::delivery::Planner;
use super::schedule;
use super::soonest::{self, Due};
use crate::State;
use crate::answer::page_limit;
use crate::feature_level::FeatureLevel;
use crate::queue::{CopyKind, Extent, Fate, Move, Place, Queue, Run, check_ids, partition_of, range_of};

/// Finds the messages in a range. Each function returns its first parts in order: more than a page, or all.
struct Search<'a> {
    state: &'a State,
    request: &'a ListMessages,
    now: Timestamp,
    /// Later scheduled messages are not wanted.
    bound: Option<Due>,
}

/// Lists messages at a log time. The time grows with the partitions and runs of the queue, and with `soonest`
/// with its scheduled blocks and moved messages.
///
/// # Errors
/// `queue_not_found`, and `invalid_value` for a page size outside 1 to 1,000.
pub fn list_messages(state: &State, request: &ListMessages, now: Timestamp) -> Result<MessagePage, Problem> {
    let mut left = page_limit(request.max, limits::RECEIVE_MESSAGES_MAX)? as u64;
    let queue = state.groups.queues.get(&request.queue)?;
    let soonest = request.soonest.filter(|_| request.state == MessageState::Scheduled);
    let soonest = soonest.map(|count| page_limit(count, limits::RECEIVE_MESSAGES_MAX)).transpose()?;
    let all = request.topics.iter().flat_map(|topic| selected(state, topic, &MessageSelection::After(None)));
    let bound = soonest.and_then(|count| soonest::bound(state, queue, all, count, now));
    let search = &Search { state, request, now, bound };
    let found = request.topics.iter().flat_map(|topic| {
        let has_letters =
            request.state == MessageState::Dead && queue.config.dead_letter_topic.as_ref() == Some(topic);
        let ranges = selected(state, topic, &request.selection).into_iter();
        ranges.flat_map(
            move |range| if has_letters { search.letters(range) } else { search.messages(queue, range) },
        )
    });
    let mut planner = Planner { state, inline_bytes: 0 };
    let mut page = MessagePage { due_until: bound.map(|bound| bound.time), ..MessagePage::default() };
    for (range, history) in found {
        let part = MessageRange { to: Offset(range.from.0 + range.count().min(left)), ..range };
        if left > 0 {
            page.ranges.extend(planner.plan(part).map(|messages| ListedRange { messages, history }));
        }
        left -= part.count();
        if part != range {
            page.more = true;
            break;
        }
    }
    page.erasure = letter_erasure(state, queue);
    page.errors = queue.errors.texts(page.ranges.iter().map(|listed| listed.messages.range));
    let kind =
        |listed: &ListedRange| if listed.history.is_letter { CopyKind::Letter } else { CopyKind::Redriven };
    page.jobs = queue.copies.job_ids(page.ranges.iter().map(|listed| (listed.messages.range, kind(listed))));
    // A letter whose job has lost its topic can be named only by its own id.
    page.jobs
        .0
        .retain(|(_, job)| queue.has_messages_of(&state.topics, queue.copies.place(*job).record.on.topic));
    Ok(page)
}

fn letter_erasure(state: &State, queue: &Queue) -> Option<LetterErasure> {
    let topic = queue.letter_topic(&state.topics)?;
    let number = state.erasure.keys.last_number(topic);
    let is_searching = state.erasure.keys.searching_log(topic).next().is_some();
    (number > 0 && state.served_level() >= FeatureLevel::ERASURE_OF_LETTERS)
        .then_some(LetterErasure { number, is_searching })
}

/// Finds messages and dead letters at a log time.
///
/// # Errors
/// `queue_not_found`, `too_large`, and the reason `foreign_message`.
pub fn find_messages(
    state: &State,
    request: &FindMessages,
    now: Timestamp,
) -> Result<MessagesFound, Problem> {
    check_ids(&request.ids)?;
    let queue = state.groups.queues.get(&request.queue)?;
    let find = |id: &MessageId| {
        // A removed topic of the queue can have become its dead-letter topic. Its jobs are below the floor.
        let is_job = id.offset < queue.floor.of(id.on) && queue.has_messages_of(&state.topics, id.on.topic);
        if queue.letter_topic(&state.topics) == Some(id.on.topic) && !is_job {
            find_letter(state, &request.queue, *id)
        } else {
            find_job(state, &request.queue, *id, now)
        }
    };
    Ok(MessagesFound { messages: request.ids.iter().map(find).collect::<Result<_, Problem>>()? })
}

/// Finds the job that holds a once key at a log time.
///
/// # Errors
/// `queue_not_found`.
pub fn find_once_key(state: &State, request: &FindOnceKey, now: Timestamp) -> Result<OnceKeyFound, Problem> {
    let queues = &state.groups.queues;
    let level = state.served_level();
    let topics = queues.get(&request.queue)?.topics.iter().filter(|(name, _)| request.topics.contains(name));
    let jobs = topics.filter_map(|(_, topic)| {
        let topic = (*topic)?;
        Some(state.once_holder(level, now, (topic, request.digest), &[])?.id(topic))
    });
    let job = jobs.min_by_key(|job| queues.fate(&state.topics, now, &request.queue, *job) != Fate::Pending);
    Ok(OnceKeyFound { job })
}

/// Finds the records without which a once key would be free at a log time.
///
/// # Errors
/// None.
pub fn find_once_records(
    state: &State,
    request: &FindOnceRecords,
    now: Timestamp,
) -> Result<OnceRecordsFound, Problem> {
    let queues = &state.groups.queues;
    let level = state.served_level();
    let holder = |lost: &[MessageId]| state.once_holder(level, now, (request.topic, request.digest), lost);
    let Some(job) = holder(&[]).map(|first| first.id(request.topic)) else {
        return Ok(OnceRecordsFound { job: None, records: Vec::new() });
    };

    let names = queues.with_jobs_of(&state.topics, level, job.on);
    let records: BTreeSet<_> =
        names.iter().filter_map(|name| queues.waits_in(&state.topics, now, name, job)).collect();
    let readable =
        records.into_iter().filter(|id| find_record(state, *id).is_some_and(|found| found.is_readable));
    let mut records: Vec<_> = readable.take(OnceKey::LOST_RECORDS_MAX).collect();
    if holder(&records).is_some() {
        records.clear();
    }

    let mut planner = Planner { state, inline_bytes: 0 };
    Ok(OnceRecordsFound {
        job: Some(job),
        records: records.into_iter().filter_map(|id| planner.plan(range_of(id))).collect(),
    })
}

fn find_letter(state: &State, queue: &GroupName, id: MessageId) -> Result<FoundMessage, Problem> {
    let found = find_record(state, id).ok_or_else(|| refused_id(Reason::ForeignMessage, id))?;
    let mut unfinished = state.groups.queues.unfinished_letters(&state.topics, queue, range_of(id));
    let is_dead = found.is_readable && unfinished.next().is_some();
    Ok(FoundMessage {
        status: if is_dead { Some(MessageStatus::Dead) } else { found.status },
        history: MessageHistory { is_letter: true, ..MessageHistory::default() },
        ..found
    })
}

fn find_job(state: &State, name: &GroupName, id: MessageId, now: Timestamp) -> Result<FoundMessage, Problem> {
    let queue = state.groups.queues.get(name)?;
    let job = queue.copies.job_of(id);
    let (Place { record, letter }, status) = state.groups.queues.follow(&state.topics, now, name, job);
    let found = find_record(state, record).filter(|_| queue.has_messages_of(&state.topics, record.on.topic));
    let history = match (queue.run_of(record), queue.moved.get(record.on, record.offset)) {
        (Some(run), _) if !run.is_cancelled() => run_history(queue, range_of(record), run, now).1,
        (_, Some(moved)) => move_history(moved, now).1,
        _ => MessageHistory {
            as_of: (status == Some(MessageStatus::Scheduled)).then_some(now),
            ..MessageHistory::default()
        },
    };
    Ok(FoundMessage {
        job: (job != id).then_some(job),
        record: (record != id).then_some(record),
        letter,
        status,
        history,
        error: queue.errors.get((record.on, record.offset)).map(|(_, text)| text.to_owned()),
        ..found.ok_or_else(|| refused_id(Reason::ForeignMessage, id))?
    })
}

/// A record as a message that no queue has. `None` unless its topic exists.
fn find_record(state: &State, id: MessageId) -> Option<FoundMessage> {
    let log = partition_of(&state.topics, id.on).filter(|log| id.offset < log.end);
    Some(FoundMessage {
        job: None,
        record: None,
        letter: None,
        topic: state.topics.live(id.on.topic)?.name.clone(),
        status: log.map(|_| MessageStatus::Finished),
        is_readable: log.is_some_and(|log| (log.log_start..log.stable_offset()).contains(&id.offset)),
        history: MessageHistory::default(),
        error: None,
    })
}

/// The messages of a run were settled together, so the first one has the time of the last error of all.
fn run_history(
    queue: &Queue,
    part: MessageRange,
    run: &Run,
    now: Timestamp,
) -> (MessageState, MessageHistory) {
    let (state, due) = if run.dead.is_some() {
        (MessageState::Dead, None)
    } else if run.is_leased(now) {
        (MessageState::Leased, Some(run.due))
    } else {
        (MessageState::Waiting, Some(run.ready()).filter(|ready| *ready > now))
    };
    // While a dead message is being copied, its run has the end of that lease.
    let died = (run.dead.is_some() && run.lease.is_none()).then_some(run.due);
    let failed_at = died.or_else(|| queue.errors.get((part.on, part.from)).map(|(time, _)| time));
    let deliveries = run.deliveries;
    (state, MessageHistory { deliveries, due, reason: run.dead, failed_at, ..MessageHistory::default() })
}

fn move_history(Move { time, deliveries, .. }: Move, now: Timestamp) -> (MessageState, MessageHistory) {
    let state = if time > now { MessageState::Scheduled } else { MessageState::Waiting };
    (state, MessageHistory { deliveries, due: (time > now).then_some(time), ..MessageHistory::default() })
}

/// The selected offsets of a topic that are in its log.
fn selected(state: &State, name: &TopicName, selection: &MessageSelection) -> Vec<MessageRange> {
    let Some(&topic) = state.topics.by_name.get(name) else { return Vec::new() };
    let next = |offset: Offset| Offset(offset.0.saturating_add(1));
    let in_log = |partition, from: Offset, to: Offset| {
        let on = TopicPartition { topic, partition };
        let log = partition_of(&state.topics, on)?;
        let (from, to) = (from.max(log.log_start), to.min(log.stable_offset()));
        (from < to).then_some(MessageRange { on, from, to })
    };
    match selection {
        MessageSelection::Only(messages) => {
            let named = messages.iter().filter(|message| message.topic == *name);
            named
                .filter_map(|message| in_log(message.partition, message.offset, next(message.offset)))
                .collect()
        }
        MessageSelection::After(after) => {
            let rest = |partition| match after {
                Some(after) if (name, partition) < (&after.topic, after.partition) => None,
                Some(after) if (name, partition) == (&after.topic, after.partition) => {
                    in_log(partition, next(after.offset), Offset::MAX)
                }
                _ => in_log(partition, Offset::ZERO, Offset::MAX),
            };
            let partitions =
                state.topics.get(topic).into_iter().flat_map(|known| known.partition_refs(topic));
            partitions.filter_map(|known| rest(known.on.partition)).collect()
        }
    }
}

impl Search<'_> {
    fn messages(&self, queue: &Queue, range: MessageRange) -> Vec<(MessageRange, MessageHistory)> {
        let Some(position) = queue.positions.get(&range.on) else { return Vec::new() };
        let mut found = Vec::new();
        let wanted = |part, (state, history)| (state == self.request.state).then_some((part, history));
        for runs in [&queue.runs, &queue.kept] {
            let parts = runs.parts(range);
            let parts =
                parts.filter(|(part, run)| !queue.sweep.is_stale(part.on, part.from) && !run.is_cancelled());
            let parts = parts.filter_map(|(part, run)| wanted(part, run_history(queue, part, run, self.now)));
            found.extend(parts.take(self.parts_max()));
        }
        let moved = queue.moved.within(range.on, range.from..range.to).filter(|&(offset, moved)| {
            self.bound.is_none_or(|bound| Due { time: moved.time, on: range.on, offset } <= bound)
        });
        let moved = moved.filter_map(|(offset, moved)| {
            wanted(range_of(MessageId::new(range.on, offset)), move_history(moved, self.now))
        });
        found.extend(moved.take(self.parts_max()));
        let is_waiting = self.request.state == MessageState::Waiting;
        let history = MessageHistory { as_of: Some(self.now), ..MessageHistory::default() };
        if let Some(bound) = self.bound {
            let parts = soonest::candidates(self.state, queue, range, bound, self.now);
            found.extend(parts.take(self.parts_max()).map(|part| (part, history)));
        } else if is_waiting || self.request.state == MessageState::Scheduled {
            let parts = schedule::candidates(self.state, queue, range, self.now, is_waiting);
            found.extend(parts.take(self.parts_max()).map(|part| (part, history)));
        }
        if is_waiting && let Some(new) = Extent::stored_from(&self.state.topics, position.next, range) {
            found.extend(
                schedule::unmarked(self.state, queue, new)
                    .take(self.parts_max())
                    .map(|part| (part, MessageHistory::default())),
            );
        }
        found.sort_by_key(|(part, _)| *part);
        found
    }

    /// The records of the dead-letter topic that no redrive has finished.
    fn letters(&self, range: MessageRange) -> Vec<(MessageRange, MessageHistory)> {
        let history = MessageHistory { is_letter: true, ..MessageHistory::default() };
        let parts =
            self.state.groups.queues.unfinished_letters(&self.state.topics, &self.request.queue, range);
        parts.take(self.parts_max()).map(|part| (part, history)).collect()
    }

    fn parts_max(&self) -> usize {
        self.request.max as usize + 1
    }
}
