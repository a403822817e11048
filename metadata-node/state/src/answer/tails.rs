//! Finds what a commit feed must send so that the [tails](carnax_rpc::Tails) of its frontend match a state.
//!
//! It compares the state with the one of the last notice, so it needs no list of the commands that change a partition.
//! States share what has not changed, and the time depends only on the rest.
//!
//! Design: `docs/dev/design/commit-feed.md`.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::Arc;

use carnax_core::id::{PartitionIndex, TopicId, TopicPartition};
use carnax_core::limits;
use carnax_core::offset::Offset;
use carnax_rpc::{
    TAIL_SLICES_MAX, TAILS_MAX, TailChanges, TailSlice, TailUpdate, WatchPartitions, WatchedSubject,
};
use imbl::OrdMap;
use imbl::ordmap::DiffItem;

use super::partitions::copied_partitions;
use super::{planned, reported_end};
use crate::State;
use crate::deliberate_bugs::{self, DeliberateBug};
use crate::log::partition::{Partition, Slice};
use crate::log::topic::{PartitionRef, Topic};

/// The size of the slices in one notice. Tails whose new slices do not fit start again at the end of their partitions.
const NOTICE_SLICE_BYTES_MAX: usize = 8 * 1024 * 1024;
/// What an encoded update or slice needs at most, without inline bytes.
const ENCODED_BYTES_MAX: usize = 448;

const _: () = assert!(TAILS_MAX * ENCODED_BYTES_MAX + NOTICE_SLICE_BYTES_MAX < limits::RPC_MESSAGE_BYTES_MAX);

/// What one feed has sent.
#[derive(Debug, Default)]
pub struct SentTails {
    /// The topics at the last notice.
    topics: OrdMap<TopicId, Arc<Topic>>,
    /// The [start](TailUpdate::from) of the tail of each watched partition; none while the partition does not exist.
    starts: BTreeMap<TopicPartition, Option<Offset>>,
}

impl SentTails {
    /// Applies a request, and returns the changes since the last call. `state` must not be older than it was then.
    pub fn advance(&mut self, state: &State, request: &WatchPartitions) -> TailChanges {
        let mut changes = TailChanges::default();
        for on in partitions_among(&request.remove) {
            if self.starts.remove(&on).flatten().is_some() {
                changes.ended.push(on);
            }
        }

        let mut due = self.changed_partitions(state);
        for on in partitions_among(&request.add).filter(|_| request.tails) {
            if self.starts.len() < TAILS_MAX {
                self.starts.entry(on).or_default();
                due.insert(on);
            }
        }

        let mut bytes_left = NOTICE_SLICE_BYTES_MAX;
        for on in due {
            let Some(start) = self.starts.get_mut(&on) else { continue };
            let sent = start.take().zip(live_partition(&self.topics, on));
            match live_partition(&state.topics.by_id, on) {
                Some(now) => {
                    let update = update(state, sent, now, &mut bytes_left);
                    *start = Some(update.from);
                    changes.updated.push(update);
                }
                None => changes.ended.extend(sent.map(|_| on)),
            }
        }

        // A feed without tails must not keep an old state in memory.
        self.topics = if self.starts.is_empty() { OrdMap::new() } else { state.topics.by_id.clone() };
        changes
    }

    /// The watched partitions that may differ in `state`.
    fn changed_partitions(&self, state: &State) -> BTreeSet<TopicPartition> {
        let mut changed = BTreeSet::new();
        if self.starts.is_empty() {
            return changed;
        }

        for difference in self.topics.diff(&state.topics.by_id) {
            let (DiffItem::Add(id, _) | DiffItem::Remove(id, _) | DiffItem::Update { new: (id, _), .. }) =
                difference;
            let mut watched = self.starts.range(all_partitions(*id)).map(|(on, _)| *on).peekable();
            match difference {
                _ if watched.peek().is_none() => {}
                DiffItem::Update { old: (_, old), new: (_, new) } if has_same_partitions(old, new) => {
                    let copied = copied_partitions(old, new);
                    let copied = copied.map(|partition| TopicPartition { topic: *id, partition });
                    changed.extend(copied.filter(|on| self.starts.contains_key(on)));
                }
                _ => changed.extend(watched),
            }
        }
        changed
    }
}

