//! The state machine of a classic group: its members, their protocols and assignments, and the phases of a rebalance.
//!
//! Time is not part of it: the metadata leader ends a phase that takes too long with [`ClassicGroup::end_phase`].
//!
//! A new generation begins before any member learns a new assignment. So an offset commit of the previous generation is
//! refused from then on, and the next reader of a partition sees all offsets that were committed before it.
//!
//! Invariants (see [`invariant`](crate::invariant)): the members support a common protocol; within a generation, an
//! assignment is stored once; joining ends as soon as all members have joined, except for the first members of an empty
//! group, which wait for others.
//!
//! Design: `docs/dev/design/kafka-groups.md`.

mod consumer;
mod membership;
mod protocol;

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use carnax_core::error_code::ErrorCode;
use carnax_core::name::{InstanceId, MemberId};
use carnax_core::problem::Problem;
use carnax_rpc::{
    ClassicAssignment, ClassicDescription, ClassicGeneration, ClassicMemberDescription, ClassicMetadata,
    ClassicPhase, ClassicProtocol, JoinClassicGroup, SyncClassicGroup,
};
use imbl::OrdMap;

use crate::deliberate_bugs::{self, DeliberateBug};
use crate::group_limits::unknown_member;

/// The epoch of classic members in the table of sessions. Their ids are never used twice.
pub const MEMBER_EPOCH: u32 = 0;
/// Kafka's clients store the generation as a signed number.
const GENERATION_MAX: u32 = i32::MAX.unsigned_abs();

/// A group with classic members.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ClassicGroup {
    /// The epoch of the group.
    pub(crate) generation: u32,
    pub(crate) phase: ClassicPhase,
    /// Whether the group was empty before: then joining ends only when its time is up.
    pub(crate) is_initial: bool,
    pub(crate) protocol_type: Arc<str>,
    /// The protocol of the last generation.
    pub(crate) protocol: Option<Arc<str>>,
    /// The member that computes the assignment.
    pub(crate) leader: Option<MemberId>,
    pub(crate) members: OrdMap<MemberId, Arc<ClassicMember>>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ClassicMember {
    /// Set for static members, which are not removed for joining late.
    pub(crate) instance: Option<InstanceId>,
    /// The previous member id of the instance, so that a delayed request of the replaced process does not replace its
    /// successor.
    pub(crate) former: Option<MemberId>,
    pub(crate) client: Arc<str>,
    pub(crate) host: Arc<str>,
    pub(crate) session_timeout_millis: u64,
    pub(crate) rebalance_timeout_millis: u64,
    pub(crate) protocols: Arc<[ClassicProtocol]>,
    /// The random number of its last request to join.
    pub(crate) attempt: u64,
    /// Whether it has joined the next generation; false outside of [`ClassicPhase::Joining`].
    pub(crate) joined: bool,
    /// Its assignment in this generation; empty until it is assigned.
    pub(crate) assignment: Bytes,
}

/// The progress of a request to join.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum JoinProgress {
    /// The group does not know the request.
    New,
    /// Other members have not joined yet.
    Waiting,
    Joined(ClassicGeneration),
}

impl ClassicGroup {
    /// A group without members, which the first one is about to join.
    pub(crate) fn new(generation: u32, protocol_type: &str) -> Self {
        Self {
            generation,
            phase: ClassicPhase::Joining,
            is_initial: true,
            protocol_type: protocol_type.into(),
            protocol: None,
            leader: None,
            members: OrdMap::new(),
        }
    }

