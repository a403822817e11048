//! Announces this frontend to the metadata leader, and knows the others.
//!
//! Design: `docs/dev/design/kafka-brokers.md`.

pub(crate) mod leaders;
pub(crate) mod list;
mod load;

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use carnax_core::limits::ANNOUNCE_INTERVAL;
use carnax_frontend_base::health::{Health, Status};
use carnax_frontend_base::metadata_client::MetadataClient;
use carnax_frontend_services::Services;
use carnax_rpc::{BrokerState, LiveFrontend, ReportFrontend, WatchBrokers};
use futures::{StreamExt, TryFutureExt};
use tokio::sync::{Notify, watch};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use self::list::{BrokerList, KnownFrontends};
use self::load::LoadMeter;
use super::broker::AdvertisedAddress;

/// Timeout of an announcement.
const ANNOUNCE_TIMEOUT: Duration = Duration::from_secs(2);
/// The least time between two announcements that changes cause. All frontends make one after each change.
const CHANGE_INTERVAL: Duration = Duration::from_millis(200);
/// Timeout of the last announcement of a frontend that knows no others.
const LAST_ANNOUNCE_TIMEOUT: Duration = Duration::from_millis(500);
/// How long a connection lasts while the frontend is withdrawn because of the object store. Meanwhile, the client can ask
/// for the other brokers, and they learn of the withdrawal.
const WITHDRAWN_CONNECTION_TIME: Duration = ANNOUNCE_INTERVAL;

/// The brokers as this frontend describes them.
#[derive(Debug)]
pub(crate) struct Brokers {
    own: LiveFrontend,
    node_id: i32,
    /// A random number for the process.
    process: u64,
    health: Health,
    known: Mutex<KnownFrontends>,
    /// `None` until the first announcement has succeeded or failed.
    list: watch::Sender<Option<Arc<BrokerList>>>,
}

impl Brokers {
    /// An empty zone is none: deployments take it from labels that may be missing.
    pub(crate) fn new(
        address: &AdvertisedAddress,
        zone: Option<String>,
        process: u64,
        health: Health,
    ) -> Self {
        let zone = zone.filter(|zone| !zone.is_empty());
        Self {
            own: LiveFrontend { address: address.to_string(), zone },
            node_id: address.node_id(),
            process,
            health,
            known: Mutex::default(),
            list: watch::Sender::new(None),
        }
    }

    /// One broker at an address that all frontends share. It needs no announcements.
    pub(crate) fn single(address: &AdvertisedAddress, health: Health) -> Self {
        let brokers = Self::new(address, None, 0, health);
        brokers.list.send_replace(Some(brokers.only_own()));
        brokers
    }

    /// The current brokers. At the start, waits for the first announcement: a client that learned only this frontend
    /// would send it the records of all partitions.
    pub(crate) async fn get(&self) -> Arc<BrokerList> {
        let mut list = self.list.subscribe();
        let known = list.wait_for(Option::is_some).await.ok().and_then(|list| list.clone());
        known.unwrap_or_else(|| self.only_own())
    }

    /// The current brokers, if they are known.
    pub(crate) fn current(&self) -> Option<Arc<BrokerList>> {
        self.list.borrow().clone()
    }

    fn only_own(&self) -> Arc<BrokerList> {
        Arc::new(BrokerList::new(&self.own, false, Vec::new(), None))
    }

    pub(crate) fn zone(&self) -> Option<&str> {
        self.own.zone.as_deref()
    }

    pub(crate) fn node_id(&self) -> i32 {
        self.node_id
    }

    /// Waits until a connection must be closed, so that its client moves to another frontend. An error code would not
    /// move a client that reaches this frontend through a load balancer.
    pub(crate) async fn dismissed(&self) {
        loop {
            self.health.when(Status::withdrawn).await;
            // Without a metadata leader, behind a fence or below the floor, the frontend can describe neither topics nor the current brokers.
            let is_useless =
                self.health.when(|status| status.leader_lost().or(status.fenced()).or(status.below_floor()));
            let _ = timeout(WITHDRAWN_CONNECTION_TIME, is_useless).await;
            if self.health.get(Status::withdrawn).is_some() {
                return;
            }
        }
    }

