//! Removes repeated names from requests. Each one would repeat the work and the response of the first.

use std::collections::{BTreeMap, BTreeSet};

/// Why a request that would change a topic is refused for it.
pub(crate) const TOPIC_REPEATED: &str = "topic named more than once in the request";

/// Keeps the first item with each key. Returns the keys that occurred more than once.
pub(crate) fn remove<T, K: Ord>(items: &mut Vec<T>, key: impl Fn(&T) -> K) -> BTreeSet<K> {
    let mut is_repeated = BTreeMap::new();
    items.retain(|item| !*is_repeated.entry(key(item)).and_modify(|again| *again = true).or_insert(false));
    is_repeated.into_iter().filter_map(|(key, again)| again.then_some(key)).collect()
}

/// The partitions that a request named, and whether it did so more than once.
#[derive(Debug, Default)]
pub(crate) struct NamedPartitions(BTreeMap<String, BTreeMap<i32, bool>>);

impl NamedPartitions {
    /// Removes the partitions that were named before. Returns whether any are left.
    pub(crate) fn retain_new<P>(
        &mut self,
        topic: &str,
        partitions: &mut Vec<P>,
        index: impl Fn(&P) -> i32,
    ) -> bool {
        let named = self.0.entry(topic.to_owned()).or_default();
        partitions.retain(|one| !*named.entry(index(one)).and_modify(|again| *again = true).or_insert(false));
        !partitions.is_empty()
    }

    pub(crate) fn is_repeated(&self, topic: &str, partition: i32) -> bool {
        self.0.get(topic).and_then(|named| named.get(&partition)) == Some(&true)
    }
}

/// Each partition once.
pub(crate) fn by_topic<T: Ord>(topics: Vec<(T, Vec<i32>)>) -> BTreeMap<T, BTreeSet<i32>> {
    let mut by_topic = BTreeMap::<T, BTreeSet<i32>>::new();
    for (name, partitions) in topics {
        by_topic.entry(name).or_default().extend(partitions);
    }
    by_topic
}
