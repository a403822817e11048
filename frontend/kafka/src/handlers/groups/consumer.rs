//! ConsumerGroupHeartbeat: members of groups whose assignments the metadata nodes compute (KIP-848).
//!
//! Such a member knows only one epoch, that of its assignment. The response contains the assignment if the member has
//! another one, so a lost response does no harm.

use carnax_core::error_code::ErrorCode;
use carnax_core::id::{PartitionIndex, TopicId, TopicPartition};
use carnax_core::limits;
use carnax_core::name::{GroupName, MemberId, TopicPattern};
use carnax_core::problem::Problem;
use carnax_core::topic::TopicName;
use carnax_frontend_base::access::Caller;
use carnax_kafka::KafkaError;
use carnax_kafka::consumer_protocol::CONSUMER;
use carnax_kafka::message::consumer_group::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, TopicIdPartitions,
};
use carnax_rpc::acl::{Operation, Resource, TopicFilter};
use carnax_rpc::{
    AssignedTopic, Assignor, GroupSummary, Heartbeat, JoinGroup, KafkaHeartbeat, KafkaJoin, LeaveGroup,
    MemberAssignment,
};

use super::member_id::{instance, known_member, new_member};
use super::membership::{Client, holder};
use super::{check_group, failure, summary, topic_regex};
use crate::error::Refusal;
use crate::server::KafkaServer;

/// The names of the assignment strategies in Kafka.
const UNIFORM: &str = "uniform";
const RANGE: &str = "range";
/// The first version in which clients create their member ids.
const CLIENT_IDS_VERSION: i16 = 1;
pub(super) const INVALID_MEMBER_ID: &str =
    "invalid member id: expected 1 to 128 bytes, counting 3 for each special character";

pub(crate) async fn heartbeat(
    server: &KafkaServer,
    caller: &Caller,
    client: Client<'_>,
    version: i16,
    request: ConsumerGroupHeartbeatRequest,
) -> ConsumerGroupHeartbeatResponse {
    if request.member_epoch == ConsumerGroupHeartbeatRequest::JOIN {
        client.last_commits.note_join();
    }
    let is_leaving = request.member_epoch < ConsumerGroupHeartbeatRequest::JOIN;
    respond(client, is_leaving, Box::pin(answer(server, caller, client, version, request))).await
}

/// Awaits the answer to a heartbeat, also that of a share group.
pub(super) async fn respond(
    client: Client<'_>,
    is_leaving: bool,
    answering: impl Future<Output = Result<ConsumerGroupHeartbeatResponse, Refusal>>,
) -> ConsumerGroupHeartbeatResponse {
    // A member may leave without waiting for the response. Other abandoned requests could restore an old subscription.
    let answer = if is_leaving {
        answering.await
    } else {
        let answer = client.incoming.unless_closed(answering).await;
        answer.unwrap_or_else(|| Err(KafkaError::CoordinatorNotAvailable.into()))
    };
    answer.unwrap_or_else(|refusal| {
        let (error, error_message) = refusal.into_fields();
        ConsumerGroupHeartbeatResponse { error, error_message, ..Default::default() }
    })
}

async fn answer(
    server: &KafkaServer,
    caller: &Caller,
    client: Client<'_>,
    version: i16,
    mut request: ConsumerGroupHeartbeatRequest,
) -> Result<ConsumerGroupHeartbeatResponse, Refusal> {
    let group = match check_group(caller, Operation::Read, &request.group_id) {
        Ok(_) | Err(KafkaError::InvalidGroupId) if request.group_id.trim().is_empty() => {
            return Err(invalid("empty group id"));
        }
        checked => checked?,
    };
    check_fields(version, &request).map_err(invalid)?;
    assignor(request.server_assignor.as_deref())?;
    if request.member_id.is_empty() {
        request.member_id = new_member(client.id, server.random()).to_string();
    }
    let member = known_member(&request.member_id).map_err(|_| invalid(INVALID_MEMBER_ID))?;
    let instance = instance(request.instance_id.as_deref())?;
    let answer = answer_member(server, caller, client, (&group, &member), &request).await;
    if let (Err(Refusal { error: KafkaError::UnknownMemberId, .. }), Some(instance)) = (&answer, &instance)
        && holder(server, &group, instance).await?.is_some_and(|holder| holder != member)
    {
        let message = format!("instance {instance} belongs to another member");
        return Err(Refusal { error: KafkaError::FencedInstanceId, message });
    }
    answer
}