    /// Repeats the announcement until `leaving` is cancelled. A withdrawn frontend is not listed.
    pub(crate) async fn run(&self, services: &Services, leaving: &CancellationToken) {
        let changed = Notify::new();
        let announce = async {
            let mut meter = LoadMeter::default();
            while !leaving.is_cancelled() {
                let mut health = self.health.changes();
                let is_withdrawn = self.health.get(Status::withdrawn).is_some();
                self.announce(&services.client, is_withdrawn, meter.read(services)).await;
                tokio::select! {
                    _ = health.changed() => {}
                    () = changed.notified() => {}
                    () = sleep(ANNOUNCE_INTERVAL) => {}
                    () = leaving.cancelled() => {}
                }
            }
        };
        tokio::select! {
            biased;
            () = announce => {}
            () = self.watch(&services.client, &changed) => {}
        }
    }

    /// Keeps a stream to the metadata leader open, by which it notices the end of this process and reports that of others.
    /// Never returns.
    async fn watch(&self, client: &MetadataClient, changed: &Notify) {
        // The first announcement finds the leader.
        self.get().await;
        loop {
            let request = WatchBrokers { process: self.process };
            let opened =
                client.try_at_leader(|node| async move { node.stream(request, ANNOUNCE_TIMEOUT).await });
            let Ok(mut changes) = opened.await else {
                sleep(ANNOUNCE_INTERVAL).await;
                continue;
            };
            let mut is_open = true;
            while is_open {
                is_open = matches!(changes.next().await, Some(Ok(_)));
                // If the connection was lost, the leader may have removed this process.
                changed.notify_one();
                sleep(CHANGE_INTERVAL).await;
            }
        }
    }

    /// Tells the metadata leader that this frontend stops. Returns whether its clients have to use another address.
    pub(crate) async fn leave(&self, client: &MetadataClient) -> bool {
        // Even a frontend that seems to be the last one asks: in a rolling restart, another one has just started.
        let has_others = self.list.borrow().as_ref().is_some_and(|list| list.has_others());
        let wait = if has_others { ANNOUNCE_TIMEOUT } else { LAST_ANNOUNCE_TIMEOUT };
        let _ = timeout(wait, self.announce(client, true, 0)).await;
        self.list.borrow().as_ref().is_some_and(|list| !list.has_node(self.node_id))
    }

    async fn announce(&self, client: &MetadataClient, is_leaving: bool, load: u64) {
        let LiveFrontend { address, zone } = self.own.clone();
        let ranks = self.current().and_then(|list| list.ranks());
        let broker = Some(BrokerState { address, zone, leaving: is_leaving, load: Some(load), ranks });
        let report = ReportFrontend { process: self.process, health: None, broker, outcomes: None };
        let report = client.idempotent_command(report);
        let reply = timeout(ANNOUNCE_TIMEOUT, report.map_ok(|reported| reported.brokers)).await;
        // Behind a load balancer, the address stays with the other processes.
        let is_own = |other: &LiveFrontend| other.address == self.own.address;
        let is_leaving =
            is_leaving && !matches!(&reply, Ok(Ok(Some(report))) if report.live.frontends.iter().any(is_own));
        let (frontends, ranks) = match reply {
            Ok(Ok(Some(report))) => self.known.lock().unwrap_or_else(PoisonError::into_inner).update(report),
            failed => {
                tracing::debug!(?failed, "failed to announce frontend to the metadata leader");
                if self.list.borrow().is_none() {
                    self.list.send_replace(Some(self.only_own()));
                }
                return;
            }
        };
        self.list.send_replace(Some(Arc::new(BrokerList::new(&self.own, is_leaving, frontends, ranks))));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_empty_zone_is_none() {
        let address = "frontend-1:9092".parse().unwrap();
        let zone = |name: &str| {
            Brokers::new(&address, Some(name.to_owned()), 1, Health::default()).zone().map(str::to_owned)
        };
        assert_eq!(zone(""), None);
        assert_eq!(zone("a"), Some("a".to_owned()));
    }
}
