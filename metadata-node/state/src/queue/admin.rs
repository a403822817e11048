//! Creates, changes, resets, purges and deletes queues. Each command changes a copy, which is stored if it is within the limits.

use std::collections::BTreeMap;
use std::sync::Arc;

use carnax_core::error_code::ErrorCode;
use carnax_core::limits;
use carnax_core::name::GroupName;
use carnax_core::problem::Problem;
use carnax_core::time::Timestamp;
use carnax_core::topic::{ConfigEntries, TopicName};
use carnax_rpc::{
    InvalidQueueConfig, PartitionNotice, PauseQueue, PutQueue, QueueConfig, QueueReset, QueueStart,
    ResetQueue, TopicRef,
};

use super::access::Edit;
use super::check::{at_most, check_partitions, invalid};
use super::position::notice;
use super::{Queue, Queues};
use crate::feature_level::FeatureLevel;
use crate::log::topic::Topics;

/// The effect of a command on a whole queue.
#[derive(Debug, Default)]
pub(crate) struct QueueChange {
    pub(crate) newly_created: bool,
    /// The partitions whose long polls must ask again.
    pub(crate) woken: Vec<PartitionNotice>,
}

impl Queues {
    pub(crate) fn put(&mut self, edit: &Edit<'_>, request: &PutQueue) -> Result<QueueChange, Problem> {
        let topics = edit.topics;
        let mut queue = self.open(edit, &request.queue)?;
        queue.start = request.start.unwrap_or(queue.start);
        queue.configure(topics, &request.config)?;
        if let Some(wanted) = &request.topics {
            self.set_topics(edit, &mut queue, wanted)?;
        }
        if edit.at.level >= FeatureLevel::QUEUE_TOPIC_CHECKS {
            edit.authorize_put(request, self.get(&request.queue).ok(), &mut queue)?;
        }
        let is_same = self.by_name.get(&request.queue).is_some_and(|known| {
            known.start == queue.start
                && known.entries == queue.entries
                && known.topics == queue.topics
                && known.implicit == queue.implicit
                && known.dead_letter_token == queue.dead_letter_token
                && known.dead_letter_credential == queue.dead_letter_credential
        });
        if is_same { Ok(QueueChange::default()) } else { self.redefine(edit, &request.queue, queue) }
    }

    pub(crate) fn declare(&mut self, edit: &Edit<'_>, request: &PutQueue) -> Result<QueueChange, Problem> {
        let Ok(known) = self.get(&request.queue) else { return self.put(edit, request) };
        let mut queue = Queue { start: request.start.unwrap_or(known.start), ..known.clone() };
        let wanted = request.topics.as_deref().unwrap_or_default();
        check_topic_count(wanted.len())?;
        self.add_topics(edit, &mut queue, wanted)?;
        queue.start = known.start;
        if !edit.resumes_dead_letters(request, known, &mut queue) {
            let without_config = PutQueue { config: BTreeMap::new(), ..request.clone() };
            edit.authorize_put(&without_config, Some(known), &mut queue)?;
        }
        let is_same = known.topics == queue.topics
            && known.implicit == queue.implicit
            && known.dead_letter_token == queue.dead_letter_token
            && known.dead_letter_credential == queue.dead_letter_credential;
        if is_same { Ok(QueueChange::default()) } else { self.redefine(edit, &request.queue, queue) }
    }

    pub(crate) fn purge(
        &mut self,
        topics: &Topics,
        now: Timestamp,
        name: &GroupName,
    ) -> Result<QueueChange, Problem> {
        let known = self.get(name)?;
        known.check_not_sweeping()?;
        let mut queue = known.clone();
        queue.purge(topics, &self.holes, now)?;
        queue.forget_endings_beyond(self.bitmaps_max(known));
        self.replace(topics, name, queue)
    }

