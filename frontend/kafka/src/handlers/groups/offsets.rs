//! OffsetCommit, OffsetFetch and OffsetDelete.

mod delete;
mod fetch;

use std::collections::BTreeMap;
use std::sync::Arc;

use carnax_core::error_code::ErrorCode;
use carnax_core::id::{TopicId, TopicPartition};
use carnax_core::limits;
use carnax_core::name::GroupName;
use carnax_core::offset::Offset;
use carnax_core::topic::TopicName;
use carnax_frontend_base::access::Caller;
use carnax_frontend_base::metadata_client::topics::Topic;
use carnax_frontend_services::offset_commit::{self, KnownOffsets, Request};
use carnax_kafka::KafkaError;
use carnax_kafka::message::group_offsets::{
    CommitPartition, CommitTopic, OffsetCommitRequest, OffsetCommitResponse, OffsetTopic,
};
use carnax_kafka::message::membership::GroupMember;
use carnax_rpc::acl::Operation;
use carnax_rpc::{CommitOffsets, CommittedNow, OffsetCommit};

use super::super::topic_lookup::{TopicKey, existing_partition, find_all};
use super::member_id::{instance, known_member};
use super::membership::{Client, NO_GENERATION};
use super::{check_group, summary};
use crate::error;
use crate::incoming::Presence;
use crate::server::{KafkaServer, report};
pub(crate) use delete::delete;
pub(crate) use fetch::fetch;

/// Stands for no committed offset.
const NO_OFFSET: i64 = -1;
/// The first version of OffsetCommit for members with `group.protocol=consumer`.
const EPOCH_VERSION: i16 = 9;

/// The partitions of a topic with the result of each.
type TopicResults = (OffsetTopic, Vec<(i32, KafkaError)>);

/// The partitions of a request after their checks.
#[derive(Debug, Default)]
pub(crate) struct Checked {
    pub(crate) topics: Vec<TopicResults>,
    /// The valid offsets. If a partition has several, the last one applies.
    pub(crate) offsets: BTreeMap<TopicPartition, OffsetCommit>,
    /// Their positions in `topics`.
    positions: BTreeMap<TopicPartition, Vec<(usize, usize)>>,
    /// The topics that were found.
    pub(crate) names: Vec<TopicName>,
}

impl Checked {
    /// Sets the error of a partition whose offset was valid.
    pub(crate) fn refuse(&mut self, on: TopicPartition, error: KafkaError) {
        for (topic, partition) in &self.positions[&on] {
            self.topics[*topic].1[*partition].1 = error;
        }
    }
}

pub(crate) async fn commit(
    server: &KafkaServer,
    caller: &Caller,
    client: Client<'_>,
    version: i16,
    request: OffsetCommitRequest,
) -> OffsetCommitResponse {
    let generation = request.member.generation_id;
    let command = match commit_command(server, caller, request.member).await {
        Ok(command) => command,
        Err(error) => return OffsetCommitResponse { topics: all_refused(request.topics, error) },
    };
    let mut topics = commit_all(server, caller, client, &command, &request.topics, |_| false).await;
    // Kafka's error for a former member depends on the group.
    let refusals = [KafkaError::UnknownMemberId, KafkaError::IllegalGeneration];
    if command.member.is_some() && refusals.into_iter().any(|refusal| has_error(&topics, refusal)) {
        match summary(server, &command.group).await {
            Ok(None) if generation >= 0 => {
                let error = if version >= EPOCH_VERSION {
                    KafkaError::GroupIdNotFound
                } else {
                    KafkaError::IllegalGeneration
                };
                replace_errors(&mut topics, KafkaError::UnknownMemberId, error);
            }
            Ok(Some(group))
                if version >= EPOCH_VERSION && group.members > 0 && group.protocol_type.is_none() =>
            {
                replace_errors(&mut topics, KafkaError::IllegalGeneration, KafkaError::StaleMemberEpoch);
            }
            _ => {}
        }
    }
    OffsetCommitResponse { topics }
}

