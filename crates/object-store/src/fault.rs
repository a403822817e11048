//! A store with injected faults and call counters.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use carnax_core::time::Timestamp;
use carnax_core::usage::StoreRequests;
use carnax_platform::clock::Clock;
use futures::FutureExt;
use futures::future::BoxFuture;

use crate::error::{ErrorMessage, ObjectStoreError};
use crate::failure_cause::FailureCause;
use crate::payload::Payload;
use crate::store::{GetRange, HedgeCounts, ListPage, ObjectHead, ObjectStore, RuleSample, StoreFuture};
use crate::verb::Verb;
use crate::version::Version;

/// The fault of one call. The default is none.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Fault {
    /// Delay before the operation.
    pub delay: Duration,
    /// Delay after the operation, before the result is returned.
    pub delay_after: Duration,
    /// The error that is returned instead of the result.
    pub failure: Option<Failure>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Failure {
    /// The operation is not executed: `Unavailable`.
    Before,
    /// The operation is not executed: `Throttled`.
    Throttled,
    /// The operation is not executed, with an unknown outcome for writes: `OutcomeUnknown` (`Unavailable` for reads).
    Lost,
    /// The operation is executed, with an unknown outcome for writes: `OutcomeUnknown` (`Unavailable` for reads).
    After,
}

impl Fault {
    /// A fault that only delays the call.
    pub const fn delay(delay: Duration) -> Self {
        Self { delay, delay_after: Duration::ZERO, failure: None }
    }

    /// A fault that fails immediately.
    pub const fn fail(failure: Failure) -> Self {
        Self { delay: Duration::ZERO, delay_after: Duration::ZERO, failure: Some(failure) }
    }
}

/// Probabilities of random faults per thousand calls, and their maximum delay.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct FaultRates {
    /// [`Failure::Before`]
    pub before_per_mille: u16,
    /// [`Failure::Throttled`]
    pub throttled_per_mille: u16,
    /// [`Failure::Lost`]
    pub lost_per_mille: u16,
    /// [`Failure::After`]
    pub after_per_mille: u16,
    /// Maximum delay before and after each call.
    pub delay_max: Duration,
}

/// Adds faults to the calls of another store.
///
/// Faults come from a script per operation, then from the seed, if there is one. They depend only on script, seed and
/// order of the calls. Delays use tokio's clock, which can be virtual. If a future is dropped during the first delay,
/// the operation is not executed; during the second delay, it is already complete.
#[derive(Debug)]
pub struct FaultStore<S> {
    inner: S,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    calls: BTreeMap<Verb, u64>,
    bytes_read: u64,
    script: BTreeMap<Verb, VecDeque<Fault>>,
    denied: Vec<Verb>,
    /// The start of the keys for which these are denied.
    denied_prefix: String,
    diagnosed: BTreeMap<Verb, FailureCause>,
    rates: FaultRates,
    random: u64,
    /// The retries that callers can take; `None`: those of the inner store.
    retries: Option<u32>,
    /// Replaces the clock of the inner store.
    clock: Option<Arc<dyn Clock>>,
    /// Replaces the lifecycle rules of the inner store.
    harmful_rules: Option<Vec<String>>,
}

impl<S: ObjectStore> FaultStore<S> {
    /// Creates a store without faults, which only counts calls until faults are scripted.
    pub fn new(inner: S) -> Self {
        Self { inner, state: Mutex::default() }
    }

    /// Creates a store with random faults from a seed.
    pub fn seeded(inner: S, seed: u64, rates: FaultRates) -> Self {
        let store = Self::new(inner);
        store.state().random = seed;
        store.set_rates(rates);
        store
    }

    /// Sets the probabilities of random faults; the default disables them.
    pub fn set_rates(&self, rates: FaultRates) {
        self.state().rates = rates;
    }

    /// Adds faults for the next calls of an operation, one per call.
    pub fn script(&self, verb: Verb, faults: impl IntoIterator<Item = Fault>) {
        self.state().script.entry(verb).or_default().extend(faults);
    }

    /// Fails all calls of these operations with `Denied`. Replaces the previous list.
    pub fn deny(&self, verbs: &[Verb]) {
        self.deny_in("", verbs);
    }

