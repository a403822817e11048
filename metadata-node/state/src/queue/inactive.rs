//! The rows of a queue in a deleted topic, from level 14 on. They stay where they are, and are *inactive*: no worker gets
//! or settles them, and descriptions and `queue.unfinished.max` leave them out.
//!
//! Only the positions move into a [`Bookmark`]. The [sweep](super::sweep) takes the runs out of the indexes by time, and
//! puts them back after an undeletion. Changes of the settings and the limits on kept messages apply to them as to others.

use std::sync::Arc;

use carnax_core::id::{PartitionIndex, TopicId, TopicPartition};
use carnax_core::offset::Offset;
use carnax_core::time::Timestamp;
use carnax_core::topic::TopicName;

use super::bookmark::{Bookmark, Progress};
use super::{Holes, Position, Queue, Queues};
use crate::log::topic::Topics;

impl Queues {
    /// Must precede [`topic_deleted`](Self::topic_deleted).
    pub(crate) fn deactivate(&mut self, id: TopicId, topic: &TopicName) {
        for name in self.by_topic.get(topic).cloned().iter().flatten() {
            self.change_known(name, |queue| queue.deactivate(id, topic));
        }
    }
}

impl Queue {
    /// The first offset that was not delivered, in a partition that can have rows.
    pub(crate) fn next(&self, on: TopicPartition) -> Option<Offset> {
        let inactive = || self.bookmarks.get(&on.topic).filter(|bookmark| bookmark.rows_stay)?.progress(on);
        Some(self.positions.get(&on).copied().or_else(|| inactive().map(Progress::position))?.next)
    }

    /// The number of kept messages in topics that are not deleted.
    pub(crate) fn active_kept(&self) -> u64 {
        let inactive = self.bookmarks.iter().filter(|(_, bookmark)| bookmark.rows_stay);
        self.kept.messages() - inactive.map(|(id, _)| self.kept.messages_of(*id)).sum::<u64>()
    }

    /// The first offset that was unfinished or new when the rows of a partition became inactive.
    pub(super) fn first_inactive(&self, on: TopicPartition) -> Option<Offset> {
        let bookmark = self.bookmarks.get(&on.topic).filter(|bookmark| bookmark.rows_stay)?;
        let Position { next, oldest, .. } =
            bookmark.progress(on).map_or(Position::at(Offset::ZERO), Progress::position);
        let others = self.inactive_schedule.first_offset(on).into_iter().chain(self.moved.first_offset(on));
        Some(others.fold(oldest.map_or(next, |(offset, _)| offset), Offset::min))
    }

    pub(super) fn deactivate(&mut self, id: TopicId, topic: &TopicName) {
        let progress = |on| Progress::at(on, self.positions[&on]);
        let partitions = self.partitions_of(id).map(progress).collect();
        let bookmark = Bookmark { rows_stay: true, ..self.bookmark(id, topic, partitions) };
        self.add_bookmark(id, Arc::new(bookmark));
        self.schedule.move_topic(id, &mut self.inactive_schedule);
        self.topics.insert(topic.clone(), None);
        self.remove_positions(id);
        self.reindex_from(id);
    }

    /// Continues with the rows of a bookmark that was taken. The queue has the partitions again.
    pub(super) fn activate(&mut self, topics: &Topics, now: Timestamp, id: TopicId, bookmark: &Bookmark) {
        self.inactive_schedule.move_topic(id, &mut self.schedule);
        self.reindex_from(id);
        for on in self.partitions_of(id).collect::<Vec<_>>() {
            // A removed topic can grow and be trimmed, and a restore can add partitions to a deleted one.
            let position = bookmark.progress(on).map_or(Position::at(Offset::ZERO), Progress::position);
            self.positions.insert(on, position);
            self.trim(topics, &Holes::default(), now, on);
        }
    }

    /// Gives the queue its positions and schedules in some bookmarked topics for one change. Their runs stay inactive, and the
    /// copies of rows in a bookmark of level 13 are dropped.
    pub(super) fn with_positions<T>(
        &mut self,
        topics: &Topics,
        ids: &[TopicId],
        change: impl FnOnce(&mut Self) -> T,
    ) -> T {
        for id in ids {
            self.inactive_schedule.move_topic(*id, &mut self.schedule);
            for known in topics.get(*id).into_iter().flat_map(|topic| topic.partition_refs(*id)) {
                let progress = self.bookmarks[id].progress(known.on);
                self.positions
                    .insert(known.on, progress.map_or(Position::at(Offset::ZERO), Progress::position));
            }
        }
        let result = change(self);
        for id in ids {
            let progress = |on| {
                let position = self.positions[&on];
                // The sweep does not update a bookmark when it removes runs.
                let oldest = position.oldest.filter(|_| !self.sweep.is_stale(on, position.next));
                Progress::at(on, Position { oldest, ..position })
            };
            let partitions = self.partitions_of(*id).map(progress).collect();
            let former = Arc::unwrap_or_clone(self.take_bookmark(*id).expect("the caller has found it"));
            self.add_bookmark(*id, Arc::new(Bookmark { partitions, rows_stay: true, ..former }));
            self.schedule.move_topic(*id, &mut self.inactive_schedule);
            self.remove_positions(*id);
        }
        result
    }

    /// Removes a bookmark whose topic does not return to the queue, and the rows that have stayed.
    pub(super) fn drop_bookmark(&mut self, id: TopicId) {
        let Some(bookmark) = self.take_bookmark(id).filter(|bookmark| bookmark.rows_stay) else { return };
        self.inactive_schedule.remove_topic(id);
        self.moved.remove_topic(id);
        self.endings.remove_topic(id);
        for progress in &bookmark.partitions {
            self.discard(progress.partition, Offset::MAX);
        }
    }

    /// Lets the sweep visit the runs of a topic.
    fn reindex_from(&mut self, topic: TopicId) {
        let first =
            self.runs.next_start(TopicPartition { topic, partition: PartitionIndex(0) }, Offset::ZERO);
        let first = first.filter(|(on, _)| on.topic == topic);
        self.sweep.cursor = self.sweep.cursor.into_iter().chain(first).min();
    }
}
