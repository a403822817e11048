//! Queues in a snapshot. Members, positions and runs belong to the queue before them; indexes are built at the end.

use std::sync::Arc;

use carnax_core::holes::HoleSpan;
use carnax_core::id::{MessageId, PartitionIndex, TopicId, TopicPartition};
use carnax_core::limits;
use carnax_core::name::{GroupName, MemberId, TokenId};
use carnax_core::offset::Offset;
use carnax_core::time::Timestamp;
use carnax_core::topic::{ConfigEntries, TopicName};
use carnax_rpc::schedule::ScheduleBlock;
use carnax_rpc::{
    DeadReason, LeaseId, MessageRange, QUEUE_ERROR_BYTES_MAX, QueueConfig, QueueMemberDescription,
    QueueStart, QueueTotals,
};
use serde::{Deserialize, Serialize};

use super::check::{Checked, require};
use crate::State;
use crate::deliberate_bugs::{self, DeliberateBug};
use crate::queue::{
    Bitmap, Bookmark, Bucket, DEATHS_MAX, Ending, Floor, Holes, Lease, Link, Move, PAST_RANGES_MAX,
    PastRange, Position, QUEUE_MEMBER_EPOCH, Queue, Run, Runs, Timetable, Turn, Turns, partition_of,
};

/// A block can have a thousand times.
const FRAME_BLOCKS_MAX: usize = 8;

pub(super) type BlockRow = (TopicPartition, ScheduleBlock);
pub(super) type PastRow = (TopicPartition, Vec<PastRange>);
/// A partition, and the offset below which its runs are being removed.
pub(super) type StaleRow = (TopicPartition, Offset);
/// A message, when its error was reported, and the text.
pub(super) type ErrorRow = (TopicPartition, Offset, Timestamp, String);
pub(super) type HolesRow = (TopicPartition, Vec<HoleSpan>);
/// A partition, and its end at the last growth of its topic.
pub(super) type GrowthRow = (TopicPartition, Offset);
/// A partition, and the offset from which all its endings are known.
pub(super) type EndingsRow = (TopicPartition, Offset);
pub(super) type BitmapRow = (TopicPartition, Offset, Ending, Bitmap);
pub(super) type MovedRow = (TopicPartition, Offset, Move);
pub(super) type CopyRow = (MessageId, Link);

#[derive(Serialize, Deserialize)]
pub(super) struct QueueHead {
    pub(super) name: GroupName,
    version: u64,
    start: QueueStart,
    config: ConfigEntries,
    topics: Vec<TopicName>,
    totals: QueueTotals,
    turn: Option<TopicPartition>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    owner: Option<TokenId>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    dead_letter_token: Option<TokenId>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    dead_letter_credential: Option<bool>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    implicit: Vec<TopicName>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    kept_default: Option<TopicName>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    deaths: Vec<MessageRange>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    sweep_cursor: Option<(TopicPartition, Offset)>,
    #[serde(default, skip_serializing_if = "is_default")]
    paused: bool,
    #[serde(default, skip_serializing_if = "is_default")]
    forgotten: u64,
    #[serde(default, skip_serializing_if = "is_default")]
    cancelled: u64,
    #[serde(default, skip_serializing_if = "is_default")]
    discarded: u64,
    #[serde(default, skip_serializing_if = "is_default")]
    skipped: u64,
    #[serde(default, skip_serializing_if = "is_default")]
    purges: bool,
    #[serde(default, skip_serializing_if = "is_default")]
    turns: Turns,
    #[serde(default, skip_serializing_if = "is_default")]
    bucket: Bucket,
    #[serde(default, skip_serializing_if = "is_default")]
    floor: Floor,
}

/// Encoded as an array, as is [`RunRow`].
#[derive(Serialize, Deserialize)]
pub(super) struct PositionRow(
    TopicId,
    PartitionIndex,
    /// The first offset that was not delivered.
    Offset,
    /// The first unfinished offset, and since when it is the first.
    Option<(Offset, Timestamp)>,
    #[serde(default, skip_serializing_if = "Option::is_none")] Option<TurnRow>,
);

