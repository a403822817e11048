//! The members of consumer groups, their offset commits, and their lag.
//!
//! Design: `docs/dev/design/consumer-groups.md`.

use std::sync::Arc;
use std::time::Duration;

use carnax_core::error_code::ErrorCode;
use carnax_core::name::{GroupName, MemberId};
use carnax_core::problem::Problem;
use carnax_metadata_raft::StateView;
use carnax_metadata_state::{Command, State, answer, is_commit_unchanged};
use carnax_rpc::{CommitOffsets, Heartbeat, JoinGroup, MemberAssignment, OffsetsCommitted};
use prometheus::proto::MetricFamily;
use tokio::sync::watch;
use tokio::time::Instant;

use super::{DEADLINE, Handle, reply};
use crate::local::group_sessions::{CONFIRM_TIMEOUT, HeartbeatStatus, HeldSession, STEP_MAX};
use crate::metrics::group_lag;

/// How long an unchanged offset commit waits for earlier commands, before it follows them through the log.
const EARLIER_COMMANDS_WAIT_MAX: Duration = Duration::from_millis(100);

impl Handle {
    pub(crate) async fn join_group(&self, request: JoinGroup) -> Result<MemberAssignment, Problem> {
        let session = self.hold_session(&request.group, &request.member).await?;
        let joined = self.propose_request(request).await?;
        session.restart(joined.epoch, Duration::from_millis(joined.session_timeout_millis));
        Ok(joined)
    }

    /// Suspends the expiry of a session. Waits while a removal of the member is pending.
    pub(super) async fn hold_session(
        &self,
        group: &GroupName,
        member: &MemberId,
    ) -> Result<HeldSession, Problem> {
        let sessions = self.sessions();
        let deadline = Instant::now() + DEADLINE;
        loop {
            let settled = sessions.watch_settled();
            match sessions.hold(group, member) {
                Some(session) => return Ok(session),
                None => self.counted(wait_settled(settled, deadline).await)?,
            }
        }
    }

    /// The state for a heartbeat or a tick of the session clock. If it `changes_nothing` for the caller, a recent heartbeat
    /// of Raft is proof enough that this node leads: a successor extends all sessions by more than the age of that proof.
    pub(crate) async fn session_state(
        &self,
        changes_nothing: impl FnOnce(&State) -> bool,
    ) -> Result<Arc<StateView>, Problem> {
        // The table has a term only after a linearizable read in it, so the state includes the entries of former leaders.
        let term = self.raft().recently_confirmed_term(STEP_MAX);
        let is_confirmed = term.is_some() && self.sessions().with(|table| table.term()) == term;

        let view = self.raft().state();
        if is_confirmed && changes_nothing(&view.state) {
            return Ok(view);
        }
        self.linearizable_within(CONFIRM_TIMEOUT).await
    }

    /// Answers a heartbeat.
    pub(crate) async fn heartbeat(&self, request: Heartbeat) -> Result<MemberAssignment, Problem> {
        let answer = match request.kafka {
            None => self.confirmed_assignment(&request).await,
            Some(_) => self.confirmed_kafka_assignment(&request).await,
        };
        let result = if answer.is_ok() { "answered" } else { "refused" };
        self.metrics().heartbeats.with_label_values(&[result]).inc();
        answer
    }

