//! A message from `next` on is *withdrawn* if it was cancelled or rescheduled: `next` passes it without a delivery.

use std::ops::Range;
use std::sync::Arc;

use carnax_core::holes::count_records;
use carnax_core::id::TopicPartition;
use carnax_core::offset::Offset;
use carnax_rpc::schedule::ScheduleBlock;

use super::Queue;
use super::endings::WORD_BITS;
use super::extent::Extent;
use super::holes::Holes;
use super::marks::Marks;
use crate::log::partition::Partition;

impl Queue {
    /// The first withdrawn offset among some new ones, or their end.
    pub(crate) fn first_withdrawn(&self, on: TopicPartition, new: Range<Offset>) -> Offset {
        let end = self.endings.first_cancelled(on, new.clone()).unwrap_or(new.end);
        self.moved.within(on, new.start..end).next().map_or(end, |(offset, _)| offset)
    }

    /// The end of the withdrawn offsets at the start of some new ones. Each step passes up to 64.
    pub(crate) fn end_of_withdrawn(
        &self,
        on: TopicPartition,
        new: Range<Offset>,
        steps: &mut usize,
    ) -> Offset {
        let mut next = new.start;
        while next < new.end && *steps > 0 {
            let count = self.withdrawn_bits(on, next).trailing_ones();
            *steps -= usize::from(count > 0);
            next = Offset(next.0 + u64::from(count));
            if count < u64::BITS {
                break;
            }
        }
        next.min(new.end)
    }

    pub(super) fn is_withdrawn(&self, on: TopicPartition, offset: Offset) -> bool {
        self.first_withdrawn(on, offset..Offset(offset.0 + 1)) == offset
    }

    /// The scheduled records among some new offsets, without the withdrawn ones.
    pub(crate) fn marked(
        &self,
        marks: &Marks,
        on: TopicPartition,
        new: Range<Offset>,
    ) -> impl Iterator<Item = Arc<ScheduleBlock>> {
        marks.blocks.parts(on, new).filter_map(move |mut block| {
            if self.first_withdrawn(on, block.bounds()) < block.bounds().end {
                Arc::make_mut(&mut block).remove_bits(|first| self.withdrawn_bits(on, first));
            }
            (block.count() > 0).then_some(block)
        })
    }

    /// The records from `next` to the stable offset that were not cancelled.
    pub(crate) fn new_messages(&self, holes: &Holes, on: TopicPartition, partition: &Partition) -> u64 {
        let Some(first) = self.next(on).and_then(|next| Extent::first(partition, next)) else { return 0 };
        let new = first.from..partition.stable_offset();
        holes.records(on, new.clone()).saturating_sub(self.endings.count_cancelled(on, new))
    }

    /// An upper bound for the messages that end if `next` passes some new offsets without records. Rescheduled ones end when
    /// they are due.
    pub(super) fn missing_messages(&self, holes: &Holes, on: TopicPartition, new: Range<Offset>) -> u64 {
        if new.is_empty() {
            return 0;
        }
        let moved = self.moved.within(on, new.clone()).count() as u64;
        let withdrawn = self.endings.count_cancelled(on, new.clone()) + moved;
        count_records(holes.of(on), new).saturating_sub(withdrawn)
    }

    fn withdrawn_bits(&self, on: TopicPartition, from: Offset) -> u64 {
        let moved = self.moved.within(on, from..Offset(from.0 + WORD_BITS));
        moved.fold(self.endings.cancelled_bits(on, from), |bits, (offset, _)| bits | 1 << offset.since(from))
    }
}