    /// Adds or updates a member. The last missing member ends the phase.
    ///
    /// # Errors
    /// `unknown_member`, `instance_fenced`, `conflict`. Then the group is unchanged.
    pub(crate) fn join(&mut self, request: &JoinClassicGroup) -> Result<(), Problem> {
        let id = &request.member;
        let known = match self.member(id, request.instance.as_ref()) {
            Ok(known) => Some(Arc::clone(known)),
            Err(problem) if !request.is_new || self.was_replaced(id) || self.members.contains_key(id) => {
                return Err(problem);
            }
            Err(_) => None,
        };
        if self.generation >= GENERATION_MAX {
            return Err(Problem::new(ErrorCode::Conflict, "the group has no more generations: delete it"));
        }
        let replaced = request.instance.as_ref().and_then(|instance| self.holder(instance));
        let replaced = replaced.filter(|holder| *holder != id).cloned();
        self.check_protocols(request, replaced.as_ref())?;
        self.protocol_type = request.protocol_type.as_str().into();
        let former = match &replaced {
            Some(replaced) => self.members.remove(replaced),
            None => known.clone(),
        };
        let leads = self.leader.is_some() && (self.leader.as_ref() == Some(id) || self.leader == replaced);
        if leads {
            self.leader = Some(id.clone());
        }
        let is_retry = known.as_ref().is_some_and(|known| known.attempt == request.attempt);
        let is_changed = former.as_ref().is_none_or(|former| *former.protocols != request.protocols[..]);
        let member = ClassicMember::new(request, former.as_deref(), replaced.clone());
        self.members.insert(id.clone(), Arc::new(member));
        let keeps_generation = match self.phase {
            ClassicPhase::Joining => false,
            ClassicPhase::Assigning => replaced.is_none() && !is_changed,
            // A static member that restarts keeps its assignment, though its metadata usually differs.
            ClassicPhase::Stable if replaced.is_some() => self.preferred_protocol() == self.protocol,
            // The leader of a stable group joins again to compute another assignment.
            ClassicPhase::Stable => !is_changed && (!leads || is_retry),
        };
        if !keeps_generation {
            self.begin_joining();
            if let Some(member) = self.members.get_mut(id) {
                Arc::make_mut(member).joined = true;
            }
            self.end_joining_if_complete();
        }
        Ok(())
    }

    pub(crate) fn join_progress(&self, request: &JoinClassicGroup) -> JoinProgress {
        let is_joining = self.phase == ClassicPhase::Joining;
        let has_joined =
            |known: &Arc<ClassicMember>| known.attempt == request.attempt && (known.joined || !is_joining);
        if !self.members.get(&request.member).is_some_and(has_joined) {
            return JoinProgress::New;
        }
        let (Some(protocol), Some(leader), false) = (&self.protocol, &self.leader, is_joining) else {
            return JoinProgress::Waiting;
        };
        let leads = *leader == request.member;
        let metadata = |(id, member): (&MemberId, &Arc<ClassicMember>)| ClassicMetadata {
            member: id.clone(),
            instance: member.instance.clone(),
            metadata: member.metadata(protocol),
        };
        JoinProgress::Joined(ClassicGeneration {
            generation: self.generation,
            protocol: protocol.to_string(),
            leader: leader.clone(),
            members: if leads { self.members.iter().map(metadata).collect() } else { Vec::new() },
            skip_assignment: leads && self.phase == ClassicPhase::Stable,
        })
    }

    /// Stores the assignments that the leader of the group has computed; changes nothing for other members.
    ///
    /// # Errors
    /// As [`assignment`](Self::assignment).
    pub(crate) fn assign(&mut self, request: &SyncClassicGroup) -> Result<(), Problem> {
        self.assignment(request)?;
        if !self.needs_assignments_of(&request.member) {
            return Ok(());
        }
        for (id, assignment) in &request.assignments {
            if let Some(member) = self.members.get_mut(id) {
                Arc::make_mut(member).assignment = assignment.clone();
            }
        }
        self.phase = ClassicPhase::Stable;
        Ok(())
    }

    /// Whether the assignments of this member are needed.
    pub(crate) fn needs_assignments_of(&self, member: &MemberId) -> bool {
        self.phase == ClassicPhase::Assigning && self.leader.as_ref() == Some(member)
    }

    /// The assignment of a member, once the leader of the group has provided it.
    ///
    /// # Errors
    /// As [`check_generation`](Self::check_generation).
    pub(crate) fn assignment(
        &self,
        request: &SyncClassicGroup,
    ) -> Result<Option<ClassicAssignment>, Problem> {
        let SyncClassicGroup { member, instance, generation, .. } = request;
        let member = self.check_generation(member, instance.as_ref(), *generation)?;
        let protocol = self.protocol.as_ref().filter(|_| self.phase == ClassicPhase::Stable);
        Ok(protocol.map(|protocol| ClassicAssignment {
            protocol_type: self.protocol_type.to_string(),
            protocol: protocol.to_string(),
            assignment: member.assignment.clone(),
        }))
    }

    /// Checks that a member belongs to the current generation and need not join again.
    ///
    /// # Errors
    /// `unknown_member`, `instance_fenced`, `fenced`, `rebalancing`.
    pub(crate) fn check_generation(
        &self,
        id: &MemberId,
        instance: Option<&InstanceId>,
        generation: u32,
    ) -> Result<&ClassicMember, Problem> {
        let member = self.member_of(id, instance, generation)?;
        if self.phase == ClassicPhase::Joining { Err(rebalancing()) } else { Ok(member) }
    }

