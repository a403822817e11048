//! The commands of `carnax-metadata-node` that operators run. After a promotion or a restore, they start its cluster at once.

use std::cell::RefCell;
use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use carnax_metadata_node::standby::{self, FollowSettings, PromoteSettings, Standby, StandbyError, Status};
use carnax_metadata_node::{
    Disk, MemoryNodeDisk, RestoreComponents, RestoreError, RestoreOptions, RestoreSettings, Restored,
    restore_with,
};
use carnax_object_store::FaultRates;
use carnax_platform::browser::AllowedHosts;
use carnax_platform::network::Network;
use tokio_util::sync::CancellationToken;

use super::Operators;
use super::history::{Fence, Origin};
use super::site::Site;
use super::store::Swaps;
use crate::hosts::HostResult;
use crate::scenario::BACKUP_INTERVAL_MS;
use crate::world::{START, SeededEntropy, SimulatedClock, SimulatedNetwork, now};

/// The default of `standby promote --offset-margin`.
const FORCED_OFFSET_MARGIN: u32 = 1_000_000_000;
const PROMOTION_TIMEOUT: Duration = Duration::from_secs(8);
const FOLLOW_INTERVAL: Duration = Duration::from_millis(400);
/// The time in which running nodes follow `standby fence`: some heartbeats, which may fail.
const FENCE_DELAY: Duration = Duration::from_secs(3);
const FIRST_FOLLOWER_PORT: u16 = 7_200;

/// The machine of one operator.
#[derive(Debug, Default)]
pub(super) struct Terminal {
    pub(super) swaps: Arc<Swaps>,
    /// A command that has failed is repeated with the same folder.
    promotion_folder: RefCell<MemoryNodeDisk>,
    restore_folder: RefCell<MemoryNodeDisk>,
}

impl Terminal {
    pub(super) fn new(slow_document: Option<&'static str>) -> Self {
        Self { swaps: Arc::new(Swaps::new(slow_document)), ..Self::default() }
    }
}

impl Operators {
    pub(super) async fn promote(&self, terminal: &Terminal, force: bool) -> Result<(), StandbyError> {
        let site = self.standby();
        let settings = PromoteSettings {
            node_listen: site.address(0),
            node_advertise: None,
            voters: None,
            timeout: PROMOTION_TIMEOUT,
            force,
            offset_margin: FORCED_OFFSET_MARGIN,
            discard_tail: false,
            skip_missing: false,
            drop_inconsistent: false,
        };
        let disk = Disk::Memory(Box::new(terminal.promotion_folder.borrow().clone()));
        let (own, primary) = self.buckets(terminal);

        self.has_failed_promotion.set(true);
        let result = Box::pin(standby::promote(&settings, &own, Some(&primary), disk)).await;
        let report = self.note("promotions", result)?;
        self.has_promoted.set(true);
        if report.promotion.is_some_and(|promotion| promotion.planned) {
            self.recorder.count("planned promotions");
            self.record_fence(Duration::ZERO);
        }

        self.start_cluster(site, terminal.promotion_folder.take(), &report).await;
        site.start_frontend();
        Ok(())
    }

    pub(super) async fn cancel(&self, terminal: &Terminal, force: bool) -> Result<(), StandbyError> {
        let (own, primary) = self.buckets(terminal);
        self.note("cancellations", Box::pin(standby::cancel(&own, &primary, force)).await).map(drop)
    }

    pub(super) async fn fence(&self, terminal: &Terminal) -> Result<(), StandbyError> {
        let (own, primary) = self.buckets(terminal);
        self.note("fences", Box::pin(standby::fence(&own, &primary)).await)?;
        self.record_fence(if self.primary().nodes_run.get() { FENCE_DELAY } else { Duration::ZERO });
        Ok(())
    }

