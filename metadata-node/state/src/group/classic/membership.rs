//! Classic groups among the other groups: commands, and limits over all members.

use std::sync::Arc;

use carnax_core::error_code::ErrorCode;
use carnax_core::limits;
use carnax_core::name::{GroupName, MemberId};
use carnax_core::problem::{Problem, Reason};
use carnax_rpc::{
    ClassicJoin, ClassicPhase, ClassicSync, JoinClassicGroup, LeaveGroup, LeftGroup, SyncClassicGroup,
};

use super::super::{Group, Groups};
use super::protocol::{at_most_bytes, check_shape};
use super::{ClassicGroup, JoinProgress};
use crate::feature_level::FeatureLevel;
use crate::group_limits::{at_most, check_client, check_session_timeout, unknown_member};
use crate::log::segment::Moment;

/// Kafka's clients send the timeout as a signed number.
const REBALANCE_TIMEOUT_MILLIS_MAX: u64 = (1 << 31) - 1;

impl Group {
    /// The classic members.
    ///
    /// # Errors
    /// `unknown_member` if there are none.
    fn classic(&self, member: &MemberId) -> Result<&ClassicGroup, Problem> {
        self.classic.as_deref().ok_or_else(|| unknown_member(member))
    }

    /// Stores changed classic members. A group that has become empty keeps only its offsets, and a generation that none
    /// of its members had.
    pub(in crate::group) fn set_classic(&mut self, classic: ClassicGroup) {
        let is_empty = classic.members.is_empty();
        self.epoch = classic.generation.saturating_add(u32::from(is_empty));
        self.classic = (!is_empty).then(|| Arc::new(classic));
    }
}

impl Groups {
    pub(crate) fn join_classic(
        &mut self,
        at: Moment,
        request: &JoinClassicGroup,
    ) -> Result<ClassicJoin, Problem> {
        check_join(at.level, request)?;
        let mut group = self.open(&request.group, at.time)?;
        if !group.members.is_empty() {
            let detail = "the group has members that use another protocol for groups";
            return Err(Problem::new(ErrorCode::Conflict, detail));
        }
        let before = group.classic.as_deref();
        let mut classic =
            before.cloned().unwrap_or_else(|| ClassicGroup::new(group.epoch, &request.protocol_type));
        classic.join(request)?;
        self.check_room_for_classic(before, &classic)?;
        let joined = match classic.join_progress(request) {
            JoinProgress::Joined(generation) => Some(generation),
            JoinProgress::New | JoinProgress::Waiting => None,
        };
        if at.level >= FeatureLevel::KAFKA_GROUP_RULES {
            group.protocol_type = Some(Arc::clone(&classic.protocol_type));
        }
        group.set_classic(classic);
        group.last_active = at.time;
        self.put(&request.group, group);
        Ok(ClassicJoin { joined })
    }

    pub(crate) fn assign_classic(
        &mut self,
        at: Moment,
        request: &SyncClassicGroup,
    ) -> Result<ClassicSync, Problem> {
        let group = self.by_name.get(&request.group).ok_or_else(|| unknown_member(&request.member))?;
        let before = group.classic(&request.member)?;
        let mut classic = before.clone();
        classic.assign(request)?;
        self.check_room_for_classic(Some(before), &classic)?;
        let assigned = classic.assignment(request)?;
        let mut group = (**group).clone();
        group.set_classic(classic);
        group.last_active = at.time;
        self.put(&request.group, group);
        Ok(ClassicSync { assigned })
    }

    /// Ends a phase whose time is up; returns whether it ended.
    pub(crate) fn end_phase(
        &mut self,
        at: Moment,
        name: &GroupName,
        generation: u32,
        phase: ClassicPhase,
    ) -> bool {
        let Some(group) = self.by_name.get(name) else { return false };
        let Some(mut classic) = group.classic.as_deref().cloned() else { return false };
        let has_ended = classic.end_phase(generation, phase);
        let mut group = (**group).clone();
        group.set_classic(classic);
        group.last_active = at.time;
        self.put(name, group);
        has_ended
    }

    /// Handles a member that leaves a classic group; none if the group has no classic members.
    pub(in crate::group) fn leave_classic(
        &mut self,
        at: Moment,
        request: &LeaveGroup,
    ) -> Option<Result<LeftGroup, Problem>> {
        let LeaveGroup { group: name, member, instance, .. } = request;
        let classic = self.by_name.get(name)?.classic.as_deref()?;
        match classic.member(member, instance.as_ref()) {
            Ok(_) => {}
            Err(problem) if problem.code == ErrorCode::UnknownMember => {
                return Some(Ok(LeftGroup { was_member: false }));
            }
            Err(problem) => return Some(Err(problem)),
        }
        self.remove_classic(at, name, std::slice::from_ref(member));
        Some(Ok(LeftGroup { was_member: true }))
    }

    pub(in crate::group) fn remove_classic(&mut self, at: Moment, name: &GroupName, members: &[MemberId]) {
        let Some(group) = self.by_name.get(name) else { return };
        let Some(mut classic) = group.classic.as_deref().cloned() else { return };
        classic.remove(members);
        let mut group = (**group).clone();
        group.set_classic(classic);
        group.last_active = at.time;
        self.put(name, group);
    }

    /// Checks the limits after a change of a classic group.
    fn check_room_for_classic(
        &self,
        before: Option<&ClassicGroup>,
        after: &ClassicGroup,
    ) -> Result<(), Problem> {
        let wanted = after.members.len() as u64;
        let had = before.map_or(0, |before| before.members.len() as u64);
        if wanted > had {
            at_most("members in the group", wanted, limits::GROUP_MEMBERS_MAX as u64)
                .map_err(|problem| problem.with_reason(Reason::GroupFull))?;
            let all = self.member_count.saturating_sub(had).saturating_add(wanted);
            at_most("members", all, limits::MEMBERS_MAX as u64)?;
        }
        let (protocols, assignments) = after.bytes();
        at_most_bytes("metadata of the group", protocols, limits::CLASSIC_GROUP_BYTES_MAX)?;
        at_most_bytes("assignments of the group", assignments, limits::CLASSIC_GROUP_BYTES_MAX)?;
        let had = before.map_or(0, ClassicGroup::total_bytes);
        let all = self.classic_bytes.saturating_sub(had).saturating_add(after.total_bytes());
        if after.total_bytes() <= had {
            return Ok(());
        }
        at_most("bytes of metadata and assignments", all, limits::CLASSIC_BYTES_MAX)
    }
}

fn check_join(level: FeatureLevel, request: &JoinClassicGroup) -> Result<(), Problem> {
    check_session_timeout(request.session_timeout_millis)?;
    check_client(&request.client)?;
    check_client(&request.host)?;
    if request.rebalance_timeout_millis > REBALANCE_TIMEOUT_MILLIS_MAX {
        let detail = format_args!(
            "rebalance timeout out of range: {} ms, allowed up to {REBALANCE_TIMEOUT_MILLIS_MAX} ms",
            request.rebalance_timeout_millis
        );
        return Err(Problem::new(ErrorCode::InvalidValue, detail));
    }
    check_shape(level, &request.protocol_type, &request.protocols)
}
