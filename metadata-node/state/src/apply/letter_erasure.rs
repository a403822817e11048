//! Follows the copies that dead letters and redrives make, so that none of them escapes an erasure of keys.
//!
//! Design: `docs/dev/design/erasure.md`.

use std::collections::BTreeMap;

use carnax_core::id::TopicId;
use carnax_core::offset::Offset;
use carnax_rpc::{UnitSettlement, UnitSlice};

use crate::feature_level::FeatureLevel;
use crate::log::segment::Moment;
use crate::log::topic::Topic;
use crate::state::State;

impl State {
    /// Whether a unit may copy a dead letter that an erasure removes, to a place that the erasure does not search.
    ///
    /// The lease of a redrive is the number of the last erasure that its list of letters has seen.
    pub(super) fn escapes_erasure(&self, at: Moment, unit: &UnitSettlement, slices: &[UnitSlice]) -> bool {
        let erasures = &self.erasure.keys;
        if at.level < FeatureLevel::ERASURE_OF_LETTERS || erasures.0.is_empty() {
            return false;
        }

        let mut sources = unit.acknowledged.iter().map(|(lease, range)| (lease, range.on.topic));
        if self.groups.queues.is_redrive_queue(&unit.queue) {
            return sources.any(|(lease, topic)| {
                erasures.searching_log(topic).next().is_some() || lease.0 < erasures.last_number(topic)
            });
        }

        // The searches of dead-letter topics wait for the original topic, but not for each other.
        self.letter_topic_in(unit, slices).is_some()
            && sources.any(|(_, topic)| erasures.searching_log(topic).any(|part| part.origin.is_some()))
    }

    /// Removes the error texts of jobs whose records key compaction may have removed, because no search can find their keys.
    pub(super) fn forget_errors_of_compacted_jobs(&mut self, id: TopicId) {
        let Some(topic) = self.topics.get(id) else { return };
        let ends = topic.partition_refs(id).map(|known| {
            // A round removes records before it reports its progress.
            let clean_until = self.compactions.get(known.on).clean_until;
            (known.on, if topic.typed.cleanup_compact { known.partition.end } else { clean_until })
        });

        for (on, end) in ends.filter(|(_, end)| *end > Offset::ZERO) {
            self.groups.queues.forget_errors(on, &[(Offset::ZERO, end)]);
        }
    }

    /// Remembers where an accepted unit stores dead letters.
    pub(super) fn note_letter_topic(&mut self, at: Moment, unit: &UnitSettlement, slices: &[UnitSlice]) {
        if at.level >= FeatureLevel::ERASURE_OF_LETTERS
            && let Some(letters) = self.letter_topic_in(unit, slices)
        {
            for (_, range) in
                unit.acknowledged.iter().filter(|(_, range)| self.topics.get(range.on.topic).is_some())
            {
                self.erasure.letter_topics.add(range.on.topic, letters);
            }
        }
    }

    /// Earlier levels did not note where letters went, so all dead-letter topics that are in use count.
    pub(super) fn note_configured_letter_topics(&mut self) {
        let mut known = self.erasure.letter_topics.clone();
        for (id, topic) in &self.topics.by_id {
            for letters in self.configured_letter_topics(topic) {
                known.add(*id, letters);
            }
        }
        self.erasure.letter_topics = known;
    }

    /// The topics that can have dead letters of a topic's records, also letters of such letters.
    pub(super) fn dead_letter_topics<'a>(
        &'a self,
        id: TopicId,
        topic: &'a Topic,
    ) -> BTreeMap<TopicId, &'a Topic> {
        let mut found = BTreeMap::new();
        let mut sources = vec![(id, topic)];
        while let Some((source_id, source)) = sources.pop() {
            let ids = self.configured_letter_topics(source).chain(self.erasure.letter_topics.get(source_id));
            for letters_id in ids.filter(|letters_id| *letters_id != id) {
                if let Some(letters) = self.topics.get(letters_id)
                    && found.insert(letters_id, letters).is_none()
                {
                    sources.push((letters_id, letters));
                }
            }
        }
        found
    }

    /// The dead-letter topics of the queues that read a topic. Deleted ones count, because they can return.
    fn configured_letter_topics(&self, source: &Topic) -> impl Iterator<Item = TopicId> {
        let queues = self.groups.queues.of_topic(&source.name);
        let names = queues.filter_map(|queue| queue.config.dead_letter_topic.as_ref());
        names.flat_map(|name| self.topics.with_name(name)).map(|(id, _)| id)
    }

    /// The dead-letter topic of a unit's queue, if the unit appends to it.
    fn letter_topic_in(&self, unit: &UnitSettlement, slices: &[UnitSlice]) -> Option<TopicId> {
        let letters = self.groups.queues.by_name.get(&unit.queue)?.letter_topic(&self.topics)?;
        slices.iter().any(|slice| slice.topic == letters).then_some(letters)
    }
}