/// The update of a tail. `sent` is its start and its partition at the last notice.
fn update(
    state: &State,
    sent: Option<(Offset, PartitionRef<'_>)>,
    PartitionRef { on, topic, partition }: PartitionRef<'_>,
    bytes_left: &mut usize,
) -> TailUpdate {
    let mut update = TailUpdate {
        on,
        name: topic.name.clone(),
        log_start: partition.log_start,
        stable_offset: partition.stable_offset(),
        end_offset: reported_end(partition),
        from: partition.end,
        slices: Vec::new(),
    };
    let Some((from, unsent)) = sent.and_then(|(from, before)| continued(from, before.partition, partition))
    else {
        return update;
    };

    let slices = Vec::from_iter(unsent.iter().filter_map(|slice| {
        let inline = state.segments.inline().object(slice.segment).map(|object| object.slice(slice.range()));
        Some(TailSlice { slice: planned(state, topic, slice)?, inline })
    }));
    let size = |slice: &TailSlice| ENCODED_BYTES_MAX + slice.inline.as_ref().map_or(0, |bytes| bytes.len());
    if let Some(left) = bytes_left.checked_sub(slices.iter().map(size).sum()) {
        *bytes_left = left;
        update.from = from;
        update.slices = slices;
    }
    update
}

/// The new start of a tail, and the slices to add to it; none if they are too many, or in a manifest page.
///
/// A tail keeps its slices only if all of them are unchanged. Aborts, merges, compaction, erasure and trims thus need no rules.
fn continued(from: Offset, before: &Partition, now: &Partition) -> Option<(Offset, Vec<Slice>)> {
    let sent = before.slices.some_from(from, TAIL_SLICES_MAX);
    let is_unchanged = now.slices.some_from(from, sent.len()) == sent
        || deliberate_bugs::makes(DeliberateBug::TailKeepsRemovedSlices);
    let (from, kept) = if is_unchanged { (from, sent) } else { (before.end, Vec::new()) };

    let unsent = now.slices.some_from(kept.last().map_or(from, Slice::end), TAIL_SLICES_MAX + 1);
    if unsent.len() > TAIL_SLICES_MAX || now.pages.first_ending_after(from).is_some() {
        return None;
    }

    let excess = (kept.len() + unsent.len()).saturating_sub(TAIL_SLICES_MAX);
    Some((kept[..excess].last().map_or(from, Slice::end), unsent))
}

fn live_partition(topics: &OrdMap<TopicId, Arc<Topic>>, on: TopicPartition) -> Option<PartitionRef<'_>> {
    let topic = topics.get(&on.topic).filter(|topic| topic.deletion.is_none())?;
    let partition = topic.partitions.get(on.partition.0 as usize)?;
    Some(PartitionRef { on, topic, partition })
}

/// Whether readers find the same partitions under the same name.
fn has_same_partitions(old: &Topic, new: &Topic) -> bool {
    old.name == new.name
        && old.deletion.is_some() == new.deletion.is_some()
        && old.partitions.len() == new.partitions.len()
}

fn partitions_among(subjects: &[WatchedSubject]) -> impl Iterator<Item = TopicPartition> {
    subjects
        .iter()
        .filter_map(|subject| Some(TopicPartition { topic: subject.topic, partition: subject.partition? }))
}

fn all_partitions(topic: TopicId) -> RangeInclusive<TopicPartition> {
    let on = |index| TopicPartition { topic, partition: PartitionIndex(index) };
    on(0)..=on(u32::MAX)
}
