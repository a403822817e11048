//! Counts the usage of this frontend and reports it to the metadata cluster: records and bytes per topic and token, and
//! requests to the object store.
//!
//! Counts are held in memory until they are reported. If the process crashes, those of up to `REPORT_INTERVAL` are
//! lost. A report without a response is sent again unchanged and counted once.
//!
//! Design: `docs/dev/design/usage.md`.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use carnax_core::id::TopicId;
use carnax_core::limits::{USAGE_REPEAT_MAX, USAGE_REPORT_ROWS_MAX};
use carnax_core::name::TokenId;
use carnax_core::problem::Problem;
use carnax_core::usage::{StoreRequests, Traffic};
use carnax_object_store::ObjectStore;
use carnax_platform::clock::Clock;
use carnax_platform::entropy::Entropy;
use carnax_rpc::ReportUsage;
use futures::future::BoxFuture;
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;

use crate::metadata_client::{CommandError, MetadataClient};
use crate::metrics::Metrics;

pub(crate) const REPORT_INTERVAL: Duration = Duration::from_secs(10);

pub struct Usage {
    client: Arc<MetadataClient>,
    object_store: Arc<dyn ObjectStore>,
    metrics: Arc<Metrics>,
    clock: Arc<dyn Clock>,
    reporter: u128,
    counts: Mutex<Counts>,
    /// Held while a report is sent, because only one may be in flight.
    sending: Semaphore,
}

#[derive(Debug)]
struct Counts {
    requests: StoreRequests,
    topics: BTreeMap<TopicId, Traffic>,
    tokens: BTreeMap<TokenId, Traffic>,
    unconfirmed: Option<UnconfirmedReport>,
    /// The number of the last report.
    number: u64,
    /// By the monotonic clock.
    reported: Duration,
}

/// A report without a response.
#[derive(Debug)]
struct UnconfirmedReport {
    report: ReportUsage,
    created: Duration,
}

impl fmt::Debug for Usage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Usage").field("counts", &*self.counts()).finish_non_exhaustive()
    }
}

impl Usage {
    pub fn new(
        client: Arc<MetadataClient>,
        object_store: Arc<dyn ObjectStore>,
        metrics: Arc<Metrics>,
        clock: Arc<dyn Clock>,
        entropy: &dyn Entropy,
    ) -> Self {
        let counts = Counts {
            requests: StoreRequests::default(),
            topics: BTreeMap::new(),
            tokens: BTreeMap::new(),
            unconfirmed: None,
            number: 0,
            reported: clock.monotonic(),
        };
        Self {
            client,
            object_store,
            metrics,
            clock,
            reporter: entropy.next_u128(),
            counts: Mutex::new(counts),
            sending: Semaphore::new(1),
        }
    }

    pub fn count_appended(&self, topic: TopicId, records: u64, bytes: u64) {
        let traffic = Traffic { records_in: records, bytes_in: bytes, ..Traffic::default() };
        add(&mut self.lock().topics, topic, traffic);
    }

    pub fn count_appended_with_token(&self, token: &TokenId, records: u64, bytes: u64) {
        let traffic = Traffic { records_in: records, bytes_in: bytes, ..Traffic::default() };
        add(&mut self.lock().tokens, token.clone(), traffic);
    }

    pub fn count_fetched(&self, topic: TopicId, token: Option<&TokenId>, records: u64, bytes: u64) {
        let traffic = Traffic { records_out: records, bytes_out: bytes, ..Traffic::default() };
        let mut counts = self.lock();
        add(&mut counts.topics, topic, traffic);
        if let Some(token) = token {
            add(&mut counts.tokens, token.clone(), traffic);
        }
    }

    /// Reports periodically until `stop`.
    pub async fn run(self: Arc<Self>, stop: CancellationToken) {
        loop {
            tokio::select! {
                () = stop.cancelled() => return,
                () = tokio::time::sleep(REPORT_INTERVAL) => {}
            }
            self.try_report().await;
        }
    }

    /// Reports if the interval has passed, for processes that may be suspended between requests.
    pub async fn report_if_due(&self) {
        if self.clock.monotonic() >= self.counts().reported + REPORT_INTERVAL {
            self.try_report().await;
        }
    }

    /// Reports. After an error, the counts are included in the next report.
    pub async fn try_report(&self) {
        if let Err(problem) = self.report().await {
            tracing::debug!(%problem, "usage report failed, retrying later");
        }
    }

    /// Reports all counts. Cancellation leaves the rest for the next report.
    ///
    /// # Errors
    /// The outcome of a report is unknown. It will be sent again.
    pub fn report(&self) -> BoxFuture<'_, Result<(), Problem>> {
        Box::pin(async move {
            let Ok(_sending) = self.sending.acquire().await else { return Ok(()) };
            let mut is_repeat = self.counts().unconfirmed.is_some();
            while let Some(report) = self.next_report() {
                let is_full = report.topics.len().max(report.tokens.len()) >= USAGE_REPORT_ROWS_MAX;
                match self.client.idempotent_command(report).await {
                    Ok(_) => self.counts().unconfirmed = None,
                    Err(error) => return Err(CommandError::into_problem(error)),
                }
                // What was counted meanwhile waits for the next report. On a busy frontend, there is always something.
                if !std::mem::take(&mut is_repeat) && !is_full {
                    break;
                }
            }
            self.counts().reported = self.clock.monotonic();
            Ok(())
        })
    }

    /// The unconfirmed report, or a new one if there are counts.
    fn next_report(&self) -> Option<ReportUsage> {
        let mut counts = self.counts();
        let now = self.clock.monotonic();
        if counts.unconfirmed.as_ref().is_some_and(|sent| now >= sent.created + USAGE_REPEAT_MAX) {
            tracing::warn!("usage report dropped: no response within the retry window");
            counts.unconfirmed = None;
        }
        if counts.unconfirmed.is_none() {
            if counts.requests.is_zero() && counts.topics.is_empty() && counts.tokens.is_empty() {
                return None;
            }
            counts.number += 1;
            let report = ReportUsage {
                reporter: self.reporter,
                number: counts.number,
                requests: std::mem::take(&mut counts.requests),
                topics: take_rows(&mut counts.topics),
                tokens: take_rows(&mut counts.tokens),
            };
            counts.unconfirmed = Some(UnconfirmedReport { report, created: now });
        }
        counts.unconfirmed.as_ref().map(|sent| sent.report.clone())
    }

    fn lock(&self) -> MutexGuard<'_, Counts> {
        self.counts.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Adds the latest requests to the object store to the metrics.
    pub fn update_metrics(&self) {
        drop(self.counts());
    }

    /// Locks the counts and adds the latest requests to the object store.
    fn counts(&self) -> MutexGuard<'_, Counts> {
        let mut counts = self.lock();
        let requests = self.object_store.take_requests();
        self.metrics.count_store_requests(requests, &self.object_store.take_hedges());
        counts.requests = counts.requests.plus(requests);
        counts
    }
}

fn add<K: Ord>(counts: &mut BTreeMap<K, Traffic>, key: K, traffic: Traffic) {
    if !traffic.is_zero() {
        let sum = counts.entry(key).or_default();
        *sum = sum.plus(traffic);
    }
}

/// Removes and returns rows, up to the limit of one report.
fn take_rows<K: Ord + Clone>(counts: &mut BTreeMap<K, Traffic>) -> Vec<(K, Traffic)> {
    let rest = counts.keys().nth(USAGE_REPORT_ROWS_MAX).cloned();
    let rest = rest.map(|first| counts.split_off(&first)).unwrap_or_default();
    std::mem::replace(counts, rest).into_iter().collect()
}
