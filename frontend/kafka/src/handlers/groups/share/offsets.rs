//! DescribeShareGroupOffsets, AlterShareGroupOffsets and DeleteShareGroupOffsets.

use std::collections::BTreeMap;

use carnax_core::id::TopicPartition;
use carnax_core::limits;
use carnax_core::name::GroupName;
use carnax_core::offset::Offset;
use carnax_frontend_base::access::Caller;
use carnax_frontend_base::audit::Change;
use carnax_kafka::KafkaError;
use carnax_kafka::message::share::offsets::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse, AlteredSharePartition, AlteredShareTopic,
    DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsResponse, DeletedShareTopic,
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse, ShareGroupOffsets,
    SharePartitionOffset, ShareTopicOffsets, WantedShareOffsets,
};
use carnax_rpc::acl::{Operation, Resource};
use carnax_rpc::{
    DeclareQueue, PutQueue, QueueDescription, QueuePartition, QueueReset, QueueTopic, ResetQueue,
};
use serde_json::json;

use super::super::consumer::invalid;
use super::super::response_size::{NO_ROOM, ResponseSize};
use super::super::{check_group, described, possible_group};
use super::queues;
use super::topics::possible_partition;
use crate::error::{self, Refusal};
use crate::handlers::repeated;
use crate::handlers::topic_lookup::{TopicKey, existing_partition, find_all};
use crate::server::KafkaServer;

pub(crate) async fn describe(
    server: &KafkaServer,
    caller: &Caller,
    mut request: DescribeShareGroupOffsetsRequest,
) -> DescribeShareGroupOffsetsResponse {
    let mut size = ResponseSize::default();
    let mut groups = Vec::new();
    repeated::remove(&mut request.groups, |group| group.group_id.clone());
    for WantedShareOffsets { group_id, topics } in request.groups {
        let found = match possible_group(caller, Operation::Describe, &group_id) {
            Ok(Some(_)) if size.is_full() => Err(NO_ROOM.into()),
            Ok(Some(name)) => queues::find(server, &name, true).await,
            Ok(None) => Ok(None),
            Err(error) => Err(error.into()),
        };
        let (topics, error, error_message) = split(found.map(|queue| offsets(caller, queue, topics)));
        for topic in &topics {
            size.add(topic.topic_name.len() + size_of_val(topic.partitions.as_slice()));
        }
        groups.push(ShareGroupOffsets { group_id, topics, error, error_message });
    }
    DescribeShareGroupOffsetsResponse { groups }
}

/// As in Kafka, a missing group, topic or partition has no offsets, and is not an error.
fn offsets(
    caller: &Caller,
    queue: Option<QueueDescription>,
    wanted: Option<Vec<(String, Vec<i32>)>>,
) -> Vec<ShareTopicOffsets> {
    let (topics, partitions) = queue.map(|queue| (queue.topics, queue.partitions)).unwrap_or_default();
    let partitions: BTreeMap<TopicPartition, QueuePartition> =
        partitions.into_iter().map(|partition| (partition.on, partition)).collect();
    let is_visible = |name: &str| caller.may(Operation::Describe, Resource::Topic(name));
    let wanted = wanted.unwrap_or_else(|| {
        let all =
            |topic: &QueueTopic| (topic.name.to_string(), (0..).take(topic.partitions as usize).collect());
        topics.iter().filter(|topic| topic.id.is_some() && is_visible(topic.name.as_str())).map(all).collect()
    });
    let of_topic = |(topic_name, indexes): (String, Vec<i32>)| {
        let is_visible = is_visible(&topic_name);
        let error = if is_visible { KafkaError::None } else { KafkaError::TopicAuthorizationFailed };
        let topic = topics.iter().find(|topic| is_visible && topic.name.as_str() == topic_name);
        let topic_id = topic.and_then(|topic| Some(topic.id?.to_bytes()));
        let of_partition = |partition_index| {
            let found = topic_id.and_then(|id| partitions.get(&possible_partition((id, partition_index))?));
            let start_offset = found.map_or(-1, |found| found.start.as_i64());
            let lag = found.map_or(-1, |found| i64::try_from(found.lag).unwrap_or(i64::MAX));
            SharePartitionOffset { partition_index, start_offset, lag, error }
        };
        ShareTopicOffsets {
            topic_name,
            topic_id,
            partitions: indexes.into_iter().map(of_partition).collect(),
        }
    };
    wanted.into_iter().map(of_topic).collect()
}

pub(crate) async fn alter(
    server: &KafkaServer,
    caller: &Caller,
    request: AlterShareGroupOffsetsRequest,
) -> AlterShareGroupOffsetsResponse {
    let (responses, error, error_message) = split(Box::pin(alter_topics(server, caller, request)).await);
    AlterShareGroupOffsetsResponse { error, error_message, responses }
}

