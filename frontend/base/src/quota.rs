//! Enforces the quotas of tokens, users and topics, per second and per frontend (like a Kafka broker, KIP-13).
//!
//! A request may exceed the remaining quota. The following ones are then rejected until the excess has been made up
//! for; the error contains the time to wait. The environments of Lambda functions share their quotas (`sharing`).
//!
//! Design: `docs/dev/design/quotas.md`.

mod sharing;
pub mod usage;

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use carnax_core::error_code::ErrorCode;
use carnax_core::id::TopicId;
use carnax_core::name::TokenId;
use carnax_core::problem::{Problem, Reason};
use carnax_core::quota::{Direction, Measure, Quotas};
use carnax_platform::clock::Clock;
use carnax_rpc::quota::Bucket;

use crate::metadata_client::topics::Topic;
use crate::metrics::Metrics;
use sharing::Unshared;

/// Number of buckets above which full ones are removed. A full bucket is equivalent to a new one.
const BUCKETS_MAX: usize = 10_000;

#[derive(Debug)]
pub struct QuotaLimiter {
    clock: Arc<dyn Clock>,
    metrics: Arc<Metrics>,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// The tokens and users that had quotas at their last lookup, each with its name for error messages.
    tokens: HashMap<TokenId, (Quotas, String)>,
    buckets: HashMap<Key, Bucket>,
    /// What the leader has not been told; `None` unless quotas are shared.
    unshared: Option<HashMap<Key, Unshared>>,
    /// The number of buckets at which full ones are removed next.
    sweep_at: usize,
}

type Key = (Subject, Direction, Measure);

/// The owner of a quota.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
enum Subject {
    Token(TokenId),
    Topic(TopicId),
}

/// An amount that counts against one quota.
#[derive(Debug)]
struct Charge {
    subject: Subject,
    direction: Direction,
    measure: Measure,
    per_second: u64,
    amount: u64,
    /// The subject, for error messages.
    name: String,
}

impl QuotaLimiter {
    pub fn new(clock: Arc<dyn Clock>, metrics: Arc<Metrics>) -> Self {
        Self { clock, metrics, state: Mutex::default() }
    }

    pub(crate) fn set_token_quotas(&self, token: &TokenId, quotas: &Quotas) {
        self.set_quotas(token, quotas, || format!("access token {token}"));
    }

    pub(crate) fn set_user_quotas(&self, account: &TokenId, principal: &str, quotas: &Quotas) {
        self.set_quotas(account, quotas, || principal.to_owned());
    }

    fn set_quotas(&self, token: &TokenId, quotas: &Quotas, name: impl FnOnce() -> String) {
        let mut state = self.state();
        if quotas.is_unlimited() {
            state.tokens.remove(token);
        } else if state.tokens.get(token).is_none_or(|(known, _)| known != quotas) {
            state.tokens.insert(token.clone(), (*quotas, name()));
        }
    }

    /// Counts an append with the given number of bytes per topic.
    ///
    /// # Errors
    /// `too_many_requests` with the time to wait if a quota is exceeded. Nothing is counted then.
    pub fn charge_append<'a>(
        &self,
        token: Option<&TokenId>,
        topics: impl IntoIterator<Item = (&'a Topic, u64)>,
    ) -> Result<(), Problem> {
        self.charge_append_beyond(Duration::ZERO, token, topics)
    }

    /// Counts an append even if a quota is exceeded, unless it will be for longer than `excess_max`.
    ///
    /// # Errors
    /// As [`charge_append`](Self::charge_append).
    pub fn charge_append_beyond<'a>(
        &self,
        excess_max: Duration,
        token: Option<&TokenId>,
        topics: impl IntoIterator<Item = (&'a Topic, u64)>,
    ) -> Result<(), Problem> {
        let mut state = self.state();
        let charges = state.append_charges(token, topics, 1);
        self.charge(&mut state, &charges, excess_max)
    }

