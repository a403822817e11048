//! A node serves nothing while its state is below the floor, and its leader raises the level first.
//!
//! Design: `docs/dev/design/feature-levels.md`.

use carnax_core::error_code::ErrorCode;
use carnax_core::problem::Problem;
use carnax_metadata_state::{Command, State};
use carnax_rpc::concern::{Concern, Kind};

use super::Handle;

impl Handle {
    /// Whether the local state has reached the floor. It then never falls below it.
    pub(crate) fn has_floor(&self) -> bool {
        self.raft().state().state.feature_level() >= Some(self.raft().floor())
    }

    /// Fails if the state is below the floor. An empty state has no level.
    pub(crate) fn check_floor(&self, state: &State) -> Result<(), Problem> {
        let Some(concern) = self.state_concern(state) else { return Ok(()) };
        let concern = self.isolation_concern().unwrap_or(concern);
        Err(Problem::new(ErrorCode::Unavailable, concern.sentence(true, true)))
    }

    /// Decides a command while the local state has not reached the floor, which may only mean that it is not replayed yet. The
    /// entry would get its level from that state, so the replay must end first.
    pub(super) async fn check_below_floor(&self, command: &Command) -> Result<(), Problem> {
        self.raft().leading_term().ok_or_else(|| self.not_leading())?;
        let view = self.latest_state().await?;

        // A fenced cluster cannot be raised, and its standby needs the fence and the backup.
        let is_exempt = matches!(
            command,
            Command::RaiseLevel { .. }
                | Command::SetFence { .. }
                | Command::NoteArchived { .. }
                | Command::ExpireSessions
        );
        if is_exempt { Ok(()) } else { self.check_floor(&view.state) }
    }

    /// Raises a cluster below the floor to it, unless it is fenced. It waits for no other node: the quorum of the entry supports
    /// the floor, because the messages of other nodes are refused.
    pub(crate) async fn raise_to_floor(&self) -> Result<(), Problem> {
        let view = self.latest_state().await?;
        let floor = self.raft().floor();
        match view.state.feature_level() {
            Some(level) if level < floor && !view.state.fence().is_closed => self.raise_level(floor).await,
            _ => Ok(()),
        }
    }

    /// Why this node serves nothing, if its version is the cause.
    pub(crate) fn floor_concern(&self) -> Option<Concern> {
        self.isolation_concern().or_else(|| self.state_concern(&self.raft().state().state))
    }

    /// The concern of a node that has no leader, and refuses the messages of other nodes.
    pub(super) fn isolation_concern(&self) -> Option<Concern> {
        let outdated = self.raft().outdated_peers();
        let level = outdated.values().max()?;
        self.raft().status().live_leader.err()?;

        let peers = Vec::from_iter(outdated.keys().map(ToString::to_string)).join(", ");
        let problem = format!(
            "metadata node {} is isolated: other nodes ({peers}) support feature levels up to {level}, below the level {} \
             that this version needs",
            self.raft().id(),
            self.raft().floor()
        );
        let remedy = "start this version on the other nodes without waiting for this one, and then on the frontends, which \
            are refused until then; or start the former version on this node again";
        Some(Concern::new(Kind::Upgrade, problem, remedy))
    }

    /// The concerns of a leader about the nodes whose messages it refuses.
    pub(super) fn outdated_node_concerns(&self) -> impl Iterator<Item = Concern> {
        let floor = self.raft().floor();
        self.raft().outdated_peers().into_iter().map(move |(node, level)| {
            let problem = format!(
                "metadata node {node} is refused: it supports feature levels up to {level}, below the level {floor} that \
                 this version needs"
            );
            Concern::new(Kind::Upgrade, problem, "start the new version on it")
        })
    }

    fn state_concern(&self, state: &State) -> Option<Concern> {
        let floor = self.raft().floor();
        let level = state.feature_level().filter(|level| *level < floor)?;

        let problem = format!(
            "metadata node {} has data of feature level {level}, and serves nothing until its leader has raised it to {floor}",
            self.raft().id()
        );
        let remedy = if state.fence().is_closed {
            "the cluster is fenced, which prevents that: use the promoted standby, or run `carnax-metadata-node standby cancel`"
        } else {
            "a leader of this version does so by itself; if the other nodes run the previous release, finish its upgrade with its \
            `carnax cluster upgrade`, which needs no outage; otherwise start this version on all nodes and frontends"
        };
        Some(Concern::new(Kind::Upgrade, problem, remedy))
    }
}