    /// Checks that a member may commit offsets: also while it has to join again, but not before it has an assignment.
    ///
    /// # Errors
    /// `unknown_member`, `instance_fenced`, `fenced`, `rebalancing`.
    pub(crate) fn check_commit(
        &self,
        id: &MemberId,
        instance: Option<&InstanceId>,
        generation: u32,
    ) -> Result<(), Problem> {
        self.member_of(id, instance, generation)?;
        if self.phase == ClassicPhase::Assigning { Err(rebalancing()) } else { Ok(()) }
    }

    /// Removes members; the others have to join again.
    pub(crate) fn remove(&mut self, ids: &[MemberId]) {
        self.forget(ids);
        self.begin_joining();
        self.end_joining_if_complete();
    }

    fn forget(&mut self, ids: &[MemberId]) {
        for id in ids {
            self.members.remove(id);
        }
        self.leader = self.leader.take().filter(|leader| self.members.contains_key(leader));
    }

    /// Ends a phase whose time is up; returns whether it ended. In `Joining`, the members that have not joined are
    /// removed. Static ones stay until their sessions expire. In `Assigning`, the leader of the group is removed.
    pub(crate) fn end_phase(&mut self, generation: u32, phase: ClassicPhase) -> bool {
        if (self.generation, self.phase) != (generation, phase) {
            return false;
        }
        match phase {
            ClassicPhase::Joining => {
                let is_late = |member: &ClassicMember| !member.joined && member.instance.is_none();
                let late = self.members.iter().filter(|(_, member)| is_late(member));
                let late: Vec<MemberId> = late.map(|(id, _)| id.clone()).collect();
                self.forget(&late);
                let has_joined = self.members.values().any(|member| member.joined);
                if has_joined {
                    self.end_joining();
                }
                has_joined || self.members.is_empty()
            }
            ClassicPhase::Assigning => {
                let leader: Vec<MemberId> = self.leader.iter().cloned().collect();
                self.remove(&leader);
                true
            }
            ClassicPhase::Stable => false,
        }
    }

    /// The longest time that a member allows for a phase.
    pub(crate) fn rebalance_timeout_millis(&self) -> u64 {
        self.members.values().map(|member| member.rebalance_timeout_millis).max().unwrap_or(0)
    }

    /// Bytes of the protocols of all members, and of their assignments.
    pub(crate) fn bytes(&self) -> (usize, usize) {
        self.members.values().fold((0, 0), |(protocols, assignments), member| {
            (protocols + protocol::bytes(&member.protocols), assignments + member.assignment.len())
        })
    }

    /// The sum of [`bytes`](Self::bytes).
    pub(crate) fn total_bytes(&self) -> u64 {
        let (protocols, assignments) = self.bytes();
        protocols as u64 + assignments as u64
    }

    pub(crate) fn describe(&self) -> ClassicDescription {
        let is_stable = self.phase == ClassicPhase::Stable;
        let describe = |(id, member): (&MemberId, &Arc<ClassicMember>)| ClassicMemberDescription {
            member: id.clone(),
            instance: member.instance.clone(),
            client: member.client.to_string(),
            host: member.host.to_string(),
            session_timeout_millis: member.session_timeout_millis,
            metadata: self.protocol.as_ref().map_or_else(Bytes::new, |protocol| member.metadata(protocol)),
            assignment: if is_stable { member.assignment.clone() } else { Bytes::new() },
        };
        ClassicDescription {
            phase: self.phase,
            protocol_type: self.protocol_type.to_string(),
            protocol: self.protocol.as_deref().map(str::to_owned),
            leader: self.leader.clone(),
            members: self.members.iter().map(describe).collect(),
        }
    }

    /// Finds a member; checks that no other one has its instance id.
    pub(crate) fn member(
        &self,
        id: &MemberId,
        instance: Option<&InstanceId>,
    ) -> Result<&Arc<ClassicMember>, Problem> {
        if let Some(instance) = instance {
            let holder = self.holder(instance).ok_or_else(|| unknown_member(id))?;
            if holder != id {
                let detail = format_args!("instance {instance} is member {holder} now, not {id}");
                return Err(Problem::new(ErrorCode::InstanceFenced, detail));
            }
        }
        self.members.get(id).ok_or_else(|| unknown_member(id))
    }

