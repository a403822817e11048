//! The state that a consumer and its heartbeat task share, and the requests of the member.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use carnax_core::error_code::ErrorCode;
use carnax_core::http::{
    AssignmentResponse, CommitOffsetsRequest, CommitOffsetsResponse, HeartbeatRequest, JoinGroupRequest,
    LeftGroupResponse,
};
use carnax_core::name::{GroupName, MemberId};
use http::Method;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::membership::Membership;
use crate::client::Client;
use crate::error::RequestError;
use crate::retry::Operation;
use crate::transport::{ApiRequest, percent_encoded};

#[derive(Debug)]
pub(super) struct Member {
    pub(super) client: Client,
    pub(super) group: GroupName,
    pub(super) id: MemberId,
    /// Whether the caller chose the id, so that another process may use the same one.
    pub(super) has_fixed_id: bool,
    pub(super) join: JoinGroupRequest,
    pub(super) membership: Mutex<Membership>,
    /// Wakes the consumer.
    pub(super) changed: Notify,
    /// Wakes the heartbeat task.
    pub(super) wake: Notify,
}

impl Member {
    pub(super) fn lock(&self) -> MutexGuard<'_, Membership> {
        self.membership.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Ends the session if the error shows that the server no longer has this member. Returns whether it does.
    pub(super) fn handle_removal(&self, epoch: u32, error: &RequestError) -> bool {
        let is_fenced = error.is(ErrorCode::Fenced);
        if !is_fenced && !error.is(ErrorCode::UnknownMember) {
            return false;
        }
        tracing::warn!(group = %self.group, member = %self.id, epoch, %error, "removed from group");
        let now = Instant::now();
        if self.has_fixed_id && is_fenced {
            self.lock().replaced(epoch, now, Arc::new(error.clone()));
        } else {
            self.lock().removed(epoch, now);
        }
        self.changed.notify_one();
        self.wake.notify_one();
        true
    }

    pub(super) async fn join(&self, timeout: Duration) -> Result<AssignmentResponse, RequestError> {
        let request = ApiRequest::new(Method::POST, self.path("members")).json(&self.join)?;
        self.client.execute(&request, operation(timeout)).await?.json()
    }

    pub(super) async fn heartbeat(
        &self,
        heartbeat: &HeartbeatRequest,
        timeout: Duration,
    ) -> Result<AssignmentResponse, RequestError> {
        let path = self.path(&format!("members/{}/heartbeat", self.id));
        let request = ApiRequest::new(Method::POST, path).json(heartbeat)?;
        self.client.execute(&request, operation(timeout)).await?.json()
    }

    /// Leaves the group, in any epoch if none is given.
    pub(super) async fn leave(&self, epoch: Option<u32>) -> Result<LeftGroupResponse, RequestError> {
        let query = epoch.map(|epoch| format!("?epoch={epoch}")).unwrap_or_default();
        let request = ApiRequest::new(Method::DELETE, self.path(&format!("members/{}{query}", self.id)));
        self.client.execute(&request, self.client.operation(true)).await?.json()
    }

    pub(super) async fn commit_offsets(
        &self,
        commit: &CommitOffsetsRequest,
    ) -> Result<CommitOffsetsResponse, RequestError> {
        let request = ApiRequest::new(Method::POST, self.path("offsets")).json(commit)?;
        self.client.execute(&request, self.client.operation(true)).await?.json()
    }

    fn path(&self, subpath: &str) -> String {
        format!("/v1/groups/{}/{subpath}", percent_encoded(self.group.as_str()))
    }
}

/// Joins and heartbeats are idempotent.
fn operation(timeout: Duration) -> Operation {
    Operation {
        deadline: Instant::now() + timeout,
        attempt_timeout: timeout,
        repeat_unknown: true,
        handled_by_caller: None,
    }
}
