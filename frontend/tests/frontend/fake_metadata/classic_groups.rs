//! Classic groups, in which the first member does not wait for others.

use std::sync::Arc;

use carnax_core::problem::Problem;
use carnax_metadata_state::answer::{self, ClassicJoinStatus};
use carnax_metadata_state::{Command, State};
use carnax_platform::rpc::Router;
use carnax_rpc::{
    ClassicHeartbeat, ClassicJoin, ClassicPhase, ClassicSync, HeartbeatClassicGroup, JoinClassicGroup,
    SyncClassicGroup,
};

use super::{Inner, handler, query};

pub(super) fn routes(router: Router, inner: &Arc<Inner>) -> Router {
    router.unary(handler(inner, join)).unary(handler(inner, sync)).unary(query(inner, heartbeat))
}

pub(super) fn heartbeat(state: &State, request: &HeartbeatClassicGroup) -> Result<ClassicHeartbeat, Problem> {
    let timeout = answer::classic_heartbeat(state, request)?;
    Ok(ClassicHeartbeat { session_timeout_millis: timeout.as_millis().try_into().unwrap() })
}

fn join(inner: &Inner, request: &JoinClassicGroup) -> Result<ClassicJoin, Problem> {
    inner.apply(Command::JoinClassicGroup(request.clone()))?;
    let due = answer::group_phases(&inner.log().state).find(|due| due.phase == ClassicPhase::Joining);
    if let Some(due) = due {
        inner.apply(Command::EndGroupPhase {
            group: due.group,
            generation: due.generation,
            phase: due.phase,
        })?;
    }
    let status = answer::classic_join_status(&inner.log().state, request);
    let ClassicJoinStatus::Joined(generation) = status else { panic!("unexpected status {status:?}") };
    Ok(ClassicJoin { joined: Some(generation) })
}

fn sync(inner: &Inner, request: &SyncClassicGroup) -> Result<ClassicSync, Problem> {
    inner.apply(Command::AssignClassicGroup(request.clone()))?;
    answer::classic_assignment(&inner.log().state, request)
}