    /// The frontend of the site continues by itself.
    pub(super) async fn restore(
        &self,
        terminal: &Terminal,
        site: &Site,
        force: bool,
    ) -> Result<(), RestoreError> {
        let bucket = self.bucket(site, terminal);
        let settings = RestoreSettings {
            settle_ms: 2 * BACKUP_INTERVAL_MS,
            ..RestoreSettings::new(bucket.url, "unused".into(), site.address(0))
        };
        let options = RestoreOptions { force, ..RestoreOptions::default() };
        let components = RestoreComponents {
            clock: Arc::new(SimulatedClock::default()),
            entropy: Arc::new(SeededEntropy::new(self.next_seed())),
            object_store: bucket.store,
            disk: Disk::Memory(Box::new(terminal.restore_folder.borrow().clone())),
        };

        let result =
            Box::pin(restore_with(&settings, options, &components, Arc::new(SimulatedNetwork))).await;
        self.has_failed_restore.set(result.is_err());
        let report = self.note("restores", result)?;
        self.start_cluster(site, terminal.restore_folder.take(), &report).await;
        Ok(())
    }

    pub(super) async fn status(&self) -> Result<Status, StandbyError> {
        standby::status(&self.buckets(&Terminal::default()).0).await
    }

    /// Replaces the follower.
    pub(super) async fn follow(&self, discard_tail: bool) -> HostResult {
        self.stop_follower();
        self.followers.set(self.followers.get() + 1);
        let address = format!("0.0.0.0:{}", FIRST_FOLLOWER_PORT + self.followers.get());
        let listener = SimulatedNetwork.listen(&address).await?;

        let settings = FollowSettings {
            interval: FOLLOW_INTERVAL,
            discard_tail,
            report: false,
            hosts: AllowedHosts::default(),
        };
        let (own, primary) = self.buckets(&Terminal::default());
        let follower = tokio::task::spawn_local(async move {
            Box::pin(standby::follow(&settings, &own, &primary, listener, CancellationToken::new())).await
        });
        self.follower.replace(Some(follower));
        Ok(())
    }

    pub(super) fn stop_follower(&self) {
        if let Some(follower) = self.follower.take() {
            follower.abort();
        }
    }

    /// Starts the first node with its new folder, and the others with empty ones.
    async fn start_cluster(&self, site: &Site, folder: MemoryNodeDisk, report: &Restored) {
        let origin = origin(report);
        self.recorder.lock().origins.insert(report.cluster, origin);
        site.stop_nodes().await;

        // No other restore may open the fence of a primary.
        if origin.gives_up_successor || site.name == self.standby().name {
            self.recorder.lock().end_fences(site.name, now());
        }

        site.cluster.set(Some(report.cluster));
        site.set_folder(0, folder);
        (1..site.nodes.len()).for_each(|index| site.set_folder(index, MemoryNodeDisk::default()));
        site.start_nodes();
    }

    fn record_fence(&self, delay: Duration) {
        self.recorder.lock().fences.push(Fence {
            site: self.primary().name,
            from: now() + delay,
            until: None,
        });
    }

    fn buckets(&self, terminal: &Terminal) -> (Standby, standby::Bucket) {
        let own = Standby {
            bucket: self.bucket(self.standby(), terminal),
            clock: Arc::new(SimulatedClock::default()),
            entropy: Arc::new(SeededEntropy::new(self.next_seed())),
        };
        (own, self.bucket(self.primary(), terminal))
    }

    /// A command ends at its first failed request, so it gets fewer faults than a server.
    fn bucket(&self, site: &Site, terminal: &Terminal) -> standby::Bucket {
        let of_servers = self.plan.store_faults;
        let faults = FaultRates {
            before_per_mille: of_servers.before_per_mille / 8,
            lost_per_mille: of_servers.lost_per_mille / 4,
            after_per_mille: of_servers.after_per_mille / 4,
            ..of_servers
        };

        let bucket = site.bucket();
        let store = bucket.client(self.next_seed(), faults, Arc::clone(&terminal.swaps));
        standby::Bucket { store, url: bucket.url.clone() }
    }

    fn note<T: Debug, E: Debug>(&self, event: &str, result: Result<T, E>) -> Result<T, E> {
        tracing::info!(event, ?result, now = ?now(), "command ended");
        self.recorder.count(&if result.is_ok() { event.to_owned() } else { format!("{event} refused") });
        result
    }
}

fn origin(report: &Restored) -> Origin {
    let loses_from = match report.promotion {
        Some(promotion) if promotion.planned => None,
        Some(promotion) => Some(promotion.moment),
        None => Some(report.last_archived_log_time),
    };
    Origin {
        parent: report.former_cluster,
        loses_from: loses_from.map(|time| time.since(START)),
        gives_up_successor: report.successor.as_ref().is_some_and(|successor| successor.is_given_up),
    }
}
