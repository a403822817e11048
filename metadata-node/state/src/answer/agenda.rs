//! The partitions that the leader has to visit: those that have changed, or whose time has come.
//!
//! Each query first compares the state with the one of the previous query. States share what has not changed, so this needs
//! no list of the commands that change a partition, and a state from a snapshot or a restore simply differs everywhere.
//!
//! The agenda only selects partitions. Whether one has work is decided by the same functions as in a scan of all partitions.
//!
//! Design: `docs/dev/design/agenda.md`.

mod due_time;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use carnax_core::id::{PartitionIndex, TopicId, TopicPartition};
use carnax_core::time::Timestamp;
use carnax_rpc::PlannedPage;
use imbl::OrdMap;
use imbl::ordmap::DiffItem;

use self::due_time::{ClusterInputs, NEVER, due_time, has_same_inputs};
use super::page::pages_to_page_in_among;
use super::partitions::copied_partitions;
use super::retention::due_retention_among;
use crate::State;
use crate::log::segment::SegmentNumber;
use crate::log::topic::{PartitionRef, Topic};
use crate::maintenance::compact::Compactions;

/// An index of the partitions by the time from which they may have work. It is not replicated, and a new one selects all
/// partitions.
#[derive(Debug, Clone, Default)]
pub struct Agenda {
    /// The topics of the previous query. While they are held here, `apply` copies what it changes.
    topics: OrdMap<TopicId, Arc<Topic>>,
    compactions: Compactions,
    inputs: Option<ClusterInputs>,
    entries: BTreeMap<TopicId, TopicEntry>,
    /// The topics by the earliest due time of their partitions.
    by_due: BTreeSet<(Timestamp, TopicId)>,
    /// The topics by the newest segment of their partitions.
    by_segment: BTreeSet<(Option<SegmentNumber>, TopicId)>,
    /// The segments of a round that cannot become due before the next change.
    idle_round: Option<Range<SegmentNumber>>,
    visits: u64,
}

#[derive(Debug, Clone)]
struct TopicEntry {
    partitions: Vec<Entry>,
    /// The union of the bounds of the partitions.
    bounds: Bounds,
}

#[derive(Debug, Clone, Copy)]
enum Entry {
    /// The partition has changed since the last scan.
    Changed,
    /// It has changed before the last scan.
    Resting,
    Indexed(Bounds),
}

/// The keys by which queries select a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Bounds {
    /// There is no work before this time.
    due: Timestamp,
    /// The segment of the last slice.
    segment: Option<SegmentNumber>,
}

impl Agenda {
    /// Partitions whose log start retention would move, at most `limit`.
    pub fn due_retention(&mut self, state: &State, now: Timestamp, limit: usize) -> Vec<TopicPartition> {
        due_retention_among(state, self.due(state, now), now, limit)
    }

    /// The result of [`pages_to_page_in`](super::pages_to_page_in).
    pub fn pages_to_page_in(&mut self, state: &State) -> Vec<PlannedPage> {
        if state.topics.page_count == 0 {
            return Vec::new();
        }
        pages_to_page_in_among(state, self.due(state, state.log_time))
    }

    /// How often a partition was selected or indexed.
    pub fn visits(&self) -> u64 {
        self.visits
    }

