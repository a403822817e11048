//! Raises the feature level of the cluster when all servers support the new one: on request, or after a wait.
//!
//! Design: `docs/dev/design/feature-levels.md`.

use std::collections::BTreeMap;
use std::sync::{MutexGuard, PoisonError};
use std::time::Duration;

use carnax_core::error_code::ErrorCode;
use carnax_core::id::NodeId;
use carnax_core::limits::ANNOUNCE_INTERVAL;
use carnax_core::problem::Problem;
use carnax_metadata_raft::Member;
use carnax_metadata_state::restore::copy::heartbeat_period;
use carnax_metadata_state::{Command, FeatureLevel, Reply};
use carnax_rpc::concern::Concern;
use carnax_rpc::{ClusterStatus, ClusterUpgraded, UpgradeCluster};

use super::{Handle, unexpected_reply};
use crate::local::upgrade::{OldCall, Phase, Servers, ShareUpgradeWait, UpgradeWait, WaitShared};

/// After this time without a message, a node may run another version.
const HEARD_MAX: Duration = ClusterStatus::SILENCE_MAX;
/// Each running frontend calls the leader within this time.
const REPORTED_WITHIN: Duration = ANNOUNCE_INTERVAL.saturating_mul(2);
/// A running follower is more current than this, and its report is read in time.
const STANDBY_HEARD_MAX: Duration = Duration::from_mins(5);

/// What the leader knows about a node and a level.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Support {
    Has,
    /// With the highest level of the node.
    Lacks(FeatureLevel),
    Unknown,
}

impl Handle {
    pub(crate) async fn upgrade_cluster(&self, request: UpgradeCluster) -> Result<ClusterUpgraded, Problem> {
        self.counted(self.upgrade(request).await)
    }

    /// Keeps the wait of the leader for a later election, and reports the old callers that only this node has seen.
    pub(crate) async fn share_upgrade_wait(&self, request: ShareUpgradeWait) -> Result<WaitShared, Problem> {
        let now = self.stamper().own_clocks().monotonic;
        self.upgrade_wait().follow(request.waited, now);
        Ok(WaitShared { old_call: self.last_old_call() })
    }

    /// Whether the cluster serves at a lower level than that of this build.
    pub(crate) fn is_level_behind(&self) -> bool {
        self.has_floor() && self.feature_level() < FeatureLevel::CURRENT
    }

    /// The other nodes that support the level of this build.
    pub(crate) fn upgraded_peers(&self) -> Vec<Member> {
        let nodes = self.support(FeatureLevel::CURRENT).into_iter();
        let upgraded =
            nodes.filter(|(member, support)| *support == Support::Has && member.node != self.raft().id());
        upgraded.map(|(member, _)| member).collect()
    }

    /// Decides whether the upgrade can finish, from the `replies` of the other nodes.
    pub(crate) fn review_upgrade(&self, replies: &BTreeMap<NodeId, WaitShared>) -> Phase {
        let to = FeatureLevel::CURRENT;
        let mut servers = Servers::default();
        for (member, support) in self.support(to) {
            let has_replied = member.node == self.raft().id() || replies.contains_key(&member.node);
            match support {
                Support::Has if has_replied => {}
                Support::Lacks(level) => servers.old_nodes.push(describe_old(&member, level, to)),
                Support::Has | Support::Unknown => servers.silent_nodes.push(describe_silent(&member)),
            }
        }

        let old_calls = replies.values().filter_map(|reply| reply.old_call).chain(self.last_old_call());
        servers.old_call = old_calls.min_by_key(|call| call.age);

        let state = &self.raft().state().state;
        let may_have_standby = self.0.parts.is_archived && heartbeat_period(state).is_some();
        servers.has_old_standby = may_have_standby && self.findings().standby_level_max < Some(to);
        servers.is_fenced = self.check_open(state).is_err();

        let now = self.stamper().own_clocks().monotonic;
        self.upgrade_wait().review(servers, now)
    }

    pub(crate) async fn raise_level(&self, to: FeatureLevel) -> Result<(), Problem> {
        match self.propose(Command::RaiseLevel { to }).await? {
            Reply::LevelRaised { from, .. } if from < to => {
                tracing::info!(%from, %to, "feature level raised")
            }
            Reply::LevelRaised { .. } => {}
            other => return Err(unexpected_reply(&other)),
        }
        Ok(())
    }

    /// Why an upgrade is unfinished, unless that is a [concern](Self::upgrade_concern).
    pub(super) fn upgrade_notice(&self) -> Option<String> {
        self.upgrade_phase().filter(|phase| phase.concern().is_none()).map(|phase| phase.to_string())
    }

    pub(super) fn upgrade_concern(&self) -> Option<Concern> {
        self.upgrade_phase()?.concern()
    }

    /// Whether this leader has no wait, and has yet to raise the level. It is not ready until then, so that the first client of
    /// `carnax dev` finds the new level.
    pub(super) fn is_about_to_upgrade(&self) -> bool {
        self.0.parts.upgrade_wait.is_zero()
            && self.is_level_behind()
            && self.raft().leadership().leads
            && self.upgrade_phase().is_none_or(|phase| phase == Phase::Due)
    }

