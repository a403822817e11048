//! Once keys: where the first record with a key was stored.
//!
//! Unlike an idempotency key, a once key belongs to a topic, ignores the content of the request and has its own lifetime.
//!
//! Design: `docs/dev/design/deduplication.md`.

use carnax_core::id::{PartitionIndex, TopicId};
use carnax_core::offset::Offset;
use carnax_core::time::Timestamp;
use imbl::{OrdMap, OrdSet};

/// A topic, and the digest of a key.
pub(crate) type TopicKey = (TopicId, u128);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct FirstRecord {
    pub(crate) partition: PartitionIndex,
    pub(crate) offset: Offset,
    pub(crate) append_time: Timestamp,
    /// The log time from which the key is free again.
    pub(crate) expires: Timestamp,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct OnceKeys {
    by_key: OrdMap<TopicKey, FirstRecord>,
    by_expiry: OrdSet<(Timestamp, TopicKey)>,
    counts: OrdMap<TopicId, u64>,
}

impl OnceKeys {
    pub(crate) fn len(&self) -> usize {
        self.by_key.len()
    }

    pub(crate) fn count(&self, topic: TopicId) -> u64 {
        self.counts.get(&topic).copied().unwrap_or(0)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&TopicKey, &FirstRecord)> {
        self.by_key.iter()
    }

    /// The result may have expired.
    pub(crate) fn get(&self, key: TopicKey) -> Option<&FirstRecord> {
        self.by_key.get(&key)
    }

    /// Adds a key, or replaces it.
    pub(crate) fn insert(&mut self, key: TopicKey, first: FirstRecord) {
        self.remove(key);
        self.by_key.insert(key, first);
        self.by_expiry.insert((first.expires, key));
        *self.counts.entry(key.0).or_default() += 1;
    }

    pub(crate) fn next_expiry(&self) -> Option<Timestamp> {
        self.by_expiry.get_min().map(|(expires, _)| *expires)
    }

    /// Whether a key has expired.
    pub(crate) fn due(&self, now: Timestamp) -> bool {
        self.next_expiry().is_some_and(|expires| expires <= now)
    }

    /// Removes an expired key, and returns its topic.
    pub(crate) fn expire_next(&mut self, now: Timestamp) -> Option<TopicId> {
        let (_, key) = *self.by_expiry.get_min().filter(|(expires, _)| *expires <= now)?;
        self.remove(key);
        Some(key.0)
    }

    /// Removes one key of a topic; returns whether it had any.
    pub(crate) fn remove_one_of(&mut self, topic: TopicId) -> bool {
        let first = self.by_key.range((topic, 0)..=(topic, u128::MAX)).next().map(|(key, _)| *key);
        first.inspect(|key| self.remove(*key)).is_some()
    }

    fn remove(&mut self, key: TopicKey) {
        let Some(first) = self.by_key.remove(&key) else { return };
        self.by_expiry.remove(&(first.expires, key));
        match self.count(key.0).saturating_sub(1) {
            0 => self.counts.remove(&key.0),
            left => self.counts.insert(key.0, left),
        };
    }
}
