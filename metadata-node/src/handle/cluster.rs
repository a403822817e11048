//! The cluster as this node sees it, and changes of its membership.

use std::time::Duration;

use carnax_core::error_code::ErrorCode;
use carnax_core::id::{LogIndex, NodeId};
use carnax_core::problem::Problem;
use carnax_metadata_raft::Member;
use carnax_metadata_state::{FeatureLevel, answer};
use carnax_rpc::{
    AddNode, CheckpointState, ChosenName, ClusterStatus, DescribeName, DescribeProgress, MembershipChanged,
    NodeProgress, NodeRole, NodeStatus, RemoveNode, StateCheckpoint, StateChecksum, TransferLeadership,
    node_name,
};
use prometheus::IntGauge;

use super::membership;
use super::{DEADLINE, Handle};

/// The time in which all frontends report to a new leader, and so learn the members.
const FRONTENDS_FOLLOW_WITHIN: Duration = Duration::from_secs(2);

impl Handle {
    pub(crate) async fn add_node(&self, request: AddNode) -> Result<MembershipChanged, Problem> {
        self.counted(membership::add(self, request).await)
    }

    /// A new leader waits first: the node may be the only one that a frontend knows, and is about to be stopped.
    pub(crate) async fn remove_node(&self, request: RemoveNode) -> Result<MembershipChanged, Problem> {
        if let Some(leads_for) = self.raft().status().leads_for {
            tokio::time::sleep(FRONTENDS_FOLLOW_WITHIN.saturating_sub(leads_for)).await;
        }
        self.counted(membership::remove(self, request.node).await)
    }

    pub(crate) async fn transfer_leadership(
        &self,
        request: TransferLeadership,
    ) -> Result<MembershipChanged, Problem> {
        self.counted(membership::transfer(self, request.to).await)
    }

    pub(crate) async fn describe_progress(&self, _: DescribeProgress) -> Result<NodeProgress, Problem> {
        Ok(self.raft().progress())
    }

    pub(crate) async fn describe_name(&self, _: DescribeName) -> Result<ChosenName, Problem> {
        Ok(ChosenName { name: answer::chosen_name(&self.raft().state().state).map(str::to_owned) })
    }

    /// Lets every node compute the checksum of its state at the same log entry.
    pub(crate) async fn checkpoint_state(&self, _: CheckpointState) -> Result<StateCheckpoint, Problem> {
        self.counted(self.check_disk())?;
        let applied = self.counted(self.raft().checkpoint(DEADLINE).await)?;
        Ok(StateCheckpoint { applied })
    }

    /// The name to which a call must be addressed if its reply is taken as that of `node`.
    pub(crate) fn name_of(&self, node: NodeId) -> String {
        node_name(self.cluster(), node)
    }

    /// The status of the cluster from local data, without a quorum.
    pub(crate) fn cluster_status(&self) -> ClusterStatus {
        let raft = self.raft();
        let view = raft.state();
        let status = raft.status();
        let state = answer::status(&view.state);
        let checksums = raft.checksums().into_iter();
        let voters = status.members.iter().filter(|member| member.voter).count();
        let writes_backup = status.leadership.leads && self.0.parts.is_archived;
        ClusterStatus {
            cluster: Some(self.cluster()),
            incarnation: Some(self.incarnation()),
            answered_by: Some(status.node),
            leader: status.live_leader.ok(),
            term: status.leadership.term,
            applied: view.applied,
            log_time: state.log_time,
            voters_wanted: voters_expected(state.voters_wanted, voters, state.appends_open),
            nodes: self.node_statuses(),
            topics: state.topics,
            partitions: state.partitions,
            slices: state.slices,
            segments: state.segments,
            disk_full: self.disk_space().is_full(),
            feature_level: view.state.feature_level().map(|level| level.0),
            feature_level_max: Some(self.level_max().0),
            checksums: Some(checksums.map(|(applied, checksum)| state_checksum(applied, checksum)).collect()),
            slices_max: Some(state.slices_max),
            backup_waiting_seconds: writes_backup.then(|| seconds(&self.metrics().backup.waiting)),
            appends_refused: Some(self.appends_refused()),
        }
    }