async fn answer_member(
    server: &KafkaServer,
    caller: &Caller,
    client: Client<'_>,
    member: (&GroupName, &MemberId),
    request: &ConsumerGroupHeartbeatRequest,
) -> Result<ConsumerGroupHeartbeatResponse, Refusal> {
    let sent_id = request.member_id.clone();
    let Ok(epoch) = u32::try_from(request.member_epoch) else {
        return leave(server, member, sent_id, request.member_epoch).await;
    };
    let assigned = take_part(server, caller, client, member, epoch, request).await?;
    // A full request comes from a client that may have missed responses.
    let is_full =
        request.rebalance_timeout_ms >= 0 || request.member_epoch == ConsumerGroupHeartbeatRequest::JOIN;
    Ok(response(sent_id, &assigned, is_full || assigned.assignment_epoch != u64::from(epoch)))
}

/// Checks the fields that each kind of request needs.
fn check_fields(version: i16, request: &ConsumerGroupHeartbeatRequest) -> Result<(), &'static str> {
    let is_joining = request.member_epoch == ConsumerGroupHeartbeatRequest::JOIN;
    let is_blank = |text: &str| text.trim().is_empty();
    let is_restart = request.member_epoch == ConsumerGroupHeartbeatRequest::LEAVE_FOR_RESTART;
    let owns_none = request.topic_partitions.as_ref().is_some_and(Vec::is_empty);
    let faults = [
        (is_blank(&request.member_id) && (version >= CLIENT_IDS_VERSION || !is_joining), "empty member id"),
        (request.instance_id.as_deref().is_some_and(is_blank), "empty instance id"),
        (request.rack_id.as_deref().is_some_and(is_blank), "empty rack id"),
        (request.member_epoch < ConsumerGroupHeartbeatRequest::LEAVE_FOR_RESTART, "invalid member epoch"),
        (
            is_restart && request.instance_id.is_none(),
            "a member that leaves for a restart needs an instance id",
        ),
        (is_joining && request.rebalance_timeout_ms == -1, "a joining member needs a rebalance timeout"),
        (is_joining && !owns_none, "a joining member needs an empty list of partitions"),
        (
            is_joining && !subscribes(request),
            "a joining member needs a list of topics or a regular expression",
        ),
    ];
    faults.into_iter().find(|(is_present, _)| *is_present).map_or(Ok(()), |(_, fault)| Err(fault))
}

fn subscribes(request: &ConsumerGroupHeartbeatRequest) -> bool {
    request.subscribed_topic_names.is_some() || request.subscribed_topic_regex.is_some()
}

/// Joins, or extends the session and changes the subscription.
async fn take_part(
    server: &KafkaServer,
    caller: &Caller,
    client: Client<'_>,
    (group, member): (&GroupName, &MemberId),
    epoch: u32,
    request: &ConsumerGroupHeartbeatRequest,
) -> Result<MemberAssignment, Refusal> {
    let mut current = None;
    if request.member_epoch != ConsumerGroupHeartbeatRequest::JOIN {
        let owned = request.topic_partitions.as_ref().map(|owned| partitions(owned));
        let heartbeat = Heartbeat {
            group: group.clone(),
            member: member.clone(),
            epoch,
            assignment_epoch: epoch.into(),
            kafka: Some(KafkaHeartbeat { owned }),
        };
        let interrupt = async {
            // A change of the subscription does not wait for a batch.
            if !subscribes(request) {
                client.contention.arises().await;
            }
        };
        let known = server.services.client.heartbeat(heartbeat, interrupt).await;
        let known = known.map_err(|error| refusal(server, &error.into_problem()))?;
        if !subscribes(request) && !kept_patterns(server, caller, client, (group, member)).await?.1 {
            return Ok(known);
        }
        current = Some(u32::try_from(known.assignment_epoch).unwrap_or(u32::MAX));
    }
    let join =
        join_command(server, caller, client, (group.clone(), member.clone()), current, request).await?;
    client.last_patterns.forget();
    let problem = match server.services.client.idempotent_command(join).await {
        Ok(assigned) => return Ok(assigned),
        Err(error) => error.into_problem(),
    };
    // Waiting makes sense only during a migration of consumers.
    if problem.code == ErrorCode::Conflict {
        let has_others = |group: GroupSummary| {
            group.members > 0 && group.protocol_type.is_some_and(|protocol_type| protocol_type != CONSUMER)
        };
        // Without a summary, the name is that of a share group.
        if summary(server, group).await?.is_none_or(has_others) {
            return Err(Refusal::new(
                KafkaError::GroupIdNotFound,
                "the members of the group are not consumers",
            ));
        }
    }
    Err(refusal(server, &problem))
}