/// The same error for all partitions.
pub(crate) fn all_refused(topics: Vec<CommitTopic>, error: KafkaError) -> Vec<TopicResults> {
    let refused = |CommitTopic { topic, partitions }| {
        (topic, partitions.iter().map(|partition| (partition.partition_index, error)).collect())
    };
    topics.into_iter().map(refused).collect()
}

/// A command without offsets.
pub(crate) async fn commit_command(
    server: &KafkaServer,
    caller: &Caller,
    sender: GroupMember,
) -> Result<CommitOffsets, KafkaError> {
    let group = check_group(caller, Operation::Read, &sender.group_id)?;
    let generation = u32::try_from(sender.generation_id).ok();
    // Without a generation, any client may commit for a group without members, even if it sends a member id.
    if generation.is_none()
        && (sender.member_id.is_empty() && sender.group_instance_id.is_none()
            || summary(server, &group).await?.is_none_or(|group| group.members == 0))
    {
        // A reset looks like the commit of a consumer with assigned partitions, which is too frequent for an attempt.
        caller.note("group.commit", carnax_rpc::acl::Resource::Group(group.as_str()), None);
        return Ok(CommitOffsets { only_if_empty: true, ..without_member(caller, group) });
    }
    let member = Some((known_member(&sender.member_id)?, generation.unwrap_or(NO_GENERATION)));
    let instance = instance(sender.group_instance_id.as_deref())?;
    Ok(CommitOffsets { member, instance, ..without_member(caller, group) })
}

fn without_member(caller: &Caller, group: GroupName) -> CommitOffsets {
    CommitOffsets {
        group,
        member: None,
        instance: None,
        number: None,
        only_if_empty: false,
        past_end: true,
        offsets: Vec::new(),
        token: caller.account().cloned(),
    }
}

fn has_error(topics: &[TopicResults], wanted: KafkaError) -> bool {
    topics.iter().flat_map(|(_, partitions)| partitions).any(|(_, error)| *error == wanted)
}

fn replace_errors(topics: &mut [TopicResults], from: KafkaError, to: KafkaError) {
    let errors = topics.iter_mut().flat_map(|(_, partitions)| partitions).map(|(_, error)| error);
    errors.filter(|error| **error == from).for_each(|error| *error = to);
}

/// Commits the valid offsets, in as many commands like `command` as necessary. Those of topics for which `is_subscribed`
/// is true are refused.
async fn commit_all(
    server: &KafkaServer,
    caller: &Caller,
    client: Client<'_>,
    command: &CommitOffsets,
    requested: &[CommitTopic],
    is_subscribed: impl Fn(&str) -> bool,
) -> Vec<TopicResults> {
    let mut checked = check(server, caller, requested, &is_subscribed).await;
    // A topic in the cache was deleted, and the state machine has refused the other topics with it.
    if send(server, client, command.clone(), &mut checked).await {
        for name in &checked.names {
            server.services.topics.remove(name);
        }
        checked = check(server, caller, requested, &is_subscribed).await;
        send(server, client, command.clone(), &mut checked).await;
    }
    checked.topics
}

/// Checks the partitions of a request. Those of topics for which `is_subscribed` is true are refused.
pub(crate) async fn check(
    server: &KafkaServer,
    caller: &Caller,
    requested: &[CommitTopic],
    is_subscribed: &impl Fn(&str) -> bool,
) -> Checked {
    let keys = Vec::from_iter(requested.iter().map(|CommitTopic { topic, partitions }| {
        (key_of(topic), partitions.iter().map(|partition| partition.partition_index).max().unwrap_or(0))
    }));
    let found = find_topics(server, caller, Operation::Read, &keys).await;

    let mut checked = Checked::default();
    for (CommitTopic { topic: named, partitions }, topic) in requested.iter().zip(found) {
        let is_subscribed = topic.as_ref().is_ok_and(|topic| is_subscribed(topic.name.as_str()));
        checked.names.extend(topic.iter().map(|topic| topic.name.clone()));
        let mut results = Vec::with_capacity(partitions.len());
        for partition in partitions {
            let offset = topic.as_ref().map_err(|error| *error).and_then(|topic| offset(topic, partition));
            let position = (checked.topics.len(), results.len());
            let error = match offset {
                Ok(_) if is_subscribed => KafkaError::GroupSubscribedToTopic,
                Ok(offset) => {
                    checked.positions.entry(offset.on).or_default().push(position);
                    checked.offsets.insert(offset.on, offset);
                    KafkaError::None
                }
                Err(error) => error,
            };
            results.push((partition.partition_index, error));
        }
        checked.topics.push((named.clone(), results));
    }
    checked
}