    /// As [`deny`](Self::deny), but only for the keys with a prefix.
    pub fn deny_in(&self, prefix: &str, verbs: &[Verb]) {
        let mut state = self.state();
        state.denied = verbs.to_vec();
        prefix.clone_into(&mut state.denied_prefix);
    }

    /// Fails all calls of these operations with `Diagnosed`. Replaces the previous list.
    pub fn refuse(&self, verbs: &[Verb], cause: FailureCause) {
        self.state().diagnosed = verbs.iter().map(|verb| (*verb, cause)).collect();
    }

    /// Limits the retries that callers can [take](ObjectStore::take_retry) from now on.
    pub fn limit_retries(&self, retries: u32) {
        self.state().retries = Some(retries);
    }

    /// Gives the store lifecycle rules that only have these descriptions. Each search for them counts as a GET.
    pub fn set_harmful_rules(&self, rules: Vec<String>) {
        self.state().harmful_rules = Some(rules);
    }

    /// Gives the store a clock of its own. Each reading counts as a HEAD.
    pub fn set_clock(&self, clock: Arc<dyn Clock>) {
        self.state().clock = Some(clock);
    }

    /// Number of calls of an operation, including failed ones.
    pub fn calls(&self, verb: Verb) -> u64 {
        self.state().calls.get(&verb).copied().unwrap_or(0)
    }

    /// Number of calls of all operations.
    pub fn calls_total(&self) -> u64 {
        self.state().calls.values().sum()
    }

    /// Number of bytes that GETs have returned.
    pub fn bytes_read(&self) -> u64 {
        self.state().bytes_read
    }

    /// The inner store.
    pub fn inner(&self) -> &S {
        &self.inner
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Executes an operation with the next fault.
    async fn with_fault<T>(
        &self,
        verb: Verb,
        key: &str,
        work: BoxFuture<'_, Result<T, ObjectStoreError>>,
    ) -> Result<T, ObjectStoreError> {
        let Fault { delay, delay_after, failure } = self.state().next(verb);
        wait(delay).await;
        if self.state().denies(verb, key) {
            return Err(ObjectStoreError::denied(verb, key, injected()));
        }
        if let Some(cause) = self.state().diagnosed.get(&verb).copied() {
            return Err(ObjectStoreError::diagnosed(cause, verb, key, injected()));
        }
        match failure {
            None => {
                let result = work.await;
                wait(delay_after).await;
                result
            }
            Some(Failure::After) => {
                let _ = work.await;
                wait(delay_after).await;
                Err(unknown(verb, key))
            }
            Some(Failure::Lost) => Err(unknown(verb, key)),
            Some(Failure::Before) => Err(ObjectStoreError::unavailable(verb, key, injected())),
            Some(Failure::Throttled) => Err(ObjectStoreError::throttled(verb, key, injected())),
        }
    }
}

impl State {
    fn denies(&self, verb: Verb, key: &str) -> bool {
        self.denied.contains(&verb) && key.starts_with(&self.denied_prefix)
    }

    fn next(&mut self, verb: Verb) -> Fault {
        *self.calls.entry(verb).or_default() += 1;
        if let Some(fault) = self.script.get_mut(&verb).and_then(VecDeque::pop_front) {
            return fault;
        }
        if self.rates == FaultRates::default() {
            return Fault::default();
        }
        let FaultRates { before_per_mille, throttled_per_mille, lost_per_mille, after_per_mille, delay_max } =
            self.rates;
        let delay = self.wait_up_to(delay_max);
        let delay_after = self.wait_up_to(delay_max);
        let mut roll = self.random() % 1_000;
        let mut failure = None;
        for (per_mille, candidate) in [
            (before_per_mille, Failure::Before),
            (throttled_per_mille, Failure::Throttled),
            (lost_per_mille, Failure::Lost),
            (after_per_mille, Failure::After),
        ] {
            if failure.is_none() && roll < u64::from(per_mille) {
                failure = Some(candidate);
            }
            roll = roll.saturating_sub(u64::from(per_mille));
        }
        Fault { delay, delay_after, failure }
    }

