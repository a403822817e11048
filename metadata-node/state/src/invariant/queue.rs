//! Invariants of queues.

use std::ops::Range;

use carnax_core::id::TopicPartition;
use carnax_core::limits;
use carnax_core::offset::Offset;
use carnax_rpc::{MessageRange, QUEUE_COPIES_MAX, QUEUE_ERRORS_BYTES_MAX, QUEUE_KEPT_MAX, QueueOrder};

use super::violated;
use crate::State;
use crate::feature_level::FeatureLevel;
use crate::log::segment::Moment;
use crate::queue::{
    Copies, DEATHS_MAX, Ending, Floor, Holes, Moved, Queue, Timetable, bitmap_end, partition_of,
};

pub(super) fn check(state: &State) -> Vec<String> {
    let mut swept = state.clone();
    let level = state.feature_level().unwrap_or(FeatureLevel::UNRECORDED);
    let at = Moment { index: state.applied, time: state.log_time, level };
    swept.groups.queues.sweep(&state.topics, at, usize::MAX);
    let state = &swept;
    let mut broken: Vec<String> = violated!(
        state,
        holes_are_in_partitions,
        growths_are_in_partitions,
        marks_are_in_partitions,
        queue_indexes_match,
        queue_names_are_not_groups
    )
    .into_iter()
    .map(str::to_owned)
    .collect();
    for (name, queue) in &state.groups.queues.by_name {
        let names = violated!(
            (state, &**queue),
            positions_match_topics,
            bookmarks_are_in_absent_topics,
            runs_are_delivered_and_disjoint,
            dead_runs_have_a_topic,
            the_floor_is_in_the_dead_letter_topic,
            deaths_were_delivered,
            scheduled_messages_were_passed_and_have_no_run,
            kept_runs_are_dead_and_in_the_log,
            errors_have_messages,
            ended_messages_have_no_rows,
            moved_messages_have_no_other_rows,
            jobs_with_copies_do_not_run,
            one_lease_has_an_ordered_partition,
        );
        broken.extend(names.into_iter().map(|violation| format!("queue {name}: {violation}")));
    }
    broken
}

/// Runs change only through methods that update their indexes, and each change of a partition ends with a refresh.
fn queue_indexes_match(state: &State) -> bool {
    let queues = &state.groups.queues;
    queues.reindexed(&state.topics, state.log_time) == *queues
}

/// Each kind is created only if the other does not have the name.
fn queue_names_are_not_groups(state: &State) -> bool {
    state.groups.queues.by_name.keys().all(|name| !state.groups.by_name.contains_key(name))
}

/// Creating, growing, trimming and deleting a topic update its queues. `next` moves only up to the stable offset, which
/// never decreases.
fn positions_match_topics((state, queue): (&State, &Queue)) -> bool {
    let topics = &state.topics;
    let ids_match = queue.topics.iter().all(|(name, id)| topics.by_name.get(name) == id.as_ref());
    let existing = queue.topics.values().flatten().filter_map(|id| Some((*id, topics.get(*id)?)));
    let mut partitions: Vec<TopicPartition> =
        existing.flat_map(|(id, topic)| topic.partition_refs(id).map(|found| found.on)).collect();
    partitions.sort_unstable();
    let is_inside = |on: TopicPartition, next: Offset| {
        partition_of(topics, on).is_some_and(|found| found.log_start <= next && next <= found.stable_offset())
    };
    ids_match
        && queue.implicit.iter().all(|name| queue.topics.contains_key(name))
        && queue.kept_default.iter().all(|name| queue.defines(name))
        && queue.positions.keys().eq(&partitions)
        && queue.positions.iter().all(|(on, position)| is_inside(*on, position.next))
}

/// A deleted topic is not trimmed, and its bookmarks end with its undeletion, or its purge. Those of a removed topic end with its
/// return.
fn bookmarks_are_in_absent_topics((state, queue): (&State, &Queue)) -> bool {
    queue.bookmarks.iter().all(|(id, bookmark)| {
        bookmark.is_valid(&state.topics, *id)
            && (bookmark.removed.is_some() || queue.topics.contains_key(&bookmark.topic))
            && queue.removed.get(id) == bookmark.removed.as_ref()
            && queue.partitions_of(*id).next().is_none()
    }) && queue.removed.len() <= limits::QUEUE_TOPICS_MAX
}

