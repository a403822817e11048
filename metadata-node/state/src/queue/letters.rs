//! The dead letters of a queue: the records of its dead-letter topic from its *floor* on that no redrive has finished.
//!
//! The queue owns the floor, and raises it to discard all letters at once. Its *progress*, the queue `QUEUE.redrive`, has the
//! letters that were sent back or discarded singly. It follows the floor, and no command can move it back.
//!
//! Design: `docs/dev/design/failed-jobs.md`.

use std::collections::BTreeMap;
use std::sync::Arc;

use carnax_core::id::{TopicId, TopicPartition};
use carnax_core::name::GroupName;
use carnax_core::offset::Offset;
use carnax_core::problem::{Problem, Reason};
use carnax_core::time::Timestamp;
use carnax_core::topic::TopicName;
use carnax_rpc::{MessageRange, QueueOrder, UnitSettlement, UnitSlice, redrive_queue};
use serde::{Deserialize, Serialize};

use super::copies::CopyKind;
use super::extent::Extent;
use super::{Queue, Queues, partition_of};
use crate::log::topic::Topics;

/// Deleted dead-letter topics that get a floor too, because they can return.
const DELETED_TOPICS_MAX: usize = 8;

/// What a command on a whole queue may do to its dead letters.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Letters {
    /// The command is refused if a letter would lose its job.
    Keep,
    /// All are discarded if one would lose its job.
    DiscardIfNeeded,
    Discard,
}

/// For each partition of a dead-letter topic, the first offset that can be a letter of the queue. Empty below feature level 16.
/// Part of the snapshot format.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Floor(Arc<Vec<(TopicId, Vec<Offset>)>>);

impl Floor {
    pub(crate) fn of(&self, on: TopicPartition) -> Offset {
        let offsets = self.0.iter().find(|(topic, _)| *topic == on.topic).map(|(_, offsets)| offsets);
        offsets.and_then(|offsets| offsets.get(on.partition.0 as usize)).copied().unwrap_or(Offset::ZERO)
    }

    pub(super) fn partitions(&self) -> u64 {
        self.0.iter().map(|(_, offsets)| offsets.len() as u64).sum()
    }

    /// Whether no offset is beyond the end of its partition.
    pub(crate) fn is_valid(&self, topics: &Topics) -> bool {
        let known = self.0.iter().filter_map(|(id, _)| Some(topics.get(*id)?.partition_refs(*id)));
        known.flatten().all(|known| self.of(known.on) <= known.partition.end)
    }

    fn at_end(topics: &Topics, ids: Vec<TopicId>) -> Self {
        let mut ends = Vec::new();
        for (id, topic) in ids.into_iter().filter_map(|id| Some((id, topics.get(id)?))) {
            if topic.partition_refs(id).any(|known| known.partition.log_start < known.partition.end) {
                ends.push((id, topic.partition_refs(id).map(|known| known.partition.end).collect()));
            }
        }
        Self(Arc::new(ends))
    }
}

impl Queues {
    /// The parts of a range of the dead-letter topic that are in the list of dead messages, ascending.
    pub(crate) fn unfinished_letters(
        &self,
        topics: &Topics,
        name: &GroupName,
        range: MessageRange,
    ) -> impl Iterator<Item = MessageRange> {
        let floor = self.by_name.get(name).map_or(Offset::ZERO, |queue| queue.floor.of(range.on));
        let range = MessageRange { from: range.from.max(floor), ..range };

        let progress = self.by_name.get(&redrive_queue(name));
        let next = progress.and_then(|queue| queue.next(range.on)).unwrap_or(Offset::ZERO);
        let passed = MessageRange { to: range.to.min(next), ..range };
        let runs = progress.into_iter().flat_map(move |queue| {
            let parts = queue.runs.parts(passed).map(|(part, _)| part);
            parts.filter(|part| !queue.sweep.is_stale(part.on, part.from))
        });
        runs.chain(Extent::stored_from(topics, next, range))
    }

    /// Counts the unfinished letters, except those that other queues have noted as theirs.
    pub(crate) fn count_letters(&self, topics: &Topics, name: &GroupName) -> u64 {
        let id = self.by_name.get(name).and_then(|queue| queue.letter_topic(topics));
        id.map_or(0, |id| self.count_letters_in(topics, name, id))
    }

