//! Reports a changed address of this node to the leader.
//!
//! The leader sends its messages to the addresses in the membership. A follower that has restarted at another address
//! receives none, so it looks for the leader itself. A leader records its own address (see `duties`).

use std::sync::Arc;
use std::time::Duration;

use carnax_metadata_raft::{NoLeader, RaftStatus};
use carnax_platform::network::Network;
use carnax_platform::rpc::{Channel, ChannelSettings};
use carnax_rpc::{AddNode, ClusterStatus, DescribeCluster};
use tokio_util::sync::CancellationToken;

use crate::handle::Handle;

const PERIOD: Duration = Duration::from_secs(1);
/// The timeout for asking another node for the leader.
const QUERY_TIMEOUT: Duration = Duration::from_secs(1);
/// The timeout for a change of the membership.
const REPORT_TIMEOUT: Duration = Duration::from_secs(10);

/// Reports the address of one node.
pub(crate) struct AddressReporter {
    pub(crate) handle: Handle,
    pub(crate) network: Arc<dyn Network>,
    pub(crate) disk: u128,
    /// The address at which other nodes reach this one.
    pub(crate) advertised: String,
    /// The addresses of `--bootstrap`, which may be newer than those in the membership.
    pub(crate) bootstrap: Vec<String>,
}

/// Why the address was not reported.
enum Failure {
    NoLeader(String),
    /// There is a leader, or a node of another cluster: the operator has to act.
    CutOff(String),
}

impl AddressReporter {
    /// Runs until `shutdown`.
    pub(crate) async fn run(self, shutdown: CancellationToken) {
        tokio::select! {
            () = shutdown.cancelled() => {}
            () = self.watch() => {}
        }
    }

    async fn watch(&self) {
        let mut last_reason = String::new();
        loop {
            tokio::time::sleep(PERIOD).await;
            let status = self.handle.raft().status();
            if !is_cut_off(&status) {
                last_reason.clear();
                continue;
            }
            match self.report(&status).await {
                Ok(()) => tracing::info!(address = %self.advertised, "reported the new address of this node"),
                // The Raft node reports a lost quorum.
                Err(Failure::NoLeader(reason)) => tracing::debug!(reason, "failed to find the leader"),
                // The first message of a new leader may have arrived meanwhile.
                Err(Failure::CutOff(reason))
                    if reason != last_reason && is_cut_off(&self.handle.raft().status()) =>
                {
                    tracing::warn!(%reason, "no leader reaches this node");
                    last_reason = reason;
                }
                Err(Failure::CutOff(_)) => {}
            }
        }
    }

    /// Reports the address if the leader has another one. Asks all known nodes for the leader until one of them is the leader.
    /// Returns the most relevant failure if none is.
    async fn report(&self, status: &RaftStatus) -> Result<(), Failure> {
        let others = status.members.iter().filter(|member| member.node != status.node);
        let mut addresses = self.bootstrap.clone();
        addresses.extend(others.map(|member| member.address.clone()));
        let mut asked = vec![self.advertised.clone()];
        let mut failure = Failure::NoLeader("no other node of the cluster is known".to_owned());
        while let Some(address) = addresses.pop() {
            if asked.contains(&address) {
                continue;
            }
            match self.report_to(&address).await {
                Ok(None) => return Ok(()),
                Ok(Some(leader)) => addresses.push(leader),
                Err(Failure::CutOff(reason)) => failure = Failure::CutOff(format!("{address}: {reason}")),
                Err(Failure::NoLeader(reason)) => {
                    if let Failure::NoLeader(last) = &mut failure {
                        *last = format!("{address}: {reason}");
                    }
                }
            }
            asked.push(address);
        }
        Err(failure)
    }

    /// Reports the address to a node if it leads; otherwise returns the address of the leader.
    async fn report_to(&self, address: &str) -> Result<Option<String>, Failure> {
        let channel = Channel::new(Arc::clone(&self.network), address, &ChannelSettings::default())
            .map_err(|error| Failure::NoLeader(error.to_string()))?;
        let found = channel.call(DescribeCluster {}, QUERY_TIMEOUT).await;
        let found = found.map_err(|error| Failure::NoLeader(error.to_string()))?;
        // A node of another cluster may run at a former address.
        if found.cluster != Some(self.handle.cluster()) {
            return Err(Failure::CutOff("the node belongs to another cluster".to_owned()));
        }
        let leader = found.nodes.iter().find(|node| Some(node.node) == found.leader);
        let leader = leader.ok_or_else(|| Failure::NoLeader("the node knows no leader".to_owned()))?;
        if found.answered_by != Some(leader.node) {
            return Ok(Some(leader.address.clone()));
        }
        self.report_to_leader(&channel, &found).await.map(|()| None).map_err(Failure::CutOff)
    }

    async fn report_to_leader(&self, channel: &Channel, found: &ClusterStatus) -> Result<(), String> {
        // The disk of a removed node would be added as a new node.
        let own = found.nodes.iter().find(|node| node.node == self.handle.raft().id());
        let own = own.ok_or("this node was removed from the cluster")?;
        if own.address == self.advertised {
            return Err(format!("the leader cannot connect to {}", own.address));
        }
        // The other node would be removed, as if this one had replaced its disk.
        if let Some(other) = found.nodes.iter().find(|node| node.address == self.advertised) {
            let (node, address) = (other.node, &other.address);
            return Err(format!("node {node} has the address {address}: start or remove that node first"));
        }
        let request = AddNode {
            address: self.advertised.clone(),
            disk: Some(self.disk),
            promote: false,
            level_max: Some(self.handle.level_max().0),
        };
        channel.call(request, REPORT_TIMEOUT).await.map(drop).map_err(|error| error.to_string())
    }
}

/// Whether no leader reaches this node. Its log may lack the address that the leader has.
fn is_cut_off(status: &RaftStatus) -> bool {
    let is_member = status.members.iter().any(|member| member.node == status.node);
    is_member
        && !status.leadership.leads
        && status.live_leader.is_err_and(|reason| !matches!(reason, NoLeader::Unanswered(_)))
}
