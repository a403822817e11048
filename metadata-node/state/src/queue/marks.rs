//! The scheduled records of all partitions, as their appends have marked them. Queues and retention read these marks.
//!
//! Design: `docs/dev/design/scheduled-jobs.md`.

use std::ops::Range;
use std::sync::Arc;

use carnax_core::error_code::ErrorCode;
use carnax_core::id::{TopicId, TopicPartition};
use carnax_core::offset::Offset;
use carnax_core::problem::Problem;
use carnax_core::time::Timestamp;
use carnax_rpc::schedule::{BLOCKS_MAX, PARTITION_BLOCKS_MAX, ScheduleBlock};
use imbl::OrdMap;
use serde::{Deserialize, Serialize};

use super::check::at_most;
use super::timetable::{Timetable, partitions_of};
use crate::deliberate_bugs::Threshold;
use crate::limit_share;

/// Beyond this number of past ranges in a partition, two neighbors are joined.
pub(crate) const PAST_RANGES_MAX: usize = 32;
/// Blocks that one log entry turns into past ranges.
const EXPIRED_BLOCKS_MAX: usize = 100;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Marks {
    pub(crate) blocks: Timetable<true>,
    /// What remains of the blocks whose records are all due, in order of time.
    pub(crate) past: OrdMap<TopicPartition, Vec<PastRange>>,
}

/// Offsets among which some records were scheduled, none of them later than `latest`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PastRange {
    offsets: Range<Offset>,
    latest: Timestamp,
}

impl Marks {
    /// Checks that there is room for new blocks of a partition with this number of queues.
    pub(crate) fn check_room(&self, on: TopicPartition, queues: usize, added: u64) -> Result<(), Problem> {
        let (wanted, max) =
            (self.blocks.partition_len(on) + added, PARTITION_BLOCKS_MAX / queues.max(1) as u64);
        at_most(ErrorCode::InvalidValue, "blocks of scheduled records in the partition", wanted, max)?;
        let own = self.blocks.topic_len(on.topic);
        let room = limit_share::room(own, BLOCKS_MAX.saturating_sub(self.blocks.len()));
        at_most(ErrorCode::InvalidValue, "blocks of scheduled records in the topic", own + added, own + room)
    }

    pub(crate) fn add(&mut self, now: Timestamp, on: TopicPartition, block: ScheduleBlock) {
        if block.latest() > now {
            self.blocks.push(on, Arc::new(block), ScheduleBlock::can_join);
        }
    }

    /// The time by which all records of the first past range that reaches beyond an offset were due.
    pub(crate) fn first_past_after(&self, on: TopicPartition, offset: Offset) -> Option<Timestamp> {
        self.past.get(&on)?.iter().find(|range| range.offsets.end > offset).map(|range| range.latest)
    }

    /// Replaces some blocks whose records are all due by past ranges.
    pub(crate) fn expire(&mut self, now: Timestamp) {
        for _ in 0..Threshold::ExpiredBlocks.of(EXPIRED_BLOCKS_MAX) {
            let first = self.blocks.partitions_by_time().next();
            let Some((latest, on)) = first.filter(|(latest, _)| *latest <= now) else { return };
            let Some(offsets) = self.blocks.by_time(on).next().map(ScheduleBlock::bounds) else { return };
            self.blocks.remove(on, offsets.clone());
            self.add_past(on, offsets, latest);
        }
    }

    /// Notes offsets among which some messages were due no later than a time that has come.
    pub(crate) fn add_past(&mut self, on: TopicPartition, offsets: Range<Offset>, latest: Timestamp) {
        let past = self.past.entry(on).or_default();
        past.insert(past.partition_point(|range| range.latest <= latest), PastRange { offsets, latest });
        if past.len() > Threshold::PastRanges.of(PAST_RANGES_MAX) {
            // The first range is never joined, or retention might never reach it.
            let span = |index: &usize| past[index + 1].latest.since(past[index - 1].latest);
            let index = (1..past.len() - 1).min_by_key(span).expect("there are several ranges");
            let (earlier, later) = (past.remove(index).offsets, &mut past[index].offsets);
            *later = earlier.start.min(later.start)..earlier.end.max(later.end);
        }
    }

    /// The first marked offset among some offsets, or their end.
    pub(crate) fn first_marked(&self, on: TopicPartition, offsets: Range<Offset>) -> Offset {
        let first =
            self.blocks.within(on, offsets.clone()).find_map(|block| block.ranges(offsets.start).next());
        first.map_or(offsets.end, |range| range.start.min(offsets.end))
    }

    pub(crate) fn is_marked(&self, on: TopicPartition, offset: Offset) -> bool {
        self.first_marked(on, offset..Offset(offset.0 + 1)) == offset
    }

    /// The end of the marked offsets at the start of a range. Passes at most `blocks_left` blocks.
    pub(crate) fn end_of_marked(
        &self,
        on: TopicPartition,
        offsets: Range<Offset>,
        blocks_left: &mut usize,
    ) -> Offset {
        let mut next = offsets.start;
        for block in self.blocks.within(on, offsets.clone()).take(*blocks_left) {
            let Some(range) = block.ranges(next).next().filter(|range| range.start == next) else { break };
            *blocks_left -= 1;
            next = range.end;
        }
        next.min(offsets.end)
    }

    /// No record below this offset is scheduled for later than `time`.
    pub(crate) fn first_after(&self, on: TopicPartition, time: Timestamp) -> Offset {
        self.first_counted_after(on, time, |_| true)
    }

    /// The same among past ranges and the blocks that count.
    pub(super) fn first_counted_after(
        &self,
        on: TopicPartition,
        time: Timestamp,
        counts: impl Fn(&ScheduleBlock) -> bool,
    ) -> Offset {
        let mut blocks = self.blocks.within(on, Offset::ZERO..Offset::MAX);
        let block = blocks.find(|block| block.latest() > time && counts(block));
        let past = self.past.get(&on).into_iter().flatten().filter(|range| range.latest > time);
        past.map(|range| range.offsets.start)
            .fold(block.map_or(Offset::MAX, |block| block.bounds().start), Offset::min)
    }

    /// About the latest time for which a record that is no longer marked can have been scheduled.
    pub(crate) fn past_time(&self, on: TopicPartition, offset: Offset) -> Option<Timestamp> {
        self.past.get(&on)?.iter().find(|range| range.offsets.contains(&offset)).map(|range| range.latest)
    }

    pub(super) fn trim(&mut self, on: TopicPartition, log_start: Offset) {
        self.blocks.remove(on, Offset::ZERO..log_start);
        let Some(past) = self.past.get_mut(&on) else { return };
        past.retain(|range| range.offsets.end > log_start);
        if past.is_empty() {
            self.past.remove(&on);
        }
    }

    pub(super) fn topic_deleted(&mut self, topic: TopicId) {
        self.blocks.remove_topic(topic);
        for on in partitions_of(&self.past, topic) {
            self.past.remove(&on);
        }
    }
}
