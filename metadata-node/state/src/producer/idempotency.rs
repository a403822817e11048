//! Idempotency keys: stored replies for clients that identify a request by a key alone.
//!
//! A key belongs to its principal. It expires one window of log time after its unit was accepted. Expired keys are
//! removed before each log entry is applied, so the other functions never see them.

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
}

impl IdempotencyKeys {
    pub(crate) fn len(&self) -> usize {
        self.by_key.len()
    }

    pub(crate) fn slices(&self) -> u64 {
        self.slices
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
        // Keys of the same principal are adjacent and share its text.
        let neighbor = self.by_key.get_prev(&key).or_else(|| self.by_key.get_next(&key));
        if let Some((neighbor, _)) = neighbor.filter(|(known, _)| known.principal == key.principal) {
            key.principal = Arc::clone(&neighbor.principal);
        }
        self.slices = self.slices.saturating_add(reply.slice_count());
        self.order.push_back(key.clone());
        self.by_key.insert(key, reply);
    }

    /// Removes expired keys.
    pub(crate) fn expire(&mut self, window: Duration, now: Timestamp) {
        while self.due(window, now) {
            let Some(key) = self.order.pop_front() else { return };
            let removed = self.by_key.remove(&key).map_or(0, |reply| reply.slice_count());
            self.slices = self.slices.saturating_sub(removed);
        }
    }

    /// Whether [`expire`](Self::expire) has something to remove.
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
