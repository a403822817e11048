//! Finds the outages of a frontend and their ends, and logs one line for each.
//!
//! Design: `docs/dev/design/withdrawal.md`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use carnax_core::error_code::ErrorCode;
use carnax_core::problem::{Problem, Reason};
use carnax_core::time::Timestamp;
use carnax_frontend_base::config::{CallSettings, Role};
use carnax_frontend_base::deliberate_bugs::DeliberateBug;
use carnax_frontend_base::health::{NodesOutage, ObservedStore, Status};
use carnax_frontend_base::metadata_client::is_node_error;
use carnax_frontend_services::Services;
use carnax_platform::log_repeated;
use carnax_platform::rpc::CallError;
use carnax_rpc::concern::{ClockOffset, ReportClockOffset};
use carnax_rpc::outcome::FrontendOutcomes;
use carnax_rpc::{DescribeCluster, FrontendHealth, ReportFrontend, is_empty_node, level};
use futures::StreamExt;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

/// Time between two reports to the metadata leader.
const REPORT_INTERVAL: Duration = Duration::from_secs(1);
/// Time between two comparisons of the bucket with the cluster, until one succeeds.
const BUCKET_INTERVAL: Duration = Duration::from_secs(2);
/// Delay after a failed report, which has had its own retries.
const RETRY_DELAY: Duration = Duration::from_millis(100);

#[derive(Debug)]
pub(crate) struct Monitor {
    pub(crate) services: Arc<Services>,
    pub(crate) store: Arc<ObservedStore>,
    pub(crate) feed_openings: watch::Receiver<()>,
    pub(crate) serves_kafka: bool,
    /// The level of the cluster according to the last report; 0 while it is unknown.
    pub(crate) feature_level: watch::Sender<u32>,
}

impl Monitor {
    /// Runs until it is dropped.
    pub(crate) async fn run(self) {
        tokio::join!(
            self.watch_nodes(),
            self.watch_store(),
            self.watch_bucket(),
            self.watch_relay(),
            self.send_batches()
        );
    }

    /// A frontend without a monitor, such as a Lambda function, has one request at a time and sends no batches.
    async fn send_batches(&self) {
        // The channel never closes, because `self` holds the sender.
        let _ =
            self.feature_level.subscribe().wait_for(|level| *level >= level::REPEAT_CALLS).await.map(drop);
        self.services.client.send_batches().await;
    }

    async fn watch_relay(&self) {
        loop {
            sleep(REPORT_INTERVAL).await;
            if let Some(error) = self.services.client.check_relay().await {
                log_repeated!(warn, %error, "metadata leader unreachable, relaying commands through another node");
            }
        }
    }

    /// Reports a wrong bucket before the first write does, and notices when it has become the right one. Each new
    /// leader may have been given a copy.
    async fn watch_bucket(&self) {
        let bucket = &self.services.accept.context.bucket;
        let mut openings = self.feed_openings.clone();
        loop {
            while bucket.compare().await.is_err() {
                sleep(BUCKET_INTERVAL).await;
            }

            tokio::select! {
                biased;
                _ = self.services.health.when(|status| status.wrong_bucket.as_ref()) => {}
                _ = openings.changed() => {
                    if bucket.check_mark().await.is_err() {
                        openings.mark_changed();
                        sleep(BUCKET_INTERVAL).await;
                    }
                }
            }
        }
    }

    async fn watch_store(&self) {
        loop {
            let outage = self.store.check_when_suspect(&*self.services.entropy).await.err().map(|reason| {
                outage(ErrorCode::ObjectStoreUnavailable, &format!("object store unusable: {reason}"))
            });
            self.services.metrics.health.store_unreachable.set(outage.is_some().into());
            let before = self.services.health.update(|status| status.store.clone_from(&outage));
            match (before.store, outage) {
                (None, Some(problem)) => tracing::warn!(reason = problem.detail, "lost the object store"),
                (Some(_), None) => tracing::info!("reached the object store again"),
                _ => {}
            }
        }
    }

