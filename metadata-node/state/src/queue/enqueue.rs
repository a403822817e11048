//! The topic to which clients add the jobs of a queue, and the check that the queue still reads it.
//!
//! Design: `docs/dev/design/job-ids.md`.

use carnax_core::name::GroupName;
use carnax_core::problem::{Problem, Reason};
use carnax_core::topic::TopicName;
use carnax_rpc::UnitCommit;

use super::{Queue, Queues};
use crate::feature_level::FeatureLevel;
use crate::log::topic::Topics;

impl Queues {
    /// Checks that the queue that a unit names reads all its topics. The caller may know nothing of this queue, so a missing one
    /// gets the same refusal.
    pub(crate) fn check_reader(&self, topics: &Topics, unit: &UnitCommit) -> Result<(), Problem> {
        let Some(name) = &unit.queue else { return Ok(()) };
        for slice in &unit.slices {
            let topic = &topics.of_unit(slice.topic)?.name;
            if !self.by_name.get(name).is_some_and(|queue| queue.topics.contains_key(topic)) {
                return Err(Problem::because(Reason::TopicNotInQueue).with(|facts| {
                    facts.topic = Some(topic.to_string());
                    facts.expected = Some(name.to_string());
                }));
            }
        }
        Ok(())
    }

    /// Lets a changed copy keep the default topic of its queue, unless that topic has left the definition.
    pub(super) fn keep_default_topic(&self, level: FeatureLevel, name: &GroupName, queue: &mut Queue) {
        if level < FeatureLevel::ENQUEUE {
            return;
        }
        let former = self.by_name.get(name).and_then(|known| known.default_topic(name));
        let kept = former.filter(|topic| queue.defines(topic) && queue.evident_topic(name) != Some(topic));
        queue.kept_default = kept.cloned();
    }
}

impl Queue {
    /// `None` if it has had several topics from its creation on, or since the removal of the default, and none has its name.
    pub(super) fn default_topic(&self, name: &GroupName) -> Option<&TopicName> {
        self.kept_default.as_ref().or_else(|| self.evident_topic(name))
    }

    /// The default for clients. A queue that Kafka's share consumers have created has no definition, so their topics count too.
    pub(crate) fn topic_for_new_jobs(&self, name: &GroupName) -> Option<&TopicName> {
        let is_only = self.topics.len() == 1;
        self.default_topic(name)
            .or_else(|| self.topics.keys().find(|topic| is_only || topic.as_str() == name.as_str()))
    }

    /// Whether its definition names a topic.
    pub(crate) fn defines(&self, topic: &TopicName) -> bool {
        self.topics.contains_key(topic) && !self.implicit.contains(topic)
    }

    /// The only topic of its definition, or else the one with its name.
    fn evident_topic(&self, name: &GroupName) -> Option<&TopicName> {
        let is_only = self.topics.len() == self.implicit.len() + 1;
        self.topics.keys().find(|topic| self.defines(topic) && (is_only || topic.as_str() == name.as_str()))
    }
}