    fn count_letters_in(&self, topics: &Topics, name: &GroupName, id: TopicId) -> u64 {
        let parts = self.listed_letters(topics, name, id);
        if parts.is_empty() {
            return 0;
        }

        let others: Vec<_> = self
            .with_letters_in(id)
            .filter(|other| *other != name)
            .map(|other| &self.by_name[other])
            .collect();
        let mut count = 0;
        for part in parts {
            let offsets = || part.from..part.to;
            // Both are lower bounds: links are exact but limited in number, and spans are joined when letters alternate.
            let noted = others.iter().map(|other| {
                // Links below the floor can belong to abandoned letters.
                let listed =
                    MessageRange { from: part.from.max(other.floor.of(part.on)).min(part.to), ..part };
                other.copies.count_letters(listed).max(other.letters.empty_min(part.on, offsets()))
            });
            let foreign = noted.sum::<u64>() + self.abandoned_letters.empty_min(part.on, offsets());
            count += self.holes.records(part.on, offsets()).saturating_sub(foreign);
        }
        count
    }

    /// Completes a command that has changed one queue since `before`. After a refusal, the caller must return to `before`.
    pub(crate) fn settle_letters(
        &mut self,
        before: &Self,
        topics: &Topics,
        now: Timestamp,
        name: &GroupName,
        letters: Letters,
    ) -> Result<(), Problem> {
        self.check_progress_stays(before, name)?;

        let former_topic = before.letter_topic_name(name);
        let is_new_topic = former_topic != self.letter_topic_name(name);
        let lost = match letters {
            Letters::Discard => 0,
            _ if is_new_topic => {
                let ids = before.by_name.get(name).into_iter().flat_map(|queue| queue.letter_topics(topics));
                ids.map(|id| before.count_letters_in(topics, name, id)).sum()
            }
            _ => self.count_unlinked_letters(before, topics, name),
        };
        if lost > 0 && letters == Letters::Keep {
            return Err(Problem::because(Reason::DeadJobs).with(|facts| {
                facts.topic = former_topic.map(ToString::to_string);
                facts.actual = Some(lost.to_string());
            }));
        }

        if let Some(progress) = before.progress_of(name).filter(|_| is_new_topic) {
            // It stays if it has members. The floor then hides what it has missed.
            self.delete(topics, &progress).ok();
        }
        if is_new_topic {
            self.abandon_letters(before, topics, name);
        }
        if is_new_topic || lost > 0 || letters == Letters::Discard {
            self.raise_floor(topics, now, name)?;
        }
        self.move_progress_to_floor(topics, now, name);
        Ok(())
    }

    /// Whether a unit copies dead messages to another topic than the current dead-letter topic, where no list would show them.
    pub(crate) fn misplaces_letters(
        &self,
        topics: &Topics,
        unit: &UnitSettlement,
        slices: &[UnitSlice],
    ) -> bool {
        let Some(queue) = self.by_name.get(&unit.queue) else { return false };
        let mut runs = unit.acknowledged.iter().flat_map(|(_, range)| queue.runs.parts(*range));
        runs.any(|(_, run)| run.dead.is_some())
            && slices.iter().any(|slice| queue.letter_topic(topics) != Some(slice.topic))
    }

    fn letter_topic_name(&self, name: &GroupName) -> Option<&TopicName> {
        self.by_name.get(name)?.config.dead_letter_topic.as_ref()
    }

    /// Keeps the offsets of the letters that a queue leaves in a topic, so that other queues do not count them as theirs.
    fn abandon_letters(&mut self, before: &Self, topics: &Topics, name: &GroupName) {
        let Some(former) = before.by_name.get(name) else { return };
        for (on, spans) in &former.letters.0 {
            let Some(partition) = partition_of(topics, *on) else { continue };
            for span in spans.iter().filter(|span| span.to > partition.log_start) {
                self.abandoned_letters.merge(*on, *span);
            }
        }
        self.change(name, |queue| queue.letters.0.clear()).ok();
    }

    fn listed_letters(&self, topics: &Topics, name: &GroupName, id: TopicId) -> Vec<MessageRange> {
        let Some(topic) = topics.get(id) else { return Vec::new() };
        let logs = topic.partition_refs(id).map(|known| MessageRange {
            on: known.on,
            from: known.partition.log_start,
            to: known.partition.stable_offset(),
        });
        logs.flat_map(|log| self.unfinished_letters(topics, name, log)).collect()
    }

