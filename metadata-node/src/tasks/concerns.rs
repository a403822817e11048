//! The leader checks for overdue work, and asks its followers what only they know. It never uses the log, and the object
//! store only while that gets other requests.
//!
//! Design: `docs/dev/design/concerns.md`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use carnax_core::id::{LogIndex, NodeId};
use carnax_metadata_state::is_time_known;
use carnax_platform::network::Network;
use carnax_platform::rpc::{Channel, ChannelSettings};
use carnax_rpc::concern::{ClockOffset, DescribeNodeHealth, NodeHealth};
use carnax_rpc::{ClusterStatus, NodeStatus};
use futures::future::join_all;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::handle::{Handle, PROBE_TIMEOUT};
use crate::local::concerns::{Links, Watch, of_clock, pending_replication};

/// The time between two checks, unless `health.overdue.ms` is shorter.
const PERIOD: Duration = Duration::from_secs(10);
/// How often the leadership and that setting are read.
const TICK: Duration = Duration::from_secs(1);
const QUERY_TIMEOUT: Duration = Duration::from_secs(2);

/// The checks of one uninterrupted leadership.
struct Checks {
    term: u64,
    last: Option<Instant>,
    last_probe: Instant,
    /// The end of the backup at the last check.
    archived: LogIndex,
    watch: Watch,
    links: Links,
    /// By address.
    channels: BTreeMap<String, Channel>,
}

/// Checks while this node leads, until `shutdown`.
pub(crate) async fn run(handle: Handle, network: Arc<dyn Network>, shutdown: CancellationToken) {
    let work = async {
        let mut current: Option<Checks> = None;
        loop {
            tokio::time::sleep(TICK).await;
            let status = handle.raft().status();
            let term = status.leadership.term;
            current.take_if(|checks| checks.term != term || !status.leads_with_quorum());
            if !status.leads_with_quorum() {
                continue;
            }
            handle.note_traffic(term);
            let checks = current.get_or_insert_with(|| Checks {
                term,
                last: None,
                last_probe: Instant::now(),
                archived: handle.archived(),
                watch: Watch::default(),
                links: Links::default(),
                channels: BTreeMap::new(),
            });
            if checks.last.is_none_or(|last| last.elapsed() >= PERIOD.min(handle.overdue_after() / 2)) {
                checks.last = Some(Instant::now());
                checks.check(&handle, &network).await;
            }
        }
    };
    shutdown.run_until_cancelled(work).await;
}

impl Checks {
    async fn check(&mut self, handle: &Handle, network: &Arc<dyn Network>) {
        let status = handle.cluster_status();
        let before = handle.agreed_time();
        let own_wall = handle.stamper().own_clocks().wall;
        let probes_store = self.take_probe(handle);
        let followers = self.ask_followers(handle, &status, network, probes_store).await;
        let after = handle.agreed_time();
        let wrong_clocks = status.nodes.iter().filter_map(|NodeStatus { node, address, .. }| {
            let wall = if status.answered_by == Some(*node) { own_wall } else { followers.get(node)?.wall? };
            let offset = ClockOffset::between(wall..=wall, before?..=after?)?;
            Some(of_clock(&format!("metadata node {node} at {address}"), offset))
        });
        let mut concerns: Vec<_> = wrong_clocks.collect();

        let mut pending = handle.pending_work().await;
        pending.extend(pending_replication(&status, &followers));
        concerns.extend(self.links.check(&status, &followers));
        concerns.extend(followers.into_values().flat_map(|health| health.concerns));
        // A wait would otherwise count from 1970.
        if is_time_known(handle.log_time()) {
            concerns.extend(self.watch.check(pending, handle.log_time(), handle.overdue_after()));
        }
        handle.findings().checked = (self.term, concerns);
    }

    /// Whether the followers probe the object store now, which they need not use otherwise.
    fn take_probe(&mut self, handle: &Handle) -> bool {
        let archived = handle.archived();
        let is_busy = std::mem::replace(&mut self.archived, archived) != archived;
        let is_due = is_busy && self.last_probe.elapsed() >= handle.overdue_after() / 2;
        if is_due {
            self.last_probe = Instant::now();
        }
        is_due
    }

    /// Omits the nodes that do not answer, which Raft notices too.
    async fn ask_followers(
        &mut self,
        handle: &Handle,
        status: &ClusterStatus,
        network: &Arc<dyn Network>,
        probes_store: bool,
    ) -> BTreeMap<NodeId, NodeHealth> {
        let timeout = if probes_store { QUERY_TIMEOUT + PROBE_TIMEOUT } else { QUERY_TIMEOUT };
        let mut before = std::mem::take(&mut self.channels);
        let mut calls = Vec::new();
        for node in status.nodes.iter().filter(|node| status.answered_by != Some(node.node)) {
            let connect =
                || Channel::new(Arc::clone(network), &node.address, &ChannelSettings::default()).ok();
            let Some(channel) = before.remove(&node.address).or_else(connect) else { continue };
            self.channels.insert(node.address.clone(), channel.clone());
            let id = node.node;
            let channel = channel.addressed_to(&handle.name_of(id));
            calls.push(async move {
                Some((id, channel.call(DescribeNodeHealth { probes_store }, timeout).await.ok()?))
            });
        }
        join_all(calls).await.into_iter().flatten().collect()
    }
}
