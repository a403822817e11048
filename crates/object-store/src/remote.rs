//! A store in an object storage service.
//!
//! Requests are retried with exponential backoff and jitter, within a budget shared by all requests of the store
//! (`retry`). The retries of the client libraries are disabled, because they do not track whether an earlier attempt may have been
//! applied. `attempt` describes failed attempts.
//!
//! Design: `docs/dev/design/object-stores.md`.

pub(crate) mod attempt;
pub(crate) mod body;
pub(crate) mod count;
mod hedge;
mod lifecycle;
mod race;
mod read;
pub(crate) mod reloadable;
mod retry;
pub(crate) mod service;
mod write;

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use carnax_core::offset::ByteRange;
use carnax_core::time::Timestamp;
use carnax_core::usage::StoreRequests;
use futures::FutureExt;
use futures::future::BoxFuture;

use crate::error::ObjectStoreError;
use crate::payload::Payload;
use crate::requests::RequestCounter;
use crate::store::{
    DelegatedRead, GetRange, HedgeCounts, ListPage, ObjectHead, ObjectStore, RuleSample, SignedRead,
    StoreFuture,
};
use crate::verb::Verb;
use crate::version::Version;
use attempt::FailedAttempt;
use race::HedgedRequests;
use retry::{RetryBudget, RetryState};
use service::Service;

/// The minimum transfer rate for the timeout of an attempt.
const BYTES_PER_SECOND_MIN: u64 = 1024 * 1024;
/// Maximum number of idle connections.
pub(crate) const IDLE_CONNECTIONS_MAX: usize = 64;

/// See the fields of [`S3Settings`](crate::S3Settings).
#[derive(Debug, Clone, Copy)]
pub(crate) struct RequestLimits {
    pub(crate) tries_max: u32,
    pub(crate) try_time: Duration,
    pub(crate) hedging: bool,
}

impl RequestLimits {
    pub(crate) const DEFAULT: Self = Self { tries_max: 6, try_time: Duration::from_secs(10), hedging: false };

    fn try_time_max(&self, bytes: u64) -> Duration {
        // The limit of a read can be much larger than the object.
        let bytes = bytes.min(carnax_core::limits::SEGMENT_BYTES_MAX);
        self.try_time.saturating_add(Duration::from_secs(bytes / BYTES_PER_SECOND_MIN))
    }
}

#[derive(Debug)]
pub(crate) struct RemoteStore {
    service: Arc<dyn Service>,
    limits: RequestLimits,
    budget: RetryBudget,
    /// The HTTP client of the service counts.
    requests: Arc<RequestCounter>,
    pub(crate) hedged_puts: HedgedRequests,
    pub(crate) hedged_gets: HedgedRequests,
}

impl RemoteStore {
    pub(crate) fn new(
        service: Arc<dyn Service>,
        limits: RequestLimits,
        requests: Arc<RequestCounter>,
    ) -> Self {
        Self {
            service,
            limits,
            budget: RetryBudget::new(),
            requests,
            hedged_puts: HedgedRequests::new(limits.hedging),
            hedged_gets: HedgedRequests::new(limits.hedging),
        }
    }

    /// Retries transient errors within the limits of attempts and budget.
    ///
    /// `bytes` is the amount of data per attempt, which determines its timeout.
    pub(crate) async fn with_retries<T, F>(
        &self,
        bytes: u64,
        mut attempt: impl FnMut() -> F,
    ) -> RetryResult<T>
    where
        F: Future<Output = Result<T, FailedAttempt>>,
    {
        let limit = self.limits.try_time_max(bytes);
        let mut retries = RetryState::new(self.limits.tries_max, &self.budget);
        let mut maybe_applied = false;
        loop {
            let result = tokio::time::timeout(limit, Box::pin(attempt())).await;
            let mut failed = match result.unwrap_or_else(|_| Err(FailedAttempt::timed_out(limit))) {
                Ok(value) => {
                    retries.succeeded();
                    return RetryResult { result: Ok(value), maybe_applied };
                }
                Err(failed) => failed,
            };
            self.service.review(&mut failed);

            let pause = if failed.is_transient() { retries.pause(failed.is_throttled()) } else { None };
            let Some(pause) = pause else {
                return RetryResult {
                    maybe_applied: maybe_applied || failed.maybe_applied,
                    result: Err(failed),
                };
            };
            maybe_applied |= failed.maybe_applied;
            tracing::debug!(error = %failed, ?pause, "object store request failed, retrying");
            tokio::time::sleep(pause).await;
        }
    }
}

