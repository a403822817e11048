//! What an erasure of keys changes in the queues of its topic.
//!
//! Design: `docs/dev/design/erasure.md`.

use carnax_core::id::{TopicId, TopicPartition};
use carnax_core::name::GroupName;
use carnax_core::offset::Offset;
use carnax_core::time::Timestamp;
use carnax_rpc::MessageRange;

use super::Queues;
use super::run::Run;
use crate::log::topic::Topics;

impl Queues {
    /// Removes the error texts of some messages from all queues.
    pub(crate) fn forget_errors(&mut self, on: TopicPartition, offsets: &[(Offset, Offset)]) {
        for name in self.with_rows_of(on.topic) {
            self.change_known(&name, |queue| {
                for &(from, to) in offsets {
                    queue.errors.clear(MessageRange { on, from, to });
                }
            });
        }
    }

    /// Ends the leases of the workers that copy dead messages of a topic, so that they have to read them again.
    pub(crate) fn end_letter_leases(&mut self, topics: &Topics, now: Timestamp, id: TopicId) {
        let Some(topic) = topics.get(id) else { return };
        for name in self.with_rows_of(id) {
            self.change_known(&name, |queue| {
                for known in topic.partition_refs(id) {
                    let all = MessageRange { on: known.on, from: Offset::ZERO, to: Offset::MAX };
                    let leased =
                        queue.runs.parts(all).filter(|(_, run)| run.dead.is_some() && run.lease.is_some());
                    for part in Vec::from_iter(leased.map(|(part, _)| part)) {
                        let run = queue.runs.take(part);
                        queue.runs.insert(part.on, part.from, Run { lease: None, due: now, ..run });
                    }
                }
            });
        }
    }

    /// The queues that read a topic, or that keep their progress in it because it can return.
    fn with_rows_of(&self, topic: TopicId) -> Vec<GroupName> {
        let queues = self.by_name.iter().filter(|(_, queue)| {
            queue.bookmarks.contains_key(&topic) || queue.topics.values().any(|id| *id == Some(topic))
        });
        queues.map(|(name, _)| name.clone()).collect()
    }
}
