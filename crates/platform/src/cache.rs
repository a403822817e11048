//! A cache with a limit on the total weight of its entries.
//!
//! Eviction depends only on the order of the calls, so a simulation repeats exactly. The hash function has a random key,
//! because clients choose many of the keys; nothing iterates in its order. Locking and expiry are up to the owner.

use std::borrow::Borrow;
use std::fmt;
use std::hash::{Hash, RandomState};

use lru::LruCache;

/// A map that evicts its least recently used entries. `Debug` prints no content.
pub struct Cache<K, V> {
    entries: LruCache<K, Entry<V>, RandomState>,
    weight: usize,
    weight_max: usize,
}

struct Entry<V> {
    value: V,
    weight: usize,
}

impl<K: Hash + Eq, V> Cache<K, V> {
    /// Creates an empty cache. The owner chooses the unit of the weights, such as bytes or entries.
    pub fn new(weight_max: usize) -> Self {
        Self { entries: LruCache::unbounded_with_hasher(RandomState::new()), weight: 0, weight_max }
    }

    /// Returns a value, and marks it as used.
    pub fn get<Q: Hash + Eq + ?Sized>(&mut self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        self.entries.get(key).map(|entry| &entry.value)
    }

    /// Returns a value for a change that keeps its weight, and marks it as used.
    pub fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        self.entries.get_mut(key).map(|entry| &mut entry.value)
    }

    /// Returns a copy of a value. A missing one is created, with a weight of 1.
    pub fn get_or_insert_with(&mut self, key: K, create: impl FnOnce() -> V) -> V
    where
        V: Clone,
    {
        if let Some(value) = self.get(&key) {
            return value.clone();
        }
        let value = create();
        self.insert(key, value.clone(), 1);
        value
    }

    /// Adds or replaces an entry, which weighs at least 1. Returns the values of other keys that were evicted for it.
    ///
    /// An entry above the limit stays as the only one, so that it is not loaded again for each use.
    pub fn insert(&mut self, key: K, value: V, weight: usize) -> Vec<V> {
        self.remove(&key);
        let weight = weight.max(1);
        let mut evicted = Vec::new();
        while self.weight > self.weight_max.saturating_sub(weight)
            && let Some((_, oldest)) = self.entries.pop_lru()
        {
            self.weight -= oldest.weight;
            evicted.push(oldest.value);
        }
        self.weight += weight;
        self.entries.put(key, Entry { value, weight });
        evicted
    }

    /// Removes an entry, and returns its value.
    pub fn remove(&mut self, key: &K) -> Option<V> {
        let entry = self.entries.pop(key)?;
        self.weight -= entry.weight;
        Some(entry.value)
    }

    /// Removes all entries.
    pub fn clear(&mut self) {
        self.entries.clear();
        self.weight = 0;
    }
}

impl<K, V> fmt::Debug for Cache<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Cache")
            .field("weight", &self.weight)
            .field("weight_max", &self.weight_max)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the evicted keys.
    fn insert(cache: &mut Cache<char, char>, key: char, weight: usize) -> String {
        cache.insert(key, key, weight).into_iter().collect()
    }

    #[test]
    fn the_least_recently_used_entries_make_room() {
        let mut cache = Cache::new(8);
        for key in 'a'..='d' {
            assert_eq!(insert(&mut cache, key, 2), "");
        }
        assert_eq!(cache.get(&'a'), Some(&'a'));
        assert_eq!(insert(&mut cache, 'e', 3), "bc");
        assert_eq!(cache.get(&'b'), None);
        assert_eq!(cache.get_mut(&'d'), Some(&mut 'd'));
        assert_eq!(insert(&mut cache, 'f', 8), "aed");
    }

    #[test]
    fn replaced_and_removed_entries_free_their_weight() {
        let mut cache = Cache::new(8);
        for (key, weight) in [('a', 8), ('a', 4), ('b', 4), ('b', 4)] {
            assert_eq!(insert(&mut cache, key, weight), "");
        }
        assert_eq!(cache.remove(&'b'), Some('b'));
        assert_eq!(insert(&mut cache, 'c', 4), "");
        cache.clear();
        assert_eq!(cache.get(&'a'), None);
        assert_eq!(cache.weight, 0);
    }

    #[test]
    fn an_oversized_entry_stays_alone_and_empty_entries_count() {
        let mut cache = Cache::new(2);
        for (key, weight, evicted) in
            [('a', 0, ""), ('b', 0, ""), ('c', 0, "a"), ('d', usize::MAX, "bc"), ('e', 1, "d")]
        {
            assert_eq!(insert(&mut cache, key, weight), evicted);
        }
    }

    #[test]
    fn an_entry_in_use_outlasts_any_number_of_others() {
        let mut cache = Cache::new(2);
        for other in 1..100 {
            assert_eq!(cache.get_or_insert_with(0, || other), 1);
            assert_eq!(cache.get_or_insert_with(other, || other), other);
            assert_eq!(cache.weight, 2);
        }
    }
}