    pub(crate) fn reset(&mut self, edit: &Edit<'_>, request: &ResetQueue) -> Result<QueueChange, Problem> {
        let (topics, now) = (edit.topics, edit.at.time);
        let mut queue = self.get(&request.queue)?.clone();
        if request.only_if_empty {
            queue.check_no_members()?;
        }
        queue.deaths = Arc::default();
        match &request.to {
            QueueReset::All(QueueStart::Latest) if edit.at.level >= FeatureLevel::QUEUE_PURGE => {
                queue.move_to_end(topics, now)?;
            }
            QueueReset::All(start) => {
                queue.forget_removed();
                for id in queue.topics.clone().values().flatten() {
                    queue.move_topic(topics, now, *id, *start);
                }
            }
            QueueReset::Offsets(offsets) => {
                check_partitions(offsets.len())?;
                for (on, offset) in offsets {
                    let topic = topics.live(on.topic).ok_or_else(|| {
                        Problem::of(ErrorCode::TopicNotFound).with(|facts| facts.topic_id = Some(on.topic))
                    })?;
                    topic.partition(on.partition)?;
                    self.add_implicit(edit, &mut queue, &topic.name)?;
                    check_topic_count(queue.topics.len())?;
                    queue.move_to(topics, now, *on, *offset);
                }
            }
            QueueReset::WithoutTopics(names) => {
                if names.iter().any(|name| queue.topics.contains_key(name) && queue.is_subscribed(name)) {
                    queue.check_no_members()?;
                }
                for name in names {
                    queue.remove_topic(name);
                }
            }
        }
        if edit.at.level >= FeatureLevel::RESET_FORGETS_RESUMED_DEATHS {
            queue.deaths = Arc::default();
        }
        self.redefine(edit, &request.queue, queue)
    }

    pub(crate) fn pause(&mut self, topics: &Topics, request: &PauseQueue) -> Result<QueueChange, Problem> {
        let queue = Queue { paused: request.paused, ..self.get(&request.queue)?.clone() };
        self.replace(topics, &request.queue, queue)
    }

    pub(crate) fn delete(&mut self, topics: &Topics, name: &GroupName) -> Result<QueueChange, Problem> {
        let queue = self.get(name)?;
        queue.check_no_members()?;
        let woken = queue.notices(topics);
        let runs = [queue.runs.clone(), queue.kept.clone()];
        self.deleted.extend(runs);
        self.remove(name);
        Ok(QueueChange { newly_created: false, woken })
    }

    /// A copy of a queue; a new one if it does not exist.
    pub(super) fn open(&self, edit: &Edit<'_>, name: &GroupName) -> Result<Queue, Problem> {
        if let Some(queue) = self.by_name.get(name) {
            return Ok((**queue).clone());
        }
        self.check_new_queue(edit.token)?;
        Ok(Queue { owner: edit.token.cloned(), ..Queue::new(ConfigEntries::new(), QueueConfig::default()) })
    }

    /// Adds a topic that a Kafka client uses to a copy.
    pub(super) fn add_implicit(
        &self,
        edit: &Edit<'_>,
        queue: &mut Queue,
        topic: &TopicName,
    ) -> Result<(), Problem> {
        if edit.at.level >= FeatureLevel::QUEUE_TOPIC_CHECKS && !queue.topics.contains_key(topic) {
            edit.check_dead_letters(queue, topic)?;
            self.check_new_topic(edit.topics, queue, topic)?;
            queue.implicit.insert(topic.clone());
        }
        queue.add_topic(edit.topics, edit.at.time, topic);
        Ok(())
    }

    /// Replaces the topics of a copy, except for those of its members.
    fn set_topics(&self, edit: &Edit<'_>, queue: &mut Queue, wanted: &[TopicName]) -> Result<(), Problem> {
        check_topic_count(wanted.len())?;
        for topic in queue.topics.clone().keys().filter(|topic| !wanted.contains(topic)) {
            match queue.is_subscribed(topic) {
                false if edit.at.level >= FeatureLevel::QUEUES_KEEP_PROGRESS => {
                    queue.retire_topic(edit.at.time, topic)
                }
                false => queue.remove_topic(topic),
                true if edit.at.level >= FeatureLevel::QUEUE_TOPIC_CHECKS => {
                    drop(queue.implicit.insert(topic.clone()))
                }
                true => {}
            }
        }
        self.add_topics(edit, queue, wanted)?;
        queue.limit_removed();
        Ok(())
    }

    fn add_topics(&self, edit: &Edit<'_>, queue: &mut Queue, wanted: &[TopicName]) -> Result<(), Problem> {
        for topic in wanted {
            queue.implicit.remove(topic);
            if !queue.topics.contains_key(topic) {
                check_exists(edit.topics, topic)?;
                if edit.at.level >= FeatureLevel::QUEUE_TOPIC_CHECKS {
                    self.check_new_topic(edit.topics, queue, topic)?;
                }
                queue.add_topic(edit.topics, edit.at.time, topic);
            }
        }
        Ok(())
    }

