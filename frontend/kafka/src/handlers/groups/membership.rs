//! JoinGroup, SyncGroup, Heartbeat and LeaveGroup.
//!
//! A metadata node holds calls that wait for other members only for a short time, so they are repeated until there is a
//! result or the client hangs up.

use std::net::IpAddr;
use std::time::Duration;

use carnax_core::error_code::ErrorCode;
use carnax_core::limits;
use carnax_core::name::{GroupName, InstanceId, MemberId};
use carnax_core::problem::Problem;
use carnax_frontend_base::access::Caller;
use carnax_frontend_base::metadata_client::CommandError;
use carnax_kafka::KafkaError;
use carnax_kafka::message::membership::{
    GroupMember, HeartbeatRequest, HeartbeatResponse, JoinGroupRequest, JoinGroupResponse, JoinedMember,
    LeaveGroupRequest, LeaveGroupResponse, LeavingMember, SyncGroupRequest, SyncGroupResponse,
};
use carnax_rpc::acl::Operation;
use carnax_rpc::{
    ClassicGeneration, ClassicProtocol, HeartbeatClassicGroup, JoinClassicGroup, LeaveGroup, SyncClassicGroup,
};
use tokio_util::sync::CancellationToken;

use super::last_commits::LastCommits;
use super::member_id::{instance, known_member, new_member, sent_instance};
use super::offered_members::OfferedMembers;
use super::pattern_filter::LastPatterns;
use super::{check_group, description, failure};
use crate::contention::Contention;
use crate::error;
use crate::incoming::Incoming;
use crate::server::KafkaServer;

/// The first version of JoinGroup in which a leader can be told to keep the assignment.
const SKIP_ASSIGNMENT_VERSION: i16 = 9;
/// The first version of JoinGroup in which a client can be told to join again with the member id in the response.
const MEMBER_ID_REQUIRED_VERSION: i16 = 4;

/// The first version of SyncGroup that names the protocol.
const SYNC_PROTOCOL_VERSION: i16 = 5;
/// In place of a negative generation or epoch. No group has it, and an unknown member still gets the error for that.
pub(super) const NO_GENERATION: u32 = u32::MAX;

/// A client, for the description of its group, and what its connection remembers.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Client<'a> {
    pub(crate) id: &'a str,
    pub(crate) address: IpAddr,
    /// The earliest time at which the request can have arrived, by the monotonic clock.
    pub(crate) arrived: Duration,
    pub(crate) incoming: &'a Incoming,
    pub(crate) contention: &'a Contention,
    pub(crate) offered_members: &'a OfferedMembers,
    pub(crate) last_commits: &'a LastCommits,
    pub(crate) last_patterns: &'a LastPatterns,
}

impl Client<'_> {
    /// As much of the client id as a member has room for.
    pub(super) fn stored_id(&self) -> String {
        self.id[..self.id.floor_char_boundary(limits::ADDRESS_BYTES_MAX)].to_owned()
    }
}

pub(crate) async fn join(
    server: &KafkaServer,
    caller: &Caller,
    client: Client<'_>,
    version: i16,
    request: JoinGroupRequest,
    hung_up: &CancellationToken,
) -> JoinGroupResponse {
    client.last_commits.note_join();
    let (member_id, protocol_type) = (request.member_id.clone(), request.protocol_type.clone());
    let failed = |error| JoinGroupResponse {
        error,
        generation_id: -1,
        member_id: member_id.clone(),
        ..Default::default()
    };
    // The id of a static member is replaced when its instance joins again.
    let needs_id = version >= MEMBER_ID_REQUIRED_VERSION
        && request.member_id.is_empty()
        && request.group_instance_id.is_none();
    let command = match join_command(server, caller, client, request) {
        Ok(command) => command,
        Err(error) => return failed(error),
    };
    if needs_id {
        let member_id = command.member.to_string();
        client.offered_members.add(command.member);
        return JoinGroupResponse { member_id, ..failed(KafkaError::MemberIdRequired) };
    }
    match join_generation(server, client, &command, hung_up).await {
        Ok(Some(generation)) => joined(generation, &command.member, protocol_type, version),
        // The client has closed the connection and does not receive the response.
        Ok(None) => failed(KafkaError::CoordinatorNotAvailable),
        Err(problem) => failed(failure(server, "JoinGroup", &problem)),
    }
}

