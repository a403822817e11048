//! Blocks of scheduled records, indexed by offset and by time.

use std::ops::Range;
use std::sync::Arc;

use carnax_core::id::{PartitionIndex, TopicId, TopicPartition};
use carnax_core::offset::Offset;
use carnax_core::time::Timestamp;
use carnax_rpc::schedule::ScheduleBlock;
use imbl::{OrdMap, OrdSet};

/// The time of a block is its earliest one, or with `BY_LATEST` its latest one. No block is empty, and the records of each
/// end before the base of the next one.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Timetable<const BY_LATEST: bool = false> {
    partitions: OrdMap<TopicPartition, Blocks>,
    /// The partitions by the time of their first block.
    by_time: OrdSet<(Timestamp, TopicPartition)>,
    /// The number of blocks of each topic that has any.
    topics: OrdMap<TopicId, u64>,
    len: u64,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Blocks {
    by_base: OrdMap<Offset, Arc<ScheduleBlock>>,
    by_time: OrdSet<(Timestamp, Offset)>,
}

impl<const BY_LATEST: bool> Timetable<BY_LATEST> {
    pub(crate) fn len(&self) -> u64 {
        self.len
    }

    pub(super) fn topic_len(&self, topic: TopicId) -> u64 {
        self.topics.get(&topic).copied().unwrap_or(0)
    }

    pub(super) fn partition_len(&self, on: TopicPartition) -> u64 {
        self.partitions.get(&on).map_or(0, |blocks| blocks.by_base.len() as u64)
    }

