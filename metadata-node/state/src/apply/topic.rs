//! Changes of topics and of the bounds of their partitions.

mod deletion;

use carnax_core::error_code::ErrorCode;
use carnax_core::id::{PartitionIndex, TopicPartition};
use carnax_core::name::FencingToken;
use carnax_core::offset::Offset;
use carnax_core::problem::Problem;
use carnax_core::topic::{TABLE_MODE, TopicName};
use carnax_rpc::{AlterTopic, PartitionFence, SetFencingToken, TokenNow, TopicDescription, TrimPartition};

use crate::command::{self, Apply, Outcome, Reply, Trimmed};
use crate::feature_level::FeatureLevel;
use crate::log::segment::Moment;
use crate::log::topic::PartitionRef;
use crate::state::State;

impl Apply for command::CreateTopic<'_> {
    fn apply(&self, state: &mut State, at: Moment) -> Outcome {
        if !state.topics.by_name.contains_key(&self.request.name) {
            state.groups.queues.check_growth(
                &state.topics,
                at.level,
                &self.request.name,
                self.request.partitions,
            )?;
            state.check_table_room(self.request.config.get(TABLE_MODE))?;
        }
        let created = state.topics.create(*self.id, self.request, at, state.settings.default_durability())?;
        if created.newly_created {
            state.groups.queues.topic_grew(&state.topics, &created.name);
            state.topic_changed(created.topic_id, &created.name);
            state.configure_table(created.topic_id, at);
        }
        Ok(Reply::TopicCreated(state.mirrors.annotate(created)))
    }
}

impl Apply for AlterTopic {
    fn apply(&self, state: &mut State, at: Moment) -> Outcome {
        state.check_mirrored_config(self)?;
        if at.level >= FeatureLevel::KEY_PLACEMENT {
            state.check_keys_stay(self)?;
        }
        let altered = state.alter_topic(at, self)?;
        Ok(Reply::TopicAltered(state.mirrors.annotate(altered)))
    }
}

impl Apply for SetFencingToken {
    fn apply(&self, state: &mut State, _: Moment) -> Outcome {
        let SetFencingToken { topic, partition, token, from } = self;
        let (topic_id, topic) = state.topics.resolve(topic)?;
        let known = topic.partition(*partition)?;
        let actual = known.fencing_token.as_ref();
        let expected = match from {
            TokenNow::Any => actual,
            TokenNow::Nothing => None,
            TokenNow::Token(token) => Some(token),
        };
        if actual != expected {
            return Err(condition_failed(&topic.name, *partition, as_text(expected), as_text(actual)));
        }
        let high_watermark = known.end;
        let topic = state.topics.get_mut(topic_id).expect("the topic was resolved above");
        let known = topic.partition_mut(*partition).expect("the partition was found above");
        known.fencing_token.clone_from(token);
        Ok(Reply::FencingTokenSet(PartitionFence { topic_id, token: token.clone(), high_watermark }))
    }
}

impl Apply for TrimPartition {
    fn apply(&self, state: &mut State, at: Moment) -> Outcome {
        let (id, topic) = state.topics.resolve(&self.topic)?;
        let partition = topic.partition(self.partition)?;
        if self.before > partition.stable_offset() {
            let detail = format_args!(
                "offset {} is above the high watermark {}",
                self.before,
                partition.stable_offset()
            );
            return Err(Problem::new(ErrorCode::OffsetAboveHighWatermark, detail).with(|facts| {
                facts.log_start_offset = Some(partition.log_start);
                facts.high_watermark = Some(partition.stable_offset());
            }));
        }
        let on = TopicPartition { topic: id, partition: self.partition };
        state.check_exported(PartitionRef { on, topic, partition }, self.before)?;

        let log_start = state.move_log_start(at, on, self.before);
        let woken = state.groups.queues.woken_by_trim(&state.topics, on);
        Ok(Reply::PartitionTrimmed(Trimmed { log_start, woken }))
    }
}

impl State {
    pub(super) fn alter_topic(
        &mut self,
        at: Moment,
        request: &AlterTopic,
    ) -> Result<TopicDescription, Problem> {
        self.groups.queues.check_growth(
            &self.topics,
            at.level,
            &request.topic.name,
            request.partitions.unwrap_or(0),
        )?;
        self.check_table_config(request)?;
        if at.level >= FeatureLevel::ORDERED_GROWTH {
            self.check_ordered_queues(request)?;
        }
        let partitions = self.topics.partition_count;
        let altered = self.topics.alter(at, request, &self.segments, self.settings.default_durability())?;
        if at.level >= FeatureLevel::INLINE && self.topics.partition_count > partitions {
            self.inline_window.growths = self.inline_window.growths.saturating_add(1);
        }
        if at.level >= FeatureLevel::ORDERED_GROWTH && self.topics.partition_count > partitions {
            self.groups.queues.note_growth(&self.topics, altered.topic_id);
        }
        if request.partitions.is_some() {
            self.groups.queues.topic_grew(&self.topics, &altered.name);
            self.topic_changed(altered.topic_id, &altered.name);
        }
        self.configure_table(altered.topic_id, at);
        Ok(altered)
    }

    fn check_ordered_queues(&self, request: &AlterTopic) -> Result<(), Problem> {
        let (id, topic) = self.topics.resolve(&request.topic)?;
        if request.partitions.is_none_or(|count| count <= topic.partition_count()) {
            return Ok(());
        }

        // A copied queue is always behind its source, which has decided. It must not stop the copy of the new partitions.
        let is_copy = |queue: &_| self.is_active_at_source(queue, id);
        self.groups.queues.check_order_survives_growth(&self.topics, id, topic, is_copy)
    }

    /// Moves the log start of an existing partition forward and drops everything below it. Returns the new log start.
    pub(crate) fn move_log_start(&mut self, at: Moment, on: TopicPartition, before: Offset) -> Offset {
        let topic = self.topics.get_mut(on.topic).expect("the caller has found the topic");
        topic.note_trim(at, on.partition, before, &self.segments);

        if at.level >= FeatureLevel::COUNTED_LOSSES {
            self.groups.queues.forget_letters(&self.topics, on, before);
        }

        let mut pages = 0;
        let partition = self.topics.get_mut(on.topic).and_then(|topic| topic.partition_mut(on.partition));
        let partition = partition.expect("the caller has found the partition");
        let dropped = partition.trim(before, &mut |page| {
            pages += 1;
            self.dead_pages.add(page, on, at, true);
        });
        let log_start = partition.log_start;
        self.topics.page_count = self.topics.page_count.saturating_sub(pages);
        self.discard_slices(dropped);
        let earlier = self.erasure.trimmed_pages.remove(&on).filter(|_| pages == 0);
        self.note_trimmed(on, earlier.unwrap_or(at.time));
        self.groups.queues.trimmed(&self.topics, at.time, on);
        log_start
    }
}

/// Part of stored replies: see [`unit`](super::unit).
pub(super) fn condition_failed(
    topic: &TopicName,
    partition: PartitionIndex,
    expected: String,
    actual: String,
) -> Problem {
    let detail = format_args!("partition {partition} of topic {topic} has {actual}, not {expected}");
    Problem::new(ErrorCode::ConditionFailed, detail).with(|facts| {
        facts.topic = Some(topic.to_string());
        facts.partition = Some(partition);
        facts.expected = Some(expected);
        facts.actual = Some(actual);
    })
}

pub(super) fn as_text(token: Option<&FencingToken>) -> String {
    token.map_or_else(|| "none".to_owned(), FencingToken::to_string)
}
