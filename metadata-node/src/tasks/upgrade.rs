//! The leader raises the feature level: to the floor at once, and to that of its build after a wait. Each node logs why its
//! version keeps it from serving.
//!
//! Design: `docs/dev/design/feature-levels.md`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use carnax_core::id::NodeId;
use carnax_core::problem::Problem;
use carnax_metadata_raft::Member;
use carnax_metadata_state::FeatureLevel;
use carnax_platform::log_repeated;
use carnax_platform::network::Network;
use carnax_platform::rpc::{Channel, ChannelSettings};
use carnax_rpc::ClusterStatus;
use futures::future::join_all;
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;

use crate::handle::{DEADLINE, Handle};
use crate::local::upgrade::{Phase, ShareUpgradeWait, WaitShared};

const PERIOD: Duration = Duration::from_secs(1);
const CALL_TIMEOUT: Duration = Duration::from_secs(2);
/// An election and a raise take less, and so does the replay of most logs.
const LOG_AFTER: Duration = ClusterStatus::SILENCE_MAX;

struct Upgrade {
    handle: Handle,
    network: Arc<dyn Network>,
    /// By address.
    channels: BTreeMap<String, Channel>,
    logged: Option<Phase>,
    /// Since when its version keeps this node from serving.
    idle_since: Option<Instant>,
}

/// Runs until `shutdown`.
pub(crate) async fn run(handle: Handle, network: Arc<dyn Network>, shutdown: CancellationToken) {
    let mut leadership = handle.raft().watch_leadership();
    let mut upgrade = Upgrade { handle, network, channels: BTreeMap::new(), logged: None, idle_since: None };
    let work = async {
        loop {
            let leads = leadership.borrow_and_update().leads;
            if leads && let Err(problem) = upgrade.lead().await {
                log_repeated!(info, %problem, "failed to raise the feature level, retrying");
            }
            upgrade.log_floor();

            if let Ok(Err(_)) = timeout(PERIOD, leadership.changed()).await {
                return;
            }
        }
    };
    shutdown.run_until_cancelled(work).await;
}

impl Upgrade {
    async fn lead(&mut self) -> Result<(), Problem> {
        if !self.handle.has_floor() {
            self.handle.raise_to_floor().await?;
        }
        if self.handle.is_level_behind() {
            // A new leader may not have applied the raise yet, and a deposed one must not count.
            self.handle.raft().linearizable(DEADLINE).await?;
        }
        if !self.handle.is_level_behind() {
            self.channels.clear();
            return Ok(());
        }

        let replies = self.share_wait().await;
        let phase = self.handle.review_upgrade(&replies);
        if phase == Phase::Due {
            return self.handle.raise_level(FeatureLevel::CURRENT).await;
        }

        if !self.logged.as_ref().is_some_and(|logged| logged.is_like(&phase)) {
            tracing::info!(status = %phase, "waiting to raise the feature level");
            self.logged = Some(phase);
        }
        Ok(())
    }

    /// Omits the nodes that do not answer.
    async fn share_wait(&mut self) -> BTreeMap<NodeId, WaitShared> {
        let now = self.handle.stamper().own_clocks().monotonic;
        let request = ShareUpgradeWait { waited: self.handle.upgrade_wait().waited(now) };

        let mut before = std::mem::take(&mut self.channels);
        let mut calls = Vec::new();
        for Member { node, address, .. } in self.handle.upgraded_peers() {
            let connect =
                || Channel::new(Arc::clone(&self.network), &address, &ChannelSettings::default()).ok();
            let Some(channel) = before.remove(&address).or_else(connect) else { continue };
            self.channels.insert(address, channel.clone());
            let channel = channel.addressed_to(&self.handle.name_of(node));
            calls.push(async move { Some((node, channel.call(request, CALL_TIMEOUT).await.ok()?)) });
        }
        join_all(calls).await.into_iter().flatten().collect()
    }

    fn log_floor(&mut self) {
        let Some(concern) = self.handle.floor_concern() else {
            self.idle_since = None;
            return;
        };
        if self.idle_since.get_or_insert_with(Instant::now).elapsed() > LOG_AFTER {
            log_repeated!(
                error,
                reason = concern.sentence(true, true),
                "not serving until the cluster is upgraded"
            );
        }
    }
}