    fn wait_up_to(&mut self, max: Duration) -> Duration {
        let micros = u64::try_from(max.as_micros()).unwrap_or(u64::MAX - 1);
        Duration::from_micros(self.random() % (micros + 1))
    }

    /// SplitMix64: a deterministic pseudo-random number.
    fn random(&mut self) -> u64 {
        self.random = self.random.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.random ^ (self.random >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }
}

async fn wait(duration: Duration) {
    if !duration.is_zero() {
        tokio::time::sleep(duration).await;
    }
}

fn injected() -> crate::error::SharedError {
    ErrorMessage::shared("injected fault")
}

fn unknown(verb: Verb, key: &str) -> ObjectStoreError {
    match verb.writes() {
        true => ObjectStoreError::outcome_unknown(verb, key, injected()),
        false => ObjectStoreError::unavailable(verb, key, injected()),
    }
}

impl<S: ObjectStore> ObjectStore for FaultStore<S> {
    fn put_if_absent<'a>(&'a self, key: &'a str, payload: Payload) -> StoreFuture<'a, ()> {
        let work = async move { self.inner.put_if_absent(key, payload).await };
        self.with_fault(Verb::PutIfAbsent, key, work.boxed()).boxed()
    }

    fn compare_and_swap<'a>(
        &'a self,
        key: &'a str,
        expected: Option<Version>,
        bytes: Bytes,
    ) -> StoreFuture<'a, Version> {
        let work = async move { self.inner.compare_and_swap(key, expected, bytes).await };
        self.with_fault(Verb::CompareAndSwap, key, work.boxed()).boxed()
    }

    fn get<'a>(&'a self, key: &'a str, range: GetRange) -> StoreFuture<'a, (Bytes, Version)> {
        let work = async move {
            let (bytes, version) = self.inner.get(key, range).await?;
            self.state().bytes_read += bytes.len() as u64;
            Ok((bytes, version))
        };
        self.with_fault(Verb::Get, key, work.boxed()).boxed()
    }

    fn head<'a>(&'a self, key: &'a str) -> StoreFuture<'a, ObjectHead> {
        let work = async move { self.inner.head(key).await };
        self.with_fault(Verb::Head, key, work.boxed()).boxed()
    }

    fn list<'a>(&'a self, prefix: &'a str, start_after: &'a str, limit: usize) -> StoreFuture<'a, ListPage> {
        let work = async move { self.inner.list(prefix, start_after, limit).await };
        self.with_fault(Verb::List, prefix, work.boxed()).boxed()
    }

    fn delete_many<'a>(&'a self, keys: &'a [String]) -> BoxFuture<'a, Vec<Result<(), ObjectStoreError>>> {
        async move {
            let work = async move { Ok(self.inner.delete_many(keys).await) };
            let first = keys.first().map_or("", String::as_str);
            match self.with_fault(Verb::DeleteMany, first, work.boxed()).await {
                Ok(results) => results,
                Err(error) => vec![Err(error); keys.len()],
            }
        }
        .boxed()
    }

    fn time<'a>(&'a self, key: &'a str) -> StoreFuture<'a, Option<Timestamp>> {
        let Some(clock) = self.state().clock.clone() else { return self.inner.time(key) };
        let work = async move { Ok(Some(Timestamp::from_millis(clock.wall().millis() / 1_000 * 1_000))) };
        self.with_fault(Verb::Head, key, work.boxed()).boxed()
    }

    fn find_harmful_rules<'a>(&'a self, sample: RuleSample<'a>) -> StoreFuture<'a, Vec<String>> {
        let Some(rules) = self.state().harmful_rules.clone() else {
            return self.inner.find_harmful_rules(sample);
        };
        self.with_fault(Verb::Get, "?lifecycle", async { Ok(rules) }.boxed()).boxed()
    }

    fn take_requests(&self) -> StoreRequests {
        self.inner.take_requests()
    }

    fn take_hedges(&self) -> HedgeCounts {
        self.inner.take_hedges()
    }

    fn take_retry(&self) -> bool {
        let mut state = self.state();
        let Some(retries) = state.retries else { return self.inner.take_retry() };
        state.retries = Some(retries.saturating_sub(1));
        retries > 0
    }
}

#[cfg(test)]
mod tests;
