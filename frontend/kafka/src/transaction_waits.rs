//! Measures how long transactional producers wait for this frontend, and reports it, so that it does not count against their
//! timeouts.
//!
//! ```text
//!  requests    ▲   ▲                       ▲
//!  responses                 ▼       ▼
//!                  ├────── wait ─────┤
//! ```
//!
//! A wait lasts from a request to the last response before the next request. A producer that sends further requests is not
//! waiting for the earlier ones.
//!
//! Design: `docs/dev/design/transactions.md`.

mod append;
mod producer;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::ops::Bound;
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::Poll;
use std::time::Duration;

use carnax_core::name::TransactionalId;
use carnax_core::problem::Problem;
use carnax_frontend_base::metadata_client::MetadataClient;
use carnax_rpc::{Call, EXTENDED_TRANSACTIONS_MAX, ExtendTransactions, TransactionWaits};
use tokio::time::{Instant, sleep};

pub(crate) use self::producer::SmallBatches;
use self::producer::{LONG_SILENCE, Producer};

const REPORT_INTERVAL: Duration = Duration::from_millis(500);
/// A report repeats the waits of this time before the previous one. Each is dated by its arrival, so two of them would otherwise
/// leave a gap if the second one takes longer.
const REPORT_OVERLAP: Duration = LONG_SILENCE;
/// How long a wait is kept after its end if reports fail.
const UNREPORTED_MAX: Duration = Duration::from_secs(5 * 60);

/// The transactional producers that wait for this frontend, or have recently.
#[derive(Debug, Clone, Default)]
pub(crate) struct WaitingProducers(Arc<Mutex<BTreeMap<TransactionalId, Producer>>>);

/// A request of a transactional producer. It counts as answered when it is dropped.
#[derive(Debug)]
pub(crate) struct UnansweredRequest {
    producers: WaitingProducers,
    pub(crate) id: TransactionalId,
    /// How long the response keeps the producer from sending its next request.
    delay: Duration,
}

impl WaitingProducers {
    /// Notes a request of a client that may use the id.
    pub(crate) fn receive(&self, id: &TransactionalId, batches: Option<SmallBatches>) -> UnansweredRequest {
        let now = Instant::now();
        self.lock().entry(id.clone()).or_insert_with(|| Producer::new(now)).note_request(now, batches);
        UnansweredRequest { producers: self.clone(), id: id.clone(), delay: Duration::ZERO }
    }

    /// Waits until a request may be read. That is a wait of its producer too, unless it may be read at once.
    pub(crate) async fn hold_back<T>(
        &self,
        id: Option<&TransactionalId>,
        admission: impl Future<Output = T>,
    ) -> T {
        let mut admission = pin!(admission);
        if let Poll::Ready(admitted) =
            futures::future::poll_fn(|cx| Poll::Ready(admission.as_mut().poll(cx))).await
        {
            return admitted;
        }
        let _request = id.map(|id| self.receive(id, None));
        admission.await
    }

    /// Forgets the waits of a transaction that has ended, so that short transactions cause few reports.
    pub(crate) fn note_ended(&self, id: &TransactionalId) {
        let mut producers = self.lock();
        if producers.get(id).is_some_and(Producer::is_answered) {
            producers.remove(id);
        }
    }

    /// Reports the waits at intervals. Never returns, and can be dropped at any time.
    pub(crate) async fn run(self, client: &MetadataClient) {
        loop {
            sleep(REPORT_INTERVAL).await;

            let started = Instant::now();
            match self.report(client).await {
                Ok(()) => self.forget_older(REPORT_OVERLAP, started),
                Err(problem) => {
                    tracing::debug!(%problem, "failed to report the waits of transactions, retrying");
                    self.forget_older(UNREPORTED_MAX, started);
                }
            }
        }
    }

    async fn report(&self, client: &MetadataClient) -> Result<(), Problem> {
        let mut after = Bound::Unbounded;
        loop {
            let ids = self.ids_with_waits(after);
            let Some(last) = ids.last() else { return Ok(()) };

            // Each attempt has the ages of its own time.
            let attempt = |timeout| client.try_command(self.command(&ids), timeout);
            client.repeat(ExtendTransactions::NAME, attempt).await?;
            after = Bound::Excluded(last.clone());
        }
    }

    /// The ids for the next command.
    fn ids_with_waits(&self, after: Bound<TransactionalId>) -> Vec<TransactionalId> {
        let now = Instant::now();
        let producers = self.lock();
        let waiting =
            producers.range((after, Bound::Unbounded)).filter(|(_, producer)| !producer.ages(now).is_empty());
        waiting.map(|(id, _)| id.clone()).take(EXTENDED_TRANSACTIONS_MAX).collect()
    }

    fn command(&self, ids: &[TransactionalId]) -> ExtendTransactions {
        let now = Instant::now();
        let producers = self.lock();
        let transactions = ids.iter().filter_map(|id| {
            Some(TransactionWaits { id: id.clone(), ages_millis: producers.get(id)?.ages(now) })
        });
        ExtendTransactions { transactions: transactions.collect() }
    }

    /// Forgets the waits that had ended for longer than `age` at a time, and the producers that have no others.
    fn forget_older(&self, age: Duration, time: Instant) {
        self.lock().retain(|_, producer| producer.forget_older(age, time));
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<TransactionalId, Producer>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for UnansweredRequest {
    fn drop(&mut self) {
        if let Some(producer) = self.producers.lock().get_mut(&self.id) {
            producer.note_response(Instant::now(), self.delay);
        }
    }
}
