//! A purge ends all messages of a queue, also those in deleted and removed topics, which could otherwise return.

use std::ops::Range;

use carnax_core::error_code::ErrorCode;
use carnax_core::id::TopicPartition;
use carnax_core::offset::Offset;
use carnax_core::problem::Problem;
use carnax_core::time::Timestamp;

use super::extent::Extent;
use super::{Holes, Queue};
use crate::log::topic::Topics;

/// Words of bitmaps in which a purge notes messages without a run as cancelled. The others become finished.
const NOTED_WORDS_MAX: usize = 20_000;

impl Queue {
    /// Counts the messages without a run. The sweep counts the others.
    pub(super) fn purge(&mut self, topics: &Topics, holes: &Holes, now: Timestamp) -> Result<(), Problem> {
        let inactive: Vec<_> = self.bookmarks.keys().copied().collect();
        self.with_positions(topics, &inactive, |queue| {
            queue.check_end_is_reachable(topics)?;
            let mut words = NOTED_WORDS_MAX;
            for on in queue.positions.clone().keys() {
                if inactive.binary_search(&on.topic).is_ok() {
                    queue.trim(topics, &Holes::default(), now, *on);
                }
                queue.purge_partition(topics, holes, *on, &mut words);
                queue.refresh(topics, now, *on);
            }
            queue.sweep.purges = !queue.sweep.stale.is_empty();
            Ok(())
        })
    }

    /// Moves to the end of all topics, including deleted and removed ones.
    pub(super) fn move_to_end(&mut self, topics: &Topics, now: Timestamp) -> Result<(), Problem> {
        let inactive: Vec<_> = self.bookmarks.keys().copied().collect();
        self.with_positions(topics, &inactive, |queue| {
            queue.check_end_is_reachable(topics)?;
            for on in queue.positions.clone().keys() {
                queue.move_to(topics, now, *on, Offset::MAX);
            }
            Ok(())
        })
    }

    fn purge_partition(&mut self, topics: &Topics, holes: &Holes, on: TopicPartition, words: &mut usize) {
        let Some((position, partition)) = self.locate(topics, on) else { return };
        let (all, next) = (Offset::ZERO..Offset::MAX, partition.stable_offset());
        let moved = self.moved.within(on, Offset::ZERO..position.next).map(|(offset, _)| offset);
        let moved: Vec<Range<Offset>> = moved.map(|offset| offset..Offset(offset.0 + 1)).collect();
        let purged = self.messages_without_run(holes, on, partition);
        self.cancelled = self.cancelled.saturating_add(purged);

        let passed = self.schedule.within(on, all).flat_map(|block| block.ranges(Offset::ZERO));
        let new = std::iter::successors(Extent::first(partition, position.next), |extent| {
            Extent::first(partition, extent.to)
        });
        self.endings.begin(on, position.next);
        self.endings.cancel(on, passed.chain(moved).chain(new.map(|extent| extent.from..extent.to)), words);
        self.endings.doubt_below(on, next);

        self.discard(on, Offset::MAX);
        self.schedule.remove_partition(on);
        self.moved.remove_below(on, next);
        self.set_next(on, next);
    }

    /// A position cannot pass an open transaction, so the committed messages behind one would run later.
    fn check_end_is_reachable(&self, topics: &Topics) -> Result<(), Problem> {
        for on in self.positions.keys() {
            let Some((_, partition)) = self.locate(topics, *on) else { continue };
            let open: u64 = partition.open.iter().map(|range| range.end.since(range.start)).sum();
            if open < partition.end.since(partition.stable_offset()) {
                let detail = "messages follow an open transaction: try again after it has ended";
                return Err(Problem::new(ErrorCode::TooManyRequests, detail).with(|facts| {
                    facts.topic = topics.get(on.topic).map(|topic| topic.name.to_string());
                    facts.partition = Some(on.partition);
                    facts.retry_after_seconds = Some(1);
                }));
            }
        }
        Ok(())
    }
}
