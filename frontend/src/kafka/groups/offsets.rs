//! OffsetCommit, OffsetFetch and OffsetDelete.

use std::collections::BTreeMap;

use carnax_core::access::{Operation, Resource};
use carnax_core::id::{PartitionIndex, TopicPartition};
use carnax_core::limits;
use carnax_core::metadata::{
    CommitOffsets, CommittedNow, CommittedOffset, DescribeGroup, FetchOffsets, OffsetCommit,
};
use carnax_core::name::GroupName;
use carnax_core::offset::Offset;
use carnax_core::problem::Problem;
use carnax_kafka::KafkaError;
use carnax_kafka::message::group_offsets::{
    self, CommitPartition, CommitTopic, FetchedGroupOffsets, OffsetCommitRequest, OffsetCommitResponse,
    OffsetDeleteRequest, OffsetDeleteResponse, OffsetFetchGroup, OffsetFetchRequest, OffsetFetchResponse,
};

use super::super::error;
use super::super::incoming::Presence;
use super::super::server::{KafkaServer, report};
use super::check_group;
use super::membership::{Client, Member};
use crate::access::Caller;
use crate::offset_commit::{self, Request};

/// Offsets per page of a query.
const PAGE_OFFSETS: u32 = 10_000;

/// Stands for no committed offset.
const NO_OFFSET: i64 = -1;

/// The committed offsets of a group, by topic name and partition.
type Committed = BTreeMap<String, BTreeMap<i32, CommittedOffset>>;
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
        true => Member::parse(caller, request.member)
            .map(|member| (member.group, Some((member.member, member.generation)), member.instance)),
        false => {
            check_group(caller, Operation::Group, &request.member.group_id).map(|group| (group, None, None))
        }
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

