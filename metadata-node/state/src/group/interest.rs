//! Finds the groups that subscribe to a topic, so that a change of a topic does not visit all groups.

use std::collections::BTreeSet;
use std::ops::Bound;

use carnax_core::name::{GroupName, TopicPattern};
use carnax_core::topic::TopicName;
use imbl::OrdMap;

use super::Subscription;

/// Groups with the number of their members that subscribe.
type Subscribers = OrdMap<GroupName, u64>;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Interest {
    topics: OrdMap<TopicName, Subscribers>,
    patterns: OrdMap<TopicPattern, Subscribers>,
    /// Topics and patterns in the subscriptions of all members.
    pub(crate) count: u64,
}

impl Interest {
    /// Adds the subscription of one member.
    pub(crate) fn add(&mut self, group: &GroupName, subscription: &Subscription) {
        self.count = self.count.saturating_add(subscription.len());
        for topic in &subscription.topics {
            add(&mut self.topics, topic, group);
        }
        for pattern in &subscription.patterns {
            add(&mut self.patterns, pattern, group);
        }
    }

    /// Removes the subscription of one member.
    pub(crate) fn remove(&mut self, group: &GroupName, subscription: &Subscription) {
        self.count = self.count.saturating_sub(subscription.len());
        for topic in &subscription.topics {
            remove(&mut self.topics, topic, group);
        }
        for pattern in &subscription.patterns {
            remove(&mut self.patterns, pattern, group);
        }
    }

    /// At least the first `count` groups from a bound on that subscribe to a topic. Tests each distinct pattern once.
    pub(crate) fn groups_of(
        &self,
        topic: &TopicName,
        from: Bound<&GroupName>,
        count: usize,
    ) -> BTreeSet<GroupName> {
        let by_name = self.topics.get(topic).into_iter();
        let matching = self.patterns.iter().filter(|(pattern, _)| pattern.matches(topic.as_str()));
        let subscribers = by_name.chain(matching.map(|(_, subscribers)| subscribers));
        let first =
            subscribers.flat_map(|groups| groups.range::<_, GroupName>((from, Bound::Unbounded)).take(count));
        first.map(|(group, _)| group.clone()).collect()
    }
}

fn add<K: Ord + Clone>(index: &mut OrdMap<K, Subscribers>, key: &K, group: &GroupName) {
    let subscribers = index.entry(key.clone()).or_default();
    let count = subscribers.get(group).copied().unwrap_or(0);
    subscribers.insert(group.clone(), count.saturating_add(1));
}

fn remove<K: Ord + Clone>(index: &mut OrdMap<K, Subscribers>, key: &K, group: &GroupName) {
    let Some(subscribers) = index.get_mut(key) else { return };
    match subscribers.get(group).copied() {
        Some(count) if count > 1 => {
            subscribers.insert(group.clone(), count - 1);
        }
        _ => {
            subscribers.remove(group);
        }
    }
    if subscribers.is_empty() {
        index.remove(key);
    }
}