    /// All blocks, in order of partitions and offsets.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (TopicPartition, &ScheduleBlock)> {
        self.partitions.iter().flat_map(|(on, blocks)| blocks.by_base.values().map(|block| (*on, &**block)))
    }

    /// The blocks that can have records among some offsets, ascending.
    pub(crate) fn within(
        &self,
        on: TopicPartition,
        Range { start, end }: Range<Offset>,
    ) -> impl Iterator<Item = &Arc<ScheduleBlock>> {
        let blocks = self.partitions.get(&on).into_iter().flat_map(move |Blocks { by_base, .. }| {
            by_base.range(by_base.get_prev(&start).map_or(start, |(base, _)| *base)..)
        });
        blocks.take_while(move |(base, _)| **base < end).map(|(_, block)| block)
    }

    /// The same blocks without their other records.
    pub(crate) fn parts(
        &self,
        on: TopicPartition,
        Range { start, end }: Range<Offset>,
    ) -> impl Iterator<Item = Arc<ScheduleBlock>> {
        self.within(on, start..end).cloned().filter_map(move |mut block| {
            let bounds = block.bounds();
            if bounds.start < start || end < bounds.end {
                Arc::make_mut(&mut block).remove(Offset::ZERO..start);
                Arc::make_mut(&mut block).remove(end..Offset::MAX);
            }
            (block.count() > 0).then_some(block)
        })
    }

    pub(crate) fn first_offset(&self, on: TopicPartition) -> Option<Offset> {
        Some(self.partitions.get(&on)?.by_base.get_min()?.1.bounds().start)
    }

    fn last(&self, on: TopicPartition) -> Option<&ScheduleBlock> {
        Some(&self.partitions.get(&on)?.by_base.get_max()?.1)
    }

    /// The partitions with the time of their first block, earliest first.
    pub(super) fn partitions_by_time(&self) -> impl Iterator<Item = (Timestamp, TopicPartition)> {
        self.by_time.iter().copied()
    }

    /// The blocks of a partition, earliest first.
    pub(crate) fn by_time(&self, on: TopicPartition) -> impl Iterator<Item = &ScheduleBlock> {
        let blocks = self.partitions.get(&on).into_iter();
        blocks.flat_map(|blocks| blocks.by_time.iter().map(|(_, base)| &*blocks.by_base[base]))
    }

    /// Adds later records of a partition, to its last block if they fit.
    pub(super) fn push(
        &mut self,
        on: TopicPartition,
        block: Arc<ScheduleBlock>,
        fits: impl Fn(&ScheduleBlock, &ScheduleBlock) -> bool,
    ) {
        match self.last(on).filter(|last| fits(last, &block)) {
            Some(last) => self.change(on, last.base(), |last| last.join(&block)),
            None => self.insert(on, block),
        }
    }

    /// Adds a decoded block if it is valid, within some offsets, and after the others of its partition.
    pub(crate) fn try_push(
        &mut self,
        on: TopicPartition,
        block: ScheduleBlock,
        within: Range<Offset>,
    ) -> bool {
        let fits = block.is_valid()
            && block.count() > 0
            && within.start <= block.bounds().start
            && block.bounds().end <= within.end
            && self.last(on).is_none_or(|last| last.bounds().end <= block.base());
        if fits {
            self.insert(on, Arc::new(block));
        }
        fits
    }

    fn insert(&mut self, on: TopicPartition, block: Arc<ScheduleBlock>) {
        self.change_partition(on, |blocks| {
            blocks.by_time.insert(Self::entry(&block));
            blocks.by_base.insert(block.base(), block);
        });
    }

    /// Changes a block if it exists.
    pub(crate) fn change(
        &mut self,
        on: TopicPartition,
        base: Offset,
        change: impl FnOnce(&mut ScheduleBlock),
    ) {
        self.change_partition(on, |blocks| {
            let Some(block) = blocks.by_base.get_mut(&base) else { return };
            blocks.by_time.remove(&Self::entry(block));
            change(Arc::make_mut(block));
            if block.count() > 0 {
                blocks.by_time.insert(Self::entry(block));
            } else {
                blocks.by_base.remove(&base);
            }
        });
    }

    /// Removes the records among some offsets, and returns their number.
    pub(crate) fn remove(&mut self, on: TopicPartition, offsets: Range<Offset>) -> u64 {
        let parts: Vec<_> = self.parts(on, offsets).collect();
        if let [_, whole @ .., _] = parts.as_slice() {
            self.change_partition(on, |blocks| {
                for block in whole {
                    blocks.by_base.remove(&block.base());
                    blocks.by_time.remove(&Self::entry(block));
                }
            });
        }
        for part in parts.first().into_iter().chain(parts.last()) {
            self.change(on, part.base(), |block| block.remove(part.bounds()));
        }
        parts.iter().map(|part| part.count()).sum()
    }

    pub(super) fn remove_partition(&mut self, on: TopicPartition) {
        if self.partitions.contains_key(&on) {
            self.change_partition(on, |blocks| *blocks = Blocks::default());
        }
    }

    pub(super) fn remove_topic(&mut self, topic: TopicId) {
        for on in partitions_of(&self.partitions, topic) {
            self.remove_partition(on);
        }
    }

    /// Moves the blocks of a topic to a table that has none of it, in one step for each partition.
    pub(super) fn move_topic(&mut self, topic: TopicId, to: &mut Self) {
        for on in partitions_of(&self.partitions, topic) {
            self.change_partition(on, |blocks| {
                to.change_partition(on, |empty| std::mem::swap(blocks, empty))
            });
        }
    }

    fn change_partition(&mut self, on: TopicPartition, change: impl FnOnce(&mut Blocks)) {
        let blocks = self.partitions.entry(on).or_default();
        let summary = |blocks: &Blocks| {
            (blocks.by_time.get_min().map(|(time, _)| (*time, on)), blocks.by_base.len() as u64)
        };
        let (former_first, former_len) = summary(blocks);
        change(blocks);
        let (first, len) = summary(blocks);
        if let Some(former) = former_first {
            self.by_time.remove(&former);
        }
        self.by_time.extend(first);
        if len == 0 {
            self.partitions.remove(&on);
        }
        self.len = self.len + len - former_len;
        match self.topic_len(on.topic) + len - former_len {
            0 => self.topics.remove(&on.topic),
            len => self.topics.insert(on.topic, len),
        };
    }

    fn entry(block: &ScheduleBlock) -> (Timestamp, Offset) {
        (if BY_LATEST { block.latest() } else { block.earliest() }, block.base())
    }
}

pub(super) fn partitions_of<T>(map: &OrdMap<TopicPartition, T>, topic: TopicId) -> Vec<TopicPartition> {
    let first = TopicPartition { topic, partition: PartitionIndex(0) };
    map.range(first..).map(|(on, _)| *on).take_while(|on| on.topic == topic).collect()
}
