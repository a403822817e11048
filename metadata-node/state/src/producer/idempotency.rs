//! Idempotency keys: stored replies for clients that identify a request by a key alone.
//!
//! A key belongs to its principal. It expires one window of log time after its unit was accepted.

use std::sync::Arc;
use std::time::Duration;

use carnax_core::name::IdempotencyKey;
use carnax_core::problem::Problem;
use carnax_core::time::Timestamp;
use carnax_rpc::{ClusterSettings, IdempotencyStamp, UnitOutcome};
use imbl::{OrdMap, Vector};

use crate::producer::remembered::{Remembered, full};

/// A key with its principal.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct OwnedKey {
    pub(crate) principal: Arc<str>,
    pub(crate) key: IdempotencyKey,
}

#[derive(Debug, Clone, Default)]
pub(crate) struct IdempotencyKeys {
    by_key: OrdMap<OwnedKey, Remembered>,
    /// All keys in the order of acceptance, which is the order of expiry, since log time never decreases.
    order: Vector<OwnedKey>,
    /// Number of slices in all stored replies.
    slices: u64,
    by_principal: OrdMap<Arc<str>, KeyCounts>,
}

/// The keys of a principal, and the slices in their replies.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct KeyCounts {
    pub(crate) keys: u64,
    pub(crate) slices: u64,
}

impl IdempotencyKeys {
    pub(crate) fn len(&self) -> usize {
        self.by_key.len()
    }

    pub(crate) fn slices(&self) -> u64 {
        self.slices
    }

    pub(crate) fn of_principal(&self, principal: &Arc<str>) -> Option<KeyCounts> {
        self.by_principal.get(principal).copied()
    }

    /// All keys in the order of acceptance.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&OwnedKey, &Remembered)> {
        self.order.iter().filter_map(|key| Some((key, self.by_key.get(key)?)))
    }

    /// Returns the stored reply if the unit was accepted before.
    pub(crate) fn recall(&self, stamp: &IdempotencyStamp) -> Result<Option<UnitOutcome>, Problem> {
        let known = self.by_key.get(&OwnedKey::of(stamp));
        known.map(|reply| reply.repeat(stamp.body_hash)).transpose()
    }

    /// Checks that there is room for one more key. The text is part of stored replies: see `apply/unit.rs`.
    pub(crate) fn check_room(&self, settings: &ClusterSettings, now: Timestamp) -> Result<(), Problem> {
        if (self.by_key.len() as u64) < settings.idempotency_keys_max {
            return Ok(());
        }
        let wait = self.oldest().map(|at| settings.idempotency_window.saturating_sub(now.since(at)));
        Err(full("as many idempotency keys are remembered as may be", settings.idempotency_keys_max, wait))
    }

    /// Stores the reply to an accepted unit.
    pub(crate) fn record(&mut self, stamp: &IdempotencyStamp, reply: Remembered) {
        let mut key = OwnedKey::of(stamp);
        // Keys of the same principal share its text.
        if let Some((principal, _)) = self.by_principal.get_key_value(&key.principal) {
            key.principal = Arc::clone(principal);
        }
        let own = self.by_principal.entry(Arc::clone(&key.principal)).or_default();
        *own = KeyCounts { keys: own.keys + 1, slices: own.slices + reply.slice_count() };
        self.slices = self.slices.saturating_add(reply.slice_count());
        self.order.push_back(key.clone());
        self.by_key.insert(key, reply);
    }

    /// Removes the oldest key if it has expired, and returns its principal.
    pub(crate) fn expire_next(&mut self, window: Duration, now: Timestamp) -> Option<Arc<str>> {
        if !self.due(window, now) {
            return None;
        }
        let key = self.order.pop_front()?;
        let slices = self.by_key.remove(&key)?.slice_count();
        self.slices = self.slices.saturating_sub(slices);
        let own = self.by_principal.get_mut(&key.principal)?;
        *own = KeyCounts { keys: own.keys - 1, slices: own.slices - slices };
        if own.keys == 0 {
            self.by_principal.remove(&key.principal);
        }
        Some(key.principal)
    }

    /// Whether a key has expired.
    pub(crate) fn due(&self, window: Duration, now: Timestamp) -> bool {
        self.oldest().is_some_and(|at| now.since(at) >= window)
    }

    /// Adds the next key from a snapshot; returns whether it is in order.
    pub(crate) fn restore(&mut self, stamp: &IdempotencyStamp, reply: Remembered) -> bool {
        let key = OwnedKey::of(stamp);
        let newest = self.order.last().and_then(|last| self.by_key.get(last));
        let in_order = newest.is_none_or(|newest| newest.append_time <= reply.append_time);
        if !in_order || self.by_key.contains_key(&key) {
            return false;
        }
        self.record(stamp, reply);
        true
    }

    fn oldest(&self) -> Option<Timestamp> {
        self.by_key.get(self.order.front()?).map(|reply| reply.append_time)
    }
}

impl OwnedKey {
    fn of(stamp: &IdempotencyStamp) -> Self {
        Self { principal: stamp.principal.as_str().into(), key: stamp.key.clone() }
    }
}