/// The fields of a [`Turn`], in their order.
type TurnRow = (Timestamp, u64, bool, Timestamp, Bucket);

#[derive(Serialize, Deserialize)]
pub(super) struct RunRow(
    TopicId,
    PartitionIndex,
    /// The first offset, and one past the last.
    (Offset, Offset),
    /// Deliveries.
    u32,
    /// The hash of the key.
    Option<u64>,
    /// The lease and its holder.
    Option<(LeaseId, Option<MemberId>)>,
    /// The end of the lease or delay.
    Timestamp,
    Option<DeadReason>,
    /// The backoff after the lease.
    #[serde(default, skip_serializing_if = "is_default")]
    u32,
);

pub(super) fn head(name: &GroupName, queue: &Queue) -> QueueHead {
    let is_bad =
        deliberate_bugs::makes(DeliberateBug::WriteBadSnapshots) && name.as_str() == deliberate_bugs::POISON;
    QueueHead {
        name: name.clone(),
        version: if is_bad { u64::MAX } else { queue.version },
        start: queue.start,
        config: (*queue.entries).clone(),
        topics: queue.topics.keys().cloned().collect(),
        totals: queue.totals,
        turn: queue.turn,
        owner: queue.owner.clone(),
        dead_letter_token: queue.dead_letter_token.clone(),
        dead_letter_credential: queue.dead_letter_credential,
        implicit: queue.implicit.iter().cloned().collect(),
        kept_default: queue.kept_default.clone(),
        deaths: queue.deaths.to_vec(),
        sweep_cursor: queue.sweep.cursor,
        paused: queue.paused,
        forgotten: queue.forgotten,
        cancelled: queue.cancelled,
        discarded: queue.discarded,
        skipped: queue.skipped,
        purges: queue.sweep.purges,
        floor: queue.floor.clone(),
        turns: queue.turns,
        bucket: queue.bucket,
    }
}

pub(super) fn member_rows(queue: &Queue) -> impl Iterator<Item = QueueMemberDescription> {
    queue.members.values().map(|member| (**member).clone())
}

pub(super) fn position_rows(queue: &Queue) -> impl Iterator<Item = PositionRow> {
    queue.positions.iter().map(|(on, position)| {
        let Turn { time, number, new_first, keys_read, bucket } = position.turn;
        let turn = (!is_default(&position.turn)).then_some((time, number, new_first, keys_read, bucket));
        PositionRow(on.topic, on.partition, position.next, position.oldest, turn)
    })
}

pub(super) fn run_rows(runs: &Runs) -> impl Iterator<Item = RunRow> {
    runs.iter().map(|(on, from, run)| {
        let backoff_ms = run.lease.as_ref().map_or(0, |lease| lease.backoff_ms);
        let lease = run.lease.clone().map(|Lease { id, holder, .. }| (id, holder));
        RunRow(
            on.topic,
            on.partition,
            (from, run.to),
            run.deliveries,
            run.key,
            lease,
            run.due,
            run.dead,
            backoff_ms,
        )
    })
}

/// Entries of version 0.4 can leave texts without a message. They are omitted, so that a node that has dropped them when it
/// read a snapshot has the same checksum as one that has not.
pub(super) fn error_rows(queue: &Queue) -> impl Iterator<Item = ErrorRow> {
    let texts = queue.errors.iter().filter(|(message, ..)| queue.has_message(*message));
    texts.map(|((partition, offset), time, text)| (partition, offset, time, text.to_owned()))
}

/// The rows of each frame.
pub(super) fn block_rows<const BY_LATEST: bool>(
    table: &Timetable<BY_LATEST>,
) -> impl Iterator<Item = Vec<BlockRow>> {
    let mut rows = table.iter().map(|(on, block)| (on, block.clone())).peekable();
    std::iter::from_fn(move || rows.peek().is_some().then(|| rows.by_ref().take(FRAME_BLOCKS_MAX).collect()))
}

