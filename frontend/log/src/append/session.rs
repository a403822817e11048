//! Opens sessions with the metadata cluster. Their replies also give a frontend its first log time.

use carnax_core::error_code::SideEffects;
use carnax_core::id::{CommitNumber, Incarnation, SessionId};
use carnax_core::problem::{Problem, Reason};
use carnax_core::time::Timestamp;
use carnax_frontend_base::metadata_client::{Retries, is_node_error};
use carnax_platform::rpc::CallError;
use carnax_rpc::{OpenSession, SessionOpened};
use tokio::time::Instant;

use super::context::AppendContext;

#[derive(Debug, Clone, Copy)]
pub(super) struct Session {
    pub(super) id: SessionId,
    pub(super) incarnation: Incarnation,
    pub(super) next: CommitNumber,
}

impl From<SessionOpened> for Session {
    fn from(opened: SessionOpened) -> Self {
        Self { id: opened.session, incarnation: opened.incarnation, next: CommitNumber::FIRST }
    }
}

impl AppendContext {
    /// The current time, checked against the leader's. Retention compares timestamps with log time, so a timestamp from a
    /// clock that is far behind would delete its record at once.
    ///
    /// # Errors
    /// `no_quorum` if the log time is unknown and no leader answers.
    pub async fn now(&self) -> Result<Timestamp, Problem> {
        match self.log_clock.checked_time(&*self.clock) {
            Some(now) => Ok(now),
            None => Box::pin(self.ask_for_time()).await,
        }
    }

    /// Opens the session that the next commit needs anyway. Concurrent requests wait for the first one, in their order.
    async fn ask_for_time(&self) -> Result<Timestamp, Problem> {
        let end = Instant::now() + self.settings.commit_deadline;
        let mut unused = self.unused_session.lock().await;
        loop {
            if let Some(now) = self.log_clock.checked_time(&*self.clock) {
                return Ok(now);
            }
            *unused = Some(self.open_session(end).await?);
        }
    }

    /// The session that [`now`](Self::now) has opened, if any.
    pub(super) fn take_unused_session(&self) -> Option<Session> {
        self.unused_session.try_lock().ok()?.take().map(Session::from)
    }

    /// If a response is lost, its session expires unused.
    pub(super) async fn open_session(&self, end: Instant) -> Result<SessionOpened, Problem> {
        let mut retries = Retries::new("opening a session", 2);
        loop {
            let timeout = end.duration_since(Instant::now()).min(self.try_timeout);
            match self.client.try_command(OpenSession { frontend: self.name.clone() }, timeout).await {
                Ok(opened) => {
                    // The previous session may have ended because another cluster has taken the addresses of the nodes.
                    self.bucket.expire();
                    self.log_clock.update(opened.incarnation, opened.log_time, &*self.clock);
                    return Ok(opened);
                }
                Err(CallError::Refused(problem))
                    if problem.code.side_effects() == SideEffects::None && !is_worth_retrying(&problem) =>
                {
                    return Err(problem);
                }
                Err(error) => retries.wait_after(error, end).await?,
            }
        }
    }
}

/// No node of a fenced cluster accepts writes, so the client must learn it in time to try another address.
pub(super) fn is_worth_retrying(problem: &Problem) -> bool {
    is_node_error(problem.code) && problem.reason() != Some(Reason::ClusterFenced)
}