    /// The partitions that may have work, in order.
    pub(super) fn due<'a>(
        &mut self,
        state: &'a State,
        now: Timestamp,
    ) -> impl Iterator<Item = PartitionRef<'a>> {
        self.follow(state);

        let time = now.max(state.log_time);
        let topics = self.by_due.iter().take_while(|(due, _)| *due <= time).map(|(_, id)| *id).collect();
        self.select(state, topics, move |bounds| bounds.due <= time)
    }

    /// The partitions whose last slice is in the segment `first` or a later one, in order.
    pub(super) fn written_from<'a>(
        &mut self,
        state: &'a State,
        first: SegmentNumber,
    ) -> impl Iterator<Item = PartitionRef<'a>> {
        self.follow(state);

        let topics = self.topics_written_from(Some(first));
        self.select(state, topics, move |bounds| bounds.segment >= Some(first))
            .filter(move |found| found.partition.slices.last().is_some_and(|last| last.segment >= first))
    }

    /// Indexes the partitions that have not changed since the previous scan. The bounds of the others would be outdated
    /// before they save a visit.
    pub(super) fn begin_scan(&mut self, state: &State) {
        self.follow(state);

        for id in self.topics_written_from(Bounds::ALL.segment) {
            let (Some(topic), Some(known)) = (state.topics.get(id), self.entries.get_mut(&id)) else {
                continue;
            };
            let mut bounds = Bounds::NONE;
            for (index, entry) in (0..).zip(&mut known.partitions) {
                match entry {
                    Entry::Changed => *entry = Entry::Resting,
                    Entry::Resting => {
                        *entry = Entry::Indexed(Bounds::new(state, partition_ref(id, topic, index)));
                        self.visits += 1;
                    }
                    Entry::Indexed(_) => {}
                }
                bounds = bounds.union(entry.bounds());
            }
            self.set_bounds(id, bounds);
        }
    }

    /// Notes that the round of these segments cannot become due in the state of the previous query.
    pub(super) fn note_idle_round(&mut self, segments: Range<SegmentNumber>) {
        self.idle_round = Some(segments);
    }

    /// Whether this round was noted as idle, and nothing has changed since.
    pub(super) fn is_idle_round(&mut self, state: &State, segments: &Range<SegmentNumber>) -> bool {
        self.follow(state);
        self.idle_round.as_ref() == Some(segments)
    }

    /// Marks the partitions that differ from those of the previous query.
    fn follow(&mut self, state: &State) {
        let inputs = Some(ClusterInputs::new(state));
        if self.inputs != inputs {
            *self = Self {
                inputs,
                compactions: state.compactions.clone(),
                visits: self.visits,
                ..Self::default()
            };
        }

        let topics = std::mem::replace(&mut self.topics, state.topics.by_id.clone());
        if !topics.ptr_eq(&state.topics.by_id) {
            for difference in topics.diff(&state.topics.by_id) {
                match difference {
                    DiffItem::Update { old: (_, old), new: (id, new) } if has_same_inputs(old, new) => {
                        self.mark(*id, copied_partitions(old, new));
                    }
                    DiffItem::Update { new: (id, topic), .. } | DiffItem::Add(id, topic) => {
                        self.insert(*id, topic)
                    }
                    DiffItem::Remove(id, _) => self.remove(*id),
                }
            }
        }

        let compactions = std::mem::replace(&mut self.compactions, state.compactions.clone());
        for on in state.compactions.changed_since(&compactions) {
            self.mark(on.topic, std::iter::once(on.partition));
        }
    }

    fn mark(&mut self, id: TopicId, partitions: impl Iterator<Item = PartitionIndex>) {
        let Some(known) = self.entries.get_mut(&id) else { return };
        for partition in partitions {
            if let Some(entry) = known.partitions.get_mut(partition.0 as usize) {
                *entry = Entry::Changed;
            }
        }

        self.set_bounds(id, Bounds::ALL);
        self.idle_round = None;
    }

    fn insert(&mut self, id: TopicId, topic: &Topic) {
        self.remove(id);

        let partitions = vec![Entry::Changed; topic.partitions.len()];
        self.entries.insert(id, TopicEntry { partitions, bounds: Bounds::NONE });
        self.set_bounds(id, Bounds::ALL);
    }

    fn remove(&mut self, id: TopicId) {
        self.set_bounds(id, Bounds::NONE);
        self.entries.remove(&id);
        self.idle_round = None;
    }

    /// Moves a topic in both indexes, which omit topics that no query selects.
    fn set_bounds(&mut self, id: TopicId, bounds: Bounds) {
        let Some(known) = self.entries.get_mut(&id) else { return };
        let former = std::mem::replace(&mut known.bounds, bounds);
        if former == bounds {
            return;
        }

        self.by_due.remove(&(former.due, id));
        self.by_segment.remove(&(former.segment, id));
        if bounds != Bounds::NONE {
            self.by_due.insert((bounds.due, id));
            self.by_segment.insert((bounds.segment, id));
        }
    }

    fn topics_written_from(&self, first: Option<SegmentNumber>) -> Vec<TopicId> {
        self.by_segment.iter().rev().take_while(|(segment, _)| *segment >= first).map(|(_, id)| *id).collect()
    }

    /// The partitions of some topics whose bounds match, in order.
    fn select<'a>(
        &mut self,
        state: &'a State,
        mut topics: Vec<TopicId>,
        matches: impl Fn(Bounds) -> bool + Copy,
    ) -> impl Iterator<Item = PartitionRef<'a>> {
        topics.sort_unstable();
        let entries = &self.entries;
        let visits = &mut self.visits;

        let topics =
            topics.into_iter().filter_map(move |id| Some((id, state.topics.get(id)?, entries.get(&id)?)));
        let partitions = topics.flat_map(move |(id, topic, known)| {
            let matching = (0..).zip(&known.partitions).filter(move |(_, entry)| matches(entry.bounds()));
            matching.map(move |(index, _)| partition_ref(id, topic, index))
        });
        partitions.inspect(move |_| *visits += 1)
    }
}

impl Entry {
    fn bounds(self) -> Bounds {
        match self {
            Self::Changed | Self::Resting => Bounds::ALL,
            Self::Indexed(bounds) => bounds,
        }
    }
}

impl Bounds {
    /// Matches every query.
    const ALL: Self = Self { due: Timestamp::MIN, segment: Some(SegmentNumber(u64::MAX)) };
    /// Matches no query.
    const NONE: Self = Self { due: NEVER, segment: None };

    fn new(state: &State, of: PartitionRef<'_>) -> Self {
        Self { due: due_time(state, of), segment: of.partition.slices.last().map(|last| last.segment) }
    }

    fn union(self, other: Self) -> Self {
        Self { due: self.due.min(other.due), segment: self.segment.max(other.segment) }
    }
}

/// A topic has a partition for each of its entries, because a change of their number replaces all entries.
fn partition_ref(id: TopicId, topic: &Topic, index: u32) -> PartitionRef<'_> {
    let on = TopicPartition { topic: id, partition: PartitionIndex(index) };
    PartitionRef { on, topic, partition: &topic.partitions[index as usize] }
}