async fn alter_topics(
    server: &KafkaServer,
    caller: &Caller,
    request: AlterShareGroupOffsetsRequest,
) -> Result<Vec<AlteredShareTopic>, Refusal> {
    // Kafka requires only `Read`, with which any worker could skip all jobs.
    let queue = check_group(caller, Operation::Delete, &request.group_id)?;
    let count: usize = request.topics.iter().map(|(_, partitions)| partitions.len().max(1)).sum();
    if count > limits::QUEUE_REQUEST_PARTITIONS_MAX {
        let max = limits::QUEUE_REQUEST_PARTITIONS_MAX;
        return Err(invalid(&format!("too many partitions: {count}, limit {max}")));
    }
    let mut offsets = BTreeMap::new();
    let mut topics = Vec::new();
    let keys = Vec::from_iter(request.topics.iter().map(|(name, partitions)| {
        (TopicKey::Name(name), partitions.iter().map(|(index, _)| *index).max().unwrap_or(0))
    }));
    let found = find_all(server, caller, Operation::Read, &keys).await;
    for ((topic_name, partitions), found) in request.topics.into_iter().zip(found) {
        let found = found.map_err(|problem| error::topic(problem.code));
        let mut set = |index, offset: i64| -> Result<(), KafkaError> {
            let topic = found.as_ref().map_err(|error| *error)?;
            let partition = existing_partition(topic.partition_count, index)?;
            let on = TopicPartition { topic: topic.id, partition };
            offsets.insert(on, Offset(u64::try_from(offset).map_err(|_| KafkaError::InvalidRequest)?));
            Ok(())
        };
        let altered = |(partition_index, offset)| AlteredSharePartition {
            partition_index,
            error: set(partition_index, offset).err().unwrap_or(KafkaError::None),
        };
        let partitions = partitions.into_iter().map(altered).collect();
        let topic_id = found.ok().map(|topic| topic.id.to_bytes());
        topics.push(AlteredShareTopic { topic_name, topic_id, partitions });
    }
    if !offsets.is_empty() {
        let definition = PutQueue {
            queue: queue.clone(),
            topics: None,
            start: None,
            config: BTreeMap::new(),
            token: caller.account().cloned(),
        };
        let create = DeclareQueue { definition };
        let change = Change::new("queue.put", format_args!("group/{queue}"));
        let created =
            server.services.change(caller, change, server.services.client.idempotent_command(create)).await;
        created.map_err(|error| queues::refusal(server, &error.into_problem()))?;
        reset(server, caller, queue, QueueReset::Offsets(offsets.into_iter().collect())).await?;
    }
    Ok(topics)
}

pub(crate) async fn delete(
    server: &KafkaServer,
    caller: &Caller,
    request: DeleteShareGroupOffsetsRequest,
) -> DeleteShareGroupOffsetsResponse {
    let (responses, error, error_message) = split(Box::pin(delete_topics(server, caller, request)).await);
    DeleteShareGroupOffsetsResponse { error, error_message, responses }
}

async fn delete_topics(
    server: &KafkaServer,
    caller: &Caller,
    mut request: DeleteShareGroupOffsetsRequest,
) -> Result<Vec<DeletedShareTopic>, Refusal> {
    let name = check_group(caller, Operation::Delete, &request.group_id)?;
    let Some(queue) = queues::find(server, &name, false).await? else {
        return Err(Refusal::new(KafkaError::GroupIdNotFound, &described::not_found(&request.group_id)));
    };
    repeated::remove(&mut request.topics, |topic| topic.topic_name.clone());
    let mut removed = Vec::new();
    let mut topics = Vec::new();
    for topic_name in request.topics.into_iter().map(|topic| topic.topic_name) {
        let is_allowed = caller.check(Operation::Read, Resource::Topic(&topic_name)).is_ok();
        let topic = queue.topics.iter().find(|topic| is_allowed && topic.name.as_str() == topic_name);
        let error = match topic {
            Some(_) => KafkaError::None,
            None if is_allowed => KafkaError::UnknownTopicOrPartition,
            None => KafkaError::TopicAuthorizationFailed,
        };
        removed.extend(topic.map(|topic| topic.name.clone()));
        let topic_id = topic.and_then(|topic| Some(topic.id?.to_bytes()));
        topics.push(DeletedShareTopic { topic_name, topic_id, error });
    }
    reset(server, caller, name, QueueReset::WithoutTopics(removed)).await?;
    Ok(topics)
}

/// Changes a queue without members. The command is not repeated: HTTP workers may have received messages in between.
async fn reset(
    server: &KafkaServer,
    caller: &Caller,
    queue: GroupName,
    to: QueueReset,
) -> Result<(), Refusal> {
    let change = Change::new("group.reset", format_args!("group/{queue}")).with(json!({"to": to}));
    let command = ResetQueue { queue, to, only_if_empty: true, token: caller.account().cloned() };
    let reset = server.services.change(caller, change, server.services.client.command(command)).await;
    reset.map_err(|error| queues::refusal(server, &error.into_problem()))?;
    server.services.client.wait_for_backup().await;
    Ok(())
}

/// The topics of a group in a response, its error and the message.
fn split<T>(result: Result<Vec<T>, Refusal>) -> (Vec<T>, KafkaError, Option<String>) {
    match result.map_err(Refusal::into_fields) {
        Ok(topics) => (topics, KafkaError::None, None),
        Err((error, message)) => (Vec::new(), error, message),
    }
}