    /// The listed letters whose jobs are about to run again from their records. A redrive would repeat these jobs.
    fn count_unlinked_letters(&self, before: &Self, topics: &Topics, name: &GroupName) -> u64 {
        let Some((former, queue)) = before.by_name.get(name).zip(self.by_name.get(name)) else { return 0 };
        let Some(id) = former.letter_topic(topics).filter(|_| former.copies != queue.copies) else {
            return 0;
        };

        let listed = before.listed_letters(topics, name, id).into_iter();
        let linked = listed.flat_map(|part| former.copies.within(part, CopyKind::Letter));
        linked.filter(|(_, job)| former.copies.place(*job).letter != queue.copies.place(*job).letter).count()
            as u64
    }

    /// The name of the progress of a queue, if that exists. Another queue can have this name too.
    fn progress_of(&self, name: &GroupName) -> Option<GroupName> {
        let topic = self.letter_topic_name(name)?;
        let progress = redrive_queue(name);
        let queue = self.by_name.get(&progress)?;
        let is_progress = queue.config.order == QueueOrder::Partition
            && queue.config.dead_letter_topic.is_none()
            && queue.topics.keys().eq([topic]);
        is_progress.then_some(progress)
    }

    /// The queue whose progress this one is.
    pub(super) fn source_of(&self, progress: &GroupName) -> Option<GroupName> {
        self.redriven_queue(progress).filter(|source| self.progress_of(source).is_some())
    }

    fn check_progress_stays(&self, before: &Self, name: &GroupName) -> Result<(), Problem> {
        let Some(source) = before.source_of(name) else { return Ok(()) };
        let mut positions = before.by_name[name].positions.iter();
        if self.source_of(name).is_some()
            && positions.all(|(on, former)| self.by_name[name].next(*on) >= Some(former.next))
        {
            return Ok(());
        }
        Err(Problem::because(Reason::RedriveQueue).with(|facts| facts.expected = Some(source.to_string())))
    }

    /// Discards all letters. A redrive that has claimed some loses its lease.
    fn raise_floor(&mut self, topics: &Topics, now: Timestamp, name: &GroupName) -> Result<(), Problem> {
        let Some(queue) = self.by_name.get(name) else { return Ok(()) };
        let floor = Floor::at_end(topics, queue.letter_topics(topics));
        self.check_floor(queue, floor.partitions())?;

        self.change_known(name, |queue| queue.floor = floor);
        if let Some(progress) = self.progress_of(name) {
            self.change_known(&progress, |queue| queue.skip_all(topics, now));
        }
        Ok(())
    }

    /// A new progress starts at the log start. Older command lines send back all that it delivers.
    fn move_progress_to_floor(&mut self, topics: &Topics, now: Timestamp, name: &GroupName) {
        let Some(source) = self.source_of(name) else { return };
        let floor = &self.by_name[&source].floor;
        let mut behind = BTreeMap::new();
        for (on, position) in &self.by_name[name].positions {
            let stable = partition_of(topics, *on).map_or(Offset::ZERO, |log| log.stable_offset());
            if position.next < floor.of(*on).min(stable) {
                behind.insert(*on, floor.of(*on));
            }
        }

        for (on, offset) in behind {
            self.change_known(name, |queue| queue.move_to(topics, now, on, offset));
        }
    }
}

impl Queue {
    /// The dead-letter topic, the deleted ones that can return, and the one with the last letters, which may have been renamed.
    fn letter_topics(&self, topics: &Topics) -> Vec<TopicId> {
        let Some(name) = &self.config.dead_letter_topic else { return Vec::new() };
        let mut ids = Vec::from_iter(topics.by_name.get(name).copied());
        ids.extend(topics.ended_with_name(name).take(DELETED_TOPICS_MAX));

        if let Some(renamed) = self.noted_letter_topic().filter(|id| !ids.contains(id)) {
            ids.push(renamed);
        }
        ids
    }

    /// Moves to the stable offsets of all topics, including deleted and removed ones.
    fn skip_all(&mut self, topics: &Topics, now: Timestamp) {
        let inactive: Vec<_> = self.bookmarks.keys().copied().collect();
        self.with_positions(topics, &inactive, |queue| {
            for on in queue.positions.clone().keys() {
                queue.move_to(topics, now, *on, Offset::MAX);
            }
        });
    }
}