/// Removes committed offsets of a group without members.
pub(in crate::kafka) async fn delete(
    server: &KafkaServer,
    caller: &Caller,
    client: Client<'_>,
    request: OffsetDeleteRequest,
) -> OffsetDeleteResponse {
    let OffsetDeleteRequest { group_id, topics } = request;
    let group = match check_group(caller, Operation::Group, &group_id) {
        // A commit would create the group.
        Ok(group) => {
            server.api.client.query(DescribeGroup { group: group.clone() }).await.map(|_| group).map_err(
                |problem| {
                    report(server, "OffsetDelete", &problem);
                    error::group(problem.code)
                },
            )
        }
        Err(error) => Err(error),
    };
    let group = match group {
        Ok(group) => group,
        Err(error) => return OffsetDeleteResponse { error, topics: Vec::new() },
    };
    let removed = |partition_index| CommitPartition {
        partition_index,
        committed_offset: NO_OFFSET,
        committed_metadata: None,
    };
    let topics = topics.into_iter().map(|(name, partitions)| CommitTopic {
        name,
        partitions: partitions.into_iter().map(removed).collect(),
    });
    let command = CommitOffsets {
        group,
        member: None,
        instance: None,
        number: None,
        only_if_empty: true,
        past_end: true,
        offsets: Vec::new(),
    };
    let mut topics = commit_all(server, caller, client, command, topics.collect()).await;
    replace_errors(&mut topics, KafkaError::UnknownMemberId, KafkaError::GroupSubscribedToTopic);
    OffsetDeleteResponse { error: KafkaError::None, topics }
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
        let mut results = Vec::with_capacity(partitions.len());
        for partition in partitions {
            let index = partition.partition_index;
            let error = match offset(server, caller, &name, partition).await {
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
        match offset_commit::commit(&server.api, &command, &known, &request).await {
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

async fn offset(
    server: &KafkaServer,
    caller: &Caller,
    topic: &str,
    partition: CommitPartition,
) -> Result<OffsetCommit, KafkaError> {
    let CommitPartition { partition_index, committed_offset, committed_metadata } = partition;
    if !caller.may(Operation::Read, Resource::Topic(topic)) {
        return Err(KafkaError::TopicAuthorizationFailed);
    }
    let metadata = committed_metadata.unwrap_or_default();
    if metadata.len() > limits::OFFSET_METADATA_BYTES_MAX {
        return Err(KafkaError::OffsetMetadataTooLarge);
    }
    let name = topic.parse().map_err(|_| KafkaError::UnknownTopicOrPartition)?;
    let failed = |problem: Problem| error::offset_commit(problem.code);
    let partition = PartitionIndex(u32::try_from(partition_index).unwrap_or(u32::MAX));
    let mut topic = server.api.topics.get(&name).await.map_err(failed)?;
    if topic.check_partition(partition).is_err() {
        topic = server.api.topics.refresh(&name).await.map_err(failed)?;
    }
    topic.check_partition(partition).map_err(failed)?;
    Ok(OffsetCommit {
        on: TopicPartition { topic: topic.id, partition },
        // A negative offset removes the committed one.
        offset: u64::try_from(committed_offset).ok().map(Offset),
        from: CommittedNow::Any,
        metadata,
    })
}

pub(in crate::kafka) async fn fetch(
    server: &KafkaServer,
    caller: &Caller,
    request: OffsetFetchRequest,
) -> OffsetFetchResponse {
    let mut groups = Vec::with_capacity(request.groups.len());
    for OffsetFetchGroup { group_id, topics } in request.groups {
        let committed = match check_group(caller, Operation::Describe, &group_id)
            .or_else(|_| check_group(caller, Operation::Group, &group_id))
        {
            Ok(group) => committed(server, group).await,
            Err(error) => Err(error),
        };
        let (committed, error) = match committed {
            Ok(committed) => (committed, KafkaError::None),
            Err(error) => (Committed::new(), error),
        };
        let topics = topics.unwrap_or_else(|| {
            let topic = |(name, partitions): (&String, &BTreeMap<i32, _>)| {
                (name.clone(), partitions.keys().copied().collect())
            };
            committed.iter().map(topic).collect()
        });
        let topics = topics.into_iter().map(|(name, partitions)| {
            let offsets = topic_offsets(caller, &committed, &name, &partitions, error);
            (name, offsets)
        });
        groups.push(FetchedGroupOffsets { group_id, error, topics: topics.collect() });
    }
    OffsetFetchResponse { groups }
}

/// The offset of each partition. Without a committed offset, it is −1, which is not an error.
fn topic_offsets(
    caller: &Caller,
    committed: &Committed,
    topic: &str,
    partitions: &[i32],
    group_error: KafkaError,
) -> Vec<group_offsets::CommittedOffset> {
    let resource = Resource::Topic(topic);
    let is_visible = caller.may(Operation::Describe, resource) || caller.may(Operation::Read, resource);
    let error = if is_visible { group_error } else { KafkaError::TopicAuthorizationFailed };
    let offset = |partition: &i32| {
        let found = committed.get(topic).and_then(|partitions| partitions.get(partition));
        let found = found.filter(|_| is_visible);
        group_offsets::CommittedOffset {
            partition_index: *partition,
            committed_offset: found.and_then(|found| found.offset).map_or(-1, Offset::as_i64),
            metadata: Some(found.map_or_else(String::new, |found| found.metadata.clone())),
            error,
        }
    };
    partitions.iter().map(offset).collect()
}

async fn committed(server: &KafkaServer, group: GroupName) -> Result<Committed, KafkaError> {
    let mut query = FetchOffsets { group, topics: Vec::new(), after: None, limit: PAGE_OFFSETS };
    let mut committed = Committed::new();
    loop {
        let page = server.api.client.query(query.clone()).await.map_err(|problem| {
            report(server, "OffsetFetch", &problem);
            error::group(problem.code)
        })?;
        query.after = page.offsets.last().map(|offset| offset.on);
        for offset in page.offsets {
            let partition = i32::try_from(offset.on.partition.0).unwrap_or(i32::MAX);
            committed.entry(offset.topic.to_string()).or_default().insert(partition, offset);
        }
        if !page.more {
            return Ok(committed);
        }
    }
}
