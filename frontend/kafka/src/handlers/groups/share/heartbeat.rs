//! ShareGroupHeartbeat: each member is assigned all partitions of its topics.
//!
//! The epoch of a member never changes, so every response contains the assignment.

use carnax_core::error_code::ErrorCode;
use carnax_core::limits;
use carnax_core::name::{GroupName, MemberId};
use carnax_core::topic::TopicName;
use carnax_frontend_base::access::Caller;
use carnax_frontend_base::metadata_client::CommandError;
use carnax_kafka::KafkaError;
use carnax_kafka::message::share::group::{ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse};
use carnax_rpc::acl::Operation;
use carnax_rpc::{HeartbeatQueue, JoinQueue, LeaveQueue, MemberAssignment};

use super::super::check_group;
use super::super::consumer::{self, check_readable, invalid};
use super::super::member_id::known_member;
use super::super::membership::Client;
use super::queues;
use crate::error::Refusal;
use crate::server::KafkaServer;

pub(crate) async fn heartbeat(
    server: &KafkaServer,
    caller: &Caller,
    client: Client<'_>,
    request: ShareGroupHeartbeatRequest,
) -> ShareGroupHeartbeatResponse {
    let is_leaving = request.member_epoch == ShareGroupHeartbeatRequest::LEAVE;
    consumer::respond(client, is_leaving, Box::pin(answer(server, caller, client, request))).await
}

async fn answer(
    server: &KafkaServer,
    caller: &Caller,
    client: Client<'_>,
    request: ShareGroupHeartbeatRequest,
) -> Result<ShareGroupHeartbeatResponse, Refusal> {
    check_fields(&request).map_err(invalid)?;
    let queue = check_group(caller, Operation::Read, &request.group_id)?;
    let member = known_member(&request.member_id).map_err(|_| invalid(consumer::INVALID_MEMBER_ID))?;
    let Ok(epoch) = u32::try_from(request.member_epoch) else {
        let left = server.services.client.idempotent_command(LeaveQueue { queue, member }).await;
        let was_member = left.map_err(|error| refusal(server, error))?.was_member;
        return consumer::left(was_member, request.member_id, request.member_epoch);
    };
    let assigned = take_part(server, caller, client, (queue, member), epoch, &request).await?;
    Ok(ShareGroupHeartbeatResponse {
        member_epoch: i32::try_from(assigned.epoch).unwrap_or(i32::MAX),
        ..consumer::response(request.member_id, &assigned, true)
    })
}

fn check_fields(request: &ShareGroupHeartbeatRequest) -> Result<(), &'static str> {
    let is_joining = request.member_epoch == ShareGroupHeartbeatRequest::JOIN;
    let has_no_topics = request.subscribed_topic_names.as_ref().is_none_or(Vec::is_empty);
    let is_invalid_rack = |rack: &str| rack.trim().is_empty() || rack.len() > limits::ADDRESS_BYTES_MAX;
    let faults = [
        (request.group_id.trim().is_empty(), "empty group id"),
        (request.rack_id.as_deref().is_some_and(is_invalid_rack), "rack id empty or too long"),
        (request.member_epoch < ShareGroupHeartbeatRequest::LEAVE, "invalid member epoch"),
        (is_joining && has_no_topics, "a joining member needs a list of topics"),
    ];
    faults.into_iter().find(|(is_present, _)| *is_present).map_or(Ok(()), |(_, fault)| Err(fault))
}

/// Joins, changes the subscription, or extends the session.
async fn take_part(
    server: &KafkaServer,
    caller: &Caller,
    client: Client<'_>,
    (queue, member): (GroupName, MemberId),
    epoch: u32,
    request: &ShareGroupHeartbeatRequest,
) -> Result<MemberAssignment, Refusal> {
    let metadata = &server.services.client;
    let Some(names) = &request.subscribed_topic_names else {
        let assigned =
            metadata.heartbeat(HeartbeatQueue { queue, member, epoch }, client.contention.arises()).await;
        return assigned.map_err(|error| refusal(server, error));
    };
    // No topic can have an invalid name, so it selects none.
    let topics: Vec<TopicName> = names.iter().filter_map(|name| name.parse().ok()).collect();
    // The state machine refuses this too, but only after all nodes have stored the request.
    if topics.len() > limits::QUEUE_TOPICS_MAX {
        let (count, max) = (topics.len(), limits::QUEUE_TOPICS_MAX);
        return Err(invalid(&format!("too many subscribed topics: {count}, limit {max}")));
    }
    check_readable(caller, &topics, &[])?;
    let join = JoinQueue {
        queue,
        member,
        epoch: (request.member_epoch != ShareGroupHeartbeatRequest::JOIN).then_some(epoch),
        client: client.stored_id(),
        host: client.address.to_string(),
        rack: request.rack_id.clone(),
        topics,
        session_timeout_millis: server.session_timeout_millis(),
        token: caller.account().cloned(),
    };
    metadata.idempotent_command(join).await.map_err(|error| refusal(server, error))
}

/// Clients stop after all errors except for those of the coordinator and of their membership.
fn refusal(server: &KafkaServer, error: CommandError) -> Refusal {
    let problem = error.into_problem();
    let error = match problem.code {
        // The client has to join again, even if the group was deleted.
        ErrorCode::QueueNotFound => Some(KafkaError::UnknownMemberId),
        ErrorCode::Fenced => Some(KafkaError::FencedMemberEpoch),
        ErrorCode::Internal => Some(KafkaError::CoordinatorNotAvailable),
        _ => None,
    };
    let usual = queues::refusal(server, &problem);
    Refusal { error: error.unwrap_or(usual.error), ..usual }
}