    /// Checks a changed copy, and stores it with a new version.
    pub(super) fn store(&mut self, name: &GroupName, queue: Queue) -> Result<(), Problem> {
        check_topic_count(queue.topics.len())?;
        if let Some(topic) =
            queue.config.dead_letter_topic.as_ref().filter(|topic| queue.topics.contains_key(*topic))
        {
            let problem = invalid("a dead-letter topic that is not a topic of the queue");
            return Err(problem.with(|facts| facts.topic = Some(topic.to_string())));
        }
        self.check_changed(name, &queue)?;
        self.insert(name, queue);
        self.raise_version(name);
        Ok(())
    }

    /// Stores a copy whose topics may have changed.
    fn redefine(
        &mut self,
        edit: &Edit<'_>,
        name: &GroupName,
        mut queue: Queue,
    ) -> Result<QueueChange, Problem> {
        self.keep_default_topic(edit.at.level, name, &mut queue);
        self.replace(edit.topics, name, queue)
    }

    fn replace(&mut self, topics: &Topics, name: &GroupName, queue: Queue) -> Result<QueueChange, Problem> {
        let woken = self.by_name.get(name).map(|known| known.notices(topics));
        self.store(name, queue)?;
        Ok(QueueChange { newly_created: woken.is_none(), woken: woken.unwrap_or_default() })
    }
}

impl Queue {
    fn configure(
        &mut self,
        topics: &Topics,
        changes: &BTreeMap<String, Option<String>>,
    ) -> Result<(), Problem> {
        let mut entries = (*self.entries).clone();
        for (name, value) in changes {
            match value {
                None if QueueConfig::NAMES.contains(&name.as_str()) => entries.remove(name),
                // An unknown name is refused below.
                _ => entries.insert(name.clone(), value.clone().unwrap_or_default()),
            };
        }
        let config = QueueConfig::from_entries(&entries).map_err(invalid_config)?;
        if config.order != self.config.order && self.runs.messages() > 0 {
            return Err(Problem::of(ErrorCode::Conflict).with(|facts| {
                facts.expected = Some("no unfinished deliveries for a change of order, also in deleted topics until their purge".to_owned());
                facts.actual = Some(self.runs.messages().to_string());
            }));
        }
        if let Some(topic) = &config.dead_letter_topic
            && config.dead_letter_topic != self.config.dead_letter_topic
        {
            check_exists(topics, topic)?;
        }
        entries = config.to_entries().into_iter().filter(|(name, _)| entries.contains_key(name)).collect();
        self.entries = Arc::new(entries);
        self.runs.order = config.order;
        let keeps_dead = config.dead_letter_topic.is_some();
        let former = std::mem::replace(&mut self.config, config);
        if former.rate_period_ms != self.config.rate_period_ms {
            self.convert_buckets(former.rate_period_ms);
        }

        let drops_dead = !keeps_dead && former.dead_letter_topic.is_some();
        let limits_concurrency = self.config.limits_concurrency();
        self.runs.slots = limits_concurrency.then(|| self.runs.slots.take().unwrap_or_default());
        let counts_slots = limits_concurrency && !former.limits_concurrency();
        if drops_dead || counts_slots || former.deliveries_max != self.config.deliveries_max {
            self.runs.deliveries_max = self.config.deliveries_max;
            self.sweep.cursor = self.runs.iter().next().map(|(on, from, _)| (on, from));
        }
        Ok(())
    }

    pub(super) fn is_subscribed(&self, topic: &TopicName) -> bool {
        self.members.values().any(|member| member.topics.binary_search(topic).is_ok())
    }

    fn check_no_members(&self) -> Result<(), Problem> {
        if self.members.is_empty() {
            return Ok(());
        }
        Err(Problem::of(ErrorCode::GroupNotEmpty).with(|facts| {
            facts.expected = Some("0".to_owned());
            facts.actual = Some(self.members.len().to_string());
        }))
    }

    fn notices(&self, topics: &Topics) -> Vec<PartitionNotice> {
        self.positions.keys().filter_map(|on| notice(topics, *on)).collect()
    }
}

pub(super) fn check_topic_count(count: usize) -> Result<(), Problem> {
    at_most(ErrorCode::InvalidValue, "topics in the queue", count as u64, limits::QUEUE_TOPICS_MAX as u64)
}

fn check_exists(topics: &Topics, name: &TopicName) -> Result<(), Problem> {
    topics.resolve(&TopicRef { name: name.clone(), id: None }).map(drop)
}

fn invalid_config(error: InvalidQueueConfig) -> Problem {
    let (expected, actual) = match error {
        InvalidQueueConfig::Unknown(name) => ("a setting of queues".to_owned(), name),
        InvalidQueueConfig::InvalidValue { name, value, .. } => (format!("a valid {name}"), value),
    };
    invalid(&expected).with(|facts| facts.actual = Some(actual))
}