fn join_command(
    server: &KafkaServer,
    caller: &Caller,
    client: Client<'_>,
    request: JoinGroupRequest,
) -> Result<JoinClassicGroup, KafkaError> {
    let group = check_group(caller, Operation::Read, &request.group_id)?;
    let timeout = |millis| u64::try_from(millis).unwrap_or(0);
    let session_timeout_millis = timeout(request.session_timeout_ms);
    let allowed = limits::MEMBER_SESSION_MIN..=limits::MEMBER_SESSION_MAX;
    if !allowed.contains(&Duration::from_millis(session_timeout_millis)) {
        return Err(KafkaError::InvalidSessionTimeout);
    }
    if request.protocol_type.is_empty() || request.protocols.is_empty() {
        return Err(KafkaError::InconsistentGroupProtocol);
    }
    // The state machine refuses these too, but only after all nodes have stored the request.
    let metadata_bytes: usize =
        request.protocols.iter().map(|protocol| protocol.name.len() + protocol.metadata.len()).sum();
    if request.protocols.len() > limits::CLASSIC_PROTOCOLS_MAX {
        return Err(error::group(ErrorCode::InvalidValue));
    }
    if metadata_bytes > limits::CLASSIC_METADATA_BYTES_MAX {
        return Err(error::group(ErrorCode::TooLarge));
    }
    let (member, is_new) = if request.member_id.is_empty() {
        (new_member(request.group_instance_id.as_deref().unwrap_or(client.id), server.random()), true)
    } else {
        let member = request.member_id.parse().map_err(|_| KafkaError::UnknownMemberId)?;
        let is_new = client.offered_members.take(&member);
        (member, is_new)
    };
    let protocols = request.protocols.into_iter();
    Ok(JoinClassicGroup {
        group,
        member,
        is_new,
        instance: instance(request.group_instance_id.as_deref())?,
        attempt: server.services.entropy.next_u64(),
        client: client.stored_id(),
        host: client.address.to_string(),
        session_timeout_millis,
        rebalance_timeout_millis: timeout(request.rebalance_timeout_ms),
        token: caller.account().cloned(),
        protocol_type: request.protocol_type,
        protocols: protocols
            .map(|protocol| ClassicProtocol { name: protocol.name, metadata: protocol.metadata })
            .collect(),
    })
}

/// Waits for the other members; `None` if the client hangs up.
async fn join_generation(
    server: &KafkaServer,
    client: Client<'_>,
    command: &JoinClassicGroup,
    hung_up: &CancellationToken,
) -> Result<Option<ClassicGeneration>, Problem> {
    loop {
        let join = server.services.client.idempotent_command(command.clone());
        // An abandoned request of a static member would replace the member that its client has become since.
        let reply =
            client.incoming.unless_closed(join).await.transpose().map_err(CommandError::into_problem)?;
        let is_closed = reply.is_none();
        if let Some(generation) = reply.and_then(|reply| reply.joined) {
            return Ok(Some(generation));
        }
        if is_closed || hung_up.is_cancelled() {
            if command.is_new {
                // The client has no generation. If it returns, it joins with a new id.
                let (group, member) = (command.group.clone(), command.member.clone());
                let leave = LeaveGroup { group, member, epoch: None, instance: None, returns: false };
                let _ = server.services.client.idempotent_command(leave).await;
            }
            return Ok(None);
        }
    }
}

fn joined(
    generation: ClassicGeneration,
    member: &MemberId,
    protocol_type: String,
    version: i16,
) -> JoinGroupResponse {
    // A client that does not know the flag must not believe that it leads the group.
    let hides_leader = generation.skip_assignment && version < SKIP_ASSIGNMENT_VERSION;
    let members = generation.members.into_iter().filter(|_| !hides_leader).map(|member| JoinedMember {
        member_id: member.member.to_string(),
        group_instance_id: member.instance.as_ref().map(sent_instance),
        metadata: member.metadata,
    });
    JoinGroupResponse {
        error: KafkaError::None,
        generation_id: i32::try_from(generation.generation).unwrap_or(i32::MAX),
        protocol_type: Some(protocol_type),
        protocol_name: Some(generation.protocol),
        leader: if hides_leader { String::new() } else { generation.leader.to_string() },
        skip_assignment: generation.skip_assignment,
        member_id: member.to_string(),
        members: members.collect(),
    }
}

pub(crate) async fn sync(
    server: &KafkaServer,
    caller: &Caller,
    version: i16,
    request: SyncGroupRequest,
    hung_up: &CancellationToken,
) -> SyncGroupResponse {
    let failed = |error| SyncGroupResponse { error, ..Default::default() };
    let (protocol_type, protocol_name) = (request.protocol_type, request.protocol_name);
    if version >= SYNC_PROTOCOL_VERSION && (protocol_type.is_none() || protocol_name.is_none()) {
        return failed(KafkaError::InconsistentGroupProtocol);
    }
    let Member { group, member, generation, instance } = match Member::parse(caller, &request.member) {
        Ok(member) => member,
        Err(error) => return failed(error),
    };
    // Assignments for others than members are ignored.
    let assignments = request.assignments.into_iter();
    let assignments =
        assignments.filter_map(|one| Some((one.member_id.parse().ok()?, one.assignment))).collect();
    let command = SyncClassicGroup { group, member, instance, generation, assignments };
    let assigned = loop {
        match server.services.client.idempotent_command(command.clone()).await.map(|sync| sync.assigned) {
            Ok(Some(assigned)) => break assigned,
            Ok(None) if hung_up.is_cancelled() => return failed(KafkaError::CoordinatorNotAvailable),
            Ok(None) => {}
            Err(error) => return failed(failure(server, "SyncGroup", &error.into_problem())),
        }
    };
    if protocol_type.is_some_and(|named| named != assigned.protocol_type)
        || protocol_name.is_some_and(|named| named != assigned.protocol)
    {
        return failed(KafkaError::InconsistentGroupProtocol);
    }
    SyncGroupResponse {
        error: KafkaError::None,
        protocol_type: Some(assigned.protocol_type),
        protocol_name: Some(assigned.protocol),
        assignment: assigned.assignment,
    }
}