    /// Checks that no quota for appends to some topics is exceeded.
    ///
    /// # Errors
    /// As [`charge_append`](Self::charge_append).
    pub fn check_append<'a>(
        &self,
        token: Option<&TokenId>,
        topics: impl IntoIterator<Item = &'a Topic>,
    ) -> Result<(), Problem> {
        let mut state = self.state();
        let charges = state.append_charges(token, topics.into_iter().map(|topic| (topic, 0)), 0);
        self.charge(&mut state, &charges, Duration::ZERO)
    }

    /// Counts a fetch request for records of some topics.
    ///
    /// # Errors
    /// As [`charge_append`](Self::charge_append).
    pub fn charge_fetch_request<'a>(
        &self,
        token: Option<&TokenId>,
        topics: impl IntoIterator<Item = &'a Topic>,
    ) -> Result<(), Problem> {
        let mut state = self.state();
        let mut charges = Vec::new();
        for topic in topics {
            // Include the byte quotas with 0 bytes: if earlier fetches exceeded them, the request is rejected and not
            // counted.
            charges.extend(state.fetched_charges(token, topic, 0));
            charges.extend(topic_charge(topic, Direction::Fetch, Measure::Requests, 1));
        }
        charges.extend(state.token_charge(token, Direction::Fetch, Measure::Requests, 1));
        self.charge(&mut state, &charges, Duration::ZERO)
    }

    /// The number of bytes that one fetch may read: the quota for one second, or unlimited without a quota. The bytes
    /// are counted later, by [`charge_fetched_bytes`](Self::charge_fetched_bytes).
    ///
    /// # Errors
    /// As [`charge_append`](Self::charge_append), if earlier fetches exceeded the quota.
    pub fn fetch_bytes_max(&self, token: Option<&TokenId>, topic: &Topic) -> Result<u64, Problem> {
        let mut state = self.state();
        let charges = state.fetched_charges(token, topic, 0);
        let min = charges.iter().map(|charge| charge.per_second).min();
        self.charge(&mut state, &charges, Duration::ZERO)?;
        Ok(min.unwrap_or(u64::MAX).max(1))
    }

    /// Counts fetched bytes.
    pub fn charge_fetched_bytes(&self, token: Option<&TokenId>, topic: &Topic, bytes: u64) {
        let now = self.clock.monotonic();
        let mut state = self.state();
        for charge in state.fetched_charges(token, topic, bytes) {
            state.count(&charge, now);
        }
    }

    /// Counts all charges, or none if one of the quotas is exceeded for longer than `excess_max`.
    fn charge(&self, state: &mut State, charges: &[Charge], excess_max: Duration) -> Result<(), Problem> {
        let now = self.clock.monotonic();
        let waits = charges.iter().map(|charge| (state.bucket(charge, now).wait(now), charge));
        let longest = waits.max_by_key(|(wait, _)| *wait);
        if let Some((wait, charge)) = longest.filter(|(wait, _)| *wait > excess_max) {
            let subject = match charge.subject {
                Subject::Token(_) => "token",
                Subject::Topic(_) => "topic",
            };
            let labels = [subject, charge.direction.as_str(), charge.measure.as_str()];
            self.metrics.access.quota_refusals.with_label_values(&labels).inc();
            return Err(quota_exceeded(charge, wait));
        }
        for charge in charges {
            state.count(charge, now);
        }
        Ok(())
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    fn token_charge(
        &self,
        token: Option<&TokenId>,
        direction: Direction,
        measure: Measure,
        amount: u64,
    ) -> Option<Charge> {
        let token = token?;
        let (quotas, name) = self.tokens.get(token)?;
        let per_second = quotas.per_second(direction, measure)?;
        let subject = Subject::Token(token.clone());
        Some(Charge { subject, direction, measure, per_second, amount, name: name.clone() })
    }

    /// The charges for a number of append requests to each topic, with the given bytes per topic.
    fn append_charges<'a>(
        &self,
        token: Option<&TokenId>,
        topics: impl IntoIterator<Item = (&'a Topic, u64)>,
        requests: u64,
    ) -> Vec<Charge> {
        let mut charges = Vec::new();
        let mut total = 0u64;
        for (topic, bytes) in topics {
            total = total.saturating_add(bytes);
            charges.extend(topic_charge(topic, Direction::Produce, Measure::Bytes, bytes));
            charges.extend(topic_charge(topic, Direction::Produce, Measure::Requests, requests));
        }
        charges.extend(self.token_charge(token, Direction::Produce, Measure::Bytes, total));
        charges.extend(self.token_charge(token, Direction::Produce, Measure::Requests, requests));
        charges
    }

    fn fetched_charges(&self, token: Option<&TokenId>, topic: &Topic, bytes: u64) -> Vec<Charge> {
        let topic_charge = topic_charge(topic, Direction::Fetch, Measure::Bytes, bytes);
        let token_charge = self.token_charge(token, Direction::Fetch, Measure::Bytes, bytes);
        topic_charge.into_iter().chain(token_charge).collect()
    }

    fn count(&mut self, charge: &Charge, now: Duration) {
        self.bucket(charge, now).charge(charge.amount, now);
        if let Some(unshared) = self.unshared.as_mut().filter(|_| charge.amount > 0) {
            let key = (charge.subject.clone(), charge.direction, charge.measure);
            unshared.entry(key).or_insert_with(|| Unshared::new(now)).add(charge);
        }
    }

    fn bucket(&mut self, charge: &Charge, now: Duration) -> &mut Bucket {
        if self.buckets.len() >= self.sweep_at.max(BUCKETS_MAX) {
            self.buckets.retain(|_, bucket| !bucket.is_full(now));
            // Avoid another sweep at once if few buckets were removed.
            self.sweep_at = 2 * self.buckets.len();
        }
        let key = (charge.subject.clone(), charge.direction, charge.measure);
        let bucket = self.buckets.entry(key).or_default();
        bucket.set_rate(charge.per_second, now);
        bucket
    }
}

fn topic_charge(topic: &Topic, direction: Direction, measure: Measure, amount: u64) -> Option<Charge> {
    let per_second = topic.quotas.per_second(direction, measure)?;
    let subject = Subject::Topic(topic.id);
    Some(Charge { subject, direction, measure, per_second, amount, name: format!("topic {}", topic.name) })
}

fn quota_exceeded(charge: &Charge, wait: Duration) -> Problem {
    let Charge { name, direction, measure, per_second, .. } = charge;
    // Rounded up, so that a retry after this time succeeds.
    let seconds = wait.as_secs() + u64::from(wait.subsec_nanos() > 0);
    let detail = format!(
        "{} quota of {name} exceeded: limit {per_second} {} per second and frontend; retry in {seconds} s",
        direction.as_str(),
        measure.as_str(),
    );
    Problem::new(ErrorCode::TooManyRequests, detail).with_reason(Reason::QuotaExceeded).with(|facts| {
        facts.retry_after_seconds = Some(seconds);
        facts.limit = Some(*per_second);
    })
}

#[cfg(test)]
mod tests;
