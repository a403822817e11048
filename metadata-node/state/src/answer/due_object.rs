//! The objects with deleted records that must be rewritten or deleted next.

use std::collections::{BTreeMap, BTreeSet};

use carnax_core::id::{TopicId, TopicPartition};
use carnax_core::object_key::SegmentKey;
use carnax_core::time::Timestamp;

use super::deletable::deletable_from;
use crate::State;
use crate::log::segment::SegmentNumber;

/// The topics that have ever had records in some shared objects, according to the objects themselves. The state does not know them.
pub type ObjectTopics = BTreeMap<SegmentKey, BTreeSet<TopicId>>;

/// An object, and when its rewrite or deletion is due.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct DueObject {
    pub(super) due: Timestamp,
    pub(super) key: String,
}

/// The live objects that have had dead bytes for the longest time.
pub(super) struct DeadBytes<'a> {
    state: &'a State,
    /// For each topic, among the objects that are known to have had its records; under `None`, among those of unknown topics.
    oldest: BTreeMap<Option<TopicId>, (Timestamp, Holder)>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Holder {
    Segment(SegmentNumber),
    /// The first manifest page of a partition.
    Page(TopicPartition),
}

impl<'a> DeadBytes<'a> {
    /// Visits all objects with dead bytes.
    pub(super) fn find(state: &'a State, inspected: &ObjectTopics) -> Self {
        let mut oldest = BTreeMap::new();
        let mut add = |owner: Option<TopicId>, found: (Timestamp, Holder)| {
            let known = oldest.entry(owner).or_insert(found);
            *known = found.min(*known);
        };
        let segments = &state.segments;
        for (number, since) in segments.partly_dead() {
            let found = (since, Holder::Segment(number));
            let segment = segments.get(number).filter(|_| !inspected.is_empty());
            match segment
                .and_then(|segment| inspected.get(&segments.key(number, segment.incarnation, segment.id)))
            {
                Some(topics) => topics.iter().for_each(|topic| add(Some(*topic), found)),
                None => add(segments.rewritten().get(&number).copied().flatten().map(|on| on.topic), found),
            }
        }
        for (on, since) in &state.erasure.trimmed_pages {
            add(Some(on.topic), (*since, Holder::Page(*on)));
        }
        Self { state, oldest }
    }

    /// Since when there are dead bytes that may be records of a topic.
    pub(super) fn since(&self, topic: TopicId) -> Option<Timestamp> {
        self.oldest_for(topic).map(|(since, _)| since)
    }

    /// The object that has those bytes.
    pub(super) fn next_for(&self, topic: TopicId) -> Option<DueObject> {
        self.describe(self.oldest_for(topic)?)
    }

    /// The same for all topics.
    pub(super) fn next(&self) -> Option<DueObject> {
        self.describe(*self.oldest.values().min()?)
    }

    fn oldest_for(&self, topic: TopicId) -> Option<(Timestamp, Holder)> {
        [None, Some(topic)].into_iter().filter_map(|owner| self.oldest.get(&owner).copied()).min()
    }

    fn describe(&self, (since, holder): (Timestamp, Holder)) -> Option<DueObject> {
        let state = self.state;
        let key = match holder {
            Holder::Segment(number) => {
                let segment = state.segments.get(number)?;
                state.segments.key(number, segment.incarnation, segment.id).to_string()
            }
            Holder::Page(on) => {
                let partition = state.topics.get(on.topic)?.partition(on.partition).ok()?;
                partition.pages.first_ending_after(partition.log_start)?.key(on).to_string()
            }
        };
        Some(DueObject { due: since.saturating_add(state.settings.typed.erase_delay), key })
    }
}

/// The dead object whose grace period ends first.
pub(super) fn next_dead_object(state: &State) -> Option<DueObject> {
    let segment = state.segments.dead().get_min().map(|((_, number), dead)| {
        (dead.died, state.segments.key(*number, dead.incarnation, dead.id).to_string())
    });
    let page =
        state.dead_pages.iter().next().map(|(_, dead)| (dead.died, dead.page.key(dead.on).to_string()));
    let (died, key) = segment.into_iter().chain(page).min()?;
    Some(DueObject { due: deletable_from(state, died), key })
}
