//! Finds the outages of a frontend and their ends, and logs one line for each.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use carnax_core::error_code::ErrorCode;
use carnax_core::metadata::ReportHealth;
use carnax_core::problem::Problem;
use carnax_platform::rpc::CallError;
use tokio::time::{Instant, sleep, timeout};

use super::{NodesOutage, ObservedStore, Status};
use crate::config::{CallSettings, Role};
use crate::deliberate_bugs::DeliberateBug;
use crate::http::Api;
use crate::metadata_client::{Backoff, is_node_error};

/// Time between two reports to the metadata leader.
const REPORT_INTERVAL: Duration = Duration::from_secs(1);
/// Delay after a failed report, which has had its own retries.
const RETRY_DELAY: Duration = Duration::from_millis(100);

#[derive(Debug)]
pub(crate) struct Monitor {
    pub(crate) api: Arc<Api>,
    pub(crate) store: Arc<ObservedStore>,
    pub(crate) serves_kafka: bool,
}

impl Monitor {
    /// Runs until it is dropped.
    pub(crate) async fn run(self) {
        tokio::join!(self.watch_nodes(), self.watch_store());
    }

    async fn watch_store(&self) {
        loop {
            let outage = self.store.check_when_suspect().await.err().map(|reason| {
                outage(ErrorCode::ObjectStoreUnavailable, &format!("object store unreachable: {reason}"))
            });
            self.api.metrics.health.store_unreachable.set(outage.is_some().into());
            let before = self.api.health.update(|status| status.store.clone_from(&outage));
            match (before.store, outage) {
                (None, Some(problem)) => tracing::warn!(reason = problem.detail, "lost the object store"),
                (Some(_), None) => tracing::info!("reached the object store again"),
                _ => {}
            }
        }
    }

    async fn watch_nodes(&self) {
        let Api { health, settings, .. } = &*self.api;
        let process = self.api.entropy.next_u64();
        let may_withdraw = !settings.deliberate_bugs.makes(DeliberateBug::StayBrokerWhenCutOff);
        loop {
            let works = settings.roles.contains(&Role::Serve)
                && !self.api.draining.is_cancelled()
                && health.get(Status::store_lost).is_none();
            let report = ReportHealth { process, works, serves_kafka: self.serves_kafka };
            let (others_work, outage) = match self.report(report).await {
                Ok(others_work) => (others_work, None),
                Err(outage) => (None, Some(outage)),
            };
            self.api.metrics.health.leader_unreachable.set(outage.is_some().into());
            let before = health.update(|status| {
                status.nodes.clone_from(&outage);
                status.others_work = may_withdraw && others_work.unwrap_or(status.others_work);
            });
            match (before.nodes, &outage) {
                (None, Some(NodesOutage { problem, .. })) => {
                    tracing::warn!(reason = problem.detail, "lost the metadata leader");
                }
                (Some(_), None) => tracing::info!("reached the metadata leader again"),
                _ => {}
            }
            if outage.is_some() {
                // Long polls get no commits now. Their next query reports the outage.
                self.api.fetch.feed.wake_all();
                sleep(RETRY_DELAY).await;
            } else {
                let _ = timeout(REPORT_INTERVAL, health.changes().changed()).await;
            }
        }
    }

    /// Sends a report, with retries for as long as those of a client's request. Returns whether another frontend works,
    /// if that is known.
    async fn report(&self, report: ReportHealth) -> Result<Option<bool>, NodesOutage> {
        let CallSettings { deadline, try_timeout, .. } = self.api.settings.calls;
        let mut end = Instant::now() + deadline;
        let mut backoff = Backoff::new(self.api.settings.metadata.len());
        let mut is_first_attempt = true;
        let mut refusal = None;
        let mut silent = BTreeMap::new();
        loop {
            let timeout = end.duration_since(Instant::now()).min(try_timeout);
            match self.api.client.try_command(report.clone(), timeout).await {
                Ok(reported) => return Ok(reported.others_work),
                Err(CallError::Refused(problem)) if is_node_error(problem.code) => refusal = Some(problem),
                // The node has an earlier version, and cannot say that this frontend is the last one.
                Err(CallError::Refused(_)) => return Ok(Some(true)),
                Err(CallError::NotSent { address, reason } | CallError::NoAnswer { address, reason, .. }) => {
                    silent.insert(address, reason);
                }
            }
            // If one attempt has taken all the time, this process was paused, and the nodes had no chance to answer.
            if std::mem::take(&mut is_first_attempt) && Instant::now() >= end {
                end = Instant::now() + deadline;
            }
            if !backoff.wait_until(end).await {
                return Err(NodesOutage::new(refusal.as_ref(), &silent));
            }
        }
    }
}

impl NodesOutage {
    /// An outage with the last refusal of any node, and the reasons why others did not answer, by address.
    fn new(refusal: Option<&Problem>, silent: &BTreeMap<String, String>) -> Self {
        let mut detail = match refusal {
            Some(refusal) => format!("no metadata leader reachable: {}", refusal.detail),
            None => "no metadata node reachable".to_owned(),
        };
        detail.extend(silent.iter().map(|(address, reason)| format!("; {address}: {reason}")));
        Self { problem: outage(ErrorCode::NoQuorum, &detail), is_silent: refusal.is_none() }
    }
}

fn outage(code: ErrorCode, detail: &str) -> Problem {
    Problem::new(code, detail).with(|facts| facts.retry_after_seconds = Some(1))
}