/// Requires that the topics were read before.
pub(super) fn add(state: &mut State, head: QueueHead) -> Checked {
    let QueueHead { name, version, start, config: entries, topics, totals, turn, .. } = head;
    let queues = &mut state.groups.queues;
    require(queues.by_name.len() < limits::QUEUES_MAX, "too many queues")?;
    require(queues.by_name.get_max().is_none_or(|(last, _)| *last < name), "queues out of order")?;
    require(version <= queues.last_version, "a version of a queue that was not assigned")?;
    require(topics.len() <= limits::QUEUE_TOPICS_MAX, "too many topics in a queue")?;
    require(head.implicit.iter().all(|topic| topics.contains(topic)), "an unknown implicit topic")?;
    require(head.deaths.len() <= DEATHS_MAX, "too many deaths in a queue")?;
    let config = QueueConfig::from_entries(&entries).map_err(|_| "invalid settings of a queue")?;
    let mut queue = Queue::new(entries, config);
    queue.version = version;
    queue.start = start;
    queue.totals = totals;
    queue.turn = turn;
    queue.paused = head.paused;
    queue.forgotten = head.forgotten;
    queue.cancelled = head.cancelled;
    queue.discarded = head.discarded;
    queue.skipped = head.skipped;
    queue.sweep.purges = head.purges;
    queue.turns = head.turns;
    queue.bucket = head.bucket;
    queue.floor = head.floor;
    queue.owner = head.owner;
    queue.dead_letter_token = head.dead_letter_token;
    queue.dead_letter_credential = head.dead_letter_credential;
    queue.implicit = head.implicit.into_iter().collect();
    queue.kept_default = head.kept_default;
    queue.deaths = Arc::new(head.deaths);
    queue.sweep.cursor = head.sweep_cursor;
    for topic in &topics {
        queue.add_topic(&state.topics, state.log_time, topic);
    }
    require(queue.kept_default.iter().all(|topic| queue.defines(topic)), "an unknown default topic")?;
    queues.insert(&name, queue);
    require(queues.partition_count() <= 2 * limits::QUEUE_PARTITIONS_MAX, "too many partitions in queues")
}

pub(super) fn add_member(state: &mut State, member: QueueMemberDescription) -> Checked {
    change_last(state, |queue| {
        require(queue.members.len() < limits::GROUP_MEMBERS_MAX, "too many members in a queue")?;
        let has_topics = member.topics.iter().all(|topic| queue.topics.contains_key(topic));
        require(has_topics && member.epoch == QUEUE_MEMBER_EPOCH, "an invalid member of a queue")?;
        let replaced = queue.members.insert(member.member.clone(), Arc::new(member));
        require(replaced.is_none(), "a member of a queue twice")
    })
}

pub(super) fn add_position(
    state: &mut State,
    PositionRow(topic, partition, next, oldest, turn): PositionRow,
) -> Checked {
    let on = TopicPartition { topic, partition };
    let known = partition_of(&state.topics, on).ok_or("a position in an unknown partition")?;
    require(known.log_start <= next && next <= known.end, "a position outside its partition")?;
    let turn = turn.map_or_else(Turn::default, |(time, number, new_first, keys_read, bucket)| Turn {
        time,
        number,
        new_first,
        keys_read,
        bucket,
    });
    change_last(state, |queue| {
        require(queue.runs.messages() == 0, "a position after runs")?;
        let replaced = queue.positions.insert(on, Position { oldest, turn, ..Position::at(next) });
        require(replaced.is_some(), "a position in a topic that the queue does not have")
    })
}

