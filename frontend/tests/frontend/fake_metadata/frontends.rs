//! The frontends that serve Kafka clients, and those that work. Until a test enables the list, frontends do not learn of each other.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use carnax_core::problem::Problem;
use carnax_platform::rpc::Router;
use carnax_rpc::outcome::Outcomes;
use carnax_rpc::{
    BrokerState, ExchangeNotices, FrontendNotices, FrontendReported, LiveFrontend, LiveFrontends,
    RankedFrontends, ReportFrontend,
};

use super::{FakeMetadata, Inner, handler};

#[derive(Default)]
pub(super) struct Frontends {
    is_enabled: AtomicBool,
    live: Mutex<BTreeMap<u64, LiveFrontend>>,
    working: Mutex<BTreeSet<u64>>,
    ranks: Mutex<Option<u32>>,
    last_load: AtomicU64,
    members: Mutex<Vec<String>>,
    /// By feature, once a test has asked for them.
    outcomes: Mutex<Option<BTreeMap<String, Outcomes>>>,
}

impl FakeMetadata {
    pub fn list_frontends(&self) {
        self.inner.frontends.is_enabled.store(true, Ordering::SeqCst);
    }

    /// Lists frontends, and answers their reports with a number of ranks.
    pub fn rank_frontends(&self, ranks: u32) {
        self.list_frontends();
        *self.inner.frontends.ranks.lock().unwrap() = Some(ranks);
    }

    /// Returns the sums of the reports since the last call. The first call enables the reports.
    pub fn take_outcomes(&self) -> BTreeMap<String, Outcomes> {
        self.inner.frontends.outcomes.lock().unwrap().replace(BTreeMap::new()).unwrap_or_default()
    }

    /// Sets the addresses of the metadata nodes in the replies to reports.
    pub fn set_members(&self, members: &[&str]) {
        *self.inner.frontends.members.lock().unwrap() = members.iter().map(ToString::to_string).collect();
    }

    pub fn last_load(&self) -> u64 {
        self.inner.frontends.last_load.load(Ordering::SeqCst)
    }
}

impl Inner {
    fn report_frontend(&self, report: &ReportFrontend) -> Result<FrontendReported, Problem> {
        let brokers = report.broker.as_ref().map(|broker| self.frontends.announce(report.process, broker));
        let others_work = match &report.health {
            Some(health) => Some(self.report_health(report, health.works)?),
            None => None,
        };
        let feature_level = self.changed_status().feature_level;
        let members = self.frontends.members.lock().unwrap().clone();
        Ok(FrontendReported { others_work, brokers, feature_level, members, ..FrontendReported::default() })
    }

    /// Returns whether another frontend works.
    fn report_health(&self, report: &ReportFrontend, works: bool) -> Result<bool, Problem> {
        // A frontend whose outcomes are counted must not withdraw.
        if let Some(sums) = &mut *self.frontends.outcomes.lock().unwrap() {
            for (feature, outcomes) in report.outcomes.iter().flat_map(|reported| &reported.features) {
                sums.entry(feature.clone()).or_default().add(outcomes);
            }
            return Ok(false);
        }
        if !self.frontends.is_enabled.load(Ordering::SeqCst) {
            return Ok(true);
        }

        self.check_quorum()?;
        let mut working = self.frontends.working.lock().unwrap();
        working.remove(&report.process);
        let others_work = !working.is_empty();
        working.extend(works.then_some(report.process));
        Ok(others_work)
    }
}

impl Frontends {
    fn announce(&self, process: u64, broker: &BrokerState) -> RankedFrontends {
        let BrokerState { address, zone, leaving, load, .. } = broker.clone();
        self.last_load.store(load.unwrap(), Ordering::SeqCst);

        let mut live = self.live.lock().unwrap();
        if leaving {
            live.remove(&process);
        } else if self.is_enabled.load(Ordering::SeqCst) {
            live.insert(process, LiveFrontend { address, zone });
        }

        let mut frontends: Vec<LiveFrontend> = live.values().cloned().collect();
        frontends.sort();
        RankedFrontends {
            live: LiveFrontends { frontends, complete: true },
            ranks: *self.ranks.lock().unwrap(),
        }
    }
}

pub(super) fn routes(router: Router, inner: &Arc<Inner>) -> Router {
    router
        .unary(handler(inner, Inner::report_frontend))
        .unary(handler(inner, |_: &Inner, _: &ExchangeNotices| Ok(FrontendNotices { notices: Vec::new() })))
}
