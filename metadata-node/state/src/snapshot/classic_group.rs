//! Groups with classic members in a snapshot.

use std::sync::Arc;

use bytes::Bytes;
use carnax_core::name::{InstanceId, MemberId};
use carnax_rpc::{ClassicPhase, ClassicProtocol};
use imbl::OrdMap;
use serde::{Deserialize, Serialize};

use super::check::{Checked, require};
use crate::group::{ClassicGroup, ClassicMember};

/// The generation is the epoch of the group.
#[derive(Serialize, Deserialize)]
pub(super) struct ClassicGroupRow {
    phase: ClassicPhase,
    is_initial: bool,
    protocol_type: String,
    protocol: Option<String>,
    leader: Option<MemberId>,
}

#[derive(Serialize, Deserialize)]
pub(super) struct ClassicMemberRow {
    id: MemberId,
    instance: Option<InstanceId>,
    former: Option<MemberId>,
    client: String,
    host: String,
    session_timeout_millis: u64,
    rebalance_timeout_millis: u64,
    protocols: Vec<ClassicProtocol>,
    attempt: u64,
    joined: bool,
    assignment: Bytes,
}

pub(super) fn to_row(group: &ClassicGroup) -> ClassicGroupRow {
    ClassicGroupRow {
        phase: group.phase,
        is_initial: group.is_initial,
        protocol_type: group.protocol_type.to_string(),
        protocol: group.protocol.as_deref().map(str::to_owned),
        leader: group.leader.clone(),
    }
}

pub(super) fn from_row(row: ClassicGroupRow, generation: u32) -> ClassicGroup {
    let ClassicGroupRow { phase, is_initial, protocol_type, protocol, leader } = row;
    ClassicGroup {
        generation,
        phase,
        is_initial,
        protocol_type: protocol_type.into(),
        protocol: protocol.map(Into::into),
        leader,
        members: OrdMap::new(),
    }
}

pub(super) fn member_to_row(id: &MemberId, member: &ClassicMember) -> ClassicMemberRow {
    ClassicMemberRow {
        id: id.clone(),
        instance: member.instance.clone(),
        former: member.former.clone(),
        client: member.client.to_string(),
        host: member.host.to_string(),
        session_timeout_millis: member.session_timeout_millis,
        rebalance_timeout_millis: member.rebalance_timeout_millis,
        protocols: member.protocols.to_vec(),
        attempt: member.attempt,
        joined: member.joined,
        assignment: member.assignment.clone(),
    }
}

pub(super) fn add_member(group: &mut ClassicGroup, row: ClassicMemberRow) -> Checked {
    require(group.members.get_max().is_none_or(|(last, _)| *last < row.id), "members out of order")?;
    let member = ClassicMember {
        instance: row.instance,
        former: row.former,
        client: row.client.into(),
        host: row.host.into(),
        session_timeout_millis: row.session_timeout_millis,
        rebalance_timeout_millis: row.rebalance_timeout_millis,
        protocols: row.protocols.into(),
        attempt: row.attempt,
        joined: row.joined,
        assignment: row.assignment,
    };
    group.members.insert(row.id, Arc::new(member));
    Ok(())
}
