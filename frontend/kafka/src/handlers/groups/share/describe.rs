//! ShareGroupDescribe.

use std::collections::BTreeMap;

use carnax_core::topic::TopicName;
use carnax_frontend_base::access::Caller;
use carnax_kafka::KafkaError;
use carnax_kafka::message::consumer_group::NamedTopicPartitions;
use carnax_kafka::message::share::group::{
    DescribedShareGroup, ShareGroupDescribeRequest, ShareGroupDescribeResponse, ShareGroupMember,
};
use carnax_rpc::acl::{Operation, Resource};
use carnax_rpc::{QueueDescription, QueueMemberDescription, QueueTopic};

use super::super::member_id::sent_id;
use super::super::response_size::{NO_ROOM, RESPONSE_BYTES_MAX, ResponseSize};
use super::super::{described, possible_group};
use super::queues;
use crate::error::Refusal;
use crate::handlers::repeated;
use crate::server::KafkaServer;

/// The name of Kafka's only assignor for share groups.
const ASSIGNOR: &str = "simple";

type TopicsByName<'a> = BTreeMap<&'a TopicName, &'a QueueTopic>;

pub(crate) async fn describe(
    server: &KafkaServer,
    caller: &Caller,
    mut request: ShareGroupDescribeRequest,
) -> ShareGroupDescribeResponse {
    let mut size = ResponseSize::default();
    let mut groups = Vec::new();
    repeated::remove(&mut request.group_ids, Clone::clone);
    for group_id in request.group_ids {
        let found = find(server, caller, &group_id, size).await;
        let mut group = match found.and_then(|queue| describe_group(caller, &queue, &mut size)) {
            Ok(group) => group,
            Err(refusal) => refused(group_id, refusal),
        };
        if request.include_authorized_operations && group.error == KafkaError::None {
            group.authorized_operations = Some(described::operations(caller, &group.group_id));
        }
        groups.push(group);
    }
    ShareGroupDescribeResponse { groups }
}

async fn find(
    server: &KafkaServer,
    caller: &Caller,
    group_id: &str,
    size: ResponseSize,
) -> Result<QueueDescription, Refusal> {
    let queue = match possible_group(caller, Operation::Describe, group_id)? {
        Some(_) if size.is_full() => return Err(NO_ROOM.into()),
        Some(name) => queues::find(server, &name, true).await?,
        None => None,
    };
    let missing = || format!("share {}", described::not_found(group_id));
    queue.ok_or_else(|| Refusal { error: KafkaError::GroupIdNotFound, message: missing() })
}

/// Adds the group to `size`, that of the response so far.
fn describe_group(
    caller: &Caller,
    queue: &QueueDescription,
    size: &mut ResponseSize,
) -> Result<DescribedShareGroup, Refusal> {
    let topics: TopicsByName<'_> = queue.topics.iter().map(|topic| (&topic.name, topic)).collect();
    let subscribed = || queue.members.iter().flat_map(|member| &member.topics);
    if !subscribed().all(|topic| caller.may(Operation::Describe, Resource::Topic(topic.as_str()))) {
        let message = "the group reads topics that the token may not describe";
        return Err(Refusal::new(KafkaError::TopicAuthorizationFailed, message));
    }
    // Each member lists all partitions, so the description of one group can be too large.
    let partition_bytes =
        |name: &TopicName| topics.get(name).map_or(0, |topic| topic.partitions as usize * 4);
    let assignment_bytes: usize = subscribed().map(partition_bytes).sum();
    if assignment_bytes > RESPONSE_BYTES_MAX {
        let message = format!("assignments too large: {assignment_bytes} bytes, limit {RESPONSE_BYTES_MAX}");
        return Err(Refusal { error: KafkaError::InvalidRequest, message });
    }
    size.add(assignment_bytes);
    subscribed().for_each(|topic| size.add(2 * topic.as_str().len()));
    for QueueMemberDescription { member, client, host, rack, .. } in &queue.members {
        size.add(member.as_str().len() + client.len() + host.len() + rack.as_ref().map_or(0, String::len));
    }
    Ok(DescribedShareGroup {
        error: KafkaError::None,
        error_message: None,
        group_id: queue.queue.to_string(),
        group_state: queues::state(queue).to_owned(),
        group_epoch: queue.members.iter().map(epoch).max().unwrap_or(0),
        assignor_name: ASSIGNOR.to_owned(),
        members: queue.members.iter().map(|one| member(one, &topics)).collect(),
        authorized_operations: None,
    })
}

fn member(member: &QueueMemberDescription, topics: &TopicsByName<'_>) -> ShareGroupMember {
    let assigned = |name: &TopicName| {
        let topic = topics.get(name)?;
        Some(NamedTopicPartitions {
            topic_id: topic.id?.to_bytes(),
            topic_name: name.to_string(),
            partitions: (0..).take(topic.partitions as usize).collect(),
        })
    };
    ShareGroupMember {
        member_id: sent_id(&member.member),
        rack_id: member.rack.clone(),
        member_epoch: epoch(member),
        client_id: member.client.clone(),
        client_host: described::host(&member.host),
        subscribed_topic_names: member.topics.iter().map(ToString::to_string).collect(),
        assignment: member.topics.iter().filter_map(assigned).collect(),
    }
}

fn epoch(member: &QueueMemberDescription) -> i32 {
    i32::try_from(member.epoch).unwrap_or(i32::MAX)
}

fn refused(group_id: String, refusal: Refusal) -> DescribedShareGroup {
    let (error, error_message) = refusal.into_fields();
    DescribedShareGroup { error, error_message, group_id, ..Default::default() }
}