    fn appends_refused(&self) -> u64 {
        let code = ErrorCode::TooManyRequests.as_str();
        self.metrics().units_refused.with_label_values(&[code]).get()
    }

    pub(crate) fn node_statuses(&self) -> Vec<NodeStatus> {
        let status = self.raft().status();
        let peers = self.raft().peer_clocks();
        let outdated = self.raft().outdated_peers();
        let level_max = |member: &Member| {
            if member.node == status.node {
                return Some(self.level_max().0);
            }
            let accepted = peers.get(&member.node).map(|peer| &peer.level_max);
            outdated.get(&member.node).or(accepted).map(|level| level.0)
        };
        let disk = |member: &Member| {
            if member.node == status.node { self.raft().disk() } else { peers.get(&member.node)?.disk }
        };
        let describe = |member: &Member| NodeStatus {
            feature_level_max: level_max(member),
            disk: disk(member),
            node: member.node,
            address: member.address.clone(),
            role: if member.voter { NodeRole::Voter } else { NodeRole::Learner },
            matched: member.matched,
            last_heard_millis: silence(member.last_heard, status.leads_for)
                .map(|ago| u64::try_from(ago.as_millis()).unwrap_or(u64::MAX)),
        };
        status.members.iter().map(describe).collect()
    }
}

/// A cluster that was complete and has since been reduced to another odd size, at least three, lacks no voter.
fn voters_expected(at_first: u32, voters: usize, was_complete: bool) -> u32 {
    let is_reduced = |voters: &u32| was_complete && voters % 2 == 1 && (3..at_first).contains(voters);
    u32::try_from(voters).ok().filter(is_reduced).unwrap_or(at_first)
}

fn seconds(gauge: &IntGauge) -> u64 {
    u64::try_from(gauge.get()).unwrap_or_default()
}

fn state_checksum(applied: LogIndex, checksum: u32) -> StateChecksum {
    let build = format!("{}, level {}", env!("CARGO_PKG_VERSION"), FeatureLevel::CURRENT);
    StateChecksum { applied, checksum: format!("{checksum:08x}"), build }
}

/// How long a leader has waited for a message from a node; none while it is too early to tell. Before this node led,
/// the other node had no reason to send it messages.
fn silence(last_heard: Option<Duration>, leads_for: Option<Duration>) -> Option<Duration> {
    let leads_for = leads_for?;
    let heard = last_heard.filter(|ago| *ago <= leads_for);
    heard.or_else(|| Some(leads_for).filter(|waited| *waited > ClusterStatus::SILENCE_MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cluster_that_was_reduced_from_five_to_three_lacks_no_voter() {
        assert_eq!([1, 2, 3, 4, 5, 7].map(|voters| voters_expected(5, voters, true)), [5, 5, 3, 5, 5, 5]);
        assert_eq!(voters_expected(5, 3, false), 5, "it is still forming");
    }

    #[test]
    fn a_node_that_a_new_leader_never_heard_counts_as_silent_after_a_while() {
        let silence = |heard: Option<u64>, leads: u64| {
            let seconds = Duration::from_secs;
            silence(heard.map(seconds), Some(seconds(leads))).map(|silence| silence.as_secs())
        };
        assert_eq!(silence(Some(1), 100), Some(1));
        assert_eq!(silence(Some(9), 100), Some(9));
        assert_eq!(silence(None, 3), None, "it may still send a message");
        assert_eq!(silence(Some(4), 3), None, "it may still send a message");
        assert_eq!(silence(None, 6), Some(6));
        assert_eq!(silence(Some(900), 6), Some(6));
    }
}
