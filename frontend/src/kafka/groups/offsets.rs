//! OffsetCommit, OffsetFetch and OffsetDelete.

mod delete;
mod fetch;

use std::collections::BTreeMap;
use std::sync::Arc;

use carnax_core::access::{Operation, Resource};
use carnax_core::error_code::ErrorCode;
use carnax_core::id::{PartitionIndex, TopicPartition};
use carnax_core::limits;
use carnax_core::metadata::{CommitOffsets, CommittedNow, OffsetCommit};
use carnax_core::offset::Offset;
use carnax_core::problem::Problem;
use carnax_kafka::KafkaError;
use carnax_kafka::message::group_offsets::{
    CommitPartition, CommitTopic, OffsetCommitRequest, OffsetCommitResponse,
};

use super::super::error;
use super::super::incoming::Presence;
use super::super::server::{KafkaServer, report};
use super::check_group;
use super::membership::{Client, Member};
use crate::access::Caller;
use crate::metadata_client::topics::Topic;
use crate::offset_commit::{self, KnownOffsets, Request};
pub(in crate::kafka) use delete::delete;
pub(in crate::kafka) use fetch::fetch;

/// Stands for no committed offset.
const NO_OFFSET: i64 = -1;

/// The partitions of a topic with the result of each.
type TopicResults = (String, Vec<(i32, KafkaError)>);

pub(in crate::kafka) async fn commit(
    server: &KafkaServer,
    caller: &Caller,
    client: Client<'_>,
    request: OffsetCommitRequest,
) -> OffsetCommitResponse {
    let all_fail = |topics: Vec<CommitTopic>, error| {
        let partitions = |topic: CommitTopic| {
            (
                topic.name,
                topic.partitions.iter().map(|partition| (partition.partition_index, error)).collect(),
            )
        };
        OffsetCommitResponse { topics: topics.into_iter().map(partitions).collect() }
    };
    let is_member = !request.member.member_id.is_empty() || request.member.generation_id >= 0;
    let parsed = match is_member {
        true => Member::parse(server, caller, request.member)
            .await
            .map(|member| (member.group, Some((member.member, member.generation)), member.instance)),
        false => check_group(server, caller, Operation::Group, &request.member.group_id)
            .await
            .map(|group| (group, None, None)),
    };
    let (group, member, instance) = match parsed {
        Ok(parsed) => parsed,
        Err(error) => return all_fail(request.topics, error),
    };
    let command = CommitOffsets {
        group,
        member,
        instance,
        number: None,
        only_if_empty: false,
        past_end: true,
        offsets: Vec::new(),
    };
    let mut topics = commit_all(server, caller, client, command, request.topics).await;
    if !is_member {
        // The partitions have owners, and the caller is not a member.
        replace_errors(&mut topics, KafkaError::StaleMemberEpoch, KafkaError::UnknownMemberId);
    }
    OffsetCommitResponse { topics }
}

fn replace_errors(topics: &mut [TopicResults], from: KafkaError, to: KafkaError) {
    let errors = topics.iter_mut().flat_map(|(_, partitions)| partitions).map(|(_, error)| error);
    errors.filter(|error| **error == from).for_each(|error| *error = to);
}

/// Commits the valid offsets, in as many commands like `command` as necessary.
async fn commit_all(
    server: &KafkaServer,
    caller: &Caller,
    client: Client<'_>,
    mut command: CommitOffsets,
    requested: Vec<CommitTopic>,
) -> Vec<TopicResults> {
    // Each offset with its positions in the response. Of several offsets for a partition, the last one counts.
    let mut offsets = BTreeMap::new();
    let mut positions: BTreeMap<TopicPartition, Vec<(usize, usize)>> = BTreeMap::new();
    let mut topics: Vec<TopicResults> = Vec::with_capacity(requested.len());
    for CommitTopic { name, partitions } in requested {
        let topic = topic(server, caller, &name, &partitions).await;
        let mut results = Vec::with_capacity(partitions.len());
        for partition in partitions {
            let index = partition.partition_index;
            let error =
                match topic.as_ref().map_err(|error| *error).and_then(|topic| offset(topic, partition)) {
                    Ok(offset) => {
                        positions.entry(offset.on).or_default().push((topics.len(), results.len()));
                        offsets.insert(offset.on, offset);
                        KafkaError::None
                    }
                    Err(error) => error,
                };
            results.push((index, error));
        }
        topics.push((name, results));
    }
    let mut known = client.last_commits.take(&command.group);
    let is_connected = || client.incoming.presence() == Presence::Connected;
    let mut request = Request { arrived: client.arrived, is_connected };
    let mut offsets = offsets.into_values();
    while offsets.len() > 0 {
        command.offsets = offsets.by_ref().take(limits::GROUP_COMMIT_OFFSETS_MAX).collect();
        let mut result = offset_commit::commit(&server.api, &command, &known, &request).await;
        // This is usual when the metadata leader changes. After an error, librdkafka repeats the commit itself, and
        // may send it after a newer one.
        if result.as_ref().is_err_and(|problem| problem.code == ErrorCode::OutcomeUnknown) {
            result = offset_commit::commit(&server.api, &command, &KnownOffsets::new(), &request).await;
        }
        match result {
            Ok(_) => {
                known.extend(command.offsets.iter().map(|offset| (offset.on, offset.offset)));
                // The time that a large request takes is no delay.
                request.arrived = server.api.clock.monotonic();
            }
            Err(problem) => {
                report(server, "OffsetCommit", &problem);
                for (topic, partition) in command.offsets.iter().flat_map(|offset| &positions[&offset.on]) {
                    topics[*topic].1[*partition].1 = error::offset_commit(problem.code);
                }
            }
        }
    }
    client.last_commits.put(command.group, known);
    topics
}

/// Finds a topic. It is queried again if the cache lacks one of the partitions.
async fn topic(
    server: &KafkaServer,
    caller: &Caller,
    name: &str,
    partitions: &[CommitPartition],
) -> Result<Arc<Topic>, KafkaError> {
    if !caller.may(Operation::Read, Resource::Topic(name)) {
        return Err(KafkaError::TopicAuthorizationFailed);
    }
    let name = name.parse().map_err(|_| KafkaError::UnknownTopicOrPartition)?;
    let failed = |problem: Problem| error::offset_commit(problem.code);
    let topic = server.api.topics.get(&name).await.map_err(failed)?;
    if partitions.iter().all(|partition| index(&topic, partition).is_some()) {
        return Ok(topic);
    }
    server.api.topics.refresh(&name).await.map_err(failed)
}

fn index(topic: &Topic, partition: &CommitPartition) -> Option<PartitionIndex> {
    u32::try_from(partition.partition_index)
        .ok()
        .filter(|index| *index < topic.partition_count)
        .map(PartitionIndex)
}

fn offset(topic: &Topic, partition: CommitPartition) -> Result<OffsetCommit, KafkaError> {
    let index = index(topic, &partition).ok_or(KafkaError::UnknownTopicOrPartition)?;
    let metadata = partition.committed_metadata.unwrap_or_default();
    if metadata.len() > limits::OFFSET_METADATA_BYTES_MAX {
        return Err(KafkaError::OffsetMetadataTooLarge);
    }
    Ok(OffsetCommit {
        on: TopicPartition { topic: topic.id, partition: index },
        // A negative offset removes the committed one.
        offset: u64::try_from(partition.committed_offset).ok().map(Offset),
        from: CommittedNow::Any,
        metadata,
    })
}