/// A run is created from `next` on, by one receive, and afterwards only split or removed.
fn runs_are_delivered_and_disjoint((state, queue): (&State, &Queue)) -> bool {
    let mut end = None;
    queue.runs.iter().all(|(on, from, run)| {
        let follows = end.replace((on, run.to)).is_none_or(|end| end <= (on, from));
        follows
            && (1..=u64::from(limits::RECEIVE_MESSAGES_MAX)).contains(&run.to.since(from))
            && queue.rows_from(&state.topics, on).is_some_and(|lowest| lowest <= from)
            && queue.next(on).is_some_and(|next| run.to <= next)
    })
}

/// Without a dead-letter topic, dead messages are dropped, also when the setting is removed. A credential belongs to the
/// token that has set it.
fn dead_runs_have_a_topic((_, queue): (&State, &Queue)) -> bool {
    (queue.dead_letter_token.is_some() || queue.dead_letter_credential.is_none())
        && (queue.config.dead_letter_topic.is_some()
            || queue.runs.iter().all(|(_, _, run)| run.dead.is_none()))
}

/// Each change of the dead-letter topic sets the floor to the ends of its partitions, which never decrease.
fn the_floor_is_in_the_dead_letter_topic((state, queue): (&State, &Queue)) -> bool {
    queue.floor.is_valid(&state.topics)
        && (queue.config.dead_letter_topic.is_some() || queue.floor == Floor::default())
}

/// A run moves between the two sets, and the sweep removes it from either.
fn kept_runs_are_dead_and_in_the_log((state, queue): (&State, &Queue)) -> bool {
    queue.kept.messages() <= QUEUE_KEPT_MAX
        && queue.kept.iter().all(|(on, from, run)| {
            run.dead.is_some()
                && queue.runs.parts(MessageRange { on, from, to: run.to }).next().is_none()
                && queue.rows_from(&state.topics, on).is_some_and(|lowest| lowest <= from)
                && queue.next(on).is_some_and(|next| run.to <= next)
        })
}

/// A message gets a bit when it loses its last row, except for the run that holds its key. Only a cancellation in time
/// ends a message that was not reached.
fn ended_messages_have_no_rows((state, queue): (&State, &Queue)) -> bool {
    let has_ended = |on, offsets: Range<Offset>| {
        (offsets.start.0..offsets.end.0).any(|offset| queue.endings.get(on, Offset(offset)).is_some())
    };
    let mut runs = queue.runs.iter().chain(queue.kept.iter()).filter(|(_, _, run)| !run.is_cancelled());
    let mut blocks = queue.schedule.iter().chain(queue.inactive_schedule.iter());
    queue.endings.partitions().all(|(on, _)| queue.next(on).is_some())
        && queue.endings.len() == queue.endings.bitmaps().count() as u64
        && queue.endings.bitmaps().all(|(on, base, ending, bitmap)| {
            let end = if ending == Ending::Cancelled {
                partition_of(&state.topics, on).map(|log| log.end)
            } else {
                queue.next(on)
            };
            Some(bitmap_end(base, &bitmap)) <= end
        })
        && (queue.endings.len() == 0
            || !(runs.any(|(on, from, run)| has_ended(on, from..run.to))
                || blocks
                    .any(|(on, block)| block.ranges(Offset::ZERO).any(|offsets| has_ended(on, offsets)))))
}

/// A rescheduled message leaves its run or block, and is indexed by time once `next` has passed it.
fn moved_messages_have_no_other_rows((state, queue): (&State, &Queue)) -> bool {
    let mut rebuilt = Moved::default();
    queue.moved.iter().all(|(on, offset, moved)| {
        let Some(next) = queue.next(on) else { return false };
        rebuilt.insert(on, offset, moved, next);
        queue.rows_from(&state.topics, on).is_some_and(|lowest| lowest <= offset)
            && !queue.has_message((on, offset))
            && queue.endings.get(on, offset).is_none()
            && queue.schedule.parts(on, offset..Offset(offset.0 + 1)).next().is_none()
    }) && rebuilt == queue.moved
}

