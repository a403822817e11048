//! ConsumerGroupDescribe: groups whose assignments the metadata nodes compute.

use carnax_frontend_base::access::Caller;
use carnax_kafka::KafkaError;
use carnax_kafka::message::consumer_group::{
    ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, ConsumerGroupHeartbeatRequest,
    ConsumerGroupMember, DescribedConsumerGroup, NamedTopicPartitions,
};
use carnax_rpc::acl::{Operation, Resource};
use carnax_rpc::{AssignedTopic, GroupDescription, GroupPhase, MemberDescription};

use super::super::repeated;
use super::consumer::{assignor_name, indexes};
use super::described::{self, Described};
use super::member_id::{sent_id, sent_instance};
use super::response_size::ResponseSize;
use super::topic_regex;
use crate::error::Refusal;
use crate::server::KafkaServer;

pub(crate) async fn describe(
    server: &KafkaServer,
    caller: &Caller,
    mut request: ConsumerGroupDescribeRequest,
) -> ConsumerGroupDescribeResponse {
    let mut size = ResponseSize::default();
    let mut groups = Vec::new();
    repeated::remove(&mut request.group_ids, Clone::clone);
    for group_id in request.group_ids {
        let group = match find(server, caller, &group_id, size).await {
            Ok(group) => {
                let operations =
                    request.include_authorized_operations.then(|| described::operations(caller, &group_id));
                describe_group(group_id, group, operations)
            }
            Err(refusal) => refused(group_id, refusal),
        };
        group.members.iter().for_each(|member| count(member, &mut size));
        groups.push(group);
    }
    ConsumerGroupDescribeResponse { groups }
}

async fn find(
    server: &KafkaServer,
    caller: &Caller,
    group_id: &str,
    size: ResponseSize,
) -> Result<GroupDescription, Refusal> {
    let group = match described::find(server, caller, group_id, size).await? {
        Some(Described { group, protocol_type: None }) => group,
        // After this error, clients send DescribeGroups.
        Some(_) => {
            let message = format!("group {group_id} is a classic group");
            return Err(Refusal { error: KafkaError::GroupIdNotFound, message });
        }
        None if group_id.is_empty() => return Err(KafkaError::InvalidGroupId.into()),
        None => return Err(Refusal::new(KafkaError::GroupIdNotFound, &described::not_found(group_id))),
    };
    let is_visible = |member: &MemberDescription| {
        let mut topics = member.assigned.iter().chain(&member.releasing).chain(&member.awaiting);
        topics.all(|topic| caller.may(Operation::Describe, Resource::Topic(topic.topic.as_str())))
    };
    if !group.members.iter().all(is_visible) {
        let message = "the group reads topics that the token may not describe";
        return Err(Refusal::new(KafkaError::TopicAuthorizationFailed, message));
    }
    Ok(group)
}

fn count(member: &ConsumerGroupMember, size: &mut ResponseSize) {
    let texts =
        [&member.member_id, &member.client_id, &member.client_host].into_iter().chain(&member.instance_id);
    for text in texts.chain(&member.subscribed_topic_names).chain(&member.subscribed_topic_regex) {
        size.add(text.len());
    }
    for topic in member.assignment.iter().chain(&member.target_assignment) {
        size.add(topic.topic_name.len() + size_of_val(topic.partitions.as_slice()));
    }
}

fn refused(group_id: String, refusal: Refusal) -> DescribedConsumerGroup {
    let (error, error_message) = refusal.into_fields();
    DescribedConsumerGroup { error, error_message, group_id, ..Default::default() }
}

fn describe_group(
    group_id: String,
    group: GroupDescription,
    authorized_operations: Option<i32>,
) -> DescribedConsumerGroup {
    let epoch = i32::try_from(group.epoch).unwrap_or(i32::MAX);
    DescribedConsumerGroup {
        error: KafkaError::None,
        error_message: None,
        group_id,
        group_state: state(group.phase).to_owned(),
        group_epoch: epoch,
        assignment_epoch: epoch,
        assignor_name: assignor_name(group.assignor).to_owned(),
        members: group.members.into_iter().map(member).collect(),
        authorized_operations,
    }
}

/// The state of a group whose assignments the server computes.
pub(super) fn state(phase: GroupPhase) -> &'static str {
    match phase {
        GroupPhase::Empty => "Empty",
        GroupPhase::Rebalancing => "Reconciling",
        GroupPhase::Stable => "Stable",
    }
}

fn member(member: MemberDescription) -> ConsumerGroupMember {
    let kafka = member.kafka.as_ref();
    let member_epoch = if kafka.is_some_and(|kafka| kafka.is_away) {
        ConsumerGroupHeartbeatRequest::LEAVE_FOR_RESTART
    } else {
        i32::try_from(member.assignment_epoch).unwrap_or(i32::MAX)
    };
    let owned = [&member.assigned[..], &member.releasing].concat();
    let target = [&member.assigned[..], &member.awaiting].concat();
    ConsumerGroupMember {
        member_id: sent_id(&member.member),
        instance_id: kafka.and_then(|kafka| kafka.instance.as_ref()).map(sent_instance),
        member_epoch,
        client_id: member.client,
        client_host: kafka.map_or_else(String::new, |kafka| described::host(&kafka.host)),
        subscribed_topic_names: member.topics.iter().map(ToString::to_string).collect(),
        subscribed_topic_regex: Some(topic_regex::regex(&member.patterns)),
        assignment: partitions(owned),
        target_assignment: partitions(target),
    }
}

/// Joins the partitions of a topic that occurs twice.
fn partitions(mut topics: Vec<AssignedTopic>) -> Vec<NamedTopicPartitions> {
    topics.sort_by_key(|topic| topic.topic_id);
    let named = topics.chunk_by(|one, other| one.topic_id == other.topic_id).map(|parts| {
        let mut partitions: Vec<i32> = parts.iter().flat_map(|part| indexes(&part.partitions)).collect();
        partitions.sort_unstable();
        NamedTopicPartitions {
            topic_id: parts[0].topic_id.to_bytes(),
            topic_name: parts[0].topic.to_string(),
            partitions,
        }
    });
    named.collect()
}