    async fn confirmed_assignment(&self, request: &Heartbeat) -> Result<MemberAssignment, Problem> {
        let sessions = self.sessions();
        let deadline = Instant::now() + DEADLINE;
        loop {
            // A reply lets the member use its partitions for another session, so no removal may follow within
            // it. The heartbeat is recorded before the read: a later removal then takes it into account, and
            // a finished one is in the state that is read. A pending removal is neither, so its outcome is
            // awaited.
            let settled = sessions.watch_settled();
            let term = self.counted(self.raft().leading_term().ok_or_else(|| self.not_leading()))?;
            let status = sessions.record_heartbeat(request);
            if status == HeartbeatStatus::RemovalPending {
                self.counted(wait_settled(settled, deadline).await)?;
                continue;
            }

            // A successor starts all sessions anew, and late enough for this reply. Followers can read too, so
            // this holds only if the node still leads in the same term.
            let view = self.session_state(|state| answer::is_member_current(state, request)).await?;
            let assignment = self.counted(answer::member_assignment(&view.state, request))?;
            if self.raft().leading_term() != Some(term) {
                return self.counted(Err(self.not_leading()));
            }

            // A removal may have begun during the read.
            let timeout = assignment.session_timeout_millis;
            if !sessions.confirm(request, Duration::from_millis(timeout), status) {
                continue;
            }

            // Only a heartbeat that releases partitions needs a log entry.
            if !answer::must_confirm(&view.state, request) {
                return Ok(assignment);
            }
            let command = Command::ConfirmAssignment(request.clone());
            let confirmed: MemberAssignment = reply!(self, command, AssignmentConfirmed)?;
            // The session timeout is the one that was recorded above, even if the member joined again meanwhile.
            let session_timeout_millis = confirmed.session_timeout_millis.min(timeout);
            return Ok(MemberAssignment { session_timeout_millis, ..confirmed });
        }
    }

    /// The session cannot expire while the heartbeat is answered, because a Kafka member does not know the epoch of its
    /// session.
    async fn confirmed_kafka_assignment(&self, request: &Heartbeat) -> Result<MemberAssignment, Problem> {
        self.counted(self.check_leadership())?;
        let _session = self.hold_session(&request.group, &request.member).await?;
        let view = self.session_state(|state| answer::is_member_current(state, request)).await?;
        self.counted(self.check_leadership())?;
        let assignment = self.counted(answer::member_assignment(&view.state, request))?;
        if answer::must_confirm(&view.state, request) {
            return reply!(self, Command::ConfirmAssignment(request.clone()), AssignmentConfirmed);
        }
        Ok(assignment)
    }

    /// Proposes an offset commit, unless it would succeed without a change. Only the log refuses commits.
    ///
    /// Design: `docs/dev/design/offset-commits.md`.
    pub(crate) async fn commit_offsets(&self, request: CommitOffsets) -> Result<OffsetsCommitted, Problem> {
        if self.confirm_unchanged(&request).await? {
            return Ok(OffsetsCommitted { ignored: false });
        }
        self.propose_request(request).await
    }

    /// Whether a linearizable state shows that the offset commit would succeed without a change.
    pub(super) async fn confirm_unchanged(&self, request: &CommitOffsets) -> Result<bool, Problem> {
        // The local state spares other commits the cost of a read.
        if !is_commit_unchanged(&self.raft().state().state, request, self.log_time()) {
            return Ok(false);
        }
        self.counted(Box::pin(self.check_time()).await)?;

        // A read does not see an abandoned commit that is still on its way through the log, and that would then
        // overwrite this one.
        if !self.raft().wait_for_proposed(EARLIER_COMMANDS_WAIT_MAX).await {
            return Ok(false);
        }
        let view = self.linearizable_at_leader().await?;
        Ok(is_commit_unchanged(&view.state, request, self.log_time()))
    }

    /// The metrics of consumer lag; none unless this node leads.
    pub(crate) async fn group_lag(&self) -> Vec<MetricFamily> {
        if !self.raft().leadership().leads {
            return Vec::new();
        }
        let view = self.raft().state();
        // Millions of committed offsets take longer than other tasks may wait.
        let lags = tokio::task::spawn_blocking(move || {
            group_lag::families(&answer::largest_lags(&view.state, group_lag::SERIES_MAX))
        });
        lags.await.unwrap_or_else(|error| {
            tracing::error!(%error, "failed to compute consumer lag");
            Vec::new()
        })
    }
}

/// Waits until a pending expiry is decided.
async fn wait_settled(mut settled: watch::Receiver<u64>, deadline: Instant) -> Result<(), Problem> {
    let late = |_| {
        let detail = "the expiry of the member's session is being decided, retry";
        Problem::new(ErrorCode::Unavailable, detail)
    };
    // The channel never closes, because the handle owns the sender.
    let _ = tokio::time::timeout_at(deadline, settled.changed()).await.map_err(late)?;
    Ok(())
}