/// The result of a request after all attempts.
pub(crate) struct RetryResult<T> {
    result: Result<T, FailedAttempt>,
    /// Whether a failed attempt may have been applied.
    maybe_applied: bool,
}

impl<T> RetryResult<T> {
    pub(crate) fn into_result(self, verb: Verb, key: &str) -> Result<T, ObjectStoreError> {
        let maybe_applied = self.maybe_applied;
        self.result.map_err(|failed| failed.into_error(verb, key, maybe_applied))
    }
}

impl ObjectStore for RemoteStore {
    fn put_if_absent<'a>(&'a self, key: &'a str, payload: Payload) -> StoreFuture<'a, ()> {
        self.create(key, payload).boxed()
    }

    fn compare_and_swap<'a>(
        &'a self,
        key: &'a str,
        expected: Option<Version>,
        bytes: Bytes,
    ) -> StoreFuture<'a, Version> {
        self.swap(key, expected, Payload::from(bytes)).boxed()
    }

    fn get<'a>(&'a self, key: &'a str, range: GetRange) -> StoreFuture<'a, (Bytes, Version)> {
        self.read(key, range).boxed()
    }

    fn get_buffers<'a>(
        &'a self,
        key: &'a str,
        range: ByteRange,
        buffer_bytes: usize,
    ) -> StoreFuture<'a, Vec<Bytes>> {
        async move { Ok(self.read_buffers(key, GetRange::Bytes(range), buffer_bytes).await?.0) }.boxed()
    }

    fn head<'a>(&'a self, key: &'a str) -> StoreFuture<'a, ObjectHead> {
        self.describe(key).boxed()
    }

    fn list<'a>(&'a self, prefix: &'a str, start_after: &'a str, limit: usize) -> StoreFuture<'a, ListPage> {
        self.page(prefix, start_after, limit).boxed()
    }

    fn delete_many<'a>(&'a self, keys: &'a [String]) -> BoxFuture<'a, Vec<Result<(), ObjectStoreError>>> {
        self.delete(keys).boxed()
    }

    fn sign_read<'a>(&'a self, read: &'a DelegatedRead) -> StoreFuture<'a, Option<SignedRead>> {
        self.with_retries(0, || self.service.sign_read(read))
            .map(|outcome| outcome.into_result(Verb::Get, &read.key))
            .boxed()
    }

    fn time<'a>(&'a self, key: &'a str) -> StoreFuture<'a, Option<Timestamp>> {
        self.date(key).boxed()
    }

    fn find_harmful_rules<'a>(&'a self, sample: RuleSample<'a>) -> StoreFuture<'a, Vec<String>> {
        self.harmful_rules(sample).boxed()
    }

    fn take_requests(&self) -> StoreRequests {
        self.requests.take()
    }

    fn take_retry(&self) -> bool {
        self.budget.take()
    }

    fn take_hedges(&self) -> HedgeCounts {
        let count = |of: fn(&HedgedRequests) -> u64| StoreRequests {
            put: of(&self.hedged_puts),
            get: of(&self.hedged_gets),
            ..StoreRequests::default()
        };
        HedgeCounts { sent: count(HedgedRequests::take_sent), won: count(HedgedRequests::take_won) }
    }
}
