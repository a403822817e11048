//! The topics that have received dead letters of other topics. Letters outlive the queues and settings that have sent them there, so an
//! erasure cannot find them through those.
//!
//! Design: `docs/dev/design/erasure.md`.

use carnax_core::id::TopicId;
use imbl::{OrdMap, OrdSet};

/// The dead-letter topics that are remembered for one topic. An erasure searches further ones only while a queue uses them.
const LETTER_TOPICS_MAX: usize = 32;

/// The dead-letter topics of each topic, until either is purged. It is empty below feature level 17.
#[derive(Debug, Clone, Default)]
pub(crate) struct LetterTopics(OrdMap<TopicId, OrdSet<TopicId>>);

impl LetterTopics {
    pub(crate) fn add(&mut self, source: TopicId, letters: TopicId) {
        let known = self.0.entry(source).or_default();
        if known.len() < LETTER_TOPICS_MAX {
            known.insert(letters);
        }
    }

    pub(crate) fn get(&self, source: TopicId) -> impl Iterator<Item = TopicId> {
        self.0.get(&source).into_iter().flatten().copied()
    }

    /// Returns all pairs of a topic and one of its dead-letter topics.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (TopicId, TopicId)> {
        self.0.iter().flat_map(|(source, known)| known.iter().map(|letters| (*source, *letters)))
    }

    pub(crate) fn topic_purged(&mut self, topic: TopicId) {
        self.0.remove(&topic);

        let sources = self.0.iter().filter(|(_, known)| known.contains(&topic));
        for source in Vec::from_iter(sources.map(|(source, _)| *source)) {
            self.0[&source].remove(&topic);
            if self.0[&source].is_empty() {
                self.0.remove(&source);
            }
        }
    }
}