/// Commits the offsets and notes the errors. Returns whether a topic was gone.
async fn send(
    server: &KafkaServer,
    client: Client<'_>,
    mut command: CommitOffsets,
    checked: &mut Checked,
) -> bool {
    let mut is_outdated = false;
    let mut known = client.last_commits.take(&command.group);
    let is_connected = || client.incoming.presence() == Presence::Connected;
    let interrupt = || client.contention.arises();
    let now = || server.services.clock.monotonic();
    let may_be_outdated = command.member.is_some() && client.last_commits.may_be_outdated(now());
    let mut request = Request { arrived: client.arrived, is_connected, may_be_outdated };
    let mut offsets = std::mem::take(&mut checked.offsets).into_values();
    while offsets.len() > 0 {
        command.offsets = offsets.by_ref().take(limits::GROUP_COMMIT_OFFSETS_MAX).collect();
        let mut result =
            offset_commit::commit(&server.services, &command, &known, &request, interrupt()).await;
        // This is usual when the metadata leader changes. Clients would report the error.
        if result.as_ref().is_err_and(|problem| problem.code == ErrorCode::OutcomeUnknown) {
            result = offset_commit::commit(
                &server.services,
                &command,
                &KnownOffsets::new(),
                &request,
                interrupt(),
            )
            .await;
        }
        match result {
            Ok(_) => {
                known.extend(command.offsets.iter().map(|offset| (offset.on, offset.offset)));
                // The time that a large request takes is no delay.
                request.arrived = now();
            }
            Err(problem) => {
                report(server, "OffsetCommit", &problem);
                if error::offset_commit(problem.code) != KafkaError::RebalanceInProgress {
                    client.last_commits.note_failure(now());
                }
                is_outdated |= matches!(problem.code, ErrorCode::TopicNotFound | ErrorCode::TopicRecreated);
                for offset in &command.offsets {
                    checked.refuse(offset.on, error::offset_commit(problem.code));
                }
            }
        }
    }
    client.last_commits.put(command.group, known);
    is_outdated
}

fn key_of(topic: &OffsetTopic) -> TopicKey<'_> {
    match topic {
        OffsetTopic::Name(name) => TopicKey::Name(name),
        OffsetTopic::Id(id) => TopicKey::Id(TopicId::from_bytes(*id)),
    }
}

/// As [`find_all`], with the errors of offset commits.
async fn find_topics(
    server: &KafkaServer,
    caller: &Caller,
    operation: Operation,
    keys: &[(TopicKey<'_>, i32)],
) -> Vec<Result<Arc<Topic>, KafkaError>> {
    let found = find_all(server, caller, operation, keys).await;
    let topics = keys.iter().zip(found).map(|((key, _), found)| {
        found.map_err(|problem| match problem.code {
            ErrorCode::Forbidden => KafkaError::TopicAuthorizationFailed,
            code => key.error(code, error::offset_commit(code)),
        })
    });
    topics.collect()
}

fn offset(topic: &Topic, partition: &CommitPartition) -> Result<OffsetCommit, KafkaError> {
    let index = existing_partition(topic.partition_count, partition.partition_index)?;
    let metadata = partition.committed_metadata.clone().unwrap_or_default();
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
