//! Narrows a list of scheduled messages to those that are due first.
//!
//! A block knows only its earliest times. So the result is a bound: enough messages are certainly due by then. The list
//! has all messages that may be due by then, and the frontend drops those whose records say otherwise.

use std::collections::BinaryHeap;
use std::ops::Range;

use carnax_core::id::TopicPartition;
use carnax_core::offset::Offset;
use carnax_core::time::Timestamp;
use carnax_rpc::MessageRange;
use carnax_rpc::schedule::{DeliveryTime, ScheduleBlock};

use super::schedule;
use crate::State;
use crate::queue::Queue;

/// The place of a message in the schedule. Positions order equal times, so that a burst is not listed as a whole.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Due {
    pub(super) time: Timestamp,
    pub(super) on: TopicPartition,
    pub(super) offset: Offset,
}

impl Due {
    fn of(on: TopicPartition, DeliveryTime { time, offset, .. }: DeliveryTime) -> Self {
        Self { time, on, offset }
    }
}

/// A place that `count` scheduled messages of the ranges do not exceed; `None` if too few times are known.
pub(super) fn bound(
    state: &State,
    queue: &Queue,
    ranges: impl Iterator<Item = MessageRange>,
    count: usize,
    now: Timestamp,
) -> Option<Due> {
    let mut soonest = BinaryHeap::new();
    // Returns whether the message is among the soonest so far.
    let mut keep = |due: Due| {
        soonest.push(due);
        soonest.len() <= count || soonest.pop() != Some(due)
    };
    for range in ranges {
        let on = range.on;
        for (offset, moved) in queue.moved.within(on, range.from..range.to) {
            if moved.time > now {
                keep(Due { time: moved.time, on, offset });
            }
        }
        for block in schedule::blocks(state, queue, range) {
            for due in latest_places(on, &block, now) {
                if !keep(due) {
                    break;
                }
            }
        }
    }
    soonest.peek().copied().filter(|_| soonest.len() == count)
}

/// The messages of a range that may be scheduled and not exceed the bound, ascending.
pub(super) fn candidates(
    state: &State,
    queue: &Queue,
    range: MessageRange,
    bound: Due,
    now: Timestamp,
) -> impl Iterator<Item = MessageRange> {
    let on = range.on;
    let blocks = schedule::blocks(state, queue, range).filter(move |block| block.latest() > now);
    let ranges = blocks.flat_map(move |block| -> Vec<_> {
        if block.unknown_from().is_some_and(|from| Due::of(on, from) <= bound) {
            return block.ranges(block.base()).collect();
        }
        let known = block.known().iter().copied();
        let wanted = known.filter(|record| record.time > now && Due::of(on, *record) <= bound);
        ScheduleBlock::new(block.base(), wanted.collect(), 0).ranges(block.base()).collect()
    });
    ranges.map(move |Range { start, end }| MessageRange { on, from: start, to: end })
}

/// The latest possible place of each message of a block that is certainly not due, ascending.
fn latest_places(on: TopicPartition, block: &ScheduleBlock, now: Timestamp) -> impl Iterator<Item = Due> {
    let known = block.known().iter().filter(move |record| record.time > now);
    let are_future = block.unknown_from().is_some_and(|from| from.time > now);
    let unknown = if are_future { block.known().len() as u64..block.count() } else { 0..0 };
    let last = Due { time: block.latest(), on, offset: Offset(block.bounds().end.0.saturating_sub(1)) };
    known.map(move |record| Due::of(on, *record)).chain(unknown.map(move |_| last))
}
