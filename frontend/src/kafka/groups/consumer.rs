//! ConsumerGroupHeartbeat: members of groups whose assignments the metadata nodes compute (KIP-848).
//!
//! Such a member knows only one epoch, that of its assignment. The response contains the assignment if the member has
//! another one, so a lost response does no harm.

use carnax_core::access::{Operation, Resource};
use carnax_core::error_code::ErrorCode;
use carnax_core::id::{PartitionIndex, TopicId, TopicPartition};
use carnax_core::metadata::{
    AssignedTopic, Assignor, Heartbeat, JoinGroup, KafkaHeartbeat, KafkaJoin, LeaveGroup, MemberAssignment,
};
use carnax_core::name::{GroupName, MemberId, TopicPattern};
use carnax_core::problem::Problem;
use carnax_core::topic::TopicName;
use carnax_kafka::KafkaError;
use carnax_kafka::message::consumer_group::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, TopicIdPartitions,
};

use super::super::error::{self, Refusal};
use super::super::server::{KafkaServer, report};
use super::member_id::{known_member, new_member};
use super::membership::{Client, instance};
use super::{check_group, topic_regex};
use crate::access::Caller;
use crate::metadata_client::CommandError;

/// The names of the assignment strategies in Kafka.
pub(super) const UNIFORM: &str = "uniform";
pub(super) const RANGE: &str = "range";

pub(in crate::kafka) async fn heartbeat(
    server: &KafkaServer,
    caller: &Caller,
    client: Client<'_>,
    request: ConsumerGroupHeartbeatRequest,
) -> ConsumerGroupHeartbeatResponse {
    let (member_id, member_epoch) = (request.member_id.clone(), request.member_epoch);
    let answering = Box::pin(answer(server, caller, client, request));
    // A member may leave without waiting for the response. Other abandoned requests could restore an old subscription.
    let answer = if member_epoch < ConsumerGroupHeartbeatRequest::JOIN {
        answering.await
    } else {
        let answer = client.incoming.unless_closed(answering).await;
        answer.unwrap_or_else(|| Err(KafkaError::CoordinatorNotAvailable.into()))
    };
    answer.unwrap_or_else(|Refusal { error, message }| ConsumerGroupHeartbeatResponse {
        error,
        error_message: Some(message),
        member_id: Some(member_id),
        member_epoch,
        heartbeat_interval_ms: 0,
        assignment: None,
    })
}

async fn answer(
    server: &KafkaServer,
    caller: &Caller,
    client: Client<'_>,
    request: ConsumerGroupHeartbeatRequest,
) -> Result<ConsumerGroupHeartbeatResponse, Refusal> {
    let group = check_group(server, caller, Operation::Group, &request.group_id).await?;
    let (epoch, request_id) = (request.member_epoch, request.member_id.clone());
    let member = match request_id.as_str() {
        "" if epoch == ConsumerGroupHeartbeatRequest::JOIN => new_member(client.id, server.random()),
        id => known_member(id).map_err(|_| {
            invalid("invalid member id: expected 1 to 128 bytes, of which special characters take 3")
        })?,
    };
    let failed = |problem: Problem| {
        report(server, "ConsumerGroupHeartbeat", &problem);
        Refusal { error: error_of(problem.code), message: problem.to_string() }
    };
    // A full request comes from a client that may have missed responses.
    let is_full = request.rebalance_timeout_ms >= 0;
    let assigned = match epoch {
        ConsumerGroupHeartbeatRequest::LEAVE | ConsumerGroupHeartbeatRequest::LEAVE_FOR_RESTART => {
            let returns = epoch == ConsumerGroupHeartbeatRequest::LEAVE_FOR_RESTART;
            let leave = LeaveGroup { group, member, epoch: None, instance: None, returns };
            let left = server.api.client.idempotent_command(leave).await;
            left.map_err(CommandError::into_problem).map_err(failed)?;
            return Ok(ConsumerGroupHeartbeatResponse {
                error: KafkaError::None,
                error_message: None,
                member_id: Some(request_id),
                member_epoch: epoch,
                heartbeat_interval_ms: 0,
                assignment: None,
            });
        }
        ConsumerGroupHeartbeatRequest::JOIN => {
            if !is_full {
                return Err(invalid("a joining member needs a rebalance timeout"));
            }
            if request.subscribed_topic_names.is_none() && request.subscribed_topic_regex.is_none() {
                return Err(invalid("a joining member needs a list of topics or a regular expression"));
            }
            let join = join_command(server, caller, client, (group, member.clone()), None, request).await?;
            server.api.client.idempotent_command(join).await.map_err(CommandError::into_problem)
        }
        _ => {
            let epoch = u32::try_from(epoch).map_err(|_| invalid("invalid member epoch"))?;
            let owned = request.topic_partitions.as_ref().map(|owned| partitions(owned));
            let heartbeat = Heartbeat {
                group: group.clone(),
                member: member.clone(),
                epoch,
                assignment_epoch: epoch.into(),
                kafka: Some(KafkaHeartbeat { owned }),
            };
            let known = server.api.client.idempotent_command(heartbeat).await;
            let known = known.map_err(CommandError::into_problem).map_err(failed)?;
            if request.subscribed_topic_names.is_none() && request.subscribed_topic_regex.is_none() {
                Ok(known)
            } else {
                let epoch = u32::try_from(known.assignment_epoch).unwrap_or(u32::MAX);
                let id = (group, member.clone());
                let join = join_command(server, caller, client, id, Some(epoch), request).await?;
                server.api.client.idempotent_command(join).await.map_err(CommandError::into_problem)
            }
        }
    };
    let assigned = assigned.map_err(failed)?;
    let sent_id = if request_id.is_empty() { member.to_string() } else { request_id };
    Ok(response(sent_id, &assigned, |current| is_full || current != epoch))
}

