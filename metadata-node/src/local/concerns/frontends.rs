//! The concerns that frontends report about themselves.

use std::collections::BTreeMap;
use std::time::Duration;

use carnax_core::limits;
use carnax_rpc::concern::{Concern, Kind, ReportClockOffset};
use carnax_rpc::outcome::FrontendOutcomes;

use super::clocks::of_clock;
use super::store_concern;
use super::watch::LISTED_MAX;

/// By kind and name of the frontend, with the monotonic time of the last report. A concern ends when its reports do.
#[derive(Debug, Default)]
pub(crate) struct FrontendConcerns(BTreeMap<Kind, BTreeMap<String, (Duration, Concern)>>);

impl FrontendConcerns {
    pub(crate) fn note_clock(&mut self, report: &ReportClockOffset, now: Duration) {
        let frontend = shortened(&report.frontend, limits::ADDRESS_BYTES_MAX);
        let concern = of_clock(&format!("frontend {frontend}"), report.offset);
        self.note(Kind::Clock, frontend, concern, now);
    }

    pub(crate) fn note_store(&mut self, report: &FrontendOutcomes, now: Duration) {
        let Some(outage) = &report.store_outage else { return };
        let frontend = shortened(&report.frontend, limits::ADDRESS_BYTES_MAX);
        let concern = store_concern(&format!("frontend {frontend} cannot use the object store"), outage);
        self.note(Kind::ObjectStore, frontend, concern, now);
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

pub(super) fn shortened(text: &str, chars_max: usize) -> String {
    text.chars().take(chars_max).collect()
}
