//! What DescribeGroups and ConsumerGroupDescribe have in common.

use carnax_frontend_base::access::Caller;
use carnax_kafka::KafkaError;
use carnax_rpc::acl::{Operation, Resource};
use carnax_rpc::{GroupDescription, GroupPhase};

use super::super::authorized;
use super::response_size::{NO_ROOM, ResponseSize};
use super::{description, possible_group, summary};
use crate::server::KafkaServer;

#[derive(Debug)]
pub(super) struct Described {
    pub(super) group: GroupDescription,
    /// The protocol type of its current or last members, if they are classic; empty if it never had members.
    pub(super) protocol_type: Option<String>,
}

/// Returns none if the group does not exist. `size` is that of the response so far.
pub(super) async fn find(
    server: &KafkaServer,
    caller: &Caller,
    group_id: &str,
    size: ResponseSize,
) -> Result<Option<Described>, KafkaError> {
    let Some(name) = possible_group(caller, Operation::Describe, group_id)? else {
        return Ok(None);
    };
    if size.is_full() {
        return Err(NO_ROOM);
    }
    let Some(group) = description(server, &name).await? else { return Ok(None) };
    let protocol_type = if group.phase == GroupPhase::Empty {
        summary(server, &name).await?.and_then(|summary| summary.protocol_type)
    } else {
        group.classic.as_ref().map(|classic| classic.protocol_type.clone())
    };
    Ok(Some(Described { group, protocol_type }))
}

pub(super) fn not_found(group_id: &str) -> String {
    format!("group {:.300} does not exist", group_id.escape_debug().to_string())
}

pub(super) fn operations(caller: &Caller, group_id: &str) -> i32 {
    authorized::operations(caller, Resource::Group(group_id))
}

/// The address of a member in the notation of Java, in which tools expect it. It is known only for Kafka clients.
pub(super) fn host(address: &str) -> String {
    format!("/{address}")
}