/// `is_new` tells whether the client needs the assignment with an epoch.
fn response(
    member_id: String,
    assigned: &MemberAssignment,
    is_new: impl Fn(i32) -> bool,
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
        assignment: is_new(member_epoch).then(|| assigned.partitions.iter().map(topic).collect()),
    }
}

/// `epoch` is that of a member which changes its subscription.
async fn join_command(
    server: &KafkaServer,
    caller: &Caller,
    client: Client<'_>,
    (group, member): (GroupName, MemberId),
    epoch: Option<u32>,
    request: ConsumerGroupHeartbeatRequest,
) -> Result<JoinGroup, Refusal> {
    let assignor = match request.server_assignor.as_deref() {
        None => None,
        Some(UNIFORM) => Some(Assignor::Sticky),
        Some(RANGE) => Some(Assignor::Range),
        Some(other) => {
            let message = format!("unknown assignor {other}: expected {UNIFORM} or {RANGE}");
            return Err(Refusal { error: KafkaError::UnsupportedAssignor, message });
        }
    };
    let (same_topics, same_patterns) =
        (request.subscribed_topic_names.is_none(), request.subscribed_topic_regex.is_none());
    let regex = request.subscribed_topic_regex.unwrap_or_default();
    let patterns = if regex.is_empty() { Ok(Vec::new()) } else { topic_regex::patterns(&regex) };
    let patterns = patterns.map_err(|error| Refusal {
        error: KafkaError::InvalidRegularExpression,
        message: format!("{error}: {regex}"),
    })?;
    server.api.client.check_patterns(&patterns).await.map_err(|problem| match problem.code {
        ErrorCode::FeatureLevelTooLow => Refusal::new(KafkaError::InvalidRegularExpression, &problem),
        code => Refusal::new(error_of(code), &problem),
    })?;
    let names = request.subscribed_topic_names.unwrap_or_default();
    let topics: Result<Vec<TopicName>, _> = names.iter().map(|name| name.parse()).collect();
    let topics = topics.map_err(|_| invalid("invalid topic name in the subscription"))?;
    check_readable(caller, &topics, &patterns)?;
    let host = client.address.to_string();
    let rebalance_timeout_millis = u64::try_from(request.rebalance_timeout_ms).ok();
    let instance = instance(request.instance_id)?;
    let kafka = KafkaJoin { epoch, instance, host, rebalance_timeout_millis, same_topics, same_patterns };
    Ok(JoinGroup {
        group,
        member,
        client: client.id.to_owned(),
        topics,
        patterns,
        assignor,
        session_timeout_millis: server.session_timeout_millis(),
        kafka: Some(kafka),
    })
}

/// Checks that the caller may read all subscribed topics, including any that a pattern can match.
fn check_readable(caller: &Caller, topics: &[TopicName], patterns: &[TopicPattern]) -> Result<(), Refusal> {
    let may_read = |topic: &TopicName| caller.may(Operation::Read, Resource::Topic(topic.as_str()));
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

fn invalid(message: &str) -> Refusal {
    Refusal::new(KafkaError::InvalidRequest, message)
}

/// Clients stop after all errors except for those of the coordinator and of their membership.
fn error_of(code: ErrorCode) -> KafkaError {
    match code {
        // The client has to join again, even if the group was deleted.
        ErrorCode::UnknownMember | ErrorCode::GroupNotFound => KafkaError::UnknownMemberId,
        ErrorCode::Fenced => KafkaError::FencedMemberEpoch,
        ErrorCode::InstanceFenced => KafkaError::UnreleasedInstanceId,
        // The group has classic members. During a migration, the client waits until they have left.
        ErrorCode::Conflict | ErrorCode::Internal => KafkaError::CoordinatorNotAvailable,
        code => error::group(code),
    }
}