    pub(crate) fn upgrade_wait(&self) -> MutexGuard<'_, UpgradeWait> {
        self.0.upgrade_wait.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn upgrade_phase(&self) -> Option<Phase> {
        let phase = self.upgrade_wait().phase().cloned();
        phase.filter(|_| self.is_level_behind())
    }

    /// A frontend that is refused already has nothing to lose from a raise.
    fn last_old_call(&self) -> Option<OldCall> {
        let levels = self.feature_level()..FeatureLevel::CURRENT;
        let now = self.stamper().own_clocks().monotonic;
        self.old_frontends().last_call(levels, now)
    }

    async fn upgrade(&self, request: UpgradeCluster) -> Result<ClusterUpgraded, Problem> {
        let from = self.linearizable_at_leader().await?.state.feature_level();
        let from =
            from.ok_or_else(|| Problem::new(ErrorCode::Unavailable, "the cluster is not bootstrapped"))?;
        let to = request.to.map_or(FeatureLevel::CURRENT, FeatureLevel);
        if to < from {
            return Err(conflict(format!(
                "the cluster is at feature level {from}, and a level is never lowered: builds of level {to} \
                 cannot read its log; to go back, restore a backup from before the upgrade"
            )));
        }

        // If the level is reached already, a node that is down prevents nothing.
        let lacking = if to == from { Vec::new() } else { self.lacking(from, to) };
        if to > from && lacking.is_empty() {
            self.check_frontends_are_known(from, to)?;
        }

        let raised = !request.dry_run;
        if raised {
            if !lacking.is_empty() {
                return Err(conflict(lacking.join("; ")));
            }
            self.raise_level(to).await?;
        }
        Ok(ClusterUpgraded { from: from.0, to: to.0, lacking, raised, nodes: self.node_statuses() })
    }

    /// The open connections show an old frontend only after it has called this leader directly. The caller retries the refusal,
    /// which ends by itself unless such a frontend keeps running.
    fn check_frontends_are_known(&self, from: FeatureLevel, to: FeatureLevel) -> Result<(), Problem> {
        if self.raft().status().leads_for.is_none_or(|time| time < REPORTED_WITHIN) {
            let detail = "the leader is new, and may not have heard from every frontend yet, retry";
            return Err(Problem::new(ErrorCode::Unavailable, detail));
        }

        let now = self.stamper().own_clocks().monotonic;
        if self.old_frontends().since_relayed(from..to, now).is_some_and(|time| time < REPORTED_WITHIN) {
            let detail = format!(
                "a frontend that reaches the leader through another node does not support level {to}, and would be \
                 refused: restart it with the new version"
            );
            return Err(Problem::new(ErrorCode::Unavailable, detail));
        }
        Ok(())
    }

    /// The reasons why the level cannot be raised: one sentence for each node, frontend or follower that prevents it.
    fn lacking(&self, from: FeatureLevel, to: FeatureLevel) -> Vec<String> {
        let nodes = self.support(to).into_iter().filter_map(|(member, support)| match support {
            Support::Has => None,
            Support::Lacks(level) => Some(describe_old(&member, level, to)),
            Support::Unknown => Some(describe_silent(&member)),
        });

        let machines = self.old_frontends().connected(from..to);
        let frontends = machines.into_iter().map(|machine| {
            format!("a frontend on {machine} does not support level {to}, and would be refused: restart it with the new version")
        });
        nodes.chain(frontends).chain(self.old_follower(to)).collect()
    }

    /// Describes a follower that lacks the level. Only a recent report counts, so an abandoned standby blocks no upgrade.
    fn old_follower(&self, to: FeatureLevel) -> Option<String> {
        let now = self.log_time();
        let findings = self.findings();
        let report = findings.standby.as_ref()?;

        let is_old =
            findings.standby_level_max < Some(to) && now.since(report.current_at) < STANDBY_HEARD_MAX;
        is_old.then(|| {
            format!(
                "the follower of the standby {} does not support level {to}, and would stop: restart it with the new version, or \
                 stop it and wait five minutes",
                report.location
            )
        })
    }

    /// All nodes, including this one and learners.
    fn support(&self, wanted: FeatureLevel) -> Vec<(Member, Support)> {
        let status = self.raft().status();
        let now = self.stamper().own_clocks().monotonic;
        let mut levels = self.raft().outdated_peers();
        levels.insert(status.node, self.level_max());
        for (node, peer) in self.raft().peer_clocks() {
            if now.saturating_sub(peer.heard_at) <= HEARD_MAX {
                levels.entry(node).or_insert(peer.level_max);
            }
        }

        let with_support = |member: Member| {
            let support = match levels.get(&member.node) {
                Some(level) if *level >= wanted => Support::Has,
                Some(level) => Support::Lacks(*level),
                None => Support::Unknown,
            };
            (member, support)
        };
        status.members.into_iter().map(with_support).collect()
    }
}

fn describe_old(Member { node, address, .. }: &Member, level: FeatureLevel, to: FeatureLevel) -> String {
    format!(
        "node {node} at {address} knows feature levels up to {level}, not {to}: restart it with the new version, and \
         without --feature-level-max"
    )
}

fn describe_silent(Member { node, address, .. }: &Member) -> String {
    format!("node {node} at {address} does not answer: start it, or remove it from the cluster")
}

fn conflict(detail: String) -> Problem {
    Problem::new(ErrorCode::Conflict, detail)
}