pub(crate) async fn heartbeat(
    server: &KafkaServer,
    caller: &Caller,
    client: Client<'_>,
    request: HeartbeatRequest,
) -> HeartbeatResponse {
    let Member { group, member, generation, instance } = match Member::parse(caller, &request.member) {
        Ok(member) => member,
        Err(error) => return HeartbeatResponse { error },
    };
    let command = HeartbeatClassicGroup { group, member, instance, generation };
    let error = match server.services.client.heartbeat(command, client.contention.arises()).await {
        Ok(_) => KafkaError::None,
        Err(error) => failure(server, "Heartbeat", &error.into_problem()),
    };
    HeartbeatResponse { error }
}

pub(crate) async fn leave(
    server: &KafkaServer,
    caller: &Caller,
    client: Client<'_>,
    version: i16,
    request: LeaveGroupRequest,
) -> LeaveGroupResponse {
    let group = match check_group(caller, Operation::Read, &request.group_id) {
        Ok(group) => group,
        Err(error) => return LeaveGroupResponse { error, members: Vec::new() },
    };
    // Each member costs a command.
    if request.members.len() > limits::GROUP_MEMBERS_MAX {
        return LeaveGroupResponse { error: KafkaError::InvalidRequest, members: Vec::new() };
    }
    let mut members = Vec::with_capacity(request.members.len());
    for member in request.members {
        let leaving = leave_one(server, client, &group, &member);
        let left = if member.member_id.is_empty() {
            // The instance id of an abandoned request may belong to a new process.
            client.incoming.unless_closed(leaving).await.unwrap_or(Err(KafkaError::CoordinatorNotAvailable))
        } else {
            leaving.await
        };
        members.push((member, left.err().unwrap_or(KafkaError::None)));
    }
    let first = members.first().map_or(KafkaError::None, |(_, error)| *error);
    LeaveGroupResponse { error: if version < 3 { first } else { KafkaError::None }, members }
}

async fn leave_one(
    server: &KafkaServer,
    client: Client<'_>,
    group: &GroupName,
    leaving: &LeavingMember,
) -> Result<(), KafkaError> {
    let instance = instance(leaving.group_instance_id.as_deref())?;
    let member = match (&instance, leaving.member_id.as_str()) {
        // Administrators remove static members by name.
        (Some(instance), "") => holder(server, group, instance).await?.ok_or(KafkaError::UnknownMemberId)?,
        (_, member) => known_member(member)?,
    };
    if client.offered_members.take(&member) {
        return Ok(());
    }
    let command = LeaveGroup { group: group.clone(), member, epoch: None, instance, returns: false };
    let left = server.services.client.idempotent_command(command).await;
    let left = left.map_err(|error| failure(server, "LeaveGroup", &error.into_problem()))?;
    if left.was_member { Ok(()) } else { Err(KafkaError::UnknownMemberId) }
}

/// The member that has an instance id.
pub(super) async fn holder(
    server: &KafkaServer,
    group: &GroupName,
    instance: &InstanceId,
) -> Result<Option<MemberId>, KafkaError> {
    let Some(group) = description(server, group).await? else { return Ok(None) };
    let classic = group.classic.into_iter().flat_map(|classic| classic.members);
    let classic = classic.map(|member| (member.instance, member.member));
    let others = group.members.into_iter();
    let others = others.map(|member| (member.kafka.and_then(|kafka| kafka.instance), member.member));
    Ok(classic.chain(others).find(|(held, _)| held.as_ref() == Some(instance)).map(|(_, member)| member))
}

/// A member with valid names.
#[derive(Debug)]
struct Member {
    group: GroupName,
    member: MemberId,
    generation: u32,
    instance: Option<InstanceId>,
}

impl Member {
    fn parse(caller: &Caller, member: &GroupMember) -> Result<Self, KafkaError> {
        Ok(Self {
            group: check_group(caller, Operation::Read, &member.group_id)?,
            member: known_member(&member.member_id)?,
            generation: u32::try_from(member.generation_id).unwrap_or(NO_GENERATION),
            instance: instance(member.group_instance_id.as_deref())?,
        })
    }
}