    async fn watch_nodes(&self) {
        let Services { health, settings, .. } = &*self.services;
        let process = self.services.entropy.next_u64();
        let may_withdraw = !settings.deliberate_bugs.makes(DeliberateBug::StayBrokerWhenCutOff);
        loop {
            let store_outage = health.get(Status::store_lost).map(|problem| problem.detail);
            let works = settings.roles.contains(&Role::Serve)
                && !self.services.draining.is_cancelled()
                && store_outage.is_none();
            let own = FrontendHealth { works, serves_kafka: self.serves_kafka };
            let outcomes =
                FrontendOutcomes { frontend: self.name(), features: health.requests.take(), store_outage };
            let report =
                ReportFrontend { process, health: Some(own), broker: None, outcomes: Some(outcomes) };

            let (others_work, outage) = tokio::select! {
                biased;
                others_work = self.report(report) => (others_work, None),
                outage = self.outage_at_deadline() => (None, Some(outage)),
            };
            self.services.metrics.health.leader_unreachable.set(outage.is_some().into());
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
                self.services.fetch.feed.wake_all();
            } else {
                let _ = timeout(REPORT_INTERVAL, health.changes().changed()).await;
            }
        }
    }

    /// Sends a report until it is answered. Returns whether another frontend works, if that is known.
    async fn report(&self, report: ReportFrontend) -> Option<bool> {
        loop {
            let sent = self.services.clock.wall();
            match self.services.client.report(report.clone()).await.map_err(Problem::from) {
                Ok(reported) => {
                    self.set_fenced(None);
                    self.feature_level.send_replace(reported.feature_level.unwrap_or(0));
                    self.set_requests_fail(reported.requests_fail);
                    if let Some(time) = reported.time {
                        Box::pin(self.check_clock(sent, time)).await;
                    }
                    return reported.others_work;
                }
                Err(problem) if problem.reason() == Some(Reason::ClusterFenced) => {
                    self.set_fenced(Some(&problem));
                    return None;
                }
                // The leader has answered. The next report asks for the level again.
                Err(_) if self.services.health.get(Status::below_floor).is_some() => return None,
                Err(problem) if is_node_error(problem.code) => sleep(RETRY_DELAY).await,
                // A refusal does not say that this frontend is the last one.
                Err(_) => return Some(true),
            }
        }
    }

    /// Tells the leader if the wall clock differs from the `time` in its reply. The next report repeats a lost call.
    async fn check_clock(&self, sent: Timestamp, time: Timestamp) {
        let Services { accept, client, clock, .. } = &*self.services;
        accept.context.log_clock.catch_up(time, &**clock);
        if let Some(offset) = ClockOffset::between(sent..=clock.wall(), time..=time) {
            log_repeated!(warn, ahead_ms = offset.ahead_ms, "clock differs from the time of the cluster");
            let report = ReportClockOffset { frontend: self.name(), offset };
            let _ = timeout(REPORT_INTERVAL, client.idempotent_command(report)).await;
        }
    }

    /// The name of this frontend in concerns. Many frontends listen on the same wildcard address.
    fn name(&self) -> String {
        let name = &self.services.accept.context.name;
        let advertised = self.services.settings.kafka.kafka_advertise.as_ref();
        advertised.map_or_else(|| name.clone(), |broker| format!("{name} (broker {broker})"))
    }

    fn set_requests_fail(&self, requests_fail: bool) {
        let before = self.services.health.update(|status| status.requests_fail = requests_fail);
        if requests_fail && !before.requests_fail {
            tracing::warn!("requests of clients fail or stall, see `carnax cluster status`");
        } else if before.requests_fail && !requests_fail {
            tracing::info!("requests of clients no longer fail or stall");
        }
    }

    fn set_fenced(&self, refusal: Option<&Problem>) {
        let before = self.services.health.update(|status| status.fenced = refusal.cloned());
        match (before.fenced, refusal) {
            (None, Some(_)) => {
                tracing::warn!("cluster is fenced, sending all clients away");
                self.services.fetch.feed.wake_all();
            }
            (Some(_), None) => tracing::info!("cluster is no longer fenced"),
            _ => {}
        }
    }

    /// Waits as long as a client's request would, and describes the outage by what each node answers at the end.
    async fn outage_at_deadline(&self) -> NodesOutage {
        let CallSettings { deadline, try_timeout, .. } = self.services.settings.calls;
        sleep(deadline.saturating_sub(try_timeout)).await;
        // The second wait starts only now, so that the report has time to succeed after a pause of this process.
        let answers = self.services.client.query_all(&DescribeCluster {}).collect::<BTreeMap<_, _>>();
        let (answers, ()) = tokio::join!(answers, sleep(try_timeout));
        let is_silent = answers.values().all(Result::is_err);
        let mut detail = format!("no metadata {} reachable", if is_silent { "node" } else { "leader" });
        // Empty nodes ask each other, so one of them has the cause and the remedy for all.
        let of_empty_node = answers.values().find_map(|answer| match answer {
            Err(CallError::Refused(problem)) if is_silent && is_empty_node(problem) => Some(problem),
            _ => None,
        });
        if let Some(problem) = of_empty_node {
            detail = format!("no metadata node serves: {}", problem.detail);
        }
        for (address, answer) in answers {
            let state = match answer.map(|status| status.leader) {
                Ok(Some(leader)) => format!("reports node {leader} as the leader"),
                Ok(None) => "runs without a leader".to_owned(),
                Err(CallError::NotSent { reason, .. } | CallError::NoAnswer { reason, .. }) => reason,
                Err(CallError::Refused(problem)) if is_empty_node(&problem) => {
                    "has an empty folder".to_owned()
                }
                Err(CallError::Refused(problem)) => problem.to_string(),
            };
            detail.push_str(&format!("; {address}: {state}"));
        }
        NodesOutage { problem: outage(ErrorCode::NoQuorum, &detail), is_silent }
    }
}

fn outage(code: ErrorCode, detail: &str) -> Problem {
    Problem::new(code, detail).with(|facts| facts.retry_after_seconds = Some(1))
}
