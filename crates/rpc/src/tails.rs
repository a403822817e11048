//! The tails of partitions: their bounds and their newest slices, which a commit feed copies to a frontend.
//!
//! A plan from a tail equals the plan that the node would make from the state of its last notice, except that all inline bytes
//! are attached.
//!
//! Design: `docs/dev/design/commit-feed.md`.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use carnax_core::id::{LogIndex, TopicPartition};
use carnax_core::offset::Offset;
use carnax_core::topic::TopicName;
use serde::{Deserialize, Serialize};

use crate::{FetchPlan, InlineSlice, IsolatedPlan, PlannedSlice};

/// Partitions with a tail in one feed. Readers of further ones query their plans.
pub const TAILS_MAX: usize = 50_000;
/// Slices in one tail.
pub const TAIL_SLICES_MAX: usize = 64;
/// What a slice counts towards the memory of the tails, besides its inline bytes.
const SLICE_OVERHEAD_BYTES: u64 = 512;

/// How the tails of a feed have changed since its last notice.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TailChanges {
    /// Partitions that were deleted or are no longer watched; applied before the updates.
    pub ended: Vec<TopicPartition>,
    pub updated: Vec<TailUpdate>,
}

/// Creates or changes a tail.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TailUpdate {
    pub on: TopicPartition,
    /// The name of the topic, which changes if it is undeleted under another one.
    pub name: TopicName,
    pub log_start: Offset,
    pub stable_offset: Offset,
    pub end_offset: Offset,
    /// The tail consists of all slices that end after this offset, which never decreases.
    pub from: Offset,
    /// Those of them that the feed has not sent before, in order.
    pub slices: Vec<TailSlice>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TailSlice {
    pub slice: PlannedSlice,
    /// Its bytes, if they are not in the object store yet.
    pub inline: Option<Bytes>,
}

/// The copy of the tails at a frontend. Beyond its limit, it forgets the oldest slices of all tails.
#[derive(Debug)]
pub struct Tails {
    by_partition: BTreeMap<TopicPartition, Tail>,
    applied: LogIndex,
    /// Oldest first. It includes slices that have left their tails, so `bytes` can be too high.
    received: VecDeque<Received>,
    bytes: u64,
    bytes_max: u64,
}

#[derive(Debug)]
struct Tail {
    name: TopicName,
    log_start: Offset,
    stable_offset: Offset,
    end_offset: Offset,
    from: Offset,
    slices: VecDeque<TailSlice>,
}

#[derive(Debug)]
struct Received {
    on: TopicPartition,
    end_offset: Offset,
    bytes: u64,
}

/// A fetch to plan from a tail.
#[derive(Debug, Clone, Copy)]
pub struct TailFetch<'a> {
    pub on: TopicPartition,
    /// The name by which the reader knows the topic.
    pub name: &'a TopicName,
    pub start: Offset,
    /// Whether the plan includes open records.
    pub uncommitted: bool,
}

impl TailChanges {
    pub fn is_empty(&self) -> bool {
        self.ended.is_empty() && self.updated.is_empty()
    }

    pub fn partitions(&self) -> impl Iterator<Item = TopicPartition> {
        self.ended.iter().copied().chain(self.updated.iter().map(|update| update.on))
    }
}

impl Tails {
    pub fn new(bytes_max: u64) -> Self {
        Self {
            by_partition: BTreeMap::new(),
            applied: LogIndex(0),
            received: VecDeque::new(),
            bytes: 0,
            bytes_max,
        }
    }

    pub fn is_empty(&self) -> bool {
        self.by_partition.is_empty()
    }

    pub fn contains(&self, on: TopicPartition) -> bool {
        self.by_partition.contains_key(&on)
    }

    pub fn clear(&mut self) {
        *self = Self::new(self.bytes_max);
    }

    /// Applies the changes of a notice. All notices of one feed must be applied, in order.
    pub fn apply(&mut self, applied: LogIndex, changes: TailChanges) {
        self.applied = applied;
        for on in &changes.ended {
            self.by_partition.remove(on);
        }
        for update in changes.updated {
            self.update(update);
        }

        while self.bytes > self.bytes_max
            && let Some(oldest) = self.received.pop_front()
        {
            self.bytes -= oldest.bytes;
            if let Some(tail) = self.by_partition.get_mut(&oldest.on) {
                tail.forget_before(oldest.end_offset);
            }
        }
    }

    /// Plans a fetch up to the high watermark. Returns nothing if only a node can: the tail lacks its slices, or the answer
    /// is an error.
    pub fn plan(&self, fetch: TailFetch<'_>) -> Option<IsolatedPlan> {
        let TailFetch { on, name, start, uncommitted } = fetch;
        let tail = self.by_partition.get(&on).filter(|tail| tail.name == *name)?;
        let Tail { log_start, stable_offset, end_offset, .. } = *tail;
        let high_watermark = if uncommitted { end_offset } else { stable_offset };
        let has_slices = start >= tail.from || start >= high_watermark;
        if !has_slices || !(log_start..=end_offset).contains(&start) {
            return None;
        }

        let mut plan = FetchPlan {
            topic_id: on.topic,
            log_start,
            high_watermark,
            start,
            slices: Vec::new(),
            page: None,
            applied: self.applied,
            inline: Vec::new(),
        };
        let first = tail.slices.partition_point(|kept| kept.slice.end_offset <= start);
        for TailSlice { slice, inline } in tail.slices.range(first..) {
            if slice.base_offset.max(start) >= high_watermark {
                break;
            }
            plan.slices.push(*slice);
            if inline.is_some() {
                plan.inline.push(InlineSlice { base_offset: slice.base_offset, bytes: inline.clone() });
            }
        }
        Some(IsolatedPlan { plan, stable_offset, end_offset })
    }

    fn update(&mut self, update: TailUpdate) {
        let TailUpdate { on, name, log_start, stable_offset, end_offset, from, slices } = update;
        let mut tail = Tail { name, log_start, stable_offset, end_offset, from, slices: VecDeque::new() };
        if let Some(before) = self.by_partition.remove(&on) {
            tail.from = before.from;
            tail.slices = before.slices;
            tail.forget_before(from);
        }

        for TailSlice { slice, inline } in slices {
            let bytes = SLICE_OVERHEAD_BYTES + inline.as_ref().map_or(0, |bytes| bytes.len() as u64);
            self.received.push_back(Received { on, end_offset: slice.end_offset, bytes });
            self.bytes += bytes;
            // Without a copy, a few bytes would keep their whole notice in memory.
            let inline = inline.map(|bytes| Bytes::copy_from_slice(&bytes));
            tail.slices.push_back(TailSlice { slice, inline });
        }
        self.by_partition.insert(on, tail);
    }
}

impl Tail {
    fn forget_before(&mut self, offset: Offset) {
        self.from = self.from.max(offset);
        let forgotten = self.slices.partition_point(|kept| kept.slice.end_offset <= self.from);
        self.slices.drain(..forgotten);
        // Otherwise each tail would keep the room of its longest time.
        self.slices.shrink_to(2 * self.slices.len());
    }
}