/// A copy is linked when the record before it has ended, and a reset unlinks the jobs of records that run again.
fn jobs_with_copies_do_not_run((_, queue): (&State, &Queue)) -> bool {
    let mut rebuilt = Copies::default();
    queue.copies.iter().all(|(record, link)| {
        rebuilt.try_insert(record, link) && link.job.is_none_or(|job| queue.run_of(job).is_none())
    }) && rebuilt == queue.copies
        && queue.copies.len() <= QUEUE_COPIES_MAX
}

/// A text is removed with its message.
fn errors_have_messages((_, queue): (&State, &Queue)) -> bool {
    queue.errors.bytes() <= QUEUE_ERRORS_BYTES_MAX
        && queue
            .errors
            .iter()
            .all(|((on, from), ..)| queue.remembers(MessageRange { on, from, to: Offset(from.0 + 1) }))
}

/// With `order=partition`, a receive ends all former leases of the partition.
fn one_lease_has_an_ordered_partition((_, queue): (&State, &Queue)) -> bool {
    let live = queue.runs.iter().filter(|(_, _, run)| run.dead.is_none());
    let leases: Vec<_> = live.filter_map(|(on, _, run)| Some((on, run.lease.as_ref()?.id))).collect();
    queue.config.order != QueueOrder::Partition
        || leases.windows(2).all(|pair| pair[0].0 != pair[1].0 || pair[0].1 == pair[1].1)
}

/// Dead messages were delivered: only a reset and the removal of a topic move `next` back, and both forget the deaths. At
/// levels 14 and 15, a reset keeps those of a removed topic that it adds again, and an upgrade does not remove them.
fn deaths_were_delivered((state, queue): (&State, &Queue)) -> bool {
    let may_be_stale = state.feature_level().is_some_and(|level| level >= FeatureLevel::QUEUES_KEEP_PROGRESS);
    let is_valid = |dead: &MessageRange| {
        queue.positions.get(&dead.on).is_some_and(|position| may_be_stale || dead.to <= position.next)
    };
    queue.deaths.len() <= DEATHS_MAX && queue.deaths.iter().all(is_valid)
}

/// An offset becomes a hole once, and the holes of a topic are deleted with it.
fn holes_are_in_partitions(state: &State) -> bool {
    let queues = &state.groups.queues;
    queues.holes.0.iter().chain(&queues.abandoned_letters.0).all(|(on, spans)| {
        partition_of(&state.topics, *on).is_some_and(|partition| Holes::are_valid(spans, partition.end))
    })
}

/// The log start and the purge of a topic remove the offsets of its growth.
fn growths_are_in_partitions(state: &State) -> bool {
    state.groups.queues.grown_at.iter().all(|(on, end)| {
        partition_of(&state.topics, *on).is_some_and(|log| log.log_start < *end && *end <= log.end)
    })
}

/// Trims and deletions remove marks, and blocks change only through methods that update their indexes.
fn marks_are_in_partitions(state: &State) -> bool {
    let marks = &state.groups.queues.marks;
    let mut rebuilt = Timetable::default();
    marks.blocks.iter().all(|(on, block)| {
        partition_of(&state.topics, on)
            .is_some_and(|log| rebuilt.try_push(on, block.clone(), log.log_start..log.end))
    }) && rebuilt == marks.blocks
        && marks.past.keys().all(|on| partition_of(&state.topics, *on).is_some())
}

/// A message enters the schedule when `next` passes it, and leaves it when it gets a run.
fn scheduled_messages_were_passed_and_have_no_run((state, queue): (&State, &Queue)) -> bool {
    [(&queue.schedule, true), (&queue.inactive_schedule, false)].into_iter().all(|(schedule, is_active)| {
        let mut rebuilt = Timetable::default();
        schedule.iter().all(|(on, block)| {
            let bounds = queue.rows_from(&state.topics, on).zip(queue.next(on));
            queue.runs.is_active(on.topic) == is_active
                && bounds.is_some_and(|(lowest, next)| rebuilt.try_push(on, block.clone(), lowest..next))
        }) && rebuilt == *schedule
            && queue.runs.iter().all(|(on, from, run)| schedule.parts(on, from..run.to).next().is_none())
    })
}
