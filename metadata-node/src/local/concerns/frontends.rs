//! The concerns that frontends report about themselves.

use std::collections::BTreeMap;
use std::time::Duration;

use carnax_core::limits;
use carnax_rpc::concern::{Concern, Kind, ReportClockOffset, ReportStoreTrouble};

use super::clocks::of_clock;
use super::watch::LISTED_MAX;

const CAUSE_CHARS_MAX: usize = 1_000;

/// By kind and name of the frontend, with the monotonic time of the last report. A concern ends when its reports do.
#[derive(Debug, Default)]
pub(crate) struct FrontendConcerns(BTreeMap<Kind, BTreeMap<String, (Duration, Concern)>>);

impl FrontendConcerns {
    pub(crate) fn note_clock(&mut self, report: &ReportClockOffset, now: Duration) {
        let frontend = shortened(&report.frontend, limits::ADDRESS_BYTES_MAX);
        let concern = of_clock(&format!("frontend {frontend}"), report.offset);
        self.note(Kind::Clock, frontend, concern, now);
    }

    pub(crate) fn note_store(&mut self, report: &ReportStoreTrouble, now: Duration) {
        let frontend = shortened(&report.frontend, limits::ADDRESS_BYTES_MAX);
        let (kind, problem, remedy) = if report.is_outage {
            (
                Kind::ObjectStore,
                format!("frontend {frontend} cannot use the object store"),
                "check its network, its credentials, and the policies of the bucket and its key",
            )
        } else {
            (
                Kind::SlowStore,
                format!("the object store is slow or unreliable for frontend {frontend}"),
                "check the load and the limits of the store, and the network to it",
            )
        };
        let cause = Some(shortened(&report.cause, CAUSE_CHARS_MAX));
        self.note(kind, frontend, Concern { cause, ..Concern::new(kind, problem, remedy) }, now);
    }

    pub(crate) fn concerns(&self, now: Duration) -> impl Iterator<Item = Concern> {
        self.0.values().flat_map(move |reports| {
            let recent = reports.values().filter(move |(at, _)| now < *at + limits::ANNOUNCE_EXPIRY);
            recent.take(LISTED_MAX).map(|(_, concern)| concern.clone())
        })
    }

    /// Beyond the limit of frontends, further ones are ignored.
    fn note(&mut self, kind: Kind, frontend: String, concern: Concern, now: Duration) {
        let reports = self.0.entry(kind).or_default();
        reports.retain(|name, (at, _)| *name != frontend && now < *at + limits::ANNOUNCE_EXPIRY);
        if reports.len() < limits::FRONTENDS_MAX {
            reports.insert(frontend, (now, concern));
        }
    }
}

fn shortened(text: &str, chars_max: usize) -> String {
    text.chars().take(chars_max).collect()
}
