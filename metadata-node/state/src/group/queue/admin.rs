//! Creates, changes, resets and deletes queues. Each command changes a copy, which is stored if it is within the limits.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use carnax_core::error_code::ErrorCode;
use carnax_core::limits;
use carnax_core::name::GroupName;
use carnax_core::problem::Problem;
use carnax_core::time::Timestamp;
use carnax_core::topic::{ConfigEntries, TopicName};
use carnax_rpc::{
    InvalidQueueConfig, PartitionNotice, PutQueue, QueueConfig, QueueReset, ResetQueue, TopicRef,
};

use super::check::{at_most, check_partitions, invalid};
use super::position::notice;
use super::{Queue, Queues};
use crate::log::topic::Topics;

/// The effect of a command on a whole queue.
#[derive(Debug, Default)]
pub(crate) struct QueueChange {
    pub(crate) newly_created: bool,
    /// The partitions whose long polls must ask again.
    pub(crate) woken: Vec<PartitionNotice>,
}

impl Queues {
    pub(crate) fn put(
        &mut self,
        topics: &Topics,
        now: Timestamp,
        request: &PutQueue,
    ) -> Result<QueueChange, Problem> {
        let mut queue = self.open(&request.queue)?;
        queue.start = request.start.unwrap_or(queue.start);
        queue.configure(topics, now, &request.config)?;
        if let Some(wanted) = &request.topics {
            queue.set_topics(topics, now, wanted)?;
        }
        let is_same = self.by_name.get(&request.queue).is_some_and(|known| {
            known.start == queue.start && known.entries == queue.entries && known.topics == queue.topics
        });
        if is_same { Ok(QueueChange::default()) } else { self.replace(topics, &request.queue, queue) }
    }

    pub(crate) fn reset(
        &mut self,
        topics: &Topics,
        now: Timestamp,
        request: &ResetQueue,
    ) -> Result<QueueChange, Problem> {
        let mut queue = self.get(&request.queue)?.clone();
        if request.only_if_empty {
            queue.check_no_members()?;
        }
        match &request.to {
            QueueReset::All(start) => {
                for id in queue.topics.clone().values().flatten() {
                    queue.move_topic(topics, now, *id, *start);
                }
            }
            QueueReset::Offsets(offsets) => {
                check_partitions(offsets.len())?;
                for (on, offset) in offsets {
                    let topic = topics.get(on.topic).ok_or_else(|| {
                        Problem::of(ErrorCode::TopicNotFound).with(|facts| facts.topic_id = Some(on.topic))
                    })?;
                    topic.partition(on.partition)?;
                    queue.add_topic(topics, now, &topic.name);
                    check_topic_count(queue.topics.len())?;
                    queue.move_to(topics, now, *on, *offset);
                }
            }
            QueueReset::WithoutTopics(names) => {
                let subscribed = queue.subscribed();
                if names.iter().any(|name| subscribed.contains(name)) {
                    queue.check_no_members()?;
                }
                for name in names {
                    queue.remove_topic(name);
                }
            }
        }
        self.replace(topics, &request.queue, queue)
    }

    pub(crate) fn delete(&mut self, topics: &Topics, name: &GroupName) -> Result<QueueChange, Problem> {
        let queue = self.get(name)?;
        queue.check_no_members()?;
        let woken = queue.notices(topics);
        self.remove(name);
        Ok(QueueChange { newly_created: false, woken })
    }

    /// Checks that the queues of a topic have room for this number of its partitions.
    pub(crate) fn check_growth(
        &self,
        topics: &Topics,
        name: &TopicName,
        partitions: u32,
    ) -> Result<(), Problem> {
        let Some(queues) = self.by_topic.get(name) else { return Ok(()) };
        let known = topics.by_name.get(name).and_then(|id| topics.get(*id));
        let added = known.map_or(partitions, |topic| partitions.saturating_sub(topic.partition_count()));
        if added == 0 {
            return Ok(());
        }
        check_partition_count(self.sizes.partitions.saturating_add(u64::from(added) * queues.len() as u64))
    }

    /// A copy of a queue; a new one if it does not exist.
    pub(super) fn open(&self, name: &GroupName) -> Result<Queue, Problem> {
        if let Some(queue) = self.by_name.get(name) {
            return Ok((**queue).clone());
        }
        at_most(ErrorCode::InvalidValue, "queues", self.by_name.len() as u64 + 1, limits::QUEUES_MAX as u64)?;
        Ok(Queue::new(ConfigEntries::new(), QueueConfig::default()))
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
        for topic in queue.topics.keys() {
            let others = self
                .by_topic
                .get(topic)
                .map_or(0, |queues| queues.len() - usize::from(queues.contains(name)));
            at_most(
                ErrorCode::InvalidValue,
                "queues of the topic",
                others as u64 + 1,
                limits::TOPIC_QUEUES_MAX as u64,
            )
            .map_err(|problem| problem.with(|facts| facts.topic = Some(topic.to_string())))?;
        }
        let before = self.by_name.get(name).map_or(0, |known| known.positions.len());
        let added = queue.positions.len().saturating_sub(before);
        if added > 0 {
            check_partition_count(self.sizes.partitions.saturating_add(added as u64))?;
        }
        self.insert(name, queue);
        self.raise_version(name);
        Ok(())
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
        now: Timestamp,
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
                facts.expected = Some("no unfinished deliveries for a change of order".to_owned());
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
        let keeps_dead = config.dead_letter_topic.is_some();
        let former = std::mem::replace(&mut self.config, config);
        let drops_dead = !keeps_dead && former.dead_letter_topic.is_some();
        if drops_dead || former.deliveries_max != self.config.deliveries_max {
            let before = self.runs.messages();
            self.rebuild(topics, now, |run| (keeps_dead || run.dead.is_none()).then_some(run));
            self.totals.dropped = self.totals.dropped.saturating_add(before - self.runs.messages());
        }
        Ok(())
    }

    fn set_topics(&mut self, topics: &Topics, now: Timestamp, wanted: &[TopicName]) -> Result<(), Problem> {
        check_topic_count(wanted.len())?;
        let mut kept = self.subscribed();
        kept.extend(wanted.iter().cloned());
        for name in self.topics.clone().keys().filter(|name| !kept.contains(*name)) {
            self.remove_topic(name);
        }
        for name in wanted {
            if !self.topics.contains_key(name) {
                check_exists(topics, name)?;
                self.add_topic(topics, now, name);
            }
        }
        Ok(())
    }

    fn subscribed(&self) -> BTreeSet<TopicName> {
        self.members.values().flat_map(|member| member.topics.iter().cloned()).collect()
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

fn check_partition_count(count: u64) -> Result<(), Problem> {
    at_most(ErrorCode::InvalidValue, "partitions in all queues", count, limits::QUEUE_PARTITIONS_MAX)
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
