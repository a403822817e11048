//! Deletes, undeletes and purges topics.
//!
//! A deletion removes what refers to the name of the topic. What refers to its id stays until the purge: records, table,
//! committed offsets, sequence numbers, open transactions, wake-ups and the rows of queues.
//!
//! Design: `docs/dev/design/topics.md`.

use carnax_core::error_code::ErrorCode;
use carnax_core::id::TopicId;
use carnax_core::problem::{Problem, Reason};
use carnax_rpc::{
    DELETION_PROTECTION, DeleteTopic, DeletedTopic, PurgeTopic, TopicDescription, UndeleteTopic,
};

use crate::budget::Budget;
use crate::command::{Apply, Outcome, Reply};
use crate::feature_level::FeatureLevel;
use crate::log::segment::Moment;
use crate::log::topic::{Deletion, PartitionRef};
use crate::state::State;

/// What a purge takes of the budget, in addition to one row for each partition.
const PURGE_ROWS: usize = 20;

impl Apply for DeleteTopic {
    fn apply(&self, state: &mut State, at: Moment) -> Outcome {
        let (topic_id, topic) = state.topics.resolve(&self.topic)?;
        let name = &self.topic.name;
        if topic.typed.deletion_protection {
            return Err(Problem::because(Reason::DeletionProtected).with(|facts| {
                facts.topic = Some(name.to_string());
                facts.actual = Some(DELETION_PROTECTION.to_owned());
            }));
        }
        state.leave_mirror(at, topic_id);
        if at.level < FeatureLevel::UNDELETE || state.settings.typed.undelete_period.is_zero() {
            state.purge_topic(topic_id, at);
        } else {
            let table = state.tables.by_topic.remove(name);
            state.topics.delete(topic_id, Deletion { time: at.time, table });
            state.topic_changed(topic_id, name);
            if at.level >= FeatureLevel::QUEUES_KEEP_PROGRESS {
                state.groups.queues.deactivate(topic_id, name);
            } else {
                state.groups.queues.add_bookmarks(topic_id, name);
            }
        }
        state.groups.queues.topic_deleted(name);
        state.kafka_producers.note_deletion(at.level);
        Ok(Reply::TopicDeleted(DeletedTopic { topic_id }))
    }
}

impl Apply for UndeleteTopic {
    fn apply(&self, state: &mut State, at: Moment) -> Outcome {
        let Self { id, name, new_name } = self;
        let holder = state.topics.by_name.get(new_name);
        if holder != Some(id) {
            let topic = state.topics.resolve_deleted(*id, name)?;
            if holder.is_some() {
                return Err(Problem::of(ErrorCode::TopicExists)
                    .with(|facts| facts.topic = Some(new_name.to_string())));
            }
            state.groups.queues.check_growth(&state.topics, at.level, new_name, topic.partition_count())?;
            state.groups.queues.check_swept(*id, new_name)?;
            if let Some((table, _)) = state.tables.of(topic) {
                state.tables.by_topic.insert(new_name.clone(), table);
            }
            state.topics.undelete(*id, new_name, at);
            if at.level >= FeatureLevel::SEQUENCES_FOLLOW_NAMES && new_name != name {
                state.kafka_producers.last_id_at_rename = state.kafka_producers.last_id();
            }
            state.groups.queues.topic_undeleted(&state.topics, at, *id, new_name);
            state.groups.queues.remove_bookmarks(*id, name);
            state.topic_changed(*id, new_name);
        }
        let topic = state.topics.of_unit(*id)?;
        Ok(Reply::TopicUndeleted(TopicDescription { offsets: topic.offsets(), ..topic.describe(*id) }))
    }
}

impl Apply for PurgeTopic {
    fn apply(&self, state: &mut State, at: Moment) -> Outcome {
        if state.topics.former.get(&self.id) != Some(&self.name) {
            state.topics.resolve_deleted(self.id, &self.name)?;
            state.purge_topic(self.id, at);
        }
        Ok(Reply::TopicPurged(DeletedTopic { topic_id: self.id }))
    }
}

impl State {
    /// Purges deleted topics whose period is over.
    pub(in crate::apply) fn purge_expired_topics(&mut self, at: Moment, mut budget: Budget) {
        while let Some(id) =
            self.topics.expired(self.settings.typed.undelete_period, self.deletion_time(at.time))
            && budget.spend(PURGE_ROWS + self.topics.get(id).map_or(0, |topic| topic.partitions.len()))
        {
            self.purge_topic(id, at);
        }
    }

    fn purge_topic(&mut self, id: TopicId, at: Moment) {
        if at.level >= FeatureLevel::COUNTED_LOSSES {
            self.groups.queues.count_purged_topic(&self.topics, id);
        }

        let topic = self.topics.remove(id);
        for PartitionRef { on, partition, .. } in topic.partition_refs(id) {
            self.erasure.trimmed_pages.remove(&on);
            for page in partition.pages.all() {
                self.dead_pages.add(page, on, at, true);
                self.topics.page_count = self.topics.page_count.saturating_sub(1);
            }
        }
        self.erasure.keys.topic_deleted(id);
        self.erasure.letter_topics.topic_purged(id);
        self.discard_slices(topic.partitions.iter().map(|partition| partition.slices.clone()));
        self.topic_changed(id, &topic.name);
        self.groups.queues.topic_purged(id, &topic.name);
        self.wakeups.topic_deleted(id);
        self.compactions.topic_deleted(id);
        self.tables.drop_of(&topic, &self.settings.typed, at);
        self.usage.topic_deleted(id);
        // From level 13 on, a transaction keeps the partitions until it ends.
        if at.level < FeatureLevel::TRANSACTIONS_OUTLIVE_TOPICS {
            self.transactions.parts.topic_deleted(id);
            self.groups.pending.topic_deleted(id);
        }
    }
}
