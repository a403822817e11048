//! What the state has for each member of a group.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::sync::Arc;

use carnax_core::id::TopicPartition;
use carnax_core::limits;
use carnax_core::name::{InstanceId, TopicPattern};
use carnax_core::problem::Problem;
use carnax_core::topic::TopicName;
use carnax_rpc::acl::TopicFilter;
use carnax_rpc::{AssignedTopic, JoinGroup, KafkaJoin, KafkaMemberDescription, MemberAssignment};

use crate::feature_level::FeatureLevel;
use crate::group_limits::invalid;
use crate::log::topic::Topics;

/// The heartbeat interval of a Kafka member that waits for partitions. librdkafka does not wait longer for the response.
const WAITING_INTERVAL_MILLIS: u64 = 1_000;
/// The limit of [`SUBSCRIPTION_TOPICS_MAX`](limits::SUBSCRIPTION_TOPICS_MAX) before feature level 9.
const FORMER_SUBSCRIPTION_TOPICS_MAX: usize = 100;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Member {
    /// Assigned when it joined; constant while it is a member.
    pub(crate) epoch: u32,
    /// Increases with each change of `kept`.
    pub(crate) assignment_epoch: u64,
    pub(crate) client: Arc<str>,
    pub(crate) subscription: Arc<Subscription>,
    pub(crate) session_timeout_millis: u64,
    /// The number of its last plain offset commit.
    pub(crate) last_number: Option<u64>,
    /// Its assignment: partitions that it owns and that are in its target. Ascending, as the next two lists.
    pub(crate) kept: Vec<TopicPartition>,
    /// Partitions that it owns until it confirms an assignment without them.
    pub(crate) releasing: Vec<TopicPartition>,
    /// Partitions in its target that other members still own.
    pub(crate) promised: Vec<TopicPartition>,
    /// Set if it uses Kafka's consumer protocol.
    pub(crate) kafka: Option<KafkaMember>,
}

/// The subscription of a member; both lists ascending.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Subscription {
    pub(crate) topics: Vec<TopicName>,
    pub(crate) patterns: Vec<TopicPattern>,
    /// Restricts the matches of the patterns.
    pub(crate) filter: Option<TopicFilter>,
}

/// What a member has in addition if it uses Kafka's consumer protocol.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct KafkaMember {
    /// Set for static members.
    pub(crate) instance: Option<InstanceId>,
    pub(crate) host: Arc<str>,
    pub(crate) rebalance_timeout_millis: u64,
    /// Whether its process has stopped and will start again. Then it has nothing to release.
    pub(crate) is_away: bool,
    /// The assignment epoch since which it has to release partitions; 0 if it has none to release.
    pub(crate) releasing_since: u32,
}

impl Member {
    pub(super) fn new(epoch: u32, request: &JoinGroup, subscription: Subscription) -> Self {
        Self {
            epoch,
            assignment_epoch: 0,
            client: request.client.as_str().into(),
            subscription: Arc::new(subscription),
            session_timeout_millis: request.session_timeout_millis,
            last_number: None,
            kept: Vec::new(),
            releasing: Vec::new(),
            promised: Vec::new(),
            kafka: None,
        }
    }

    /// Whether it has to release partitions or waits for some.
    pub(crate) fn is_moving(&self) -> bool {
        !self.releasing.is_empty() || !self.promised.is_empty()
    }

    /// Whether it owns a partition.
    pub(crate) fn owns(&self, on: TopicPartition) -> bool {
        self.kept.binary_search(&on).is_ok() || self.releasing.binary_search(&on).is_ok()
    }

    /// The current assignment, as sent to the member.
    pub(crate) fn assignment(&self, topics: &Topics) -> MemberAssignment {
        let is_waiting = self.kafka.is_some() && !self.promised.is_empty();
        let interval = u64::try_from(limits::HEARTBEAT_INTERVAL_MAX.as_millis()).unwrap_or(u64::MAX);
        let interval = if is_waiting { WAITING_INTERVAL_MILLIS } else { interval };
        MemberAssignment {
            epoch: self.epoch,
            assignment_epoch: self.assignment_epoch,
            partitions: by_topic(topics, &self.kept),
            heartbeat_interval_millis: interval.min(self.session_timeout_millis / 3),
            session_timeout_millis: self.session_timeout_millis,
        }
    }

    pub(crate) fn is_away(&self) -> bool {
        self.kafka.as_ref().is_some_and(|kafka| kafka.is_away)
    }