async fn leave(
    server: &KafkaServer,
    (group, member): (&GroupName, &MemberId),
    sent_id: String,
    epoch: i32,
) -> Result<ConsumerGroupHeartbeatResponse, Refusal> {
    let returns = epoch == ConsumerGroupHeartbeatRequest::LEAVE_FOR_RESTART;
    let leave =
        LeaveGroup { group: group.clone(), member: member.clone(), epoch: None, instance: None, returns };
    let reply = server.services.client.idempotent_command(leave).await;
    left(reply.map_err(|error| refusal(server, &error.into_problem()))?.was_member, sent_id, epoch)
}

/// The answer to a member that leaves.
pub(super) fn left(
    was_member: bool,
    sent_id: String,
    epoch: i32,
) -> Result<ConsumerGroupHeartbeatResponse, Refusal> {
    if !was_member {
        return Err(Refusal::new(KafkaError::UnknownMemberId, "the member is not in the group"));
    }
    Ok(ConsumerGroupHeartbeatResponse { member_id: Some(sent_id), member_epoch: epoch, ..Default::default() })
}

/// `is_new` tells whether the client needs the assignment.
pub(super) fn response(
    member_id: String,
    assigned: &MemberAssignment,
    is_new: bool,
) -> ConsumerGroupHeartbeatResponse {
    let member_epoch = i32::try_from(assigned.assignment_epoch).unwrap_or(i32::MAX);
    let topic = |topic: &AssignedTopic| TopicIdPartitions {
        topic_id: topic.topic_id.to_bytes(),
        partitions: indexes(&topic.partitions),
    };
    ConsumerGroupHeartbeatResponse {
        error: KafkaError::None,
        error_message: None,
        member_id: Some(member_id),
        member_epoch,
        heartbeat_interval_ms: i32::try_from(assigned.heartbeat_interval_millis).unwrap_or(i32::MAX),
        assignment: is_new.then(|| assigned.partitions.iter().map(topic).collect()),
    }
}

/// `epoch` is that of a member which changes its subscription.
async fn join_command(
    server: &KafkaServer,
    caller: &Caller,
    client: Client<'_>,
    (group, member): (GroupName, MemberId),
    epoch: Option<u32>,
    request: &ConsumerGroupHeartbeatRequest,
) -> Result<JoinGroup, Refusal> {
    let assignor = assignor(request.server_assignor.as_deref())?;
    let (same_topics, same_patterns) =
        (request.subscribed_topic_names.is_none(), request.subscribed_topic_regex.is_none());
    let patterns = patterns(request.subscribed_topic_regex.as_deref().unwrap_or_default())?;
    // No topic can have an invalid name, so it selects none.
    let names = request.subscribed_topic_names.as_deref().unwrap_or_default();
    let topics: Vec<TopicName> = names.iter().filter_map(|name| name.parse().ok()).collect();
    let kept = match same_patterns {
        true => kept_patterns(server, caller, client, (&group, &member)).await?.0,
        false => Vec::new(),
    };
    let filter = caller.topic_filter(if same_patterns { &kept } else { &patterns });
    // The state machine refuses this too, but only after all nodes have stored the request.
    let (count, max) = (
        topics.len() + filter.as_ref().map_or(0, TopicFilter::entries),
        limits::KAFKA_SUBSCRIPTION_TOPICS_MAX,
    );
    if count > max {
        let acls = if filter.is_some() { " and ACLs for the regular expression" } else { "" };
        return Err(invalid(&format!("too many subscribed topics{acls}: {count}, limit {max}")));
    }
    check_readable(caller, &topics, if filter.is_some() { &[] } else { &patterns })?;
    let host = client.address.to_string();
    let rebalance_timeout_millis = u64::try_from(request.rebalance_timeout_ms).ok();
    let instance = instance(request.instance_id.as_deref())?;
    let kafka = KafkaJoin { epoch, instance, host, rebalance_timeout_millis, same_topics, same_patterns };
    Ok(JoinGroup {
        group,
        member,
        client: client.stored_id(),
        topics,
        patterns,
        assignor,
        session_timeout_millis: server.session_timeout_millis(),
        kafka: Some(kafka),
        token: caller.account().cloned(),
        filter,
    })
}