pub(super) fn add_bookmark(state: &mut State, topic: TopicId, bookmark: Arc<Bookmark>) -> Checked {
    require(bookmark.is_valid(&state.topics, topic), "an invalid bookmark")?;
    change_last(state, |queue| {
        require(!queue.bookmarks.contains_key(&topic), "a bookmark twice")?;
        queue.add_bookmark(topic, bookmark);
        Ok(())
    })
}

pub(super) fn add_stale(state: &mut State, (on, before): StaleRow) -> Checked {
    change_last(state, |queue| require(queue.sweep.stale.insert(on, before).is_none(), "stale runs twice"))
}

pub(super) fn add_marks(state: &mut State, (on, block): BlockRow) -> Checked {
    let partition = partition_of(&state.topics, on).ok_or("marks in an unknown partition")?;
    require(
        state.groups.queues.marks.blocks.try_push(on, block, partition.log_start..partition.end),
        "invalid marks",
    )
}

pub(super) fn add_past_marks(state: &mut State, (on, past): PastRow) -> Checked {
    require(
        partition_of(&state.topics, on).is_some() && past.len() <= PAST_RANGES_MAX,
        "invalid past marks",
    )?;
    require(state.groups.queues.marks.past.insert(on, past).is_none(), "the past marks of a partition twice")
}

pub(super) fn add_scheduled(state: &mut State, (on, block): BlockRow) -> Checked {
    let log_start = rows_from(state, on).ok_or("a schedule in an unknown partition")?;
    change_last(state, |queue| {
        let next = queue.next(on).unwrap_or(log_start);
        let schedule =
            if queue.runs.is_active(on.topic) { &mut queue.schedule } else { &mut queue.inactive_schedule };
        require(schedule.try_push(on, block, log_start..next), "an invalid schedule")
    })
}

pub(super) fn add_holes(state: &mut State, (on, spans): HolesRow) -> Checked {
    let partition = partition_of(&state.topics, on).ok_or("holes in an unknown partition")?;
    require(Holes::are_valid(&spans, partition.end), "invalid holes")?;
    require(state.groups.queues.holes.0.insert(on, spans).is_none(), "the holes of a partition twice")
}

pub(super) fn add_growth(state: &mut State, (on, end): GrowthRow) -> Checked {
    let partition = partition_of(&state.topics, on).ok_or("a growth of an unknown partition")?;
    require(partition.log_start < end && end <= partition.end, "an invalid offset of a growth")?;
    require(state.groups.queues.grown_at.insert(on, end).is_none(), "the growth of a partition twice")
}

pub(super) fn add_abandoned_letters(state: &mut State, (on, spans): HolesRow) -> Checked {
    let partition = partition_of(&state.topics, on).ok_or("dead letters in an unknown partition")?;
    require(Holes::are_valid(&spans, partition.end), "invalid offsets of dead letters")?;
    require(state.groups.queues.abandoned_letters.0.insert(on, spans).is_none(), "dead letters twice")
}

pub(super) fn add_letters(state: &mut State, (on, spans): HolesRow) -> Checked {
    require(Holes::are_valid(&spans, Offset::MAX), "invalid offsets of dead letters")?;
    change_last(state, |queue| require(queue.letters.0.insert(on, spans).is_none(), "dead letters twice"))
}

pub(super) fn add_endings(state: &mut State, (on, complete_from): EndingsRow) -> Checked {
    change_last(state, |queue| {
        require(queue.next(on).is_some(), "endings in a partition that the queue does not have")?;
        queue.endings.begin(on, complete_from);
        Ok(())
    })
}

pub(super) fn add_bitmap(state: &mut State, (on, base, ending, bitmap): BitmapRow) -> Checked {
    change_last(state, |queue| require(queue.endings.try_add(on, base, ending, bitmap), "an invalid bitmap"))
}

