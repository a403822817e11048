//! ConsumerGroupDescribe: groups whose assignments the metadata nodes compute.

use carnax_core::access::Operation;
use carnax_core::metadata::{
    AssignedTopic, Assignor, DescribeGroup, GroupDescription, GroupPhase, MemberDescription,
};
use carnax_kafka::KafkaError;
use carnax_kafka::message::consumer_group::{
    ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, ConsumerGroupMember, DescribedConsumerGroup,
    NamedTopicPartitions,
};

use super::super::server::{KafkaServer, report};
use super::super::{error, repeated};
use super::check_group;
use super::consumer::{RANGE, UNIFORM, indexes};
use super::member_id::sent_id;
use super::response_size::{NO_ROOM, ResponseSize};
use crate::access::Caller;

pub(in crate::kafka) async fn describe(
    server: &KafkaServer,
    caller: &Caller,
    mut request: ConsumerGroupDescribeRequest,
) -> ConsumerGroupDescribeResponse {
    let mut size = ResponseSize::default();
    let mut groups = Vec::new();
    repeated::remove(&mut request.group_ids, Clone::clone);
    for group_id in request.group_ids {
        let described = match check_group(server, caller, Operation::Describe, &group_id).await {
            Ok(_) if size.is_full() => Err(NO_ROOM),
            Ok(group) => server.api.client.query(DescribeGroup { group }).await.map_err(|problem| {
                report(server, "ConsumerGroupDescribe", &problem);
                error::group(problem.code)
            }),
            Err(error) => Err(error),
        };
        let group = match described {
            Ok(group) if !group.members.is_empty() => describe_group(group_id, group),
            // For groups without such members, clients send DescribeGroups after this error.
            Ok(_) => without_members(group_id, KafkaError::GroupIdNotFound),
            Err(error) => without_members(group_id, error),
        };
        group.members.iter().for_each(|member| count(member, &mut size));
        groups.push(group);
    }
    ConsumerGroupDescribeResponse { groups }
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

fn without_members(group_id: String, error: KafkaError) -> DescribedConsumerGroup {
    DescribedConsumerGroup {
        error,
        error_message: None,
        group_id,
        group_state: String::new(),
        group_epoch: 0,
        assignment_epoch: 0,
        assignor_name: String::new(),
        members: Vec::new(),
    }
}

fn describe_group(group_id: String, group: GroupDescription) -> DescribedConsumerGroup {
    let epoch = i32::try_from(group.epoch).unwrap_or(i32::MAX);
    DescribedConsumerGroup {
        error: KafkaError::None,
        error_message: None,
        group_id,
        group_state: state(group.phase).to_owned(),
        group_epoch: epoch,
        assignment_epoch: epoch,
        assignor_name: match group.assignor {
            Assignor::Sticky => UNIFORM,
            Assignor::Range => RANGE,
        }
        .to_owned(),
        members: group.members.into_iter().map(member).collect(),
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
    let patterns: Vec<&str> = member.patterns.iter().map(|pattern| pattern.as_str()).collect();
    let owned = [&member.assigned[..], &member.releasing].concat();
    let target = [&member.assigned[..], &member.awaiting].concat();
    ConsumerGroupMember {
        member_id: sent_id(&member.member),
        instance_id: kafka.and_then(|kafka| kafka.instance.as_ref()).map(ToString::to_string),
        member_epoch: i32::try_from(member.assignment_epoch).unwrap_or(i32::MAX),
        client_id: member.client,
        client_host: kafka.map_or_else(String::new, |kafka| kafka.host.clone()),
        subscribed_topic_names: member.topics.iter().map(ToString::to_string).collect(),
        subscribed_topic_regex: (!patterns.is_empty()).then(|| patterns.join("|")),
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