    /// Whether a request with this epoch comes from the member, and not from an earlier one with the same id.
    pub(super) fn has_epoch(&self, epoch: u32) -> bool {
        match &self.kafka {
            None => epoch == self.epoch,
            Some(_) => epoch >= self.epoch && u64::from(epoch) <= self.assignment_epoch,
        }
    }

    /// Updates since when it has to release partitions; called after each change of them.
    pub(super) fn note_releasing(&mut self) {
        let epoch = u32::try_from(self.assignment_epoch).unwrap_or(u32::MAX);
        let is_releasing = !self.releasing.is_empty();
        if let Some(kafka) = &mut self.kafka {
            kafka.releasing_since = match kafka.releasing_since {
                0 if is_releasing => epoch,
                since if is_releasing => since,
                _ => 0,
            };
        }
    }
}

impl Subscription {
    /// The allowed numbers of topics and patterns. Java clients join with none while they resolve a pattern themselves.
    pub(crate) fn sizes(level: FeatureLevel, is_kafka: bool) -> RangeInclusive<usize> {
        if level >= FeatureLevel::KAFKA_GROUP_RULES && is_kafka {
            0..=limits::KAFKA_SUBSCRIPTION_TOPICS_MAX
        } else if level >= FeatureLevel::CONSUMER_PROTOCOL {
            1..=limits::SUBSCRIPTION_TOPICS_MAX
        } else {
            1..=FORMER_SUBSCRIPTION_TOPICS_MAX
        }
    }

    /// Sorts the topics and patterns and removes duplicates.
    ///
    /// # Errors
    /// `invalid_value` if their number, with the entries of the filter, is not in `sizes`.
    pub(crate) fn new(
        topics: &[TopicName],
        patterns: &[TopicPattern],
        filter: Option<&TopicFilter>,
        sizes: RangeInclusive<usize>,
    ) -> Result<Self, Problem> {
        let filter = filter.filter(|_| !patterns.is_empty()).cloned();
        let wanted = topics.len() + patterns.len() + filter.as_ref().map_or(0, TopicFilter::entries);
        if !sizes.contains(&wanted) {
            let (min, max) = sizes.into_inner();
            let detail = format_args!(
                "number of subscribed topics and patterns out of range: {wanted}, allowed {min} to {max}"
            );
            return Err(invalid(detail, max as u64));
        }
        let topics: BTreeSet<_> = topics.iter().cloned().collect();
        let patterns: BTreeSet<_> = patterns.iter().cloned().collect();
        Ok(Self { topics: topics.into_iter().collect(), patterns: patterns.into_iter().collect(), filter })
    }

    /// Whether the member gets a topic that one of its patterns matches.
    pub(crate) fn admits(&self, topic: &TopicName) -> bool {
        self.filter.as_ref().is_none_or(|filter| filter.admits(topic.as_str()))
    }

    /// The number of topics, patterns and entries of the filter.
    pub(crate) fn len(&self) -> u64 {
        (self.topics.len() + self.patterns.len() + self.filter.as_ref().map_or(0, TopicFilter::entries))
            as u64
    }
}

impl KafkaMember {
    pub(super) fn new(request: &KafkaJoin, before: Option<&Self>) -> Self {
        let known_timeout = before.map_or(0, |before| before.rebalance_timeout_millis);
        // The id of an existing member does not change.
        let known = before.filter(|_| request.epoch.is_some());
        Self {
            instance: known.map_or_else(|| request.instance.clone(), |known| known.instance.clone()),
            host: request.host.as_str().into(),
            rebalance_timeout_millis: request.rebalance_timeout_millis.unwrap_or(known_timeout),
            is_away: false,
            releasing_since: before.map_or(0, |before| before.releasing_since),
        }
    }

    pub(crate) fn describe(&self) -> KafkaMemberDescription {
        KafkaMemberDescription {
            instance: self.instance.clone(),
            host: self.host.to_string(),
            rebalance_timeout_millis: self.rebalance_timeout_millis,
            is_away: self.is_away,
        }
    }
}

/// Groups partitions by topic, in order of topic names, as clients receive them.
pub(crate) fn by_topic(topics: &Topics, partitions: &[TopicPartition]) -> Vec<AssignedTopic> {
    let mut assigned = Vec::new();
    for of_topic in partitions.chunk_by(|a, b| a.topic == b.topic) {
        let topic_id = of_topic[0].topic;
        let Some(topic) = topics.live(topic_id) else { continue };
        let partitions = of_topic.iter().map(|on| on.partition).collect();
        assigned.push(AssignedTopic { topic: topic.name.clone(), topic_id, partitions });
    }
    assigned.sort_by(|a, b| a.topic.cmp(&b.topic));
    assigned
}
