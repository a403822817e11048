//! Idempotency keys: stored replies for clients that identify a request by a key alone.
//!
//! A key belongs to its principal. It expires one window of log time after its unit was accepted.
//!
//! From feature level 14 on, a key of the form `carnax-until-MILLIS-…` also expires at that log time, and is refused from
//! then on. All attempts of a request have the same key, so none can be accepted after the first one is forgotten, whatever
//! their delays and the clock of the client.
//!
//! Design: `docs/dev/design/deduplication.md`.

use std::sync::Arc;
use std::time::Duration;

use carnax_core::name::IdempotencyKey;
use carnax_core::problem::{Problem, Reason};
use carnax_core::time::Timestamp;
use carnax_rpc::{ClusterSettings, IdempotencyStamp, UnitOutcome};
use imbl::{OrdMap, OrdSet};

use crate::feature_level::FeatureLevel;
use crate::producer::remembered::{Remembered, full};

const DEADLINE_PREFIX: &str = "carnax-until-";

/// A key with its principal.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct OwnedKey {
    pub(crate) principal: Arc<str>,
    pub(crate) key: IdempotencyKey,
}

#[derive(Debug, Clone, Default)]
pub(crate) struct IdempotencyKeys {
    by_key: OrdMap<OwnedKey, Remembered>,
    /// All keys, numbered in the order of acceptance. Their windows end in this order, since log time never decreases.
    order: OrdMap<u64, OwnedKey>,
    /// The deadlines in keys, with the numbers of these keys.
    deadlines: OrdSet<(Timestamp, u64)>,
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
        self.order.values().filter_map(|key| Some((key, self.by_key.get(key)?)))
    }

    /// Returns the stored reply if the unit was accepted before.
    pub(crate) fn recall(&self, stamp: &IdempotencyStamp) -> Result<Option<UnitOutcome>, Problem> {
        let known = self.by_key.get(&OwnedKey::of(stamp));
        known.map(|reply| reply.repeat(stamp.body_hash)).transpose()
    }

    /// Checks that there is room for one more key. The text is part of stored replies: see `apply/unit.rs`.
    pub(crate) fn check_room(
        &self,
        level: FeatureLevel,
        settings: &ClusterSettings,
        now: Timestamp,
    ) -> Result<(), Problem> {
        if (self.by_key.len() as u64) < settings.idempotency_keys_max {
            return Ok(());
        }
        let max = settings.idempotency_keys_max;
        let wait = self.oldest().map(|(_, at)| settings.idempotency_window.saturating_sub(now.since(at)));
        if level < FeatureLevel::KEY_DEADLINES {
            return Err(full("as many idempotency keys are remembered as may be", max, wait));
        }
        let until_deadline = self.deadlines.get_min().map(|(deadline, _)| deadline.since(now));
        let detail = format!(
            "too many idempotency keys: limit {max} (idempotency.max); raise it, or shorten idempotency.window.ms"
        );
        Err(full(&detail, max, wait.into_iter().chain(until_deadline).min()))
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
        let number = self.order.get_max().map_or(0, |(last, _)| last + 1);
        self.deadlines.extend(deadline_of(&key.key).map(|deadline| (deadline, number)));
        self.order.insert(number, key.clone());
        self.by_key.insert(key, reply);
    }

    /// Removes an expired key, and returns its principal.
    pub(crate) fn expire_next(
        &mut self,
        level: FeatureLevel,
        window: Duration,
        now: Timestamp,
    ) -> Option<Arc<str>> {
        let number = self.expired(level, window, now)?;
        let key = self.order.remove(&number)?;
        if let Some(deadline) = deadline_of(&key.key) {
            self.deadlines.remove(&(deadline, number));
        }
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
    pub(crate) fn due(&self, level: FeatureLevel, window: Duration, now: Timestamp) -> bool {
        self.expired(level, window, now).is_some()
    }

    /// Adds the next key from a snapshot; returns whether it is in order.
    pub(crate) fn restore(&mut self, stamp: &IdempotencyStamp, reply: Remembered) -> bool {
        let key = OwnedKey::of(stamp);
        let newest = self.order.get_max().and_then(|(_, last)| self.by_key.get(last));
        let in_order = newest.is_none_or(|newest| newest.append_time <= reply.append_time);
        if !in_order || self.by_key.contains_key(&key) {
            return false;
        }
        self.record(stamp, reply);
        true
    }

    /// Whether exactly the keys with a deadline are indexed by it.
    pub(crate) fn has_valid_deadlines(&self) -> bool {
        let deadlines = self.order.iter().filter_map(|(number, key)| Some((deadline_of(&key.key)?, *number)));
        self.deadlines == deadlines.collect::<OrdSet<(Timestamp, u64)>>()
    }

    /// The number of the next key to remove.
    fn expired(&self, level: FeatureLevel, window: Duration, now: Timestamp) -> Option<u64> {
        match self.deadlines.get_min() {
            Some(&(deadline, number)) if level >= FeatureLevel::KEY_DEADLINES && deadline <= now => {
                Some(number)
            }
            _ => self.oldest().filter(|(_, at)| now.since(*at) >= window).map(|(number, _)| number),
        }
    }

    /// The number of the oldest key, and the time of its acceptance.
    fn oldest(&self) -> Option<(u64, Timestamp)> {
        let (number, key) = self.order.get_min()?;
        self.by_key.get(key).map(|reply| (*number, reply.append_time))
    }
}

/// Refuses an unknown key whose deadline has passed: it may have been accepted and forgotten.
pub(crate) fn check_deadline(
    level: FeatureLevel,
    key: &IdempotencyKey,
    now: Timestamp,
) -> Result<(), Problem> {
    match deadline_of(key) {
        Some(deadline) if level >= FeatureLevel::KEY_DEADLINES && deadline <= now => {
            Err(Problem::because(Reason::IdempotencyKeyExpired).with(|facts| {
                facts.expected = Some(deadline.millis().to_string());
                facts.actual = Some(now.millis().to_string());
            }))
        }
        _ => Ok(()),
    }
}

fn deadline_of(key: &IdempotencyKey) -> Option<Timestamp> {
    let (millis, _) = key.as_str().strip_prefix(DEADLINE_PREFIX)?.split_once('-')?;
    let is_digits = millis.bytes().all(|byte| byte.is_ascii_digit());
    millis.parse().ok().filter(|_| is_digits).map(Timestamp::from_millis)
}

impl OwnedKey {
    fn of(stamp: &IdempotencyStamp) -> Self {
        Self { principal: stamp.principal.as_str().into(), key: stamp.key.clone() }
    }
}
