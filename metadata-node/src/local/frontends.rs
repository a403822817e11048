//! The frontends that serve Kafka clients, and those that work: soft state at the leader. Nothing depends on it but where
//! clients are sent, so it is neither replicated nor confirmed by a quorum.
//!
//! Design: `docs/dev/design/kafka-brokers.md`.

mod ranks;
mod table;
mod working;

use std::sync::{Arc, Mutex, PoisonError};

use carnax_core::problem::Problem;
use carnax_platform::clock::Clock;
use carnax_rpc::concern::{Concern, Kind};
use carnax_rpc::{FrontendReported, ListedFrontend, ReportFrontend};
use futures::{Stream, stream};
use tokio::sync::watch;

use self::table::FrontendTable;
use self::working::WorkingFrontends;

/// The frontends that have announced themselves. Clones share them.
#[derive(Debug, Clone)]
pub(crate) struct Frontends {
    table: watch::Sender<FrontendTable>,
    working: Arc<Mutex<WorkingFrontends>>,
    clock: Arc<dyn Clock>,
}

impl Frontends {
    pub(crate) fn new(clock: Arc<dyn Clock>) -> Self {
        Self { table: watch::Sender::default(), working: Arc::default(), clock }
    }

    /// Records a report in a term of this leader.
    pub(crate) fn report(&self, term: u64, report: ReportFrontend) -> Result<FrontendReported, Problem> {
        let ReportFrontend { process, health, broker, .. } = report;
        let now = self.clock.monotonic();
        let mut reported = FrontendReported::default();
        if let Some(broker) = broker {
            let mut brokers = None;
            self.change(|table| brokers = Some(table.announce(term, process, broker, now)));
            reported.brokers = brokers.transpose()?;
        }
        if let Some(health) = health {
            let mut working = self.working.lock().unwrap_or_else(PoisonError::into_inner);
            reported.others_work = working.report(term, process, &health, now);
        }
        Ok(reported)
    }

    /// Removes a broker before its announcement expires.
    pub(crate) fn remove(&self, process: u64) {
        self.change(|table| table.remove(process));
    }

    /// One item after any number of added or removed brokers.
    pub(crate) fn changes(&self) -> impl Stream<Item = ()> + use<> {
        stream::unfold(self.table.subscribe(), |mut table| async move {
            Some((table.changed().await.ok()?, table))
        })
    }

    fn change(&self, change: impl FnOnce(&mut FrontendTable)) {
        self.table.send_if_modified(|table| {
            let before = table.version();
            change(table);
            table.version() != before
        });
    }

    pub(crate) fn list(&self) -> Vec<ListedFrontend> {
        self.table.borrow().list(self.clock.monotonic())
    }

    /// The concern about frontends that have stopped reporting without closing their connections.
    pub(crate) fn silence(&self) -> Option<Concern> {
        let silent = self.table.borrow().silent(self.clock.monotonic());
        let first = silent.first()?;
        let others = if silent.len() > 1 { format!(" and {} more", silent.len() - 1) } else { String::new() };

        let problem =
            format!("no reports from frontend {first}{others}: its clients wait until their timeouts");
        Some(Concern::new(
            Kind::Requests,
            problem,
            "end the process if it hangs, or check its machine and its network",
        ))
    }
}