    /// Checks the invariants of the module documentation.
    pub(crate) fn is_valid(&self) -> bool {
        let is_joining = self.phase == ClassicPhase::Joining;
        let supports = |protocol: &Arc<str>| self.members.values().all(|member| member.supports(protocol));
        let mut instances = BTreeSet::new();
        let are_unique = self.members.values().filter_map(|member| member.instance.as_ref());
        let are_unique = are_unique.into_iter().all(|instance| instances.insert(instance));
        let has_joined = |member: &Arc<ClassicMember>| member.joined;
        !self.members.is_empty()
            && self.generation <= GENERATION_MAX
            && self.preferred_protocol().is_some()
            && are_unique
            && self.leader.as_ref().is_none_or(|leader| self.members.contains_key(leader))
            && if is_joining {
                self.is_initial || !self.members.values().all(has_joined)
            } else {
                let has_protocol = self.protocol.as_ref().is_some_and(supports);
                !self.is_initial
                    && has_protocol
                    && self.leader.is_some()
                    && !self.members.values().any(has_joined)
            }
    }

    pub(super) fn member_of(
        &self,
        id: &MemberId,
        instance: Option<&InstanceId>,
        generation: u32,
    ) -> Result<&ClassicMember, Problem> {
        let member = self.member(id, instance)?;
        if generation == self.generation {
            return Ok(member);
        }
        let detail = format_args!("the group has generation {}, not {generation}", self.generation);
        Err(Problem::new(ErrorCode::Fenced, detail).with(|facts| {
            facts.expected = Some(self.generation.to_string());
            facts.actual = Some(generation.to_string());
        }))
    }

    /// The member that has an instance id.
    fn holder(&self, instance: &InstanceId) -> Option<&MemberId> {
        let mut members = self.members.iter();
        members.find(|(_, member)| member.instance.as_ref() == Some(instance)).map(|(id, _)| id)
    }

    fn was_replaced(&self, id: &MemberId) -> bool {
        self.members.values().any(|member| member.former.as_ref() == Some(id))
    }

    fn begin_joining(&mut self) {
        if self.phase == ClassicPhase::Joining {
            return;
        }
        self.phase = ClassicPhase::Joining;
        self.is_initial = false;
    }

    fn end_joining_if_complete(&mut self) {
        let is_complete = !self.is_initial && self.members.values().all(|member| member.joined);
        if is_complete && !self.members.is_empty() {
            self.end_joining();
        }
    }

    /// Begins the next generation. Its leader is the previous one if it has joined, which keeps the assignment of
    /// sticky assignors stable.
    fn end_joining(&mut self) {
        let has_joined = |id: &MemberId| self.members.get(id).is_some_and(|member| member.joined);
        let joined = self.members.iter().filter(|(_, member)| member.joined).map(|(id, _)| id);
        let leader = self.leader.as_ref().filter(|leader| has_joined(leader)).or_else(|| joined.min());
        self.leader = leader.cloned();
        self.protocol = self.preferred_protocol();
        if !deliberate_bugs::makes(DeliberateBug::KeepGeneration) {
            self.generation = self.generation.saturating_add(1);
        }
        self.phase = ClassicPhase::Assigning;
        self.is_initial = false;
        let ids: Vec<MemberId> = self.members.keys().cloned().collect();
        for id in ids {
            if let Some(member) = self.members.get_mut(&id).map(Arc::make_mut) {
                member.joined = false;
                member.assignment = Bytes::new();
            }
        }
    }
}

impl ClassicMember {
    /// `former` is the previous state of the member, or the member that it replaces.
    fn new(request: &JoinClassicGroup, former: Option<&Self>, replaced: Option<MemberId>) -> Self {
        Self {
            instance: request.instance.clone(),
            former: replaced.or_else(|| former?.former.clone()),
            client: request.client.as_str().into(),
            host: request.host.as_str().into(),
            session_timeout_millis: request.session_timeout_millis,
            rebalance_timeout_millis: request.rebalance_timeout_millis,
            protocols: request.protocols.as_slice().into(),
            attempt: request.attempt,
            joined: former.is_some_and(|former| former.joined),
            assignment: former.map(|former| former.assignment.clone()).unwrap_or_default(),
        }
    }

    fn metadata(&self, protocol: &str) -> Bytes {
        let found = self.protocols.iter().find(|known| known.name == protocol);
        found.map(|found| found.metadata.clone()).unwrap_or_default()
    }
}

fn rebalancing() -> Problem {
    Problem::new(ErrorCode::Rebalancing, "the group is rebalancing: join again")
}
