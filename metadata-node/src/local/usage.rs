//! The requests that this node sends to the object store, until the leader has counted them.

use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use carnax_core::usage::StoreRequests;
use carnax_metadata_state::{State, answer};
use carnax_object_store::ObjectStore;
use carnax_platform::entropy::Entropy;
use carnax_rpc::ReportUsage;

/// The requests that are not reported yet.
pub(crate) struct StoreUsage {
    store: Arc<dyn ObjectStore>,
    reporter: u128,
    counts: Mutex<Counts>,
}

#[derive(Debug, Default)]
struct Counts {
    open: StoreRequests,
    /// The last report, while its outcome is unknown.
    sent: Option<StoreRequests>,
    /// The number of the last report.
    number: u64,
}

impl fmt::Debug for StoreUsage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StoreUsage").field("counts", &*self.counts()).finish_non_exhaustive()
    }
}

impl StoreUsage {
    pub(crate) fn new(store: Arc<dyn ObjectStore>, entropy: &dyn Entropy) -> Self {
        Self { store, reporter: entropy.next_u128(), counts: Mutex::default() }
    }

    /// The requests that `state` does not include.
    pub(crate) fn unreported(&self, state: &State) -> StoreRequests {
        let counts = self.counts();
        match counts.sent {
            Some(sent) if !answer::has_usage_report(state, self.reporter, counts.number) => {
                counts.open.plus(sent)
            }
            _ => counts.open,
        }
    }

    /// The next report; none if there is nothing to report. A report is repeated unchanged until it is confirmed.
    pub(crate) fn next_report(&self) -> Option<ReportUsage> {
        let mut counts = self.counts();
        if counts.sent.is_none() {
            if counts.open.is_zero() {
                return None;
            }
            counts.sent = Some(std::mem::take(&mut counts.open));
            counts.number += 1;
        }
        Some(ReportUsage {
            reporter: self.reporter,
            number: counts.number,
            requests: counts.sent?,
            topics: Vec::new(),
            tokens: Vec::new(),
        })
    }

    /// Notes that the last report has been counted.
    pub(crate) fn confirm_report(&self) {
        self.counts().sent = None;
    }

    fn counts(&self) -> MutexGuard<'_, Counts> {
        let mut counts = self.counts.lock().unwrap_or_else(PoisonError::into_inner);
        counts.open = counts.open.plus(self.store.take_requests());
        counts
    }
}
