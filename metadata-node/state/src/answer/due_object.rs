//! The objects with deleted records that must be rewritten or deleted next.

use std::collections::BTreeMap;

use carnax_core::id::{TopicId, TopicPartition};
use carnax_core::time::Timestamp;

use super::job::deletable_from;
use crate::State;
use crate::log::segment::SegmentNumber;

/// An object, and when its rewrite or deletion is due.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct DueObject {
    pub(super) due: Timestamp,
    pub(super) key: String,
}

/// The live objects that have had dead bytes for the longest time.
pub(super) struct DeadBytes<'a> {
    state: &'a State,
    /// For each topic, among the objects that were written for it alone; under `None`, among all others.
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
    pub(super) fn find(state: &'a State) -> Self {
        let segments = state.segments.partly_dead().map(|(number, since)| {
            let owner = state.segments.rewritten().get(&number).copied().flatten();
            (owner.map(|on| on.topic), (since, Holder::Segment(number)))
        });
        let pages = state.erasure.trimmed_pages.iter();
        let pages = pages.map(|(on, since)| (Some(on.topic), (*since, Holder::Page(*on))));
        let mut oldest = BTreeMap::new();
        for (owner, found) in segments.chain(pages) {
            let known = oldest.entry(owner).or_insert(found);
            *known = found.min(*known);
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
