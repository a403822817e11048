//! What the user was told, and the rules of the manual by which it may go away.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use carnax_core::time::Timestamp;

use crate::history::Value;
use crate::scenario::conservation::{Conservation, TopicPlan};
use crate::world;

pub(super) const EVENTS: &str = "events";
pub(super) const PROFILES: &str = "profiles";
pub(super) const JOBS: &str = "jobs";
pub(super) const LETTERS: &str = "letters";
pub(super) const QUEUE: &str = "work";
pub(super) const KEYS: [&str; 8] = ["ada", "bob", "cy", "dan", "eve", "fay", "gus", "hal"];

pub(super) const DAY: Duration = Duration::from_hours(24);
/// The defaults are copied from the manual, so that a shorter one in the product is a finding.
pub(super) const RETENTION: Duration = Duration::from_hours(7 * 24);
/// `retention.wait.ms`
pub(super) const RETENTION_WAIT: Duration = Duration::from_hours(7 * 24);
/// `group.offsets.retention.ms`
pub(super) const OFFSETS_RETENTION: Duration = Duration::from_hours(7 * 24);
/// `delete.retention.ms`
const TOMBSTONE_RETENTION: Duration = DAY;

#[derive(Debug, Default)]
pub(super) struct Model {
    pub(super) topics: BTreeMap<&'static str, Topic>,
    /// The groups that have existed. A deleted one has no offsets.
    pub(super) groups: BTreeMap<&'static str, Group>,
    pub(super) jobs: BTreeMap<Value, Job>,
    /// The erasures that were not seen as done yet.
    pub(super) erasures: Vec<Erasure>,
    pub(super) is_restored: bool,
    /// Each value is unique, and its dead letters and redriven copies have it too.
    pub(super) last_value: Value,
}

#[derive(Debug)]
pub(super) struct Topic {
    /// With the current number of partitions.
    pub(super) plan: TopicPlan,
    pub(super) has_grown: bool,
    /// In the order of their appends, including the removed ones.
    pub(super) records: Vec<Record>,
}

#[derive(Debug, Clone)]
pub(super) struct Record {
    pub(super) partition: u32,
    pub(super) offset: u64,
    pub(super) key: &'static str,
    /// None for a tombstone.
    pub(super) value: Option<Value>,
    /// The append was between these two times.
    pub(super) sent: Timestamp,
    pub(super) acknowledged: Timestamp,
    pub(super) removal: Option<Removal>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Removal {
    Expired,
    Compacted,
    Trimmed,
    /// It replaces the other reasons, because it also covers the row in the table.
    Erased,
}

/// The offsets of a group, by topic and partition.
pub(super) type Group = BTreeMap<(&'static str, u32), Commit>;

#[derive(Debug, Clone, Copy)]
pub(super) struct Commit {
    pub(super) offset: u64,
    pub(super) sent: Timestamp,
}

#[derive(Debug, Clone)]
pub(super) struct Job {
    pub(super) key: &'static str,
    pub(super) state: JobState,
    /// Known after its first delivery.
    pub(super) id: Option<String>,
    /// When it was last settled, which is its death if it is dead.
    pub(super) settled: Timestamp,
    pub(super) is_redriven: bool,
    pub(super) is_erased: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum JobState {
    /// Waiting or leased.
    Unfinished,
    Dead,
    /// Acknowledged, cancelled or discarded.
    Finished,
    /// Removed by retention or a trim while it was unfinished or dead. The queue counts it at once.
    Expired,
    /// The same by compaction or an erasure. The queue counts it when it reaches the hole.
    Skipped,
}

#[derive(Debug)]
pub(super) struct Erasure {
    pub(super) topic: &'static str,
    pub(super) id: u64,
    pub(super) values: BTreeSet<Value>,
}

impl Model {
    pub(super) fn new(plan: &Conservation) -> Self {
        let plans = [
            (EVENTS, plan.events),
            (PROFILES, plan.profiles),
            (JOBS, plan.queue.map(|queue| queue.jobs)),
            (LETTERS, plan.queue.and_then(|queue| queue.letters)),
        ];
        let topics = plans.into_iter().filter_map(|(name, plan)| {
            Some((name, Topic { plan: plan?, has_grown: false, records: Vec::new() }))
        });
        Self { topics: topics.collect(), ..Self::default() }
    }

    pub(super) fn topic_names(&self) -> Vec<&'static str> {
        self.topics.keys().copied().collect()
    }

    pub(super) fn has_topic(&self, name: &str) -> bool {
        self.topics.contains_key(name)
    }

    pub(super) fn topic_mut(&mut self, name: &str) -> &mut Topic {
        self.topics.get_mut(name).expect("operations are drawn only for the topics of the seed")
    }

    pub(super) fn jobs_in(&self, state: JobState) -> BTreeSet<Value> {
        self.jobs.iter().filter(|(_, job)| job.state == state).map(|(value, _)| *value).collect()
    }

    pub(super) fn set_state(&mut self, job: Value, state: JobState) {
        self.jobs.get_mut(&job).expect("the caller has found the job").state = state;
    }

    /// The record without which a job is gone, which is its newest one or its dead letter, and the topic of that record.
    pub(super) fn record_of_job(&self, job: Value) -> (&Topic, &Record) {
        let has_letter = self.jobs[&job].state == JobState::Dead && self.has_topic(LETTERS);
        let topic = &self.topics[if has_letter { LETTERS } else { JOBS }];
        (
            topic,
            topic.records.iter().rfind(|record| record.value == Some(job)).expect("each job has a record"),
        )
    }
}

impl Topic {
    /// The records of a key that are not erased, from the oldest to the newest.
    pub(super) fn history(&self, key: &str) -> impl DoubleEndedIterator<Item = &Record> {
        self.records.iter().filter(move |record| record.key == key && record.removal != Some(Removal::Erased))
    }

    /// The offset after the last record of a partition.
    pub(super) fn end(&self, partition: u32) -> u64 {
        self.records
            .iter()
            .rfind(|record| record.partition == partition)
            .map_or(0, |record| record.offset + 1)
    }

    /// The rule that allows maintenance to have removed a record by now.
    pub(super) fn reason_to_remove(&self, record: &Record, log_start: u64) -> Option<Removal> {
        let policy = self.plan.policy;
        if policy.has_retention() && record.offset < log_start && record.age() >= RETENTION {
            return Some(Removal::Expired);
        }

        let is_old_tombstone = record.value.is_none() && record.age() >= TOMBSTONE_RETENTION;
        (self.is_replaced(record) || (policy.compacts() && is_old_tombstone)).then_some(Removal::Compacted)
    }

    /// Whether the topic is compacted, and the partition of a record has a newer one with its key.
    pub(super) fn is_replaced(&self, record: &Record) -> bool {
        let is_newer = |other: &Record| other.partition == record.partition && other.offset > record.offset;
        self.plan.policy.compacts() && self.history(record.key).any(is_newer)
    }
}

impl Job {
    pub(super) fn new(key: &'static str) -> Self {
        Self {
            key,
            state: JobState::Unfinished,
            id: None,
            settled: Timestamp::EPOCH,
            is_redriven: false,
            is_erased: false,
        }
    }
}

impl Record {
    /// An upper bound of the time since its append.
    pub(super) fn age(&self) -> Duration {
        world::wall().since(self.sent)
    }
}