/// The patterns that a member has, and whether other topics than before are permitted among their matches.
async fn kept_patterns(
    server: &KafkaServer,
    caller: &Caller,
    client: Client<'_>,
    member: (&GroupName, &MemberId),
) -> Result<(Vec<TopicPattern>, bool), Refusal> {
    let compared = client.last_patterns.compare(&server.services.client, caller, member).await;
    compared.map_err(|problem| refusal(server, &problem))
}

fn assignor(name: Option<&str>) -> Result<Option<Assignor>, Refusal> {
    match name {
        None => Ok(None),
        Some(UNIFORM) => Ok(Some(Assignor::Sticky)),
        Some(RANGE) => Ok(Some(Assignor::Range)),
        Some(other) => {
            let message = format!("unknown assignor {other:.100}: expected {UNIFORM} or {RANGE}");
            Err(Refusal { error: KafkaError::UnsupportedAssignor, message })
        }
    }
}

pub(super) fn assignor_name(assignor: Assignor) -> &'static str {
    match assignor {
        Assignor::Sticky => UNIFORM,
        Assignor::Range => RANGE,
    }
}

fn patterns(regex: &str) -> Result<Vec<TopicPattern>, Refusal> {
    if regex.is_empty() {
        return Ok(Vec::new());
    }
    topic_regex::patterns(regex).map_err(|error| Refusal {
        error: KafkaError::InvalidRegularExpression,
        message: format!("{error}: {regex:.1000}"),
    })
}

/// Checks that the caller may read all subscribed topics, including any that a pattern can match.
pub(super) fn check_readable(
    caller: &Caller,
    topics: &[TopicName],
    patterns: &[TopicPattern],
) -> Result<(), Refusal> {
    let may_read = |topic: &TopicName| caller.check(Operation::Read, Resource::Topic(topic.as_str())).is_ok();
    let may_read_all = |pattern: &TopicPattern| caller.check_pattern(Operation::Read, pattern).is_ok();
    match topics.iter().all(may_read) && patterns.iter().all(may_read_all) {
        true => Ok(()),
        false => Err(KafkaError::TopicAuthorizationFailed.into()),
    }
}

fn partitions(owned: &[TopicIdPartitions]) -> Vec<TopicPartition> {
    let of_topic = |owned: &TopicIdPartitions| {
        let topic = TopicId::from_bytes(owned.topic_id);
        let indexes = owned.partitions.iter().filter_map(|index| u32::try_from(*index).ok());
        indexes
            .map(move |index| TopicPartition { topic, partition: PartitionIndex(index) })
            .collect::<Vec<_>>()
    };
    let mut partitions: Vec<TopicPartition> = owned.iter().flat_map(of_topic).collect();
    partitions.sort();
    partitions.dedup();
    partitions
}

pub(super) fn indexes(partitions: &[PartitionIndex]) -> Vec<i32> {
    partitions.iter().filter_map(|partition| i32::try_from(partition.0).ok()).collect()
}

pub(super) fn invalid(message: &str) -> Refusal {
    Refusal::new(KafkaError::InvalidRequest, message)
}

/// Clients stop after all errors except for those of the coordinator and of their membership.
fn refusal(server: &KafkaServer, problem: &Problem) -> Refusal {
    let usual = failure(server, "ConsumerGroupHeartbeat", problem);
    let error = match problem.code {
        // The client has to join again, even if the group was deleted.
        ErrorCode::UnknownMember | ErrorCode::GroupNotFound => KafkaError::UnknownMemberId,
        ErrorCode::Fenced => KafkaError::FencedMemberEpoch,
        ErrorCode::InstanceFenced => KafkaError::UnreleasedInstanceId,
        // The group has classic members. During a migration, the client waits until they have left.
        ErrorCode::Conflict | ErrorCode::Internal => KafkaError::CoordinatorNotAvailable,
        _ => usual,
    };
    Refusal::new(error, problem)
}
