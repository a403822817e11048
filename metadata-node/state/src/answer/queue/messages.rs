//! Lists the messages of a queue by their state.

use carnax_core::id::TopicPartition;
use carnax_core::limits;
use carnax_core::offset::Offset;
use carnax_core::problem::Problem;
use carnax_core::time::Timestamp;
use carnax_core::topic::TopicName;
use carnax_rpc::{
    ListMessages, ListedRange, MessageHistory, MessagePage, MessageRange, MessageSelection, MessageState,
    redrive_queue,
};

use super::delivery::Planner;
use super::schedule;
use crate::State;
use crate::answer::page_limit;
use crate::queue::{Extent, Queue, Run, partition_of};

/// Finds the messages in a range. Each function returns its first parts in order: more than a page, or all.
struct Search<'a> {
    state: &'a State,
    request: &'a ListMessages,
    now: Timestamp,
}

/// Lists messages at a log time. The time grows with the partitions and runs of the queue.
///
/// # Errors
/// `queue_not_found`, and `invalid_value` for a page size outside 1 to 1,000.
pub fn list_messages(state: &State, request: &ListMessages, now: Timestamp) -> Result<MessagePage, Problem> {
    let mut left = page_limit(request.max, limits::RECEIVE_MESSAGES_MAX)? as u64;
    let queue = state.groups.queues.get(&request.queue)?;
    let search = &Search { state, request, now };
    let found = request.topics.iter().flat_map(|topic| {
        let has_letters =
            request.state == MessageState::Dead && queue.config.dead_letter_topic.as_ref() == Some(topic);
        let ranges = selected(state, topic, &request.selection).into_iter();
        ranges.flat_map(
            move |range| if has_letters { search.letters(range) } else { search.messages(queue, range) },
        )
    });
    let mut planner = Planner { state, inline_bytes: 0 };
    let mut page = MessagePage::default();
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
    page.errors = queue.errors.texts(page.ranges.iter().map(|listed| listed.messages.range));
    Ok(page)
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
        for runs in [&queue.runs, &queue.kept] {
            let parts = runs.parts(range).filter(|(part, _)| !queue.sweep.is_stale(part.on, part.from));
            found.extend(
                parts.filter_map(|(part, run)| Some((part, self.history(run)?))).take(self.parts_max()),
            );
        }
        let is_waiting = self.request.state == MessageState::Waiting;
        if is_waiting || self.request.state == MessageState::Scheduled {
            let history = MessageHistory { as_of: Some(self.now), ..MessageHistory::default() };
            let parts = schedule::candidates(self.state, queue, range, self.now, is_waiting);
            found.extend(parts.take(self.parts_max()).map(|part| (part, history)));
        }
        if is_waiting && let Some(new) = self.stored_from(position.next, range) {
            found.extend(
                schedule::unmarked(self.state, new)
                    .take(self.parts_max())
                    .map(|part| (part, MessageHistory::default())),
            );
        }
        found.sort_by_key(|(part, _)| *part);
        found
    }

    /// The records of the dead-letter topic that no redrive has finished.
    fn letters(&self, range: MessageRange) -> Vec<(MessageRange, MessageHistory)> {
        let progress =
            redrive_queue(&self.request.queue).and_then(|name| self.state.groups.queues.by_name.get(&name));
        let next = progress
            .and_then(|queue| queue.positions.get(&range.on))
            .map_or(Offset::ZERO, |position| position.next);
        let passed = MessageRange { to: range.to.min(next), ..range };
        let runs = progress.into_iter().flat_map(|queue| queue.runs.parts(passed)).map(|(part, _)| part);
        let history = MessageHistory { is_letter: true, ..MessageHistory::default() };
        runs.chain(self.stored_from(next, range)).take(self.parts_max()).map(|part| (part, history)).collect()
    }

    /// `None` if the run is in another state.
    fn history(&self, run: &Run) -> Option<MessageHistory> {
        let (state, due) = if run.dead.is_some() {
            (MessageState::Dead, None)
        } else if run.lease.is_some() && run.due > self.now {
            (MessageState::Leased, Some(run.due))
        } else {
            (MessageState::Waiting, Some(run.ready()).filter(|ready| *ready > self.now))
        };
        (state == self.request.state).then_some(MessageHistory {
            deliveries: run.deliveries,
            due,
            reason: run.dead,
            is_letter: false,
            as_of: None,
        })
    }

    /// The rest of a range from an offset on, without a hole at its start.
    fn stored_from(&self, offset: Offset, range: MessageRange) -> Option<MessageRange> {
        let from = Extent::first(partition_of(&self.state.topics, range.on)?, offset.max(range.from))?.from;
        (from < range.to).then_some(MessageRange { from, ..range })
    }

    fn parts_max(&self) -> usize {
        self.request.max as usize + 1
    }
}
