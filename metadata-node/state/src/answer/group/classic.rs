//! Classic groups: the progress of calls that wait for other members, and the phases that the leader watches.

use std::time::Duration;

use carnax_core::name::{GroupName, MemberId};
use carnax_core::problem::Problem;
use carnax_rpc::{
    ClassicGeneration, ClassicPhase, ClassicSync, HeartbeatClassicGroup, JoinClassicGroup, SyncClassicGroup,
};

use crate::State;
use crate::group::{ClassicGroup, JoinProgress};
use crate::group_limits::unknown_member;

/// The progress of a request to join a classic group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ClassicJoinStatus {
    /// The group does not know the request: [`Command::JoinClassicGroup`](crate::Command::JoinClassicGroup) must be
    /// proposed.
    New,
    /// Other members have not joined yet.
    Waiting,
    /// The member belongs to this generation.
    Joined(ClassicGeneration),
}

/// A phase of a classic group that ends after some time.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupPhaseTimeout {
    pub group: GroupName,
    pub generation: u32,
    pub phase: ClassicPhase,
    /// The time after which [`Command::EndGroupPhase`](crate::Command::EndGroupPhase) must be proposed.
    pub timeout: Duration,
}

/// Returns the progress of a request to join.
pub fn classic_join_status(state: &State, request: &JoinClassicGroup) -> ClassicJoinStatus {
    let Some(group) = state.groups.by_name.get(&request.group) else { return ClassicJoinStatus::New };
    let progress = group.classic.as_ref().map(|classic| classic.join_progress(request));
    match progress {
        None | Some(JoinProgress::New) => ClassicJoinStatus::New,
        Some(JoinProgress::Waiting) => ClassicJoinStatus::Waiting,
        Some(JoinProgress::Joined(generation)) => ClassicJoinStatus::Joined(generation),
    }
}

/// Returns the assignment of a classic member, if it exists.
///
/// # Errors
/// `unknown_member`, `instance_fenced`, `fenced`, `rebalancing`.
pub fn classic_assignment(state: &State, request: &SyncClassicGroup) -> Result<ClassicSync, Problem> {
    let assigned = classic(state, &request.group, &request.member)?.assignment(request)?;
    Ok(ClassicSync { assigned })
}

/// Whether a group waits for the assignments in this request, so that
/// [`Command::AssignClassicGroup`](crate::Command::AssignClassicGroup) must be proposed.
pub fn must_assign(state: &State, request: &SyncClassicGroup) -> bool {
    let classic = classic(state, &request.group, &request.member);
    classic.is_ok_and(|classic| classic.needs_assignments_of(&request.member))
}

/// Checks the heartbeat of a classic member; returns its session timeout.
///
/// # Errors
/// `unknown_member`, `instance_fenced`, `fenced`, `rebalancing`.
pub fn classic_heartbeat(state: &State, request: &HeartbeatClassicGroup) -> Result<Duration, Problem> {
    let HeartbeatClassicGroup { group, member, instance, generation } = request;
    let classic = classic(state, group, member)?;
    let member = classic.check_generation(member, instance.as_ref(), *generation)?;
    Ok(Duration::from_millis(member.session_timeout_millis))
}

/// The session timeout of a classic member; none if it is not in the group.
pub fn classic_session(state: &State, group: &GroupName, member: &MemberId) -> Option<Duration> {
    let classic = classic(state, group, member).ok()?;
    Some(Duration::from_millis(classic.members.get(member)?.session_timeout_millis))
}

/// The classic groups that are rebalancing, in order of their names.
pub fn group_phases(state: &State) -> impl Iterator<Item = GroupPhaseTimeout> {
    let initial_delay = state.settings.typed.group_initial_delay;
    state.groups.rebalancing.iter().filter_map(move |name| {
        let classic = state.groups.by_name.get(name)?.classic.as_ref()?;
        let timeout = Duration::from_millis(classic.rebalance_timeout_millis());
        Some(GroupPhaseTimeout {
            group: name.clone(),
            generation: classic.generation,
            phase: classic.phase,
            timeout: if classic.is_initial { initial_delay } else { timeout },
        })
    })
}

fn classic<'a>(state: &'a State, group: &GroupName, member: &MemberId) -> Result<&'a ClassicGroup, Problem> {
    let group = state.groups.by_name.get(group);
    group.and_then(|group| group.classic.as_deref()).ok_or_else(|| unknown_member(member))
}
