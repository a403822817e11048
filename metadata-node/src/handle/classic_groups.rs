//! Classic groups: calls that wait for other members.
//!
//! A call is held for a short time and then answered without a result, so that the caller repeats it. While it is held,
//! the session of its member does not expire, and afterwards it starts anew.

use std::time::Duration;

use carnax_core::limits;
use carnax_core::problem::Problem;
use carnax_metadata_state::answer::{self, ClassicJoinStatus};
use carnax_metadata_state::{CLASSIC_MEMBER_EPOCH, Command};
use carnax_rpc::{
    ClassicGeneration, ClassicHeartbeat, ClassicJoin, ClassicSync, HeartbeatClassicGroup, JoinClassicGroup,
    LeaveGroup, LeftGroup, SyncClassicGroup,
};
use tokio::time::Instant;

use super::{Handle, reply};

impl Handle {
    pub(crate) async fn join_classic_group(&self, request: JoinClassicGroup) -> Result<ClassicJoin, Problem> {
        self.counted(self.check_leadership())?;
        let session = self.hold_session(&request.group, &request.member).await?;
        let until = hold_until(Duration::from_millis(request.session_timeout_millis));
        let joined = self.join_generation(&request, until).await?;
        let timeout = answer::classic_session(&self.raft().state().state, &request.group, &request.member);
        if let Some(timeout) = timeout {
            session.restart(CLASSIC_MEMBER_EPOCH, timeout);
        }
        Ok(ClassicJoin { joined })
    }

    async fn join_generation(
        &self,
        request: &JoinClassicGroup,
        until: Instant,
    ) -> Result<Option<ClassicGeneration>, Problem> {
        let mut phases = self.sessions().watch_phases();
        // One proposal per call, so that two clients with the same member id cannot flood the log.
        let mut is_proposed = false;
        loop {
            let status = answer::classic_join_status(&self.raft().state().state, request);
            match status {
                ClassicJoinStatus::New if !is_proposed => {
                    is_proposed = true;
                    let joined = self.propose_request(request.clone()).await?.joined;
                    self.sessions().notify_phases();
                    if joined.is_some() {
                        return Ok(joined);
                    }
                }
                ClassicJoinStatus::Joined(_) => {
                    let view = self.linearizable_at_leader().await?;
                    if let ClassicJoinStatus::Joined(generation) =
                        answer::classic_join_status(&view.state, request)
                    {
                        return Ok(Some(generation));
                    }
                }
                ClassicJoinStatus::New | ClassicJoinStatus::Waiting => {}
            }
            if tokio::time::timeout_at(until, phases.changed()).await.is_err() {
                return Ok(None);
            }
        }
    }

    pub(crate) async fn sync_classic_group(&self, request: SyncClassicGroup) -> Result<ClassicSync, Problem> {
        self.counted(self.check_leadership())?;
        let _session = self.hold_session(&request.group, &request.member).await?;
        let timeout = answer::classic_session(&self.raft().state().state, &request.group, &request.member);
        let until = hold_until(timeout.unwrap_or_default());
        let mut phases = self.sessions().watch_phases();
        loop {
            let view = self.linearizable_at_leader().await?;
            let sync = self.counted(answer::classic_assignment(&view.state, &request))?;
            if sync.assigned.is_some() {
                return Ok(sync);
            }
            if answer::must_assign(&view.state, &request) {
                let assigned = reply!(self, Command::AssignClassicGroup(request), ClassicGroupAssigned);
                self.sessions().notify_phases();
                return assigned;
            }
            if tokio::time::timeout_at(until, phases.changed()).await.is_err() {
                return Ok(sync);
            }
        }
    }

    pub(crate) async fn heartbeat_classic_group(
        &self,
        request: HeartbeatClassicGroup,
    ) -> Result<ClassicHeartbeat, Problem> {
        let answer = self.confirmed_heartbeat(&request).await;
        let result = if answer.is_ok() { "answered" } else { "refused" };
        self.metrics().heartbeats.with_label_values(&[result]).inc();
        answer
    }

    async fn confirmed_heartbeat(
        &self,
        request: &HeartbeatClassicGroup,
    ) -> Result<ClassicHeartbeat, Problem> {
        self.counted(self.check_leadership())?;
        let _session = self.hold_session(&request.group, &request.member).await?;
        let view = self.session_state(|state| answer::classic_heartbeat(state, request).is_ok()).await?;
        self.counted(self.check_leadership())?;
        let timeout = self.counted(answer::classic_heartbeat(&view.state, request))?;
        Ok(ClassicHeartbeat {
            session_timeout_millis: u64::try_from(timeout.as_millis()).unwrap_or(u64::MAX),
        })
    }

    pub(crate) async fn leave_group(&self, request: LeaveGroup) -> Result<LeftGroup, Problem> {
        let left = self.propose_request(request).await;
        self.sessions().notify_phases();
        left
    }

    pub(super) fn check_leadership(&self) -> Result<(), Problem> {
        if self.raft().leading_term().is_some() { Ok(()) } else { Err(self.not_leading()) }
    }
}

/// The time until which a call of a member with this session timeout is held: it must repeat the call in time.
fn hold_until(session_timeout: Duration) -> Instant {
    Instant::now() + limits::CLASSIC_WAIT_MAX.min(session_timeout / 3)
}