pub(super) fn add_moved(state: &mut State, (on, offset, moved): MovedRow) -> Checked {
    let log = rows_from(state, on).zip(partition_of(&state.topics, on));
    let is_in_log = log.is_some_and(|(from, log)| (from..log.end).contains(&offset));
    change_last(state, |queue| {
        let is_valid = is_in_log && moved.deliveries <= limits::QUEUE_DELIVERIES_MAX;
        let next = queue.next(on).filter(|_| is_valid).ok_or("an invalid rescheduled message")?;
        queue.moved.insert(on, offset, moved, next);
        Ok(())
    })
}

pub(super) fn add_copy(state: &mut State, (record, link): CopyRow) -> Checked {
    change_last(state, |queue| require(queue.copies.try_insert(record, link), "a copy of a job twice"))
}

pub(super) fn add_error(state: &mut State, (on, from, time, text): ErrorRow) -> Checked {
    let range = MessageRange { on, from, to: Offset(from.0.saturating_add(1)) };
    change_last(state, |queue| {
        require(queue.remembers(range) && text.len() <= QUEUE_ERROR_BYTES_MAX, "an invalid error text")?;
        queue.errors.set(range, time, &text);
        Ok(())
    })
}

pub(super) fn add_run(state: &mut State, row: RunRow) -> Checked {
    add_to(state, row, |queue| &mut queue.runs)
}

pub(super) fn add_kept(state: &mut State, row: RunRow) -> Checked {
    require(matches!(row, RunRow(.., None, _, Some(_), _)), "a kept run that is leased or not dead")?;
    add_to(state, row, |queue| &mut queue.kept)
}

fn add_to(state: &mut State, row: RunRow, runs: fn(&mut Queue) -> &mut Runs) -> Checked {
    let RunRow(topic, partition, (from, to), deliveries, key, lease, due, dead, backoff_ms) = row;
    if deliberate_bugs::makes(DeliberateBug::SnapshotForgetsRuns) {
        return Ok(());
    }
    let on = TopicPartition { topic, partition };
    let log_start = rows_from(state, on);
    change_last(state, |queue| {
        let bounds = log_start.zip(queue.next(on));
        let is_delivered = bounds.is_some_and(|(log_start, next)| log_start <= from && to <= next);
        require(
            from < to && (is_delivered || queue.sweep.is_stale(on, from)),
            "a run outside the delivered offsets",
        )?;
        require(to.since(from) <= u64::from(limits::RECEIVE_MESSAGES_MAX), "a run that is too long")?;
        require(queue.runs.parts(MessageRange { on, from, to }).next().is_none(), "runs that overlap")?;
        require(runs(queue).end().is_none_or(|end| end <= (on, from)), "runs out of order")?;
        let lease = lease.map(|(id, holder)| Lease { id, holder, backoff_ms });
        let run = Run { to, deliveries, key, lease, due, dead };
        require(
            deliveries <= limits::QUEUE_DELIVERIES_MAX || run.is_cancelled(),
            "a run with too many deliveries",
        )?;
        runs(queue).insert(on, from, run);
        Ok(())
    })
}

/// Requires that the groups were read before.
pub(super) fn end(state: &mut State) -> Checked {
    let groups = &mut state.groups;
    let is_shared = groups.queues.by_name.keys().any(|name| groups.by_name.contains_key(name));
    require(!is_shared, "a queue with the name of a group")?;
    groups.queues = groups.queues.reindexed(&state.topics, state.log_time);
    Ok(())
}

/// The lowest offset at which the last queue can have rows in a partition.
fn rows_from(state: &State, on: TopicPartition) -> Option<Offset> {
    state.groups.queues.by_name.get_max()?.1.rows_from(&state.topics, on)
}

fn change_last(state: &mut State, change: impl FnOnce(&mut Queue) -> Checked) -> Checked {
    const NO_QUEUE: &str = "rows of a queue before the queue";
    let queues = &mut state.groups.queues;
    let name = queues.by_name.get_max().ok_or(NO_QUEUE)?.0.clone();
    queues.change(&name, change).map_err(|_| NO_QUEUE)?
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}
