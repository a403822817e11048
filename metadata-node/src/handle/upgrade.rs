//! Raises the feature level of the cluster when all nodes support the new one.
//!
//! Design: `docs/dev/design/feature-levels.md`.

use std::time::Duration;

use carnax_core::error_code::ErrorCode;
use carnax_core::limits::{ANNOUNCE_EXPIRY, ANNOUNCE_INTERVAL};
use carnax_core::problem::Problem;
use carnax_metadata_raft::Member;
use carnax_metadata_state::{Command, FeatureLevel, Reply};
use carnax_rpc::{ClusterStatus, ClusterUpgraded, UpgradeCluster};

use super::{Handle, unexpected_reply};

/// After this time without a message, a node may run another version.
const HEARD_MAX: Duration = ClusterStatus::SILENCE_MAX;
/// Each running frontend calls the leader within this time.
const REPORTED_WITHIN: Duration = ANNOUNCE_INTERVAL.saturating_mul(2);

impl Handle {
    pub(crate) async fn upgrade_cluster(&self, request: UpgradeCluster) -> Result<ClusterUpgraded, Problem> {
        self.counted(self.upgrade(request).await)
    }

    async fn upgrade(&self, request: UpgradeCluster) -> Result<ClusterUpgraded, Problem> {
        let from = self.linearizable_at_leader().await?.state.feature_level();
        let from =
            from.ok_or_else(|| Problem::new(ErrorCode::Unavailable, "the cluster is not bootstrapped"))?;
        let to = request.to.map_or(self.level_max(), FeatureLevel);
        if to < from {
            return Err(conflict(format!(
                "the cluster is at feature level {from}, and a level is never lowered: builds of level {to} \
                 cannot read its log; to go back, restore a backup from before the upgrade"
            )));
        }
        // If the level is reached already, a node that is down prevents nothing.
        let mut lacking = if to == from { Vec::new() } else { self.lacking(to) };
        if from < FeatureLevel::ACLS
            && to >= FeatureLevel::ACLS
            && self.0.parts.frontends.has_released().await
        {
            lacking.push(
                "a frontend runs a version that would ignore ACLs: restart it with the new version"
                    .to_owned(),
            );
        }
        if to > from && lacking.is_empty() {
            self.check_frontends_are_known(to)?;
        }

        let raised = !request.dry_run;
        if raised {
            if !lacking.is_empty() {
                return Err(conflict(lacking.join("; ")));
            }
            match self.propose(Command::RaiseLevel { to }).await? {
                Reply::LevelRaised { .. } => tracing::info!(%from, %to, "feature level raised"),
                other => return Err(unexpected_reply(&other)),
            }
        }
        Ok(ClusterUpgraded { from: from.0, to: to.0, lacking, raised, nodes: self.node_statuses() })
    }

    /// The open connections show an old frontend only after it has called this leader directly. The caller retries the refusal,
    /// which ends by itself unless such a frontend keeps running.
    fn check_frontends_are_known(&self, to: FeatureLevel) -> Result<(), Problem> {
        if self.raft().status().leads_for.is_none_or(|time| time < REPORTED_WITHIN) {
            let detail = "the leader is new, and may not have heard from every frontend yet, retry";
            return Err(Problem::new(ErrorCode::Unavailable, detail));
        }

        if self.since_relayed_below(to).is_some_and(|time| time < REPORTED_WITHIN) {
            let detail = format!(
                "a frontend that reaches the leader through another node does not support level {to}, and would be \
                 refused: restart it with the new version"
            );
            return Err(Problem::new(ErrorCode::Unavailable, detail));
        }
        Ok(())
    }

    /// The reasons why the level cannot be raised: one sentence for each node or frontend that prevents it.
    fn lacking(&self, to: FeatureLevel) -> Vec<String> {
        let status = self.raft().status();
        let peers = self.raft().peer_clocks();
        let now = self.stamper().own_clocks().monotonic;
        let level = |member: &Member| {
            if member.node == status.node {
                return Some(self.level_max());
            }
            let peer = peers.get(&member.node)?;
            (now.saturating_sub(peer.heard_at) <= HEARD_MAX).then_some(peer.level_max)
        };
        let lacks = |member: &Member| {
            let node = format!("node {} at {}", member.node, member.address);
            match level(member) {
                Some(level) if level >= to => None,
                Some(level) => Some(format!(
                    "{node} knows feature levels up to {level}, not {to}: restart it with the new version"
                )),
                None => Some(format!(
                    "{node} has not sent a message for {HEARD_MAX:?}: start it, or remove it from the cluster"
                )),
            }
        };
        // These frontends would give Kafka clients wrong answers about open transactions.
        let outdated =
            if to >= FeatureLevel::TRANSACTIONS { self.0.parts.frontends.outdated() } else { Vec::new() };
        let outdated = outdated.into_iter().map(|address| {
            format!(
                "the frontend at {address} serves Kafka clients with an older version: restart it with the new version, \
                 or retry in {ANNOUNCE_EXPIRY:?} if it has just stopped"
            )
        });
        let refused = self.frontends_below(to).into_iter().map(|machine| {
            format!("a frontend on {machine} does not support level {to}, and would be refused: restart it with the new version")
        });
        status.members.iter().filter_map(lacks).chain(outdated).chain(refused).collect()
    }
}

fn conflict(detail: String) -> Problem {
    Problem::new(ErrorCode::Conflict, detail)
}
